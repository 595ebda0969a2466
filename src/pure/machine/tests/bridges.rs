//! Bridge state: atomic definitions, pinned clusters, filtered bytes and snapshots.

use bytes::{BufMut, Bytes, BytesMut};

use super::{batch, typed_block};
use crate::machine::{Command, LaneTarget, Machine, Publish, Reply, Settle, SettlePart, Target};
use crate::types::{
    BridgeId, BridgeSpec, BridgeUpdate, ClusterId, Code, Direction, Event, Leg, LegUpdate,
    MemberCluster, Name, NodeId, Opener, Outcome, PinnedClusters, ProxyId, Qos, QosKey, Route, Seq,
    SeqRange, Side, Start, Timestamp, TokenDigest,
};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// A machine that applies one command after the other.
struct World {
    machine: Machine,
    index: u64,
}

impl World {
    fn new() -> World {
        let mut world = World { machine: Machine::new(), index: 0 };
        world.apply(Command::BeginTenure { node: NodeId(1) }).unwrap();
        world
    }

    fn apply(&mut self, command: Command) -> Result<Reply, Code> {
        self.index += 1;
        let batch = batch(self.machine.tenure(), Timestamp(self.index), vec![command]);
        match self.machine.apply_batch(self.index, &batch).remove(0) {
            Reply::Rejected(rejection) => Err(rejection.code),
            reply => Ok(reply),
        }
    }

    fn define(&mut self, bridge: &str, legs: &[(Direction, &str, &str)]) -> Result<BridgeId, Code> {
        let leg = |(way, local, types): &(Direction, &str, &str)| Leg {
            way: *way,
            local: name(local),
            remote: name(local),
            types: types.split_terminator(',').map(|pattern| pattern.parse().unwrap()).collect(),
        };
        let legs = legs.iter().map(leg).collect();
        let wish = BridgeSpec { servers: vec!["there:1".into()], legs, ..Default::default() };
        match self.apply(Command::DefineBridge { name: name(bridge), wish: Box::new(wish) })? {
            Reply::BridgeDefined { bridge } => Ok(bridge),
            other => panic!("{other:?}"),
        }
    }

    fn proxies(&self) -> Vec<String> {
        self.machine.all_proxies().map(|proxy| proxy.name().to_string()).collect()
    }
}

#[test]
fn a_bridge_comes_and_goes_with_the_proxies_of_its_exports() {
    use Direction::{Export, Import};
    let mut world = World::new();
    let missing = [(Export, "default", ""), (Export, "missing", "")];
    assert_eq!(world.define("a", &missing), Err(Code::UnknownChannel));
    assert_eq!(world.define("a", &[]), Err(Code::BadRequest));
    assert_eq!(world.define("a", &[(Export, "default", ""); 2]), Err(Code::BadRequest));
    assert!(world.proxies().is_empty(), "a refused definition leaves nothing");

    let bridge = world.define("a", &[(Export, "default", ""), (Import, "default", "")]).unwrap();
    assert_eq!(world.define("a", &[(Export, "default", "")]), Err(Code::BridgeExists));
    assert_eq!(world.proxies(), ["bridge.a"]);
    let proxy = world.machine.all_proxies().next().unwrap();
    assert!(proxy.service().exclusive);
    let proxy = proxy.id();
    assert_eq!(world.apply(Command::DeleteProxy { proxy }), Err(Code::NotAllowed));
    world.apply(Command::DeleteBridge { bridge }).unwrap();
    assert!(world.proxies().is_empty());
    assert_eq!(world.apply(Command::DeleteBridge { bridge }), Err(Code::UnknownBridge));
    assert_ne!(world.define("a", &[(Export, "default", "")]).unwrap(), bridge);
}

#[test]
fn a_channel_stays_while_a_bridge_exports_from_it() {
    let mut world = World::new();
    let qos = Default::default();
    let created = world.apply(Command::CreateChannel { name: name("orders"), qos }).unwrap();
    let Reply::ChannelCreated { channel } = created else { panic!("{created:?}") };
    let bridge = world.define("a", &[(Direction::Export, "orders", "")]).unwrap();
    assert_eq!(world.apply(Command::DeleteChannel { channel }), Err(Code::NotAllowed));
    world.apply(Command::DeleteBridge { bridge }).unwrap();
    assert_eq!(world.apply(Command::DeleteChannel { channel }), Ok(Reply::Done));
}

