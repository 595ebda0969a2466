//! Tests with two single-machine clusters, each with sessions and delivery, and a bridge between
//! them.

mod filters;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::transform::{Decision, Transform};
use super::{BridgeState, Handle, supervise};
use crate::client::{Client, Delivery, LaneChoice, Options, PublishOptions};
use crate::core::delivery::testing::FakeCluster;
use crate::core::delivery::{self, Cluster};
use crate::core::filter::Origin;
use crate::core::machine::{Command, Machine, Target};
use crate::core::session;
use crate::support::env::{TokioRuntime, Watch, WatchSender, watch};
use crate::transport::{Listener, MemNet, MemStream, Net, split};
use crate::types::{
    BridgeSpec, ChannelId, CloudDefaults, ClusterId, Code, DedupKey, Direction, Event, HopPosition,
    LaneId, Leg, Name, NodeId, Outcome, ProxyId, Qos, QosKey, Rejection, Route, Start,
    Subscription, Tenure, Timestamp, Value, limits,
};
use crate::wire::{Greeting, Hello, PROTOCOL_VERSION, Welcome};

/// Long enough that only a test that fails waits so long.
const SOON: Duration = Duration::from_secs(20);

/// A cluster at `NAME:1`.
#[derive(Clone)]
struct TestCluster {
    id: ClusterId,
    facts: FakeCluster,
    delivery: delivery::Handle,
    suppliers: session::Suppliers,
    event_bytes_max: u32,
    stopping: Watch<bool>,
}

impl TestCluster {
    async fn start(
        net: &MemNet,
        name: &str,
        id: u64,
        event_bytes_max: u32,
    ) -> (TestCluster, WatchSender<bool>) {
        let facts = FakeCluster::new();
        let delivery = delivery::start(facts.clone(), facts.time());
        let (stop, stopping) = watch(false);
        let (id, suppliers) = (ClusterId(id), session::Suppliers::default());
        let cluster = TestCluster { id, facts, delivery, suppliers, event_bytes_max, stopping };
        let mut listener = net.host(name).listen(&format!("{name}:1")).await.unwrap();
        let host = cluster.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(host.clone().serve(stream));
            }
        });
        (cluster, stop)
    }

    async fn serve(self, stream: MemStream) {
        let (mut reader, mut writer) = split(stream, limits::FRAME_BYTES_MAX);
        let Ok(Some(frame)) = reader.read().await else { return };
        let hello = Hello::decode(frame.kind, frame.body).unwrap();
        let wrong = hello.cluster.is_some_and(|cluster| cluster != self.id);
        let greeting = match wrong {
            true => Greeting::Refused(Rejection::new(Code::WrongCluster, "another cluster")),
            false => Greeting::Welcome(Welcome {
                version: hello.version(),
                cluster: self.id,
                node: NodeId(1),
                incarnation: 1,
                leader: true,
                event_bytes_max: self.event_bytes_max,
                lane_in_flight_max: 8192,
                newest: PROTOCOL_VERSION,
            }),
        };
        let _ = writer.write([greeting.encode().into()]).await;
        let options = session::Options {
            cluster: self.facts.clone(),
            delivery: self.delivery.clone(),
            suppliers: self.suppliers.clone(),
            audience: session::SubscriberCount::default(),
            refusals: session::Refusals::default(),
            env: self.facts.time(),
            home: self.id,
            event_bytes_max: self.event_bytes_max as usize,
            shutdown: self.stopping.clone(),
        };
        session::serve_as(reader, writer, &hello, None, options).await;
    }

    /// Waits until the state machine satisfies `wanted`.
    async fn until(&self, what: &str, wanted: impl Fn(&Machine) -> bool) {
        until(what, || self.facts.read(&wanted)).await;
    }
}

async fn until(what: &str, wanted: impl Fn() -> bool) {
    let deadline = Instant::now() + SOON;
    while !wanted() {
        assert!(Instant::now() < deadline, "not within {SOON:?}: {what}");
        sleep(Duration::from_millis(1)).await;
    }
}

