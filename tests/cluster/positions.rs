//! Where `sub` starts and ends.

use crate::support::{Cluster, cluster, seqs};

async fn run(cluster: &Cluster, line: &str) -> Vec<serde_json::Value> {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await
}

#[tokio::test]
async fn sub_reads_from_a_position_until_another() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create c").await;
    assert!(run(&cluster, "sub c --from all --until now").await.is_empty());
    for kind in ["a", "a", "a", "b"] {
        run(&cluster, &format!("pub c body --type {kind}")).await;
    }
    for (flags, expected) in [
        ("--from last:2 --until now", vec![3, 4]),
        ("--from -1h --until 2", vec![1, 2]),
        ("--from all --until -1h", vec![]),
        ("--until now", vec![]),
        ("--from all --until now --type a", vec![1, 2, 3]),
        ("--from all --until now --filter type='c'", vec![]),
        // The second run gets what the first has left beyond its end.
        ("--name d --from all --until 2", vec![1, 2]),
        ("--name d --until now", vec![3, 4]),
        ("--name d --until now", vec![]),
        ("--name e --from last:3 --until now --type a --ack none", vec![2, 3]),
    ] {
        let lines = run(&cluster, &format!("sub c {flags}")).await;
        assert_eq!(Vec::from_iter(seqs(&lines)), expected, "{flags}");
    }
}
