//! Clients and commands that follow a token file, a function or a command, while their token is replaced.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{
    AdminClient, AdminError, AdminOptions, Client, ConnectionEvent, Job, LaneChoice, Options,
    SubscribeOptions, Subscriber,
};
use aqueduct::types::{Code, Event, Name, Qos, QosKey, Start};
use aqueduct::unstable::types::limits::JWT_BYTES_MAX;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};

use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, output_in_time, secured_cluster};

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, work).await.expect("it happens in time")
}

/// Adds the user `shop`, and returns the file with its token.
async fn add_shop(cluster: &Cluster) -> PathBuf {
    let rights = ["--publish", "default", "--consume", "default"];
    let file = cluster.path("shop.token");
    fs::write(&file, cluster.add_user("shop", &rights).await).unwrap();
    file
}

/// Revokes the token of `shop`, and returns a new one.
async fn revoke(cluster: &Cluster) -> String {
    let rotated = cluster.lines(&["user", "rotate", "shop", "--overlap", "0"]).await;
    rotated[0]["token"].as_str().expect("a token").to_string()
}

/// Revokes the token of `shop`, and writes a new one into its file.
async fn rotate(cluster: &Cluster) {
    let token = revoke(cluster).await;
    fs::write(cluster.path("shop.token"), token).unwrap();
}

/// Waits for the next connection.
async fn reconnected(events: &mut mpsc::Receiver<ConnectionEvent>) {
    loop {
        match soon(events.recv()).await.expect("the client runs") {
            ConnectionEvent::Connected { .. } => return,
            ConnectionEvent::Closed { reason } => panic!("the client has ended: {reason}"),
            _ => {}
        }
    }
}

async fn connect(cluster: &Cluster) -> Client {
    let options = Options::new(cluster.local.servers());
    Client::connect(options.with_token_file(cluster.path("shop.token"))).await.unwrap()
}

async fn proxy(cluster: &Cluster) -> Value {
    cluster.lines(&["proxy", "show", "default", "w"]).await.remove(0)
}

fn durable() -> SubscribeOptions {
    SubscribeOptions::durable(Name::new("w").unwrap()).from(Start::All)
}

#[tokio::test]
async fn a_job_outlasts_three_tokens_with_one_attempt_at_the_leader_and_at_a_follower() {
    let cluster = secured_cluster(3, "").await;
    let file = add_shop(&cluster).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "max_deliveries=1"]).await;
    let leader = cluster.leader().await;
    for (acked, is_leader) in [(1, true), (2, false)] {
        let mut nodes = cluster.local.nodes.iter().map(|node| &node.ready);
        let node = nodes.find(|node| (node.node_id == leader) == is_leader).unwrap();
        let options = Options::new([&node.client_addr]).with_token_file(&file);
        let client = Client::connect(options).await.unwrap();
        let (started, mut starts) = mpsc::unbounded_channel();
        let handler = move |job: Job| {
            let (end, may_end) = oneshot::channel::<()>();
            started.send((job.delivery.delivery, end)).unwrap();
            async move { Ok(may_end.await?) }
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let worker = client.worker(Name::default_channel(), durable());
        // A free place would get the job at once if its lease ended.
        let worker =
            tokio::spawn(worker.concurrency(2).interrupt(true).until(stopped).run(handler));
        cluster.lines(&["pub", "default", "job"]).await;
        let (delivery, end) = soon(starts.recv()).await.unwrap();
        assert_eq!(delivery, 1);

        let mut events = client.observe();
        for _ in 0..3 {
            rotate(&cluster).await;
            reconnected(&mut events).await;
        }
        end.send(()).expect("the job was not interrupted");
        let is_acked = |status: &Value| status["channels"][0]["proxies"][0]["acked"] == acked;
        cluster.until("the job is acknowledged", is_acked).await;
        drop(stop);
        soon(worker).await.unwrap().unwrap();
        assert!(starts.try_recv().is_err(), "the job ran twice");
    }
    assert_eq!(proxy(&cluster).await["dead_lettered"], 0);
}

#[tokio::test]
async fn an_exclusive_proxy_keeps_its_holder_when_the_token_is_replaced() {
    async fn attach(client: &Client) -> Subscriber {
        let qos = Qos::from([(QosKey::EXCLUSIVE_CONSUMER, 1)]);
        let options = SubscribeOptions { qos, ..durable() };
        client.subscribe(Name::default_channel(), options).await.unwrap()
    }
    let cluster = secured_cluster(1, "").await;
    let file = add_shop(&cluster).await;
    cluster.lines(&["proxy", "create", "default", "w", "--qos", "exclusive_consumer=true"]).await;
    let client = connect(&cluster).await;
    let mut holder = attach(&client).await;
    let root = Options::new(cluster.local.servers()).token(CLIENT_TOKEN);
    let _standby = attach(&Client::connect(root).await.unwrap()).await;
    cluster.lines(&["pub", "default", "first"]).await;
    let first = soon(holder.next()).await.unwrap();

    // With an unsettled event, and then without one.
    for (seq, unsettled) in [(2, &[1, 2][..]), (3, &[3])] {
        let mut events = client.observe();
        // A holder without leases has little time to return, so its file changes during the overlap.
        let file = file.to_str().unwrap();
        cluster.lines(&["user", "rotate", "shop", "--overlap", "1s", "--token-out", file]).await;
        reconnected(&mut events).await;
        cluster.lines(&["pub", "default", "next"]).await;
        let next = soon(holder.next()).await.unwrap();
        assert_eq!((next.seq, next.delivery, next.fencing), (seq, 1, first.fencing));
        holder.ack(unsettled).await.unwrap();
        soon(holder.flush()).await.unwrap();
    }
    assert_eq!(proxy(&cluster).await["fencing_token"], first.fencing);
}

