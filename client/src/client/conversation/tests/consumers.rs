//! Example-based tests of consumers and of the conversation as a whole.

use super::*;
use crate::types::{Lease, ProxyId, Tenure, Timestamp, limits};

#[test]
fn an_ephemeral_consumer_resumes_and_hears_of_gaps() {
    let mut world = World::new(1);
    let publisher = world.lane(PublishOptions::default());
    let consumer = world.conversation.subscribe(
        Name::default_channel(),
        SubscribeOptions::default(),
        Mode::Push,
        world.now,
    );
    world.run_for(MS);
    (0..3).for_each(|i| world.publish(publisher, i));
    world.run_for(MS);
    world.inject(Fault::LoseRequests);
    world.run_for(Duration::from_secs(1));
    (3..6).for_each(|i| world.publish(publisher, i));
    world.run_for(MS);
    assert_eq!(world.taken[&consumer], [1, 2, 3, 4, 5, 6]);

    world.lose("lost");
    world.down_until = world.now + Duration::from_secs(1);
    for i in 0..4 {
        world.cluster.log.push((LaneId::default(), i, event(i)));
    }
    world.cluster.first_retained = 9;
    world.run_for(Duration::from_secs(3));
    assert_eq!(world.taken[&consumer][6..], [9, 10]);
    let gaps = world.conversation.consumer(consumer).unwrap().take_gaps();
    assert_eq!(gaps, [SeqRange { first: 7, last: 8 }]);
}

/// The server would go on sending it events, which nobody settles.
#[test]
fn a_consumer_that_was_given_up_is_detached_when_it_is_attached_after_all() {
    let mut world = World::new(1);
    world.run_for(MS);
    let options = SubscribeOptions { deadline: MS, ..SubscribeOptions::durable(name("worker")) };
    let key = world.conversation.subscribe(Name::default_channel(), options, Mode::Push, world.now);
    let asked = world.conversation.transmit(world.now).unwrap();
    let answers = world.session.as_mut().unwrap().hear(&mut world.cluster, asked, world.now);
    world.now += 2 * MS;
    world.conversation.tick(world.now);
    assert!(world.conversation.consumer(key).unwrap().failed().is_some());
    answers.into_iter().for_each(|answer| world.conversation.message(answer, world.now));
    let said = std::iter::from_fn(|| world.conversation.transmit(world.now));
    let detached =
        said.filter(|message| matches!(message, ClientMessage::Detach(d) if d.consumer == key.0));
    assert_eq!(detached.count(), 1);
}

#[test]
fn reasons_are_counted_in_what_is_settled_at_once() {
    let mut world = World::new(1);
    let worker = world.worker(Mode::Push);
    world.run_for(MS);
    world.inject(Fault::LoseRequests);
    world.down_until = world.now + Duration::from_secs(1);
    for seq in 1..=2_000 {
        let reason = format!("{seq}: {}", "x".repeat(500));
        world.conversation.settle(worker, &[seq], Verdict::Terminate { reason });
    }
    world.reconnect();
    while let Some(message) = world.conversation.transmit(world.now) {
        let bytes: usize = message.encode().1.iter().map(|part| part.len()).sum();
        assert!(bytes <= limits::MESSAGE_HEAD_BYTES_MAX, "{bytes} bytes");
    }
}

#[test]
fn refusals_for_good_end_a_consumer_and_a_client() {
    let mut world = World::new(1);
    world.cluster.open_refusals.push_back(Code::UnknownChannel);
    let worker = world.worker(Mode::Push);
    world.run_for(Duration::from_secs(1));
    let failed = world.conversation.consumer(worker).unwrap().failed().unwrap();
    assert_eq!(failed.code, Code::UnknownChannel);

    let mut world = World::new(1);
    let key = world.lane(PublishOptions::default());
    assert!(matches!(world.conversation.step(world.now), Step::Dial(..)));
    world.conversation.refused(Rejection::new(Code::Unauthorized, "wrong token"), world.now);
    assert_eq!(world.conversation.step(world.now), Step::End);
    assert_eq!(world.conversation.lane(key).unwrap().failed().unwrap().code, Code::Unauthorized);
}

