//! Draws the filters of a plan, and their edits.

use fastrand::Rng;

use super::plan::{FAULTS_FOR, Left, Plan, Step, Timed, Who, pick};
use crate::history::content::{NUMBERS_BELOW, REGIONS, TIERS};
use crate::history::predicate::{Number, Text};
use crate::history::{Definition, ON_FILTER_ERROR, Predicate};
use crate::workloads::ListenerSpec;

const ON_ERRORS: &[&str] = &["skip", "deliver", "dead_letter"];
/// Times from an edit to the leader's death: before the edit commits, before the first events are
/// settled under it, and after that.
const KILL_AFTER_MS: &[u64] = &[1, 2, 4, 8, 15, 40, 120, 300];

/// Adds filters to half of the seeds, with and without QoS. Uses separate random numbers, so the
/// rest of the plan is unaffected.
pub fn add_filters(mut plan: Plan) -> Plan {
    if plan.seed % 6 < 3 {
        return plan;
    }
    let rng = &mut Rng::with_seed(plan.seed ^ 0xf1_17_e2_05);
    let load = &mut plan.load;
    load.suppliers.iter_mut().for_each(|supplier| supplier.content = true);
    for (number, consumer) in load.consumers.iter_mut().enumerate() {
        consumer.filter = (number == 0 || rng.u8(..3) > 0).then(|| predicate(rng, 2));
        if rng.u8(..4) > 0 {
            consumer.qos.insert(ON_FILTER_ERROR.into(), pick(rng, ON_ERRORS).to_string());
        }
    }
    if rng.bool() {
        let filter = Some(predicate(rng, 2));
        load.listeners.push(ListenerSpec { filter, ..ListenerSpec::new("filtered-tail") });
    }
    for _ in 0..rng.u32(0..9) {
        let at_ms = rng.u64(0..FAULTS_FOR.as_millis() as u64 - 1_000);
        let consumer = pick(rng, &load.consumers).name.clone();
        plan.steps.push(Timed { at_ms, step: Step::Edit { consumer, to: edit(rng) } });
        if rng.u8(..3) == 0 {
            plan.steps.push(Timed { at_ms: at_ms + pick(rng, KILL_AFTER_MS), step: kill(rng) });
        }
    }
    plan.steps.sort_by_key(|timed| timed.at_ms);
    // The leader joins the settlements of proxies whose filters exclude the same events.
    if let [first, second, ..] = &mut load.consumers[..]
        && rng.u8(..4) == 0
    {
        second.filter.clone_from(&first.filter);
    }
    plan
}

fn edit(rng: &mut Rng) -> Definition {
    match rng.u8(..10) {
        0 => Definition::Filter(None),
        1 => Definition::AdminFilter(None),
        2 | 3 => Definition::AdminFilter(Some(predicate(rng, 1))),
        4 | 5 => {
            let on_error = pick(rng, ON_ERRORS).to_string();
            Definition::Qos([(ON_FILTER_ERROR.into(), on_error)].into())
        }
        _ => Definition::Filter(Some(predicate(rng, 2))),
    }
}

fn kill(rng: &mut Rng) -> Step {
    let left = *pick(rng, &[Left::Everything, Left::Some]);
    Step::Crash { who: Who::Leader, left, silent: rng.u8(..4) == 0, for_ms: rng.u64(1..1_500) }
}

/// A predicate with at most `depth` levels of logical operators.
fn predicate(rng: &mut Rng, depth: u32) -> Predicate {
    if depth == 0 || rng.u8(..3) == 0 {
        return comparison(rng);
    }
    let (operator, mut operand) = (rng.u8(..5), || Box::new(predicate(rng, depth - 1)));
    match operator {
        0 => Predicate::Not(operand()),
        1 | 2 => Predicate::And(operand(), operand()),
        _ => Predicate::Or(operand(), operand()),
    }
}

fn comparison(rng: &mut Rng) -> Predicate {
    let (text, values) = *pick(rng, &[(Text::Region, REGIONS), (Text::Tier, TIERS)]);
    let (value, other) = (pick(rng, values).to_string(), pick(rng, values).to_string());
    match rng.u8(..8) {
        0 | 1 => Predicate::Equals(text, value),
        2 => Predicate::OneOf(text, vec![value, other]),
        3 => Predicate::StartsWith(text, value[..2].into()),
        4 => Predicate::Exists(text),
        _ => {
            let number = *pick(rng, &[Number::Weight, Number::Total, Number::Count]);
            Predicate::Above(number, rng.i64(0..NUMBERS_BELOW))
        }
    }
}

#[cfg(test)]
mod tests {
    use aqueduct::types::{Event, Header};
    use aqueduct::unstable::filter::{Filter, Origin, Subject};

    use super::*;
    use crate::history::content::WITH_CONTENT;
    use crate::history::{Content, body};

    #[test]
    fn the_product_evaluates_drawn_predicates_as_they_do() {
        let (rng, origin) = (&mut Rng::with_seed(1), Origin::default());
        let mut results = std::collections::BTreeSet::new();
        for id in WITH_CONTENT..WITH_CONTENT + 3_000 {
            let (predicate, content) = (predicate(rng, 2), Content::of(id));
            let header = Header { fields: content.fields(), ..Header::default() };
            let event = Event { header, ..Event::of_body(body::make(id, 150)) }.encode().unwrap();
            let filter: Filter = predicate.to_string().parse().unwrap();
            let evaluation = filter.evaluate(&Subject::new(&event, &origin, 1));
            let result = evaluation.error.is_none().then(|| evaluation.passes());
            assert_eq!(result, predicate.evaluate(&content), "{predicate} on {content:?}");
            results.insert(result);
        }
        assert_eq!(results.len(), 3);
    }
}
