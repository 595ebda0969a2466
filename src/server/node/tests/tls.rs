//! Nodes that are out of service, under TLS.

use super::*;
use crate::support::tls::init_certificates;
use crate::transport::Network;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_node_reports_and_rejoins_over_tls() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    init_certificates(dir.path(), &["127.0.0.1".into()], 90).unwrap();
    let start = |config: Settings| {
        start(Settings {
            tls_cert_file: Some(path("node.pem")),
            tls_key_file: Some(path("node.key")),
            tls_ca_file: Some(path("ca.pem")),
            ..config
        })
    };
    let mut first = start(bootstrapping(&path("1")));
    let one = first.ready().await;
    let joining = |name| Settings { join: vec![one.peer.clone()], ..config(&path(name)) };
    let mut second = start(joining("2"));
    second.ready().await;
    let mut third = start(joining("3"));
    let damaged = third.ready().await.node;
    third.stop().await.unwrap();
    for slot in ["3/vote.a", "3/vote.b"] {
        let mut bytes = std::fs::read(path(slot)).unwrap();
        bytes[20] ^= 1;
        std::fs::write(path(slot), bytes).unwrap();
    }

    let mut third = start(joining("3"));
    let Ok(Announcement::Quarantined { admin_addr, .. }) = third.announcement().await else {
        panic!("it is damaged and does not say so");
    };
    let network = Network::with_ca_file(path("ca.pem")).unwrap();
    let encrypted = AdminClient::over(network, AdminOptions::new([&admin_addr]));
    assert!(encrypted.node_status().await.unwrap().state.starts_with("quarantined"));
    let plain = admin(&admin_addr).node_status().await.unwrap_err();
    assert!(plain.to_string().contains("only TLS"), "{plain}");
    third.stop().await.unwrap();

    let third = start(Settings { rejoin: Rejoin::Auto, ..joining("3") });
    let is_back = |said: &Announcement| matches!(said, Announcement::Ready { node_id, .. } if *node_id > damaged);
    let rejoined = async {
        while !third.announced.lock().iter().any(is_back) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, rejoined).await.unwrap();
    for node in [third, second, first] {
        node.stop().await.unwrap();
    }
}
