//! The leader's check of publishes against quotas.

use super::super::testing::{FakeCluster, block};
use super::super::{BestEffort, Cluster};
use crate::core::machine::{Command, LaneTarget, Machine, Publish, Reply, Transact, TransactionId};
use crate::types::{
    ChannelId, Code, LaneId, Name, Opener, Qos, QosKey, QuotaSpec, Rejection, Start,
};

type Lane = (ChannelId, LaneId);

/// A cluster with a quota on the channels `team.*`.
struct Rig {
    log: FakeCluster,
    cluster: BestEffort<FakeCluster>,
    whole: bool,
}

impl Rig {
    fn new(limit: impl FnOnce(&mut QuotaSpec)) -> Rig {
        let log = FakeCluster::new();
        let mut spec = QuotaSpec::new("team.*".parse().unwrap());
        limit(&mut spec);
        log.apply(Command::SetQuota { name: Name::new("team").unwrap(), spec });
        Rig { cluster: BestEffort::new(log.clone()), log, whole: false }
    }

    fn submit(&self, command: Command) -> Result<Reply, Rejection> {
        let (answer, answered) = std::sync::mpsc::channel();
        let done = Box::new(move |end: Result<Reply, Rejection>| answer.send(end).unwrap());
        if self.whole {
            self.cluster.submit_whole(7, command, done);
        } else {
            self.cluster.submit(7, command, done);
        }
        answered.try_recv().expect("answered at once")
    }

    /// Creates a channel with a proxy and a lane.
    fn lane(&self, name: &str, best_effort: bool) -> Lane {
        let name = Name::new(name).unwrap();
        let mut qos = Qos::default();
        qos.set(QosKey::EVENT_RELIABILITY, best_effort.then_some(1));
        let created = self.log.apply(Command::CreateChannel { name: name.clone(), qos });
        let Reply::ChannelCreated { channel } = created else { panic!("{created:?}") };
        self.log.apply(Command::CreateProxy {
            channel,
            name,
            start: Start::New,
            admin: None,
            qos: Qos::default(),
            types: Default::default(),
        });
        let opener = Opener { client: channel.0, attempt: 1 };
        match self.submit(Command::OpenLane {
            channel,
            target: LaneTarget::Fresh,
            opener,
            admin: None,
        }) {
            Ok(Reply::LaneOpened { lane, .. }) => (channel, lane),
            other => panic!("{other:?}"),
        }
    }

    /// Returns how many events were accepted, and why the rest was not.
    fn publish(
        &self,
        (channel, lane): Lane,
        first_sequence: u64,
        count: u32,
    ) -> (u32, Option<Code>) {
        let events = block(&vec!["x"; count as usize]);
        match self.submit(Command::Publish(Publish {
            channel,
            lane,
            epoch: 1,
            first_sequence,
            count,
            events,
        })) {
            Ok(Reply::Published(answer)) => {
                (answer.runs.iter().map(|run| run.count).sum(), answer.refused.map(|why| why.code))
            }
            Err(why) => (0, Some(why.code)),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_rate_cuts_a_publish_keeps_the_order_and_charges_only_new_events() {
    for best_effort in [false, true] {
        let rig = Rig::new(|spec| spec.max_events_per_s = Some(10));
        let lane = rig.lane("team.a", best_effort);
        assert_eq!(rig.publish(lane, 1, 25), (10, Some(Code::Overloaded)));
        assert_eq!(rig.publish(lane, 1, 10), (10, None));
        assert_eq!(rig.publish(rig.lane("other", false), 1, 25), (25, None));
        rig.log.time().advance(500);
        assert_eq!(rig.publish(lane, 26, 5), (0, Some(Code::OutOfSequence)));
        assert_eq!(rig.publish(lane, 11, 15), (5, Some(Code::Overloaded)));
    }
}

#[test]
fn a_whole_batch_above_the_rate_passes_and_later_events_wait_for_it() {
    let rig = Rig { whole: true, ..Rig::new(|spec| spec.max_events_per_s = Some(10)) };
    let lane = rig.lane("team.a", false);
    assert_eq!(rig.publish(lane, 1, 30), (30, None));
    rig.log.time().advance(2000);
    assert_eq!(rig.publish(lane, 31, 1), (0, Some(Code::Overloaded)));
    rig.log.time().advance(100);
    assert_eq!(rig.publish(lane, 31, 1), (1, None));
}

#[test]
fn both_kinds_of_channel_share_the_bytes_and_refusals_stay_out_of_the_log() {
    for best_effort in [false, true] {
        let rig = Rig::new(|spec| spec.max_bytes = Some(1));
        let first = rig.lane("team.a", best_effort);
        let second = rig.lane("team.b", !best_effort);
        assert_eq!(rig.publish(first, 1, 3), (1, Some(Code::ChannelFull)));
        let applied = rig.log.read(Machine::applied);
        assert_eq!(rig.publish(first, 2, 2), (0, Some(Code::ChannelFull)));
        assert_eq!(rig.publish(second, 1, 1), (0, Some(Code::ChannelFull)));
        assert_eq!(rig.log.read(Machine::applied), applied);
    }
}

#[test]
fn a_transaction_obeys_the_rate_but_goes_first_if_it_acknowledges_and_repeats_for_free() {
    let rig = Rig::new(|spec| spec.max_events_per_s = Some(2));
    let (channel, lane) = rig.lane("team.a", false);
    let proxy = rig.log.read(|machine| machine.proxies(channel).next().unwrap().id());
    let transact = |number, acked: &[u64], count| {
        let event = Publish {
            channel,
            lane: LaneId::default(),
            epoch: 0,
            first_sequence: 0,
            count: 1,
            events: block(&["x"]),
        };
        let command = Command::Transact(Box::new(Transact {
            id: TransactionId { user: Name::new("ann").unwrap(), number, digest: 0 },
            acks: acked.iter().map(|seq| (proxy, *seq, 0)).collect(),
            publishes: vec![event; count],
        }));
        match rig.submit(command) {
            Ok(Reply::Transacted(Ok(_))) => Ok(()),
            Err(why) => Err(why.code),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(transact(1, &[], 3), Ok(()));
    assert_eq!(transact(1, &[], 3), Ok(()));
    assert_eq!(transact(2, &[], 1), Err(Code::Overloaded));
    assert_eq!(transact(3, &[1], 1), Ok(()));
    assert_eq!(transact(4, &[2], 1), Err(Code::Overloaded));
    assert_eq!(transact(5, &[2], 0), Ok(()));
    rig.log.time().advance(1500);
    assert_eq!(rig.publish((channel, lane), 1, 2), (1, Some(Code::Overloaded)));
}