#[test]
fn what_no_server_answers_is_given_up_in_time() {
    let mut world = World::new(1);
    world.down_until = Duration::MAX;
    let key = world.lane(PublishOptions::default());
    world.run_for(options().connect_timeout - MS);
    assert!(world.conversation.ended().is_none());
    world.run_for(MS);
    assert_eq!(world.conversation.ended().unwrap().code, Code::NoLeader);
    assert!(world.conversation.lane(key).unwrap().failed().is_some());

    let mut world = World::new(1);
    world.run_for(MS);
    world.inject(Fault::LoseRequests);
    world.down_until = Duration::MAX;
    let options = PublishOptions { deadline: MS * 300, ..PublishOptions::default() };
    let key = world.lane(options);
    world.run_for(MS * 300);
    assert_eq!(world.conversation.lane(key).unwrap().failed().unwrap().code, Code::NoLeader);
    assert!(world.conversation.ended().is_none());
}

#[test]
fn credit_comes_back_in_large_pieces_and_never_runs_out() {
    let mut world = World::new(1);
    let publisher = world.lane(PublishOptions::default());
    let worker = world.worker(Mode::Push);
    world.run_for(MS);
    for i in 0..500 {
        world.publish(publisher, i);
    }
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.taken[&worker].len(), 500);
    world.check_settled(worker);
}

#[test]
fn copies_of_what_is_held_are_dropped() {
    let mut world = World::new(1);
    let publisher = world.lane(PublishOptions::default());
    world.run_for(MS);
    (0..6).for_each(|i| world.publish(publisher, i));
    world.run_for(MS);
    let worker = world.worker(Mode::Push);
    // Nobody takes anything: two connections deliver the same events.
    for _ in 0..2 {
        while world.moved < 10_000 && !world.conversation.consumer(worker).unwrap().has_received() {
            world.conversation.tick(world.now);
            if !(world.advance_link() || world.move_message()) {
                world.now += MS;
            }
        }
        while world.move_message() {}
        world.lose("lost");
        world.now += Duration::from_secs(1);
    }
    while world.advance_link() || world.move_message() {}
    let held = world.conversation.consumer(worker).unwrap().take(usize::MAX);
    assert_eq!(held.iter().map(|d| d.seq).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
}

pub(super) fn delivery(seq: Seq, n: u32) -> crate::wire::Delivery {
    crate::wire::Delivery {
        seq,
        tenure: crate::types::Tenure(1),
        lane: LaneId { index: 1, position: 0 },
        sequence: seq,
        delivery: n,
        maybe_redelivered: n > 1,
        fencing: 0,
        accepted: crate::types::Timestamp(0),
        dead_letter: None,
        settled_below: 0,
        now: Timestamp(0),
        pending: 0,
        event: event("x"),
    }
}

pub(super) fn attached() -> crate::wire::Attached {
    crate::wire::Attached {
        request: 1,
        consumer: 1,
        proxy: Some(crate::types::ProxyId(1)),
        revision: 0,
        next_seq: 1,
        tenure: crate::types::Tenure(1),
        best_effort: false,
    }
}

/// It would go on where it was in the old one.
#[test]
fn a_plain_subscriber_ends_when_its_channel_is_another_one() {
    let mut c = Consumer::new(Name::default_channel(), SubscribeOptions::default(), Mode::Push);
    let answer =
        |revision| crate::wire::Attached { proxy: None, revision, next_seq: 9, ..attached() };
    for (revision, goes_on) in [(0, true), (7, true), (7, true), (0, true), (8, false)] {
        c.attach(Duration::ZERO).unwrap();
        assert_eq!(c.attached(&answer(revision)), goes_on, "{revision}");
        c.disconnected();
    }
    assert_eq!(c.failed().unwrap().code, Code::UnknownChannel);
}

#[test]
fn a_gap_is_what_did_not_come_on_an_earlier_connection() {
    let mut c = Consumer::new(Name::default_channel(), SubscribeOptions::default(), Mode::Push);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&crate::wire::Attached { proxy: None, next_seq: 2, ..attached() }));
    let timed = crate::types::Event { start_ms: 5, ..crate::types::Event::of_body("x") };
    let event = timed.encode().unwrap();
    c.deliver(vec![crate::wire::Delivery { event, ..delivery(3, 1) }]).unwrap();
    let gap = |first, last| SeqRange { first, last };
    assert_eq!(c.gap(gap(2, 4)).iter().collect::<Vec<_>>(), [gap(2, 2), gap(4, 4)]);
    assert!(c.gap(gap(3, 3)).is_empty());
    assert!(c.gap(gap(4, 4)).is_empty(), "told once");
    assert!(c.gap(gap(1, 1)).is_empty(), "from before it began");
    assert_eq!(c.take_gaps(), [gap(2, 2), gap(4, 4)]);
}

