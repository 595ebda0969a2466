//! `/metrics`, and the reports that visit every channel and proxy.

mod differences;
mod prometheus;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use aqueduct::client::{AdminClient, AdminOptions, Client, Options, PublishOptions};
use aqueduct::unstable::types::{Name, limits};
use futures::{StreamExt, stream};
use rustix::process::Signal;
use serde_json::json;

use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, secured_cluster};

/// The values of one scrape, by metric and labels as they are written.
type Series = BTreeMap<String, f64>;

fn http(cluster: &Cluster, node: usize) -> Http {
    Http::new(&cluster.local.nodes[node].ready.http_addr).token(CLIENT_TOKEN)
}

/// Scrapes a node until `lack` finds nothing wrong.
async fn scrape_until(http: &Http, lack: impl Fn(&Series) -> Option<String>) -> Series {
    scrape_with_text_until(http, lack).await.0
}

async fn scrape_with_text_until(
    http: &Http,
    lack: impl Fn(&Series) -> Option<String>,
) -> (Series, String) {
    let deadline = Instant::now() + SOON;
    loop {
        let text = String::from_utf8(http.get("/metrics").await.body.to_vec()).unwrap();
        assert!(text.ends_with("\n# EOF\n"));
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let pairs = lines.map(|line| line.rsplit_once(' ').unwrap());
        let series = pairs.map(|(name, value)| (name.into(), value.parse().unwrap())).collect();
        let Some(lack) = lack(&series) else { return (series, text) };
        assert!(Instant::now() < deadline, "{lack}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until exactly these proxies have this many events pending, and so many are omitted.
async fn until_pending(http: &Http, wanted: &[(&str, &str, u64)], omitted: u64) -> Series {
    let line = |(channel, proxy, events): &(&str, &str, u64)| {
        (format!(r#"aqueduct_pending{{channel="{channel}",consumer="{proxy}"}}"#), *events as f64)
    };
    let mut wanted: Series = wanted.iter().map(line).collect();
    wanted.insert("aqueduct_metrics_proxies_omitted".into(), omitted as f64);
    scrape_until(http, |series| {
        let mut found = series.clone();
        found.retain(|name, _| name.starts_with("aqueduct_pending{") || wanted.contains_key(name));
        (found != wanted).then(|| format!("{found:#?} is not {wanted:#?}"))
    })
    .await
}

#[tokio::test]
async fn the_oldest_proxies_have_series_and_the_backlog_of_the_others_is_summed() {
    let cluster = secured_cluster(1, "metrics_proxies_max = 2\n").await;
    let http = http(&cluster, 0);
    cluster.lines(&["channel", "create", "fast", "--qos", "event_reliability=best_effort"]).await;
    for (channel, proxy) in
        [("default", "z"), ("fast", "y"), ("default", "b"), ("default", "a"), ("fast", "c")]
    {
        cluster.lines(&["proxy", "create", channel, proxy]).await;
    }
    cluster.lines(&["pub", "default", "--count", "3"]).await;
    cluster.lines(&["pub", "fast", "--count", "5"]).await;
    let (z, y, rest) = (("default", "z", 3), ("fast", "y", 5), ("fast", "(omitted)", 5));
    let series = until_pending(&http, &[z, y, ("default", "(omitted)", 6), rest], 3).await;
    assert_eq!(series["aqueduct_metrics_proxies_max"], 2.0);
    assert_eq!(series.keys().filter(|name| name.starts_with("aqueduct_offered_total")).count(), 2);

    // A seek gives a proxy a new id, and leaves it its place.
    cluster.lines(&["proxy", "seek", "default", "z", "--from", "new", "--yes"]).await;
    cluster.lines(&["proxy", "seek", "fast", "y", "--from", "new", "--yes"]).await;
    let (z, y) = (("default", "z", 0), ("fast", "y", 0));
    until_pending(&http, &[z, y, ("default", "(omitted)", 6), rest], 3).await;

    assert_eq!(http.send("DELETE", "/v1/channels/default/proxies/z", "").await.status, 200);
    let b = ("default", "b", 3);
    until_pending(&http, &[b, y, ("default", "(omitted)", 3), rest], 2).await;

    let settings = std::fs::read_to_string(cluster.path("node.toml")).unwrap();
    for (max, wanted, omitted) in [
        ("4", &[("default", "a", 3), b, ("fast", "c", 5), y][..], 0),
        ("0", &[("default", "(omitted)", 6), rest], 4),
    ] {
        let changed = settings.replace("max = 2", &format!("max = {max}"));
        std::fs::write(cluster.path("node.toml"), changed).unwrap();
        cluster.local.nodes[0].signal(Signal::HUP).unwrap();
        until_pending(&http, wanted, omitted).await;
    }
}

/// More proxies and lanes than one page has, and answers of several pieces.
#[tokio::test]
async fn long_reports_are_whole_on_the_leader_and_through_a_follower() {
    let cluster = secured_cluster(2, "").await;
    let nodes = [http(&cluster, 0), http(&cluster, 1)];
    let options = AdminOptions::new(cluster.local.servers());
    let admin = &AdminClient::new(AdminOptions { token: CLIENT_TOKEN.into(), ..options });
    for channel in ["b", "a"] {
        cluster.lines(&["channel", "create", channel]).await;
        let creations = stream::iter(0..600).map(|proxy| async move {
            let spec = serde_json::from_value(json!({"name": format!("p{proxy:03}")})).unwrap();
            admin.create_proxy(&Name::new(channel).unwrap(), &spec).await.unwrap()
        });
        creations.buffer_unordered(limits::ADMIN_REQUESTS_MAX).count().await;
    }
    let options = Options { token: CLIENT_TOKEN.into(), ..Options::new(cluster.local.servers()) };
    let client = Client::connect(options).await.unwrap();
    let open = |_| client.publisher(Name::default_channel(), PublishOptions::default());
    let lanes = stream::iter(0..1100).map(open).buffer_unordered(32).map(Result::unwrap);
    let _lanes: Vec<_> = lanes.collect().await;
    for (channel, proxy) in [("a", "p007"), ("b", "p599")] {
        cluster.lines(&["pub", channel, "event"]).await;
        cluster.lines(&["pull", channel, "--name", proxy, "--ack", "manual"]).await;
    }
    for node in &nodes {
        let status = node.get("/v1/status").await.json(200);
        let channels = status["channels"].as_array().unwrap();
        let proxies = channels.iter().flat_map(|channel| channel["proxies"].as_array().unwrap());
        assert_eq!(proxies.clone().filter(|proxy| proxy["pending"] == 1).count(), 1200);
        let busy = proxies.enumerate().filter(|(_, proxy)| proxy["in_flight"] == 1);
        assert_eq!(busy.map(|(at, _)| at).collect::<Vec<_>>(), [7, 1199]);
        let lanes = node.get("/v1/channels/default/lanes").await.json(200);
        assert_eq!([&lanes["shared_lanes"], &lanes["clients"]], [1100, 1100]);
        scrape_until(node, |series| {
            let pending = series.iter().filter(|(name, _)| name.starts_with("aqueduct_pending{"));
            let sum: f64 = pending.map(|(_, events)| events).sum();
            (sum != 1200.0).then(|| format!("{sum} events are pending"))
        })
        .await;
    }
}
