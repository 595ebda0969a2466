//! The alert rules and the dashboard in `deploy/monitoring/`, against `promtool` and a real node.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use aqueduct::client::{AdminClient, AdminOptions};
use serde_json::{Value, json};

use super::{http, scrape_with_text_until};
use crate::agent::process::{AGENT, Agent};
use crate::real_clients::tools;
use crate::reference::{metrics_table, page};
use crate::support::{both, tls_cluster};

const ALERTS: &str = include_str!("../../../deploy/monitoring/alerts.yml");
const CASES: &str = include_str!("../../../deploy/monitoring/alerts.test.yml");
const DASHBOARD: &str = include_str!("../../../deploy/monitoring/dashboard.json");
const MANUAL: &str = concat!(
    include_str!("../../../docs/operate/alerts.md"),
    include_str!("../../../docs/operate/monitoring.md"),
    include_str!("../../../docs/reference/monitoring.md"),
);

/// The words of `text` that begin with `prefix` and are whole: `aqueduct_system_…` is not.
fn words<'a>(text: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let all = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    all.filter(|word| word.starts_with(prefix) && *word != prefix && !word.ends_with('_')).collect()
}

#[test]
fn promtool_takes_the_rules_their_cases_and_the_dashboards_queries() {
    let Some(promtool) = tools::on_path("promtool") else { return };
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.flat_map(|panel| panel["targets"].as_array()).flatten();
    let rule = |(at, target): (usize, &Value)| {
        let query = target["expr"].as_str().unwrap().replace("$__rate_interval", "1m");
        json!({"record": format!("query{at}"), "expr": query})
    };
    let rules: Vec<_> = targets.enumerate().map(rule).collect();
    assert!(rules.len() > 20);
    let queries = tempfile::NamedTempFile::new().unwrap();
    let groups = json!({"groups": [{"name": "dashboard", "rules": rules}]});
    std::fs::write(&queries, groups.to_string()).unwrap();
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/monitoring");
    for arguments in [
        ["check", "rules", "alerts.yml"],
        ["check", "rules", queries.path().to_str().unwrap()],
        ["test", "rules", "alerts.test.yml"],
    ] {
        let output = Command::new(&promtool).args(arguments).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", both(&output));
    }
}

#[test]
fn each_alert_has_a_case_and_a_runbook() {
    let alerts = words(ALERTS, "Aqueduct");
    assert!(alerts.len() > 20);
    assert_eq!(words(CASES, "Aqueduct"), alerts);
    assert_eq!(words(MANUAL, "Aqueduct"), alerts);
    for alert in alerts {
        let link = format!("runbook: docs/operate/alerts.md#{}\n", alert.to_lowercase());
        assert!(ALERTS.contains(&link), "{alert} does not name its runbook");
    }
}

#[tokio::test]
async fn a_node_has_every_metric_that_is_named_and_the_reference_lists_all() {
    // The other end of the bridge, the webhook and the issuer, which never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (addr, failing) = (silent.local_addr().unwrap().to_string(), "data.n / 0 = 1");
    let issuers = tempfile::NamedTempFile::new().unwrap();
    let issuer = format!("[[issuer]]\nname = 'corp'\nurl = 'http://{addr}'\naudiences = ['a']\n");
    std::fs::write(&issuers, issuer).unwrap();
    let settings = format!(
        "tls_mode = 'optional'\nwebhook_allow = ['127.0.0.1']\n\
         udp = '127.0.0.1:0'\nudp_allow = '127.0.0.1'\noidc_file = {:?}\n",
        issuers.path()
    );
    let cluster = tls_cluster(1, &settings).await;
    for command in [
        &["proxy", "create", "default", "filtered", "--filter", failing][..],
        &["proxy", "create", "default", "hook", "--webhook", &format!("http://{addr}/")],
        &["proxy", "create", "default", "work"],
        &["bridge", "add", "hub", "--to", &addr, "--export", "default"],
        &["pub", "default", r#"{"n": 1}"#, "--lane", "till"],
        &["channel", "create", "ticks"],
        &["channel", "create", "prices", "--qos", "retention=1h"],
        &["user", "add", "shop", "--expires-in", "90d"],
        &["quota", "set", "ticks", "--channels", "ticks", "--max-bytes", "1GiB"],
        &["proxy", "create", "ticks", "idle"],
        &["qos", "set", "ticks", "index_keys=true"],
        &["cron", "set", "ticks", "tick", "@every 1s", "--no-overlap"],
    ] {
        cluster.lines(command).await;
    }
    let pulled = cluster.lines(&["pull", "default", "--name", "work", "--ack", "manual"]).await;
    let token = pulled[0]["token"].as_str().unwrap();
    cluster.lines(&["nack", "default", "work", token, "--give-up", "a test"]).await;
    let _subscriber = cluster.spawn(&["sub", "default", "--from", "all", "--filter", failing]);
    let _consumer = cluster.spawn(&["sub", "default", "--name", "filtered", "--ack", "auto"]);
    let _archiver = cluster.spawn(&["archive", "run", cluster.path("archive").to_str().unwrap()]);
    let http = http(&cluster, 0);
    http.get("/v1/node").await.json(200);
    let member = cluster
        .lines(&["clusters", "add", "eu", "--publish", "*", "--consume", "*"])
        .await
        .remove(0);
    let token = member["token"].as_str().unwrap().into();
    let member =
        AdminClient::new(AdminOptions { token, ..AdminOptions::new(cluster.local.servers()) });
    member.report_cluster(&crate::member_clusters::report(8)).await.unwrap();
    let _host = Agent::start(cluster.command(&AGENT), "--name web1 --pool web").await;
    let _balancer = Agent::start(cluster.command(&AGENT), "--no-report --pool web").await;

    // Some metrics appear late, so the test waits for all that the page lists.
    let file = "docs/reference/metrics.md";
    let is_complete = cfg!(target_os = "linux");
    let listed = if is_complete && !page::is_renewing() { page::read(file) } else { String::new() };
    let mut named: BTreeSet<_> = [ALERTS, DASHBOARD, MANUAL, listed.as_str()]
        .into_iter()
        .flat_map(|text| words(text, "aqueduct_"))
        .collect();
    assert!(named.len() > 50);
    if !is_complete {
        named.remove("aqueduct_datagrams_kernel_dropped_total");
    }
    let (_, scrape) = scrape_with_text_until(&http, |series| {
        let names = series.keys().map(|name| name.split('{').next().unwrap());
        // The manual names a histogram without the suffixes of its series.
        let found = names.flat_map(|name| [name, name.trim_end_matches("_bucket")]).collect();
        let missing: Vec<_> = named.difference(&found).collect();
        (!missing.is_empty()).then(|| {
            format!("the node has no {missing:?}; if that is intended, {}", page::HOW_TO_RENEW)
        })
    })
    .await;
    // The series that keep two alerts quiet.
    let has = |name: &str, channel: &str| {
        scrape.contains(&format!("aqueduct_{name}{{channel=\"{channel}\"}} 1"))
    };
    let needs_none = ["default", "default.dead", "prices"].map(|of| has("needs_no_proxy", of));
    assert_eq!(needs_none, [false, true, true]);
    assert!(has("dead_letters_kept_until_acked", "default.dead"));
    if is_complete {
        page::check(file, &metrics_table(&scrape));
    }
}