/// Under a `start_delay`, the server reports all events that started lately and are gone.
#[test]
fn a_gap_leaves_out_received_events_without_a_start_time() {
    let mut c = Consumer::new(Name::default_channel(), SubscribeOptions::default(), Mode::Push);
    let answer = |next_seq| crate::wire::Attached { proxy: None, next_seq, ..attached() };
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&answer(2)));
    c.deliver(vec![delivery(2, 1), delivery(3, 1), delivery(5, 1)]).unwrap();
    c.disconnected();
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&answer(8)));
    let gap = |first, last| SeqRange { first, last };
    assert!(c.gap(gap(2, 3)).is_empty());
    assert_eq!(c.gap(gap(2, 7)).iter().collect::<Vec<_>>(), [gap(4, 4), gap(6, 7)]);
    assert_eq!(c.take_gaps(), [gap(4, 4), gap(6, 7)]);
}

/// The last event of a window may overdraw it; more than the limit is refused by servers.
#[test]
fn no_more_credit_is_given_back_at_once_than_is_allowed() {
    let options = SubscribeOptions {
        credit_bytes: limits::CREDIT_BYTES_MAX,
        ..SubscribeOptions::durable(name("w"))
    };
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    let event = crate::types::Event::of_body(vec![7; 1 << 20]).encode().unwrap();
    let (len, count) = (event.len() as u64, limits::CREDIT_BYTES_MAX / (1 << 20) + 1);
    let deliver = |seq| crate::wire::Delivery { event: event.clone(), ..delivery(seq, 1) };
    c.deliver((1..=count).map(deliver).collect()).unwrap();
    c.take(usize::MAX);
    assert_eq!(c.credit(1, 1 << 20).unwrap().bytes, limits::CREDIT_BYTES_MAX);
    // The rest goes with the next piece.
    c.deliver((count + 1..=count + 40).map(deliver).collect()).unwrap();
    c.take(usize::MAX);
    let rest = len * (count + 40) - limits::CREDIT_BYTES_MAX;
    assert_eq!(c.credit(1, 1 << 20).unwrap().bytes, rest);
}

#[test]
fn deliveries_say_how_far_the_proxy_is() {
    let options = SubscribeOptions::durable(name("w"));
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    let came = |c: &mut Consumer| {
        c.deliver(vec![delivery(4, 1)]).unwrap();
        c.take(1).iter().map(|d| (d.settled_below, d.pending)).next().unwrap()
    };
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    told(&mut c, 3);
    assert_eq!([came(&mut c), came(&mut c)], [(3, 9); 2]);
    // What the last connection has said does not hold on the next.
    c.disconnected();
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    assert_eq!(came(&mut c), (0, 0));
}