/// A bridge from `here` to `there`, and a client that publishes here.
struct Rig {
    net: MemNet,
    here: TestCluster,
    there: TestCluster,
    home: super::Options<MemNet, TokioRuntime, FakeCluster>,
    supervisor: tokio::task::JoinHandle<()>,
    supplier: Client,
    _stop: [WatchSender<bool>; 2],
}

impl Rig {
    async fn new(event_bytes_max: u32, ways: &[Direction]) -> Rig {
        Rig::selecting(event_bytes_max, ways, Subscription::default()).await
    }

    /// The legs select `types`.
    async fn selecting(event_bytes_max: u32, ways: &[Direction], types: Subscription) -> Rig {
        let net = MemNet::new("bridge");
        let (here, stop_here) = TestCluster::start(&net, "here", 1, 1 << 20).await;
        let (there, stop_there) = TestCluster::start(&net, "there", 2, event_bytes_max).await;
        let env = TokioRuntime::new();
        let channel = Name::default_channel();
        let leg = |way: &Direction| Leg {
            way: *way,
            local: channel.clone(),
            remote: channel.clone(),
            types: types.clone(),
        };
        let legs = ways.iter().map(leg).collect();
        let wish = BridgeSpec { servers: vec!["there:1".into()], legs, ..Default::default() };
        here.facts
            .apply(Command::DefineBridge { name: Name::new("b").unwrap(), wish: Box::new(wish) });
        let home = super::Options {
            net: net.clone(),
            env: env.clone(),
            local_net: net.clone(),
            version_max: PROTOCOL_VERSION,
            cluster: here.facts.clone(),
            cluster_id: here.id,
            local: Options::new(["here:1"]),
            handle: Handle::default(),
            suppliers: here.suppliers.clone(),
            describe: Arc::new(|| Box::pin(std::future::pending())),
        };
        let supervisor = tokio::spawn(supervise(home.clone()));
        let supplier =
            Client::connect_with(net.clone(), env, Options::new(["here:1"])).await.unwrap();
        Rig { net, here, there, home, supervisor, supplier, _stop: [stop_here, stop_there] }
    }

    async fn publish(&self, bodies: &[&str]) {
        let lane =
            self.supplier.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
        let events: Vec<Event> =
            bodies.iter().map(|body| Event::of_body(body.to_string())).collect();
        lane.publish_all(&events).await.unwrap();
    }

    fn state(&self) -> Option<BridgeState> {
        let bridge =
            self.here.facts.read(|facts| facts.bridges().next().map(|bridge| bridge.id()))?;
        self.home.handle.board.progress(bridge).map(|progress| progress.state())
    }
}

fn accepted(facts: &Machine) -> u64 {
    facts.channel_by_name(&Name::default_channel()).unwrap().accepted()
}

/// Events here that wait for the bridge.
fn waiting(facts: &Machine) -> u64 {
    facts.all_proxies().map(|proxy| facts.pending(proxy)).sum()
}

#[tokio::test]
async fn what_a_bridge_brings_is_not_published_there() {
    let rig = Rig::new(1 << 20, &[Direction::Export]).await;
    rig.publish(&["one", "two"]).await;
    rig.there.until("both are there", |facts| accepted(facts) == 2).await;
    assert!(rig.here.suppliers.published() > 0);
    assert_eq!(rig.there.suppliers.published(), 0);
}

/// A restored source does not know what was forwarded after its backup, so it would send
/// duplicates.
#[tokio::test]
async fn a_source_restored_from_a_backup_sends_nothing() {
    let mut rig = Rig::new(1 << 20, &[Direction::Export]).await;
    rig.publish(&["before"]).await;
    rig.there.until("it is there", |facts| accepted(facts) == 1).await;
    rig.supervisor.abort();
    rig.home = super::Options { cluster_id: ClusterId(7), handle: Handle::default(), ..rig.home };
    rig.supervisor = tokio::spawn(supervise(rig.home.clone()));
    until("it is told from the first", || rig.state() == Some(BridgeState::Replaced)).await;
    rig.publish(&["after"]).await;
    sleep(Duration::from_millis(50)).await;
    assert_eq!(rig.there.facts.read(accepted), 1);
}

