//! The `aqueduct` command line: its commands, the demo and the benchmarks.
//!
//! This is the top layer. `args` defines the syntax and the help texts, `commands` implements each
//! command, and `support` has the code they share. Commands reach a running cluster only through
//! the public client and admin client. `local` starts clusters of real processes for `demo`, `bench
//! --spawn` and the tests.
//!
//! This crate is internal and may change in any release. Programs depend on `aqueduct`.

/// Replaces the standard macro in all modules below, because that panics if stderr is closed or full.
macro_rules! eprint {
    ($($text:tt)+) => {{
        let _ = std::io::Write::write_fmt(&mut std::io::stderr(), format_args!($($text)+));
    }};
}

/// The same for a whole line.
macro_rules! eprintln {
    ($($text:tt)+) => {
        eprint!("{}\n", format_args!($($text)+))
    };
}

mod archive;
pub mod args;
mod bench;
mod commands;
mod demo;
pub mod forwarder;
mod help;
pub mod local;
mod support;
pub mod unstable;

use std::ffi::OsString;
use std::num::NonZero;
use std::process::ExitCode;

use aqueduct_client::client;
use aqueduct_client::unstable::{transport, types, wire};
use aqueduct_server::{node, unstable as server};
use clap::FromArgMatches;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use futures::FutureExt;
use tokio::runtime::Runtime;

use self::args::{Cli, Command, Common, Format};
use self::commands::{
    admins, agent, backup, bridge, cert, channel, cluster, clusters, connections, cron, dead,
    definitions, dump, events, explain, filter, hosts, jobs, proxies, publish, qos, receive,
    recover, scheduler, serve, shell, status, subjects, users, webhook,
};
use self::support::exit::{Exit, Failure, USAGE};
use self::support::expression::QUOTING_HINT;
use self::support::interrupt::unless_interrupted;
use self::support::output::escape;
use self::support::patterns;
use self::support::values::BadSetting;

/// Runs the program with these arguments, of which the first is its name.
pub fn run(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_args(args.into_iter().collect())
}

/// Not generic, or each caller of [`run`] would compile all commands again.
fn run_args(args: Vec<OsString>) -> ExitCode {
    let cli = match parse(&args) {
        Ok(cli) => cli,
        Err(error) => return report_usage(&error, &args).into(),
    };
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => {
            Failure::from(error).print(cli.common.output);
            return Exit::CheckFailed.into();
        }
    };
    let outcome = runtime.block_on(dispatch(&cli.common, &cli.command));
    runtime.block_on(crate::transport::close_quic_connections());
    // A read of stdin blocks a thread that cannot be woken, so do not wait for it.
    runtime.shutdown_background();
    match outcome {
        Ok(exit) => exit.into(),
        Err(failure) => {
            failure.print(cli.common.output);
            failure.exit.into()
        }
    }
}

fn parse(args: &[OsString]) -> Result<Cli, clap::Error> {
    let matches = help::command().try_get_matches_from(args)?;
    let mut cli =
        Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut help::command()))?;
    cli.common.choose_token(&matches);
    Ok(cli)
}

/// Prints why the arguments do not parse. clap also reports `--help` and `--version` as errors.
fn report_usage(error: &clap::Error, args: &[OsString]) -> Exit {
    if !error.use_stderr() {
        let _ = error.print();
        return Exit::Ok;
    }
    let text = error.to_string();
    let setting = std::error::Error::source(error).and_then(|why| why.downcast_ref::<BadSetting>());
    let code = setting.map_or(USAGE, |why| why.code);
    if let Some(hint) =
        flag_hint(error, args).or_else(|| quoting_hint(error, args).map(String::from))
    {
        let cause = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
        let format = if wants_json(args) { Format::Jsonl } else { Format::Table };
        Failure::usage(cause).code(code).hint(hint).print(format);
    } else if wants_json(args) {
        Failure::usage(text.trim_end()).code(code).print(Format::Jsonl);
    } else {
        // The message quotes the user's arguments.
        text.lines().for_each(|line| eprintln!("{}", escape(line)));
    }
    Exit::Usage
}

/// The advice for a property that `channel create` got in the way that `qos set` takes it.
fn flag_hint(error: &clap::Error, args: &[OsString]) -> Option<String> {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidArg) else { return None };
    let (name, value) = word.split_once('=')?;
    let key = name.parse::<types::QosKey>().ok().filter(|_| !name.starts_with('-'))?;
    let creates = args.windows(2).any(|pair| pair[0] == "channel" && pair[1] == "create");
    creates.then(|| match key {
        types::QosKey::RETENTION => format!("write --retention {value}"),
        _ => format!("write --qos {word}"),
    })
}

/// The advice for an error that missing quotes have probably caused.
fn quoting_hint(error: &clap::Error, args: &[OsString]) -> Option<&'static str> {
    if is_split_expression(error, args) {
        return Some(QUOTING_HINT);
    }
    let Some(ContextValue::String(word)) =
        error.get(ContextKind::InvalidValue).or(error.get(ContextKind::InvalidArg))
    else {
        return None;
    };
    patterns::is_expanded(args, word).then_some(patterns::QUOTING_HINT)
}