#[test]
fn a_bridge_is_between_two_clusters_until_it_begins_anew() {
    let mut world = World::new();
    let bridge = world.define("a", &[(Direction::Export, "default", "")]).unwrap();
    let bond = |peer| Some(PinnedClusters { home: ClusterId(1), peer: ClusterId(peer) });
    for (bond, expected) in [
        (bond(2), Ok(Reply::Done)),
        (bond(2), Ok(Reply::Done)),
        (bond(3), Err(Code::NotAllowed)),
        (None, Ok(Reply::Done)),
        (bond(3), Ok(Reply::Done)),
    ] {
        assert_eq!(world.apply(Command::BindBridge { bridge, bond }), expected, "{bond:?}");
    }
    assert_eq!(world.machine.bridge(&name("a")).unwrap().pinned_clusters(), bond(3));
}

#[test]
fn what_is_filtered_is_saved_and_images_keep_it() {
    let mut world = World::new();
    world.define("a", &[(Direction::Export, "default", "k1")]).unwrap();
    let (proxy, revision, channel) = {
        let proxy = world.machine.all_proxies().next().unwrap();
        (proxy.id(), proxy.revision(), proxy.channel())
    };
    let (target, opener) = (LaneTarget::Fresh, Opener::default());
    let opened = world.apply(Command::OpenLane { channel, target, opener, admin: None });
    let Ok(Reply::LaneOpened { lane, epoch, .. }) = opened else { panic!("{opened:?}") };
    let events = typed_block(&[3, 5, 7]);
    let publish = Publish { channel, lane, epoch, first_sequence: 1, count: 3, events };
    world.apply(Command::Publish(publish)).unwrap();
    let size = |seq| world.machine.channel(channel).unwrap().slot(seq).unwrap().size;
    let expected = u64::from(size(2) + size(3));
    let settle = |revision, outcome| {
        let sequences = [SeqRange { first: 2, last: 3 }].into_iter().collect();
        let parts = vec![SettlePart { outcome, sequences, reason: String::new() }];
        Command::Settle(Settle { proxy, revision, fencing: 0, parts })
    };
    // Judged under another definition; then rightly; then once more.
    for (revision, saved) in [(revision + 1, 0), (revision, expected), (revision, expected)] {
        world.apply(settle(revision, Outcome::Filtered)).unwrap();
        assert_eq!(world.machine.spared_bytes(proxy), saved);
    }
    let image = world.machine.encode();
    let back = Machine::decode(&image).unwrap();
    assert_eq!(back.hash(), world.machine.hash());
    assert_eq!(back.bridge(&name("a")), world.machine.bridge(&name("a")));
    assert_eq!(back.spared_bytes(proxy), expected);
    assert_eq!(world.machine.recompute_hash(), world.machine.hash());
}

/// A block of one event that came from cluster to cluster.
fn one_event(path: &[u64], seq: Seq) -> Bytes {
    let event = Event::of_body("text").encode().unwrap();
    let event = match path {
        [] => event,
        path => event.routed(&Route::plain(path, 9, seq)),
    };
    let mut events = BytesMut::new();
    events.put_u32_le(event.as_bytes().len() as u32);
    events.put_slice(event.as_bytes());
    events.freeze()
}