#[tokio::test]
async fn an_event_is_settled_when_the_destination_has_it() {
    let rig = Rig::new(1 << 20, &[Direction::Export]).await;
    rig.publish(&["first"]).await;
    rig.here.until("it is settled", |facts| waiting(facts) == 0).await;
    rig.there.until("it is there", |facts| accepted(facts) == 1).await;

    rig.there.facts.hold();
    rig.publish(&["second"]).await;
    until("it was sent", || rig.there.facts.held() == 1).await;
    let end = Instant::now() + Duration::from_millis(50);
    while Instant::now() < end {
        assert_eq!(rig.here.facts.read(waiting), 1, "settled although the destination may lose it");
        sleep(Duration::from_millis(1)).await;
    }
    rig.there.facts.release();
    rig.here.until("it is settled, too", |facts| waiting(facts) == 0).await;
    assert_eq!(rig.there.facts.read(accepted), 2);
}

#[tokio::test]
async fn only_a_bridge_says_where_an_event_has_been() {
    let rig = Rig::new(1 << 20, &[Direction::Export]).await;
    let route = Route::plain(&[9], 4, 7);
    let event = Event { route: Some(route), ..Event::of_body("received, and published again") };
    for (bridged, taken) in [(true, 1), (false, 2)] {
        let before = rig.here.facts.read(accepted);
        let options = PublishOptions { bridged, ..PublishOptions::default() };
        let lane = rig.supplier.publisher(Name::default_channel(), options).await.unwrap();
        lane.publish_all(&[event.clone(), event.clone()]).await.unwrap();
        assert_eq!(rig.here.facts.read(accepted) - before, taken, "bridged: {bridged}");
    }
}

#[tokio::test]
async fn what_is_refused_for_good_becomes_a_dead_letter_and_the_rest_goes_on() {
    let rig = Rig::new(500, &[Direction::Export]).await;
    rig.publish(&["small", &"x".repeat(1000), "as small"]).await;
    rig.here.until("all is settled", |facts| waiting(facts) == 0).await;
    assert_eq!(rig.there.facts.read(accepted), 2);
    let reason = rig.here.facts.read(|facts| {
        let dead = facts.channel_by_name(&Name::default_channel().dead_letter())?;
        dead.dead_letters_from(0).next().map(|(_, letter)| letter.reason.clone())
    });
    assert!(reason.as_ref().is_some_and(|reason| reason.contains("event_too_large")), "{reason:?}");
}

#[tokio::test]
async fn only_the_body_of_a_bridged_event_counts_towards_its_size() {
    let rig = Rig::new(500, &[Direction::Export]).await;
    // As in a message of SQS, the header comes on top of the largest body.
    let event = |bytes: usize| {
        let mut event = Event::of_body("x".repeat(bytes));
        event.header.variable.push(("id".into(), Value::Text("a".repeat(36))));
        event
    };
    let lane = rig.supplier.publisher(Name::default_channel(), LaneChoice::Fresh).await.unwrap();
    lane.publish_all(&[500, 501].map(event)).await.unwrap();
    rig.here.until("all is settled", |facts| waiting(facts) == 0).await;
    assert_eq!(rig.there.facts.read(accepted), 1);
}

#[tokio::test]
async fn a_cut_link_is_a_state_and_what_waits_goes_on_after_it() {
    let rig = Rig::new(1 << 20, &[Direction::Export, Direction::Import]).await;
    until("it runs", || rig.state() == Some(BridgeState::Running)).await;
    rig.net.cut("bridge", "there");
    until("the cut is seen", || rig.state() == Some(BridgeState::Connecting)).await;
    rig.publish(&["meanwhile"]).await;
    assert_eq!(rig.there.facts.read(accepted), 0);
    rig.net.heal("bridge", "there");
    rig.there.until("it has arrived", |facts| accepted(facts) == 1).await;
    // It waits for the import there, and does not come back.
    rig.there.until("its echo was refused", |facts| waiting(facts) == 0).await;
    assert_eq!(rig.here.facts.read(accepted), 1);
    until("it runs again", || rig.state() == Some(BridgeState::Running)).await;
}

