//! Authorization of member clusters, and of settlements for a hidden proxy.

use std::sync::Arc;

use super::protocol::{
    Rig, ack, closed, crossing, durable, failed, open, publish, refused, reopen,
};
use crate::core::access::{Need, Principal};
use crate::core::delivery::{Cluster, Request};
use crate::core::machine::{Command, Reply};
use crate::core::session::authz::hidden_proxy;
use crate::core::session::machine_view::MachineView;
use crate::core::session::protocol::Effect;
use crate::core::session::view::View;
use crate::types::{
    ChannelSet, ClusterId, Code, DedupKey, Event, Lease, MemberCluster, Name, ProxyId, Qos, Rights,
    Route, SeqRanges, Tenure, TokenDigest, User,
};
use crate::wire::{
    Attach, EventsBlockBuilder, LaneTarget, OpenLane, Publish, ServerMessage, Settle,
    SettleDelivery, SettleReported,
};

/// A session of member cluster `eu`.
fn rig(publish: &str, consume: &str) -> Rig {
    let mut rig = Rig::new();
    let (_, token) = TokenDigest::of_new([1; 32]);
    let (publish, consume) = (publish.parse().unwrap(), consume.parse().unwrap());
    let member = MemberCluster { name: eu(), token, cluster: None, publish, consume };
    assert_eq!(rig.cluster.apply(Command::AddCluster(member)), Reply::Done);
    rig.session.params.member = Some(token);
    rig
}

fn eu() -> Name {
    Name::new("eu").unwrap()
}

fn acks(proxy: ProxyId) -> Settle {
    Settle {
        batch: 1,
        proxy,
        fencing: 0,
        acks: SeqRanges::from_iter([1]),
        nacks: Vec::new(),
        terms: Vec::new(),
        touches: SeqRanges::new(),
    }
}

/// Why a settlement was refused.
fn unsettled(effects: &[Effect]) -> Code {
    let [Effect::Send(ServerMessage::SettleConfirmed(answer))] = effects else {
        panic!("{effects:?}")
    };
    answer.refused.as_ref().expect("refused").code
}

impl Rig {
    /// The session is one of this member from now on, which has a new token.
    fn become_member(&mut self, name: &str, seed: u8, consume: &str) {
        let name = Name::new(name).unwrap();
        self.cluster.apply(Command::RemoveCluster { name: name.clone() });
        let (_, token) = TokenDigest::of_new([seed; 32]);
        let (publish, consume) = (ChannelSet::default(), consume.parse().unwrap());
        let member = MemberCluster { name, token, cluster: None, publish, consume };
        assert_eq!(self.cluster.apply(Command::AddCluster(member)), Reply::Done);
        // As in a new session with that token.
        self.session.params.member = Some(token);
        self.session.member_at_start = None;
    }

    /// Attaches to a durable proxy.
    fn attached(&mut self, attach: Attach) -> ProxyId {
        assert_eq!(self.say(attach), []);
        let effects = self.reply();
        let [Effect::Send(ServerMessage::Attached(attached)), Effect::Ask(_)] = &effects[..] else {
            panic!("{effects:?}")
        };
        attached.proxy.unwrap()
    }

    fn refusals(&self) -> u64 {
        self.session.refusals.of(&self.session.params.member.unwrap()).count
    }
}

#[test]
fn a_member_that_may_use_other_channels_begins_again() {
    let mut rig = rig("o*", "default");
    rig.attached(durable(Qos::default()));
    let mut permit = |consume: &str| {
        let consume = Some(consume.parse().unwrap());
        let permit = Command::PermitCluster { name: eu(), publish: None, consume };
        assert_eq!(rig.cluster.apply(permit), Reply::Done);
        rig.say(crate::wire::Ping { nonce: 1 })
    };
    let pong = permit("default");
    assert!(matches!(pong[..], [Effect::Send(ServerMessage::Pong(_))]), "nothing new: {pong:?}");
    assert_eq!(closed(&permit("news")), Code::NotAllowed);
}

