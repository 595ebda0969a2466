//! Exit codes and error output, both of which scripts rely on.

use std::path::Path;
use std::process::ExitCode;

use serde_json::json;

use super::output::{Format, escape};
use crate::client::AdminError;
use crate::types::{Cause, Code, Rejection, advice};

/// The code of a usage error that has none of its own.
pub const USAGE: &str = "usage";

/// A command's exit code. The numbers are a stable interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    Ok = 0,
    /// A check did not hold, or the command failed for a reason without its own code.
    CheckFailed = 1,
    /// The request may or may not have taken effect.
    Unknown = 2,
    /// The cluster refused the request.
    Refused = 3,
    /// No node, or no leader, could be reached.
    Unreachable = 4,
    /// The command line is wrong.
    Usage = 64,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// The exit code for a rejection.
pub fn of_rejection(rejection: &Rejection) -> Exit {
    match rejection.code {
        Code::TenureLost => Exit::Unknown,
        Code::NoLeader | Code::ShuttingDown => Exit::Unreachable,
        _ => Exit::Refused,
    }
}

/// A command's error: the text to print and the exit code.
#[derive(Debug)]
pub struct Failure {
    pub exit: Exit,
    pub code: String,
    pub message: String,
    /// For a syntax error: the line in question, and below it a caret at the place.
    pub pointer: Option<String>,
    pub hint: String,
    pub retryable: bool,
    pub cause: Option<Box<Cause>>,
}

impl Failure {
    /// A usage error.
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure {
            exit: Exit::Usage,
            code: USAGE.into(),
            message: message.into(),
            pointer: None,
            hint: "add `--help` to the command to see its arguments".into(),
            retryable: false,
            cause: None,
        }
    }

    /// A file named on the command line cannot be read.
    pub fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
        Failure::usage(format!("cannot read {}: {error}", path.display()))
            .hint("check the path and its permissions")
    }

    /// Replaces the code.
    pub fn code(self, code: &str) -> Failure {
        Failure { code: code.into(), ..self }
    }

    /// Replaces the hint.
    pub fn hint(mut self, hint: impl Into<String>) -> Failure {
        self.hint = hint.into();
        self
    }

    /// No node or no leader can be reached.
    pub fn unreachable(message: impl Into<String>) -> Failure {
        Failure {
            exit: Exit::Unreachable,
            code: "unreachable".into(),
            message: message.into(),
            pointer: None,
            hint: concat!(
                "check --servers (or AQUEDUCT_SERVERS) and that a majority of the nodes runs; ",
                advice!(status_stale),
                " needs no majority, and ",
                advice!(demo),
                " starts a local cluster to experiment with"
            )
            .into(),
            retryable: true,
            cause: None,
        }
    }

    /// Prints the failure: as JSON on stdout if JSON was selected, otherwise as text on stderr.
    pub fn print(&self, format: Format) {
        if format == Format::Table {
            eprintln!("error: {}", escape(&self.message));
            for line in self.pointer.iter().flat_map(|pointer| pointer.lines()) {
                eprintln!("       {}", escape(line));
            }
            if !self.hint.is_empty() {
                // Hints may have several lines. Indenting keeps a server's hint from passing for
                // other output.
                let lines: Vec<_> = self.hint.lines().map(escape).collect();
                eprintln!("  try: {}", lines.join("\n       "));
            }
            return;
        }
        super::output::say(self.to_json());
    }

    /// The failure as a JSON document.
    pub fn to_json(&self) -> serde_json::Value {
        let mut error = json!({"code": self.code, "message": self.message,
            "hint": self.hint, "retryable": self.retryable});
        if let Some(pointer) = &self.pointer {
            error["pointer"] = json!(pointer);
        }
        if let Some(cause) = &self.cause {
            error["cause"] = json!(cause);
        }
        json!({"error": error})
    }
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Failure {
        Failure {
            exit: of_rejection(&rejection),
            code: rejection.code.as_str().into(),
            message: rejection.message,
            pointer: None,
            hint: rejection.hint,
            retryable: rejection.code.retryable(),
            cause: rejection.cause,
        }
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Failure {
        match error {
            AdminError::Refused(rejection) => rejection.into(),
            AdminError::Unreachable { .. } => Failure::unreachable(error.to_string()),
            AdminError::Unknown { .. } => Failure {
                exit: Exit::Unknown,
                code: "unknown".into(),
                message: error.to_string(),
                pointer: None,
                hint: concat!("check with ", advice!(status), " whether the change took effect")
                    .into(),
                retryable: false,
                cause: None,
            },
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure {
            exit: Exit::CheckFailed,
            code: "failed".into(),
            message: format!("{error:#}"),
            pointer: None,
            hint: String::new(),
            retryable: false,
            cause: None,
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        Failure::from(anyhow::Error::from(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Name;

    #[test]
    fn the_json_of_a_rejection_has_its_cause() {
        let rejection = Cause::UnknownUser { name: Name::new("ada").unwrap() }.rejection();
        let cause = json!({"kind": "unknown_user", "name": "ada"});
        assert_eq!(Failure::from(rejection).to_json()["error"]["cause"], cause);
        assert_eq!(Failure::usage("wrong").to_json()["error"].get("cause"), None);
    }
}
