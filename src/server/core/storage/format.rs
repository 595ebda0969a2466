//! Decoding errors shared by all on-disk formats.

use std::fmt;

use super::error::StorageError;
use crate::support::planted::{Bug, planted};

/// Why bytes cannot be decoded. A version counts as newer only if the checksum over it matches, so
/// a flipped bit in the version is damage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FormatError {
    /// Intact, but in a format that this build does not know.
    Newer {
        found: u32,
        known: u32,
    },
    Damaged(String),
}

impl FormatError {
    /// Converts this into the storage error for reading `what`.
    pub fn of(self, what: impl Into<String>) -> StorageError {
        match self {
            FormatError::Newer { found, known } => StorageError::newer(what, found, known),
            FormatError::Damaged(detail) => StorageError::corrupt(what, detail),
        }
    }

    /// Checks a format version. The caller has verified the checksum over it.
    pub fn check_version(found: impl Into<u32>, known: impl Into<u32>) -> Result<(), FormatError> {
        let (found, known) = (found.into(), known.into());
        if planted(Bug::VersionIgnored) {
            return Ok(());
        }
        match found {
            _ if found > known => Err(FormatError::Newer { found, known }),
            _ if found == known => Ok(()),
            _ => Err(FormatError::Damaged(format!("version {found} was never written"))),
        }
    }
}

impl From<String> for FormatError {
    fn from(detail: String) -> FormatError {
        FormatError::Damaged(detail)
    }
}

impl From<&str> for FormatError {
    fn from(detail: &str) -> FormatError {
        FormatError::Damaged(detail.to_owned())
    }
}

impl fmt::Display for FormatError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FormatError::Newer { found, known } => {
                write!(f, "it has format {found}, this build reads up to {known}")
            }
            FormatError::Damaged(detail) => f.write_str(detail),
        }
    }
}
