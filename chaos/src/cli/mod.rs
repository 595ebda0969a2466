//! Command-line parsing, dispatch and exit codes.

mod list;
mod measure;
mod runs;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand, ValueEnum};

use crate::print;
use crate::scenarios::{self, StartError};
use crate::sim::{SimArgs, UsageError, simulate};
use crate::verdict::RunResult;
use measure::MeasureArgs;
use runs::{AllArgs, RunArgs};

/// Tests aqueduct under faults: simulates whole clusters by seed, or injects faults into real
/// processes.
///
/// Results go to stdout, progress to stderr. Exit codes: 0 all invariants held, 1 an invariant was
/// violated, 2 unknown (required coverage was not reached, or a fault could not be injected), 64
/// usage error, 130 and 143 interrupted.
#[derive(Debug, Parser)]
#[command(name = "aqueduct-chaos", version)]
pub struct Cli {
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Table, global = true)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Table,
    #[value(alias = "jsonl")]
    Json,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Simulate clusters in virtual time, by seed
    Sim(SimArgs),
    /// Run one scenario on real processes
    Run(RunArgs),
    /// Run all scenarios, one after the other, with at most 300 s of faults each by default
    All(AllArgs),
    /// Benchmark three nodes, or time their failovers, with delayed links and syncs
    Measure(MeasureArgs),
    /// List the scenarios with their purpose and requirements
    List,
    /// Check a recorded run again and rewrite its verdict and reports
    Report {
        /// The directory of the run
        dir: PathBuf,
    },
}

/// The exit code for usage errors.
const USAGE: u8 = 64;

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            let code = if error.use_stderr() { USAGE } else { 0 };
            let _ = error.print();
            return ExitCode::from(code);
        }
    };
    cli.log();
    match cli.run() {
        Ok(word) => ExitCode::from(word),
        Err(error) => {
            print::err(format_args!("aqueduct-chaos: {error:#}"));
            ExitCode::from(exit_code(&error))
        }
    }
}

/// Distinguishes usage errors from other failures.
fn exit_code(error: &anyhow::Error) -> u8 {
    match error.is::<StartError>() || error.is::<MissingFile>() || error.is::<UsageError>() {
        true => USAGE,
        false => RunResult::Unknown.exit_code(),
    }
}

/// A file named on the command line does not exist.
#[derive(Debug, thiserror::Error)]
#[error("{file} is not there; {hint}")]
struct MissingFile {
    file: String,
    hint: &'static str,
}

fn must_exist(path: &Path, hint: &'static str) -> Result<(), MissingFile> {
    let file = path.display().to_string();
    if path.exists() { Ok(()) } else { Err(MissingFile { file, hint }) }
}

impl Cli {
    /// Sets up logging to stderr. Simulated nodes fail constantly, so `sim` logs nothing unless
    /// `RUST_LOG` is set.
    fn log(&self) {
        let usual = match self.command {
            Command::Sim(_) => "off",
            _ => "warn,tarpc=off,aqueduct_chaos=info",
        };
        let filter = tracing_subscriber::EnvFilter::try_from_default_env();
        tracing_subscriber::fmt()
            .with_env_filter(filter.unwrap_or_else(|_| usual.into()))
            .with_writer(std::io::stderr)
            // It would report a closed stderr with `eprintln!`, which panics.
            .log_internal_errors(false)
            .with_target(false)
            .with_ansi(std::io::stderr().is_terminal())
            .init();
    }

    fn run(self) -> Result<u8> {
        match self.command {
            Command::Sim(args) => sim(&args, self.output),
            Command::Run(args) => runs::run(&args, self.output),
            Command::All(args) => runs::all(&args, self.output),
            Command::Measure(args) => measure::measure(&args, self.output),
            Command::List => list::list(self.output),
            Command::Report { dir } => {
                let hint = "name the directory of a run, see 'run --out'";
                must_exist(&dir.join("history.jsonl"), hint)?;
                let verdict = scenarios::judge_again(&dir)?;
                runs::print(&verdict, &dir, self.output)?;
                Ok(verdict.verdict.exit_code())
            }
        }
    }
}

fn sim(args: &SimArgs, output: Output) -> Result<u8> {
    if let Some(plan) = crate::sim::shown(args)? {
        print::out(plan)?;
        return Ok(0);
    }
    if let Some(plan) = &args.plan {
        must_exist(plan, "'sim --seed S --show' prints a plan")?;
    }
    let summary = simulate(args)?;
    match output {
        Output::Json => print::out(serde_json::to_string(&summary)?)?,
        Output::Table => summary.lines().iter().try_for_each(print::out)?,
    }
    Ok(summary.word().exit_code())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
        let run =
            ["aqueduct-chaos", "run", "kills", "--nodes", "5", "--seconds", "3", "--seed", "9"];
        let Command::Run(args) = Cli::try_parse_from(run).unwrap().command else { panic!() };
        assert_eq!((args.scenario.as_str(), args.common.seed), ("kills", Some(9)));
        assert!(Cli::try_parse_from(["aqueduct-chaos", "run", "kills", "--nodes", "0"]).is_err());
        let sim = |words: &str| {
            Cli::try_parse_from(["aqueduct-chaos", "sim"].into_iter().chain(words.split(' ')))
        };
        assert!(sim("--seeds 3").is_ok());
        assert!(sim("--seed 3 --trace f").is_ok() && sim("--plan f --show").is_ok());
        for senseless in
            ["--seeds 0", "--jobs 0", "--seeds 1 --trace f", "--show", "--seed 1 --plan f"]
        {
            assert!(sim(senseless).is_err(), "{senseless}");
        }
    }

    #[test]
    fn a_wrong_name_brings_the_right_one_to_mind() {
        let said =
            |name| Cli::try_parse_from(["aqueduct-chaos", "run", name]).unwrap_err().to_string();
        for (wrong, right) in [("leader-kill", "leader-kills"), ("partitons", "partitions")] {
            assert!(said(wrong).contains(&format!("'{right}'")), "{}", said(wrong));
        }
    }

    #[test]
    fn what_makes_no_sense_is_told_from_what_went_wrong() {
        let common = || {
            let cli = ["aqueduct-chaos", "run", "partitions", "--nodes", "1"];
            let Command::Run(args) = Cli::try_parse_from(cli).unwrap().command else { panic!() };
            args.common
        };
        let dir = tempfile::tempdir().unwrap();
        let scenario = scenarios::find("partitions").unwrap();
        let refused =
            runs::one(runs::Run::Cluster(scenario), &common(), None, 1, dir.path()).unwrap_err();
        assert_eq!(exit_code(&refused), USAGE);
        assert!(format!("{refused:#}").contains("at least 3 nodes"), "{refused:#}");
        assert_eq!(exit_code(&anyhow::anyhow!("the disk is full")), RunResult::Unknown.exit_code());
    }
}
