//! Runs the examples in Python and JavaScript against a real cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::{packages, tools};
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, secured_cluster};

const SECRET: &str = "whsec_dGhlIHNlY3JldCBvZiB0aGUgZXhhbXBsZXM=";
const WRONG_SECRET: &str = "whsec_bm90IHRoZSBzZWNyZXQgb2YgdGhlIHJlY2VpdmVy";
/// The number of orders. Each takes a commit of its own.
const COUNT: usize = 40;

/// The examples of one language, in a directory where their packages are found.
struct Language {
    interpreter: PathBuf,
    extension: &'static str,
    /// Where the client package is installed.
    package: &'static Path,
    dir: tempfile::TempDir,
}

impl Language {
    fn python() -> Option<Language> {
        Some(Language::copy("python", "py", tools::python_program("python")?, packages::python()?))
    }

    fn javascript() -> Option<Language> {
        let (node, package) = (tools::on_path("node")?, packages::typescript()?);
        let language = Language::copy("javascript", "js", node, package);
        let modules = language.dir.path().join("node_modules");
        std::fs::create_dir(&modules).unwrap();
        let others = tools::node_modules()?;
        for (name, of) in [
            ("aqueduct-client", &package.join("node_modules")),
            ("cloudevents", &others),
            ("standardwebhooks", &others),
        ] {
            std::os::unix::fs::symlink(of.join(name), modules.join(name)).unwrap();
        }
        Some(language)
    }

    fn copy(
        name: &str,
        extension: &'static str,
        interpreter: PathBuf,
        package: &'static Path,
    ) -> Language {
        let dir = tempfile::tempdir().unwrap();
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples").join(name);
        for entry in sources.read_dir().unwrap().map(Result::unwrap) {
            if entry.path().is_file() {
                std::fs::copy(entry.path(), dir.path().join(entry.file_name())).unwrap();
            }
        }
        Language { interpreter, extension, package, dir }
    }

    fn start(&self, example: &str, argument: &str, variables: &[(&str, &str)]) -> Example {
        let name = format!("{example}.{}", self.extension);
        let log = self.dir.path().join(format!("{example}.log"));
        let mut command = Command::new(&self.interpreter);
        command.args([&name, argument]).current_dir(&self.dir).kill_on_drop(true);
        command.envs(variables.iter().copied()).env("no_proxy", "*");
        command.env("PYTHONPATH", self.package);
        command.stdout(Stdio::piped()).stderr(std::fs::File::create(&log).unwrap());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Example { name, log, lines, _child: child }
    }
}

/// A running example, which prints lines of JSON. Killed when dropped.
struct Example {
    name: String,
    log: PathBuf,
    lines: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

impl Example {
    async fn line(&mut self) -> Value {
        match tokio::time::timeout(SOON, self.lines.next_line()).await {
            Ok(Ok(Some(line))) => serde_json::from_str(&line).unwrap(),
            other => panic!("{} printed no line: {other:?}\n{}", self.name, self.log()),
        }
    }

    /// Reads lines until they have named [`COUNT`] different events.
    async fn data_by_id(&mut self) -> BTreeMap<String, Value> {
        let mut found = BTreeMap::new();
        while found.len() < COUNT {
            let line = self.line().await;
            found.insert(line["id"].to_string(), line["data"].clone());
        }
        found
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }
}

/// The nodes' URLs, with the leader's first, so that its death makes a client move.
pub async fn node_urls(cluster: &Cluster, scheme: &str) -> String {
    let leader = cluster.leader().await;
    let mut nodes: Vec<_> = cluster.local.nodes.iter().map(|node| &node.ready).collect();
    nodes.sort_by_key(|node| node.node_id != leader);
    nodes.iter().map(|node| format!("{scheme}://{}", node.http_addr)).collect::<Vec<_>>().join(",")
}

/// Starts a receiver, and gives the channel a webhook to it that signs with `secret`.
async fn receiver(language: &Language, root: &Http, proxy: &str, secret: &str) -> Example {
    let mut receiver = language.start("receiver", "0", &[("WEBHOOK_SECRET", SECRET)]);
    let webhook = json!({ "url": receiver.line().await["url"], "secret": secret });
    let path = format!("/v1/channels/orders/proxies/{proxy}");
    let definition = json!({ "webhook": webhook, "qos": { "redelivery_delay": "100ms" } });
    root.json("PUT", &path, definition).await.json(201);
    receiver
}

/// The entry of a proxy in the answer of `status`.
pub fn ledger<'a>(status: &'a Value, proxy: &str) -> &'a Value {
    let channels = status["channels"].as_array().into_iter().flatten();
    let proxies = channels.flat_map(|channel| channel["proxies"].as_array().into_iter().flatten());
    proxies.into_iter().find(|known| known["name"] == proxy).unwrap_or(&Value::Null)
}

