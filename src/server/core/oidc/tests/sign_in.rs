//! The node's part in the console's sign-in.

use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::join_all;
use serde_json::{Value, json};

use super::super::limits::SIGN_INS_MAX;
use super::super::{SignInCode, SignInToken};
use super::mock::{DISCOVERY, KEYS, Mock, Reply, Signer, TOKEN};
use super::{CONSOLE, Node, assert_refused, claims, file, file_setting};
use crate::types::{Code, Rejection};

fn answer_with(mock: &Mock, changes: Value) -> Reply {
    json!({"id_token": mock.signer.sign(&claims(mock, changes))}).into()
}

async fn finish(node: &Node) -> Result<SignInToken, Rejection> {
    let code = SignInCode { code: "a&b=c".into(), code_verifier: "v-1".into(), nonce: "n".into() };
    node.issuers.sign_in().unwrap().finish(&code).await
}

#[tokio::test]
async fn the_start_names_the_discovered_page_once_the_issuer_has_answered() {
    let mock = Mock::start().await;
    assert!(Node::start(&file(&mock.url, "")).await.issuers.sign_in().is_none());
    mock.reply(DISCOVERY, Reply::Text(503, String::new()));
    let node = Node::start(&file(&mock.url, CONSOLE)).await;
    let start = || node.issuers.sign_in().unwrap().start();
    assert_refused(start().await, Code::Overloaded, "the endpoints");

    mock.reply(DISCOVERY, mock.discovery());
    node.fetch().await;
    let wanted = json!({
        "issuer": "corp",
        "authorization_endpoint": format!("{}/authorize?tenant=1", mock.url),
        "client_id": "aqueduct",
        "redirect_url": "https://console.test",
        "scopes": ["openid", "profile", "email"],
    });
    assert_eq!(json!(start().await.unwrap()), wanted);

    let mut document = mock.discovery();
    document["authorization_endpoint"] = "javascript:alert(1)".into();
    mock.reply(DISCOVERY, document);
    assert!(node.fetch().await.unwrap().contains("`authorization_endpoint` is not usable"));
}

#[tokio::test]
async fn a_code_is_redeemed_with_its_verifier_and_the_clients_id() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, CONSOLE)).await;
    let given = claims(&mock, json!({"nonce": "n", "aud": ["aqueduct"]}));
    let token = mock.signer.sign(&given);
    mock.reply(TOKEN, json!({"id_token": token, "access_token": "unused"}));
    let signed_in = finish(&node).await.unwrap();
    assert_eq!(signed_in.id_token, token);
    assert_eq!(signed_in.expires_ms, given["exp"].as_u64().unwrap() * 1000);
    let request = mock.requests(TOKEN).remove(0);
    let form = "grant_type=authorization_code&code=a%26b%3Dc&code_verifier=v-1&\
                redirect_uri=https%3A%2F%2Fconsole.test&client_id=aqueduct";
    assert_eq!((request.body.as_str(), request.authorization), (form, None));
}

#[tokio::test]
async fn the_secret_goes_only_to_the_token_endpoint_and_the_bearer_token_only_to_the_keys() {
    let (mock, dir) = (Mock::start().await, tempfile::tempdir().unwrap());
    let bearer = file_setting(dir.path(), "bearer_file", "b");
    let secret = file_setting(dir.path(), "client_secret_file", "s:+\n");
    let more = format!("jwks_url = '{}{KEYS}'\n{bearer}{CONSOLE}{secret}", mock.url);
    let node = Node::start(&file(&mock.url, &more)).await;
    mock.reply(TOKEN, answer_with(&mock, json!({"nonce": "n"})));
    finish(&node).await.unwrap();
    let basic = format!("Basic {}", BASE64_STANDARD.encode("aqueduct:s%3A%2B"));
    let sent = [DISCOVERY, KEYS, TOKEN].map(|path| mock.requests(path).remove(0).authorization);
    assert_eq!(sent, [None, Some("Bearer b".into()), Some(basic)]);
    assert!(!mock.requests(TOKEN)[0].body.contains("client_id"));
}

#[tokio::test]
async fn a_wrong_answer_to_a_code_is_refused_with_its_cause() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, CONSOLE)).await;
    let with = |changes| answer_with(&mock, changes);
    let forged = Signer::new("first").sign(&claims(&mock, json!({"nonce": "n"})));
    let refusal = json!({"error": "invalid_grant", "error_description": forged}).to_string();
    for (reply, cause) in [
        (with(json!({})), "nonce"),
        (with(json!({"nonce": "m"})), "nonce"),
        (with(json!({"nonce": "n", "aud": "other"})), "`client_id`"),
        (with(json!({"nonce": "n", "aud": ["aqueduct", "other"]})), "`client_id`"),
        (with(json!({"nonce": "n", "groups": null})), "no rule"),
        (with(json!({"nonce": "n", "iss": "https://other.test"})), "claim `iss`"),
        (json!({"id_token": forged}).into(), "signature"),
        (Reply::Text(400, refusal), "'invalid_grant'"),
    ] {
        mock.reply(TOKEN, reply);
        assert_refused(finish(&node).await, Code::Unauthorized, cause);
    }
    for reply in [Reply::Redirect(KEYS), Reply::Text(500, "oops".into()), json!(forged).into()] {
        mock.reply(TOKEN, reply);
        assert_refused(finish(&node).await, Code::Overloaded, "without an ID token");
    }
}

#[tokio::test]
async fn a_sign_in_beyond_the_limit_is_refused_until_another_ends() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, CONSOLE)).await;
    mock.reply(TOKEN, Reply::Never);
    let one_more = async {
        mock.until_requested(TOKEN, SIGN_INS_MAX).await;
        finish(&node).await
    };
    tokio::select! {
        _ = join_all([(); SIGN_INS_MAX].map(|()| finish(&node))) => panic!("the mock has answered"),
        outcome = one_more => assert_refused(outcome, Code::Overloaded, "8 other sign-ins"),
    }
    mock.reply(TOKEN, answer_with(&mock, json!({"nonce": "n"})));
    finish(&node).await.unwrap();
}
