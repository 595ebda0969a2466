//! The console in headless Chromium, against real clusters. The tests themselves are in
//! `tests/console`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::unstable::types::{Name, Qos, limits};
use futures::StreamExt;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::real_clients::{packages, tools};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, Slot, binary, secured_cluster_in};

/// The programs and packages that drive a browser.
struct Browser {
    node: PathBuf,
    chromium: PathBuf,
    modules: PathBuf,
    /// Variables with the paths that only some files of tests need.
    paths: Vec<(&'static str, PathBuf)>,
}

impl Browser {
    fn find() -> Option<Browser> {
        let (node, chromium) = (tools::on_path("node")?, tools::on_path("chromium")?);
        Some(Browser { node, chromium, modules: tools::console_modules()?, paths: Vec::new() })
    }

    /// Runs the tests of one file, and returns what they printed.
    async fn run(&self, file: &str, cluster: &Cluster) -> String {
        let nodes = cluster.local.nodes.iter().map(|node| &node.ready);
        let nodes: Vec<Value> = nodes
            .map(|n| (n, format!("http://{}", n.http_addr)))
            .map(|(n, url)| json!({"id": n.node_id, "pid": n.pid, "peer": n.peer_addr, "url": url}))
            .collect();
        let setup = json!({
            "binary": binary(),
            "chromium": self.chromium,
            "modules": self.modules,
            "nodes": nodes,
            "settingsFile": cluster.path("node.toml"),
            "token": CLIENT_TOKEN,
        });
        let mut command = Command::new(&self.node);
        command.arg("--test-reporter=spec");
        command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/console").join(file));
        command.env("CONSOLE_TEST_SETUP", setup.to_string()).kill_on_drop(true);
        command.envs(self.paths.iter().cloned());
        #[cfg(target_os = "linux")]
        forbid_higher_priority(&mut command);
        // In a file, the output is there also if the tests do not end.
        let path = cluster.path("browser.log");
        let log = std::fs::File::create(&path).expect("create a file");
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("share a file")).stderr(log);
        let status = tokio::time::timeout(SOON * 10, command.status()).await;
        let printed = std::fs::read_to_string(path).expect("read the output");
        let status = status.unwrap_or_else(|_| panic!("the tests do not end in time:\n{printed}"));
        assert!(status.expect("run node").success(), "{printed}");
        printed
    }
}

/// As root, Chromium would raise its threads above those of all nodes, which then miss their heartbeats.
#[cfg(target_os = "linux")]
fn forbid_higher_priority(command: &mut Command) {
    use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};

    // SAFETY: only a system call.
    unsafe {
        command.pre_exec(|| {
            // It fails for other users, who cannot raise a priority.
            let _ = remove_capability_from_bounding_set(CapabilitySet::SYS_NICE);
            Ok(())
        })
    };
}

/// A cluster with these lines of TOML, and room for a browser beside it.
async fn browser_cluster(nodes: usize, settings: &str) -> Cluster {
    // The browser loads the machine. The leader is to change only when a test says so, because a change ends
    // the leases of the tests' jobs.
    let settings = format!("stay_if_overloaded = true\nelection_timeout = '3s'\n{settings}");
    secured_cluster_in(Slot::take_core().await, nodes, &settings).await
}

#[test]
fn the_scripts_of_the_console_and_of_its_tests_pass_eslint() {
    let Some(modules) = tools::on_path("node").and(tools::sdk_modules()) else { return };
    let script = r#"
        cp -r "$ROOT"/src/server/adapters/console/assets "$ROOT"/tests/console/{*.js,package.json} .
        ln -s "$MODULES" node_modules
        node_modules/.bin/eslint --max-warnings 0 ."#;
    let dir = tempfile::tempdir().unwrap();
    packages::shell(dir.path(), &[("MODULES", &modules)], script);
}

#[tokio::test]
async fn the_pages_work_in_a_browser() {
    let Some(browser) = Browser::find() else { return };
    let cluster = browser_cluster(3, "webhook_allow = ['127.0.0.1']\n").await;
    let mut agent = cluster.command(&["agent", "--name", "web1", "--pool", "web"]);
    agent.args(["--listen", "127.0.0.1:0"]).stdout(Stdio::null());
    let _agent = agent.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    println!("{}", browser.run("pages.js", &cluster).await);
}

