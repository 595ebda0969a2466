//! Reduces the schedule of a failing run to the steps needed for the failure (delta debugging,
//! after Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input").

use super::run::Simulation;

/// Removes as many steps as possible while `fails` stays true, in at most `runs` attempts.
pub fn shorten<P: Simulation>(plan: &P, mut runs: usize, mut fails: impl FnMut(&P) -> bool) -> P {
    let mut steps = plan.steps().to_vec();
    let mut parts = 2;
    while !steps.is_empty() && runs > 0 {
        let size = steps.len().div_ceil(parts).max(1);
        let without = |start: usize| -> Vec<P::Step> {
            let end = (start + size).min(steps.len());
            steps[..start].iter().chain(&steps[end..]).cloned().collect()
        };
        let mut smaller = None;
        for start in (0..steps.len()).step_by(size) {
            if runs == 0 {
                break;
            }
            runs -= 1;
            let fewer = without(start);
            if fails(&plan.with_steps(fewer.clone())) {
                smaller = Some(fewer);
                break;
            }
        }
        match smaller {
            Some(fewer) => {
                steps = fewer;
                parts = 2.max(parts - 1);
            }
            None if size == 1 => break,
            None => parts = (parts * 2).min(steps.len()),
        }
    }
    plan.with_steps(steps)
}

#[cfg(test)]
mod tests {
    use super::super::plan::{self, Plan, Step, Timed};
    use super::*;

    #[test]
    fn what_is_not_needed_goes() {
        let mut plan = plan::draw(1);
        let at = |at_ms, step| Timed { at_ms, step };
        plan.steps = (0..13).map(|number| at(number, Step::Grow)).collect();
        plan.steps[3].step = Step::Transfer;
        plan.steps[9].step = Step::Transfer;
        let needs = |plan: &Plan| {
            plan.steps.iter().filter(|timed| timed.step == Step::Transfer).count() == 2
        };
        let short = shorten(&plan, 200, needs);
        assert_eq!(short.steps, [at(3, Step::Transfer), at(9, Step::Transfer)]);
        assert_eq!(shorten(&plan, 0, needs).steps.len(), 13);
    }
}