/// Events settled at the source leave no gap at the destination, and events out of sequence order
/// are not taken for repeats.
#[tokio::test]
async fn events_cross_whatever_their_ends_and_their_order_are() {
    let rig = Rig::new(1 << 20, &[Direction::Export]).await;
    until("it runs", || rig.state() == Some(BridgeState::Running)).await;
    let channel = Name::default_channel();
    let (bridge, proxy) = rig.here.facts.read(|facts| {
        (facts.bridges().next().unwrap().id(), facts.all_proxies().next().unwrap().id())
    });
    let pause = |paused| {
        rig.here.facts.apply(Command::PauseBridge { bridge, paused });
        rig.home.handle.notify_changed();
    };
    pause(true);
    until("it is paused", || rig.state() == Some(BridgeState::Paused)).await;
    let urgent = (QosKey::ORDER_POLICY, QosKey::ORDER_POLICY.parse_value("priority").unwrap());
    rig.here
        .facts
        .apply(Command::ChangeQos { target: Target::Proxy(proxy), settings: vec![urgent] });
    let reader = |facts: &Machine| Command::CreateProxy {
        channel: facts.channel_by_name(&channel).unwrap().id(),
        name: Name::new("reader").unwrap(),
        start: Start::New,
        admin: None,
        qos: Qos::default(),
        types: Default::default(),
    };
    rig.there.facts.apply(rig.there.facts.read(reader));

    let lane = rig.supplier.publisher(channel.clone(), LaneChoice::Fresh).await.unwrap();
    let event = |(priority, timeout_ms)| Event { priority, timeout_ms, ..Event::of_body("x") };
    lane.publish_all(&[(1, 0), (3, 0), (9, 100), (2, 0)].map(event)).await.unwrap();
    rig.here.facts.time().advance(200);
    pause(false);
    rig.there.until("those that have not ended are there", |facts| accepted(facts) == 3).await;
    rig.here.until("all is settled", |facts| waiting(facts) == 0).await;
    let crossed = rig.there.facts.read(|facts| {
        let found = facts.channel_by_name(&channel).unwrap();
        [1, 2, 3].map(|seq| found.slot(seq).unwrap().mark.priority)
    });
    assert_eq!(crossed, [3, 2, 1]);
    let expired =
        rig.here.facts.read(|facts| facts.proxy(proxy).unwrap().counts().get(Outcome::Expired));
    assert_eq!(expired, 1);
}

fn transform(way: Direction, known_as: Option<&str>) -> Transform {
    Transform {
        way,
        known_as: known_as.map(|name| Name::new(name).unwrap()),
        beside: None,
        source: ClusterId(1),
        destination: ClusterId(2),
        hops_max: limits::HOPS_MAX,
        origin: None,
        event_bytes_max: 200,
        priorities: [(5, -1)].into(),
    }
}

fn delivery(event: &Event) -> Delivery {
    Delivery {
        seq: 7,
        tenure: Tenure(1),
        lane: LaneId::default(),
        sequence: 1,
        delivery: 1,
        maybe_redelivered: false,
        fencing: 0,
        accepted: Timestamp(0),
        dead_letter: None,
        settled_below: 6,
        now: Timestamp(0),
        pending: 2,
        event: event.encode().unwrap(),
    }
}

