//! Keys change, the issuer fails, and the node restarts or reloads.

use std::time::Instant;

use futures::future::join_all;
use serde_json::json;

use super::super::fetch::Discovery;
use super::super::limits::{ANSWER_BYTES_MAX, KEYS_AGE_MAX, KEYS_MAX, REQUEST_TIME_MAX};
use super::super::stored;
use super::mock::{DISCOVERY, KEYS, Mock, Reply, Signer, encode};
use super::{Node, SOON, assert_refused, claims, file, file_setting, parsed, valid_token};
use crate::support::metrics::Sample;
use crate::types::Code;

fn down() -> Reply {
    Reply::Text(503, String::new())
}

/// A stopped node that has stored the mock's keys.
async fn directory_with_keys(mock: &Mock) -> tempfile::TempDir {
    let (node, began) = (Node::start(&file(&mock.url, "")).await, Instant::now());
    while !node.dir.path().join(stored::FILE).exists() {
        assert!(began.elapsed() < SOON, "the keys are not stored");
        tokio::task::yield_now().await;
    }
    node.stop().await
}

#[tokio::test]
async fn a_new_key_works_at_once_and_a_withdrawn_one_ends_the_trust() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, "")).await;
    let (old_token, second) = (valid_token(&mock), Signer::new("second"));
    let old = node.verify(&old_token).await.unwrap();
    mock.publish(&[mock.signer.jwk(), second.jwk()]);
    let new = node.verify(&second.sign(&claims(&mock, json!({})))).await.unwrap();
    assert_eq!(node.issuers.check_trust(&old), Ok(()));

    mock.publish(&[second.jwk()]);
    node.fetch().await;
    assert_refused(node.issuers.check_trust(&old), Code::Unauthorized, "withdrawn");
    assert_eq!(node.issuers.check_trust(&new), Ok(()));
    node.change(|state| state.asked_at = None);
    assert_refused(
        node.verify(&old_token).await,
        Code::Unauthorized,
        "not publish the key 'first'",
    );

    mock.publish(&[Signer::new("second").jwk()]);
    node.fetch().await;
    assert_refused(node.issuers.check_trust(&new), Code::Unauthorized, "withdrawn");
}

#[tokio::test]
async fn a_thousand_unknown_keys_cause_one_fetch_and_only_its_cause_is_refused_for_good() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, "")).await;
    let claims = encode(claims(&mock, json!({})).to_string());
    let header = |kid: usize| encode(json!({"alg": "ES256", "kid": kid.to_string()}).to_string());
    let tokens: Vec<_> = (0..1000).map(|kid| format!("{}.{claims}.", header(kid))).collect();
    assert_refused(node.verify(&tokens[0]).await, Code::Unauthorized, "does not publish");
    for outcome in join_all(tokens[1..].iter().map(|token| node.verify(token))).await {
        assert_refused(outcome, Code::Overloaded, "does not have the key");
    }
    assert_eq!(mock.requests(KEYS).len(), 2);
}

#[tokio::test]
async fn tokens_that_arrive_together_with_a_new_key_share_one_fetch() {
    let mock = Mock::start().await;
    let (node, second) = (Node::start(&file(&mock.url, "")).await, Signer::new("second"));
    mock.publish(&[second.jwk()]);
    let token = second.sign(&claims(&mock, json!({})));
    assert!(join_all([(); 8].map(|()| node.verify(&token))).await.iter().all(Result::is_ok));
    assert_eq!(mock.requests(KEYS).len(), 2);
}

#[tokio::test]
async fn a_wrong_answer_fails_the_fetch_with_its_cause_and_the_old_keys_stay() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, "")).await;
    let discovery = |field: &str, value: Option<&str>| {
        let mut document = mock.discovery();
        document[field] = json!(value);
        Reply::from(document)
    };
    let text = |text: &str| Reply::Text(200, text.into());
    mock.reply("/moved", json!({"keys": []}));
    for (path, reply, cause) in [
        (DISCOVERY, down(), "503"),
        (DISCOVERY, Reply::Redirect("/moved"), "redirects are not followed"),
        (DISCOVERY, text("<html>"), "not the expected JSON"),
        (DISCOVERY, discovery("issuer", Some("https://other.test")), "'https://other.test'"),
        (DISCOVERY, discovery("jwks_uri", None), "no `jwks_uri`"),
        (DISCOVERY, discovery("jwks_uri", Some("file:///keys")), "`jwks_uri` is not usable"),
        (KEYS, Reply::Redirect("/moved"), "redirects are not followed"),
        (KEYS, text(&" ".repeat(ANSWER_BYTES_MAX + 1)), "larger than"),
        (KEYS, text(""), "not the expected JSON"),
        (KEYS, text("{}"), "missing field `keys`"),
        (KEYS, json!({"keys": []}).into(), "no key for RS256 or ES256"),
        (KEYS, json!({"keys": vec![0; KEYS_MAX + 1]}).into(), "more than 256 keys"),
    ] {
        mock.reply(DISCOVERY, mock.discovery());
        mock.reply(path, reply);
        let failure = node.fetch().await.unwrap_or_default();
        assert!(failure.contains(cause) && failure.contains(path), "{cause}: {failure}");
        node.verify(&valid_token(&mock)).await.unwrap();
    }
    assert!(mock.requests("/moved").is_empty());
    let unknown = Signer::new("second").sign(&claims(&mock, json!({})));
    assert_refused(node.verify(&unknown).await, Code::Overloaded, "its last fetch has failed");
}

