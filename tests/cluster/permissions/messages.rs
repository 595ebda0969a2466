//! Who may send each data message.
//!
//! A message about a lane or a consumer follows the request that opens it. A principal for which
//! that is refused sends the message all the same, with the ids of root's lane and proxy.

use aqueduct::types::{Code, Lease, ProxyId, Rejection, Tenure};
use aqueduct::unstable::wire::{
    Attach, AttachTarget, Claim, ClientMessage, CloseLane, Credit, Detach, Hangup, LaneOpened,
    LaneTarget, LeaseTerms, OpenLane, Ping, Polled, Pull, PullLeased, PullNamed, Serve,
    ServerMessage as Answer, SettleAndPull, SettleDelivery, SettleReported, Skip, TouchDelivery,
    Transact, TransactIf, WatchMembers,
};

use super::principals::Who::*;
use super::principals::{Grant, Who};
use crate::access::connections::{Wire, ack, durable, name, open_lane, publish, subscriber};

const ANYBODY: Grant = Grant {
    to: &[
        Nobody,
        Publisher,
        Consumer,
        Manager,
        Owner,
        Neighbour,
        Agent,
        OtherAgent,
        Monitor,
        Operator,
        Root,
        Member,
        OtherMember,
    ],
    needs: &[],
};
const PUBLISH: Grant =
    Grant { to: &[Publisher, Owner, Member, Operator, Root], needs: &["publish"] };
/// A member cluster publishes only what comes over its bridges.
const PUBLISH_OWN: Grant = Grant { to: &[Publisher, Owner, Operator, Root], needs: &["publish"] };
const PUBLISH_BRIDGED: Grant =
    Grant { to: &[Owner, Member, Operator, Root], needs: &["publish", "manage"] };
const CONSUME: Grant =
    Grant { to: &[Consumer, Owner, Member, Operator, Root], needs: &["consume"] };
/// A member cluster has no transactions.
const CONSUME_OWN: Grant = Grant { to: &[Consumer, Owner, Operator, Root], needs: &["consume"] };
const CONSUME_BRIDGED: Grant =
    Grant { to: &[Owner, Member, Operator, Root], needs: &["consume", "manage"] };

/// What a message refers to.
#[derive(Clone)]
pub struct Ids {
    pub lane: LaneOpened,
    pub proxy: ProxyId,
    /// A name that no other principal uses.
    pub own: String,
}

/// What has to be open for a message.
#[derive(Clone, Copy)]
enum Opened {
    Nothing,
    Lane,
    /// A lane that is being polled.
    Source,
    Subscriber,
    Proxy,
}

pub struct Row {
    pub what: &'static str,
    after: Opened,
    pub message: fn(&Ids) -> ClientMessage,
    /// Recognizes the answer that shows that the message had its effect.
    effect: fn(&Answer) -> bool,
    pub grant: Grant,
}

macro_rules! rows {
    ($($what:literal, $after:ident, |$ids:pat_param| $message:expr, $effect:ident, $grant:ident;)*) => {
        vec![$(Row {
            what: $what,
            after: Opened::$after,
            message: |$ids| $message.into(),
            effect: |answer| matches!(answer, Answer::$effect(_)),
            grant: $grant,
        }),*]
    };
}

pub fn table() -> Vec<Row> {
    rows! {
        "Ping", Nothing, |_| Ping { nonce: 1 }, Pong, ANYBODY;
        "OpenLane", Nothing, |_| fresh(), LaneOpened, PUBLISH;
        "OpenLane in a member's admin", Nothing,
            |_| OpenLane { admin: Some(name("cluster.eu")), ..fresh() }, LaneOpened, PUBLISH_BRIDGED;
        "OpenLane of a bridge", Nothing,
            |ids| named(&format!("bridge.{}", ids.own)), LaneOpened, PUBLISH_BRIDGED;
        "OpenLane of a member", Nothing,
            |ids| named(&format!("cluster.eu.{}", ids.own)), LaneOpened, PUBLISH_BRIDGED;
        "Publish", Lane, |ids| publish(&ids.lane, false), PublishAck, PUBLISH_OWN;
        "Publish with a route", Lane, |ids| publish(&ids.lane, true), PublishAck, PUBLISH_BRIDGED;
        "Skip", Lane,
            |Ids { lane, .. }| Skip { request: 2, lane: lane.lane, epoch: lane.epoch, through: 5 },
            Done, PUBLISH;
        "CloseLane", Lane, |Ids { lane, .. }| CloseLane::new(2, lane.lane, lane.epoch), Done, PUBLISH;
        "Serve", Lane, |ids| serve(&ids.lane), Poll, PUBLISH;
        "Polled", Source,
            |Ids { lane, .. }| Polled { lane: lane.lane, epoch: lane.epoch, poll: 1, count: u32::MAX },
            Poll, PUBLISH;
        "Attach a subscriber", Nothing, |_| subscriber("orders", 0), Attached, CONSUME;
        "Attach to a proxy", Nothing, |ids| durable("orders", &ids.own), Attached, CONSUME;
        "Attach to a bridge's proxy", Nothing,
            |ids| durable("orders", &format!("bridge.{}", ids.own)), Attached, CONSUME_BRIDGED;
        "Attach in a member's admin", Nothing, |ids| in_members_admin(ids), Attached, CONSUME_BRIDGED;
        "Credit", Subscriber, |_| Credit { consumer: 1, events: 1, bytes: 0 }, Deliver, CONSUME;
        "Detach", Subscriber, |_| Detach { consumer: 1 }, Closed, CONSUME;
        "Pull", Proxy, |_| PULL, PullDone, CONSUME;
        "PullLeased", Proxy, |_| PullLeased::new(PULL, LeaseTerms::default().commit(true)), PullDone, CONSUME;
        "PullNamed", Proxy,
            |_| PullNamed::new(PullLeased::new(PULL, LeaseTerms::default()), Some(1), None), PullDone, CONSUME;
        "Settle", Proxy, |ids| ack(ids.proxy), SettleConfirmed, CONSUME;
        "SettleDelivery", Proxy, |ids| by_token(ids), SettleConfirmed, CONSUME;
        "TouchDelivery", Proxy, |ids| TouchDelivery::new(by_token(ids), 1000), SettleConfirmed, CONSUME;
        "SettleReported", Proxy, |ids| by_worker(ids), SettleConfirmed, CONSUME;
        "SettleAndPull", Proxy,
            |ids| SettleAndPull::new(vec![SettleReported::new(ack(ids.proxy), None)], vec![]), SettleConfirmed, CONSUME;
        "Transact with an event", Nothing, |ids| transact_event(ids), Transacted, PUBLISH_OWN;
        "Transact with an ack", Nothing, |ids| transact_ack(ids), Transacted, CONSUME_OWN;
        "TransactIf", Nothing, |ids| TransactIf::new(transact_event(ids), vec![]), Transacted, PUBLISH_OWN;
        "Claim", Nothing, |ids| claim(ids), Attached, CONSUME;
        "Hangup", Nothing, |_| Hangup::default(), Pong, ANYBODY;
        "WatchMembers", Nothing, |_| WatchMembers::default(), MemberAddresses, ANYBODY;
    }
}

