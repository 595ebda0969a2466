//! The commands that define, change and report webhooks, and who may see what of them.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Cluster, SOON, both, cluster, json_lines, secured_cluster};

const SECRET: &str = "whsec_c2VjcmV0IG9mIHRoZSB0ZXN0cyBvZiB3ZWJob29rcw==";
const ALLOW: &str = "webhook_allow = [\"127.0.0.1\"]\n";

/// A server on loopback that gives every request the same answer.
struct Endpoint {
    addr: String,
    /// The request line and the headers of each request.
    heads: Arc<Mutex<Vec<String>>>,
}

impl Endpoint {
    async fn start(status: u16, body: &str) -> Endpoint {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("listen");
        let addr = listener.local_addr().expect("an address").to_string();
        let answer = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        let endpoint = Endpoint { addr, heads: Arc::default() };
        let heads = endpoint.heads.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(BufReader::new(stream), answer.clone(), heads.clone()));
            }
        });
        endpoint
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.addr)
    }

    fn heads(&self) -> Vec<String> {
        self.heads.lock().expect("no panic").clone()
    }
}

async fn serve(
    mut stream: BufReader<TcpStream>,
    answer: String,
    heads: Arc<Mutex<Vec<String>>>,
) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).await.ok().filter(|read| *read > 0)?;
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "))?;
        stream.read_exact(&mut vec![0; length.parse().ok()?]).await.ok()?;
        heads.lock().ok()?.push(head);
        stream.write_all(answer.as_bytes()).await.ok()?;
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

async fn json(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&words(line)).await.remove(0)
}

/// Runs a command as root, and checks its exit code and that its output has each of `parts`.
async fn says(cluster: &Cluster, line: &str, exit: i32, parts: &[&str]) -> String {
    let output = cluster.run(&words(line)).await;
    let text = both(&output);
    assert_eq!(output.status.code(), Some(exit), "{line}: {text}");
    assert!(parts.iter().all(|part| text.contains(part)), "{line}: not {parts:?} in {text}");
    text
}

