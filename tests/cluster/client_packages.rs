//! Lints the packages of `sdk`, and runs their own tests on the installed packages.
//!
//! Those tests get three nodes with TLS. They order faults by a line to `CONTROL_PORT`:
//!
//! | order | effect |
//! |---|---|
//! | `urls` | answers with the URLs of the nodes, the leader's first |
//! | `kill` | kills the leader, and starts it again when another leads |
//! | `pause`, `resume` | stops the leader with SIGSTOP; lets it go on |
//!
//! The Python and TypeScript packages run only the share of their slow tests that `AQUEDUCT_SLOW_TESTS`
//! names, such as `3/8`. `scripts/slow-tests` sets it.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::transport::Network;
use aqueduct::types::Name;
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::{ChildStdout, Command};

use crate::real_clients::packages::{self, shell, source};
use crate::real_clients::tools;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, tls_cluster};

/// The longest time without output. Node.js 20 prints the results of a file only at its end.
const SILENCE_MAX: Duration = Duration::from_secs(300);

/// The tests ask hundreds of times, which is too often to run `aqueduct status`.
async fn leader(admin: &AdminClient<Network>) -> u64 {
    admin.channel(&Name::default_channel()).await.unwrap().answered_by.0
}

async fn urls(cluster: &Cluster, admin: &AdminClient<Network>) -> String {
    let first = leader(admin).await;
    let mut nodes: Vec<_> = cluster.local.nodes.iter().map(|node| &node.ready).collect();
    nodes.sort_by_key(|node| node.node_id != first);
    nodes.iter().map(|node| format!("https://{}", node.http_addr)).collect::<Vec<_>>().join(",")
}

async fn obey(cluster: &mut Cluster, admin: &AdminClient<Network>, control: TcpListener) {
    let mut paused = None;
    loop {
        let (mut stream, mut order) = (control.accept().await.unwrap().0, String::new());
        BufReader::new(&mut stream).read_line(&mut order).await.unwrap();
        let mut answer = "done".to_string();
        match order.trim() {
            "urls" => answer = urls(cluster, admin).await,
            "kill" => cluster.replace_leader().await,
            "pause" => {
                let node = *paused.insert(leader(admin).await);
                cluster.local.node(node).unwrap().signal(Signal::STOP).unwrap();
            }
            "resume" => {
                if let Some(node) = paused.take() {
                    cluster.local.node(node).unwrap().signal(Signal::CONT).unwrap();
                    cluster.audit().await;
                }
            }
            other => panic!("'{other}' is no order"),
        }
        stream.write_all(format!("{answer}\n").as_bytes()).await.unwrap();
    }
}

/// Runs a package's tests, and returns their output.
async fn run_tests(tests: &mut Command) -> String {
    let mut cluster = tls_cluster(3, "").await;
    let network = Network::with_ca_file(cluster.path("certs/ca.pem")).unwrap();
    let servers = AdminOptions::new(cluster.local.servers());
    let options = AdminOptions { token: CLIENT_TOKEN.into(), patience: SOON, ..servers };
    let admin = AdminClient::over(network, options);
    let control = TcpListener::bind("127.0.0.1:0").await.unwrap();
    tests.env("CONTROL_PORT", control.local_addr().unwrap().port().to_string());
    tests.env("NODE_URLS", urls(&cluster, &admin).await).env("no_proxy", "*");
    tests.env("ROOT", source(""));
    tests.env("TOKEN", CLIENT_TOKEN).env("CA_FILE", cluster.path("certs/ca.pem"));
    tests.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = tests.spawn().unwrap();
    let (stdout, mut stderr) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
    let mut errors = String::new();
    let output =
        async { tokio::join!(read_progress(stdout), stderr.read_to_string(&mut errors)).0 };
    let printed = tokio::select! {
        printed = output => printed,
        () = obey(&mut cluster, &admin, control) => unreachable!(),
    };
    assert!(child.wait().await.unwrap().success(), "{printed}{errors}");
    cluster.audit().await;
    printed
}

