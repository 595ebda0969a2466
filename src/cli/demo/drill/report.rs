//! The result of a drill.

use serde::Serialize;

use crate::demo::tally::{Received, Tally};
use crate::support::exit::Exit;
use crate::support::output;
use crate::types::NodeId;

/// The closing report. Its JSON is a stable interface.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub passed: bool,
    pub acked: u64,
    /// Acknowledged but not delivered, summed over consumers.
    pub lost: u64,
    pub duplicates: u64,
    pub unmarked_duplicates: u64,
    /// Events that a consumer got although its filter excludes them.
    pub unexpected: u64,
    pub refused: u64,
    pub unknown: u64,
    /// Whether all nodes have equal state and their ledgers add up. `None` if some did not answer.
    pub audit_equal: Option<bool>,
    pub rounds: Vec<Round>,
    /// Why the drill did not complete its rounds.
    pub problem: Option<String>,
    /// The exit code for that.
    #[serde(skip)]
    pub problem_exit: Option<Exit>,
}

/// One loss of the leader.
#[derive(Debug, Serialize)]
pub struct Round {
    /// The leader before the fault.
    pub node: NodeId,
    /// The leader after it; `None` if none was seen.
    pub successor: Option<NodeId>,
    /// The longest time without an acknowledged publish, until the cluster had healed.
    pub gap_ms: u64,
}

impl Report {
    /// Takes the counts, and returns the exit code.
    pub fn conclude(&mut self, tally: &Tally) -> Exit {
        self.acked = tally.acked();
        self.lost = tally.missing();
        self.duplicates = tally.consumers().map(Received::duplicates).sum();
        self.unmarked_duplicates = tally.consumers().map(Received::unmarked_duplicates).sum();
        self.unexpected = tally.filter_report().unexpected;
        self.refused = tally.refused;
        self.unknown = tally.unknown;
        let is_wrong =
            self.unmarked_duplicates + self.unexpected > 0 || self.audit_equal == Some(false);
        // A cluster that has not healed may still deliver the missing events.
        let exit = match self.problem_exit {
            _ if is_wrong => Exit::CheckFailed,
            Some(exit) => exit,
            None if self.lost > 0 => Exit::CheckFailed,
            None => Exit::Ok,
        };
        self.passed = exit == Exit::Ok;
        exit
    }

    pub fn text(&self) -> String {
        let mut table = output::table(&["round", "leader", "successor", "longest gap"]);
        for (number, round) in (1..).zip(&self.rounds) {
            let successor = round.successor.map_or("not seen".into(), |id| format!("node {id}"));
            let gap = format!("{} ms", round.gap_ms);
            table.add_row([format!("{number}"), format!("node {}", round.node), successor, gap]);
        }
        let states = match self.audit_equal {
            Some(true) => "equal, ledgers add up",
            Some(false) => "NOT EQUAL",
            None => "not all nodes answered",
        };
        let verdict = match &self.problem {
            _ if self.passed => "PASSED: nothing acknowledged was lost".into(),
            Some(problem) => format!("NOT PASSED: {}", output::escape(problem)),
            None => "FAILED".into(),
        };
        let Report { lost, duplicates, unmarked_duplicates, unexpected, refused, unknown, .. } =
            self;
        format!(
            "\n{table}\n\nacknowledged        {}\nlost                {lost}\n\
             duplicates          {duplicates} ({unmarked_duplicates} of them unmarked)\n\
             passed the filter   {unexpected} wrongly\n\
             refused, unknown    {refused}, {unknown}\nnodes' states       {states}\n\n{verdict}",
            output::count(self.acked),
        )
    }
}