#[test]
fn a_copy_is_dropped_once_and_a_true_redelivery_is_not() {
    use crate::types::Start;
    let options = SubscribeOptions { credit_events: 8, ..SubscribeOptions::durable(name("w")) };
    let mut c = Consumer::new(Name::default_channel(), options.from(Start::All), Mode::Push);
    let (mut batch, attached) = (0, attached());
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached));
    c.deliver(vec![delivery(1, 1), delivery(2, 1)]).unwrap();
    c.disconnected();
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached));
    // The new leader sends both again: copies of what is held.
    c.deliver(vec![delivery(1, 1), delivery(2, 1)]).unwrap();
    assert_eq!(c.take(1)[0].seq, 1);
    c.settling.settle(&[1], Verdict::Nack { delay_ms: 0 }, &mut batch);
    c.deliver(vec![delivery(1, 2), delivery(3, 1)]).unwrap();
    let seqs: Vec<Seq> = c.take(9).iter().map(|d| d.seq).collect();
    assert!(seqs.contains(&1), "the redelivery of the nacked event was dropped: {seqs:?}");
}

/// A plain subscriber goes on after the last event in order. Of those that waited for their start time the
/// server does not know which it had.
#[test]
fn events_that_started_late_come_once_to_a_plain_subscriber() {
    let mut c = Consumer::new(Name::default_channel(), SubscribeOptions::default(), Mode::Push);
    let at = |next_seq| crate::wire::Attached { proxy: None, next_seq, ..attached() };
    let timed = |seq| {
        let event = crate::types::Event { start_ms: 9, ..Default::default() }.encode().unwrap();
        crate::wire::Delivery { event, ..delivery(seq, 1) }
    };
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&at(1)));
    c.deliver(vec![delivery(5, 1), timed(3)]).unwrap();
    c.disconnected();
    let (_, target, _) = c.attach(Duration::ZERO).unwrap();
    assert!(
        matches!(target, crate::wire::AttachTarget::Volatile { resume_after: Some(5), .. }),
        "{target:?}"
    );
    assert!(c.attached(&at(6)));
    c.deliver(vec![timed(3), timed(4), delivery(6, 1)]).unwrap();
    assert_eq!(c.take(9).iter().map(|d| d.seq).collect::<Vec<_>>(), [5, 3, 4, 6]);
}

/// Verdicts name events by their place: in another channel of the name others have it.
#[test]
fn a_consumer_made_anew_meanwhile_is_another_one() {
    let options = SubscribeOptions::durable(name("w"));
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    c.deliver(vec![delivery(7, 1), delivery(8, 1)]).unwrap();
    c.disconnected();
    c.attach(Duration::ZERO).unwrap();
    let another = crate::wire::Attached { proxy: Some(crate::types::ProxyId(2)), ..attached() };
    assert!(!c.attached(&another), "the server is not told that nobody is there");
    c.deliver(vec![delivery(1, 1)]).unwrap();
    assert_eq!(c.failed().unwrap().code, crate::types::Code::UnknownProxy);
    let held: Vec<Seq> = c.take(usize::MAX).iter().map(|delivery| delivery.seq).collect();
    assert_eq!((held, c.proxy()), (vec![7, 8], Some(crate::types::ProxyId(1))));
    assert!(c.attach(Duration::MAX).is_none());
}

/// A proxy that is exclusive no longer leaves its events where they are: they are the consumer's still.
#[test]
fn what_came_under_a_token_is_kept_when_there_are_none_any_more() {
    let options = SubscribeOptions::durable(name("w"));
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    let under = |seq: Seq, fencing: u64| crate::wire::Delivery { fencing, ..delivery(seq, 1) };
    c.deliver(vec![under(1, 56), under(2, 56)]).unwrap();
    c.deliver(vec![under(3, 57), under(4, 57)]).unwrap();
    c.deliver(vec![under(5, 0)]).unwrap();
    let taken: Vec<Seq> = c.take(usize::MAX).iter().map(|delivery| delivery.seq).collect();
    assert_eq!(taken, [3, 4, 5]);
    let mut batch = 0;
    c.settling.settle(&taken, crate::client::Verdict::Ack, &mut batch);
    let said = c.settling.say(Duration::ZERO, &mut batch).unwrap();
    assert_eq!((said.fencing, said.acks.count()), (0, 3));
    assert_eq!(c.settling.say(Duration::ZERO, &mut batch), None);
}

