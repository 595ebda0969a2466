//! `max_suppliers` and `max_consumers` count who is connected.

use super::protocol::{Rig, durable, failed, open, volatile};
use crate::core::delivery::Cluster;
use crate::core::machine::{Command, Target};
use crate::core::session::protocol::Effect;
use crate::types::{Code, LaneId, Name, Opener, Qos, QosKey, Side, Start};
use crate::wire::{
    Attach, AttachTarget, CloseLane, Detach, FlowMode, LaneTarget, OpenLane, ServerMessage,
};

/// Nodes with room for one supplier: by the channel, and by its default admin.
fn nodes() -> [Rig; 2] {
    let admin = |channel| Target::Admin(channel, Side::Supplier, Name::default_admin());
    [Target::Channel, admin].map(|target| {
        let rig = Rig::new();
        let target = target(rig.cluster.read(|facts| facts.channels().next().unwrap().id()));
        rig.cluster
            .apply(Command::ChangeQos { target, settings: vec![(QosKey::MAX_SUPPLIERS, Some(1))] });
        rig
    })
}

fn ask(rig: &mut Rig, (client, attempt): (u64, u64), target: LaneTarget) -> Result<LaneId, Code> {
    let mut effects = rig.say(OpenLane { opener: Opener { client, attempt }, ..open(target) });
    effects.extend(rig.reply());
    match effects.as_slice() {
        [Effect::Send(ServerMessage::LaneOpened(opened))] => Ok(opened.lane),
        other => Err(failed(other)),
    }
}

#[test]
fn a_supplier_counts_from_its_request_until_the_connection_ends() {
    for mut first in nodes() {
        let mut second = first.beside(2);
        first.say(open(LaneTarget::Fresh));
        assert_eq!(ask(&mut second, (2, 1), LaneTarget::Fresh), Err(Code::TooManyLanes));
        first.reply();
        ask(&mut first, (1, 2), LaneTarget::Fresh).expect("one supplier with two lanes");
        assert_eq!(ask(&mut second, (2, 2), LaneTarget::Fresh), Err(Code::TooManyLanes));
        drop(first);
        ask(&mut second, (2, 3), LaneTarget::Fresh).expect("lanes that nobody uses do not count");
    }
}

#[test]
fn only_its_own_connection_closes_a_lane_which_then_counts_no_more() {
    for mut first in nodes() {
        let mut second = first.beside(2);
        let (lane, epoch) = first.open_lane();
        assert_eq!(failed(&second.say(CloseLane::new(2, lane, epoch))), Code::UnknownLane);
        first.say(CloseLane::new(2, lane, epoch));
        first.reply();
        assert!(first.session.lanes.is_empty());
        ask(&mut second, (2, 1), LaneTarget::Fresh).unwrap();
    }
}

#[test]
fn a_supplier_that_is_refused_a_lane_does_not_count() {
    for mut rig in nodes() {
        let unknown = LaneTarget::Existing(LaneId { index: 99, position: 0 });
        assert_eq!(ask(&mut rig, (1, 1), unknown), Err(Code::UnknownLane));
        ask(&mut rig.beside(2), (2, 1), LaneTarget::Fresh).unwrap();
    }
}

#[test]
fn who_comes_back_or_takes_a_lane_over_is_let_in() {
    for mut rig in nodes() {
        let named = || LaneTarget::Named(Name::new("orders").unwrap());
        let lane = ask(&mut rig.beside(2), (2, 1), LaneTarget::Fresh).unwrap();
        ask(&mut rig, (1, 1), named()).unwrap();
        assert_eq!(ask(&mut rig.beside(3), (2, 2), LaneTarget::Reopened(lane)), Ok(lane));
        ask(&mut rig.beside(4), (4, 1), named()).expect("its predecessor may hang");
        ask(&mut rig.beside(5), (5, 1), LaneTarget::Fresh).expect("who is fenced has no seat");
    }
}

fn attach(rig: &mut Rig, attach: Attach) -> Result<(), Code> {
    let mut effects = rig.say(attach);
    effects.extend(rig.reply());
    match effects.as_slice() {
        [Effect::Send(ServerMessage::Attached(_)), ..] => Ok(()),
        other => Err(failed(other)),
    }
}

#[test]
fn plain_subscribers_and_durable_proxies_share_the_places_of_consumers() {
    let mut rig = Rig::new();
    let target = Target::Channel(rig.cluster.read(|facts| facts.channels().next().unwrap().id()));
    rig.cluster
        .apply(Command::ChangeQos { target, settings: vec![(QosKey::MAX_CONSUMERS, Some(1))] });
    let (plain, named) = (|| volatile(FlowMode::Pull), || durable(Qos::default()));
    attach(&mut rig.beside(2), plain()).unwrap();
    attach(&mut rig, plain()).expect("the other one has gone with its connection");
    assert_eq!(attach(&mut rig.beside(3), plain()), Err(Code::TooManyProxies));
    assert_eq!(attach(&mut rig.beside(4), named()), Err(Code::TooManyProxies));
    let (start, resume_after, types) = (Start::New, Some(0), Default::default());
    let target = AttachTarget::Volatile { start, resume_after, types };
    attach(&mut rig.beside(5), Attach { target, ..plain() }).expect("it comes back");
    rig.say(Detach { consumer: 7 });
    attach(&mut rig, named()).unwrap();
    attach(&mut rig.beside(6), named()).expect("clients of one proxy are one consumer");
    assert_eq!(attach(&mut rig.beside(7), plain()), Err(Code::TooManyProxies));
}