/// Reads a runner's output, which grows with each test. So the limit finds a test that hangs, however many
/// tests there are.
async fn read_progress(mut stdout: ChildStdout) -> String {
    let mut printed = Vec::new();
    loop {
        let read = tokio::time::timeout(SILENCE_MAX, stdout.read_buf(&mut printed)).await;
        let text = String::from_utf8_lossy(&printed);
        if read.unwrap_or_else(|_| panic!("a test hangs after: {text}")).unwrap() == 0 {
            return text.into_owned();
        }
    }
}

#[tokio::test]
async fn the_installed_wheel_passes_its_tests() {
    let Some((python, path)) = tools::python_program("python").zip(packages::python()) else {
        return;
    };
    // `-S` hides all other packages.
    let mut pytest = Command::new(python);
    pytest.args(["-S", "-u", "-m", "pytest", "-v", "-x", "-p", "no:cacheprovider"]);
    // Many tests start Python, which would otherwise compile all its imports each time.
    let bytecode = tempfile::tempdir().unwrap();
    pytest.env("PYTHONPYCACHEPREFIX", bytecode.path()).env_remove("PYTHONDONTWRITEBYTECODE");
    run_tests(pytest.arg(source("sdk/python/tests")).env("PYTHONPATH", path)).await;
}

#[tokio::test]
async fn the_installed_tarball_passes_its_tests() {
    let Some(dir) = packages::typescript() else { return };
    shell(dir, &[], r#"cp "$ROOT"/sdk/typescript/test/*.js ."#);
    let mut node = Command::new("node");
    node.args(["--test", "--test-concurrency=1", "--test-reporter=tap"]).current_dir(dir);
    let printed = run_tests(&mut node).await;
    assert!(!printed.contains("# pass 0"), "{printed}");
}

/// One test does all, so that its steps share what Go has compiled.
#[tokio::test]
async fn the_go_module_passes_its_linters_and_tests_and_serves_programs_outside_it() {
    if tools::go().is_none() {
        return;
    }
    let script = r#"
        mkdir guide
        awk '/^```/ { file = $0 == "```go" ? "guide/" ++n ".go" : ""; next } file { print > file }' \
            "$ROOT"/docs/guides/go.md
        gofmt -l . "$ROOT"/sdk/go | diff /dev/null -
        go mod init outside
        go mod edit -require aqueduct.invalid/aqueduct@v0.7.0 \
            -replace aqueduct.invalid/aqueduct="$ROOT"/sdk/go
        # This names each package that it compiles. A first compilation in silence can look like a hang.
        go build -v aqueduct.invalid/aqueduct net/http/httptest testing 2>&1
        go vet ./...
        echo "the guide passes go vet"
        cd "$ROOT"/sdk/go
        go vet
        echo "the module passes go vet"
        go test -count=1 -parallel=8 -v"#;
    let dir = tempfile::tempdir().unwrap();
    let mut tests = Command::new("bash");
    tests.args(["-euc", &[packages::GO_SETTINGS, script].concat()]).current_dir(dir.path());
    tests.env("GOPATH", packages::go_path());
    let printed = run_tests(&mut tests).await;
    assert!(printed.contains("--- PASS: Example") && !printed.contains("--- SKIP"), "{printed}");
}

#[test]
fn the_python_sources_pass_ruff_and_mypy() {
    let Some(mypy) = tools::python_program("mypy") else { return };
    let script = r#"
        "$BIN/ruff" check --no-cache . ../../examples/python
        "$BIN/ruff" format --no-cache --check .
        "$BIN/mypy" --cache-dir /dev/null src ../../examples/python/{publish,worker}.py
        script=../../scripts/sample-client
        "$BIN/ruff" check --no-cache --config pyproject.toml $script
        "$BIN/ruff" format --no-cache --config pyproject.toml --check $script
        "$BIN/mypy" --cache-dir /dev/null $script"#;
    shell(&source("sdk/python"), &[("BIN", mypy.parent().unwrap_or(Path::new("")))], script);
}

/// `tsc` has checked the sources when it built the package.
#[test]
fn the_typescript_sources_pass_eslint() {
    let Some(installed) = packages::typescript() else { return };
    let script =
        r#"mkdir examples && cp "$ROOT"/examples/javascript/*.js examples && npm run lint"#;
    shell(&installed.with_file_name("build"), &[], script);
}