#[test]
fn what_came_over_a_bridge_is_not_for_its_exports_and_finds_room_where_others_do_not() {
    let mut world = World::new();
    let bridge = world.define("a", &[(Direction::Export, "default", "")]).unwrap();
    let bond = Some(PinnedClusters { home: ClusterId(1), peer: ClusterId(2) });
    world.apply(Command::BindBridge { bridge, bond }).unwrap();
    let channel = world.machine.channel_by_name(&name("default")).unwrap().id();
    let settings = vec![(QosKey::MAX_QUEUE_LENGTH, Some(2))];
    world.apply(Command::ChangeQos { target: Target::Channel(channel), settings }).unwrap();
    let (target, opener) = (LaneTarget::Fresh, Opener::default());
    let opened = world.apply(Command::OpenLane { channel, target, opener, admin: None });
    let Ok(Reply::LaneOpened { lane, epoch, .. }) = opened else { panic!("{opened:?}") };
    let mut first_sequence = 1;
    let mut publish = |world: &mut World, path: &[u64], seq| {
        let events = one_event(path, seq);
        let publish = Publish { channel, lane, epoch, first_sequence, count: 1, events };
        let Ok(Reply::Published(published)) = world.apply(Command::Publish(publish)) else {
            panic!()
        };
        first_sequence += u64::from(published.refused.is_none());
        published.refused.map(|rejection| rejection.code)
    };
    let proxy = world.machine.all_proxies().next().unwrap().id();
    assert_eq!(publish(&mut world, &[], 0), None);
    assert_eq!(publish(&mut world, &[], 0), None);
    assert_eq!(publish(&mut world, &[], 0), Some(Code::ChannelFull));
    // From the peer: at its last stop, as far as this bridge goes.
    for seq in 1..5 {
        assert_eq!(publish(&mut world, &[3, 2], seq), None);
        assert!(!world.machine.is_pending(proxy, 2 + seq));
    }
    // From elsewhere: it is to go to the peer, and there is less room the shorter its way was.
    assert_eq!(publish(&mut world, &[4], 1), None);
    assert_eq!(publish(&mut world, &[4], 2), None);
    assert_eq!(publish(&mut world, &[4], 3), Some(Code::ChannelFull));
    assert_eq!(publish(&mut world, &[5, 4], 4), None);
    assert!((7..10).all(|seq| world.machine.is_pending(proxy, seq)));
    world.machine.check_ledger().unwrap();
    assert_eq!(world.machine.recompute_hash(), world.machine.hash());
}

/// Where a bridge exports nothing, a proxy of such a name is somebody else's.
#[test]
fn a_consumer_may_have_the_name_of_a_bridge_that_imports() {
    let mut world = World::new();
    let channel = world.machine.channel_by_name(&name("default")).unwrap().id();
    let (start, qos, types) = (Start::New, Qos::default(), Default::default());
    let create =
        Command::CreateProxy { channel, name: name("bridge.a"), start, admin: None, qos, types };
    let Ok(Reply::ProxyReady { proxy, .. }) = world.apply(create) else { panic!() };
    let bridge = world.define("a", &[(Direction::Import, "default", "")]).unwrap();
    let bond = Some(PinnedClusters { home: ClusterId(1), peer: ClusterId(2) });
    world.apply(Command::BindBridge { bridge, bond }).unwrap();
    let (target, opener) = (LaneTarget::Fresh, Opener::default());
    let opened = world.apply(Command::OpenLane { channel, target, opener, admin: None });
    let Ok(Reply::LaneOpened { lane, epoch, .. }) = opened else { panic!("{opened:?}") };
    let events = one_event(&[2], 1);
    let publish = Publish { channel, lane, epoch, first_sequence: 1, count: 1, events };
    world.apply(Command::Publish(publish)).unwrap();
    assert!(world.machine.is_pending(proxy, 1), "it came from the peer, and is for everybody here");
    world.apply(Command::DeleteBridge { bridge }).unwrap();
    assert_eq!(world.proxies(), ["bridge.a"]);
}

