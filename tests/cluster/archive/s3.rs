//! An archive in a bucket of SeaweedFS.
//!
//! The test runs itself again in a network namespace that has only loopback. So the store's fixed ports are
//! free, and neither the store nor the program can reach another machine.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use tokio::process::{Child, Command};

use super::steps::{Archiver, Orders, eventually, new_dir, start_on, until_archived};
use crate::filters::steps::{run, words};
use crate::real_clients::tools;
use crate::support::{Cluster, SOON, Slot, both, cluster, json_lines, tls_cluster};

/// Set inside the namespace.
pub(super) const INSIDE: &str = "ARCHIVE_TEST_IS_ISOLATED";
const ENDPOINT: &str = "http://127.0.0.1:8333";
const KEY_ID: &str = "the-key-of-the-tests";
const SECRET: &str = "the-secret-of-the-tests";
pub(super) const URL: &str = "s3://backups/aqueduct";

/// Runs the current test in new namespaces, which end with it.
pub(super) async fn run_isolated() {
    if ["weed", "unshare", "ip", "mount", "curl"].iter().any(|name| tools::on_path(name).is_none())
    {
        return;
    }
    let unshare = || {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--net", "--mount", "--pid", "--kill-child"]);
        unshare.stdin(Stdio::null()).kill_on_drop(true);
        unshare
    };
    if !unshare().arg("true").output().await.unwrap().status.success() {
        tools::skip::<()>("this user may not create namespaces");
        return;
    }
    // The node and the store.
    let _slot = Slot::take(2).await;
    let mut test = unshare();
    test.args(["sh", "-ec", "ip link set lo up; exec \"$@\"", "sh"]);
    test.arg(std::env::current_exe().unwrap());
    test.args(["--exact", std::thread::current().name().unwrap()]);
    // Nothing of the developer's own account or proxy may be used.
    test.env_clear().envs(std::env::vars_os().filter(|(name, _)| {
        let name = name.to_string_lossy().to_uppercase();
        !name.starts_with("AWS_") && !name.ends_with("_PROXY")
    }));
    test.envs([("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET)]);
    test.envs([("AWS_ENDPOINT_URL", ENDPOINT), ("AWS_ALLOW_HTTP", "true"), (INSIDE, "1")]);
    let output = tokio::time::timeout(SOON * 10, test.output()).await.unwrap().unwrap();
    assert!(output.status.success() && both(&output).contains("1 passed"), "{}", both(&output));
}

/// The store's answer, if it is a success.
pub(super) async fn s3_request(method: &str, path: &str, body: &str) -> Option<String> {
    let mut curl = Command::new("curl");
    curl.args(["--fail", "--max-time", "30", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
    curl.args(["--user", &format!("{KEY_ID}:{SECRET}"), "--request", method]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
    if !body.is_empty() {
        curl.args(["--data", body]);
    }
    let output = curl.arg(format!("{ENDPOINT}/{path}")).output().await.unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Starts the store on a directory, and waits until it takes an object in the bucket `backups`.
pub(super) async fn start_store(dir: &Path) -> Child {
    // It has sockets with fixed names in /tmp, so its directory is mounted there. That may hide its program.
    let script = "exec 3<\"$(command -v weed)\"; mount --bind . /tmp; exec /proc/self/fd/3 server \
                  -dir=/tmp -ip=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=64 \
                  -volume.max=30 -volume.minFreeSpace=0 -s3 -s3.port.iceberg=0";
    fs::create_dir_all(dir).unwrap();
    let log = File::create(dir.with_extension("log")).unwrap();
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", script]).current_dir(dir).kill_on_drop(true);
    let mut store = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
    eventually("the store takes an object", async || {
        let log = fs::read_to_string(dir.with_extension("log")).unwrap_or_default();
        assert!(store.try_wait().unwrap().is_none(), "the store has ended: {log}");
        s3_request("PUT", "backups", "").await;
        s3_request("PUT", "backups/aqueduct-notes", "beside the prefix").await.is_some()
    })
    .await;
    store
}

/// Runs a line with the fullest log and this secret, which it must not print. Returns whether it has succeeded,
/// its last JSON line, and all that it has printed.
async fn traced(cluster: &Cluster, secret: &str, line: &str) -> (bool, serde_json::Value, String) {
    let mut command = cluster.command(&words(&format!("{line} --log trace --output jsonl")));
    command.env("AWS_SECRET_ACCESS_KEY", secret).kill_on_drop(true);
    let output = tokio::time::timeout(SOON, command.output()).await.expect(line).unwrap();
    let said = both(&output);
    assert!(!said.contains(secret), "{line} prints the secret: {said}");
    (output.status.success(), json_lines(&output).pop().unwrap_or_default(), said)
}

#[tokio::test]
async fn a_bucket_is_kept_through_an_outage_and_refusals_name_their_cause_but_no_secret() {
    if std::env::var_os(INSIDE).is_none() {
        return run_isolated().await;
    }
    let mut cluster = cluster(1, &[]).await;
    let mut store = start_store(&cluster.path("store")).await;
    let mut orders = Orders::create(&cluster).await;
    for (secret, url, cause) in [
        ("a-wrong-secret", URL, "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY"),
        (SECRET, "s3://absent/aqueduct", "the bucket 'absent' does not exist"),
        (SECRET, "s3://backups", "belong to no archive, such as 'aqueduct-notes'"),
    ] {
        let (is_ok, _, said) = traced(&cluster, secret, &format!("archive run {url}")).await;
        assert!(!is_ok && said.contains(cause), "{url}: {said}");
    }

    let mut archiver = Archiver::spawn(cluster.command(&["archive", "run", URL, "--log", "trace"]));
    until_archived(&cluster, URL).await;
    orders.publish(&cluster, 50).await;
    until_archived(&cluster, URL).await;
    store.kill().await.unwrap();
    orders.publish(&cluster, 50).await;
    archiver.until_logged("copying the log has failed, and is tried again").await;
    let _store = start_store(&cluster.path("store")).await;
    until_archived(&cluster, URL).await;
    archiver.until_logged("copying the log works again").await;

    let succeeds = async |line: &str| {
        let (is_ok, answer, said) = traced(&cluster, SECRET, line).await;
        assert!(is_ok, "{line}: {said}");
        answer
    };
    for _ in 0..2 {
        succeeds(&format!("archive run {URL} --once")).await;
        orders.publish(&cluster, 50).await;
    }
    let verified = succeeds(&format!("archive verify {URL} --full")).await;
    assert_eq!(verified["periods"].as_array().unwrap().len(), 1, "{verified}");
    // The first base goes once the second is older than the kept time.
    let prune = format!("archive prune {URL} --keep 1s");
    eventually("the first base is pruned", async || {
        orders.publish(&cluster, 1).await;
        succeeds(&prune).await["bases"] == 1
    })
    .await;
    let published = orders.moment(&cluster).await.events;
    until_archived(&cluster, URL).await;
    archiver.stop().await;
    assert!(!archiver.log().contains(SECRET) && archiver.log().contains("TRACE"));

    assert_eq!(succeeds(&format!("archive verify {URL} --full")).await["bases"], 2);
    let dir = new_dir(&cluster);
    let report = succeeds(&format!("restore {URL} --data-dir {}", dir.display())).await;
    start_on(&mut cluster, &report).await;
    assert_eq!(orders.assert_first_in(&cluster).await, published);
}

#[tokio::test]
async fn a_new_bucket_beyond_loopback_gets_nothing_in_clear_unless_that_is_asked_for() {
    if std::env::var_os(INSIDE).is_none() {
        return run_isolated().await;
    }
    let cluster = cluster(1, &[]).await;
    let _store = start_store(&cluster.path("store")).await;
    let key = cluster.path("key").display().to_string();
    run(&cluster, &format!("archive keygen {key}")).await;
    // This address leads to the store on loopback, but does not say so.
    let once = async |arguments: &str| {
        let mut command = cluster.command(&words(&format!("archive run {arguments} --once")));
        command.env("AWS_ENDPOINT_URL", "http://0.0.0.0:8333").kill_on_drop(true);
        let output = tokio::time::timeout(SOON, command.output()).await.unwrap().unwrap();
        (output.status.code(), both(&output))
    };
    for (arguments, exit, words) in [
        (URL.to_string(), 64, "or give --no-encryption"),
        (format!("{URL} --no-encryption"), 0, "a base of cluster"),
        (URL.to_string(), 0, "a base of cluster"),
        (format!("s3://backups/sealed --key-file {key}"), 0, "a base of cluster"),
        ("s3://backups/sealed --no-encryption".into(), 64, "is encrypted with the key"),
    ] {
        let (code, said) = once(&arguments).await;
        assert!(code == Some(exit) && said.contains(words), "{arguments}: {said}");
    }
    run(&cluster, &format!("archive verify s3://backups/sealed --key-file {key} --full")).await;
}

#[tokio::test]
async fn a_store_with_an_unknown_ca_is_refused_with_the_setting_that_names_one() {
    if std::env::var_os(INSIDE).is_none() {
        return run_isolated().await;
    }
    // The node serves as the store too, because the handshake fails before any request.
    let cluster = tls_cluster(1, "").await;
    let address = cluster.servers().replace("tls://", "");
    let mut run = cluster.command(&["archive", "run", URL]);
    run.env("AWS_ENDPOINT_URL", format!("https://{address}")).kill_on_drop(true);
    let output = tokio::time::timeout(SOON, run.output()).await.unwrap().unwrap();
    let said = both(&output);
    assert!(!output.status.success() && said.contains("set SSL_CERT_FILE"), "{said}");
    assert!(!said.contains("--ca-file"), "{said}");
}
