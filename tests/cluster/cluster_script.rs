//! `scripts/cluster` on a system like macOS, which has neither `/proc` nor `setsid`.

use std::fs;
use std::os::unix::fs::symlink;

use tokio::process::Command;

use crate::support::{Slot, binary, both, output_in_time};

#[tokio::test]
async fn a_node_is_started_killed_and_restarted_without_what_only_linux_has() {
    let (_slot, dir) = (Slot::take(1).await, tempfile::tempdir().unwrap());
    let script = include_str!("../../scripts/cluster").replace("/proc/", "/absent/");
    fs::write(dir.path().join("script"), script).unwrap();
    symlink("/usr/bin/false", dir.path().join("setsid")).unwrap();
    let steps = r#"
        PATH=$PWD:$PATH
        trap 'bash script wipe' EXIT
        bash script start 1
        bash script kill leader
        bash script restart 1
        bash script status"#;
    let mut shell = Command::new("sh");
    shell.args(["-ec", steps]).current_dir(&dir);
    shell.env("AQUEDUCT_BIN", binary()).env("AQUEDUCT_CLUSTER", "relative/");
    let output = output_in_time(shell).await;
    let said = both(&output);
    assert!(output.status.success(), "{said}");
    assert_eq!(said.matches("node 1 ended (KILL)").count(), 2, "{said}");
}
