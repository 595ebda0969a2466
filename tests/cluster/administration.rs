//! Administration over connections that fail, and what its errors say.

mod webhooks;

use std::fs::File;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::types::Name;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Cluster, SOON, both, cluster, command, json_lines};

/// Runs the program through a relay that closes the connection in place of the first answer to
/// `operation`.
async fn with_lost_answer(cluster: &Cluster, operation: &str, words: &[&str]) -> Output {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listen");
    let addr = listener.local_addr().expect("an address").to_string();
    let (node, mark) = (cluster.servers(), format!("\"{operation}\""));
    let lost = Arc::new(AtomicBool::new(false));
    let noted = lost.clone();
    let relay = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let node = TcpStream::connect(&node).await.expect("reach the node");
            let (mark, lost) = (mark.clone(), noted.clone());
            tokio::spawn(async move {
                let (mut from_client, mut to_client) = client.into_split();
                let (mut from_node, mut to_node) = node.into_split();
                let answers = async {
                    let mut buffer = vec![0; 1 << 16];
                    while let Ok(read @ 1..) = from_node.read(&mut buffer).await {
                        let is_it = String::from_utf8_lossy(&buffer[..read]).contains(&mark);
                        if is_it && !lost.swap(true, Ordering::SeqCst) {
                            return;
                        }
                        let _ = to_client.write_all(&buffer[..read]).await;
                    }
                };
                tokio::select! {
                    _ = tokio::io::copy(&mut from_client, &mut to_node) => {}
                    () = answers => {}
                }
            });
        }
    });
    let output = command(&addr, words).args(["-o", "jsonl"]).output().await.expect("run");
    relay.abort();
    assert!(lost.load(Ordering::SeqCst), "{words:?} never got as far: {}", both(&output));
    output
}

#[tokio::test]
async fn a_lost_answer_ends_as_done_or_unknown() {
    let cluster = cluster(1, &[]).await;
    for (operation, words, exit) in [
        ("CreateChannel", "channel create orders", 2),
        ("CreateAdmin", "admin create orders fast", 2),
        ("CreateProxy", "proxy create orders billing", 0),
        ("Subscribe", "proxy subscribe orders billing shop::*", 0),
        ("Channel", "channel show orders", 0),
        ("RemoveProxy", "proxy rm orders billing", 2),
        ("RemoveAdmin", "admin rm orders fast", 2),
        ("RemoveChannel", "channel rm orders", 2),
    ] {
        let words: Vec<_> = words.split(' ').collect();
        let output = with_lost_answer(&cluster, operation, &words).await;
        assert_eq!(output.status.code(), Some(exit), "{words:?}: {}", both(&output));
    }
    assert_eq!(cluster.run(&["channel", "show", "orders"]).await.status.code(), Some(3));
}

#[tokio::test]
async fn no_member_is_left_whose_token_nobody_saw() {
    let cluster = cluster(1, &[]).await;
    let output = with_lost_answer(&cluster, "ChangeClusters", &["clusters", "add", "eu"]).await;
    assert_eq!(output.status.code(), Some(2), "{}", both(&output));
    let shown = json_lines(&output).remove(0);
    assert_eq!(shown["error"]["code"], "unknown");
    assert!(shown["token"].as_str().is_some_and(|token| token.starts_with("aqm_")), "{shown}");

    let (reader, writer) = std::io::pipe().expect("make a pipe");
    drop(reader);
    let read_only = File::open("/dev/null").expect("open a file");
    for stdout in [Stdio::from(writer), Stdio::from(read_only)] {
        let mut add = cluster.command(&["clusters", "add", "us"]);
        let add = add.stdout(stdout).stderr(Stdio::piped()).spawn().expect("start");
        let output = add.wait_with_output().await.expect("run");
        assert_eq!(output.status.code(), Some(1), "{}", both(&output));
    }
    let members = cluster.lines(&["clusters", "ls"]).await.remove(0);
    let names: Vec<_> = members["clusters"].as_array().expect("a list").iter().collect();
    assert!(names.len() == 1 && names[0]["name"] == "eu", "{members}");
}

