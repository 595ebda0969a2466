//! Filters in attach requests and on supplier admins, and moved proxies.

use super::client::{Node, push};
use super::protocol::{Rig, durable, failed, publish, reopen, volatile};
use crate::core::delivery::Cluster;
use crate::core::delivery::testing::{FakeCluster, default_channel};
use crate::core::machine::{Command, Target};
use crate::core::session::machine_view::MachineView;
use crate::core::session::protocol::Effect;
use crate::types::{Code, LaneId, Name, OnFilterError, Qos, Rejection, Side, Start};
use crate::wire::{Attach, AttachTarget, FlowMode, Moved, ServerMessage, Skip};

fn filtered(mut attach: Attach, expression: &str) -> Attach {
    let (AttachTarget::Durable { types, .. } | AttachTarget::Volatile { types, .. }) =
        &mut attach.target;
    *types = types.clone().with_filter(Some(expression));
    attach
}

#[test]
fn an_invalid_filter_is_refused() {
    for attach in [durable(Qos::default()), volatile(FlowMode::Pull)] {
        let mut rig = Rig::new();
        assert_eq!(failed(&rig.say(filtered(attach, "a == 1"))), Code::BadRequest);
        assert_eq!(rig.reply(), [], "nothing was proposed");
    }
}

#[test]
fn on_filter_error_is_checked_like_other_properties() {
    let mut qos = Qos::default();
    qos.apply(&[OnFilterError::Deliver.setting()]);
    let mut rig = Rig::new();
    rig.say(Attach { consumer: 1, ..durable(Qos::default()) });
    rig.reply();
    rig.say(durable(qos));
    assert_eq!(failed(&rig.reply()), Code::ProxyExists);
}

/// Sets the filter of the default supplier admin.
fn set_filter(cluster: &FakeCluster, expression: Option<&str>) {
    let target =
        Target::Admin(cluster.read(default_channel), Side::Supplier, Name::default_admin());
    cluster.apply(Command::SetFilter { target, filter: expression.map(str::to_string) });
}

/// A session with a lane whose events must have a positive `n`.
fn strict() -> (Rig, (LaneId, u32)) {
    let mut rig = Rig::new();
    let lane = rig.open_lane();
    set_filter(&rig.cluster, Some("data.n > 0"));
    (rig, lane)
}

const GOOD: &str = r#"{"n":1}"#;
const BAD: &str = r#"{"n":-7}"#;

/// Runs the evaluations that are due, and returns their number.
fn evaluate(rig: &mut Rig) -> usize {
    let mut jobs = 0;
    while let Some(job) =
        rig.cluster.read(|machine| rig.session.next_evaluation(&MachineView(machine)))
    {
        rig.session.on_evaluated(job.run());
        jobs += 1;
    }
    jobs
}

/// Evaluates and applies everything. Returns the answers as text, and the first refusal.
fn answers(rig: &mut Rig) -> (Vec<String>, Option<Rejection>) {
    let mut effects = Vec::new();
    // A resend that waits for an earlier publish needs a second round.
    for _ in 0..2 {
        evaluate(rig);
        effects.extend(rig.effects());
        effects.extend(rig.reply());
    }
    let (mut lines, mut first) = (Vec::new(), None);
    for effect in effects {
        let Effect::Send(ServerMessage::PublishAck(ack)) = effect else { continue };
        for run in ack.runs {
            let word = if run.duplicate { "repeated" } else { "accepted" };
            lines.push(format!("{word} {}+{} at {}", run.first_sequence, run.count, run.first_seq));
        }
        lines.extend(ack.refused.iter().map(|why| format!("{} {:?}", why.code, why.expected)));
        first = first.or(ack.refused);
    }
    assert_eq!((rig.session.publish_bytes(), rig.session.requests()), (0, 0));
    (lines, first)
}

#[test]
fn events_around_a_refused_one_are_accepted_once_and_in_order() {
    let (mut rig, lane) = strict();
    rig.say(publish(lane, 1, &[GOOD, GOOD, BAD, GOOD]));
    rig.say(publish(lane, 5, &[GOOD]));
    assert_eq!(evaluate(&mut rig), 1, "what follows a refusal is not evaluated");
    let (lines, why) = answers(&mut rig);
    assert_eq!(lines, ["accepted 1+2 at 1", "bad_request Some(3)", "out_of_sequence Some(3)"]);
    let message = why.unwrap().message;
    for part in ["supplier admin 'default'", "data.n > 0", "-7"] {
        assert!(message.contains(part), "{message}");
    }

    // A client may send the event again on its own, to find out which one was meant.
    rig.say(publish(lane, 3, &[BAD]));
    rig.say(Skip { request: 9, lane: lane.0, epoch: lane.1, through: 3 });
    rig.say(publish(lane, 4, &[GOOD, GOOD, "no JSON"]));
    let expected = ["bad_request Some(3)", "accepted 4+2 at 3", "bad_request Some(6)"];
    assert_eq!(answers(&mut rig).0, expected);
}