/// The global side knows whose bridge imports: its own events need not travel back to it.
#[test]
fn what_a_member_sent_is_not_for_its_own_import() {
    let mut world = World::new();
    let (_, token) = TokenDigest::of_new([7; 32]);
    let all = || "*".parse().unwrap();
    let member = MemberCluster {
        name: name("eu"),
        token,
        cluster: Some(ClusterId(3)),
        publish: all(),
        consume: all(),
    };
    world.apply(Command::AddCluster(member.clone())).unwrap();
    let channel = world.machine.channel_by_name(&name("default")).unwrap().id();
    let (side, qos, types) = (Side::Consumer, Qos::default(), Default::default());
    let admin = member.admin();
    world.apply(Command::CreateAdmin { channel, side, name: admin.clone(), qos, types }).unwrap();
    let mut create = |proxy: &str| {
        let (start, qos, types) = (Start::New, Qos::default(), Default::default());
        let (name, admin) = (name(proxy), Some(admin.clone()));
        let made = world.apply(Command::CreateProxy { channel, name, start, admin, qos, types });
        let Ok(Reply::ProxyReady { proxy, .. }) = made else { panic!("{made:?}") };
        proxy
    };
    let (import, reader) = (create("bridge.0000000000000001.hq"), create("reader"));
    let (target, opener) = (LaneTarget::Fresh, Opener::default());
    let opened = world.apply(Command::OpenLane { channel, target, opener, admin: None });
    let Ok(Reply::LaneOpened { lane, epoch, .. }) = opened else { panic!("{opened:?}") };
    for (seq, path, waits) in [(1, vec![3], false), (2, vec![4], true), (3, vec![], true)] {
        let events = one_event(&path, seq);
        let publish = Publish { channel, lane, epoch, first_sequence: seq, count: 1, events };
        world.apply(Command::Publish(publish)).unwrap();
        assert_eq!(world.machine.is_pending(import, seq), waits, "{path:?}");
        assert!(world.machine.is_pending(reader, seq), "a consumer of theirs gets everything");
    }
    world.machine.check_ledger().unwrap();
    let mut memory = Machine::transient(world.machine.tenure(), Timestamp(1));
    memory.mirror(&world.machine);
    assert!(memory.mirrors(&world.machine));
    world.apply(Command::RemoveCluster { name: member.name }).unwrap();
    assert!(!memory.mirrors(&world.machine), "best-effort channels go by the same members");
}

#[test]
fn a_best_effort_channel_knows_where_its_bridges_lead() {
    let mut world = World::new();
    let qos = Qos::from([(QosKey::EVENT_RELIABILITY, 1), (QosKey::MAX_QUEUE_LENGTH, 1)]);
    let created = world.apply(Command::CreateChannel { name: name("ticks"), qos });
    let Ok(Reply::ChannelCreated { channel }) = created else { panic!("{created:?}") };
    let bridge = world.define("a", &[(Direction::Export, "ticks", "")]).unwrap();
    let (target, opener) = (LaneTarget::Fresh, Opener::default());
    let opened = world.apply(Command::OpenLane { channel, target, opener, admin: None });
    let Ok(Reply::LaneOpened { lane, epoch, .. }) = opened else { panic!("{opened:?}") };
    let mut memory = Machine::transient(world.machine.tenure(), Timestamp(1));
    memory.mirror(&world.machine);
    assert!(memory.mirrors(&world.machine));
    let bond = Some(PinnedClusters { home: ClusterId(1), peer: ClusterId(2) });
    world.apply(Command::BindBridge { bridge, bond }).unwrap();
    assert!(!memory.mirrors(&world.machine), "it was met since");
    memory.mirror(&world.machine);
    memory.mirror_lane(&world.machine, lane);
    let proxy = world.machine.all_proxies().next().unwrap().id();
    let mut memory = World { machine: memory, index: 1 << 63 };
    // The second finds room because it came from elsewhere, and does not wait to go back.
    for (first_sequence, path, pending) in [(1, vec![], 1), (2, vec![3, 2], 1), (3, vec![4], 2)] {
        let events = one_event(&path, first_sequence);
        let publish = Publish { channel, lane, epoch, first_sequence, count: 1, events };
        let answer = memory.apply(Command::Publish(publish));
        let taken = matches!(&answer, Ok(Reply::Published(p)) if p.refused.is_none());
        assert!(taken, "{path:?}: {answer:?}");
        let proxy = memory.machine.proxy(proxy).unwrap();
        assert_eq!(memory.machine.pending(proxy), pending, "{path:?}");
    }
}

