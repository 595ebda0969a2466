//! Programs written against release 11c9717, or the one that a test names, run against a node of
//! this build.

use std::time::Duration;

use aqueduct::client::{
    Ack, AckRange, AdminClient, AdminError, AdminOptions, Client, Fate, JobError, LaneChoice,
    Options, PublishOptions, Source, SubscribeOptions, Token, Transaction, Verdict,
};
use aqueduct::types::{
    ChannelSet, Code, DedupKey, Event, EventBytes, Header, MemberCluster, Name, Property,
    SeqRanges, Side, Start, Subscription, TokenDigest, Value,
};
use aqueduct::wire::admin::{Answer, ProxyWish, Role, ScheduleSpec, Target, qos_wish};
use tempfile::TempDir;

use crate::node::{Node, SOON};

struct Setup {
    client: Client,
    admin: AdminClient,
    orders: Name,
    _node: Node,
    _dir: TempDir,
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// A node that asks for a token, with the channel `orders`.
async fn setup() -> Setup {
    const TOKEN: &str = "the token of this test";
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, TOKEN).unwrap();
    let flags = ["--bootstrap", "--client-token-file", file.to_str().unwrap()];
    let node = Node::start(&dir.path().join("data"), &flags).await;

    let options = Options::new([&node.addr]).token(TOKEN).name("released program");
    let client = Client::connect(options).await.unwrap();
    let admin = AdminClient::new(AdminOptions {
        servers: vec![node.addr.clone()],
        token: TOKEN.into(),
        name: "released program".into(),
        cluster: client.server().map(|welcome| welcome.cluster),
        patience: SOON,
    });
    let orders = name("orders");
    admin.create_channel(&orders, &[(Property::MaxQueueLength, Some(1000))]).await.unwrap();
    Setup { client, admin, orders, _node: node, _dir: dir }
}

fn order(kind: &str, id: &str) -> Event {
    Event {
        priority: 3,
        timeout_ms: 0,
        start_ms: 0,
        stop_ms: 0,
        dedup: Some(DedupKey::of("shop", id)),
        route: None,
        header: Header {
            domain: "shop".into(),
            kind: kind.into(),
            name: id.into(),
            variable: vec![("urgent".into(), Value::Bool(true))],
            fields: vec![("total".into(), Value::Float(9.5)), ("items".into(), Value::Int(2))],
        },
        body: vec![0, 0xff, b'\n'].into(),
    }
}

#[tokio::test]
async fn it_publishes_and_subscribes() {
    let Setup { client, admin, orders, .. } = &setup().await;
    let options = SubscribeOptions::durable(name("billing"))
        .from(Start::All)
        .types(["shop::placed".parse().unwrap()]);
    let mut subscriber = client.subscribe(orders.clone(), options).await.unwrap();

    let publisher =
        client.publisher(orders.clone(), LaneChoice::Named(name("till"))).await.unwrap();
    let events = [order("viewed", "1"), order("placed", "2")];
    let acks = publisher.publish_all(&events).await.unwrap();
    assert_eq!(acks[1], Ack { lane: publisher.lane(), sequence: 2, seq: 2, duplicate: false });
    let repeat = publisher.send(events[1].encode().unwrap()).await.unwrap().await.unwrap();
    assert_eq!((repeat.seq, repeat.duplicate), (2, true));

    let delivery = subscriber.next().await.unwrap();
    assert_eq!((delivery.seq, delivery.delivery), (2, 1));
    assert_eq!(delivery.event.decode().unwrap(), events[1]);
    subscriber.nack(&[2], Duration::ZERO).await.unwrap();
    assert_eq!(subscriber.next().await.unwrap().delivery, 2);
    subscriber.ack(&[2]).await.unwrap();
    assert_eq!(subscriber.flush().await.unwrap().unconfirmed(), 0);

    let billing = &admin.channel(orders).await.unwrap().value.proxies[0];
    assert_eq!((billing.acked, billing.pending), (1, 0));
    let missing = client.publisher(name("missing"), PublishOptions::default()).await;
    assert_eq!(missing.err().map(|rejection| rejection.code), Some(Code::UnknownChannel));
}