#[tokio::test]
async fn a_dead_connection_is_replaced_by_a_client_that_waits_for_ever() {
    let mut cluster = cluster(1, &[]).await;
    let options = AdminOptions::new(cluster.local.servers());
    let admin = AdminClient::new(AdminOptions { patience: Duration::MAX, ..options });
    admin.channels().await.expect("connect");
    let id = cluster.kill_leader().await;
    cluster.restart(id).await;
    let name = Name::new("orders").expect("a name");
    let created =
        tokio::time::timeout(SOON, admin.create_channel_with(&name, &Default::default())).await;
    created.expect("an answer in time").expect("the change is sent on a new connection");
}

#[tokio::test]
async fn errors_say_that_there_is_no_majority() {
    let mut cluster = cluster(3, &[]).await;
    let leader = cluster.kill_leader().await;
    cluster.local.node(leader % 3 + 1).expect("a node").kill().await.expect("kill it");
    let deadline = Instant::now() + SOON;
    for words in ["status", "channel create orders", "pub default --count 1", "sub default"] {
        let words: Vec<_> = words.split(' ').chain(["--timeout", "1"]).collect();
        // The last node needs a moment to notice.
        loop {
            let output = cluster.run(&words).await;
            if output.status.code() == Some(4) && both(&output).contains("no majority (2 of 3") {
                break;
            }
            assert!(Instant::now() < deadline, "{words:?}: {}", both(&output));
        }
    }
}

#[tokio::test]
async fn a_consumer_is_told_by_name_what_was_removed() {
    let cluster = cluster(1, &[]).await;
    cluster.lines(&["channel", "create", "orders"]).await;
    for (removal, told) in [
        (&["proxy", "rm", "orders", "billing"][..], "consumer 'billing' of channel 'orders'"),
        (&["channel", "rm", "orders"], "channel 'orders'"),
    ] {
        let mut sub = cluster.command(&["sub", "orders", "--name", "billing", "--ack", "auto"]);
        let sub = sub.stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("start");
        let attached = |channel: &serde_json::Value| channel["proxies"][0]["clients"] == 1;
        let channels = |status: &serde_json::Value| {
            status["channels"].as_array().is_some_and(|channels| channels.iter().any(attached))
        };
        cluster.until("the consumer is attached", channels).await;
        cluster.lines(removal).await;
        let output = tokio::time::timeout(SOON, sub.wait_with_output()).await;
        let said = both(&output.expect("it ends").expect("run"));
        assert!(said.contains(told), "{removal:?}: {said}");
    }
}

/// Both requests wait for a member that hangs, so their waits must overlap.
#[tokio::test]
async fn a_status_report_asks_for_the_nodes_before_the_status_is_answered() {
    let cluster = cluster(1, &[]).await;
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let admin = AdminClient::new(AdminOptions::new([relay.local_addr().unwrap().to_string()]));
    let released = std::cell::Cell::new(false);
    let relaying = async {
        let (mut from_client, mut to_client) = relay.accept().await.unwrap().0.into_split();
        let node = TcpStream::connect(&cluster.local.nodes[0].ready.client_addr).await;
        let (mut from_node, mut to_node) = node.unwrap().into_split();
        let requests = async {
            let mut held = Vec::new();
            while from_client.read_buf(&mut held).await.unwrap() > 0 {
                let text = String::from_utf8_lossy(&held).to_lowercase();
                let [status, nodes] = ["\"status\"", "\"nodes\""].map(|name| text.contains(name));
                if status == nodes {
                    released.set(released.get() || status);
                    to_node.write_all(&std::mem::take(&mut held)).await.unwrap();
                }
            }
        };
        tokio::select! {
            () = requests => {}
            _ = tokio::io::copy(&mut from_node, &mut to_client) => {}
        }
    };
    tokio::select! {
        report = admin.status_report(false) => assert!(report.is_ok() && released.get()),
        () = relaying => panic!("the client gave up the connection with one request held"),
    }
}
