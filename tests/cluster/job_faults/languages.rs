//! Builds, lints and starts the program of each language.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::program;
use crate::real_clients::packages::{self, shell, source};
use crate::real_clients::tools;
use crate::support::{Cluster, SOON};

pub const LANGUAGES: [&str; 4] = ["python", "typescript", "go", "rust"];

/// What the programs need to start.
pub struct Programs {
    python: PathBuf,
    python_path: &'static Path,
    javascript: PathBuf,
    go: PathBuf,
}

impl Programs {
    /// `None` if a tool is missing.
    pub fn build() -> Option<&'static Programs> {
        static BUILT: OnceLock<Programs> = OnceLock::new();
        let (python, python_path) = tools::python_program("python").zip(packages::python())?;
        let installed = tools::go().and(packages::typescript())?;
        Some(BUILT.get_or_init(|| {
            let script = r#"
                programs=$ROOT/tests/cluster/job_faults
                mkdir -p faults && cd faults
                cp "$programs"/program.{js,go} .
                gofmt -l . | diff /dev/null -
                go mod init faults
                go mod edit -require aqueduct.invalid/aqueduct@v0.7.0 \
                    -replace aqueduct.invalid/aqueduct="$ROOT"/sdk/go
                go vet
                go build -o program"#;
            shell(
                installed,
                &[("GOPATH", &packages::go_path())],
                &[packages::GO_SETTINGS, script].concat(),
            );
            let built = installed.join("faults");
            Programs {
                python,
                python_path,
                javascript: built.join("program.js"),
                go: built.join("program"),
            }
        }))
    }

    /// Starts a program that knows these nodes in this order, and has this token and timeout in seconds.
    pub fn start(
        &self,
        language: &'static str,
        cluster: &Cluster,
        nodes: &[u64],
        (token, timeout): (&str, u64),
        steps: &[Value],
    ) -> Program {
        let steps = Value::from(steps).to_string();
        let mut command = Command::new(match language {
            "python" => self.python.clone(),
            "typescript" => "node".into(),
            "go" => self.go.clone(),
            _ => std::env::current_exe().unwrap(),
        });
        match language {
            "python" => command
                .args(["-S", "-B"])
                .arg(source("tests/cluster/job_faults/program.py"))
                .arg(steps),
            "typescript" => command.arg(&self.javascript).arg(steps),
            "go" => command.arg(steps),
            _ => command.args(["--exact", program::TEST, "--nocapture"]).env(program::STEPS, steps),
        };
        let ready = |id: &u64| {
            &cluster.local.nodes.iter().find(|node| node.ready.node_id == *id).unwrap().ready
        };
        let urls = Vec::from_iter(nodes.iter().map(|id| format!("http://{}", ready(id).http_addr)));
        let servers = Vec::from_iter(nodes.iter().map(|id| ready(id).client_addr.to_string()));
        command.env("URLS", urls.join(",")).env("SERVERS", servers.join(",")).env("no_proxy", "*");
        command
            .env("TOKEN", token)
            .env("TIMEOUT", timeout.to_string())
            .env("PYTHONPATH", self.python_path);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Program { language, child, lines }
    }
}

/// A program that runs.
pub struct Program {
    language: &'static str,
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Program {
    /// The next line of JSON. Rust's runner of tests prints other text, too.
    async fn next(&mut self) -> Option<Value> {
        loop {
            let line = tokio::time::timeout(SOON, self.lines.next_line()).await;
            let line =
                line.unwrap_or_else(|_| panic!("{} prints nothing", self.language)).unwrap()?;
            if let Some(start) = line.find('{') {
                return Some(serde_json::from_str(&line[start..]).unwrap());
            }
        }
    }

    /// This field of the next line, which must have it.
    pub async fn expect(&mut self, field: &str) -> Value {
        let line = self.next().await.unwrap_or_default();
        line.get(field)
            .unwrap_or_else(|| panic!("{} prints {line}, and no {field}", self.language))
            .clone()
    }

    /// Ends the step `await`.
    pub async fn go_on(&mut self) {
        self.child.stdin.as_mut().unwrap().write_all(b"\n").await.unwrap();
        self.expect("awaited").await;
    }

    pub fn terminate(&self) {
        kill_process(Pid::from_raw(self.child.id().unwrap() as i32).unwrap(), Signal::TERM)
            .unwrap();
    }

    /// The lines until the program ends.
    pub async fn rest(mut self) -> Vec<Value> {
        let mut lines = Vec::new();
        while let Some(line) = self.next().await {
            lines.push(line);
        }
        assert!(self.child.wait().await.unwrap().success(), "{}: {lines:?}", self.language);
        lines
    }
}

#[test]
fn the_programs_pass_their_linters() {
    let Some((ruff, installed)) = tools::python_program("ruff").zip(packages::typescript()) else {
        return;
    };
    let script = r#"
        programs=$ROOT/tests/cluster/job_faults
        "$RUFF" check --no-cache --config "$ROOT"/sdk/python/pyproject.toml "$programs"
        "$RUFF" format --no-cache --config "$ROOT"/sdk/python/pyproject.toml --check "$programs"
        mkdir -p linted && cp "$programs"/program.js linted
        ../build/node_modules/.bin/eslint --config ../build/eslint.config.js linted"#;
    shell(installed, &[("RUFF", &ruff)], script);
}
