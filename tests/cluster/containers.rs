//! Runs the tests of the image and of the Helm chart. Each says by itself if it lacks a program.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use crate::real_clients::tools;
use crate::support::{binary, both, slot};

async fn passes(program: &str, arguments: &[&OsStr]) {
    let _slot = slot().await;
    let mut test = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join(program));
    let ended = test.args(arguments).stdin(Stdio::null()).status().await.expect(program);
    assert!(ended.success(), "{program} has failed; its output is above");
}

#[tokio::test]
async fn the_image_follows_the_compose_steps_of_the_manual() {
    passes("tests/containers/run", &[binary().as_os_str()]).await;
}

#[tokio::test]
async fn the_chart_checks_its_values_and_generates_the_manifests() {
    passes("tests/chart/run", &["-k", "test_values.", "-k", "test_manual."].map(OsStr::new)).await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn a_control_plane_installs_upgrades_and_scales_the_chart() {
    passes("tests/chart/run", &["-k", "test_cluster."].map(OsStr::new)).await;
}

#[test]
fn the_python_of_these_tests_passes_ruff() {
    let Some(ruff) = tools::python_program("ruff") else { return };
    for check in [&["check"][..], &["format", "--check"]] {
        let mut ruff = std::process::Command::new(&ruff);
        ruff.args(check).args(["--no-cache", "--config", "sdk/python/pyproject.toml"]);
        ruff.args(["tests/containers", "tests/chart", "tests/chart/run"]);
        let output = ruff.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
        assert!(output.status.success(), "{}", both(&output));
    }
}
