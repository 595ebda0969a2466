//! Settling by token: a late settlement does not affect the event's new holder.

use super::*;
use crate::types::{Lease, Tenure};

/// What is said of event 1 by whoever has a token.
pub(super) fn nack(proxy: ProxyId) -> Settle {
    let nacks = vec![Nack { sequences: seqs(&[1]), delay_ms: 0 }];
    Settle { nacks, ..settle(9, proxy, &[]) }
}

pub(super) fn touch(proxy: ProxyId) -> Settle {
    Settle { touches: seqs(&[1]), ..settle(9, proxy, &[]) }
}

pub(super) fn give_up(proxy: ProxyId) -> Settle {
    let terms = vec![Terminate { sequences: seqs(&[1]), reason: "torn".into() }];
    Settle { terms, ..settle(9, proxy, &[]) }
}

/// Which deliveries come of it, and how many events it settles, or why it is refused.
type Said = (Vec<(u64, Seq, u32)>, Result<u64, Code>);

impl Rig {
    /// Event 1, delivered for the second time, to session 2; the lease of the first is over.
    fn delivered_twice() -> (Rig, ProxyId) {
        let mut rig = Rig::new();
        let proxy = rig.proxy(Qos::default());
        rig.publish(&["a"]);
        rig.attach(1, Attachment::Durable(proxy), PUSH);
        assert_eq!(rig.run().0, [(1, 1, 1)]);
        rig.driver.disconnect(SESSION, Departure::Lost);
        rig.attach(2, Attachment::Durable(proxy), PUSH);
        assert_eq!(rig.run().0, [(2, 1, 2)]);
        (rig, proxy)
    }

    /// Somebody with the token of this delivery says this, from a session of its own.
    fn say(&mut self, settle: Settle, delivery: u32) -> Said {
        let lease = Lease { tenure: self.cluster.tenure().unwrap(), delivery };
        self.say_of(settle, lease)
    }

    pub(super) fn say_of(&mut self, settle: Settle, lease: Lease) -> Said {
        self.ask(settlement(SessionId(3), settle, Some(lease)));
        let (delivered, messages) = self.run();
        let [ServerMessage::SettleConfirmed(answer)] = &messages[..] else {
            panic!("{messages:?}")
        };
        let refused = answer.refused.as_ref().map(|rejection| rejection.code);
        (delivered, refused.map_or(Ok(answer.settled), Err))
    }
}

#[test]
fn whoever_is_late_takes_the_event_from_nobody_and_hears_it() {
    let (mut rig, proxy) = Rig::delivered_twice();
    for late in [nack(proxy), touch(proxy), give_up(proxy)] {
        assert_eq!(rig.say(late, 1), (vec![], Err(Code::LeaseEnded)));
    }
    // The same number of another leader's is another delivery.
    let earlier = Lease { tenure: Tenure(0), delivery: 2 };
    assert_eq!(rig.say_of(nack(proxy), earlier), (vec![], Err(Code::LeaseEnded)));

    assert_eq!(rig.say(touch(proxy), 2), (vec![], Ok(0)));
    assert_eq!(rig.say(nack(proxy), 2), (vec![(2, 1, 3)], Ok(0)), "it goes again");
    let late = settle(9, proxy, &[1]);
    assert_eq!(rig.say(late, 1), (vec![], Ok(1)), "the work was done");
    assert_eq!(rig.say(nack(proxy), 3), (vec![], Err(Code::AlreadySettled)));
}

#[test]
fn what_is_at_nobody_can_be_given_up_but_not_held() {
    let (mut rig, proxy) = Rig::delivered_twice();
    rig.driver.disconnect(SessionId(2), Departure::Lost);
    for late in [nack(proxy), touch(proxy)] {
        assert_eq!(rig.say(late, 2), (vec![], Err(Code::LeaseEnded)));
    }
    assert_eq!(rig.say(give_up(proxy), 2), (vec![], Ok(1)));
}

#[test]
fn a_dead_letter_tells_how_often_its_event_was_delivered() {
    for (max, counted) in [(0, 2), (5, 2)] {
        let mut rig = Rig::new();
        let proxy = rig.proxy(Qos::from([(QosKey::MAX_DELIVERIES, max)]));
        rig.publish(&["a"]);
        rig.attach(1, Attachment::Durable(proxy), PUSH);
        rig.run();
        assert_eq!(rig.say(nack(proxy), 1), (vec![(1, 1, 2)], Ok(0)));
        assert_eq!(rig.say(give_up(proxy), 2), (vec![], Ok(1)));
        assert_eq!(rig.attempts_of_first_letter(), Some(counted), "at most {max} deliveries");
    }
}

