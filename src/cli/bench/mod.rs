//! `bench`: measures throughput, latency and failover through the public client.
//!
//! With `--spawn N` it starts a cluster of N processes and also reports their resource use.
//! Otherwise it measures the cluster at `--servers`.

mod access;
mod adapters;
mod archive;
mod backlog;
mod catch_up;
mod channels;
mod consume;
mod content;
mod details;
mod failover;
mod fanout;
mod figures;
mod filters;
mod goal;
mod harness;
mod history;
mod http;
mod job_history;
mod keys;
mod latency;
mod loops;
mod meter;
mod pace;
mod pipeline;
mod publish;
mod ratios;
mod security;
mod selection;
mod spread;
mod steady;
mod waiting;
mod workloads;

use futures::FutureExt;

use self::figures::Figures;
use super::args::{Bench, Common};
use super::support::exit::{Exit, Failure};
use super::support::output;

/// Runs a benchmark and prints its figures.
pub async fn run(common: &Common, command: &Bench) -> Result<Exit, Failure> {
    // Boxed like the commands, to keep this future small.
    let running = match command {
        Bench::Publish(flags) => publish::run(common, flags).boxed_local(),
        Bench::Consume(flags) => consume::run(common, flags).boxed_local(),
        Bench::Pipeline(flags) => pipeline::run(common, flags).boxed_local(),
        Bench::Latency(flags) => latency::run(common, flags).boxed_local(),
        Bench::Failover(flags) => failover::run(common, flags).boxed_local(),
        Bench::Backlog(flags) => backlog::run(common, flags).boxed_local(),
        Bench::CatchUp(flags) => catch_up::run(common, flags).boxed_local(),
        Bench::History(flags) => history::run(common, flags).boxed_local(),
        Bench::Fanout(flags) => fanout::run(common, flags).boxed_local(),
        Bench::Channels(flags) => channels::run(common, flags).boxed_local(),
        Bench::Filters(flags) => return filters::run(common, flags).boxed_local().await,
        Bench::Security(flags) => return security::run(common, flags).boxed_local().await,
        Bench::Adapters(flags) => return adapters::run(common, flags).boxed_local().await,
        Bench::Archive(flags) => return archive::run(common, flags).boxed_local().await,
        Bench::Keys(flags) => return keys::run(common, flags).boxed_local().await,
        Bench::Workloads(flags) => return workloads::run(common, flags).boxed_local().await,
    };
    let figures = running.await?;
    output::result(common.output, &figures, Figures::table);
    Ok(if figures.errors == 0 { Exit::Ok } else { Exit::CheckFailed })
}