/// The server refuses what is said under an earlier token, so what comes after a break is no copy.
#[test]
fn what_was_settled_under_an_earlier_token_comes_again() {
    let options = SubscribeOptions::durable(name("w"));
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    let under = |seq: Seq, fencing: u64| crate::wire::Delivery { fencing, ..delivery(seq, 1) };
    let take = |c: &mut Consumer, came: crate::wire::Delivery| {
        c.deliver(vec![came]).unwrap();
        c.take(usize::MAX).iter().map(|delivery| delivery.seq).collect::<Vec<Seq>>()
    };
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    assert_eq!(take(&mut c, under(1, 56)), [1]);
    assert_eq!(take(&mut c, under(2, 57)), [2]);
    c.settling.settle(&[1, 2], crate::client::Verdict::Ack, &mut 0);
    c.disconnected();
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    assert!(take(&mut c, under(2, 57)).is_empty(), "its ack is on the way");
    assert_eq!(take(&mut c, under(1, 57)), [1]);
}

#[test]
fn a_nack_is_not_sent_again_once_its_event_has_come_again() {
    let options = SubscribeOptions::durable(name("w"));
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    c.settling.settle(&[1, 2], Verdict::Nack { delay_ms: 1 }, &mut 0);
    c.settling.say(Duration::ZERO, &mut 0).unwrap();
    c.deliver(vec![delivery(1, 2)]).unwrap();
    c.disconnected();
    let again = c.settling.say(Duration::ZERO, &mut 1).unwrap();
    assert_eq!(again.nacks[0].sequences, [2].into_iter().collect());
}

#[test]
fn a_delivery_is_named_where_that_counts() {
    let lease = Some(Lease { tenure: Tenure(1), delivery: 2 });
    let nack = Verdict::Nack { delay_ms: 0 };
    for (lease, verdict, is_named) in
        [(lease, nack.clone(), true), (None, nack, false), (lease, Verdict::Ack, true)]
    {
        let mut world = World::new(1);
        assert!(matches!(world.conversation.step(world.now), Step::Dial(..)));
        world.conversation.connected("a:1", welcome(), world.now);
        let token = DeliveryToken { proxy: ProxyId(1), seq: 4, lease, fencing: 0 };
        world.conversation.settle_elsewhere(token, verdict.clone());
        let said = world.conversation.transmit(world.now);
        let Some(ClientMessage::SettleReported(of)) = said else { panic!("{verdict:?}: {said:?}") };
        assert_eq!((of.settle.proxy, of.lease.is_some()), (ProxyId(1), is_named));
    }
}

fn said(world: &mut World) -> Vec<ClientMessage> {
    std::iter::from_fn(|| world.conversation.transmit(world.now)).collect()
}

/// Else the server would give to others what was processed.
#[test]
fn what_was_settled_is_said_before_the_goodbye() {
    let mut world = World::new(1);
    let worker = world.worker(Mode::Push);
    world.run_for(MS);
    let mut heard = Vec::new();
    for seq in 1..=8 {
        // Nothing is confirmed.
        world.conversation.settle(worker, &[seq], Verdict::Ack);
        heard.extend(said(&mut world));
    }
    world.conversation.leave_consumer(worker);
    heard.extend(said(&mut world));
    let goodbye = heard.iter().position(|m| matches!(m, ClientMessage::Detach(_))).unwrap();
    let acked = heard[..goodbye].iter().map(|message| match message {
        ClientMessage::SettleReported(of) => of.settle.acks.count(),
        _ => 0,
    });
    assert_eq!(acked.sum::<u64>(), 8, "{heard:?}");
}

#[test]
fn a_touch_that_was_sent_is_news() {
    let mut world = World::new(1);
    let worker = world.worker(Mode::Push);
    world.run_for(MS);
    world.conversation.news();
    world.conversation.settle(worker, &[1], Verdict::Touch);
    assert_eq!(said(&mut world).len(), 1);
    assert!(world.conversation.is_idle() && world.conversation.news().contains(&worker));
}