/// One language publishes and the other consumes, while the leader is killed.
async fn orders_arrive(supplier: &Language, consumer: &Language) {
    let mut cluster = secured_cluster(3, "webhook_allow = [\"127.0.0.1\"]\n").await;
    // What the killed node had pulled comes again when its lease ends.
    cluster.lines(&["channel", "create", "orders", "--qos", "ack_wait=3s"]).await;
    let shop = cluster.add_user("shop", &["--publish", "orders"]).await;
    let billing = cluster.add_user("billing", &["--consume", "orders"]).await;
    let root = Http::new(&cluster.local.nodes[0].ready.http_addr).token(CLIENT_TOKEN);
    let mut receiver = receiver(consumer, &root, "mailer", SECRET).await;
    let urls = node_urls(&cluster, "http").await;
    let mut worker = consumer.start("worker", "", &[("NODE_URLS", &urls), ("TOKEN", &billing)]);
    let leader = cluster.leader().await;

    let variables = [("NODE_URLS", &*urls), ("TOKEN", &shop)];
    let mut publisher = supplier.start("publish", &(COUNT - 1).to_string(), &variables);
    let data = |order: usize| json!({ "order": order, "item": "crème brûlée" });
    let mut orders = BTreeMap::new();
    for order in 1..COUNT {
        orders.insert(publisher.line().await["id"].to_string(), data(order));
        if order == 10 {
            cluster.local.node(leader).unwrap().kill().await.unwrap();
        }
    }
    // The first publisher may have finished before the kill. This one begins at the dead node.
    let dead = cluster.local.node(leader).unwrap();
    assert!(!dead.running() && urls.starts_with(&format!("http://{},", dead.ready.http_addr)));
    let mut late = supplier.start("publish", "1", &variables);
    orders.insert(late.line().await["id"].to_string(), data(1));

    assert_eq!(worker.data_by_id().await, orders);
    assert_eq!(receiver.data_by_id().await, orders);
    let is_done = |ledger: &Value| ledger["acked"] == COUNT && ledger["offered"] == COUNT;
    let are_done =
        |status: &Value| ["billing", "mailer"].iter().all(|p| is_done(ledger(status, p)));
    cluster.until("both have acknowledged each order, and there are no others", are_done).await;
}

#[tokio::test]
async fn python_publishes_and_javascript_consumes_through_a_failover() {
    let Some((python, javascript)) = Language::python().zip(Language::javascript()) else { return };
    orders_arrive(&python, &javascript).await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn javascript_publishes_and_python_consumes_through_a_failover() {
    let Some((python, javascript)) = Language::python().zip(Language::javascript()) else { return };
    orders_arrive(&javascript, &python).await;
}

#[tokio::test]
async fn the_receivers_refuse_what_another_secret_has_signed() {
    let Some((python, javascript)) = Language::python().zip(Language::javascript()) else { return };
    let cluster = secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]\n").await;
    cluster.lines(&["channel", "create", "orders", "--qos", "max_deliveries=1"]).await;
    let root = Http::new(&cluster.local.nodes[0].ready.http_addr).token(CLIENT_TOKEN);
    let _python = receiver(&python, &root, "python", WRONG_SECRET).await;
    let _javascript = receiver(&javascript, &root, "javascript", WRONG_SECRET).await;
    root.json("POST", "/v1/channels/orders/events", json!({ "order": 1 })).await.json(200);
    for proxy in ["python", "javascript"] {
        cluster.until("the event is given up", |s| ledger(s, proxy)["dead_lettered"] == 1).await;
        let shown = root.get(&format!("/v1/channels/orders/proxies/{proxy}")).await.json(200);
        assert_eq!(shown["webhook"]["last_answer"]["status"], 401, "{shown:#}");
    }
}