#[tokio::test]
async fn it_pulls_settles_by_token_and_replays_a_dead_letter() {
    let Setup { client, admin, orders, .. } = &setup().await;
    let durable = SubscribeOptions::durable(name("packing"));
    let mut puller = client.puller(orders.clone(), durable).await.unwrap();
    let publisher = client.publisher(orders.clone(), LaneChoice::Fresh).await.unwrap();
    publisher.publish(&Event::of_body("parcel")).await.unwrap();

    let delivery = puller.fetch(1, SOON).await.unwrap().remove(0);
    let token: Token = puller.token(&delivery).unwrap().to_string().parse().unwrap();
    let verdict = Verdict::Terminate { reason: "no address".into() };
    assert_eq!(client.settle_token(token, verdict).await.unwrap().settled, 1);

    let letter = admin.dead_letters(orders, 0, 10).await.unwrap().value.letters.remove(0);
    assert_eq!(
        (letter.origin_seq, letter.reason.as_str()),
        (1, "terminated by consumer: no address")
    );
    let letters = SeqRanges::from_iter([letter.seq]);
    assert_eq!(admin.replay_letters(orders, &letters, false).await.unwrap().value.replayed, 1);

    // A token that the program builds from the public fields.
    let delivery = puller.fetch(1, SOON).await.unwrap().remove(0);
    assert_eq!(delivery.event.body(), "parcel");
    let Token { proxy, seq, lease, fencing } = puller.token(&delivery).unwrap();
    let token = Token { proxy, seq, lease, fencing };
    assert_eq!(client.settle_token(token, Verdict::Ack).await.unwrap().settled, 1);
}

struct Readings<'a> {
    left: Vec<EventBytes>,
    accepted: &'a mut u32,
}

impl Source for Readings<'_> {
    async fn take(&mut self, _most: usize) -> Option<Vec<EventBytes>> {
        self.left.pop().map(|event| vec![event])
    }

    fn answered(&mut self, answers: &[AckRange]) {
        for AckRange { first_sequence: _, count, fate } in answers {
            match fate {
                Fate::Accepted { first_seq: _, duplicate: _ } => *self.accepted += count,
                Fate::Refused(why) | Fate::Unknown(why) => panic!("{why}"),
            }
        }
    }
}

#[tokio::test]
async fn it_supplies_when_polled() {
    let Setup { client, admin, orders, .. } = &setup().await;
    let supplier = client.pull_supplier(orders.clone(), PublishOptions::default()).await.unwrap();
    let left = ["a", "b"].map(|body| Event::of_body(body).encode().unwrap()).to_vec();
    let mut accepted = 0;
    supplier.serve(Readings { left, accepted: &mut accepted }).await.unwrap();
    assert_eq!((accepted, admin.channel(orders).await.unwrap().value.accepted), (2, 2));

    let closure = client.pull_supplier(orders.clone(), LaneChoice::Fresh).await.unwrap();
    closure.serve(|_most: usize| async { None::<Vec<EventBytes>> }).await.unwrap();
}

