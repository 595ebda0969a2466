//! The invariants that every history must satisfy, one per file.
//!
//! An invariant consumes records in order and reports a violation as early as it can, or at the end
//! of the run if it needs the whole history. It keeps minimal state, because histories have
//! millions of records.
//!
//! Records lag behind what they describe: a client records a delivery when it reads it, and an
//! observer records a leader change at its next poll. Invocations are recorded before they are
//! made, and outcomes after they are known. Each invariant concludes only what follows from this,
//! and documents its reasoning.

mod ack_settled;
mod acknowledged_kept;
mod archive_complete;
mod archive_current;
mod cleared_after_removal;
mod committed_immutable;
mod damaged_stays_out;
mod dates;
mod definitions;
mod drops_explained;
mod due_on_time;
mod duplicates_justified;
mod explicit_outcome;
mod failed_sync_final;
mod filter_exact;
mod idle_is_cheap;
mod judged_rightly;
mod keeps_pace;
mod key_rate_kept;
mod key_rules_kept;
mod lane_once;
mod leader_stays;
mod lease_kept;
mod ledger_exact;
mod misses_explained;
mod newer_refused;
mod no_client_starves;
mod not_stuck;
mod nothing_invented;
mod one_cluster;
mod one_holder;
mod one_leader;
mod one_sequence;
mod order_at_dequeue;
mod overload_relieved;
mod pipeline_once;
mod publishes;
mod quota_kept;
mod reload_harmless;
mod reload_in_force;
mod replaced_in_time;
mod resources_bounded;
mod resources_flat;
mod resumes_in_time;
mod room_spared;
mod rot_repaired;
mod rules;
mod schedule_once;
mod selections;
mod sound_stays_in;
mod stamps_true;
mod states_agree;
mod status_linearizable;
mod stored_whole;
mod subject_linearizable;
mod suspended_silent;
mod transfer_resumed;
mod voters_match;
mod within_its_time;

#[cfg(test)]
mod testing;

pub use keeps_pace::STEP;
pub use rules::Rules;

use crate::history::{Record, What};
use crate::verdict::{Coverage, NodeTrends, Violation};

/// The most violations kept per invariant. Further ones are only counted.
const KEPT_EACH: u64 = 10;
/// Violations kept in all.
const KEPT: usize = 100;

/// The invariants that hold even with [`Rules::loses_commits`]. The others only count then.
const DESPITE_LOST_COMMITS: [&str; 5] = [
    "states-agree",
    "sound-stays-in",
    "cleared-after-removal",
    "explicit-outcome",
    "resources-bounded",
];

/// A property that every history must satisfy.
pub trait Invariant: Send {
    /// Its name in verdicts: short, lower case, with dashes.
    fn name(&self) -> &'static str;

    /// Whether the record is relevant. The invariant says nothing about a history without such
    /// records.
    fn judges(&self, what: &What) -> bool;

    /// Checks the next record. `Err` describes a violation.
    fn observe(&mut self, record: &Record) -> Result<(), String>;

    /// Runs the checks that need the whole history. `drained` means that the run ended healed, and
    /// every consumer had time to settle everything.
    fn finish(&mut self, drained: bool) -> Vec<String> {
        let _ = drained;
        Vec::new()
    }