#[tokio::test]
async fn a_plain_subscriber_misses_nothing_while_its_function_has_no_valid_token() {
    let cluster = secured_cluster(1, "").await;
    let token = Arc::new(Mutex::new(fs::read_to_string(add_shop(&cluster).await).unwrap()));
    let latest = token.clone();
    let source = move || std::future::ready(Ok::<_, String>(latest.lock().clone()));
    let options = Options::new(cluster.local.servers()).with_token_source(source);
    let client = Client::connect(options).await.unwrap();
    let plain = SubscribeOptions::default();
    let mut subscriber = client.subscribe(Name::default_channel(), plain).await.unwrap();
    let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    let mut events = client.observe();

    let new = revoke(&cluster).await;
    let waits = |event: ConnectionEvent| match event {
        ConnectionEvent::Reconnecting { reason, .. } => reason.starts_with("waiting for a token"),
        _ => false,
    };
    while !waits(soon(events.recv()).await.unwrap()) {}
    cluster.lines(&["pub", "default", "--count", "3"]).await;
    *token.lock() = new;
    soon(publisher.publish(&Event::of_body("last"))).await.unwrap();
    for seq in 1..=4 {
        assert_eq!(soon(subscriber.next()).await.unwrap().seq, seq);
    }
}

#[tokio::test]
async fn an_admin_client_takes_a_new_token_and_a_first_refusal_is_final() {
    let cluster = secured_cluster(1, "").await;
    let file = add_shop(&cluster).await;
    let new_admin = || {
        let options = AdminOptions::new(cluster.local.servers()).with_token_file(&file);
        AdminClient::new(AdminOptions { patience: SOON * 2, ..options })
    };
    let admin = new_admin();
    admin.whoami().await.unwrap();
    rotate(&cluster).await;
    soon(admin.whoami()).await.unwrap();

    let new = revoke(&cluster).await;
    let replace = async {
        let refused = soon(new_admin().whoami()).await.map(drop);
        let is_final =
            matches!(&refused, Err(AdminError::Refused(why)) if why.code == Code::Unauthorized);
        assert!(is_final, "{refused:?}");
        fs::write(&file, new).unwrap();
    };
    tokio::join!(soon(admin.whoami()), replace).0.unwrap();
}

#[tokio::test]
async fn running_commands_follow_their_token_file_and_their_token_command() {
    let cluster = secured_cluster(1, "").await;
    add_shop(&cluster).await;
    let start = |words: &[&str]| {
        // The flags override the variable, which names the token of root.
        let mut command = cluster.command(words);
        command.args(["--timeout", "60"]).current_dir(cluster.path("")).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("start the program")
    };
    let command = "echo >> runs; cat shop.token";
    let mut sub = start(&["sub", "default", "--from", "all", "--raw", "--token-command", command]);
    let mut publisher = start(&["pub", "default", "--token-file", "shop.token"]);
    let mut received = BufReader::new(sub.stdout.take().unwrap()).lines();
    let mut input = publisher.stdin.take().unwrap();
    let runs = || fs::read(cluster.path("runs")).unwrap().len();
    for (number, body) in ["first", "second", "third"].into_iter().enumerate() {
        if number > 0 {
            rotate(&cluster).await;
            // The node closes the old connection a moment later.
            soon(async {
                while runs() <= number {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            })
            .await;
        }
        input.write_all(format!("{body}\n").as_bytes()).await.unwrap();
        assert_eq!(soon(received.next_line()).await.unwrap().as_deref(), Some(body));
        assert!(runs() > number, "the command has run {} times", runs());
    }
    drop(input);
    assert!(soon(publisher.wait()).await.unwrap().success());
}

#[tokio::test]
async fn a_token_command_may_be_slow_and_its_failure_is_explained_without_its_token() {
    let cluster = secured_cluster(1, "").await;
    let token = fs::read_to_string(add_shop(&cluster).await).unwrap();
    let run = async |command: String, words: &[&str]| {
        let mut program = cluster.command_as("", words);
        program.env("AQUEDUCT_TOKEN_COMMAND", command);
        let output = output_in_time(program).await;
        assert!(!both(&output).contains(&token), "{}", both(&output));
        (output.status.code(), both(&output))
    };
    let whoami = ["user", "whoami"];
    for (command, words, code, said) in [
        (format!("echo {token}"), &whoami[..], 0, "shop"),
        (format!("echo {token}"), &["--help"], 0, "AQUEDUCT_TOKEN_COMMAND"),
        // That is longer than a handshake may take.
        (format!("sleep 2.1; printf %s {token}"), &["pub", "default", "x"], 0, "accepted"),
        (format!("echo {token}; exit 7"), &whoami, 64, "exit status: 7"),
        ("echo".into(), &whoami, 64, "printed nothing"),
        (format!("printf %0{}d 0", JWT_BYTES_MAX + 1), &whoami, 64, "too long"),
        (format!("printf %0{JWT_BYTES_MAX}d 0"), &whoami, 3, "token"),
    ] {
        let (exit, text) = run(command, words).await;
        assert!(exit == Some(code) && text.contains(said), "{said}: {exit:?}: {text}");
    }

    let mut with_both = cluster.command(&whoami);
    with_both.env("AQUEDUCT_TOKEN_COMMAND", "exit 7");
    let output = output_in_time(with_both).await;
    assert!(
        output.status.code() == Some(64) && both(&output).contains("both"),
        "{}",
        both(&output)
    );
}
