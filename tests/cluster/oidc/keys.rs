//! The issuer fails or changes its key, and its rules change.

use std::time::Instant;

use aqueduct::client::{Client, LaneChoice, Options};
use aqueduct::types::Event;

use super::issuer::{Key, Outage};
use super::{HOUR, Site, are_all, lasting_token};
use crate::access::connections::{Wire, name};
use crate::agent::process::until;
use crate::http::client::Http;
use crate::support::SOON;

/// A connection to each node.
async fn connections(site: &Site, token: &str) -> Vec<Wire> {
    let opening = site.nodes().map(|node| Wire::open(&node.client_addr, token));
    futures::future::try_join_all(opening).await.unwrap()
}

#[tokio::test]
async fn tokens_work_through_failovers_and_restarts_while_the_issuer_is_down_or_hangs() {
    let (mut site, issuer) = Site::with_mock(3, "").await;
    site.assert_accepts(&lasting_token(&issuer), "shop").await;
    for node in &site.cluster.local.nodes {
        let file = node.data_dir.join("oidc-keys.json");
        until("the keys are stored", async || file.exists(), |exists| *exists).await;
    }
    let options = Options::new(site.cluster.local.servers()).token(lasting_token(&issuer));
    let client = Client::connect(options).await.unwrap();
    let publisher = client.publisher(name("shop"), LaneChoice::Fresh).await.unwrap();

    for outage in [Outage::Down, Outage::Hanging] {
        issuer.set_outage(Some(outage));
        site.cluster.replace_leader().await;
        until("a node asks in vain", async || issuer.unanswered(), |count| *count > 0).await;
        // No node has seen this token, because each signature differs.
        site.assert_accepts(&lasting_token(&issuer), "shop").await;
        let event = Event::of_body("x");
        tokio::time::timeout(SOON, publisher.publish(&event)).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn status_names_a_missing_user_a_wrong_issuer_and_a_failed_reload() {
    let (site, issuer) = Site::with_mock(1, "").await;
    let good = issuer.settings("shop");
    let url = issuer.claims(HOUR)["iss"].as_str().unwrap().to_owned();
    for (file, cause) in [
        (issuer.settings("nobody"), "do not exist, such as 'nobody'"),
        (good.replace(&url, &format!("{url}/")), "`url` must equal exactly"),
        (good.replace("audiences", "audience"), "could not reload"),
    ] {
        std::fs::write(&site.oidc_file, file).unwrap();
        let names_it =
            |status: &serde_json::Value| status["setting_warnings"].to_string().contains(cause);
        site.cluster.until(cause, names_it).await;
    }
    std::fs::write(&site.oidc_file, good).unwrap();
    site.cluster
        .until("no warning", |status| status["setting_warnings"] == serde_json::json!([]))
        .await;
}

#[tokio::test]
async fn a_new_key_and_a_reloaded_rule_take_effect_and_close_the_old_connections() {
    let (site, issuer) = Site::with_mock(2, "").await;
    let old = lasting_token(&issuer);
    site.assert_accepts(&old, "shop").await;

    let wires = connections(&site, &old).await;
    std::fs::write(&site.oidc_file, issuer.settings("ops")).unwrap();
    for mut wire in wires {
        wire.closed().await;
    }
    site.assert_accepts(&old, "ops").await;

    let wires = connections(&site, &old).await;
    issuer.replace_key(Key::generate("second").unwrap());
    let new = lasting_token(&issuer);
    // Only a token with the new key makes a node fetch the keys before its ten minutes are over.
    let outcomes = async || site.outcomes(&new).await;
    until("the new key is known", outcomes, |outcomes| are_all(outcomes, "ops")).await;
    for mut wire in wires {
        wire.closed().await;
    }

    let (began, fetches) = (Instant::now(), issuer.fetches());
    let unknown = (0..50).map(|number| Key::generate(&format!("unknown-{number}")).unwrap());
    for token in unknown.map(|key| key.sign(&issuer.claims(HOUR)).unwrap()).chain([old]) {
        for node in site.nodes() {
            let answer = Http::new(&node.http_addr).token(&token).get("/v1/whoami").await;
            assert!(matches!(answer.status, 401 | 429), "{answer:?}");
        }
    }
    let allowed = site.nodes().count() as u64 * (1 + began.elapsed().as_secs() / 10);
    assert!(issuer.fetches() - fetches <= allowed, "{} fetches", issuer.fetches() - fetches);
}
