//! Tokens of issuers that others have written.

use std::process::Stdio;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::{Site, admin_caller};
use crate::http::client::Http;
use crate::real_clients::packages::{self, shell, source};
use crate::real_clients::tools;
use crate::support::SOON;

/// Starts a program that describes its issuer in one line. It ends with its input, when the child is dropped.
async fn start(command: &mut Command) -> (Child, Value) {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let line = tokio::time::timeout(SOON * 4, lines.next_line()).await.unwrap().unwrap();
    (child, serde_json::from_str(&line.expect("the issuer starts; its errors are above")).unwrap())
}

async fn person(site: &Site, token: &str) -> Value {
    let node = site.nodes().next().unwrap();
    admin_caller(&node.admin_addr, token).await.unwrap()["identity"]["name"].take()
}

#[tokio::test]
async fn an_id_token_of_oidc_provider_with_200_groups_works_at_every_port() {
    let Some((node, modules)) = tools::on_path("node").zip(tools::issuer_modules()) else { return };
    let groups = Vec::from_iter((1..=200).map(|number| format!("{number:036}")));
    let accounts = json!({
        "ada": {"email": "ada@example.com", "groups": groups},
        "bob": {"email": "ops@example.com"},
        "eve": {"email": "ops@example.com", "email_verified": false},
    });
    // The flow only reads this address.
    let options =
        json!({"modules": modules, "redirectUrls": ["http://127.0.0.1/"], "accounts": accounts});
    let mut command = Command::new(node);
    let (_provider, provider) =
        start(command.arg(source("tests/issuers/provider.mjs")).arg(options.to_string())).await;
    let (url, client, group) = (&provider["url"], &provider["clientId"], &groups[199]);
    let issuers = format!(
        "[[issuer]]\nname = 'corp'\nurl = {url}\naudiences = [{client}]\nname_claim = 'email'\nrules = [\n\
         {{ when = {{ groups = '{group}' }}, user = 'shop' }},\n\
         {{ when = {{ email = 'ops@example.com' }}, user = 'ops' }},\n]\n"
    );
    let site = Site::with_shop(2, &issuers, "").await;
    let http = Http::new(url.as_str().unwrap().trim_start_matches("http://"));
    let id_token = async |account: &str| {
        let answer = http.get(&format!("/id-token?account={account}")).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        String::from_utf8(answer.body.into()).unwrap()
    };

    let ada = id_token("ada").await;
    assert!(ada.len() > 10_000, "the token has {} bytes", ada.len());
    site.assert_accepts(&ada, "shop").await;
    assert_eq!(person(&site, &ada).await, "ada@example.com");
    site.assert_accepts(&id_token("bob").await, "ops").await;
    site.assert_refuses(&id_token("eve").await, "rule").await;
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn the_token_of_a_kubernetes_service_account_works_at_every_port() {
    let programs = ["python3", "etcd", "kube-apiserver", "openssl", "setpriv"];
    if programs.into_iter().any(|program| tools::on_path(program).is_none()) {
        return;
    }
    let mut command = Command::new("python3");
    let (_server, server) = start(command.arg("-B").arg(source("tests/chart/issuer.py"))).await;
    let account = "system:serviceaccount:shop:billing";
    let settings = ["url", "jwks_url", "ca_file", "bearer_file"]
        .map(|key| format!("{key} = {}\n", server[key]));
    let issuers = format!(
        "[[issuer]]\nname = 'kubernetes'\naudiences = ['aqueduct']\n{}\
         rules = [{{ when = {{ sub = '{account}' }}, user = 'shop' }}]\n",
        settings.concat()
    );
    let site = Site::with_shop(2, &issuers, "").await;
    let token = |name: &str| server["tokens"][name].as_str().unwrap();

    site.assert_accepts(token("billing"), "shop").await;
    assert_eq!(person(&site, token("billing")).await, account);
    site.assert_refuses(token("other_account"), "rule").await;
    site.assert_refuses(token("other_audience"), "audience").await;
}

#[test]
fn the_provider_passes_eslint() {
    let Some(installed) = packages::typescript() else { return };
    let script = r#"
        mkdir issuers && cp "$ROOT"/tests/issuers/provider.mjs issuers
        ../build/node_modules/.bin/eslint --config ../build/eslint.config.js issuers"#;
    shell(installed, &[], script);
}