#[tokio::test]
async fn it_administers() {
    let Setup { admin, orders, .. } = &setup().await;
    let Answer { role, linearizable, value: status, .. } = admin.status(false).await.unwrap();
    assert_eq!((role, linearizable, status.nodes.len()), (Role::Leader, true, 1));
    assert!(status.channels.iter().any(|channel| channel.name == *orders));

    let (fast, all) = (name("fast"), Subscription::default());
    let limit = [(Property::MaxDeliveries, Some(7))];
    admin.create_admin(orders, Side::Consumer, &fast, &limit, &all).await.unwrap();
    let wish = ProxyWish {
        name: name("billing"),
        start: Start::New,
        admin: Some(fast),
        qos: qos_wish(&[(Property::MaxInFlight, Some(5))]),
        types: all,
    };
    let proxy = admin.create_proxy(orders, &wish).await.unwrap().value.proxy;
    assert_eq!((proxy.max_deliveries, proxy.max_in_flight), (7, 5));
    let target = Target::Proxy { channel: orders.clone(), proxy: wish.name };
    admin.set_qos(&target, &[(Property::AckWait, Some(9000))]).await.unwrap();
    assert_eq!(admin.qos(&target).await.unwrap().value.qos.get(Property::AckWait), Some(9000));
    assert!(admin.suspend(&target, true).await.unwrap().value.suspended);

    let member = MemberCluster {
        name: name("eu"),
        token: TokenDigest::of_new([7; 32]).1,
        cluster: None,
        publish: "ord*".parse().unwrap(),
        consume: ChannelSet::default(),
    };
    assert!(admin.add_cluster(&member).await.unwrap().value.clusters[0].publish.has(orders));
    assert!(admin.audit().await.unwrap().value.equal);

    assert_eq!(admin.remove_channel(orders).await.unwrap().value.name, *orders);
    match admin.channel(orders).await.unwrap_err() {
        AdminError::Refused(rejection) => assert_eq!(rejection.code, Code::UnknownChannel),
        AdminError::Unreachable { patience, last } => panic!("{last} after {patience:?}"),
        AdminError::Unknown { reason } => panic!("{reason}"),
    }
}

#[tokio::test]
async fn since_99b86551_it_transacts_and_runs_a_worker() {
    let Setup { client, admin, orders, .. } = &setup().await;
    let results = name("results");
    admin.create_channel(&results, &[]).await.unwrap();
    let keep_last = [("keep_last".to_string(), "true".to_string())].into();
    let target = Target::Channel { channel: results.clone() };
    admin.change_qos_as_text(&target, &keep_last).await.unwrap();

    let mut transaction = Transaction::with_id("first");
    transaction.publish(orders.clone(), Event::of_json(&21).unwrap().encode().unwrap());
    for is_repeat in [false, true] {
        let committed = client.transact(&transaction).await.unwrap();
        assert_eq!((committed.accepted[0].seq, committed.repeated), (1, is_repeat));
    }

    let options = SubscribeOptions::durable(name("doubling")).from(Start::All);
    let worker = client.worker(orders.clone(), options).concurrency(2).run(|job| async move {
        let number: u32 = job.event.json().map_err(JobError::give_up)?;
        job.publish(name("results"), &Event::of_json(&(2 * number))?.with_subject("double"))?;
        Ok(())
    });
    let result = tokio::select! {
        ended = worker => panic!("the worker has ended: {ended:?}"),
        result = admin.wait_for_subject(&results, "double", 0, SOON) => result.unwrap().unwrap(),
    };
    assert_eq!(admin.channel(orders).await.unwrap().value.proxies[0].acked, 1);
    let cancelled = admin.cancel_subject(&results, "double").await.unwrap().value;
    assert_eq!(cancelled.forgotten, Some(result.seq));
    assert!(admin.last_event(&results, "double").await.unwrap().is_none());
}

#[tokio::test]
async fn since_99b86551_it_schedules_events() {
    let Setup { client, admin, orders, .. } = &setup().await;
    let durable = SubscribeOptions::durable(name("billing"));
    let mut puller = client.puller(orders.clone(), durable).await.unwrap();
    let tick = name("tick");
    let mut spec = ScheduleSpec::new("@every 1s", &Event::of_body("now")).unwrap();
    spec.no_overlap = true;
    assert!(admin.set_schedule(orders, &tick, &spec).await.unwrap().value.created);

    let event = puller.fetch(1, SOON).await.unwrap()[0].event.decode().unwrap();
    assert!(event.id().unwrap().starts_with("tick@"), "{event:?}");
    let report = admin.pause_schedule(orders, &tick, true).await.unwrap().value;
    assert_eq!((report.paused, report.fired), (true, 1));
    admin.remove_schedule(orders, &tick).await.unwrap();
    assert!(admin.schedules(None).await.unwrap().value.schedules.is_empty());
}
