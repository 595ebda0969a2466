//! The predecessors of a restored cluster.

use super::filters::World;
use super::stored::sample;
use crate::machine::Machine;
use crate::types::{ChannelId, ClusterId};

#[test]
fn the_stored_snapshot_names_the_cluster_that_accepted_each_event() {
    let mut world = World::new(None);
    world.machine.record_predecessor(ClusterId(6));
    assert_eq!(world.machine.encode()[4], 5, "without events there is nothing to record");
    world.publish(2);
    let hash = world.machine.hash();
    world.machine.record_predecessor(ClusterId(7));
    assert_ne!(world.machine.hash(), hash);
    world.machine.record_predecessor(ClusterId(8));
    world.publish(1);
    world.machine.record_predecessor(ClusterId(9));
    world.publish(1);

    let stored = sample("machine-version-18", &world.machine.encode());
    let machine = Machine::decode(&stored).unwrap();
    let channel = machine.channel(ChannelId(2)).unwrap();
    let clusters = [1, 2, 3, 4].map(|seq| channel.predecessor(seq).map(|cluster| cluster.0));
    assert_eq!(clusters, [Some(7), Some(7), Some(9), None]);
    assert_eq!(stored[4], 18);
}
