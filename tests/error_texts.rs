//! No code decides by the words of an error, except the decoders for protocol 18.
//!
//! This finds the usual ways to search or compare a message. A text that is first put into a variable
//! of another name escapes it.

use std::fs;
use std::path::{Path, PathBuf};

const FOLDERS: [&str; 8] = [
    "types/src",
    "client/src",
    "src",
    "chaos/src",
    "fuzz/src",
    "sdk/go",
    "sdk/python/src",
    "sdk/typescript/src",
];

/// The files that may read a text, each with the reason.
const READERS: &[(&str, &str)] = &[("types/src/rejection/protocol18.rs", "the decoder")];

const TEXTS: [&str; 10] = [
    ".message",
    ".message()",
    ".hint",
    "error.to_string()",
    "why.to_string()",
    "rejection.to_string()",
    ".Message",
    ".Hint",
    ".Error()",
    "str(error)",
];

const METHODS: [&str; 16] = [
    "contains",
    "starts_with",
    "ends_with",
    "strip_prefix",
    "trim_start_matches",
    "split",
    "split_once",
    "find",
    "replace",
    "startswith",
    "endswith",
    "includes",
    "startsWith",
    "endsWith",
    "indexOf",
    "match",
];

/// The first expression in `code` that searches the text of an error, or compares it with a constant.
fn reading(code: &str) -> Option<String> {
    // A chain of calls may be broken over several lines.
    let code = Vec::from_iter(code.lines().map(str::trim)).join("\n").replace("\n.", ".");
    let reads = |before: &str, after: &str| {
        let call = after.strip_prefix('.').and_then(|rest| rest.split_once('('));
        let operand =
            [" == ", " != ", " === ", " !== "].iter().find_map(|op| after.strip_prefix(op));
        let is_constant = |text: &str| {
            text.starts_with(|c: char| c == '"' || c.is_ascii_uppercase())
                && !text.starts_with("\"\"")
        };
        let before = before.trim_end_matches(|c: char| c.is_alphanumeric() || "._".contains(c));
        call.is_some_and(|(method, _)| METHODS.contains(&method))
            || operand.is_some_and(is_constant)
            || ["\" in ", "Contains(", "HasPrefix(", "HasSuffix("]
                .iter()
                .any(|op| before.ends_with(op))
    };
    let is_reading = |line: &&str| {
        let mut found = TEXTS.iter().flat_map(|text| line.match_indices(text));
        found.any(|(at, text)| reads(&line[..at], &line[at + text.len()..]))
    };
    code.lines().find(is_reading).map(String::from)
}

/// The source files in a folder, without those of tests, which may check what an error says.
fn sources(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_test = |path: &Path| {
        let name = path.file_stem().unwrap().to_string_lossy();
        name.ends_with("tests") || name.ends_with("_test") || name == "testing"
    };
    let is_source = |path: &Path| {
        path.extension().is_some_and(|end| ["rs", "js", "go", "py", "ts"].iter().any(|e| end == *e))
    };
    let expand = |path: PathBuf| if path.is_dir() { sources(&path) } else { vec![path] };
    paths.filter(|path| !is_test(path)).flat_map(expand).filter(|path| is_source(path)).collect()
}

#[test]
fn only_the_listed_files_read_the_text_of_an_error() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut faults = Vec::new();
    for path in FOLDERS.iter().flat_map(|folder| sources(&root.join(folder))) {
        let text = fs::read_to_string(&path).unwrap();
        let product = text.split("\nmod tests {").next().unwrap();
        let is_listed = READERS.iter().any(|(file, _)| root.join(file) == path);
        match reading(product) {
            Some(line) if !is_listed => faults.push(format!("{}: {line}", path.display())),
            None if is_listed => faults.push(format!("{}: need not be listed", path.display())),
            _ => {}
        }
    }
    assert!(faults.is_empty(), "decide by a code, a cause or a type:\n{}", faults.join("\n"));
}

#[test]
fn a_reading_is_found_in_each_language_and_other_uses_are_not() {
    for code in [
        "why.hint\n    .contains(\"webhook_allow\")",
        "reason.message == Report::CLOSED",
        "error.to_string().starts_with(\"lock\")",
        "if \"delay_ms\" in error.message:",
        "strings.HasPrefix(e.Message, \"quota\")",
        "outcome.problem.message.includes(\"quota\")",
    ] {
        assert!(reading(code).is_some(), "{code}");
    }
    for code in ["why.message.push_str(\"!\")", "if e.Hint != \"\" {", "self.hint.lines()"] {
        assert_eq!(reading(code), None);
    }
}
