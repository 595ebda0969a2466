//! The protocol level of a running cluster.

use crate::wire::PROTOCOL_VERSION;

use super::rig::Rig;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_serves_at_the_newest_level() {
    let rig = Rig::new(1, 64 << 20).await;
    assert_eq!(rig.leader().await.read(|machine| machine.level().version()), PROTOCOL_VERSION);
    rig.stop().await;
}
