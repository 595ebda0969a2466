//! `node` and `config check`: load the configuration from file, environment and flags, then run a
//! node or report problems.

use std::ffi::OsString;
use std::io::ErrorKind;

use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use serde_json::Value;

use crate::args::{Common, Config as ConfigCommand, Node, NodeOverrides};
use crate::node::config::load_settings;
use crate::node::{self, ConfigError, Finding, Level, NodeError, Server};
use crate::support::exit::{Exit, Failure};
use crate::support::output;
use crate::support::parent;

/// Runs a node until it is told to stop.
pub async fn run(common: &Common, flags: &Node) -> Result<Exit, Failure> {
    let signals = Server::catch_signals();
    if let Some(parent) = flags.end_with_parent {
        parent::end_with(parent)?;
    }
    let mut overrides = override_settings(&flags.overrides)?;
    overrides.extend(common.log.iter().map(|filter| ("log".into(), filter.clone())));
    let (file, environment) = (flags.config.clone(), environment()?);
    let load = move || {
        let flags: Vec<_> = overrides.iter().map(|(key, text)| (&**key, text.clone())).collect();
        load_settings(file.as_deref(), environment.clone(), &flags)
    };
    let loaded = load().map_err(|error| Failure::usage(error.to_string()))?;
    for warning in &loaded.warnings {
        eprintln!("warning: {warning}");
    }
    node::telemetry::start(&loaded.settings.log).map_err(Failure::usage)?;
    raise_open_file_limit();
    // sled creates its files with the default mode.
    umask(Mode::RWXG | Mode::RWXO);
    node::config::wait_for_addresses(&loaded.settings).await;
    let reread = Box::new(move || Ok(load()?.settings));
    let running = async { Server::new(loaded.settings)?.run_with(signals, reread).await };
    running.await.map_err(|error| {
        let exit = exit_of(&error);
        Failure { exit, ..Failure::from(anyhow::Error::from(error)) }
    })?;
    Ok(Exit::Ok)
}

/// `deploy/systemd/aqueduct.service` decides by these codes whether to start the node again.
fn exit_of(error: &NodeError) -> Exit {
    match error {
        NodeError::Config(_) | NodeError::Token(_) | NodeError::Nowhere { .. } => Exit::Usage,
        NodeError::Listen(error, _) if error.kind() == ErrorKind::AddrNotAvailable => Exit::Usage,
        NodeError::Removed(_) => Exit::Refused,
        _ => Exit::CheckFailed,
    }
}

/// The environment variables that are UTF-8. Fails if the value of an `AQUEDUCT_` variable is not.
pub(super) fn environment() -> Result<Vec<(String, String)>, Failure> {
    let ours = |name: &OsString| name.to_string_lossy().starts_with("AQUEDUCT_");
    let mut variables = Vec::new();
    for (name, value) in std::env::vars_os() {
        let is_ours = ours(&name);
        match (name.into_string(), value.into_string()) {
            (Ok(name), Ok(value)) => variables.push((name, value)),
            (Ok(name), Err(_)) if is_ours => {
                let message = format!("the environment variable {name} is not UTF-8");
                return Err(
                    Failure::usage(message).hint("set it to UTF-8 text, or use the flag instead")
                );
            }
            _ => {}
        }
    }
    Ok(variables)
}

/// Raises the soft limit on open files, usually 1,024, to the hard limit.
pub fn raise_open_file_limit() {
    /// macOS reports no hard limit, but may refuse more than its `OPEN_MAX`.
    const OPEN_MAX: u64 = 10_240;
    let limit = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    if let Err(error) = raise(limit.maximum).or_else(|_| raise(limit.current.max(Some(OPEN_MAX)))) {
        tracing::warn!(target: "aqueduct::cli::commands::node", %error, "cannot raise the limit on open files");
    }
}

/// Runs `config check`: loads a file as `node` would, and reports problems.
pub fn config(common: &Common, command: &ConfigCommand) -> Result<Exit, Failure> {
    let ConfigCommand::Check { file } = command;
    let findings = match load_settings(Some(file), environment()?, &[]) {
        Ok(loaded) => {
            let mut findings = node::config::check_settings(&loaded.settings);
            findings.extend(node::config::occupied_of_settings(&loaded.settings));
            findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
            findings
        }
        Err(error @ ConfigError::Unreadable { .. }) => {
            return Err(Failure::usage(error.to_string()));
        }
        Err(error) => vec![Finding {
            level: Level::Error,
            key: error.key().unwrap_or_default().into(),
            message: error.to_string(),
        }],
    };
    output::result(common.output, &findings, |findings| {
        let mut table = output::table(&["", "setting", ""]);
        for Finding { level, key, message } in findings {
            let word = match level {
                Level::Ok => "ok",
                Level::Warn => "warning",
                Level::Error => "ERROR",
            };
            table.add_row(vec![word, key, message]);
        }
        table.to_string()
    });
    let bad = findings.iter().any(|finding| finding.level == Level::Error);
    Ok(if bad { Exit::CheckFailed } else { Exit::Ok })
}

/// The given flags as pairs of setting name and value. Each flag has the name of its setting.
fn override_settings(flags: &NodeOverrides) -> Result<Vec<(String, String)>, Failure> {
    let Ok(Value::Object(flags)) = serde_json::to_value(flags) else {
        return Err(Failure::usage("a path among the flags is not UTF-8").hint("rename the file"));
    };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), String::from);
    let given = flags.into_iter().filter_map(|(key, value)| match value {
        Value::Null | Value::Bool(false) => None,
        Value::Array(items) if items.is_empty() => None,
        Value::Array(items) => Some((key, items.iter().map(text).collect::<Vec<_>>().join(","))),
        value => Some((key, text(&value))),
    });
    Ok(given.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::storage::StorageError;
    use crate::types::NodeId;

    #[test]
    fn systemd_does_not_restart_a_node_whose_disk_has_failed() {
        let unit = include_str!("../../../deploy/systemd/aqueduct.service");
        let (general, service) = unit.split_once("\n[Service]\n").unwrap();
        // systemd reads the interval only in the section [Unit].
        for key in ["\nStartLimitIntervalSec=", "\nStartLimitBurst="] {
            assert!(general.contains(key), "{key}");
        }
        let codes = service.lines().find_map(|line| line.strip_prefix("RestartPreventExitStatus="));
        let codes: Vec<u8> = codes.unwrap().split(' ').map(|code| code.parse().unwrap()).collect();
        let eio = || StorageError::io("syncing")(std::io::Error::from(rustix::io::Errno::IO));
        for error in [
            NodeError::Storage(eio()),
            NodeError::Failed(eio().to_string()),
            NodeError::Quarantined("the log is damaged".into()),
            NodeError::Removed(NodeId(2)),
        ] {
            assert!(codes.contains(&(exit_of(&error) as u8)), "{error}");
        }
        let absent = NodeError::Listen(ErrorKind::AddrNotAvailable.into(), "peer");
        assert!(!codes.contains(&(exit_of(&absent) as u8)), "its address may yet appear");
    }
}
