//! Tokens and access keys that expire, and users without a token.

use std::time::SystemTime;

use http_body_util::BodyExt;
use ring::{digest, hmac};
use serde_json::{Value, json};

use crate::agent::process::until;
use crate::http::client::{Answer, Http};
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, cluster, secured_cluster};

const DAY_MS: u64 = 86_400_000;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

async fn document(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&words(line)).await.remove(0)
}

/// What a command line that must fail prints.
async fn refusal(cluster: &Cluster, line: &str) -> String {
    let output = cluster.run(&words(line)).await;
    assert!(!output.status.success(), "{line}: {}", both(&output));
    both(&output)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

/// Sends `ListQueues`, signed with the key that `user key add` has printed.
async fn list_queues(http: &Http, key: &Value) -> Answer {
    let [id, secret] = ["access_key_id", "secret_access_key"].map(|it| key[it].as_str().unwrap());
    let sha256 = |text: &str| hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref());
    let sign = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
    };
    let time =
        humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(['-', ':'], "");
    let (host, target, names) =
        ("localhost", "AmazonSQS.ListQueues", "host;x-amz-date;x-amz-target");
    let scope = format!("{}/here/sqs/aws4_request", &time[..8]);
    let request = format!(
        "POST\n/\n\nhost:{host}\nx-amz-date:{time}\nx-amz-target:{target}\n\n{names}\n{}",
        sha256("{}")
    );
    let key = scope.split('/').fold(format!("AWS4{secret}").into_bytes(), sign);
    let signature =
        hex(&sign(key, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(&request))));
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}"
    );
    let http = http.header("host", host).header("x-amz-date", &time).header("x-amz-target", target);
    http.header("authorization", &authorization).json("POST", "/", json!({})).await
}

/// Waits until a request is refused with this status, and with words that have `what`.
async fn until_refused(ask: impl AsyncFn() -> Answer, status: u16, what: &str) {
    let says =
        |it: &Answer| it.status == status && String::from_utf8_lossy(&it.body).contains(what);
    until(what, ask, says).await;
}

#[tokio::test]
async fn tokens_and_access_keys_keep_their_expiry_through_a_snapshot_and_a_failover() {
    let mut cluster = secured_cluster(3, "snapshot_log_bytes = \"1MiB\"").await;
    let brief = cluster.add_user("brief", &words("--role monitor --expires-in 1s")).await;
    let lasting = cluster.add_user("lasting", &words("--role monitor --expires-in 90d")).await;
    let brief_key = document(&cluster, "user key add lasting --expires-in 1s").await;
    let lasting_key = document(&cluster, "user key add brief --expires-in 90d").await;
    let listed = async |cluster: &Cluster| {
        let (users, keys) =
            (document(cluster, "user ls").await, document(cluster, "user key ls").await);
        [users["users"].clone(), keys["keys"].clone()]
    };
    let before = listed(&cluster).await;
    assert!(
        before.iter().all(|list| list[0]["expires_ms"].is_u64() && list[1]["expires_ms"].is_u64())
    );

    cluster.lines(&words("pub default --count 4000 --size 400")).await;
    let has_snapshot = |node: &Value| node["snapshot_index"].as_u64() > Some(0);
    cluster.until("snapshots", |s| s["nodes"].as_array().unwrap().iter().all(has_snapshot)).await;
    cluster.replace_leader().await;
    cluster.audit().await;
    assert_eq!(listed(&cluster).await, before);

    for http in cluster.local.http_addrs().iter().map(Http::new) {
        let whoami = async || http.token(&brief).get("/v1/whoami").await;
        until_refused(whoami, 401, "the token of user 'brief' expired at").await;
        until_refused(
            async || list_queues(&http, &brief_key).await,
            403,
            "of user 'lasting' expired at",
        )
        .await;
        http.token(&lasting).get("/v1/whoami").await.json(200);
        list_queues(&http, &lasting_key).await.json(200);
    }
    let said = both(&cluster.run_as(&brief, &["user", "whoami"]).await);
    assert!(said.contains("expired at") && said.contains("aqueduct user rotate brief"), "{said}");
    let status = both(&cluster.run(&["status"]).await);
    assert_eq!(status.matches(" expired at ").count(), 2, "{status}");
    assert!(!status.contains(" expires at "), "{status}");

    let rotated = document(&cluster, "user rotate brief --overlap 1h --expires-in 1d").await;
    assert_eq!(rotated["previous_token_until_ms"], Value::Null);
    assert!(!cluster.run_as(&brief, &["user", "whoami"]).await.status.success());
    let status = both(&cluster.run(&["status"]).await);
    assert!(status.contains("the token of user 'brief' expires at"), "{status}");
}

