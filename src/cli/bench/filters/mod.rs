//! `bench filters`: the cost of filters, as ratios between two sides that are measured in turns.
//!
//! Each comparison has clusters of its own, so that none inherits another's caches or disk writes.

mod comparison;
mod rows;

use clap::ValueEnum;

use self::comparison::Report;
use self::rows::Plan;
use crate::cli::args::{BenchFilters, Common, FilterRow};
use crate::cli::support::exit::{Exit, Failure};
use crate::cli::support::output;
use crate::env::Ticks;

/// The default number of nodes.
const NODES: u64 = 3;

/// Runs the comparisons and prints them. A missed aim does not change the exit code.
pub async fn run(common: &Common, flags: &BenchFilters) -> Result<Exit, Failure> {
    if flags.spawn.is_none() && !common.servers.is_empty() {
        return Err(Failure::usage("bench filters needs clusters of its own: use --spawn 3"));
    }
    let nodes = flags.spawn.unwrap_or(NODES);
    let chosen = |row: &FilterRow| flags.rows.is_empty() || flags.rows.contains(row);
    if nodes < 3 && chosen(&FilterRow::Failover) {
        return Err(Failure::usage("the row failover needs --spawn 3 or more, to lose one node")
            .hint("raise --spawn, or choose other rows with --rows"));
    }
    let plan = Plan { common, nodes, rounds: flags.rounds, scale: flags.scale };
    let (began, mut rows) = (Ticks::now(), Vec::new());
    for row in FilterRow::value_variants().iter().filter(|row| chosen(row)) {
        if let Some(value) = row.to_possible_value() {
            eprintln!("measuring {} ...", value.get_name());
        }
        rows.extend(plan.measure(*row).await?);
    }
    let steal_percent = began.and_then(|began| Ticks::now()?.steal_since(began));
    let report = Report { kind: "filters", rounds: flags.rounds, steal_percent, rows };
    output::result(common.output, &report, Report::table);
    Ok(Exit::Ok)
}
