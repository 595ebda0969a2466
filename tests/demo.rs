//! Runs the README's first command to its verdict.

use std::process::Command;

const README: &str = include_str!("../README.md");

/// A line without its numbers, which differ from run to run.
fn without_numbers(line: &str) -> String {
    line.replace(|c: char| c.is_ascii_digit() || ",.".contains(c), "")
}

#[test]
fn the_demo_passes_and_prints_the_lines_that_the_readme_shows() {
    let blocks: Vec<_> = README.split("```").skip(1).step_by(2).collect();
    assert_eq!(blocks[0], "sh\ncargo run -- demo\n");
    let shown = blocks[1].strip_prefix("text\n").expect("the output follows the command");
    assert!(shown.contains("PASSED"), "{shown}");

    let dir = tempfile::tempdir().unwrap();
    let mut demo = Command::new(env!("CARGO_BIN_EXE_aqueduct"));
    let output = demo.arg("demo").env("TMPDIR", dir.path()).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let progress = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{progress}{report}");
    let printed: Vec<_> = report.lines().map(without_numbers).collect();
    for line in shown.lines() {
        assert!(printed.contains(&without_numbers(line)), "'{line}' is not in {report}");
    }
    assert_eq!(progress.contains("unoptimized build"), cfg!(debug_assertions), "{progress}");
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0, "files are left");
}
