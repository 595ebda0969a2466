//! Nodes and agents take changed certificates and tokens without a signal, and survive SIGHUP.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, symlink};
use std::path::Path;
use std::process::Stdio;

use aqueduct::node::{ByteSize, Server, Settings};
use aqueduct::transport::{Net, Network};
use aqueduct::unstable::env::watch;
use aqueduct::unstable::tls::init_certificates;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};

use crate::agent::process::{AGENT, Agent, until};
use crate::support::{
    CLIENT_TOKEN, CLUSTER_TOKEN, Cluster, SOON, binary, both, command, secured_cluster, slot,
    tls_cluster,
};

const RENEWED: &str = "renewed from their files";

/// Issues a certificate by the CA in `dir`, or by a new one. Returns its end.
fn issue(dir: &Path, days: u32) -> u64 {
    init_certificates(dir, &["127.0.0.1".into()], days).unwrap().not_after
}

async fn logged(cluster: &Cluster, text: &str, times: usize) {
    until(text, async || cluster.logs().matches(text).count(), |count| *count >= times).await;
}

async fn metrics(cluster: &Cluster, token: &str) -> String {
    let network = Network::with_ca_file(cluster.path("certs/ca.pem")).unwrap();
    let mut stream = network.dial(&cluster.local.nodes[0].ready.http_addr).await.unwrap();
    let request = format!("GET /metrics HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

fn hang_up(child: &Child) {
    kill_process(Pid::from_raw(child.id().unwrap() as i32).unwrap(), Signal::HUP).unwrap();
}

#[tokio::test]
async fn files_that_change_one_after_the_other_take_effect_together_and_the_settings_do_not() {
    let cluster = tls_cluster(1, "").await;
    let admits = async |token| cluster.run_as(token, &["status"]).await.status.success();
    let copy = |name: &str, from: &str, to: &str| {
        fs::copy(cluster.path(from).join(name), cluster.path(to).join(name)).unwrap();
    };
    fs::create_dir(cluster.path("next")).unwrap();
    ["ca.pem", "ca.key"].iter().for_each(|name| copy(name, "certs", "next"));
    let end = issue(&cluster.path("next"), 50);
    let settings = fs::read_to_string(cluster.path("node.toml")).unwrap();
    fs::write(cluster.path("node.toml"), settings + "tls_mode = \"off\"\n").unwrap();

    copy("node.pem", "next", "certs");
    logged(&cluster, "is not the key of the certificate", 1).await;
    fs::write(cluster.path("client.token"), "the-second-client-token").unwrap();
    assert!(metrics(&cluster, CLIENT_TOKEN).await.contains("\naqueduct_last_reload_successful 0"));
    assert!(admits(CLIENT_TOKEN).await);

    copy("node.key", "next", "certs");
    logged(&cluster, RENEWED, 1).await;
    let now = metrics(&cluster, "the-second-client-token").await;
    assert!(now.contains("\naqueduct_last_reload_successful 1"), "{now}");
    assert!(now.contains(&format!("{{setting=\"tls_cert_file\"}} {end}")), "{now}");
    assert!(admits("the-second-client-token").await && !admits(CLIENT_TOKEN).await);
    assert_eq!(cluster.logs().matches("cannot be used yet").count(), 1);
}

#[tokio::test]
async fn an_embedded_node_that_waits_for_its_cluster_follows_a_swapped_link() {
    let (_slot, dir) = (slot().await, tempfile::tempdir().unwrap());
    let path = |name: &str| dir.path().join(name);
    let ports = [(); 2].map(|()| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        socket
    });
    let [own, absent] = ports.each_ref().map(|port| port.local_addr().unwrap().to_string());
    for version in ["..1", "..2"] {
        issue(&path(version), 90);
    }
    symlink("..1", path("..data")).unwrap();
    let mut settings =
        Settings { initial_cluster: vec![own.clone(), absent], ..Settings::default() };
    [settings.tls_cert_file, settings.tls_key_file, settings.tls_ca_file] =
        ["node.pem", "node.key", "ca.pem"].map(|name| {
            symlink(format!("..data/{name}"), path(name)).unwrap();
            Some(path(name))
        });
    [settings.listen, settings.admin, settings.http] = ["127.0.0.1:0"; 3].map(String::from);
    (settings.peer, settings.data_dir, settings.ballast) = (own.clone(), path("data"), ByteSize(0));
    let (stop, stopping) = watch(false);
    let node = tokio::spawn(Server::new(settings).unwrap().run_until(stopping, |_| ()));

    let serves = async |version: &str| {
        let network = Network::with_ca_file(path(version).join("ca.pem")).unwrap();
        until(version, async || network.dial(&own).await.map(drop), Result::is_ok).await.unwrap();
    };
    serves("..1").await;
    symlink("..2", path("..new")).unwrap();
    fs::rename(path("..new"), path("..data")).unwrap();
    serves("..2").await;
    stop.set(true);
    node.await.unwrap().unwrap();
}

#[tokio::test]
async fn nodes_that_get_a_new_cluster_token_at_different_moments_keep_talking() {
    let mut cluster = secured_cluster(3, "").await;
    let files = [1, 2, 3].map(|id| cluster.path(&format!("cluster-{id}.token")));
    for (node, file) in cluster.local.nodes.iter_mut().zip(&files) {
        fs::write(file, CLUSTER_TOKEN).unwrap();
        node.extra.extend(["--cluster-token-file".into(), file.display().to_string()]);
        node.kill().await.unwrap();
        node.restart().await.unwrap();
    }
    // A follower opens a connection to the leader for each client.
    let all_relay = async |cluster: &Cluster| {
        for server in cluster.local.servers() {
            let mut publish = command(&server, &["pub", "default", "x", "--timeout", "30"]);
            publish.arg("--token-file").arg(cluster.path("client.token"));
            let output = publish.output().await.unwrap();
            assert!(output.status.success(), "{}", both(&output));
        }
    };
    all_relay(&cluster).await;
    for (done, file) in files.iter().enumerate() {
        fs::write(file, "the-second-cluster-token").unwrap();
        logged(&cluster, RENEWED, done + 1).await;
        all_relay(&cluster).await;
    }
    assert!(!cluster.logs().contains("wrong token"), "{}", cluster.logs());
    // The node that starts again knows only the new token.
    cluster.replace_leader().await;
    all_relay(&cluster).await;
    cluster.audit().await;
}

#[tokio::test]
async fn a_node_that_waits_for_a_pipe_survives_sighup_and_reads_the_pipe_once() {
    let (_slot, dir) = (slot().await, tempfile::tempdir().unwrap());
    let path = |name: &str| dir.path().join(name);
    assert!(
        Command::new("mkfifo").arg("-m600").arg(path("pipe")).status().await.unwrap().success()
    );
    let mut node = Command::new(binary());
    node.args(["node", "--bootstrap", "--data-dir", "data", "--client-token-file", "pipe"]);
    for port in ["--listen", "--peer", "--admin", "--http"] {
        node.args([port, "127.0.0.1:0"]);
    }
    node.current_dir(dir.path()).env("AQUEDUCT_BALLAST", "0").kill_on_drop(true);
    node.stdout(Stdio::piped()).stderr(fs::File::create(path("log")).unwrap());
    let mut node = node.spawn().unwrap();

    // This succeeds once the node has opened the other end.
    let mut options = fs::File::options();
    options.write(true).custom_flags(libc::O_NONBLOCK);
    let opened = until("the node reads", async || options.open(path("pipe")), Result::is_ok).await;
    hang_up(&node);
    opened.unwrap().write_all(CLIENT_TOKEN.as_bytes()).unwrap();

    let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
    let line = tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap();
    let ready: Value = serde_json::from_str(&line.expect("the node lives")).unwrap();
    let log = async || fs::read_to_string(path("log")).unwrap();
    until("the signal is handled", log, |log| log.contains("certificates reloaded")).await;
    fs::write(path("token"), CLIENT_TOKEN).unwrap();
    let mut status = command(ready["client_addr"].as_str().unwrap(), &["status"]);
    assert!(!status.output().await.unwrap().status.success());
    let output = status.arg("--token-file").arg(path("token")).output().await.unwrap();
    assert!(output.status.success(), "{}", both(&output));
}

#[tokio::test]
async fn an_agent_survives_sighup_and_follows_its_token_and_its_ca() {
    let mut cluster = tls_cluster(1, "").await;
    let mut agent = Agent::start(cluster.command(&AGENT), "--name web1 --pool web").await;
    hang_up(&agent.child);

    issue(&cluster.path("next"), 90);
    for name in ["ca.pem", "node.pem", "node.key"] {
        fs::rename(cluster.path("next").join(name), cluster.path("certs").join(name)).unwrap();
    }
    fs::write(cluster.path("client.token"), "the-second-client-token").unwrap();
    // The restart ends the connection that began with the old files.
    cluster.local.nodes[0].kill().await.unwrap();
    cluster.restart(1).await;
    until(
        "the host is back",
        async || cluster.run(&["hosts", "drain", "web1"]).await,
        |drained| drained.status.success(),
    )
    .await;
    until("the agent hears of it", async || agent.ask("").await, |line| line.contains(" 0%")).await;
    assert_eq!(agent.terminate().await, Some(0));
}

#[tokio::test]
async fn a_running_sub_follows_its_ca_file_and_outlasts_one_that_is_missing_or_half_written() {
    let mut cluster = tls_cluster(1, "").await;
    cluster.consumer("default", "w").await;
    let own = cluster.path("client-ca.pem");
    fs::copy(cluster.path("certs/ca.pem"), &own).unwrap();
    let mut sub =
        command(&cluster.servers(), &["sub", "default", "--name", "w", "--ack", "auto", "--raw"]);
    sub.arg("--ca-file").arg(&own).arg("--token-file").arg(cluster.path("client.token"));
    let mut sub = sub.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(sub.stdout.take().unwrap()).lines();
    let mut receives = async |cluster: &Cluster, body: &str| {
        cluster.lines(&["pub", "default", body]).await;
        // An earlier event may come again after a restart.
        let arrival = async { while lines.next_line().await.unwrap().expect("it runs") != body {} };
        tokio::time::timeout(SOON, arrival).await.expect(body);
    };
    receives(&cluster, "first").await;

    issue(&cluster.path("next"), 90);
    let new = fs::read(cluster.path("next/ca.pem")).unwrap();
    for state in ["missing", "half written", "new"] {
        cluster.local.nodes[0].kill().await.unwrap();
        match state {
            "missing" => fs::remove_file(&own).unwrap(),
            "half written" => fs::write(&own, &new[..new.len() / 2]).unwrap(),
            _ => {
                fs::write(&own, &new).unwrap();
                for name in ["ca.pem", "node.pem", "node.key"] {
                    let to = cluster.path("certs").join(name);
                    fs::rename(cluster.path("next").join(name), to).unwrap();
                }
            }
        }
        cluster.restart(1).await;
        receives(&cluster, state).await;
    }
}
