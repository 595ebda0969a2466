//! After the drain, a pipeline of transactions has exactly one result for each input.

use std::collections::BTreeSet;

use super::Invariant;
use crate::history::{Once, Record, What};

#[derive(Default)]
pub(super) struct PipelineOnce {
    began: bool,
    inputs: u64,
    /// The inputs that have a result.
    finished: BTreeSet<u64>,
}

impl Invariant for PipelineOnce {
    fn name(&self) -> &'static str {
        "pipeline-once"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Once(Once::Inputs { .. }))
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match record.what {
            What::Once(Once::Began) => self.began = true,
            What::Once(Once::Inputs { count }) => self.inputs = count,
            What::Once(Once::Output { input }) => {
                if !(1..=self.inputs).contains(&input) {
                    return Err(format!("a result names input {input}, of {}", self.inputs));
                }
                if !self.finished.insert(input) {
                    return Err(format!("input {input} has a second result"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, drained: bool) -> Vec<String> {
        if !drained || !self.began {
            return Vec::new();
        }
        if self.inputs == 0 {
            return vec!["the pipeline had no input".into()];
        }
        let lost = (1..=self.inputs).filter(|input| !self.finished.contains(input));
        lost.map(|input| format!("input {input} has no result")).collect()
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        Vec::from_iter(self.began.then_some(("pipeline_results", self.finished.len() as u64)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{HistoryBuilder, catches, holds, story};
    use super::*;

    fn run(count: u64, results: &[u64]) -> HistoryBuilder {
        let outputs = results.iter().map(|&input| Once::Output { input });
        story().once([Once::Began, Once::Inputs { count }]).once(outputs)
    }

    #[test]
    fn each_input_needs_exactly_one_result() {
        let one = PipelineOnce::default;
        holds(one(), run(2, &[2, 1]));
        catches(one(), run(2, &[1, 2, 1]), "input 1 has a second result");
        catches(one(), run(2, &[1]), "input 2 has no result");
        catches(one(), run(1, &[1, 2]), "names input 2");
        catches(one(), run(0, &[]), "no input");
    }
}
