//! Tests of filters on legs, and on the supplier admin of a bridge's destination.

use super::*;
use crate::core::delivery::testing::default_channel;
use crate::types::Side;

async fn filtered(way: Direction) -> Rig {
    let types = Subscription::default().with_filter(Some("data.n > 0"));
    Rig::selecting(1 << 20, &[way], types).await
}

/// Publishes `{"n": N}` for each number at the cluster `address`.
async fn publish(rig: &Rig, address: &str, numbers: &[i32]) {
    let options = Options::new([address]);
    let client = Client::connect_with(rig.net.clone(), TokioRuntime::new(), options).await.unwrap();
    let lane = client.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    let event = |n: &i32| Event::of_body(format!(r#"{{"n":{n}}}"#));
    lane.publish_all(&numbers.iter().map(event).collect::<Vec<_>>()).await.unwrap();
}

/// Waits until nothing is pending at `source`, whose clock must move for filtered events to settle.
async fn drained(source: &TestCluster) {
    until("all is settled", || {
        source.facts.time().advance(5);
        source.facts.read(waiting) == 0
    })
    .await;
}

#[tokio::test]
async fn a_filter_applies_at_the_source_and_a_change_to_it_outlasts_a_restart() {
    for way in [Direction::Export, Direction::Import] {
        let rig = filtered(way).await;
        let (source, address, destination) = match way {
            Direction::Export => (&rig.here, "here:1", &rig.there),
            Direction::Import => (&rig.there, "there:1", &rig.here),
        };
        until("it runs", || rig.state() == Some(BridgeState::Running)).await;
        publish(&rig, address, &[1, -1, 2]).await;
        drained(source).await;
        assert_eq!(destination.facts.read(accepted), 2, "{way}");

        let proxy = source.facts.read(|facts| facts.all_proxies().next().unwrap().id());
        let filter = Some("data.n < 0".to_string());
        source.facts.apply(Command::SetFilter { target: Target::Proxy(proxy), filter });
        let bridge = rig.here.facts.read(|facts| facts.bridges().next().unwrap().id());
        for (paused, state) in [(true, BridgeState::Paused), (false, BridgeState::Running)] {
            rig.here.facts.apply(Command::PauseBridge { bridge, paused });
            rig.home.handle.notify_changed();
            until("it restarts", || rig.state() == Some(state)).await;
        }
        publish(&rig, address, &[3, -2, -3, -4]).await;
        drained(source).await;
        assert_eq!(destination.facts.read(accepted), 5, "{way}");
    }
}

#[tokio::test]
async fn an_event_that_the_destination_filters_out_becomes_a_dead_letter() {
    let rig = Rig::new(1 << 20, &[Direction::Export]).await;
    let channel = rig.there.facts.read(default_channel);
    let target = Target::Admin(channel, Side::Supplier, Name::default_admin());
    rig.there.facts.apply(Command::SetFilter { target, filter: Some("data.n > 0".into()) });
    publish(&rig, "here:1", &[1, -1, -2, 2, -3, 3]).await;
    rig.here.until("all is settled", |facts| waiting(facts) == 0).await;
    assert_eq!(rig.there.facts.read(accepted), 3);
    let mut refused: Vec<u64> = rig.here.facts.read(|facts| {
        let dead = facts.channel_by_name(&Name::default_channel().dead_letter()).unwrap();
        let letters = dead.dead_letters_from(0).map(|(_, letter)| letter);
        letters.filter(|letter| letter.reason.contains("data.n > 0")).map(|l| l.seq).collect()
    });
    refused.sort_unstable();
    assert_eq!(refused, [2, 3, 5]);
}