/// A session names no delivery: what it has itself counts.
#[test]
fn an_end_that_comes_late_takes_the_event_from_nobody() {
    let (mut rig, proxy) = Rig::delivered_twice();
    rig.publish(&["b"]);
    rig.settle(give_up(proxy));
    let late =
        SettleConfirmed { already: vec![(SeqRange::one(1), None)], ..confirmed(9, proxy, 0) };
    assert_eq!(rig.run(), (vec![(2, 2, 1)], vec![late.into()]));
    rig.driver.disconnect(SessionId(2), Departure::Returned);
    rig.settle(give_up(proxy));
    assert_eq!(rig.run().1, [confirmed(9, proxy, 1).into()]);
}

impl Rig {
    fn attempts_of_first_letter(&self) -> Option<u32> {
        let dead = Name::default_channel().dead_letter();
        self.cluster.read(|machine| Some(machine.channel_by_name(&dead)?.dead_letter(1)?.attempts))
    }
}

#[test]
fn a_released_event_goes_again_without_a_failed_attempt() {
    let mut rig = Rig::new();
    let proxy = rig.proxy(Qos::from([(QosKey::MAX_DELIVERIES, 1)]));
    rig.publish(&["a"]);
    rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.run();
    let nacks = vec![Nack { sequences: seqs(&[1]), delay_ms: Nack::RELEASE }];
    rig.settle(Settle { nacks, ..settle(9, proxy, &[]) });
    assert_eq!(rig.run(), (vec![(1, 1, 2)], vec![confirmed(9, proxy, 0).into()]));
    assert_eq!(rig.attempts_of_first_letter(), None);
}

#[test]
fn a_dead_letter_counts_the_attempt_under_an_earlier_leader() {
    let mut rig = Rig::new();
    let proxy = rig.proxy(Qos::default());
    rig.publish(&["a"]);
    rig.attach(1, Attachment::Durable(proxy), PUSH);
    rig.run();
    let lease = Lease { tenure: rig.cluster.tenure().unwrap(), delivery: 1 };
    rig.cluster.begin_tenure();
    rig.driver = Driver::new(rig.cluster.tenure().unwrap(), rig.driver.next_token(), false);
    assert_eq!(rig.say_of(give_up(proxy), lease), (vec![], Ok(1)));
    assert_eq!(rig.attempts_of_first_letter(), Some(1));
}

#[test]
fn a_token_of_an_unknown_proxy_is_refused_whatever_it_says() {
    let (mut rig, proxy) = Rig::delivered_twice();
    let other = ProxyId(proxy.0 + 1);
    for said in [nack(other), touch(other), give_up(other), settle(9, other, &[1])] {
        assert_eq!(rig.say(said, 2), (vec![], Err(Code::UnknownProxy)));
    }
}

#[test]
fn a_puller_that_leaves_can_release_while_an_older_one_of_its_client_stays() {
    let mut rig = Rig::new();
    let proxy = rig.proxy(Qos::from([(QosKey::MAX_DELIVERIES, 1)]));
    rig.publish(&["a"]);
    let [older, newer] = [7, 8].map(|handle| ConsumerId { session: SessionId(1), handle });
    for consumer in [older, newer] {
        let member = ConsumerIdentity { client: 1, consumer: consumer.handle };
        let (attachment, mode) = (Attachment::Durable(proxy), Mode::Pull);
        rig.ask(Request::Attach { consumer, attachment, mode, member, dead_letters: false });
    }
    let pull = |consumer| plain_pull(consumer, 1, (1, 1), 0);
    rig.ask(pull(newer));
    assert_eq!(rig.run().0, [(1, 1, 1)]);
    rig.ask(Request::Detach { consumer: newer });
    let nacks = vec![Nack { sequences: seqs(&[1]), delay_ms: Nack::RELEASE }];
    rig.settle(Settle { nacks, ..settle(9, proxy, &[]) });
    rig.ask(pull(older));
    assert_eq!(rig.run().0, [(1, 1, 2)]);
}
