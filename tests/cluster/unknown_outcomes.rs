//! What `pub` says when it cannot know whether an event is stored.

use std::process::Stdio;

use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};

use crate::filters::steps::{run, words};
use crate::support::{SOON, cluster};

#[tokio::test]
async fn a_retry_that_a_hung_node_leaves_unanswered_is_not_reported_as_a_refusal() {
    let cluster = cluster(1, &[]).await;
    run(&cluster, "channel create full --qos max_queue_length=1").await;
    run(&cluster, "proxy create full away").await;
    run(&cluster, "pub full first").await;

    let mut command = cluster.command(&words("pub full second --timeout 6"));
    let mut child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut stderr = BufReader::new(child.stderr.take().unwrap());
    let mut said = String::new();
    let ended = tokio::time::timeout(SOON, async {
        while !said.contains("is full") {
            assert!(stderr.read_line(&mut said).await.unwrap() > 0, "{said}");
        }
        cluster.local.nodes[0].signal(Signal::STOP).unwrap();
        stderr.read_to_string(&mut said).await.unwrap();
        child.wait().await.unwrap()
    });
    assert_eq!(ended.await.expect("pub ends").code(), Some(2), "{said}");
    let (_, error) = said.split_once("error: ").expect(&said);
    assert!(error.starts_with("an event may or may not have been published"), "{said}");
    assert!(error.contains("before you send it again") && !error.contains("resend"), "{said}");
}
