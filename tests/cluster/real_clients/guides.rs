//! The examples of `docs/guides` print what their pages say. `guides.py` runs them.

use tokio::process::Command;

use super::packages::{self, shell, source};
use super::tools;
use crate::support::{binary, both, slot};

/// The command that runs the examples in one language, unless a tool is missing.
fn runner(language: &str) -> Option<Command> {
    tools::on_path("curl")?;
    let mut command = Command::new(tools::python_program("python")?);
    command.arg(source("tests/cluster/real_clients/guides.py")).arg(language).arg(binary());
    Some(command)
}

async fn run(runner: &mut Command) {
    let _slot = slot().await;
    let output = runner.output().await.unwrap();
    assert!(output.status.success(), "{}", both(&output));
}

#[tokio::test]
async fn the_guides_work_in_python_and_the_shell() {
    let Some((mut command, package)) = runner("python").zip(packages::python()) else { return };
    run(command.arg(package)).await;
}

#[tokio::test]
async fn the_guides_work_in_typescript() {
    let Some((mut command, package)) = runner("ts").zip(packages::typescript()) else { return };
    command.arg(package.join("node_modules"));
    for modules in [tools::sdk_modules(), tools::node_modules(), tools::sqs_modules()] {
        let Some(modules) = modules else { return };
        command.arg(modules);
    }
    run(&mut command).await;
}

#[test]
fn the_runner_passes_ruff_and_mypy() {
    let Some(mypy) = tools::python_program("mypy") else { return };
    let script = r#"
        "$BIN/ruff" check --no-cache guides.py
        "$BIN/ruff" format --no-cache --line-length 100 --check guides.py
        "$BIN/mypy" --cache-dir /dev/null --strict guides.py"#;
    shell(&source("tests/cluster/real_clients"), &[("BIN", mypy.parent().unwrap())], script);
}
