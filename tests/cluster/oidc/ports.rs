//! Which tokens the ports accept, and what the nodes then say about the caller.

use std::process::Stdio;

use ring::hmac;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::issuer::{Issuer, Key, encode, signed_part};
use super::{HOUR, Site, admin_caller, lasting_token};
use crate::access::connections::{Admin, Wire};
use crate::access::records::logged;
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, SOON, binary, both};

/// Tokens that differ from a good one in one respect, each with words of its refusal.
fn bad_tokens(issuer: &Issuer) -> Vec<(String, &'static str)> {
    let good = issuer.claims(HOUR);
    let with = |claim: &str, value: Value| {
        let mut claims = good.clone();
        claims[claim] = value;
        issuer.sign(&claims).unwrap()
    };
    let without = |claim: &str| {
        let mut claims = good.clone();
        claims.as_object_mut().unwrap().remove(claim);
        issuer.sign(&claims).unwrap()
    };
    let unsigned = |algorithm| signed_part(&json!({"alg": algorithm, "kid": "first"}), &good);
    let secret = hmac::Key::new(hmac::HMAC_SHA256, CLIENT_TOKEN.as_bytes());
    let tag = hmac::sign(&secret, unsigned("HS256").as_bytes());
    let expiry = good["exp"].as_u64().unwrap();
    vec![
        (format!("{}.", unsigned("none")), "algorithm"),
        (format!("{}.{}", unsigned("HS256"), encode(tag)), "algorithm"),
        (with("iss", json!(format!("{}/other", good["iss"].as_str().unwrap()))), "does not trust"),
        (with("aud", json!("another-service")), "audience"),
        (Key::generate("first").unwrap().sign(&good).unwrap(), "signature"),
        (without("iss"), "`iss`"),
        (without("aud"), "`aud`"),
        (without("sub"), "`sub`"),
        (without("exp"), "`exp`"),
        (with("exp", json!(expiry - 2 * HOUR.as_secs())), "expired"),
        (with("exp", json!(expiry + 48 * HOUR.as_secs())), "max_lifetime"),
        (with("nbf", json!(expiry)), "not valid"),
        (with("padding", json!("x".repeat(13 << 10))), "bytes"),
        (with("groups", json!(["everybody"])), "rule"),
    ]
}

#[tokio::test]
async fn every_port_takes_a_jwt_for_its_user_refuses_bad_ones_with_the_cause_and_logs_none() {
    let settings = "log = 'aqueduct=trace,aqueduct_client=trace,debug'\n";
    let (site, issuer) = Site::with_mock(2, settings).await;
    let (good, bad) = (lasting_token(&issuer), bad_tokens(&issuer));
    site.assert_accepts(&good, "shop").await;
    let http = Http::new(&site.cluster.local.nodes[0].ready.http_addr);
    for (token, cause) in &bad {
        site.assert_refuses(token, cause).await;
        // Clients ask for a new token only at this status.
        http.token(token).get("/v1/whoami").await.json(401);
    }

    logged(&site.cluster, &["refused", "algorithm"]).await;
    let logs = site.cluster.logs();
    assert!(logs.contains("DEBUG"), "the logs are not detailed");
    for token in bad.iter().map(|(token, _)| token).chain([&good]) {
        for part in token.split('.').skip(1).filter(|part| !part.is_empty()) {
            // A line may have only the beginning of a long text.
            assert_eq!(logs.lines().find(|line| line.contains(&part[..40])), None);
        }
    }
}

#[tokio::test]
async fn people_who_have_published_over_http_do_not_use_up_their_users_connections() {
    let (site, issuer) = Site::with_mock(1, "").await;
    site.run("user set shop --max-connections 6").await;
    for number in 0..12 {
        let mut claims = issuer.claims(HOUR);
        claims["sub"] = json!(format!("employee-{number}"));
        let http = Http::new(&site.nodes().next().unwrap().http_addr)
            .token(&issuer.sign(&claims).unwrap());
        assert_eq!(super::http_publisher(&http).await.as_deref(), Ok("shop"), "person {number}");
    }
}

