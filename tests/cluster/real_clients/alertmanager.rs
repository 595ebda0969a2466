//! A real Alertmanager delivers an alert into a channel, with a user's token.

use std::path::Path;
use std::process::Stdio;

use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use super::tools;
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, secured_cluster};

/// The receiver of `docs/guides/incoming-webhooks.md`, pointed at the cluster.
fn receivers(cluster: &Cluster) -> String {
    let guide = include_str!("../../../docs/guides/incoming-webhooks.md");
    let block = guide.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let (address, token_file) = ("127.0.0.1:7403", "/etc/alertmanager/aqueduct.token");
    assert!(block.contains(address) && block.contains(token_file), "{block}");
    block
        .replace(address, &cluster.local.nodes[0].ready.http_addr)
        .replace(token_file, cluster.path("alertmanager.token").to_str().unwrap())
}

/// Starts Alertmanager on a free port of loopback, without clustering. Returns its address too.
async fn start(program: &Path, cluster: &Cluster) -> (Child, String) {
    let config = cluster.path("alertmanager.yml");
    let route = "route:\n  receiver: aqueduct\n  group_wait: 0s\n";
    std::fs::write(&config, route.to_string() + &receivers(cluster)).unwrap();
    let mut command = Command::new(program);
    command.arg("--config.file").arg(config).arg("--storage.path").arg(cluster.path("alerts"));
    command.args(["--web.listen-address=127.0.0.1:0", "--cluster.listen-address="]);
    command.args(["--web.external-url=http://127.0.0.1", "--log.format=json"]);
    let mut child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let mut log = String::new();
    while let Some(line) = tokio::time::timeout(SOON, lines.next_line()).await.unwrap().unwrap() {
        let entry: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
        if let (Some("Listening on"), Some(address)) =
            (entry["msg"].as_str(), entry["address"].as_str())
        {
            tokio::spawn(async move {
                while let Ok(Some(line)) = lines.next_line().await {
                    eprintln!("{line}");
                }
            });
            return (child, address.into());
        }
        log += &format!("{line}\n");
    }
    panic!("Alertmanager has ended:\n{log}")
}

#[tokio::test]
async fn an_alert_becomes_an_event() {
    let Some(program) = tools::on_path("prometheus-alertmanager") else { return };
    let cluster = secured_cluster(1, "").await;
    let root = Http::new(&cluster.local.nodes[0].ready.http_addr).token(CLIENT_TOKEN);
    root.json("PUT", "/v1/channels/alerts", json!({})).await.json(201);
    let pager = "/v1/channels/alerts/proxies/pager";
    let filter = "data.commonLabels.severity = 'critical'";
    root.json("PUT", pager, json!({ "filter": filter })).await.json(201);
    let token = cluster.add_user("alertmanager", &["--publish", "alerts"]).await;
    std::fs::write(cluster.path("alertmanager.token"), token + "\n").unwrap();

    let (_alertmanager, address) = start(&program, &cluster).await;
    let labels = json!({ "alertname": "DiskFull", "severity": "critical" });
    let fired =
        Http::new(address).json("POST", "/api/v2/alerts", json!([{ "labels": labels }])).await;
    assert_eq!(fired.status, 200, "{fired:?}");

    let pulled = root.json("POST", &format!("{pager}/pull"), json!({ "wait_ms": 60_000 })).await;
    let pulled = pulled.json(200);
    let data = &pulled["deliveries"][0]["event"]["data"];
    assert_eq!(
        (&data["status"], &data["alerts"][0]["labels"]),
        (&json!("firing"), &labels),
        "{pulled:#}"
    );
}
