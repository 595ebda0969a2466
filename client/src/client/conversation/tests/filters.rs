//! Tests of filters, of moved proxies, and of lanes with many refused events.

use super::consumers::{attached, delivery};
use super::*;
use crate::types::{FilterError, FilterErrors, ProxyId, Rejection};
use crate::wire::{
    AckRun, Attach, AttachTarget, Attached, Closed, Deliver, Failed, FilterFailed, LaneOpened,
    Moved, PublishAck, PullDone, SettleConfirmed, SettleReported,
};

const NOW: Duration = Duration::ZERO;

/// One consumer, and a test in the role of the server.
struct Scene {
    conversation: Conversation,
    key: Key,
}

impl Scene {
    fn new(subscribe: SubscribeOptions, mode: Mode) -> Scene {
        let mut conversation = Conversation::new(options(), 1, NOW);
        conversation.connected("a:1", welcome(), NOW);
        let key = conversation.subscribe(Name::default_channel(), subscribe, mode, NOW);
        Scene { conversation, key }
    }

    /// A durable consumer of proxy 1 that has taken events 1 and 2, and has 3 in its buffer.
    fn working(mode: Mode) -> Scene {
        let options = SubscribeOptions { credit_events: 4, ..SubscribeOptions::durable(name("w")) };
        let mut scene = Scene::new(options, mode);
        scene.attach(Some(1));
        scene.deliver(&[1, 2, 3]);
        scene.consumer().take(2);
        scene
    }

    fn consumer(&mut self) -> &mut Consumer {
        self.conversation.consumer(self.key).unwrap()
    }

    fn hear(&mut self, message: impl Into<ServerMessage>) {
        self.conversation.message(message.into(), NOW);
        assert_eq!(self.conversation.should_leave(), None);
    }

    fn said(&mut self) -> Vec<ClientMessage> {
        std::iter::from_fn(|| self.conversation.transmit(NOW)).collect()
    }

    fn asked(&mut self) -> Attach {
        match self.said().pop() {
            Some(ClientMessage::Attach(attach)) => attach,
            other => panic!("{other:?}"),
        }
    }

    fn attach(&mut self, proxy: Option<u64>) -> Attach {
        let attach = self.asked();
        let (request, proxy) = (attach.request, proxy.map(ProxyId));
        self.hear(Attached { request, proxy, next_seq: 4, ..attached() });
        attach
    }

    fn reconnect(&mut self) {
        self.conversation.disconnected("lost".into(), NOW);
        self.conversation.connected("a:1", welcome(), NOW);
        if self.consumer().proxy().is_some() {
            assert!(matches!(self.conversation.transmit(NOW), Some(ClientMessage::Claim(_))));
        }
    }

    fn deliver(&mut self, seqs: &[Seq]) {
        let events = seqs.iter().map(|seq| delivery(*seq, 1)).collect();
        self.hear(Deliver { consumer: self.key.0, tenure: attached().tenure, events });
    }

    fn moved(&mut self, first_id: u64) {
        self.hear(Moved { consumer: self.key.0, first_id: ProxyId(first_id) });
    }

    fn close(&mut self) {
        self.hear(Closed { consumer: self.key.0, reason: Some(unknown_proxy()) });
    }

    /// Acks `seq`, which the server refuses because it does not know the proxy.
    fn ack_in_vain(&mut self, seq: Seq) {
        self.conversation.settle(self.key, &[seq], Verdict::Ack);
        let Some(ClientMessage::SettleReported(SettleReported { settle, .. })) =
            self.conversation.transmit(NOW)
        else {
            panic!()
        };
        let (batch, proxy, refused) = (settle.batch, settle.proxy, Some(unknown_proxy()));
        self.hear(SettleConfirmed { batch, proxy, settled: 0, already: Vec::new(), refused });
    }

    fn take(&mut self) -> Vec<Seq> {
        self.consumer().take(usize::MAX).iter().map(|delivery| delivery.seq).collect()
    }
}

fn unknown_proxy() -> Rejection {
    Rejection::new(Code::UnknownProxy, "gone")
}

fn filter_of(attach: &Attach) -> Option<&str> {
    let (AttachTarget::Durable { types, .. } | AttachTarget::Volatile { types, .. }) =
        &attach.target;
    types.filter()
}

