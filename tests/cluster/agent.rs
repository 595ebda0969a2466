//! `aqueduct agent` as the local address of a cluster, its rights, and the commands for hosts.

pub mod process;

use std::process::{Output, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpSocket;
use tokio::process::Command;
use tokio::time::timeout;

use self::process::{AGENT, Agent, host, until};
use crate::support::{CLIENT_TOKEN, SOON, binary, both, cluster, command, tls_cluster};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command, and checks its exit code and a part of what it says.
async fn expect(mut command: Command, code: i32, text: &str) -> Output {
    let output = timeout(SOON, command.kill_on_drop(true).output()).await.unwrap().unwrap();
    let said = both(&output);
    assert!(output.status.code() == Some(code) && said.contains(text), "{command:?}: {said}");
    output
}

#[tokio::test]
async fn programs_keep_their_address_while_leaders_die_and_hang() {
    let mut cluster = cluster(3, &[]).await;
    let agent = Agent::start(cluster.command(&AGENT), "--name web1").await;
    let local = |line: &str| command(&agent.client_addr, &words(line));
    expect(local("channel create orders"), 0, "orders").await;
    expect(local("proxy create orders billing"), 0, "billing").await;
    expect(local("cluster leave"), 3, "is an agent").await;

    let start = |line| {
        local(line).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap()
    };
    let mut supplier = start("pub orders --timeout 60");
    let mut consumer = start("sub orders --name billing --ack auto --raw --timeout 60");
    let mut input = supplier.stdin.take().unwrap();
    let mut output = BufReader::new(consumer.stdout.take().unwrap()).lines();
    let mut passes = async |body: &str| {
        input.write_all(format!("{body}\n").as_bytes()).await.unwrap();
        // An earlier event may come again.
        let received = async { while output.next_line().await.unwrap().unwrap() != body {} };
        timeout(SOON, received).await.unwrap_or_else(|_| panic!("{body} does not arrive"));
    };
    passes("at first").await;
    let killed = cluster.kill_leader().await;
    passes("after a kill").await;
    cluster.restart(killed).await;
    cluster.audit().await;
    let paused = cluster.leader().await;
    cluster.local.node(paused).unwrap().signal(Signal::STOP).unwrap();
    passes("during a pause").await;
    expect(local("hosts ls"), 0, "web1").await;
    cluster.local.node(paused).unwrap().signal(Signal::CONT).unwrap();

    drop(input);
    assert!(supplier.wait().await.unwrap().success());
    let retained = cluster.run(&words("events ls orders --raw")).await;
    assert_eq!(both(&retained), "at first\nafter a kill\nduring a pause\n");
}

#[tokio::test]
async fn an_agent_lends_no_rights_and_reports_only_its_host() {
    let cluster = tls_cluster(1, "").await;
    let of_root = Agent::start(cluster.command(&AGENT), "--name admin").await;
    let shop = cluster.add_user("shop", &words("--publish default")).await;
    let web1 = cluster.add_user("web1", &words("--host web1")).await;
    expect(cluster.command(&words("user show web1")), 0, "hosts        web1").await;
    for (token, line, code, text) in [
        ("", "pub default x", 3, "no token"),
        ("", "status", 3, "no token"),
        ("wrong", "pub default x", 3, "a wrong token"),
        (&shop, "pub default x", 0, ""),
        (&shop, "user whoami", 0, "shop"),
        (&shop, "hosts drain admin -o json", 3, "not_allowed"),
        (&web1, "pub default x -o json", 3, "not_allowed"),
        (CLIENT_TOKEN, "hosts", 0, "admin"),
    ] {
        let mut local = command(&of_root.client_addr, &words(line));
        if !token.is_empty() {
            std::fs::write(cluster.path("local.token"), token).unwrap();
            local.arg("--token-file").arg(cluster.path("local.token"));
        }
        expect(local, code, text).await;
    }
    for (token, name, text) in [(&*web1, "web2", "--host"), ("", "web1", "no token")] {
        expect(cluster.command_as(token, &[&AGENT[..], &["--name", name]].concat()), 3, text).await;
    }
    assert_eq!(host(&cluster, "web2").await, Value::Null);

    let file = cluster.path("web1.token");
    std::fs::write(&file, &web1).unwrap();
    let flags = format!("--name web1 --pool web --token-file {}", file.display());
    let mut agent = Agent::start(cluster.command(&AGENT), &flags).await;
    let joined = host(&cluster, "web1").await;
    assert_eq!((&joined["state"], &joined["pool"]), (&"up".into(), &"web".into()));
    assert!(joined["disk"].is_u64() && joined["age_ms"].is_u64(), "{joined}");

    // The agent hears of the drain only with the new token.
    let rotate = format!("user rotate web1 --overlap 0 --token-out {}", file.display());
    expect(cluster.command(&words(&rotate)), 0, "").await;
    let said =
        both(&expect(cluster.command(&words("hosts drain web1")), 0, "web1 is drained").await);
    assert!(said.contains("without web1, pool 'web' has no host that takes requests"), "{said}");
    until("the drain is known", async || agent.ask("").await, |line| line == "up 0% #drained\n")
        .await;

    assert_eq!(agent.terminate().await, Some(0));
    let listed = expect(cluster.command(&words("hosts ls --pool web")), 0, "down, drained").await;
    assert!(both(&listed).contains("the agent has stopped") && !both(&listed).contains("admin"));
    expect(cluster.command(&words("hosts forget web1")), 0, "forgot web1").await;
    assert_eq!(host(&cluster, "web1").await, Value::Null);
    expect(cluster.command(&words("hosts resume web1")), 3, "web1").await;
}

#[tokio::test]
async fn an_agent_starts_without_a_cluster_and_explains_wrong_flags() {
    // A port that is ours, and refuses connections.
    let reserved = TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let dead = reserved.local_addr().unwrap().to_string();
    let agent = Agent::start(command(&dead, &AGENT), "--name web1 --pool web").await;
    assert_eq!([agent.ask("").await, agent.ask(" web1\r\n").await], ["up\n"; 2]);
    assert!(agent.ask("web2").await.starts_with('#'));
    for line in ["status --timeout 0.5", "pub default x --timeout 0.5"] {
        expect(command(&agent.client_addr, &words(line)), 4, "the agent reaches no node").await;
    }

    for (flags, code, text) in [
        (&*format!("--listen {dead}"), 64, "the agent's own address"),
        (&format!("--listen {}", agent.client_addr), 1, "cannot listen on"),
        ("--listen 0.0.0.0:0", 64, "--insecure-bind"),
        ("--listen 127.0.0.1:0 --service web1", 64, "HOST:PORT"),
        ("--listen 127.0.0.1:0 --check /health", 64, "the URL must begin with http://"),
        ("--listen 127.0.0.1:0 --disk /no/such/path", 64, "/no/such/path"),
        ("--listen 127.0.0.1:0 --no-report", 64, "--pool"),
    ] {
        expect(command(&dead, &words(&format!("agent {flags}"))), code, text).await;
    }
    let mut alone = Command::new(binary());
    alone.args(AGENT).env_remove("AQUEDUCT_SERVERS");
    expect(alone, 64, "--servers").await;
}