/// A goodbye can cross any answer to the attaching.
#[test]
fn who_leaves_while_attaching_is_waited_for_by_nobody() {
    let refusal = Rejection::new(Code::UnknownChannel, "it is gone");
    let leave = |answer: &dyn Fn(u32, Key) -> ServerMessage| {
        let mut world = World::new(1);
        world.run_for(MS);
        let worker = world.worker(Mode::Push);
        let asked = said(&mut world);
        let [ClientMessage::Attach(attach)] = &asked[..] else { panic!("{asked:?}") };
        world.conversation.leave_consumer(worker);
        assert!(!world.conversation.has_left(worker));
        world.conversation.message(answer(attach.request, worker), world.now);
        assert!(world.conversation.has_left(worker), "whoever left waits for ever");
        assert!(!world.conversation.awaits_answer(), "the server seems to owe an answer");
    };
    leave(&|request, _| crate::wire::Failed { request, rejection: refusal.clone() }.into());
    leave(&|_, worker| crate::wire::Closed { consumer: worker.0, reason: None }.into());
}

fn told(c: &mut Consumer, settled_below: Seq) {
    c.told_of(
        crate::wire::Backlog {
            consumer: 1,
            settled_below,
            pending: 9,
            now: Timestamp(0),
            ack_wait_ms: 30_000,
            spared_bytes: 0,
        },
        Duration::ZERO,
    );
}

/// A consumer with events 1 to 5 waiting under a lease of 30 s, since second 1.
fn holding(mode: Mode, fencing: u64) -> Consumer {
    let mut c = Consumer::new(Name::default_channel(), SubscribeOptions::durable(name("w")), mode);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    told(&mut c, 1);
    let events = (1..=5).map(|seq| crate::wire::Delivery { fencing, ..delivery(seq, 1) });
    c.deliver(events.collect()).unwrap();
    assert!(touched(&mut c, 1).is_empty());
    c
}

/// The events whose leases are renewed at this second.
fn touched(c: &mut Consumer, seconds: u64) -> Vec<Seq> {
    let (now, mut batch) = (Duration::from_secs(seconds), seconds);
    c.renew(now, &mut batch);
    let touches = c.settling.say(now, &mut batch).map(|said| said.touches).unwrap_or_default();
    touches.iter().flat_map(|range| range.first..=range.last).collect()
}

#[test]
fn waiting_and_guarded_events_keep_their_leases() {
    for mode in [Mode::Push, Mode::Pull] {
        let mut c = holding(mode, 0);
        assert!(touched(&mut c, 10).is_empty());
        assert_eq!(touched(&mut c, 11), [1, 2, 3, 4, 5], "although nothing was taken");
        c.take(2);
        let guard = c.guard(vec![2]);
        assert_eq!(touched(&mut c, 21), [2, 3, 4, 5]);
        c.unguard(guard);
        assert_eq!(touched(&mut c, 31), [3, 4, 5]);
        c.disconnected();
        assert!(touched(&mut c, 41).is_empty(), "touches do not pile up without a connection");
    }
}

#[test]
fn an_exclusive_consumer_that_hangs_falls_silent() {
    let mut c = holding(Mode::Push, 57);
    c.take(1);
    assert!(touched(&mut c, 2).is_empty());
    assert_eq!(touched(&mut c, 12), [2, 3, 4, 5]);
    assert!(touched(&mut c, 30).is_empty());
    c.guard(vec![1]);
    assert_eq!(touched(&mut c, 31), [1, 2, 3, 4, 5]);
}

#[test]
fn a_puller_releases_what_was_not_taken_or_came_after_its_goodbye() {
    let mut c = holding(Mode::Pull, 0);
    c.take(3);
    c.leave();
    c.deliver(vec![delivery(6, 1)]).unwrap();
    c.release(&[3], &mut 0);
    let nacks = c.settling.say(Duration::ZERO, &mut 0).unwrap().nacks;
    let sequences = [SeqRange { first: 3, last: 6 }].into_iter().collect();
    assert_eq!(nacks, [crate::wire::Nack { sequences, delay_ms: crate::wire::Nack::RELEASE }]);
}