#[test]
fn a_plain_subscriber_keeps_its_filter_and_adds_up_its_errors() {
    let mut scene = Scene::new(SubscribeOptions::default().filter("a"), Mode::Push);
    let latest = |seq| Some(FilterError { seq, kind: "cast".into(), message: String::new() });
    for (seq, total) in [(5, 3), (9, 6)] {
        assert_eq!(filter_of(&scene.attach(None)), Some("a"));
        for count in [1, 3] {
            let errors = FilterErrors { count, latest: latest(seq) };
            scene.hear(FilterFailed { consumer: scene.key.0, errors });
        }
        scene.reconnect();
        let expected = FilterErrors { count: total, latest: latest(seq) };
        assert_eq!(*scene.consumer().filter_errors(), expected);
    }
}

#[test]
fn a_running_consumer_accepts_a_changed_filter() {
    let options = SubscribeOptions::durable(name("w")).filter("a");
    let mut scene = Scene::new(options, Mode::Push);
    scene.attach(Some(1));
    scene.reconnect();
    let request = scene.asked().request;
    scene.hear(Failed { request, rejection: Rejection::new(Code::ProxyExists, "differs") });
    assert_eq!(filter_of(&scene.attach(Some(1))), None);
    assert_eq!(scene.consumer().failed(), None);
}

#[test]
fn after_a_move_events_come_again_and_earlier_verdicts_settle_nothing() {
    for is_connected in [true, false] {
        let mut scene = Scene::working(Mode::Push);
        if !is_connected {
            scene.reconnect();
        }
        scene.ack_in_vain(1);
        if is_connected {
            scene.moved(1);
            scene.close();
        }
        scene.moved(1);
        scene.attach(Some(2));
        scene.deliver(&[1, 2, 3]);

        scene.conversation.settle(scene.key, &[2], Verdict::Ack);
        assert_eq!(scene.consumer().proxy_of(2), Some(ProxyId(1)));
        assert!(!scene.said().iter().any(|said| matches!(said, ClientMessage::SettleReported(_))));
        let totals = scene.consumer().settling.totals().clone();
        assert_eq!(
            totals,
            Settlements { given: 2, confirmed: 2, already: 2, ..Default::default() }
        );

        assert_eq!(scene.take(), [1, 2, 3]);
        scene.conversation.settle(scene.key, &[2], Verdict::Ack);
        let said = scene.said();
        let [
            ClientMessage::SettleReported(SettleReported { settle, .. }),
            ClientMessage::Credit(credit),
        ] = &said[..]
        else {
            panic!("{said:?}")
        };
        assert_eq!((settle.proxy, settle.acks.count()), (ProxyId(2), 1));
        // After a reconnection, the attach request had deducted the buffered event.
        assert_eq!(credit.events, if is_connected { 3 } else { 4 });
    }
}

#[test]
fn a_fetch_continues_through_a_move() {
    for is_refused in [true, false] {
        let mut scene = Scene::working(Mode::Pull);
        scene.take();
        scene.consumer().fetch(10, 1000, Duration::from_secs(5));
        let Some(ClientMessage::PullNamed(pull)) = scene.said().pop() else { panic!() };
        scene.moved(1);
        scene.close();
        scene.moved(1);
        scene.attach(Some(2));
        assert!(matches!(scene.said()[..], [ClientMessage::PullNamed(_)]));
        let (request, consumer) = (pull.leased.pull.request, pull.leased.pull.consumer);
        match is_refused {
            true => scene.hear(Failed { request, rejection: unknown_proxy() }),
            false => scene.hear(PullDone { request, consumer, delivered: 0 }),
        }
        assert_eq!((scene.said(), scene.consumer().failed()), (Vec::new(), None));
    }
}

#[test]
fn a_pull_and_an_attach_wait_behind_the_deliveries_of_another_consumer() {
    let mut scene = Scene::working(Mode::Pull);
    scene.take();
    scene.consumer().fetch(10, 1000, NOW);
    let options = SubscribeOptions::durable(name("w"));
    let deadline = options.deadline;
    let second = scene.conversation.subscribe(Name::default_channel(), options, Mode::Pull, NOW);
    scene.said();
    let (consumer, events) = (second.0 + 1, vec![delivery(4, 1)]);
    let other = Deliver { consumer, tenure: attached().tenure, events };
    scene.conversation.message(other.into(), deadline - MS);

    for (now, code) in [(deadline, None), (deadline * 2, Some(Code::NoLeader))] {
        scene.conversation.tick(now);
        let fetched = scene.consumer().fetched();
        assert_eq!(fetched.map(|result| result.unwrap_err().code), code);
        let failed = scene.conversation.consumer(second).unwrap().failed();
        assert_eq!(failed.map(|rejection| rejection.code), code);
    }
}