const PULL: Pull = Pull { request: 2, consumer: 1, events_max: 1, bytes_max: 1, wait_ms: 0 };

fn by_worker(ids: &Ids) -> SettleReported {
    let mut reported = SettleReported::from(ack(ids.proxy));
    reported.worker = Some("w".into());
    reported
}

fn by_token(ids: &Ids) -> SettleDelivery {
    SettleDelivery { lease: Lease { tenure: Tenure(1), delivery: 1 }, settle: ack(ids.proxy) }
}

fn transact_event(ids: &Ids) -> Transact {
    let mut transact = Transact::default();
    transact.id = fastrand::u128(1..);
    transact.channels = vec![name("orders")];
    transact.events = publish(&ids.lane, false).events;
    transact
}

/// No event has the sequence 0, so it ends as `lease_ended` if it is allowed.
fn transact_ack(ids: &Ids) -> Transact {
    let mut transact = Transact::default();
    transact.acks = vec![(ids.proxy, 0, 0)];
    transact
}

fn claim(ids: &Ids) -> Claim {
    let mut claim = Claim::default();
    claim.proxy = ids.proxy;
    claim
}

fn fresh() -> OpenLane {
    open_lane("orders", LaneTarget::Fresh)
}

fn named(lane: &str) -> OpenLane {
    open_lane("orders", LaneTarget::Named(name(lane)))
}

fn serve(lane: &LaneOpened) -> Serve {
    Serve { request: 2, lane: lane.lane, epoch: lane.epoch }
}

fn in_members_admin(ids: &Ids) -> Attach {
    let mut attach = durable("orders", "eu");
    if let AttachTarget::Durable { name: proxy, admin, .. } = &mut attach.target {
        (*proxy, *admin) = (name(&format!("{}-eu", ids.own)), Some(name("cluster.eu")));
    }
    attach
}

impl Row {
    /// Sends the message on a new connection. Succeeds if it was allowed.
    pub async fn attempt(&self, mut wire: Wire, who: Who, roots: &Ids) -> Result<(), Rejection> {
        let mut ids = Ids { own: format!("{who:?}"), ..roots.clone() };
        let opened = self.open(&mut wire, &mut ids).await;
        let message = (self.message)(&ids);
        let may_be_ignored = matches!(
            message,
            ClientMessage::Polled(_) | ClientMessage::Credit(_) | ClientMessage::Detach(_)
        );
        // These have no answer, so the message that follows them shows the outcome.
        let next: Option<ClientMessage> = match message {
            ClientMessage::Claim(_) => Some(durable("orders", &ids.own).into()),
            ClientMessage::Hangup(_) => Some(Ping { nonce: 1 }.into()),
            _ => None,
        };
        for message in [message].into_iter().chain(next) {
            wire.send(message).await;
        }
        if opened.is_err() && may_be_ignored {
            return if wire.drain().await.iter().any(self.effect) { Ok(()) } else { opened };
        }
        match wire.until(|answer| (self.effect)(&answer).then_some(())).await {
            // Only a settlement that was allowed gets as far as its lease.
            Err(why) if why.code == Code::LeaseEnded => Ok(()),
            // The lane or consumer is not open, and the opening has said why.
            Err(why) if matches!(why.code, Code::UnknownLane | Code::BadRequest) => {
                opened.and(Err(why))
            }
            outcome => outcome,
        }
    }

    async fn open(&self, wire: &mut Wire, ids: &mut Ids) -> Result<(), Rejection> {
        match self.after {
            Opened::Nothing => {}
            Opened::Lane => ids.lane = wire.lane(fresh()).await?,
            Opened::Source => {
                ids.lane = wire.lane(fresh()).await?;
                wire.send(serve(&ids.lane)).await;
                wire.until(|answer| matches!(answer, Answer::Poll(_)).then_some(())).await?;
            }
            Opened::Subscriber => _ = wire.attach(subscriber("orders", 0)).await?,
            Opened::Proxy => {
                let attached = wire.attach(durable("orders", &ids.own)).await?;
                ids.proxy = attached.proxy.expect("a durable proxy");
            }
        }
        Ok(())
    }
}