#[test]
fn a_bridge_that_stands_by_has_the_exports_and_proxies_of_the_first() {
    let mut world = World::new();
    let stand_by = |world: &mut World, bridge: &str, first: &str, legs: Vec<Leg>| {
        let servers = vec!["elsewhere:1".into()];
        let standby_for = Some(name(first));
        let wish = BridgeSpec { servers, legs, standby_for, ..Default::default() };
        world.apply(Command::DefineBridge { name: name(bridge), wish: Box::new(wish) })
    };
    assert_eq!(stand_by(&mut world, "b", "a", vec![]), Err(Code::UnknownBridge));
    let first = world.define("a", &[(Direction::Export, "default", "k1")]).unwrap();
    let export = world.machine.bridge(&name("a")).unwrap().spec().legs[0].clone();
    world.define("only-imports", &[(Direction::Import, "default", "")]).unwrap();
    for (first, legs) in [("a", vec![export.clone()]), ("only-imports", vec![])] {
        assert_eq!(stand_by(&mut world, "b", first, legs), Err(Code::NotAllowed), "{first}");
    }
    let Ok(Reply::BridgeDefined { bridge }) = stand_by(&mut world, "b", "a", vec![]) else {
        panic!("refused")
    };
    assert_eq!(world.proxies(), ["bridge.a"]);
    let second = world.machine.bridge(&name("b")).unwrap();
    assert_eq!(second.spec().legs, std::slice::from_ref(&export));
    assert_eq!(second.proxy_name(&export), name("bridge.a"));
    for first in ["a", "b"] {
        assert_eq!(stand_by(&mut world, "c", first, vec![]), Err(Code::NotAllowed), "{first}");
    }
    assert_eq!(world.apply(Command::DeleteBridge { bridge: first }), Err(Code::NotAllowed));
    for bridge in [bridge, first] {
        world.apply(Command::DeleteBridge { bridge }).unwrap();
    }
    assert!(world.proxies().is_empty());
}

#[test]
fn a_binding_counts_lost_proxies_and_is_in_the_image() {
    let mut world = World::new();
    let bridge = world.define("a", &[(Direction::Import, "default", "")]).unwrap();
    for (peer, proxy, lost) in [(2, 5, 0), (2, 5, 0), (2, 6, 1), (2, 5, 2), (3, 9, 3)] {
        let (peer, proxy) = (ClusterId(peer), ProxyId(proxy));
        world.apply(Command::BindImport { bridge, remote: name("default"), peer, proxy }).unwrap();
        let copy = Machine::decode(&world.machine.encode()).unwrap();
        let bridge = copy.bridge(&name("a")).unwrap();
        let binding = bridge.import_binding(&bridge.spec().legs[0]).unwrap();
        assert_eq!((binding.proxy, binding.lost), (Some(proxy), lost));
    }
}

#[test]
fn learned_servers_are_stored_for_the_pinned_peer_until_a_reseed() {
    let mut world = World::new();
    let bridge = world.define("a", &[(Direction::Import, "default", "")]).unwrap();
    let bond = Some(PinnedClusters { home: ClusterId(1), peer: ClusterId(2) });
    world.apply(Command::BindBridge { bridge, bond }).unwrap();
    let record = |peer, server: &str| Command::RecordLearnedServers {
        bridge,
        peer: ClusterId(peer),
        servers: vec![server.into()],
    };
    let (tenure, stamp) = (crate::types::Tenure(2), crate::types::Timestamp(3));
    let batch = crate::machine::Batch { tenure, stamp, commands: vec![record(2, "tls://b:1")] };
    let entry = super::stored::sample("entry-learned-servers", &batch.encode());
    assert_eq!(crate::machine::Batch::decode(entry.into()), Ok(batch));
    world.apply(record(2, "tls://b:1")).unwrap();
    world.apply(record(3, "other:1")).unwrap();
    let stored = super::stored::sample("machine-version-14", &world.machine.encode());
    let copy = Machine::decode(&stored).unwrap();
    assert_eq!(stored[4], 14);
    assert_eq!(copy.bridge(&name("a")).unwrap().learned_servers(), ["tls://b:1"]);
    world.apply(Command::BindBridge { bridge, bond: None }).unwrap();
    assert!(world.machine.bridge(&name("a")).unwrap().learned_servers().is_empty());
}