#[test]
fn only_allowed_channels_are_published_to_and_consumed_from() {
    let mut rig = rig("o*", "default");
    assert_eq!(failed(&rig.say(open(LaneTarget::Fresh))), Code::NotAllowed);
    let orders = Name::new("orders").unwrap();
    let elsewhere = OpenLane { channel: orders, ..open(LaneTarget::Fresh) };
    assert_eq!(failed(&rig.say(elsewhere)), Code::UnknownChannel, "it may, if there is one");
    let proxy = rig.attached(durable(Qos::default()));
    assert_eq!(rig.refusals(), 1);

    // The same proxy, when the member may not consume from its channel any more.
    assert!(matches!(rig.say(acks(proxy)).as_slice(), [Effect::Ask(Request::Settle { .. })]));
    rig.become_member("eu", 2, "o*");
    assert_eq!(failed(&rig.say(durable(Qos::default()))), Code::NotAllowed);
    assert_eq!(unsettled(&rig.say(acks(proxy))), Code::NotAllowed);
    assert_eq!(rig.refusals(), 2);
}

#[test]
fn a_member_uses_no_proxies_but_its_own() {
    let mut rig = rig("", "default");
    let proxy = rig.attached(durable(Qos::default()));
    let place = rig.cluster.read(|machine| MachineView(machine).place_of(proxy));
    assert_eq!(place.map(|(_, admin)| admin.to_string()), Some("cluster.eu".into()));

    // Another member of the same channel, and clients that are none.
    rig.become_member("us", 2, "default");
    let lease = Lease { tenure: Tenure(1), delivery: 1 };
    let by_token = SettleDelivery { lease, settle: acks(proxy) };
    rig.session.detach(7);
    rig.effects();
    assert_eq!(failed(&rig.say(durable(Qos::default()))), Code::NotAllowed);
    assert_eq!(unsettled(&rig.say(acks(proxy))), Code::NotAllowed);
    assert_eq!(unsettled(&rig.say(by_token)), Code::NotAllowed);
    assert_eq!(rig.refusals(), 3);

    // With another token it is the same member.
    rig.become_member("eu", 3, "default");
    assert_eq!(rig.attached(durable(Qos::default())), proxy);
}

#[test]
fn a_member_publishes_for_the_cluster_that_it_was_first() {
    let mut rig = rig("*", "");
    let lane = rig.open_lane();
    assert_eq!(refused(&rig.say(publish(lane, 1, &["a"]))), Some(Code::NotAllowed));
    // The first contact is noted before anything is taken.
    let effects = rig.say(crossing(lane, 1, &[&[8]]));
    assert_eq!(refused(&effects), Some(Code::Overloaded));
    rig.reply();
    rig.say(crossing(lane, 1, &[&[8], &[8]]));
    assert_eq!(ack(&rig.reply()).runs[0].count, 2);
    assert_eq!(rig.refusals(), 1, "what may be repeated is no refusal");

    let changed = Code::ClusterChanged;
    for (path, code) in [(&[9][..], changed), (&[8, 9], changed), (&[9, 8], Code::NotAllowed)] {
        let effects = rig.say(crossing(lane, 3, &[&[8], path]));
        assert_eq!(refused(&effects), Some(code), "{path:?}");
    }
    assert_eq!(rig.refusals(), 4);
    rig.cluster.apply(Command::BindCluster { name: eu(), cluster: None });
    assert_eq!(refused(&rig.say(crossing(lane, 3, &[&[9]]))), Some(Code::Overloaded));
    rig.reply();
    rig.say(crossing(lane, 3, &[&[9]]));
    assert_eq!(refused(&rig.reply()), None);
    let other = Command::BindCluster { name: eu(), cluster: Some(ClusterId(8)) };
    assert!(matches!(rig.cluster.apply(other), Reply::Rejected(_)));
}