/// An event may come twice to the holder of an exclusive consumer, and be settled twice.
#[test]
fn what_is_settled_again_is_settled_under_the_same_token() {
    let options = SubscribeOptions::durable(name("w"));
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    let mut batch = 0;
    for below in [1, 1, 9] {
        told(&mut c, below);
        c.deliver(vec![crate::wire::Delivery { fencing: 57, ..delivery(5, 1) }]).unwrap();
        c.take(1);
        c.settling.settle(&[5], Verdict::Ack, &mut batch);
        assert_eq!(c.settling.say(Duration::ZERO, &mut batch).unwrap().fencing, 57);
    }
}

#[test]
fn a_consumer_that_exists_otherwise_is_taken_as_it_is_if_that_will_do() {
    use crate::types::{Code, Rejection, Subscription};
    let types: Subscription = ["a::b".parse().unwrap()].into_iter().collect();
    let options =
        SubscribeOptions { types, takes_as_is: true, ..SubscribeOptions::durable(name("w")) };
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    let picks = |c: &mut Consumer| match c.attach(Duration::ZERO) {
        Some((_, crate::wire::AttachTarget::Durable { types, .. }, _)) => !types.is_empty(),
        other => panic!("{other:?}"),
    };
    let exists = || Rejection::new(Code::ProxyExists, "it wants other types");
    assert!(picks(&mut c));
    c.refused(exists(), Duration::ZERO, |_| Duration::ZERO);
    assert!(!picks(&mut c));
    assert!(c.attached(&attached()));
    c.disconnected();
    assert!(picks(&mut c), "should it be gone, the new one is to be what was asked for");
}

/// `qos set` and `proxy subscribe` reach consumers that are there.
#[test]
fn a_consumer_whose_proxy_was_changed_meanwhile_goes_on() {
    use crate::types::{Code, Rejection};
    let exists = || Rejection::new(Code::ProxyExists, "it has another order");
    let qos = [(crate::types::QosKey::ORDER_POLICY, 2)].into();
    let options = SubscribeOptions { qos, ..SubscribeOptions::durable(name("w")) };
    let attach = |c: &mut Consumer| c.attach(Duration::ZERO).expect("it asks again");
    let mut c = Consumer::new(Name::default_channel(), options.clone(), Mode::Push);
    attach(&mut c);
    assert!(c.attached(&attached()));
    c.disconnected();
    attach(&mut c);
    c.refused(exists(), Duration::ZERO, |_| Duration::ZERO);
    attach(&mut c);
    assert!(c.attached(&attached()) && c.failed().is_none());

    let mut stranger = Consumer::new(Name::default_channel(), options, Mode::Push);
    attach(&mut stranger);
    stranger.refused(exists(), Duration::ZERO, |_| Duration::ZERO);
    assert_eq!(stranger.failed().map(|why| why.code), Some(Code::ProxyExists));
}

/// After `recover` or `restore`: the same names and numbers, other events.
#[test]
fn verdicts_are_not_taken_to_another_cluster() {
    let mut world = World::new(1);
    let worker = world.worker(Mode::Push);
    let publisher = world.lane(PublishOptions::default());
    world.run_for(MS);
    (0..3).for_each(|i| world.publish(publisher, i));
    world.run_for(MS);
    let proxy = world.conversation.consumer(worker).unwrap().proxy().unwrap();
    world.lose("the majority is gone");
    world.conversation.settle(worker, &[3], Verdict::Ack);
    let token = crate::client::DeliveryToken { proxy, seq: 2, lease: None, fencing: 0 };
    let by_token = world.conversation.settle_elsewhere(token, Verdict::Ack);
    let another = Welcome { cluster: crate::types::ClusterId(9), ..welcome() };
    world.conversation.connected("a:1", another, world.now);
    let said: Vec<_> = std::iter::from_fn(|| world.conversation.transmit(world.now)).collect();
    let about_events = |m: &ClientMessage| {
        matches!(m, ClientMessage::SettleReported(_) | ClientMessage::Attach(_))
    };
    assert!(!said.iter().any(about_events), "{said:?}");
    let consumer = world.conversation.consumer(worker).unwrap();
    assert_eq!(consumer.failed().unwrap().code, crate::types::Code::WrongCluster);
    assert_eq!(consumer.settling.totals().refused, 1);
    assert_eq!(world.conversation.settled_elsewhere(by_token).unwrap().totals().refused, 1);
}