/// Waits until `proxy show default hook` satisfies `wanted`.
async fn shown(cluster: &Cluster, wanted: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let proxy = json(cluster, "proxy show default hook").await;
        if wanted(&proxy) {
            return proxy;
        }
        assert!(Instant::now() < deadline, "not within {SOON:?}; the proxy is {proxy:#}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn save(cluster: &Cluster, name: &str, text: &str) -> String {
    std::fs::write(cluster.path(name), text).expect("write a file");
    cluster.path(name).display().to_string()
}

#[tokio::test]
async fn a_secret_is_shown_once_and_bad_input_is_refused_with_its_cause() {
    let (cluster, endpoint) = (secured_cluster(1, ALLOW).await, Endpoint::start(200, "").await);
    let create =
        |name: &str| format!("proxy create default {name} --webhook {}", endpoint.url("/"));
    let made = cluster.run(&words(&create("made"))).await;
    let secret = String::from_utf8_lossy(&made.stdout).to_string();
    assert!(secret.starts_with("whsec_") && secret.lines().count() == 1, "{}", both(&made));
    let again = json(&cluster, &create("made")).await;
    assert_eq!((&again["created"], &again["secret"]), (&false.into(), &Value::Null), "{again}");

    let with_file = |name, file: &str| format!("{} --webhook-secret-file {file}", create(name));
    let (own, other) = (save(&cluster, "own", &secret), format!("\u{feff}{SECRET}\r\n"));
    let (other, short) = (save(&cluster, "other", &other), save(&cluster, "short", "whsec_YWJj"));
    let url = |url: &str| format!("proxy create default new --webhook {url}");
    for (line, exit, part) in [
        (with_file("made", &own), 0, "already exists with these settings"),
        (with_file("given", &other), 0, "created proxy given"),
        (with_file("made", &other), 3, "another webhook secret"),
        (with_file("new", &short), 64, "24 to 64"),
        (with_file("new", SECRET), 64, "in place of the name of a file"),
        (with_file("new", &format!("{own}.missing")), 64, "own.missing"),
        (url("ftp://me:hunter2@127.0.0.1/"), 64, "http:// or https://"),
        (url("http://me:hunter2@127.0.0.1:99999/"), 64, "1 to 65535"),
        (url(&endpoint.url(&"/long".repeat(500))), 64, "2048 bytes"),
        (format!("proxy create default new --webhook-secret-file {own}"), 64, "--webhook"),
        (create("bridge.x"), 3, "reserved"),
        ("proxy create default plain".into(), 0, "created proxy plain"),
        (create("plain"), 3, "without a webhook"),
        ("webhook set default plain --new-secret".into(), 3, "has no webhook"),
        ("webhook clear default plain".into(), 3, "has no webhook"),
        ("webhook clear default given".into(), 0, "removed the webhook"),
        ("proxy show default given".into(), 0, "proxy      given"),
        ("proxy show default new".into(), 3, "new"),
    ] {
        let text = says(&cluster, &line, exit, &[part]).await;
        assert!(
            ![secret.trim(), SECRET, "hunter2"].iter().any(|secret| text.contains(secret)),
            "{text}"
        );
    }

    let first = format!("webhook set default plain --url {}", endpoint.url("/"));
    assert!(json(&cluster, &first).await["secret"].is_string());
    assert!(json(&cluster, &first).await["secret"].is_null(), "a change keeps the secret");
    let replaced = json(&cluster, "webhook set default made --new-secret").await;
    assert!(replaced["secret"].as_str().is_some_and(|new| new != secret.trim()), "{replaced}");
    says(&cluster, &with_file("made", &own), 3, &["another webhook secret"]).await;
    let listed = json(&cluster, "webhook ls default").await;
    assert_eq!(listed["webhooks"].as_array().map(Vec::len), Some(2), "{listed}");
}

#[tokio::test]
async fn no_webhook_is_defined_without_an_allowed_host() {
    let endpoint = Endpoint::start(200, "").await;
    let create = format!("proxy create default hook --webhook {}", endpoint.url("/"));
    let (cluster, cause) = (cluster(1, &[]).await, "webhook_allow");
    let text = says(&cluster, &create, 3, &[cause]).await;
    assert!(!text.contains("whsec_"), "{text}");
    says(&cluster, "proxy create default hook", 0, &["created proxy hook"]).await;
    let set = format!("webhook set default hook --url {}", endpoint.url("/"));
    says(&cluster, &set, 3, &[cause]).await;
    says(&cluster, "proxy show default hook", 0, &[]).await;
    says(&cluster, "proxy ls default", 0, &["hook"]).await;
    assert!(endpoint.heads().is_empty());
}

#[tokio::test]
async fn a_backlog_survives_a_new_url_a_new_leader_and_a_seek_and_nothing_shows_a_credential() {
    let mut cluster = secured_cluster(3, ALLOW).await;
    let broken = Endpoint::start(500, "out of \u{1b}[31mink\u{202e}").await;
    let mended = Endpoint::start(200, "").await;
    let file = save(&cluster, "secret", SECRET);
    let url = format!("http://me:hunter2@{}/in?token=hunter3", broken.addr);
    let create = format!("proxy create default hook --webhook {url} --webhook-secret-file {file}");
    let mut seen = says(&cluster, &create, 0, &[&format!("***@{}/in?***", broken.addr)]).await;
    json(&cluster, "pub default --count 3 --quiet").await;
    shown(&cluster, |proxy| proxy["webhook"]["failed"].as_u64() >= Some(3)).await;
    for line in [
        "proxy show default hook",
        "proxy ls default",
        "webhook ls default",
        "explain default",
        "explain default 1",
    ] {
        seen += &says(&cluster, line, 0, &["failing", "HTTP 500", "ink"]).await;
        seen += &json(&cluster, line).await.to_string().replace('\u{202e}', "");
    }
    assert!(!seen.contains(['\u{1b}', '\u{202e}']), "{seen}");
    let head = &broken.heads()[0];
    assert!(
        head.contains("/in?token=hunter3") && head.contains("Basic bWU6aHVudGVyMg=="),
        "{head}"
    );

    cluster.replace_leader().await;
    let set = format!("webhook set default hook --url {} --mode binary", mended.url("/v2"));
    seen += &says(&cluster, &set, 0, &["/v2, binary mode"]).await;
    shown(&cluster, |proxy| proxy["acked"] == 3).await;
    json(&cluster, "proxy seek default hook --from 3 --yes").await;
    shown(&cluster, |proxy| proxy["acked"] == 1).await;
    let heads = mended.heads();
    assert!(heads.len() >= 4 && heads.iter().all(|head| head.contains("ce-id:")), "{heads:?}");
    cluster.audit().await;

    seen += &json(&cluster, "status").await.to_string();
    let node = &mut cluster.local.nodes[0];
    node.terminate().await.expect("stop a node");
    let dump = format!("log dump {}", node.data_dir.display());
    seen += &says(&cluster, &dump, 0, &["CreateWebhookProxy", "SetWebhook"]).await;
    seen += &says(&cluster, &format!("{dump} -o jsonl"), 0, &["CreateWebhookProxy"]).await;
    seen += &cluster.logs();
    assert!(
        seen.contains("CreateWebhook channel=default proxy=hook to=http://127.0.0.1"),
        "{seen}"
    );
    assert!(![SECRET, "hunter2", "hunter3"].iter().any(|hidden| seen.contains(hidden)), "{seen}");
}

#[tokio::test]
async fn a_webhook_stops_visibly_while_its_owner_may_not_consume() {
    let (cluster, endpoint) = (secured_cluster(1, ALLOW).await, Endpoint::start(200, "").await);
    let ann = cluster.add_user("ann", &words("--consume default --manage default")).await;
    let create = format!("proxy create default hook --webhook {} -o jsonl", endpoint.url("/"));
    let created = json_lines(&cluster.run_as(&ann, &words(&create)).await).remove(0);
    assert_eq!(created["webhook"]["owner"], "ann", "{created}");
    json(&cluster, "pub default first").await;
    shown(&cluster, |proxy| proxy["acked"] == 1).await;

    for (change, cause) in [
        ("user set ann --consume none", "user 'ann', lacks the right `consume`"),
        ("user rm ann --yes", "user 'ann', was removed"),
    ] {
        json(&cluster, change).await;
        shown(&cluster, |proxy| proxy["webhook"]["state"] == "blocked").await;
        json(&cluster, "pub default later").await;
        for line in ["proxy show default hook", "explain default", "explain default 2"] {
            let text =
                says(&cluster, line, 0, &["blocked", cause, "webhook set default hook"]).await;
            assert!(!text.contains("aqueduct sub"), "{text}");
        }
    }
    assert_eq!(endpoint.heads().len(), 1);
    assert_eq!(json(&cluster, "webhook set default hook").await["owner"], "root");
    shown(&cluster, |proxy| proxy["acked"] == 3).await;
}

#[tokio::test]
async fn a_report_has_only_what_its_reader_may_see_and_counts_other_consumers() {
    let cluster = secured_cluster(1, ALLOW).await;
    let endpoint = Endpoint::start(422, "no customer Ada").await;
    json(&cluster, &format!("proxy create default hook --webhook {}", endpoint.url("/T0K3N")))
        .await;
    json(&cluster, "pub default Ada").await;
    let proxy = shown(&cluster, |proxy| proxy["webhook"]["last_answer"]["status"] == 422).await;
    assert_eq!(proxy["webhook"]["other_consumers"], 0, "{proxy}");
    for (user, rights, sees_path, sees_answer) in [
        ("a", "--role monitor", false, false),
        ("b", "--consume default", false, true),
        ("c", "--manage default", true, false),
    ] {
        let token = cluster.add_user(user, &words(rights)).await;
        for line in ["proxy show default hook -o json", "explain default -o json"] {
            let text = both(&cluster.run_as(&token, &words(line)).await);
            let sees = ["HTTP 422", "T0K3N", "Ada"].map(|part| text.contains(part));
            assert_eq!(sees, [true, sees_path, sees_answer], "{rights}: {text}");
        }
    }

    json(&cluster, "proxy suspend default hook").await;
    let mut other = cluster.command(&words("sub default --name hook"));
    let _other = other.stdout(std::process::Stdio::null()).kill_on_drop(true).spawn().expect("run");
    shown(&cluster, |proxy| proxy["webhook"]["other_consumers"] == 1).await;
    says(&cluster, "proxy show default hook", 0, &["other consumers: 1"]).await;
    says(&cluster, "explain default", 0, &["1 other consumer"]).await;
}

#[tokio::test]
async fn a_best_effort_channel_has_webhooks_too() {
    let (cluster, endpoint) = (secured_cluster(1, ALLOW).await, Endpoint::start(204, "").await);
    json(&cluster, "qos set default event_reliability=best_effort").await;
    json(&cluster, &format!("proxy create default hook --webhook {}", endpoint.url("/"))).await;
    json(&cluster, "pub default one").await;
    shown(&cluster, |proxy| proxy["acked"] == 1).await;
    says(&cluster, "explain default", 0, &["The webhook is running", "HTTP 204"]).await;
}