#[tokio::test]
async fn the_console_names_its_cluster_and_shows_differences() {
    let Some(browser) = Browser::find() else { return };
    browser.run("identity.js", &browser_cluster(2, "").await).await;
}

/// Runs a file that needs only one node.
async fn run_on_one_node(file: &str) {
    let Some(browser) = Browser::find() else { return };
    browser.run(file, &browser_cluster(1, "webhook_allow = ['127.0.0.1']\n").await).await;
}

#[tokio::test]
async fn an_action_does_no_more_than_its_question_has_named() {
    run_on_one_node("consent.js").await;
}

#[tokio::test]
async fn pages_can_be_read_and_say_only_what_is_known() {
    run_on_one_node("one-node.js").await;
}

#[tokio::test]
async fn forms_change_only_what_was_edited_and_drop_no_warning() {
    run_on_one_node("forms.js").await;
}

/// Builds the programs of `tests/console/workers`, and returns their directory.
fn build_workers() -> Option<PathBuf> {
    let installed = tools::go().and(packages::typescript())?;
    let script = r#"
        mkdir console && cd console
        cp "$ROOT"/tests/console/workers/worker.{ts,go} .
        modules=../../build/node_modules
        $modules/.bin/tsc --strict --sourceMap --skipLibCheck --module nodenext --lib es2022 \
            --typeRoots $modules/@types --types node worker.ts
        gofmt -l . | diff /dev/null -
        go mod init worker
        go mod edit -require aqueduct.invalid/aqueduct@v0.7.0 \
            -replace aqueduct.invalid/aqueduct="$ROOT"/sdk/go
        go build -o worker"#;
    let script = [packages::GO_SETTINGS, script].concat();
    packages::shell(installed, &[("GOPATH", &packages::go_path())], &script);
    Some(installed.join("console"))
}

#[tokio::test]
async fn rights_and_refusals_are_the_servers() {
    let Some(browser) = Browser::find() else { return };
    let paths = build_workers().map(|dir| ("CONSOLE_TEST_WORKERS", dir)).into_iter().collect();
    let browser = Browser { paths, ..browser };
    browser.run("sessions.js", &browser_cluster(1, "").await).await;
}

#[tokio::test]
async fn people_sign_in_at_an_issuer_and_again_at_expiry() {
    let (Some(browser), Some(modules)) = (Browser::find(), tools::issuer_modules()) else { return };
    // The tests fill it, because the issuer must first know the node's address.
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("oidc.toml");
    std::fs::write(&file, "").unwrap();
    let cluster = browser_cluster(1, &format!("oidc_file = {file:?}\n")).await;
    let paths = vec![("CONSOLE_TEST_ISSUER_MODULES", modules), ("CONSOLE_TEST_OIDC_FILE", file)];
    Browser { paths, ..browser }.run("single-sign-on.js", &cluster).await;
}

#[tokio::test]
async fn a_page_of_another_origin_uses_the_api() {
    let Some(browser) = Browser::find() else { return };
    browser.run("origins.js", &browser_cluster(2, "cors_allow = ['*']\n").await).await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn pages_stay_small_with_the_most_channels() {
    let Some(browser) = Browser::find() else { return };
    let cluster = browser_cluster(1, "").await;
    let servers = AdminOptions::new(cluster.local.servers());
    let options = AdminOptions { token: CLIENT_TOKEN.into(), patience: SOON, ..servers };
    let admin = AdminClient::new(options);
    // `default` is there already.
    let creations = futures::stream::iter(1..limits::CHANNELS_MAX).map(|number| {
        let (admin, name) = (&admin, Name::new(format!("shop.{number:04}")).unwrap());
        async move { admin.create_channel_with(&name, &Qos::default()).await.unwrap() }
    });
    creations.buffer_unordered(limits::ADMIN_REQUESTS_MAX).count().await;

    let printed = browser.run("many-channels.js", &cluster).await;
    for line in printed.lines().filter(|line| line.contains("measured:")) {
        // The test harness hides what `eprintln!` writes in a test that passes.
        let _ = writeln!(std::io::stderr(), "{line}");
    }
}