/// Whether the error is a surplus word after a filter expression, as when its quotes are missing.
fn is_split_expression(error: &clap::Error, args: &[OsString]) -> bool {
    let Some(ContextValue::String(surplus)) = error.get(ContextKind::InvalidArg) else {
        return false;
    };
    let args: Vec<_> = args.iter().filter_map(|arg| arg.to_str()).collect();
    let is_flag = |arg: &str| {
        let name = arg.split('=').next().unwrap_or_default();
        name.starts_with("--") && name.ends_with("-filter")
    };
    let begins = |pair: &[&str]| is_flag(pair[0]) || matches!(pair, ["filter", "set" | "test"]);
    error.kind() == ErrorKind::UnknownArgument
        && !surplus.starts_with("--")
        && args.windows(2).skip_while(|pair| !begins(pair)).any(|pair| pair[1] == surplus)
}

/// Builds a runtime with one worker per two CPUs, unless `TOKIO_WORKER_THREADS` is set.
///
/// A node mostly hands events from task to task, which costs more the more threads are woken. The
/// other CPUs are left to the log, snapshots and the kernel.
fn runtime() -> std::io::Result<Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        builder.worker_threads(processors.div_ceil(2));
    }
    builder.enable_all().build()
}

/// Whether the arguments select JSON output. A best guess, for command lines that do not parse.
fn wants_json(args: &[OsString]) -> bool {
    let args: Vec<_> = args.iter().filter_map(|arg| arg.to_str()).collect();
    let json = |arg: &str| matches!(arg.to_ascii_lowercase().as_str(), "json" | "jsonl");
    let joined = |arg: &str| {
        let value = arg.strip_prefix("--output=").or_else(|| arg.strip_prefix("-o"));
        value.is_some_and(|value| json(value.trim_start_matches('=')))
    };
    args.windows(2).any(|pair| matches!(pair[0], "-o" | "--output") && json(pair[1]))
        || args.iter().any(|arg| joined(arg))
}

