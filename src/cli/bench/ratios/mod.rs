//! What benchmarks of ratios share: two sides are measured in turns, and their medians compared.
//! Side 0 is the baseline.
//!
//! Each comparison has clusters of its own, so that none inherits another's caches or disk writes.

mod backlog;
mod report;

use std::time::Duration;

use clap::ValueEnum;

pub use self::backlog::Backlog;
pub use self::report::Comparison;
use self::report::Report;
use crate::args::{BenchLength, BenchSupply, BenchTarget, Common};
use crate::server::env::Ticks;
use crate::support::exit::{Exit, Failure};
use crate::support::output;
use crate::types::Name;

/// The size of bodies whose content does not matter.
pub const BODY_BYTES: usize = 256;
/// The default number of nodes.
const NODES: u64 = 3;

/// The settings of a run.
pub struct Plan<'a> {
    /// The name of the benchmark.
    kind: &'static str,
    pub common: &'a Common,
    pub nodes: u64,
    pub rounds: u32,
    scale: f64,
}

impl Plan<'_> {
    /// Takes the flags of the benchmark `kind`. Refuses to measure a cluster at `--servers`.
    pub fn new<'a>(
        kind: &'static str,
        common: &'a Common,
        spawn: Option<u64>,
        rounds: u32,
        scale: f64,
    ) -> Result<Plan<'a>, Failure> {
        if spawn.is_none() && !common.servers.is_empty() {
            let message = format!("bench {kind} needs clusters of its own: use --spawn 3");
            return Err(Failure::usage(message));
        }
        Ok(Plan { kind, common, nodes: spawn.unwrap_or(NODES), rounds, scale })
    }

    /// Measures the `chosen` rows, or else all, and prints them. The row `failover` loses a node. A
    /// missed aim does not change the exit code.
    pub async fn run<Row: ValueEnum + Copy + PartialEq>(
        &self,
        chosen: &[Row],
        failover: Option<Row>,
        measure: impl AsyncFn(Row) -> Result<Vec<Comparison>, Failure>,
    ) -> Result<Exit, Failure> {
        let chosen = if chosen.is_empty() { Row::value_variants() } else { chosen };
        if let Some(failover) = failover.filter(|row| self.nodes < 3 && chosen.contains(row)) {
            let row = name(&failover);
            let message = format!("the row {row} needs --spawn 3 or more, to lose one node");
            return Err(
                Failure::usage(message).hint("raise --spawn, or choose other rows with --rows")
            );
        }
        let (began, mut rows) = (Ticks::now(), Vec::new());
        for row in Row::value_variants().iter().filter(|row| chosen.contains(row)) {
            eprintln!("measuring {} ...", name(row));
            rows.extend(measure(*row).await?);
        }
        let steal_percent = began.and_then(|began| Ticks::now()?.steal_since(began));
        let report = Report { kind: self.kind, rounds: self.rounds, steal_percent, rows };
        output::result(self.common.output, &report, Report::table);
        Ok(Exit::Ok)
    }

    /// The sides in the order of their turns. They alternate in going first, so that a drift of the
    /// machine's speed favours neither.
    pub fn turns(&self) -> impl Iterator<Item = usize> + use<> {
        (0..self.rounds).flat_map(|round| if round % 2 == 0 { [0, 1] } else { [1, 0] })
    }

    /// A number of events, multiplied by `--scale`.
    pub fn scaled(&self, count: u64) -> u64 {
        ((count as f64 * self.scale) as u64).max(4)
    }

    /// A new cluster, for events of `size` bytes.
    pub fn target(&self, size: usize) -> BenchTarget {
        BenchTarget { spawn: Some(self.nodes), size, channel: Name::default_channel() }
    }

    /// Plain publishing at full load: `count` events, with 512 in flight on 4 connections.
    pub fn supply(&self, count: u64) -> BenchSupply {
        BenchSupply {
            target: self.target(BODY_BYTES),
            access: Default::default(),
            length: BenchLength { count: Some(count), seconds: None },
            connections: 4,
            inflight: 512,
            batch: None,
            proxies: None,
            types: 0,
            pick: false,
            content: Default::default(),
        }
    }
}

fn name(row: &impl ValueEnum) -> String {
    row.to_possible_value().map(|value| value.get_name().into()).unwrap_or_default()
}

/// Ends the run if a side did other work than it should, since its figure would mean nothing.
pub fn expect(what: &str, events: u64, expected: u64) -> Result<(), Failure> {
    match events == expected {
        true => Ok(()),
        false => Err(anyhow::anyhow!("{events} events were {what} instead of {expected}").into()),
    }
}

/// A duration in milliseconds, with their fraction.
pub fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

/// A figure with an absolute aim, which has that limit as its baseline.
pub fn against_limit(
    (name, unit): (&'static str, &'static str),
    limit: f64,
    label: &str,
    values: Vec<f64>,
) -> Comparison {
    Comparison::new((name, unit, "at most 1"), ["limit", label], [vec![limit], values])
}