/// A world whose bridge `a` exports `default` and `orders`, and imports `default`.
fn world_with_three_legs() -> (World, BridgeId) {
    use Direction::{Export, Import};
    let mut world = World::new();
    world.apply(Command::CreateChannel { name: name("orders"), qos: Qos::default() }).unwrap();
    let legs = [(Export, "default", ""), (Export, "orders", ""), (Import, "default", "")];
    let bridge = world.define("a", &legs).unwrap();
    (world, bridge)
}

fn update(bridge: BridgeId, edit: impl FnOnce(&mut BridgeUpdate)) -> Command {
    let mut update = Box::<BridgeUpdate>::default();
    edit(&mut update);
    Command::UpdateBridge { bridge, update }
}

#[test]
fn the_legs_that_stay_in_a_changed_bridge_keep_their_proxies_and_lanes() {
    let (mut world, id) = world_with_three_legs();
    let lanes = |world: &World| {
        let bridge = world.machine.bridge(&name("a")).unwrap();
        bridge.spec().legs.iter().map(|leg| bridge.lane_name(leg)).collect::<Vec<_>>()
    };
    let proxies =
        |world: &World| world.machine.all_proxies().map(|proxy| proxy.id()).collect::<Vec<_>>();
    let (lanes_before, proxies_before) = (lanes(&world), proxies(&world));
    let change = update(id, |update| {
        update.token = Some("new".into());
        update.removed.push((Direction::Export, name("default")));
        update.legs.push(LegUpdate::new(Direction::Import, name("orders")));
    });
    assert_eq!(world.apply(change), Ok(Reply::Done));
    assert_eq!(proxies(&world), proxies_before[1..]);
    assert_eq!(lanes(&world)[..2], lanes_before[1..]);
    assert!(!lanes_before.contains(&lanes(&world)[2]));
    let copy = Machine::decode(&world.machine.encode()).unwrap();
    assert_eq!(copy.bridge(&name("a")), world.machine.bridge(&name("a")));
}

#[test]
fn a_refused_change_of_a_bridge_changes_nothing() {
    let (mut world, id) = world_with_three_legs();
    let before = (world.machine.bridge(&name("a")).cloned(), world.proxies());
    let missing = LegUpdate::new(Direction::Export, name("missing"));
    let unknown_channel = update(id, |update| {
        update.removed.push((Direction::Export, name("orders")));
        update.legs.push(missing);
    });
    assert_eq!(world.apply(unknown_channel), Err(Code::UnknownChannel));
    let unknown_leg = update(id, |update| update.removed.push((Direction::Import, name("orders"))));
    assert_eq!(world.apply(unknown_leg), Err(Code::BadRequest));
    assert_eq!(world.apply(update(id, |it| it.servers = Some(vec![]))), Err(Code::BadRequest));
    assert_eq!((world.machine.bridge(&name("a")).cloned(), world.proxies()), before);
}

#[test]
fn a_change_of_an_import_is_kept_until_the_peer_has_applied_its_latest_form() {
    let (mut world, bridge) = world_with_three_legs();
    let remote = name("default");
    let unsent = |world: &World| {
        world.machine.bridge(&name("a")).unwrap().changes.unsent.get(&remote).cloned()
    };
    let mut changes = Vec::new();
    for filter in ["total > 1", "total > 2"] {
        let mut leg = LegUpdate::new(Direction::Import, remote.clone());
        leg.filter = Some(filter.into());
        world.apply(update(bridge, |update| update.legs.push(leg))).unwrap();
        changes.push(unsent(&world).unwrap());
    }
    for (update, is_left) in changes.into_iter().zip([true, false]) {
        world
            .apply(Command::ConfirmImportUpdate { bridge, remote: remote.clone(), update })
            .unwrap();
        assert_eq!(unsent(&world).is_some(), is_left);
    }
}

