//! The usual commands compile no dependency twice. If one does, add its features to `Cargo.toml` here.

use std::collections::BTreeSet;
use std::process::Command;

/// Each package of a build, with its features.
fn packages(selection: &str) -> BTreeSet<String> {
    let tree = Command::new(env!("CARGO"))
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .args(["tree", "--frozen", "--prefix", "none", "--format", "{p} {f}"])
        .args(selection.split(' '))
        .output()
        .unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let lines = String::from_utf8(tree.stdout).unwrap();
    lines.lines().map(|line| line.trim_end_matches(" (*)").into()).collect()
}

fn assert_shares_the_build(selection: &str) {
    let (own, all) = (packages(selection), packages("--workspace --edges normal,build,dev"));
    let twice = Vec::from_iter(own.difference(&all));
    assert!(twice.is_empty(), "the workspace has other features of {twice:#?}");
}

#[test]
fn the_program_shares_the_build_of_the_workspace() {
    assert_shares_the_build("--edges normal,build");
}

#[test]
fn unit_tests_share_the_build_of_the_workspace() {
    assert_shares_the_build("--package aqueduct-features --edges normal,build,dev");
}