/// Runs a command. Each future is boxed: inlined, they would make one huge state machine that is
/// slow to compile.
async fn dispatch(common: &Common, command: &Command) -> Result<Exit, Failure> {
    let running = match command {
        Command::Demo(flags) => {
            unless_interrupted(demo::run(common, flags).boxed_local()).boxed_local()
        }
        Command::Drill(flags) => demo::drill::run(common, flags).boxed_local(),
        Command::Node(flags) => commands::node::run(common, flags).boxed_local(),
        Command::Agent(flags) => agent::run(common, flags).boxed_local(),
        Command::Hosts { command } => {
            let all = &args::Hosts::Ls { pool: None };
            hosts::run(common, command.as_ref().unwrap_or(all)).boxed_local()
        }
        Command::Health(flags) => commands::health::run(common, flags).boxed_local(),
        Command::Config(flags) => return commands::node::config(common, flags),
        Command::Cluster(flags) => {
            cluster::run(common, flags.action.as_ref().unwrap_or(&args::ClusterAction::Ls))
                .boxed_local()
        }
        Command::Clusters { command } => {
            clusters::run(common, command.as_ref().unwrap_or(&args::Clusters::Ls)).boxed_local()
        }
        Command::User { command } => {
            users::run(common, command.as_ref().unwrap_or(&args::User::Ls)).boxed_local()
        }
        Command::Connections { command } => {
            let all = &args::Connections::Ls { user: None };
            connections::run(common, command.as_ref().unwrap_or(all)).boxed_local()
        }
        Command::Cert(args::Cert::Init(flags)) => return cert::init(common, flags),
        Command::Status(flags) => status::status(common, flags).boxed_local(),
        Command::Audit => status::audit(common).boxed_local(),
        Command::Channel(command) => channel::run(common, command).boxed_local(),
        Command::Qos(command) => qos::run(common, command).boxed_local(),
        Command::Admin(command) => admins::run(common, command).boxed_local(),
        Command::Proxy(command) => proxies::run(common, command).boxed_local(),
        Command::Scheduler(command) => scheduler::run(common, command).boxed_local(),
        Command::Filter(command) => filter::run(common, command).boxed_local(),
        Command::Webhook(command) => webhook::run(common, command).boxed_local(),
        Command::Events(command) => events::run(common, command).boxed_local(),
        Command::Keys(command) => commands::keys::run(common, command).boxed_local(),
        Command::Subjects(command) => subjects::run(common, command).boxed_local(),
        Command::Explain(flags) => explain::run(common, flags).boxed_local(),
        Command::Jobs(command) => jobs::run(common, command).boxed_local(),
        Command::Dead(command) => dead::run(common, command).boxed_local(),
        Command::Quota { command } => {
            commands::quotas::run(common, command.as_ref().unwrap_or(&args::Quota::Ls))
                .boxed_local()
        }
        Command::Cron(command) => cron::run(common, command).boxed_local(),
        Command::Bridge(command) => bridge::run(common, command).boxed_local(),
        Command::Export(flags) => definitions::export(common, flags).boxed_local(),
        Command::Apply(flags) => definitions::apply(common, flags).boxed_local(),
        Command::Pub(flags) => publish::run(common, flags).boxed_local(),
        Command::Serve(flags) => serve::run(common, flags).boxed_local(),
        Command::Sub(flags) => receive::subscribe(common, flags).boxed_local(),
        Command::Pull(flags) => receive::pull(common, flags).boxed_local(),
        Command::Ack(flags) => receive::ack(common, flags).boxed_local(),
        Command::Nack(flags) => receive::nack(common, flags).boxed_local(),
        Command::Touch(flags) => receive::touch(common, &flags.token, flags.lease).boxed_local(),
        Command::Log(args::Log::Dump(flags)) => return dump::log(common, flags),
        Command::Snapshot(args::Snapshot::Dump(flags)) => return dump::snapshot(common, flags),
        Command::Backup(flags) => {
            unless_interrupted(backup::backup(common, flags).boxed_local()).boxed_local()
        }
        Command::Archive(command) => commands::archive::run(common, command).boxed_local(),
        Command::Restore(flags) => commands::restore::run(common, flags).boxed_local(),
        Command::Recover(flags) => return recover::run(common, flags),
        Command::Completions(flags) => return shell::completions(flags),
        Command::Manual(flags) => return shell::manual(common, flags),
        Command::Bench(command) => {
            unless_interrupted(bench::run(common, command).boxed_local()).boxed_local()
        }
    };
    running.await
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, Parser};

    use super::*;

    /// The help text that these arguments print.
    fn help(args: &[&str]) -> String {
        let line: Vec<_> = ["aqueduct"].iter().chain(args).map(OsString::from).collect();
        let error = parse(&line).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{args:?}");
        error.to_string()
    }

    /// Calls `check` for `command` and every command below it, with the path of each.
    fn visit(command: &clap::Command, path: &[&str], check: &dyn Fn(&clap::Command, &[&str])) {
        check(command, path);
        for inner in command.get_subcommands() {
            visit(inner, &[path, &[inner.get_name()]].concat(), check);
        }
    }

    #[test]
    fn the_flag_for_cloud_events_is_taken_in_singular_and_plural() {
        for command in ["pub", "sub", "pull --name worker", "events ls"] {
            for flag in ["--cloud-event", "--cloud-events"] {
                let line = format!("aqueduct {command} orders {flag}");
                assert!(Cli::try_parse_from(line.split(' ')).is_ok(), "{line}");
            }
        }
    }

    #[test]
    fn help_lists_global_options_apart_for_every_command() {
        let options = |text: &str| -> Vec<String> {
            let entries =
                text.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
            let long = entries
                .filter_map(|line| line.split_whitespace().find(|arg| arg.starts_with("--")));
            long.map(String::from).collect()
        };
        let global = [
            "--servers",
            "--token-file",
            "--token-command",
            "--ca-file",
            "--output",
            "--timeout",
            "--log",
        ];
        visit(&Cli::command(), &[], &|_, path| {
            for args in [[&["help"], path].concat(), [path, &["--help"]].concat()] {
                let text = help(&args);
                let (own, rest) = text.split_once("\nGlobal options:\n").expect("the heading");
                let (_, own) = own.split_once("\nOptions:\n").expect("the own options");
                assert_eq!(options(rest), global, "{args:?}");
                assert!(!options(own).iter().any(|own| global.contains(&own.as_str())), "{args:?}");
            }
        });
    }

    #[test]
    fn examples_come_before_the_global_options() {
        visit(&Cli::command(), &[], &|command, path| {
            if command.get_after_help().is_some_and(|text| text.to_string().contains("Example")) {
                let text = help(&[path, &["--help"]].concat());
                let (own, _) = text.split_once("\nGlobal options:\n").expect("the heading");
                assert!(own.contains("Example"), "{text}");
            }
        });
    }

    #[test]
    fn every_command_and_argument_has_help() {
        visit(&Cli::command(), &[], &|command, path| {
            assert!(command.get_about().is_some(), "{path:?}");
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{path:?} {}", argument.get_id());
            }
        });
    }

    #[test]
    fn json_is_asked_for_in_several_ways() {
        for (args, wanted) in [
            (&["sub", "--output", "json"][..], true),
            (&["sub", "--output=jsonl"], true),
            (&["sub", "-o", "jsonl"], true),
            (&["sub", "-ojson"], true),
            (&["sub", "-o=json"], true),
            (&["sub", "-o", "table"], false),
            (&["pub", "json"], false),
        ] {
            let args: Vec<OsString> = args.iter().map(OsString::from).collect();
            assert_eq!(wants_json(&args), wanted, "{args:?}");
        }
    }

    #[test]
    fn priorities_of_a_bridge_may_be_negative() {
        let args = "aqueduct bridge add b --to h:1 --export c --priority -5=0,7=-3";
        let Command::Bridge(args::Bridge::Add(add)) = Cli::parse_from(args.split(' ')).command
        else {
            panic!("it is understood otherwise")
        };
        assert_eq!(add.priority, [(-5, 0), (7, -3)]);
    }
}