#[tokio::test]
async fn a_connection_and_a_stream_end_when_their_token_expires() {
    let cluster = secured_cluster(1, "").await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let root = http.token(CLIENT_TOKEN);
    let user = json!({"name": "shop", "consume": ["default"], "expires_in_ms": 5000});
    let added = root.json("POST", "/v1/users", user).await.json(201);
    let token = added["token"].as_str().unwrap();
    let reader = http.token(token).header("accept", "text/event-stream");
    let stream = reader.open("GET", "/v1/channels/default/events", "").await.unwrap();
    assert_eq!(stream.status(), 200);
    let _subscriber =
        cluster.command_as(token, &["sub", "default"]).kill_on_drop(true).spawn().unwrap();
    let is_connected = async || {
        let listed = root.get("/v1/connections").await.json(200);
        let is_native = |it: &Value| it["user"] == "shop" && it["adapter"] == "tcp";
        listed["connections"].as_array().unwrap().iter().any(is_native)
    };
    until("it connects", &is_connected, |is| *is).await;

    let ended = tokio::time::timeout(SOON, stream.into_body().collect()).await;
    assert!(ended.is_ok(), "the stream goes on");
    until("its connection ends", &is_connected, |is| !*is).await;
    until_refused(async || http.token(token).get("/v1/whoami").await, 401, "expired at").await;
}

#[tokio::test]
async fn a_rotation_over_http_keeps_the_lifetime_unless_it_names_another() {
    let cluster = secured_cluster(1, "").await;
    let root = Http::new(&cluster.local.nodes[0].ready.http_addr).token(CLIENT_TOKEN);
    for wrong in [
        json!({"name": "a", "expires_in_ms": 0}),
        json!({"name": "a", "expires_in_ms": DAY_MS, "no_token": true}),
    ] {
        root.json("POST", "/v1/users", wrong).await.json(400);
    }
    let added =
        root.json("POST", "/v1/users", json!({"name": "a", "no_token": true})).await.json(201);
    assert_eq!((added.get("token"), &added["no_token"]), (None, &json!(true)));
    for (request, lifetime, has_token) in [
        (json!({"expires_in_ms": DAY_MS}), Some(DAY_MS), true),
        (json!({}), Some(DAY_MS), true),
        (json!({"expires_in_ms": null}), None, true),
        (json!({"no_token": true}), None, false),
        (json!({}), None, true),
    ] {
        let user = root.json("POST", "/v1/users/a/rotate", request).await.json(200);
        assert_eq!(
            (user["lifetime_ms"].as_u64(), user["token"].is_string()),
            (lifetime, has_token),
            "{user}"
        );
        assert_eq!(user["expires_ms"].is_u64(), lifetime.is_some(), "{user}");
    }
    let key =
        root.json("POST", "/v1/users/a/keys", json!({"expires_in_ms": DAY_MS})).await.json(201);
    assert!(
        key["expires_ms"].as_u64() >= key["created_ms"].as_u64().map(|ms| ms + DAY_MS - 1000),
        "{key}"
    );
}

#[tokio::test]
async fn an_export_keeps_lifetimes_and_users_without_a_token() {
    let cluster = secured_cluster(1, "").await;
    cluster.add_user("ci", &words("--expires-in 90d")).await;
    assert_eq!(
        document(&cluster, "user add ops --role operator --no-token").await.get("token"),
        None
    );
    let table = both(&cluster.run(&["user", "ls"]).await);
    assert!(table.contains("no token"), "{table}");
    let said = refusal(&cluster, "user add ci --if-missing --expires-in 30d").await;
    assert!(said.contains("--expires-in") && said.contains("user rotate"), "{said}");

    let export = async || String::from_utf8(cluster.run(&["export"]).await.stdout).unwrap();
    let (text, file) = (export().await, cluster.path("users.toml"));
    assert!(text.contains("expires_in = \"90d\"") && text.contains("no_token = true"), "{text}");
    for user in ["ci", "ops"] {
        cluster.lines(&["user", "rm", user, "--yes"]).await;
    }
    let apply = async |text: &str| {
        std::fs::write(&file, text).unwrap();
        cluster.run(&["apply", file.to_str().unwrap()]).await
    };
    let applied = apply(&text).await;
    assert!(applied.status.success(), "{}", both(&applied));
    assert_eq!(export().await, text);
    assert!(
        cluster.path("secrets/ci.token").exists() && !cluster.path("secrets/ops.token").exists()
    );

    let said = both(&apply("[users.ci]\nno_token = true\n").await);
    assert!(said.contains("aqueduct user rotate ci"), "{said}");
    assert!(apply("[users.ci]\n").await.status.success());
    assert_eq!(export().await, text);
}

#[tokio::test]
async fn an_expiry_does_not_finish_an_upgrade() {
    let mut cluster = cluster(1, &["--protocol-version-max", "18"]).await;
    document(&cluster, "user add shop").await;
    crate::upgrade::release(&mut cluster, 1).await;
    let lines = [
        "user add ops --no-token",
        "user rotate shop --expires-in 1d",
        "user key add shop --expires-in 1d",
    ];
    for line in lines {
        let said = refusal(&cluster, line).await;
        assert!(said.contains("aqueduct cluster finish-upgrade"), "{said}");
    }
    assert_eq!(document(&cluster, "cluster finish-upgrade --yes").await["previous_protocol"], 18);
    for line in lines {
        document(&cluster, line).await;
    }
}
