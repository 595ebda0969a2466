//! A delivery belongs to the user who got it.

use super::super::driver::SessionUser;
use super::super::{Outbox, Outgoing, start};
use super::leases::{give_up, nack, touch};
use super::*;
use crate::types::Lease;

/// The sessions of each test. Anna and Bert are restricted, and have two each.
const ANNA: u64 = 1;
const ANNA_ELSEWHERE: u64 = 2;
const BERT: u64 = 3;
const BERT_ELSEWHERE: u64 = 4;
const ROOT: u64 = 5;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn ack(proxy: ProxyId) -> Settle {
    settle(9, proxy, &[1])
}

fn delay(proxy: ProxyId) -> Settle {
    Settle { nacks: vec![Nack { sequences: seqs(&[1]), delay_ms: 60_000 }], ..nack(proxy) }
}

fn release(proxy: ProxyId) -> Settle {
    Settle { nacks: vec![Nack { sequences: seqs(&[1]), delay_ms: Nack::RELEASE }], ..nack(proxy) }
}

/// Where event 1 is after its delivery to Anna.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Place {
    AtConsumer,
    /// Her puller has detached and left its lease.
    Left,
    /// Her connection broke, and the event awaits redelivery.
    Ready,
    Delayed,
}

const PLACES: [Place; 4] = [Place::AtConsumer, Place::Left, Place::Ready, Place::Delayed];

impl Rig {
    fn introduce(&mut self) {
        for (session, user) in (ANNA..).zip(["anna", "anna", "bert", "bert", "root"]) {
            let user = SessionUser { name: name(user), restricted: session != ROOT };
            self.driver.set_user(SessionId(session), &user);
        }
    }

    fn delivered_to_anna(place: Place) -> (Rig, ProxyId) {
        let mut rig = Rig::new();
        rig.introduce();
        let proxy = rig.proxy(Qos::default());
        rig.publish(&["a"]);
        if place == Place::Left {
            rig.attach(ANNA, Attachment::Durable(proxy), Mode::Pull);
            let consumer = ConsumerId { session: SessionId(ANNA), handle: 7 };
            rig.ask(plain_pull(consumer, 1, (1, 99), 0));
        } else {
            rig.attach(ANNA, Attachment::Durable(proxy), PUSH);
        }
        assert_eq!(rig.run().0, [(ANNA, 1, 1)]);
        match place {
            Place::AtConsumer => {}
            Place::Left | Place::Ready => rig.driver.disconnect(SessionId(ANNA), Departure::Lost),
            Place::Delayed => assert_eq!(rig.by_token(ANNA, delay(proxy)), Ok(0)),
        }
        rig.run();
        (rig, proxy)
    }

    /// The answer to a settlement, if it gets one.
    fn answer(
        &mut self,
        session: u64,
        settle: Settle,
        lease: Option<Lease>,
    ) -> Option<SettleConfirmed> {
        self.ask(settlement(SessionId(session), settle, lease));
        match &self.run().1[..] {
            [] => None,
            [ServerMessage::SettleConfirmed(answer)] => Some(answer.clone()),
            other => panic!("{other:?}"),
        }
    }

    /// Settles with the token of a first delivery in this tenure.
    fn by_token(&mut self, session: u64, settle: Settle) -> Result<u64, Code> {
        let lease = Lease { tenure: self.driver.tenure(), delivery: 1 };
        self.by_lease(session, settle, lease)
    }

    fn by_lease(&mut self, session: u64, settle: Settle, lease: Lease) -> Result<u64, Code> {
        let answer = self.answer(session, settle, Some(lease)).expect("a token is answered");
        answer.refused.map_or(Ok(answer.settled), |refusal| Err(refusal.code))
    }

    /// The state of event 1, with its lease or delay, and the number of proposals so far.
    fn state(&mut self, proxy: ProxyId) -> (String, usize) {
        let (driver, now) = (&mut self.driver, self.cluster.now());
        let explained =
            self.cluster.read_pair(|machines| driver.explain(&machines, proxy, Some(1), now));
        (format!("{:?}", explained.unwrap()), self.proposals)
    }
}

#[test]
fn another_users_settlement_changes_nothing_wherever_the_event_is() {
    for place in PLACES {
        for verdict in [ack, nack, delay, release, touch, give_up] {
            let (mut rig, proxy) = Rig::delivered_to_anna(place);
            // So that a renewed lease or a new delay would differ.
            rig.cluster.time().advance(1000);
            let (before, said) = (rig.state(proxy), verdict(proxy));
            assert_eq!(
                rig.by_token(BERT, said.clone()),
                Err(Code::NotAllowed),
                "{place:?} {said:?}"
            );

            let ends = !said.acks.is_empty() || !said.terms.is_empty();
            let already = if ends { vec![(SeqRange::one(1), None)] } else { Vec::new() };
            let expected = SettleConfirmed { already, ..confirmed(9, proxy, 0) };
            let answer = rig.answer(BERT, said.clone(), None);
            assert_eq!(answer, said.touches.is_empty().then_some(expected), "{place:?} {said:?}");
            assert_eq!(rig.state(proxy), before, "{place:?} {said:?}");
        }
    }
}