#[test]
fn events_go_where_they_have_not_been_and_not_too_far() {
    let transform = transform(Direction::Export, None);
    let event = Event { priority: 5, ..Event::of_body("x") };
    let with_path = |path: &[u64]| {
        let route = Route::plain(path, 9, 9);
        Event { route: (!route.path.is_empty()).then_some(route), ..event.clone() }
    };
    let judge = |path: &[u64]| transform.decide(&delivery(&with_path(path)), ProxyId(4));
    for (path, expected) in [(&[][..], &[1][..]), (&[3, 4], &[3, 4, 1])] {
        let Decision::Forward(sent) = judge(path) else { panic!("{path:?}") };
        let sent = sent.decode().unwrap();
        let route = sent.route.clone().unwrap();
        let ids: Vec<u64> = route.path.iter().map(|cluster| cluster.0).collect();
        let told = (route.proxy, route.seq, route.floor);
        assert_eq!((ids.as_slice(), told), (expected, (ProxyId(4), 7, 6)));
        assert_eq!(Event { route: None, priority: 5, ..sent.clone() }, event);
        assert_eq!(sent.priority, -1);
    }
    assert_eq!(judge(&[3, 2]), Decision::Echo);
    assert_eq!(judge(&[9; limits::HOPS_MAX]), Decision::TooFar);
    // With a member's token, only events published here are forwarded.
    let own = Transform { hops_max: 1, ..transform };
    assert!(matches!(own.decide(&delivery(&event), ProxyId(4)), Decision::Forward(_)));
    assert_eq!(own.decide(&delivery(&with_path(&[3])), ProxyId(4)), Decision::TooFar);
}

#[test]
fn what_is_addressed_goes_to_those_clusters_alone() {
    use Direction::{Export, Import};
    for (to, way, known_as, goes) in [
        (None, Import, None, true),
        (None, Import, Some("eu"), true),
        (Some("eu"), Import, Some("eu"), true),
        (Some("us, eu"), Import, Some("eu"), true),
        (Some("us"), Import, Some("eu"), false),
        (Some("europe"), Import, Some("eu"), false),
        (Some("eu"), Import, None, false),
        (Some("us"), Export, Some("eu"), true),
        (Some("us,eu"), Export, Some("eu"), true),
        (Some("eu"), Export, Some("eu"), false),
        (Some("eu"), Export, None, true),
        (Some(""), Import, Some("eu"), true),
        (Some("buyer@example.com"), Import, Some("eu"), true),
        (Some("us, Ann Lee"), Import, None, true),
    ] {
        let mut event = Event::of_body("x");
        // Text that looks like the entry is none.
        event.header.fields = vec![("to".into(), Value::Text("nobody".into()))];
        event.header.variable =
            to.map(|to| ("to".into(), Value::Text(to.into()))).into_iter().collect();
        let fate = transform(way, known_as).decide(&delivery(&event), ProxyId(4));
        let expected =
            if goes { matches!(fate, Decision::Forward(_)) } else { fate == Decision::Elsewhere };
        assert!(expected, "{way} to {to:?} where this is {known_as:?}: {fate:?}");
    }
}

#[test]
fn an_event_keeps_its_first_place_and_no_key_of_its_supplier() {
    let hop = |path: &[u64], seq, first| {
        let accepted = Timestamp(5);
        Route { accepted, first, ..Route::plain(path, 9, seq) }
    };
    let place = HopPosition { proxy: ProxyId(9), seq: 3, accepted: Timestamp(5) };
    let transform = transform(Direction::Export, None);
    let judge = |transform: &Transform, event: &Event| {
        let came = Delivery { accepted: Timestamp(7), now: Timestamp(7), ..delivery(event) };
        let Decision::Forward(sent) = transform.decide(&came, ProxyId(4)) else {
            panic!("it stays")
        };
        let sent = sent.decode().unwrap();
        assert_eq!(Event { route: None, dedup: None, ..sent.clone() }, Event::of_body("x"));
        (sent.route.map(|route| (route.seq, route.accepted, route.first)), sent.dedup)
    };
    for (route, first) in [
        (None, None),
        (Some(hop(&[8], 3, None)), Some(place)),
        (Some(hop(&[8, 3], 6, Some(place))), Some(place)),
        (Some(hop(&[8, 3], 6, None)), None),
    ] {
        let event = Event { route, ..Event::of_body("x") };
        assert_eq!(judge(&transform, &event).0, Some((7, Timestamp(7), first)));
    }

    // A deduplication key applies only in the cluster of publication; keys set by earlier bridges
    // apply everywhere.
    let keyed = |route| Event { dedup: Some(DedupKey(5)), route, ..Event::of_body("x") };
    assert_eq!(judge(&transform, &keyed(None)).1, None);
    assert_eq!(judge(&transform, &keyed(Some(hop(&[8], 3, None)))).1, Some(DedupKey(5)));

    let routed = delivery(&Event { route: Some(hop(&[8, 3], 6, None)), ..Event::of_body("x") });
    for (beside, echo) in [(3, true), (4, false)] {
        let transform = Transform { beside: Some(ClusterId(beside)), ..transform.clone() };
        assert_eq!(transform.decide(&routed, ProxyId(4)) == Decision::Echo, echo, "{beside}");
    }
}

