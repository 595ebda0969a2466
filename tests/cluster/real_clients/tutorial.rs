//! Follows the README and the tutorial as a reader does: in one shell, on a cluster of
//! `scripts/cluster`. A `python` block that begins with `# NAME` is saved as that file.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use super::documents::{END, Step, is_as_expected, steps};
use super::{packages, tools};
use crate::support::{SOON, binary, slot};

/// Commands that build or install. The test has the program and the package already.
const PREPARING: [&str; 3] = ["cargo ", "python3 -m venv ", "scripts/test"];
/// Commands that change nothing. They are repeated until their output is there, as by a reader who waits.
const LOOKING: [&str; 6] =
    ["cat ", "grep ", "sort ", "aqueduct explain ", "aqueduct dead ls ", "aqueduct audit"];

/// A shell in a directory like a checkout. Its programs end when it is dropped.
struct Shell {
    bash: Child,
    dir: tempfile::TempDir,
}

impl Shell {
    fn open(python: &Path, package: &Path) -> Shell {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(packages::source("scripts"), dir.path().join("scripts"))
            .unwrap();
        let path =
            format!("{}:{}", python.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut bash = Command::new("bash");
        bash.current_dir(&dir).env_clear().env("PATH", path).env("PYTHONPATH", package);
        bash.env("AQUEDUCT_BIN", binary()).stdin(Stdio::piped()).stdout(Stdio::piped());
        Shell { bash: bash.process_group(0).spawn().unwrap(), dir }
    }

    /// Returns the command's output, and whether it succeeded.
    async fn run(&mut self, command: &str) -> (String, bool) {
        let line = format!("{{ {command}\n}} </dev/null 2>&1; echo \"\n{END}$?\"\n");
        self.bash.stdin.as_mut().unwrap().write_all(line.as_bytes()).await.unwrap();
        let mut lines = BufReader::new(self.bash.stdout.as_mut().unwrap()).lines();
        let mut output = String::new();
        loop {
            let line = tokio::time::timeout(SOON, lines.next_line()).await.expect(command);
            let line = line.unwrap().expect("the shell goes on");
            if let Some(status) = line.strip_prefix(END) {
                return (output, status == "0");
            }
            output += &(line + "\n");
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let stop = format!("kill -KILL -- -{}; scripts/cluster wipe", self.bash.id().unwrap());
        let mut shell = std::process::Command::new("bash");
        let _ = shell
            .args(["-c", &stop])
            .current_dir(&self.dir)
            .env_remove("AQUEDUCT_CLUSTER")
            .output();
    }
}

async fn follow(document: &str, checks_min: usize) {
    let Some((python, package)) = tools::python_program("python").zip(packages::python()) else {
        return;
    };
    let _slot = slot().await;
    let mut shell = Shell::open(&python, package);
    for block in document.split("```python\n# ").skip(1) {
        let (name, code) = block.split("```").next().unwrap().split_once('\n').unwrap();
        std::fs::write(shell.dir.path().join(name), code).unwrap();
    }
    let mut steps = steps(document);
    steps.retain(|step| !PREPARING.iter().any(|start| step.command.starts_with(start)));
    assert!(steps.iter().filter(|step| !step.expected.is_empty()).count() >= checks_min);
    for Step { command, expected } in steps {
        let deadline = Instant::now() + SOON;
        let may_repeat = LOOKING.iter().any(|start| command.starts_with(start));
        loop {
            let (output, succeeded) = shell.run(&command).await;
            if succeeded && is_as_expected(&output, &expected) {
                break;
            }
            assert!(
                may_repeat && Instant::now() < deadline,
                "{command}\nprints {output}and not {expected}"
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test]
async fn the_worker_of_the_readme_runs_through_a_leader_kill() {
    follow(include_str!("../../../README.md"), 1).await;
}

#[tokio::test]
async fn the_commands_of_the_tutorial_print_what_it_says() {
    follow(include_str!("../../../docs/start/tutorial.md"), 15).await;
}