#[test]
fn the_old_token_of_a_member_works_during_the_overlap_and_a_repeat_does_not_extend_it() {
    let mut world = World::new();
    let [old, new] = [1, 2].map(|byte| TokenDigest::of_new([byte; 32]).1);
    let (publish, consume) = Default::default();
    let member = MemberCluster { name: name("eu"), token: old, cluster: None, publish, consume };
    world.apply(Command::AddCluster(member)).unwrap();
    let until = Timestamp(world.index + 1).plus_millis(5);
    for _ in 0..2 {
        world
            .apply(Command::RotateCluster { name: name("eu"), token: new, overlap_ms: 5 })
            .unwrap();
    }
    let works = |token, now| world.machine.member_by_token(&token, now).is_some();
    assert!(works(old, Timestamp(until.0 - 1)) && !works(old, until) && works(new, until));
    world.apply(Command::RemoveCluster { name: name("eu") }).unwrap();
    assert!(world.machine.member_by_token(&old, Timestamp(0)).is_none());
}

#[test]
fn the_stored_entry_and_snapshot_with_a_changed_bridge_are_read() {
    let (mut world, bridge) = world_with_three_legs();
    let [old, token] = [1, 2].map(|byte| TokenDigest::of_new([byte; 32]).1);
    let (publish, consume) = Default::default();
    let member = MemberCluster { name: name("eu"), token: old, cluster: None, publish, consume };
    world.apply(Command::AddCluster(member)).unwrap();
    let mut leg = LegUpdate::new(Direction::Import, name("default"));
    leg.filter = Some("total > 1".into());
    let change = update(bridge, |update| {
        update.servers = Some(vec!["elsewhere:1".into()]);
        update.removed.push((Direction::Export, name("default")));
        update.legs.push(leg);
    });
    let commands = vec![
        change,
        Command::ConfirmImportUpdate { bridge, remote: name("orders"), update: Default::default() },
        Command::RotateCluster { name: name("eu"), token, overlap_ms: 5 },
        Command::PermitRelay { name: name("eu"), relay: true },
    ];
    let entry = batch(world.machine.tenure(), Timestamp(8), commands);
    let stored = super::stored::sample("entry-protocol-15", &entry.encode());
    assert_eq!(crate::machine::Batch::decode(stored.into()).as_ref(), Ok(&entry));
    assert!(world.machine.apply_batch(8, &entry).iter().all(|reply| *reply == Reply::Done));

    let stored = super::stored::sample("machine-version-17", &world.machine.encode());
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], machine.bridge(&name("a"))), (17, world.machine.bridge(&name("a"))));
    let extras = machine.member_extras(&name("eu"));
    assert_eq!((extras.relay, extras.previous), (true, Some((old, Timestamp(8).plus_millis(5)))));
}

#[test]
fn a_bridge_with_a_token_keeps_its_plain_addresses_when_level_19_begins() {
    let mut world = World::new();
    let given = ["there:1", "tls://there:1", "rpc://there:1", "127.0.0.1:1"].map(String::from);
    let define = |world: &mut World, bridge: &str, token: &str| {
        let (local, remote) = (Name::default_channel(), Name::default_channel());
        let legs = vec![Leg { way: Direction::Import, local, remote, types: Default::default() }];
        let (servers, token) = (given.to_vec(), token.into());
        let wish = Box::new(BridgeSpec { servers, token, legs, ..Default::default() });
        world.apply(Command::DefineBridge { name: name(bridge), wish }).unwrap();
    };
    let servers = |machine: &Machine, bridge: &str| {
        let stored = machine.bridge(&name(bridge)).unwrap();
        (stored.spec.servers.clone(), machine.bridge_to_dial(stored).spec.servers)
    };
    let mut plain = given.to_vec();
    plain[0] = "tcp://there:1".into();
    define(&mut world, "old", "secret");
    define(&mut world, "open", "");
    assert_eq!(servers(&world.machine, "old"), (given.to_vec(), plain.clone()));

    world.apply(Command::BeginProtocol19).unwrap();
    define(&mut world, "new", "secret");
    world.apply(Command::BeginProtocol19).unwrap();
    let restarted = Machine::decode(&world.machine.encode()).unwrap();
    for machine in [&world.machine, &restarted] {
        assert_eq!(servers(machine, "old"), (plain.clone(), plain.clone()));
        for bridge in ["open", "new"] {
            assert_eq!(servers(machine, bridge), (given.to_vec(), given.to_vec()));
        }
    }
}
