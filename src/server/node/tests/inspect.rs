//! Filters, `events`, `explain`, `purge` and `seek`, asked of a node over its socket.

use super::*;
use crate::types::{
    BridgeSpec, Direction, Leg, Level, Qos, Rejection, Seq, Side, Start, Subscription, Value,
    limits,
};
use crate::wire::admin::{
    EventQuery, EventState, ProxyExplanation, ProxySpec, QosSpec, QosValidation, RetainedEvent,
    Target,
};

/// One node with the channel `orders`.
struct Rig {
    admin: AdminClient,
    client: Client,
    channel: Name,
    ready: Ready,
    node: Running,
    _dir: tempfile::TempDir,
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn spec(qos: &[(&str, &str)]) -> QosSpec {
    qos.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

fn refusal<T: std::fmt::Debug>(outcome: Result<T, AdminError>) -> Rejection {
    match outcome.unwrap_err() {
        AdminError::Refused(rejection) => rejection,
        other => panic!("no refusal: {other}"),
    }
}

/// An event of the type `shop::order` with the field `region`, or for "" one of no type and fields.
fn order(region: &str) -> Event {
    let mut event = Event::of_body(region.to_string());
    if !region.is_empty() {
        (event.header.domain, event.header.kind) = ("shop".into(), "order".into());
        event.header.fields.push(("region".into(), Value::Text(region.into())));
    }
    event
}

impl Rig {
    async fn new(qos: &[(&str, &str)]) -> Rig {
        let dir = tempfile::tempdir().unwrap();
        let event_bytes_max = ByteSize(limits::EVENT_BYTES_CEILING as u64);
        let mut node = start(Settings { event_bytes_max, ..bootstrapping(&dir.path().join("1")) });
        let ready = node.ready().await;
        let (admin, channel) = (admin(&ready.admin), name("orders"));
        let entries = QosValidation::entries(Level::Channel, &spec(qos)).unwrap();
        let set: Qos = entries.iter().flat_map(|entry| entry.settings()).collect();
        admin.create_channel_with(&channel, &set).await.unwrap();
        let client = Client::connect(Options::new([&ready.client])).await.unwrap();
        Rig { admin, client, channel, ready, node, _dir: dir }
    }

    async fn proxy(&self, proxy: &str, filter: Option<&str>) {
        let (qos, types) = (QosSpec::new(), Subscription::default().with_filter(filter));
        let spec = ProxySpec { name: name(proxy), start: Start::New, admin: None, qos, types };
        self.admin.create_proxy(&self.channel, &spec).await.unwrap();
    }

    async fn publish(&self, events: impl IntoIterator<Item = Event>) -> Vec<Seq> {
        let publisher = self.client.publisher(self.channel.clone(), LaneChoice::Fresh).await;
        let events: Vec<Event> = events.into_iter().collect();
        let acks = publisher.unwrap().publish_all(&events).await.unwrap();
        acks.into_iter().map(|ack| ack.seq).collect()
    }

    /// All pages of a query, and the number of filter errors in them.
    async fn events(&self, edit: impl FnOnce(&mut EventQuery)) -> (Vec<RetainedEvent>, u64) {
        let (mut query, mut events, mut errors) = (EventQuery::default(), Vec::new(), 0);
        edit(&mut query);
        let mut next = Some(query);
        while let Some(query) = next {
            let page = self.admin.events(&self.channel, &query).await.unwrap().value;
            next = query.after(&page);
            assert_eq!(page.unreadable, []);
            events.extend(page.events);
            errors += page.filter_errors.count;
        }
        (events, errors)
    }

    async fn seqs(&self, edit: impl FnOnce(&mut EventQuery)) -> Vec<Seq> {
        self.events(edit).await.0.iter().map(|event| event.seq).collect()
    }

    /// Waits until the explanation has this state and cause.
    async fn explained(
        &self,
        (proxy, seq): (&str, Option<Seq>),
        state: EventState,
        cause: &str,
    ) -> ProxyExplanation {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        loop {
            let report = self.admin.explain(&self.channel, seq, Some(&name(proxy))).await;
            let found = report.unwrap().value.proxies.remove(0);
            if (found.state, found.cause.as_str()) == (state, cause) {
                return found;
            }
            assert!(tokio::time::Instant::now() < deadline, "not {state}, {cause}: {found:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_listed_in_pages_and_purged() {
    let rig = Rig::new(&[]).await;
    rig.proxy("all", None).await;
    rig.proxy("eu", Some("region = 'eu'")).await;
    let count = 9_000;
    rig.publish((0..count).map(|n| order(["eu", "us", ""][n % 3]))).await;
    let every_third = |first: Seq| (first..=count as Seq).step_by(3).collect::<Vec<_>>();

    assert_eq!(rig.seqs(|_| ()).await.len(), count);
    assert_eq!(rig.seqs(|q| (q.from, q.max) = (Start::Seq(8), Some(2))).await, [8, 9]);
    assert_eq!(rig.seqs(|q| q.from = Start::Time(u64::MAX)).await, [0; 0]);
    assert_eq!(rig.seqs(|q| q.types = vec!["shop::*".parse().unwrap()]).await.len(), 6_000);
    assert_eq!(rig.seqs(|q| q.proxy = Some(name("eu"))).await, every_third(1));
    let us = Some("region = 'us'".to_string());
    assert_eq!(rig.seqs(|q| (q.filter, q.max) = (us.clone(), Some(2))).await, [2, 5]);
    let (events, errors) = rig.events(|q| q.filter = us.clone()).await;
    assert_eq!((events.len(), errors), (3_000, 3_000));

    let (channel, all) = (&rig.channel, name("all"));
    let purged = rig.admin.purge(channel, &all, Some("region = 'eu'")).await.unwrap().value;
    assert_eq!((purged.purged, purged.filter_errors.count), (3_000, 3_000));
    assert_eq!((purged.proxy.skipped, purged.proxy.pending), (3_000, 6_000));
    assert_eq!(rig.seqs(|q| (q.proxy, q.max) = (Some(all.clone()), Some(3))).await, [2, 3, 5]);
    for wanted in [6_000, 0] {
        let purged = rig.admin.purge(channel, &all, None).await.unwrap().value;
        assert_eq!((purged.purged, purged.proxy.pending), (wanted, 0));
    }
    assert_eq!(refusal(rig.admin.purge(channel, &all, Some("a ==")).await).code, Code::BadRequest);
    assert_eq!(refusal(rig.admin.purge(channel, &name("x"), None).await).code, Code::UnknownProxy);
    assert!(rig.admin.audit().await.unwrap().value.equal);
    rig.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn one_event_is_shown_however_large_or_said_to_be_gone() {
    let rig = Rig::new(&[("history_events", "1")]).await;
    let large = Event::of_body(vec![7; limits::EVENT_BYTES_CEILING - 64]);
    rig.publish([order("eu"), large.clone()]).await;
    let shown = rig.admin.event(&rig.channel, 2).await.unwrap().value.into_delivery();
    assert!(shown.seq == 2 && shown.event.body() == large.body);
    let answer = get(&rig.ready.http, "/v1/channels/orders/events/2").await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(answer.len() > 2 * large.body.len() && answer.trim_end().ends_with('}'));
    for (seq, wanted) in [
        (0, "there is no event 0: sequences begin at 1"),
        (1, "channel 'orders' no longer retains event 1"),
        (3, "channel 'orders' has no event 3 yet; its next event is 3"),
        (Seq::MAX, "yet; its next event is 3"),
    ] {
        let message = refusal(rig.admin.event(&rig.channel, seq).await).message;
        assert!(message.ends_with(wanted), "{message}");
    }
    rig.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_is_explained_from_publish_to_outcome() {
    use EventState::*;
    let rig = Rig::new(&[("on_filter_error", "skip")]).await;
    rig.publish([order("eu")]).await;
    rig.proxy("eu", Some("region = 'eu'")).await;
    rig.proxy("failing", Some("region > 1")).await;
    rig.explained(("eu", None), Waiting, "no_events").await;
    rig.publish(["eu", "us", "", "eu"].map(order)).await;

    rig.explained(("eu", Some(1)), Unknown, "before_start").await;
    rig.explained(("eu", Some(2)), Waiting, "no_consumer").await;
    rig.explained(("eu", None), Waiting, "no_consumer").await;
    rig.explained(("eu", Some(6)), Unknown, "not_published").await;
    let filtered = rig.explained(("eu", Some(3)), Filtered, "filter").await;
    let mismatch = filtered.details.mismatch.unwrap();
    assert_eq!((&*mismatch.part, &mismatch.values["region"]), ("region = 'eu'", &"us".into()));
    rig.explained(("eu", Some(4)), Filtered, "filter").await;
    rig.explained(("failing", Some(5)), Filtered, "filter_error").await;

    let metrics = get(&rig.ready.http, "/metrics").await;
    for line in [
        r#"aqueduct_filter_errors_total{channel="orders",consumer="failing"} 3"#,
        r#"_filter_latest_error_seq{channel="orders",consumer="failing",kind="cast"} 5"#,
        r#"aqueduct_filter_unevaluated{channel="orders",consumer="eu"}"#,
    ] {
        assert!(metrics.contains(line), "{line} is missing in:\n{metrics}");
    }

    let options = SubscribeOptions::durable(name("eu"));
    let mut subscriber = rig.client.subscribe(rig.channel.clone(), options).await.unwrap();
    assert_eq!(
        [subscriber.next().await.unwrap().seq, subscriber.next().await.unwrap().seq],
        [2, 5]
    );
    let in_flight = rig.explained(("eu", Some(2)), InFlight, "in_flight").await;
    assert!(in_flight.details.consumer.is_some() && in_flight.details.in_flight_ms.is_some());
    subscriber.ack(&[2]).await.unwrap();
    subscriber.settler().terminate(&[5], "no stock").await.unwrap();
    rig.explained(("eu", Some(2)), Acked, "acked").await;
    let dead = rig.explained(("eu", Some(5)), DeadLettered, "dead_lettered").await;
    let place = dead.details.dead_letter.unwrap();
    assert_eq!((place.seq, &*place.reason), (1, "terminated by consumer: no stock"));
    let letter = rig.admin.event(&place.channel, place.seq).await.unwrap().value;
    assert_eq!(letter.dead_letter.map(|origin| origin.seq), Some(5));
    drop(subscriber);
    rig.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seek_reports_its_position_and_what_is_gone() {
    let rig = Rig::new(&[("history_events", "3")]).await;
    rig.publish(["eu"; 5].map(order)).await;
    rig.proxy("p", None).await;
    for (start, position, pending, skipped, warns) in [
        (Start::Seq(4), 4, 2, 0, false),
        (Start::Seq(1), 3, 3, 0, true),
        (Start::Time(0), 3, 3, 0, true),
        (Start::All, 3, 3, 0, false),
        (Start::Seq(5), 5, 1, 2, false),
        (Start::New, 6, 0, 1, false),
    ] {
        let moved =
            rig.admin.accepting_losses().seek(&rig.channel, &name("p"), start).await.unwrap().value;
        let found = (moved.position, moved.proxy.pending, moved.proxy.skipped);
        assert_eq!((found, moved.warning.is_some()), ((position, pending, skipped), warns));
        assert_ne!(moved.before.id, moved.proxy.id);
    }
    let beyond = rig.admin.seek(&rig.channel, &name("p"), Start::Seq(7)).await;
    assert_eq!(refusal(beyond).code, Code::BadRequest);
    rig.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_best_effort_channel_is_inspected_and_purged() {
    let rig = Rig::new(&[("event_reliability", "best_effort")]).await;
    rig.proxy("p", Some("region <> 'uk'")).await;
    let seqs = rig.publish(["eu", "us", "uk"].map(order)).await;
    assert_eq!(rig.seqs(|q| q.proxy = Some(name("p"))).await, seqs[..2]);
    rig.explained(("p", Some(seqs[2])), EventState::Filtered, "filter").await;
    rig.explained(("p", Some(1)), EventState::Unknown, "earlier_leader").await;
    let purged = rig.admin.purge(&rig.channel, &name("p"), Some("region = 'us'")).await;
    assert_eq!(purged.map(|done| (done.value.purged, done.value.proxy.pending)).unwrap(), (1, 1));
    rig.explained(("p", Some(seqs[1])), EventState::Skipped, "skipped").await;
    let moved = rig
        .admin
        .accepting_losses()
        .seek(&rig.channel, &name("p"), Start::New)
        .await
        .unwrap()
        .value;
    assert_eq!((moved.position, moved.proxy.pending), (seqs[2] + 1, 0));
    rig.node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_are_set_and_appear_only_in_their_own_reports() {
    let rig = Rig::new(&[]).await;
    let (admin, channel) = (&rig.admin, rig.channel.clone());
    rig.proxy("p", Some("a = 1")).await;
    let target = Target::Proxy { channel: channel.clone(), proxy: name("p") };
    let changed = admin.set_filter(&target, Some(" a = 2\n")).await.unwrap().value;
    assert_eq!((changed.old_filter, changed.filter), (Some("a = 1".into()), Some("a = 2".into())));
    assert_eq!(refusal(admin.set_filter(&target, Some("a ==")).await).code, Code::BadRequest);
    for (side, filter) in [(Side::Consumer, "b = 1"), (Side::Supplier, "c = 1")] {
        let target = Target::Admin { channel: channel.clone(), side, admin: Name::default_admin() };
        admin.set_filter(&target, Some(filter)).await.unwrap();
        let filters = admin.filters(&channel).await.unwrap().value;
        assert_eq!(filters.admin(side, target.name()).unwrap().filter.as_deref(), Some(filter));
    }
    let proxy = admin.filters(&channel).await.unwrap().value.proxies.remove(0);
    assert_eq!((proxy.filter, proxy.admin_filter), (Some("a = 2".into()), Some("b = 1".into())));

    // A peer that accepts connections and never answers.
    let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let bridge = |filter| {
        let types = Subscription::default().with_filter(Some(filter));
        let (local, remote) = (channel.clone(), channel.clone());
        let legs = vec![Leg { way: Direction::Export, local, remote, types }];
        let servers = vec![peer.local_addr().unwrap().to_string()];
        BridgeSpec { servers, legs, ..BridgeSpec::default() }
    };
    let invalid = admin.define_bridge(&name("b"), &bridge("d ==")).await;
    assert_eq!(refusal(invalid).code, Code::BadRequest);
    let defined = admin.define_bridge(&name("b"), &bridge("d = 1")).await.unwrap().value;
    let filters = admin.bridge_filters().await.unwrap().value;
    let leg = filters.of(&name("b"), &defined.legs[0]).unwrap();
    assert_eq!(leg.filter.as_deref(), Some("d = 1"));

    let status = serde_json::to_string(&admin.status(false).await.unwrap()).unwrap();
    assert!(!status.contains(" = "), "{status}");
    rig.node.stop().await.unwrap();
}