#[test]
fn the_user_and_an_unrestricted_session_settle_from_anywhere() {
    for (place, session) in PLACES.into_iter().flat_map(|p| [(p, ANNA_ELSEWHERE), (p, ROOT)]) {
        for verdict in [ack, give_up] {
            let (mut rig, proxy) = Rig::delivered_to_anna(place);
            assert_eq!(rig.by_token(session, verdict(proxy)), Ok(1), "{place:?} {session}");
        }
    }
}

#[test]
fn a_batch_settles_its_own_events_and_reports_the_others() {
    let (mut rig, proxy) = Rig::delivered_to_anna(Place::Left);
    rig.attach(BERT, Attachment::Durable(proxy), PUSH);
    rig.publish(&["b", "c"]);
    assert_eq!(rig.run().0, [(BERT, 2, 1), (BERT, 3, 1)]);
    let already = vec![(SeqRange::one(1), None)];
    let expected = SettleConfirmed { already, ..confirmed(9, proxy, 2) };
    assert_eq!(rig.answer(BERT, settle(9, proxy, &[1, 2, 3]), None), Some(expected));
    assert_eq!(rig.by_token(ANNA_ELSEWHERE, ack(proxy)), Ok(1));
}

#[test]
fn a_redelivery_passes_the_event_to_its_new_user() {
    let (mut rig, proxy) = Rig::delivered_to_anna(Place::Ready);
    rig.attach(BERT, Attachment::Durable(proxy), PUSH);
    assert_eq!(rig.run().0, [(BERT, 1, 2)]);
    assert_eq!(rig.by_token(ANNA_ELSEWHERE, ack(proxy)), Err(Code::NotAllowed));
    assert_eq!(rig.by_token(BERT_ELSEWHERE, ack(proxy)), Ok(1));
}

#[test]
fn a_token_works_after_a_failover() {
    for place in PLACES {
        let (mut rig, proxy) = Rig::delivered_to_anna(place);
        let lease = Lease { tenure: rig.driver.tenure(), delivery: 1 };
        rig.cluster.begin_tenure();
        rig.driver = Driver::new(rig.cluster.tenure().unwrap(), rig.driver.next_token(), false);
        rig.introduce();
        if place == Place::Delayed {
            // Bert's demand brings the delayed event into the window, but not to him.
            rig.attach(BERT, Attachment::Durable(proxy), PUSH);
            assert_eq!(
                (rig.run().0, rig.driver.stats(&[proxy], rig.cluster.now())[&proxy].in_flight),
                (vec![], 1)
            );
        }
        assert_eq!(rig.by_lease(ANNA_ELSEWHERE, ack(proxy), lease), Ok(1), "{place:?}");
    }
}

#[test]
fn users_without_sessions_and_events_are_forgotten() {
    let (mut rig, proxy) = Rig::delivered_to_anna(Place::Left);
    rig.driver.disconnect(SessionId(ANNA_ELSEWHERE), Departure::Returned);
    for number in 100..20_000 {
        let user = SessionUser { name: name(&format!("u{number}")), restricted: true };
        rig.driver.set_user(SessionId(number), &user);
        rig.driver.disconnect(SessionId(number), Departure::Returned);
    }
    assert!(rig.driver.known_users() < 5_000);
    rig.introduce();
    assert_eq!(rig.by_token(BERT, ack(proxy)), Err(Code::NotAllowed));
    assert_eq!(rig.by_token(ANNA, ack(proxy)), Ok(1));
}

#[tokio::test]
async fn a_session_that_connected_before_the_tenure_is_restricted_in_it() {
    let mut rig = Rig::new();
    let proxy = rig.proxy(Qos::default());
    rig.publish(&["a"]);
    let handle = start(rig.cluster.clone(), rig.cluster.time());
    let [(anna, to_anna), (bert, to_bert)] = ["anna", "bert"].map(|user| {
        let outbox = Outbox::default();
        let connection = handle.connect(outbox.clone());
        connection.restrict_to(name(user));
        (connection, outbox)
    });
    handle.stats(Vec::new()).await;
    rig.cluster.begin_tenure();

    let consumer = ConsumerId { session: anna.id(), handle: 1 };
    let (attachment, member) = (Attachment::Durable(proxy), ConsumerIdentity::default());
    handle
        .ask(Request::Attach { consumer, attachment, mode: PUSH, member, dead_letters: false })
        .await;
    to_anna.take().await;
    let lease = Some(Lease { tenure: rig.cluster.tenure().unwrap(), delivery: 1 });
    to_bert.expect_confirmation();
    handle.ask(settlement(bert.id(), ack(proxy), lease)).await;
    let answer = to_bert.take().await.pop_front();
    let Some(Outgoing::Message(ServerMessage::SettleConfirmed(answer))) = answer else { panic!() };
    assert_eq!(answer.refused.map(|refusal| refusal.code), Some(Code::NotAllowed));
}
