//! `webhook_allow`, certificates and the owner's rights.

use aqueduct::unstable::tls::init_certificates;
use rustix::process::Signal;

use super::receiver::Receiver;
use super::{acked, answered, create, in_state, publish};
use crate::support::{Cluster, both, secured_cluster};

/// Replaces the settings of webhooks, and sends SIGHUP.
fn reload(cluster: &Cluster, settings: &str) {
    let path = cluster.path("node.toml");
    let old = std::fs::read_to_string(&path).unwrap();
    let kept: Vec<&str> = old.lines().filter(|line| !line.starts_with("webhook_")).collect();
    std::fs::write(path, format!("{}\n{settings}\n", kept.join("\n"))).unwrap();
    cluster.local.nodes[0].signal(Signal::HUP).unwrap();
}

#[tokio::test]
async fn only_a_listed_port_is_called_and_a_reload_applies_at_once() {
    let (listed, other) = (Receiver::accepting().await, Receiver::accepting().await);
    let allow = |receiver: &Receiver| format!("webhook_allow = ['127.0.0.1:{}']", receiver.port);
    let cluster = secured_cluster(1, &allow(&listed)).await;
    let refused = cluster.run(&["proxy", "create", "default", "no", "--webhook", &other.url]).await;
    assert_eq!(refused.status.code(), Some(3));
    assert!(both(&refused).contains("webhook_allow"), "{}", both(&refused));

    let by_name = listed.url.replace("127.0.0.1", "localhost");
    create(&cluster, "hook", &by_name, &["--max-deliveries", "1"]).await;
    publish(&cluster, 1).await;
    acked(&cluster, "hook", 1).await;
    reload(&cluster, &allow(&other));
    let blocked = in_state(&cluster, "hook", "blocked").await;
    assert!(blocked["webhook"]["reason"].to_string().contains("webhook_allow"), "{blocked:#}");
    publish(&cluster, 1).await;
    assert_eq!(listed.posts().len(), 1);
    reload(&cluster, &allow(&listed));
    acked(&cluster, "hook", 2).await;
    assert!(other.posts().is_empty());
}

#[tokio::test]
async fn https_needs_a_trusted_certificate_for_the_host() {
    const ALLOW: &str = "webhook_allow = ['127.0.0.1']";
    let cluster = secured_cluster(1, ALLOW).await;
    let certs = cluster.path("receiver");
    init_certificates(&certs, &["127.0.0.1".into()], 1).unwrap();
    let receiver = Receiver::with_tls(&certs).await;
    init_certificates(&certs, &["shop.test".into()], 1).unwrap();
    let misnamed = Receiver::with_tls(&certs).await;
    create(&cluster, "hook", &receiver.url, &[]).await;
    create(&cluster, "misnamed", &misnamed.url, &[]).await;
    publish(&cluster, 1).await;
    answered(&cluster, "hook", "add its CA to webhook_ca_file").await;
    reload(&cluster, &format!("{ALLOW}\nwebhook_ca_file = {:?}", certs.join("ca.pem")));
    acked(&cluster, "hook", 1).await;
    answered(&cluster, "misnamed", "is not valid for 127.0.0.1").await;
    assert!(misnamed.posts().is_empty());
}

#[tokio::test]
async fn nothing_is_posted_while_the_owner_may_not_consume() {
    let cluster = secured_cluster(1, "webhook_allow = ['127.0.0.1']").await;
    let (receiver, witness) = (Receiver::accepting().await, Receiver::accepting().await);
    let token = cluster.add_user("ann", &["--consume", "default", "--manage", "default"]).await;
    let words = ["proxy", "create", "default", "hook", "--webhook", &receiver.url];
    assert!(cluster.run_as(&token, &words).await.status.success());
    publish(&cluster, 1).await;
    acked(&cluster, "hook", 1).await;

    cluster.lines(&["user", "rm", "ann"]).await;
    in_state(&cluster, "hook", "blocked").await;
    // The webhook does not pass to a new user of that name.
    cluster.add_user("ann", &["--consume", "default"]).await;
    // Once a later webhook runs, the leader has seen the removal.
    create(&cluster, "witness", &witness.url, &["--from", "all"]).await;
    acked(&cluster, "witness", 1).await;
    publish(&cluster, 1).await;
    acked(&cluster, "witness", 2).await;
    in_state(&cluster, "hook", "blocked").await;
    assert_eq!(receiver.posts().len(), 1);
    cluster.lines(&["webhook", "set", "default", "hook"]).await;
    acked(&cluster, "hook", 2).await;
}
