//! Notices a channel pattern whose `*` the shell has replaced with the names of files.

use std::ffi::OsString;
use std::path::Path;

use crate::types::ChannelSet;

/// The advice for such a pattern.
pub const QUOTING_HINT: &str =
    "the shell replaces `*` with the names of files: quote the pattern, as in --publish 'eu-*'";

/// Whether `word`, which does not parse, is one of the file names that follow a flag for patterns.
pub fn is_expanded(args: &[OsString], word: &str) -> bool {
    let is_flag = |arg: &OsString| {
        ["--publish", "--consume", "--manage", "--channels"].iter().any(|f| arg == f)
    };
    args.split(is_flag).skip(1).any(|values| {
        values.iter().take_while(|value| Path::new(value).exists()).any(|value| value == word)
    })
}

/// Prints a note if a pattern is the name of a file, as when `*` has matched a single one.
pub fn note_if_expanded(channels: &ChannelSet) {
    let mut patterns = channels.patterns().cloned().map(String::from);
    if let Some(name) = patterns.find(|pattern| Path::new(pattern).exists()) {
        eprintln!("note: '{name}' is also a file here; if you wrote a `*`, {QUOTING_HINT}");
    }
}
