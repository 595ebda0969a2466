//! Start times, while the log advances beside the delivery task.

use super::client::{Node, push};
use crate::core::delivery::Cluster;
use crate::core::delivery::testing::default_channel;
use crate::core::machine::{Command, Publish};
use crate::types::{Event, Qos};

#[tokio::test]
async fn a_delayed_event_goes_before_those_that_were_accepted_after_its_start() {
    for delay_ms in 1..=10 {
        let node = Node::new();
        let mut client = node.client();
        let channel = node.cluster.read(default_channel);
        let (lane, epoch) = client.open_lane().await;
        client.attach(Qos::default(), push(100)).await;
        let publish = |first_sequence, start_ms| {
            let event = Event { start_ms, ..Event::default() }.encode().unwrap();
            let length = (event.len() as u32).to_le_bytes();
            let events = [&length[..], &event.as_bytes()[..]].concat().into();
            Command::Publish(Publish { channel, lane, epoch, first_sequence, count: 1, events })
        };
        node.cluster.apply(publish(1, node.cluster.now().0 / 1000 + delay_ms));
        // Event n is accepted after n - 1 milliseconds.
        node.cluster.apply_before_reads((2..=12).map(|sequence| publish(sequence, 0)));

        let order: Vec<u64> =
            client.deliveries(12).await.iter().map(|delivery| delivery.0).collect();
        let mut earlier = order.iter().take_while(|seq| **seq != 1);
        assert!(earlier.all(|seq| *seq <= delay_ms), "delayed by {delay_ms} ms: {order:?}");
    }
}