#[test]
fn an_attempt_that_was_refused_all_the_time_says_why() {
    let mut world = World::new(1);
    let options = SubscribeOptions { deadline: MS * 50, ..SubscribeOptions::durable(name("w")) };
    let now = world.now;
    let key = world.conversation.subscribe(Name::default_channel(), options, Mode::Push, now);
    let consumer = world.conversation.consumer(key).unwrap();
    let full = crate::types::Rejection::new(crate::types::Code::Overloaded, "there are too many");
    consumer.refused(full.clone(), now, |_| Duration::from_secs(9));
    world.now += MS * 60;
    world.conversation.tick(world.now);
    assert_eq!(world.conversation.consumer(key).unwrap().failed(), Some(&full));
}

#[test]
fn a_client_that_a_limit_keeps_out_gives_that_as_the_cause() {
    let options = crate::client::Options::new(["a:1"]);
    let deadline = MS + options.connect_timeout;
    let mut conversation = super::Conversation::new(options, 1, MS);
    conversation.step(MS);
    let full = Rejection::new(Code::Overloaded, "there are too many").hint("close some");
    conversation.refused(full.clone(), MS);
    conversation.tick(deadline);
    assert_eq!(conversation.ended(), Some(&Rejection { code: Code::NoLeader, ..full }));
}

#[test]
fn never_is_a_time_to_wait() {
    let mut options = crate::client::Options::new(["a:1"]);
    let never = Duration::MAX;
    (options.connect_timeout, options.answer_timeout) = (never, never);
    (options.silence_timeout, options.ping_after) = (never, never);
    let mut conversation = super::Conversation::new(options, 1, MS);
    conversation.step(MS);
    conversation.connected("a:1", welcome(), MS);
    conversation.tick(MS * 2);
    assert!(conversation.wake_at() > Some(MS * 2));
}

#[test]
fn what_is_given_back_between_two_connections_is_taken_when_it_comes_again() {
    let options = SubscribeOptions::durable(name("w"));
    let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    c.deliver(vec![delivery(1, 1), delivery(2, 1)]).unwrap();
    c.disconnected();
    assert_eq!(c.take(1)[0].seq, 1);
    c.settle(&[1], Verdict::Nack { delay_ms: 0 }, &mut 0);
    c.settling.say(Duration::ZERO, &mut 0).unwrap();
    c.attach(Duration::ZERO).unwrap();
    assert!(c.attached(&attached()));
    c.deliver(vec![delivery(1, 2), delivery(2, 2)]).unwrap();
    assert_eq!(Vec::from_iter(c.take(9).iter().map(|d| d.seq)), [2, 1]);
}

#[test]
fn a_subscriber_that_had_a_place_asks_for_it_again() {
    for had_one in [true, false] {
        let options = SubscribeOptions::default().from(crate::types::Start::All);
        let mut c = Consumer::new(Name::default_channel(), options, Mode::Push);
        if had_one {
            assert!(c.attached(&crate::wire::Attached { proxy: None, ..attached() }));
            c.disconnected();
        }
        c.attach(Duration::ZERO).unwrap();
        let full = crate::types::Rejection::new(Code::TooManyProxies, "full");
        c.refused(full, Duration::ZERO, |_| Duration::ZERO);
        assert_eq!(c.attach(Duration::ZERO).is_some(), had_one);
    }
}