#[test]
fn a_member_that_was_removed_hears_it_with_its_next_word() {
    let mut rig = rig("*", "*");
    let lane = rig.open_lane();
    rig.cluster.apply(Command::RemoveCluster { name: eu() });
    assert_eq!(closed(&rig.say(crossing(lane, 1, &[&[8]]))), Code::UnknownCluster);
}

#[test]
fn a_member_has_lanes_of_its_own_and_takes_over_nobody_elses() {
    let mut rig = rig("default", "");
    let token = rig.session.params.member.take();
    let named = || open(LaneTarget::Named(Name::new("ours").unwrap()));
    let opened = |effects: &[Effect]| match effects {
        [Effect::Send(ServerMessage::LaneOpened(opened))] => opened.lane,
        other => panic!("{other:?}"),
    };
    rig.say(named());
    let lane = opened(&rig.reply());

    rig.session.params.member = token;
    rig.say(reopen(lane));
    assert_eq!(failed(&rig.reply()), Code::LaneExists);
    rig.say(named());
    let own = opened(&rig.reply());
    assert_ne!(own, lane);
    let admin = rig.cluster.read(|machine| machine.lane(own).unwrap().admin().to_string());
    assert_eq!(admin, "cluster.eu");
}

/// The key of an event to come would make a repeat of it.
#[test]
fn a_member_sends_no_keys() {
    let mut rig = rig("*", "");
    let lane = rig.open_lane();
    rig.cluster.apply(Command::BindCluster { name: eu(), cluster: Some(ClusterId(8)) });
    let route = Route::plain(&[8], 3, 1);
    for (key, code) in [(None, None), (Some(DedupKey(5)), Some(Code::NotAllowed))] {
        let mut block = EventsBlockBuilder::new();
        let event = Event { route: Some(route.clone()), dedup: key, ..Event::default() };
        block.push(&event.encode().unwrap());
        let effects = rig.say(Publish::new(lane.0, lane.1, 1, block.finish()));
        let refusal = if effects.is_empty() { refused(&rig.reply()) } else { refused(&effects) };
        assert_eq!(refusal, code, "{key:?}");
    }
}

#[test]
fn no_member_speaks_for_the_cluster_of_another() {
    let mut rig = rig("*", "");
    rig.cluster.apply(Command::BindCluster { name: eu(), cluster: Some(ClusterId(8)) });
    rig.become_member("us", 2, "*");
    let us = Name::new("us").unwrap();
    let stolen = Command::BindCluster { name: us.clone(), cluster: Some(ClusterId(8)) };
    assert!(matches!(rig.cluster.apply(stolen), Reply::Rejected(_)));
    let own = Command::BindCluster { name: us, cluster: Some(ClusterId(9)) };
    assert_eq!(rig.cluster.apply(own), Reply::Done);
}

#[test]
fn nobody_here_shares_the_consumer_of_a_member_unasked() {
    let mut rig = rig("", "default");
    rig.attached(durable(Qos::default()));
    rig.session.detach(7);
    rig.session.params.member = None;
    rig.effects();
    assert_eq!(failed(&rig.say(durable(Qos::default()))), Code::ProxyExists);
}

#[test]
fn a_consumer_takes_a_hidden_proxy_for_removed_whatever_its_settlement_reports() {
    let token = TokenDigest::of_new_user([1; 32]).1;
    let user = Principal::User(Arc::new(User::new(eu(), Rights::default(), token)));
    let lease = Some(Lease { tenure: Tenure(1), delivery: 1 });
    for (lease, worker, code) in [
        (None, None, Code::UnknownProxy),
        (None, Some("w"), Code::UnknownProxy),
        (lease, None, Code::NotAllowed),
    ] {
        let mut settlement = SettleReported::new(acks(ProxyId(9)), lease);
        settlement.worker = worker.map(String::from);
        let refusal = hidden_proxy(&user, Need::Proxy(ProxyId(9)), &settlement.into()).unwrap_err();
        assert_eq!(refusal.code, code, "{worker:?}");
    }
}
