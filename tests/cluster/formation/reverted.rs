//! A disk returns to an earlier image, and the nodes that agree with each other go on.

use super::hosts::three;
use super::{assert_kept, form_in_order, publish, start_staying};

#[tokio::test]
async fn a_diverged_candidate_gets_no_vote_and_stops_once_the_others_have_a_leader() {
    let (mut hosts, _, _slot) = three().await;
    form_in_order(&mut hosts).await;
    let [reverted, absent, diverged] = &mut hosts;
    absent.stop().await;
    let image = reverted.image().await;
    // With later terms and more entries, node 3 would win any election.
    for leader in ["3", "1", "3", "1"] {
        reverted.lines(&["cluster", "transfer", leader]).await;
        for _ in 0..3 {
            reverted.lines(&["pub", "default", "lost"]).await;
        }
    }
    diverged.stop().await;
    reverted.revert(image).await;
    tokio::join!(start_staying(reverted, &[]), start_staying(absent, &[]));
    publish(reverted).await;
    tokio::join!(reverted.stop(), absent.stop());

    diverged.start(&[]);
    absent.start(&[]);
    absent.waits("neither votes for the other").await;
    reverted.start(&[]);
    diverged.waits("has diverged").await;
    reverted.ready().await;
    absent.ready().await;
    assert_kept(absent).await;
}

#[tokio::test]
async fn a_founder_from_before_the_others_joined_stops_and_they_go_on() {
    let ([mut founder, mut second, mut third], _, _slot) = three().await;
    start_staying(&mut founder, &["--bootstrap"]).await;
    let image = founder.image().await;
    for host in [&mut second, &mut third] {
        start_staying(host, &["--join", &founder.peer()]).await;
    }
    publish(&founder).await;
    founder.lines(&["audit"]).await;
    tokio::join!(second.stop(), third.stop());
    founder.revert(image).await;
    start_staying(&mut founder, &[]).await;

    // One node cannot be elected, so its campaign alone must stop the founder.
    second.start(&[]);
    founder.waits("has diverged").await;
    third.start(&[]);
    second.ready().await;
    third.ready().await;
    assert_kept(&second).await;
}