#[test]
fn a_skip_waits_for_the_publishes_before_it() {
    let (mut rig, lane) = strict();
    rig.say(publish(lane, 1, &[GOOD]));
    rig.say(Skip { request: 9, lane: lane.0, epoch: lane.1, through: 2 });
    rig.say(publish(lane, 3, &[GOOD]));
    assert_eq!(answers(&mut rig).0, ["accepted 1+1 at 1", "accepted 3+1 at 2"]);
}

#[test]
fn a_repeat_is_a_duplicate_whatever_the_filter_says_now() {
    for is_applied in [true, false] {
        let mut rig = Rig::new();
        let lane = rig.open_lane();
        rig.say(publish(lane, 1, &[BAD, BAD]));
        if is_applied {
            rig.reply();
        }
        set_filter(&rig.cluster, Some("data.n > 0"));
        rig.say(publish(lane, 1, &[BAD, BAD, GOOD, BAD]));
        let expected = ["repeated 1+2 at 1", "accepted 3+1 at 3", "bad_request Some(4)"];
        assert_eq!(answers(&mut rig).0[usize::from(!is_applied)..], expected);
    }
}

#[test]
fn a_lane_without_a_filter_does_not_wait() {
    let (mut rig, lane) = strict();
    rig.say(publish(lane, 1, &[BAD]));
    assert_eq!(answers(&mut rig).0, ["bad_request Some(1)"]);
    set_filter(&rig.cluster, None);
    rig.say(publish(lane, 1, &[BAD]));
    assert_eq!(evaluate(&mut rig), 0);
    assert_eq!(answers(&mut rig).0, ["accepted 1+1 at 1"]);
}

#[test]
fn reopening_a_lane_drops_its_publishes_that_wait_for_evaluation() {
    let (mut rig, lane) = strict();
    rig.say(publish(lane, 1, &[GOOD]));
    rig.say(reopen(lane.0));
    rig.reply();
    rig.say(publish((lane.0, lane.1 + 1), 1, &[GOOD, GOOD]));
    assert_eq!(answers(&mut rig).0, ["accepted 1+2 at 1"]);
}

#[tokio::test]
async fn a_served_session_evaluates_publishes() {
    let node = Node::new();
    let mut client = node.client();
    let lane = client.open_lane().await;
    assert_eq!(client.publish(lane, 1, &[BAD]).await.refused, None);
    set_filter(&node.cluster, Some("data.n > 0"));
    let ack = client.publish(lane, 2, &[GOOD, BAD]).await;
    assert_eq!((ack.runs[0].count, ack.refused.unwrap().expected), (1, Some(3)));
}

#[tokio::test]
async fn a_move_is_announced_and_a_deletion_is_not() {
    let node = Node::new();
    let mut client = node.client();
    let first_id = client.attach(Qos::default(), push(10)).await;
    let moved = ServerMessage::from(Moved { consumer: 7, first_id });
    let mut proxy = first_id;
    for _ in 0..2 {
        node.cluster.apply(Command::Seek { proxy, start: Start::All });
        assert_eq!(client.hear().await, moved);
        let ServerMessage::Closed(closed) = client.hear().await else { panic!() };
        assert!(closed.reason.unwrap().message.contains("proxy seek"));

        client.say(durable(Qos::default())).await;
        assert_eq!(client.hear().await, moved);
        let ServerMessage::Attached(attached) = client.hear().await else { panic!() };
        assert!(attached.proxy > Some(proxy));
        proxy = attached.proxy.unwrap();
    }
    node.cluster.apply(Command::DeleteProxy { proxy });
    node.cluster.apply(Command::CreateProxy {
        channel: node.cluster.read(default_channel),
        name: Name::new("p").unwrap(),
        start: Start::All,
        admin: None,
        qos: Qos::default(),
        types: Default::default(),
    });
    let ServerMessage::Closed(closed) = client.hear().await else { panic!() };
    assert!(!closed.reason.unwrap().message.contains("proxy seek"));
}