#[test]
fn an_issuer_with_https_cannot_name_a_plain_address() {
    let settings = parsed(&file("https://issuer.test", ""));
    let document = json!({"issuer": "https://issuer.test", "jwks_uri": "http://localhost/keys"});
    let discovery: Discovery = serde_json::from_value(document).unwrap();
    let refusal = discovery.urls(&settings.issuers[0]).err();
    assert_eq!(refusal.as_deref(), Some("its `jwks_uri` is not HTTPS"));
}

#[tokio::test]
async fn a_node_that_restarts_while_the_issuer_hangs_uses_its_stored_keys() {
    let mock = Mock::start().await;
    let dir = directory_with_keys(&mock).await;
    mock.reply(DISCOVERY, Reply::Never);
    let node = Node::start_in(dir, &file(&mock.url, ""));
    node.verify(&valid_token(&mock)).await.unwrap();
    let unknown = Signer::new("second").sign(&claims(&mock, json!({})));
    assert_refused(node.verify(&unknown).await, Code::Overloaded, "does not have the key");
    let failure = node.until_fetched().await.unwrap();
    assert!(failure.ends_with(&format!("no answer within {REQUEST_TIME_MAX:?}")), "{failure}");
}

#[tokio::test]
async fn stored_keys_are_ignored_if_they_are_damaged_or_from_another_source() {
    let mock = Mock::start().await;
    let (damaged, intact) = (directory_with_keys(&mock).await, directory_with_keys(&mock).await);
    std::fs::write(damaged.path().join(stored::FILE), "[{").unwrap();
    mock.reply(DISCOVERY, down());
    let elsewhere = format!("jwks_url = '{}/elsewhere'", mock.url);
    for (dir, more) in [(damaged, ""), (intact, elsewhere.as_str())] {
        let node = Node::start_in(dir, &file(&mock.url, more));
        assert!(node.until_fetched().await.is_some());
        assert_refused(node.verify(&valid_token(&mock)).await, Code::Overloaded, "has failed");
    }
}

#[tokio::test]
async fn keys_serve_for_a_day_and_the_metric_shows_their_age() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, "")).await;
    let age = |by_s: u64| node.change(|state| state.published.as_mut().unwrap().fetched_s -= by_s);
    mock.reply(DISCOVERY, down());
    age(KEYS_AGE_MAX.as_secs() - 400);
    let verified = node.verify(&valid_token(&mock)).await.unwrap();
    let mut sample = Sample::default();
    node.issuers.metrics(&mut sample);
    let text = sample.into_text();
    assert!(text.contains("aqueduct_oidc_keys_age_seconds{issuer=\"corp\"} 860"), "{text}");

    age(400);
    assert_refused(node.issuers.check_trust(&verified), Code::Overloaded, "current keys");
    assert_refused(node.verify(&valid_token(&mock)).await, Code::Overloaded, "has failed");
    mock.reply(DISCOVERY, mock.discovery());
    node.fetch().await;
    assert_eq!(node.issuers.check_trust(&verified), Ok(()));
}

#[tokio::test]
async fn changed_settings_end_the_trust_in_that_issuer_only_and_need_no_fetch() {
    let (mock, other) = (Mock::start().await, Mock::start().await);
    let corp = file(&mock.url, "");
    let node = Node::start(&corp).await;
    let verified = node.verify(&valid_token(&mock)).await.unwrap();
    mock.reply(DISCOVERY, down());

    node.issuers.set(parsed(&format!("{corp}\n{}", file(&other.url, "").replace("corp", "other"))));
    assert_eq!(node.issuers.check_trust(&verified), Ok(()));
    assert_eq!(node.verify(&valid_token(&other)).await.unwrap().identity.issuer, "other");
    let crossed = other.signer.sign(&claims(&mock, json!({})));
    assert_refused(node.verify(&crossed).await, Code::Unauthorized, "signature");

    node.issuers.set(parsed(&corp.replace("user = 'ops'", "user = 'shop'")));
    assert_refused(node.issuers.check_trust(&verified), Code::Unauthorized, "have changed");
    assert_eq!(node.verify(&valid_token(&mock)).await.unwrap().user.as_str(), "shop");
    assert_refused(node.verify(&valid_token(&other)).await, Code::Unauthorized, "does not trust");
}

#[tokio::test]
async fn jwks_url_replaces_discovery_and_gets_the_current_bearer_token() {
    let (mock, dir) = (Mock::start().await, tempfile::tempdir().unwrap());
    let bearer = |text| file_setting(dir.path(), "bearer_file", text);
    let more = format!("jwks_url = '{}{KEYS}'\n{}", mock.url, bearer("one\n"));
    let node = Node::start(&file(&mock.url, &more)).await;
    bearer("\u{feff}two\r\n");
    assert_eq!(node.fetch().await, None);
    let sent: Vec<_> = mock.requests(KEYS).into_iter().flat_map(|it| it.authorization).collect();
    assert_eq!(sent, ["Bearer one", "Bearer two"]);
    assert!(mock.requests(DISCOVERY).is_empty());
}
