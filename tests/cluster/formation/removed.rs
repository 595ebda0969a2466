//! A node that has left its cluster or was removed, under an orchestrator that starts it again.

use std::process::Stdio;

use super::hosts::{Host, three};
use crate::support::{SOON, both, json_lines};

const REMOVED: &str = "this node was removed from its cluster";

fn start_without_exit(host: &mut Host, seed: &str) {
    let mut node = host.node(&["--join", seed]);
    node.env("AQUEDUCT_EXIT_IF_REMOVED", "false");
    host.run(node);
}

#[tokio::test]
async fn a_removed_node_stays_up_if_told_to_and_is_never_ready_again_until_it_is_emptied() {
    let ([mut first, mut leaving, mut removed], _, _slot) = three().await;
    first.start(&["--bootstrap"]);
    first.ready().await;
    for host in [&mut leaving, &mut removed] {
        start_without_exit(host, &first.peer());
        host.ready().await;
    }
    first.lines(&["cluster", "remove", "3"]).await;
    leaving.lines(&["cluster", "leave"]).await;
    for host in [&leaving, &removed] {
        host.waits(REMOVED).await;
        assert_eq!(host.health(&[]).await.0, Some(0));
    }

    // They know it without their cluster.
    first.kill().await;
    removed.kill().await;
    start_without_exit(&mut removed, &first.peer());
    removed.waits(REMOVED).await;
    assert_eq!(leaving.stop().await, Some(0));
    let mut by_default = leaving.node(&["--join", &first.peer()]);
    let ended = tokio::time::timeout(SOON, by_default.stdout(Stdio::piped()).output()).await;
    let ended = ended.expect("it exits").unwrap();
    assert_eq!(ended.status.code(), Some(3), "{}", both(&ended));
    assert_eq!(json_lines(&ended), [serde_json::json!({ "event": "removed", "node_id": 2 })]);

    first.start(&["--bootstrap"]);
    removed.wipe().await;
    start_without_exit(&mut removed, &first.peer());
    removed.ready().await;
    assert_eq!(first.cluster().await.1, [1, 4]);
}
