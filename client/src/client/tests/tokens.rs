//! Clients whose token comes from a file or a function.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::sync::mpsc;

use super::*;

/// A path that is removed when this is dropped.
struct TokenFile(PathBuf);

impl TokenFile {
    fn missing() -> TokenFile {
        TokenFile(std::env::temp_dir().join(format!("aqueduct-{:x}.token", fastrand::u64(..))))
    }

    fn write(&self, text: &str) {
        std::fs::write(&self.0, text).unwrap();
    }
}

impl Drop for TokenFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

async fn connect(servers: &Servers, options: Options) -> Result<Client, Rejection> {
    Client::connect_with(servers.net.clone(), servers.env.clone(), options).await
}

/// Makes the servers accept only `token`, and cuts their connections.
async fn replace_token(servers: &Servers, token: &'static str) {
    *servers.token.lock() = token;
    servers.fail_over().await;
}

/// The reason of the first event that `is_wanted`, or an empty one for a new connection.
async fn next_reason(
    events: &mut mpsc::Receiver<ConnectionEvent>,
    is_wanted: fn(&str) -> bool,
) -> String {
    loop {
        let event = tokio::time::timeout(Duration::from_secs(60), events.recv()).await;
        match event.expect("something happens").expect("the client runs") {
            ConnectionEvent::Reconnecting { reason, .. } if is_wanted(&reason) => return reason,
            ConnectionEvent::Connected { .. } => return String::new(),
            ConnectionEvent::Closed { reason } => panic!("the client has ended: {reason}"),
            _ => {}
        }
    }
}

async fn reconnected(events: &mut mpsc::Receiver<ConnectionEvent>) {
    next_reason(events, |_| false).await;
}

#[tokio::test]
async fn a_refused_client_says_why_it_waits_and_resumes_with_the_next_token() {
    let (servers, file) = (Servers::start(3).await, TokenFile::missing());
    file.write("secret\n");
    let client = connect(&servers, servers.options().with_token_file(&file.0)).await.unwrap();
    let mut subscriber = client.subscribe(channel(), worker(Start::All)).await.unwrap();
    let publisher = client.publisher(channel(), LaneChoice::Fresh).await.unwrap();
    let mut events = client.observe();

    file.write("");
    replace_token(&servers, "second").await;
    let reason = next_reason(&mut events, |reason| reason.contains("is empty")).await;
    assert!(
        reason.starts_with("waiting for a token") && reason.contains("wrong token"),
        "{reason}"
    );
    let receipt = publisher.send(event(1)).await.unwrap();

    file.write("second\n");
    assert_eq!(receipt.await.unwrap().seq, 1);
    assert_eq!(subscriber.next().await.unwrap().seq, 1);
}

#[tokio::test]
async fn a_missing_or_empty_file_leaves_the_former_token_in_force() {
    let (servers, file) = (Servers::start(3).await, TokenFile::missing());
    file.write("secret");
    let client = connect(&servers, servers.options().with_token_file(&file.0)).await.unwrap();
    let mut events = client.observe();
    file.write("\n");
    servers.fail_over().await;
    reconnected(&mut events).await;
    drop(file);
    servers.fail_over().await;
    reconnected(&mut events).await;
}

#[tokio::test]
async fn the_first_connection_fails_with_the_cause_if_there_is_no_valid_token() {
    let (servers, file) = (Servers::start(3).await, TokenFile::missing());
    let giving = |result: Result<String, &'static str>| {
        servers.options().with_token_source(move || std::future::ready(result.clone()))
    };
    let hanging = Options { connect_timeout: Duration::from_millis(20), ..servers.options() }
        .with_token_source(std::future::pending::<Result<String, String>>);
    for (options, code, cause) in [
        (servers.options().with_token_file(&file.0), Code::Unauthorized, "cannot read"),
        (giving(Err("the issuer is down")), Code::Unauthorized, "the issuer is down"),
        (giving(Ok("\n".into())), Code::Unauthorized, "is empty"),
        (giving(Ok("x".repeat(limits::JWT_BYTES_MAX + 1))), Code::Unauthorized, "too long"),
        (giving(Ok("other".into())), Code::Unauthorized, "wrong token"),
        (hanging, Code::NoLeader, "no token in time"),
    ] {
        let refusal = connect(&servers, options).await.unwrap_err();
        assert!(refusal.code == code && refusal.message.contains(cause), "{cause}: {refusal}");
    }
}

#[tokio::test]
async fn a_source_may_take_longer_than_a_handshake() {
    let servers = Servers::start(3).await;
    let limit = Duration::from_millis(100);
    let slow = move || async move {
        tokio::time::sleep(limit * 2).await;
        Ok::<_, String>("secret".to_string())
    };
    let options = Options { handshake_timeout: limit, ..servers.options() };
    let client = connect(&servers, options.with_token_source(slow)).await.unwrap();
    let mut events = client.observe();
    servers.fail_over().await;
    reconnected(&mut events).await;
}

#[tokio::test]
async fn a_source_that_hangs_does_not_keep_a_valid_token_from_reconnecting() {
    let servers = Servers::start(3).await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let source = move || {
        let is_first = counted.fetch_add(1, Relaxed) == 0;
        async move {
            if !is_first {
                std::future::pending::<()>().await;
            }
            Ok::<_, String>("secret".to_string())
        }
    };
    let client = connect(&servers, servers.options().with_token_source(source)).await.unwrap();
    let mut events = client.observe();
    for _ in 0..2 {
        servers.fail_over().await;
        reconnected(&mut events).await;
    }
    assert_eq!(calls.load(Relaxed), 2, "one call runs at a time");
}

#[tokio::test]
async fn a_client_with_a_fixed_token_ends_when_that_is_refused() {
    let servers = Servers::start(3).await;
    let mut subscriber =
        servers.client().await.subscribe(channel(), worker(Start::All)).await.unwrap();
    replace_token(&servers, "second").await;
    assert_eq!(subscriber.next().await.unwrap_err().code, Code::Unauthorized);
}