#[tokio::test]
async fn whoami_connections_and_records_of_changes_name_the_person() {
    let (site, issuer) = Site::with_mock(2, "").await;
    for node in site.nodes() {
        // Another person at each node, so that one node's records cannot stand in for the other's.
        let (sub, name) = (format!("employee-{}", node.node_id), format!("Ada-{}", node.node_id));
        let mut claims = issuer.claims(HOUR);
        (claims["sub"], claims["name"]) = (json!(sub), json!(name));
        let token = issuer.sign(&claims).unwrap();
        let identity = json!({"issuer": "corp", "sub": sub, "name": name});

        let http = Http::new(&node.http_addr).token(&token);
        assert_eq!(http.get("/v1/whoami").await.json(200)["identity"], identity);
        assert_eq!(admin_caller(&node.admin_addr, &token).await.unwrap()["identity"], identity);
        let output = site.cluster.run_as(&token, &["user", "whoami"]).await;
        assert!(output.status.success() && both(&output).contains(&name), "{}", both(&output));

        let mut wire = Wire::open(&node.client_addr, &token).await.unwrap();
        wire.drain().await;
        let listed = site.run("connections ls").await;
        let connection = listed[0]["connections"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["addr"] == wire.from.as_str());
        let connection = connection.unwrap_or_else(|| panic!("no {} in {listed:#?}", wire.from));
        assert_eq!([&connection["user"], &connection["identity"]], [&json!("shop"), &identity]);

        let [by_command, by_http] =
            ["command", "http"].map(|way| format!("jobs.{way}{}", node.node_id));
        let file = site.cluster.path("jwt");
        std::fs::write(&file, &token).unwrap();
        let mut create =
            crate::support::command(&node.client_addr, &["channel", "create", &by_command]);
        let output = create.arg("--token-file").arg(file).output().await.unwrap();
        assert!(output.status.success(), "{}", both(&output));
        http.send("PUT", &format!("/v1/channels/{by_http}"), "").await.json(201);
        for channel in [by_command, by_http] {
            let change = format!("CreateChannel name={channel}");
            logged(&site.cluster, &["changed", "\"shop\"", &name, &change]).await;
        }
    }
}

#[tokio::test]
async fn a_cluster_refuses_jwts_until_its_upgrade_is_finished() {
    const OLD_PROTOCOL: &str = "protocol_version_max = 18\n";
    let issuer = Issuer::start().await.unwrap();
    let mut site = Site::start(2, &issuer.settings("ops"), OLD_PROTOCOL).await;
    let token = lasting_token(&issuer);
    site.assert_refuses(&token, "protocol version 19").await;

    let file = site.cluster.path("node.toml");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(OLD_PROTOCOL, ""))
        .unwrap();
    for node in &mut site.cluster.local.nodes {
        node.terminate().await.unwrap();
        node.restart().await.unwrap();
    }
    site.cluster.audit().await;
    site.assert_refuses(&token, "protocol version 19").await;
    site.run("cluster finish-upgrade --yes").await;
    site.cluster.audit().await;
    site.assert_accepts(&token, "ops").await;
}

#[tokio::test]
async fn a_quarantined_node_takes_no_jwt_for_root() {
    let (mut site, issuer) = Site::with_mock(1, "").await;
    let node = &mut site.cluster.local.nodes[0];
    node.terminate().await.unwrap();
    for slot in ["vote.a", "vote.b"] {
        std::fs::remove_file(node.data_dir.join(slot)).unwrap();
    }
    let ready = &node.ready;
    let mut command = Command::new(binary());
    command.args(["node", "--listen", &ready.client_addr, "--peer", &ready.peer_addr]);
    command.args(["--admin", &ready.admin_addr, "--http", &ready.http_addr]);
    command.args(&node.extra).arg("--data-dir").arg(&node.data_dir).kill_on_drop(true);
    let mut damaged = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(damaged.stdout.take().unwrap()).lines();
    let line = tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap().unwrap();
    assert!(line.contains("quarantined"), "{line}");

    let is_admitted = async |token: &str| {
        let metrics = Http::new(&ready.http_addr).token(token).get("/metrics").await;
        [metrics.status == 200, Admin::open(&ready.admin_addr, token).await.is_ok()]
    };
    assert_eq!(is_admitted(CLIENT_TOKEN).await, [true; 2]);
    for (token, what) in bad_tokens(&issuer).into_iter().chain([(lasting_token(&issuer), "good")]) {
        assert_eq!(is_admitted(&token).await, [false; 2], "{what}");
        assert!(Wire::open(&ready.client_addr, &token).await.is_err(), "{what}");
    }
}