    /// Counters for the report. Called after [`Invariant::finish`].
    fn figures(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// The trends of resources that it judged, for the verdict.
    fn trends(&self) -> Vec<NodeTrends> {
        Vec::new()
    }
}

/// All invariants.
pub fn all(rules: &Rules) -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(acknowledged_kept::AcknowledgedKept::default()),
        Box::new(drops_explained::DropsExplained::default()),
        Box::new(nothing_invented::NothingInvented::default()),
        Box::new(ack_settled::AckSettled::new(rules)),
        Box::new(duplicates_justified::DuplicatesJustified::new(rules)),
        Box::new(lease_kept::LeaseKept::new(rules)),
        Box::new(key_rate_kept::KeyRateKept::default()),
        Box::new(key_rules_kept::KeyRulesKept::default()),
        Box::new(order_at_dequeue::OrderAtDequeue::default()),
        Box::new(within_its_time::WithinItsTime::new(rules)),
        Box::new(stamps_true::StampsTrue::new(rules)),
        Box::new(due_on_time::DueOnTime::new(rules)),
        Box::new(quota_kept::QuotaKept::new(rules)),
        Box::new(suspended_silent::SuspendedSilent::default()),
        Box::new(judged_rightly::JudgedRightly::new(rules)),
        Box::new(filter_exact::FilterExact::default()),
        Box::new(one_sequence::OneSequence::default()),
        Box::new(lane_once::LaneOnce::default()),
        Box::new(pipeline_once::PipelineOnce::default()),
        Box::new(schedule_once::ScheduleOnce::default()),
        Box::new(misses_explained::MissesExplained::new(rules)),
        Box::new(subject_linearizable::SubjectLinearizable::default()),
        Box::new(ledger_exact::LedgerExact::default()),
        Box::new(states_agree::StatesAgree::default()),
        Box::new(one_holder::OneHolder::default()),
        Box::new(one_leader::OneLeader::default()),
        Box::new(one_cluster::OneCluster::default()),
        Box::new(voters_match::VotersMatch),
        Box::new(leader_stays::LeaderStays::new(rules)),
        Box::new(replaced_in_time::ReplacedInTime::new(rules)),
        Box::new(keeps_pace::KeepsPace::default()),
        Box::new(overload_relieved::OverloadRelieved::new(rules)),
        Box::new(committed_immutable::CommittedImmutable::new(rules)),
        Box::new(status_linearizable::StatusLinearizable::default()),
        Box::new(stored_whole::StoredWhole::default()),
        Box::new(archive_complete::ArchiveComplete::new(rules)),
        Box::new(archive_current::ArchiveCurrent::new(rules)),
        Box::new(rot_repaired::RotRepaired),
        Box::new(damaged_stays_out::DamagedStaysOut::new(rules)),
        Box::new(cleared_after_removal::ClearedAfterRemoval::default()),
        Box::new(sound_stays_in::SoundStaysIn::default()),
        Box::new(failed_sync_final::FailedSyncFinal::default()),
        Box::new(room_spared::RoomSpared::new(rules)),
        Box::new(resumes_in_time::ResumesInTime),
        Box::new(idle_is_cheap::IdleIsCheap),
        Box::new(transfer_resumed::TransferResumed),
        Box::new(newer_refused::NewerRefused),
        Box::new(reload_in_force::ReloadInForce),
        Box::new(reload_harmless::ReloadHarmless),
        Box::new(not_stuck::NotStuck::new(rules)),
        Box::new(no_client_starves::NoClientStarves::new(rules)),
        Box::new(explicit_outcome::ExplicitOutcome::default()),
        Box::new(resources_bounded::ResourcesBounded::new(rules)),
        Box::new(resources_flat::ResourcesFlat::new(rules)),
    ]
}

/// The names of all invariants.
pub fn names() -> Vec<&'static str> {
    all(&Rules::default()).iter().map(|one| one.name()).collect()
}

/// Checks a live or recorded history against all invariants.
pub struct Judge {
    invariants: Vec<Judged>,
    violations: Vec<Violation>,
    at: u64,
}

/// One invariant and its counters.
struct Judged {
    one: Box<dyn Invariant>,
    /// How often it was broken.
    broken: u64,
    /// Whether it saw a relevant record.
    saw: bool,
    /// Whether the rules ask for it.
    applies: bool,
}

/// The result of checking a history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conclusion {
    /// The first of each invariant; see [`Judge::finish`].
    pub violations: Vec<Violation>,
    /// The invariants' counters, such as `acked`, `lost`, `unknown` and `duplicates`.
    pub figures: Coverage,
    /// Names of the invariants that saw no relevant record.
    pub nothing_to_judge: Vec<String>,
    pub resources: Vec<NodeTrends>,
}

impl Judge {
    pub fn new(rules: Rules) -> Judge {
        let judged = |one: Box<dyn Invariant>| {
            let applies = !rules.loses_commits || DESPITE_LOST_COMMITS.contains(&one.name());
            Judged { one, broken: 0, saw: false, applies }
        };
        let invariants = all(&rules).into_iter().map(judged).collect();
        Judge { invariants, violations: Vec::new(), at: 0 }
    }

    /// Checks the next record and returns its first violation.
    pub fn observe(&mut self, record: &Record) -> Option<Violation> {
        self.at = record.at;
        let mut first = None;
        for Judged { one, broken, saw, applies } in &mut self.invariants {
            *saw = *applies && (*saw || one.judges(&record.what));
            let Some(detail) = one.observe(record).err().filter(|_| *applies) else { continue };
            let violation = Violation { invariant: one.name().into(), at: record.at, detail };
            keep(&mut self.violations, broken, &violation);
            first.get_or_insert(violation);
        }
        first
    }