#[test]
fn a_deleted_proxy_ends_its_consumer_even_if_its_successor_was_moved() {
    for is_connected in [true, false] {
        let mut scene = Scene::working(Mode::Push);
        if is_connected {
            scene.ack_in_vain(1);
            scene.close();
        } else {
            scene.reconnect();
            scene.ack_in_vain(1);
            scene.moved(2);
            scene.attach(Some(3));
        }
        let consumer = scene.consumer();
        assert_eq!(consumer.failed().unwrap().code, Code::UnknownProxy);
        assert_eq!((consumer.settling.totals().refused, consumer.settling.is_idle()), (1, true));
    }
}

/// Publishes `count` events to a server that refuses each sequence divisible by `every`. Returns
/// the refused sequences, and how many events were sent in all.
fn publish_with_refusals(count: u64, every: u64, names_the_event: bool) -> (Vec<u64>, u64) {
    let mut conversation = Conversation::new(options(), 1, NOW);
    conversation.connected("a:1", welcome(), NOW);
    let key = conversation.open_lane(Name::default_channel(), PublishOptions::default(), NOW);
    let Some(ClientMessage::OpenLane(open)) = conversation.transmit(NOW) else { panic!() };
    let (lane, epoch) = (LaneId::default(), 1);
    let opened = LaneOpened {
        request: open.request,
        lane,
        epoch,
        held_since: 1,
        last_sequence: 0,
        channel_interest: true,
        best_effort: false,
    };
    conversation.message(opened.into(), NOW);
    for n in 0..count {
        conversation.lane(key).unwrap().push(event(n), NOW, NOW);
    }
    let (mut next, mut sent) = (1, 0);
    while conversation.lane(key).unwrap().unanswered() > 0 {
        let said: Vec<_> = std::iter::from_fn(|| conversation.transmit(NOW)).collect();
        assert!(!said.is_empty(), "the lane is stuck");
        for message in said {
            let publish = match message {
                ClientMessage::Publish(publish) => publish,
                ClientMessage::Skip(skip) => {
                    next = skip.through + 1;
                    continue;
                }
                other => panic!("{other:?}"),
            };
            let (first, end) =
                (publish.first_sequence, publish.first_sequence + publish.count as u64);
            sent += end - first;
            let mut ack = PublishAck { lane, epoch, runs: Vec::new(), refused: None };
            if first == next {
                next = first.next_multiple_of(every).min(end);
                let count = (next - first) as u32;
                ack.runs.extend((count > 0).then_some(AckRun {
                    first_sequence: first,
                    count,
                    first_seq: first,
                    duplicate: false,
                }));
                let expected = names_the_event.then_some(next);
                let rejection = Rejection { expected, ..Rejection::new(Code::BadRequest, "no") };
                ack.refused = (next < end).then_some(rejection);
            } else {
                ack.refused = Some(Rejection::out_of_sequence(first, next));
            }
            conversation.message(ack.into(), NOW);
        }
    }
    let lane = conversation.lane(key).unwrap();
    let refused = std::iter::from_fn(|| lane.report())
        .filter(|report| matches!(report.fate, PublishOutcome::Refused(_)));
    (refused.map(|report| report.first_sequence).collect(), sent)
}

#[test]
fn many_refusals_are_attributed_exactly_and_cost_a_linear_number_of_resends() {
    const COUNT: u64 = 5000;
    for names_the_event in [true, false] {
        for every in [1, 2, 7, 100, 4500] {
            let (refused, sent) = publish_with_refusals(COUNT, every, names_the_event);
            assert_eq!(refused, (1..=COUNT / every).map(|n| n * every).collect::<Vec<_>>());
            assert!(sent <= 10 * COUNT, "{sent} events were sent with every {every}th refused");
        }
    }
}