/// The other cluster's clock may differ, so it gets the remaining timeout rather than a deadline.
#[test]
fn what_is_left_of_a_timeout_travels() {
    let timed = Event { timeout_ms: 9, start_ms: 3, stop_ms: 8, ..Event::of_body("x") };
    let letter = crate::wire::DeadLetter {
        channel: Name::default_channel(),
        proxy: Name::new("w").unwrap(),
        seq: 1,
        attempts: 1,
        reason: String::new(),
    };
    for (now, dead_letter, expected) in [
        (0, None, (9, 3, 8)),
        (7_000, None, (5, 3, 8)),
        (99_000, None, (1, 3, 8)),
        (7_000, Some(Box::new(letter)), (0, 0, 0)),
    ] {
        let (now, accepted) = (Timestamp(now), Timestamp(3_000));
        let came = Delivery { now, accepted, dead_letter, ..delivery(&timed) };
        let Decision::Forward(sent) = transform(Direction::Export, None).decide(&came, ProxyId(4))
        else {
            panic!("it stays")
        };
        let sent = sent.qos();
        assert_eq!((sent.timeout_ms, sent.start_ms, sent.stop_ms), expected, "{now:?}");
    }
}

#[test]
fn an_event_crosses_with_the_source_and_id_that_it_has_at_its_origin() {
    let origin = Origin::new(ClusterId(1), &Name::default_channel(), ChannelId(3));
    let source = format!("/clusters/{}/channels/default/3", ClusterId(1));
    let transform = Transform { origin: Some(origin), ..transform(Direction::Export, None) };
    let identity = |event: &Event, seq, source: &str| {
        let json = event.to_cloud_event(CloudDefaults::in_channel(event, seq, source));
        (json["source"].clone(), json["id"].clone())
    };
    let cross = |event: &Event| match transform.decide(&delivery(event), ProxyId(4)) {
        Decision::Forward(sent) => sent.decode().unwrap(),
        other => panic!("{other:?}"),
    };
    for own in
        [&[][..], &[("id", "invoice-1")], &[("source", "/shop")], &[("id", "a"), ("source", "/b")]]
    {
        let mut event = Event { dedup: Some(DedupKey(5)), ..Event::of_body("x") };
        let entry = |(name, text): &(&str, &str)| (name.to_string(), Value::Text(text.to_string()));
        event.header.variable = own.iter().map(entry).collect();
        let crossed = cross(&event);
        assert_eq!(identity(&crossed, 99, "/elsewhere"), identity(&event, 7, &source), "{own:?}");
        assert_eq!(crossed.dedup, None);
    }
    let large = Event::of_body(vec![0; 140]);
    assert_eq!(cross(&large).header, large.header, "they do not fit");
    let relayed = Event { route: Some(Route::plain(&[8], 3, 1)), ..Event::of_body("x") };
    assert_eq!(cross(&relayed).header, relayed.header, "this is not its origin");
}