    /// Ends the history and returns its violations in the order found. Only the first few of each
    /// invariant are kept; one extra violation reports the rest.
    pub fn finish(self, drained: bool) -> Vec<Violation> {
        self.conclude(drained).violations
    }

    /// As [`Judge::finish`], with the figures.
    pub fn conclude(mut self, drained: bool) -> Conclusion {
        let mut figures = Coverage::new();
        for Judged { one, broken, applies, .. } in &mut self.invariants {
            for detail in one.finish(drained).into_iter().filter(|_| *applies) {
                let violation = Violation { invariant: one.name().into(), at: self.at, detail };
                keep(&mut self.violations, broken, &violation);
            }
            for (name, count) in one.figures() {
                *figures.entry(name.to_string()).or_default() += count;
            }
        }
        for Judged { one, broken, .. } in self.invariants.iter().filter(|j| j.broken > KEPT_EACH) {
            let detail = format!("{} more like these", broken - KEPT_EACH);
            self.violations.push(Violation { invariant: one.name().into(), at: self.at, detail });
        }
        let idle = self.invariants.iter().filter(|judged| !judged.saw);
        let nothing_to_judge = idle.map(|judged| judged.one.name().into()).collect();
        let resources = self.invariants.iter().flat_map(|judged| judged.one.trends()).collect();
        Conclusion { violations: self.violations, figures, nothing_to_judge, resources }
    }
}

fn keep(violations: &mut Vec<Violation>, broken: &mut u64, violation: &Violation) {
    *broken += 1;
    if *broken <= KEPT_EACH && violations.len() < KEPT {
        violations.push(violation.clone());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::testing::{broken, proxy, story, view};
    use super::*;
    use crate::history::{Phase, Stage};

    /// Two events, one failover, one justified duplicate.
    fn a_good_run() -> super::testing::HistoryBuilder {
        let story = story().phase(Phase::Setup).leads(1, 1).subscribed(0).attached();
        let story = story.phase(Phase::Faults).event(1, 1).delivered(1, 1);
        let story = story.fault(Stage::Begin).fault(Stage::End).leads(2, 2).redelivered(1, 1, 1);
        let story = story.phase(Phase::Heal).event(2, 2).delivered(2, 2).acks(&[1, 2]);
        story.phase(Phase::Drain).status(view(2, &[proxy(2, 0)])).phase(Phase::End)
    }

    #[test]
    fn a_good_run_breaks_nothing() {
        assert_eq!(broken(&a_good_run(), Rules::default()), Vec::<String>::new());
    }

    #[test]
    fn states_must_agree_even_where_commits_are_lost() {
        let hash = |node| What::StateHash { node, index: 5, hash: node, ledger_ok: true };
        let story = story().leads(1, 1).leads(2, 1).then(hash(1)).then(hash(2));
        let rules = Rules { loses_commits: true, ..Rules::default() };
        assert_eq!(broken(&story, rules), ["states-agree"]);
        assert!(DESPITE_LOST_COMMITS.iter().all(|name| names().contains(name)));
    }

    #[test]
    fn every_invariant_has_a_name_of_its_own() {
        let names = names();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
        assert!(names.iter().all(|n| n.chars().all(|c| c.is_ascii_lowercase() || c == '-')));
    }

    #[test]
    fn a_judge_keeps_the_first_and_counts_the_rest() {
        let mut judge = Judge::new(Rules::default());
        let story = (2..100).fold(story().leads(1, 1), |story, node| story.leads(node, 1));
        let found = story.records.iter().filter(|record| judge.observe(record).is_some()).count();
        assert_eq!(found, 98);
        let violations = judge.finish(false);
        assert_eq!(violations.len(), 11, "{violations:?}");
        assert_eq!(violations[10].detail, "88 more like these");
    }

    #[test]
    fn figures_come_with_the_conclusion() {
        let mut judge = Judge::new(Rules::default());
        a_good_run().records.iter().for_each(|record| drop(judge.observe(record)));
        let Conclusion { figures, nothing_to_judge, .. } = judge.conclude(true);
        let idle = ["states-agree", "committed-immutable", "stored-whole", "damaged-stays-out"];
        assert!(idle.iter().all(|name| nothing_to_judge.iter().any(|idle| idle == name)));
        assert!(!nothing_to_judge.contains(&"acknowledged-kept".to_string()));
        let count = |name: &str| figures.get(name).copied();
        assert_eq!(
            (count("acked"), count("lost"), count("duplicates")),
            (Some(2), Some(0), Some(1))
        );
    }
}
