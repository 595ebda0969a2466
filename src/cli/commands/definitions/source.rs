//! The text of a file, however it was saved, and errors that name a line of it.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use aqueduct_client::unstable::shorten;
use aqueduct_client::unstable::text::{self, NotText};

use super::shape::SPLIT_HINT;
use crate::support::exit::{Failure, USAGE};
use crate::support::output;
use crate::types::limits::DEFINITIONS_BYTES_MAX;
use crate::types::{Code, Rejection};

/// The most warnings that are printed.
const WARNINGS_MAX: usize = 20;
/// The longest line that an error quotes.
const QUOTED_BYTES_MAX: usize = 200;
/// The longest message or hint, which may quote a key or a value.
const MESSAGE_BYTES_MAX: usize = 2000;

/// Something that is wrong with a file.
#[derive(Debug)]
pub struct Fault {
    /// The offset in the text.
    pub at: Option<usize>,
    pub message: String,
    pub hint: String,
    /// The code, if it is the cluster that would refuse.
    pub code: Option<Code>,
    /// The code otherwise.
    pub usage_code: &'static str,
}

impl Fault {
    pub fn new(at: Option<usize>, message: &str, hint: &str) -> Fault {
        let cut = |text: &str| shorten(text, MESSAGE_BYTES_MAX).into_owned();
        Fault { at, message: cut(message), hint: cut(hint), code: None, usage_code: USAGE }
    }

    /// The same fault, of a property or its value.
    pub fn of_setting(self, usage_code: &'static str) -> Fault {
        Fault { usage_code, ..self }
    }
}

pub struct Source {
    name: String,
    pub text: String,
    /// What the paths in the file are relative to.
    pub directory: PathBuf,
}

impl Source {
    /// Reads a file, or stdin for `-`.
    pub fn read(path: &Path) -> Result<Source, Failure> {
        if path == Path::new("-") {
            return Source::of(Path::new("stdin"), &mut std::io::stdin());
        }
        let mut file = File::open(path).map_err(|error| Failure::unreadable(path, &error))?;
        let mut source = Source::of(path, &mut file)?;
        // A pipe has no directory of its own.
        if path.is_file() && path != Path::new("/dev/stdin") {
            source.directory.extend(path.parent());
        }
        Ok(source)
    }

    pub fn of(path: &Path, reader: &mut dyn Read) -> Result<Source, Failure> {
        let name = path.display().to_string();
        let max = DEFINITIONS_BYTES_MAX as u64;
        let mut bytes = Vec::new();
        let read = Read::take(reader, max + 1).read_to_end(&mut bytes);
        if read.map_err(|error| Failure::unreadable(path, &error))? > DEFINITIONS_BYTES_MAX {
            return Err(Failure::usage(format!("{name} is larger than {}", output::bytes(max)))
                .hint(SPLIT_HINT));
        }
        let text = text::decode(&bytes)
            .map_err(|error| Failure::usage(format!("{name}, {error}")).hint(NotText::HINT))?;
        // Files that were joined have a byte order mark each.
        let text = text.replace("\r\n", "\n").replace('\r', "\n").replace("\n\u{feff}", "\n");
        Ok(Source { name, text, directory: PathBuf::new() })
    }

    pub fn failure(&self, fault: Fault) -> Failure {
        let Fault { at, message, hint, code, usage_code } = fault;
        let before = at.and_then(|at| self.text.get(..at));
        let line = before.map(|before| format!(", line {}", before.matches('\n').count() + 1));
        let message = format!("{}{}: {message}", self.name, line.unwrap_or_default());
        let mut failure = match code {
            Some(code) => Failure::from(Rejection::new(code, message)),
            None => Failure::usage(message).code(usage_code),
        };
        failure.pointer = before.and_then(|before| self.pointer(before));
        failure.hint(hint)
    }

    pub fn warn(&self, warnings: &[Fault]) {
        for Fault { at, message, hint, .. } in warnings.iter().take(WARNINGS_MAX) {
            output::warn(&self.failure(Fault::new(*at, message, hint)).message, hint);
        }
        if warnings.len() > WARNINGS_MAX {
            eprintln!("note: {} more warnings are not shown", warnings.len() - WARNINGS_MAX);
        }
    }

    /// The line in which `before` ends, with a caret below it, unless it may have a secret.
    fn pointer(&self, before: &str) -> Option<String> {
        let start = before.rfind('\n').map_or(0, |at| at + 1);
        let line = self.text[start..].lines().next()?.replace('\t', " ");
        let is_secret = ["token", "secret", "url", "://"].iter().any(|word| line.contains(word));
        (!is_secret && line.len() <= QUOTED_BYTES_MAX)
            .then(|| format!("{line}\n{}^", " ".repeat(before[start..].chars().count())))
    }
}
