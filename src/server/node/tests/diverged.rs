//! A node that was down while another node's disk was reverted.

use super::*;

/// Starts a node for the first time. Returns it with the settings that keep its addresses.
async fn first_start(config: Settings) -> (Running, Settings) {
    let mut node = start(config.clone());
    let Ready { client, peer, admin, http, .. } = node.ready().await;
    (node, Settings { listen: client, peer, admin, http, rejoin: Rejoin::Auto, ..config })
}

async fn quarantine_reason(node: &Running) -> String {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        if let Some(Announcement::Quarantined { reason, .. }) = node.announced.lock().last() {
            return reason.clone();
        }
        assert!(tokio::time::Instant::now() < deadline, "the node is not quarantined");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_diverged_node_is_quarantined_and_stays_so_without_its_peers() {
    let dir = tempfile::tempdir().unwrap();
    let (first, one) = first_start(bootstrapping(&dir.path().join("1"))).await;
    let joining =
        |name: &str| Settings { join: vec![one.peer.clone()], ..config(&dir.path().join(name)) };
    let (second, two) = first_start(joining("2")).await;
    let (third, three) = first_start(joining("3")).await;
    second.stop().await.unwrap();
    first.stop().await.unwrap();
    let image = dir.path().join("image");
    let copied = std::process::Command::new("cp").arg("-a").args([&one.data_dir, &image]).status();
    assert!(copied.unwrap().success());
    let first = start(one.clone());
    assert_eq!(publish(&three.listen, "lost").await, 1);
    let index = admin(&three.admin).checkpoint().await.unwrap();
    admin(&three.admin).node_audit(index).await.unwrap();
    third.stop().await.unwrap();
    first.stop().await.unwrap();

    let mut first = start(Settings { data_dir: image, ..one });
    let second = start(two);
    assert_eq!(publish(&first.ready().await.client, "new").await, 1);
    let third = start(three.clone());
    let reason = quarantine_reason(&third).await;
    assert!(reason.contains("has diverged") && reason.contains("--into NEW --as-copy"), "{reason}");
    assert!(get(&three.http, "/readyz").await.starts_with("HTTP/1.1 503"));
    assert_eq!(publish(&first.ready().await.client, "more").await, 2);
    for node in [third, second, first] {
        node.stop().await.unwrap();
    }
    let third = start(three);
    assert_eq!(quarantine_reason(&third).await, reason);
    third.stop().await.unwrap();
}
