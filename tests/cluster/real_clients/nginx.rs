//! A real nginx stands before the nodes, with the configuration of `docs/operate/load-balancer.md`.

use std::path::Path;
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use rustix::process::Signal;
use tokio::net::TcpListener;
use tokio::process::{Child, Command};

use super::tools;
use crate::http::client::Http;
use crate::support::{Cluster, SOON, cluster};

const GUIDE: &str = include_str!("../../../docs/operate/load-balancer.md");
const EVENTS: &str = "/v1/channels/default/events";

/// The documented configuration, with the lines of a node repeated for each.
pub fn configuration(guide: &str, balancer: &str, cluster: &Cluster, address: &str) -> String {
    let (_, block) = guide.split_once(&format!("```{balancer}\n")).unwrap();
    let mut lines = Vec::new();
    for line in block.lines().take_while(|line| *line != "```") {
        if line.contains("127.0.0.1:7403") {
            let of_node =
                |node: &String| line.replace("127.0.0.1:7403", node).replace("node1", node);
            lines.extend(cluster.local.http_addrs().iter().map(of_node));
        } else {
            lines.push(line.replace("127.0.0.1:8080", address));
        }
    }
    lines.join("\n").replace("/var/log/nginx/", "") + "\n"
}

/// Starts nginx with this content of its `http` block.
pub fn start(program: &Path, cluster: &Cluster, block: &str) -> Child {
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|kind| format!("{kind}_temp_path {kind};")).concat();
    let main = "daemon off; master_process off; pid nginx.pid; events {}";
    let config = format!("{main} http {{ access_log off; {temporary} {block} }}");
    std::fs::write(cluster.path("nginx.conf"), config).unwrap();
    let mut command = Command::new(program);
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(cluster.path(""));
    command.kill_on_drop(true).spawn().unwrap()
}

pub async fn until_listening(address: &str) {
    let deadline = Instant::now() + SOON;
    while Http::new(address).try_send("GET", "/readyz", "").await.is_err() {
        assert!(Instant::now() < deadline, "nothing listens at {address}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_page_publishes_and_streams_through_nginx() {
    let Some(program) = tools::on_path("nginx") else { return };
    let cluster = cluster(1, &[]).await;
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let block = configuration(GUIDE, "nginx", &cluster, &address);
    let _nginx = start(&program, &cluster, &block);
    let page = Http::new(&address).header("origin", &format!("http://{address}"));
    until_listening(&address).await;

    let reader = page.header("accept", "text/event-stream");
    let mut stream = reader.open("GET", EVENTS, "").await.unwrap().into_body();
    let large = vec![b'x'; 1 << 19];
    page.send("POST", &format!("{EVENTS}?access_token=s3cret"), large).await.json(200);
    let mut text = Vec::new();
    let is_first_id = |line: &str| line.starts_with("id: ") && line.ends_with("-1");
    let deadline = tokio::time::Instant::now() + SOON;
    while !String::from_utf8_lossy(&text).lines().any(is_first_id) {
        let frame = tokio::time::timeout_at(deadline, stream.frame()).await;
        let frame = frame.unwrap().unwrap().unwrap();
        text.extend(frame.into_data().unwrap());
    }
    page.get("/v1/status").await.json(200);
    let log = std::fs::read_to_string(cluster.path("aqueduct.log")).unwrap();
    assert!(log.contains("POST /v1/channels") && !log.contains("s3cret"), "{log}");
}

#[tokio::test]
async fn nginx_stops_sending_requests_to_a_hung_node() {
    let Some(program) = tools::on_path("nginx") else { return };
    let mut cluster = cluster(3, &[]).await;
    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let block = configuration(GUIDE, "nginx", &cluster, &address);
    let _nginx = start(&program, &cluster, &block);
    until_listening(&address).await;
    let leader = cluster.leader().await;
    cluster.local.node(leader).unwrap().signal(Signal::STOP).unwrap();

    // The client gives up before nginx does, so without probes every third request would hang.
    let http = Http::new(&address);
    let deadline = Instant::now() + SOON;
    let mut accepted_in_a_row = 0;
    while accepted_in_a_row < 30 {
        assert!(Instant::now() < deadline, "the hung node still gets requests");
        match tokio::time::timeout(Duration::from_secs(1), http.send("POST", EVENTS, "x")).await {
            Ok(answer) if answer.status == 200 => accepted_in_a_row += 1,
            _ => accepted_in_a_row = 0,
        }
    }
}
