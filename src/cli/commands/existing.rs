//! `--if-missing`: accepts what exists already, if it is what the command would create.

use serde_json::{Value, json};

use crate::args::Format;
use crate::client::AdminError;
use crate::support::exit::Failure;
use crate::support::output;
use crate::types::{Code, Rejection};

/// Whether a request was refused with this code.
pub fn is_refused<T>(outcome: &Result<T, AdminError>, code: Code) -> bool {
    matches!(outcome, Err(AdminError::Refused(rejection)) if rejection.code == code)
}

/// Something that has the name which a command was to create.
pub struct Existing {
    /// Its kind and name.
    pub what: String,
    pub report: Value,
    /// How it differs from the request.
    pub difference: Option<String>,
    /// The code with which the cluster refuses a second one.
    pub code: Code,
    /// The command that changes it.
    pub changed_by: &'static str,
}

impl Existing {
    /// Reports it, or fails if it differs.
    pub fn accept(self, format: Format) -> Result<(), Failure> {
        let Existing { what, mut report, difference, code, changed_by } = self;
        if let Some(difference) = difference {
            let message = format!("{what} exists with other settings: {difference}");
            let hint = format!("change it with {changed_by}");
            return Err(Rejection::new(code, message).hint(hint).into());
        }
        if format == Format::Table {
            // A script may take stdout for a new token.
            eprintln!("{what} exists already; nothing was changed");
        } else {
            report["existed"] = json!(true);
            output::result(format, &report, |_| String::new());
        }
        Ok(())
    }
}

/// Names the flags that differ. Each comes with whether it does.
pub fn other_flags(flags: &[(&str, bool)]) -> Option<String> {
    let names: Vec<_> =
        flags.iter().filter(|(_, differs)| *differs).map(|(name, _)| *name).collect();
    (!names.is_empty()).then(|| format!("it differs in {}", names.join(", ")))
}
