//! Builds small histories for the unit tests of invariants.

use super::{Invariant, Judge, Rules};
use crate::history::*;

/// Builds a history. By default the channel is `c`, the lane `l`, the consumer `w` and its client
/// `w/1`; an event's lane number is its id, and its digest is ten times the id.
#[derive(Clone)]
pub(super) struct HistoryBuilder {
    at: u64,
    by: String,
    asks: u64,
    pub records: Vec<Record>,
}

/// An empty history.
pub(super) fn story() -> HistoryBuilder {
    HistoryBuilder { at: 1_000_000, by: "w/1".into(), asks: 0, records: Vec::new() }
}

/// A linearizable view with one channel.
pub(super) fn view(last_seq: u64, proxies: &[ProxyView]) -> ClusterView {
    let channel = ChannelView {
        name: "c".into(),
        accepted: last_seq,
        last_seq,
        retained: 0,
        proxies: proxies.to_vec(),
    };
    ClusterView { linearizable: true, channels: vec![channel], ..ClusterView::default() }
}

/// The ledger of `w` with these acked and pending.
pub(super) fn proxy(acked: u64, pending: u64) -> ProxyView {
    let offered = acked + pending;
    ProxyView { name: "w".into(), offered, acked, pending, ..ProxyView::default() }
}

/// A delivery of `w`, for the first time.
pub(super) fn delivery(event: EventId, seq: u64) -> What {
    What::Delivered {
        consumer: "w".into(),
        channel: "c".into(),
        seq,
        lane: 9,
        number: event,
        event: Some(event),
        digest: event * 10,
        delivery: 1,
        marked: false,
        tenure: 0,
        accepted_us: 0,
        fencing: 0,
    }
}

/// The same, delivered in this tenure and accepted at this millisecond.
pub(super) fn in_tenure(mut what: What, of: u64, accepted_ms: u64) -> What {
    if let What::Delivered { tenure, accepted_us, .. } = &mut what {
        (*tenure, *accepted_us) = (of, accepted_ms * 1000);
    }
    what
}

/// Properties and values.
pub(super) fn qos_of(qos: &[(&str, &str)]) -> QosProperties {
    qos.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

impl HistoryBuilder {
    /// Time passes.
    pub fn wait(mut self, ms: u64) -> HistoryBuilder {
        self.at += ms * 1000;
        self
    }

    /// Who does what follows.
    pub fn by(mut self, by: &str) -> HistoryBuilder {
        self.by = by.into();
        self
    }

    pub fn then(mut self, what: What) -> HistoryBuilder {
        self.at += 1;
        self.records.push(Record { at: self.at, by: self.by.clone(), what });
        self
    }

    pub fn once(self, records: impl IntoIterator<Item = Once>) -> HistoryBuilder {
        records.into_iter().map(What::Once).fold(self, HistoryBuilder::then)
    }

    pub fn phase(self, phase: Phase) -> HistoryBuilder {
        self.then(What::Phase { phase })
    }

    /// It is this millisecond since the Unix epoch.
    pub fn date(self, unix_ms: u64) -> HistoryBuilder {
        self.then(What::Date { unix_us: unix_ms * 1000 })
    }

    pub fn clock_jumps(self) -> HistoryBuilder {
        let fault = "clock-jump".into();
        self.then(What::Fault {
            fault,
            targets: vec![1],
            stage: Stage::Begin,
            detail: String::new(),
        })
    }

    pub fn publish(self, event: EventId) -> HistoryBuilder {
        self.publish_on("l", event, event)
    }

    pub fn publish_on(self, lane: &str, number: u64, event: EventId) -> HistoryBuilder {
        self.asking_on(lane, number, event, EventQos::default())
    }

    /// Publishes an event with this QoS.
    pub fn asking(self, event: EventId, asks: EventQos) -> HistoryBuilder {
        self.asking_on("l", event, event, asks)
    }

    fn asking_on(self, lane: &str, number: u64, event: EventId, asks: EventQos) -> HistoryBuilder {
        let (channel, lane, digest) = ("c".into(), lane.into(), event * 10);
        self.then(What::Publish { event, channel, lane, number, digest, bytes: 100, asks })
    }

    pub fn published(self, event: EventId, seq: u64) -> HistoryBuilder {
        let outcome = Outcome::Ok(Place { seq, duplicate: false });
        self.then(What::Published { event, outcome })
    }

    pub fn publish_fails(self, event: EventId, code: &str) -> HistoryBuilder {
        self.then(What::Published { event, outcome: Outcome::Fail(code.into()) })
    }

    pub fn publish_unknown(self, event: EventId) -> HistoryBuilder {
        self.then(What::Published { event, outcome: Outcome::Unknown("timeout".into()) })
    }

    /// Published and acknowledged.
    pub fn event(self, event: EventId, seq: u64) -> HistoryBuilder {
        self.publish(event).published(event, seq)
    }

    pub fn subscribed(self, after: u64) -> HistoryBuilder {
        self.subscribed_as(after, &[])
    }

    /// Subscribes with this QoS.
    pub fn subscribed_as(self, after: u64, qos: &[(&str, &str)]) -> HistoryBuilder {
        let qos = qos_of(qos);
        let (consumer, channel) = ("w".into(), "c".into());
        let (max_deliveries, ack_wait_ms, max_in_flight) = (None, 30_000, 4_096);
        self.then(What::Subscribed {
            consumer,
            channel,
            after,
            max_deliveries,
            ack_wait_ms,
            max_in_flight,
            credit: 0,
            qos,
        })
    }

    pub fn attached(self) -> HistoryBuilder {
        self.then(What::Attached { consumer: "w".into() })
    }

    pub fn detached(self) -> HistoryBuilder {
        self.then(What::Detached { consumer: "w".into(), why: "closed".into() })
    }

    pub fn delivered(self, event: EventId, seq: u64) -> HistoryBuilder {
        self.then(delivery(event, seq))
    }

    /// Delivered as the `nth`, and marked.
    pub fn redelivered(self, event: EventId, seq: u64, nth: u32) -> HistoryBuilder {
        let mut what = delivery(event, seq);
        if let What::Delivered { delivery, marked, .. } = &mut what {
            (*delivery, *marked) = (nth, true);
        }
        self.then(what)
    }

    /// Delivers to the holder of this token.
    pub fn held(self, token: u64, seq: u64) -> HistoryBuilder {
        let mut what = delivery(seq, seq);
        if let What::Delivered { fencing, .. } = &mut what {
            *fencing = token;
        }
        self.then(what)
    }

    /// Delivered for the first time in this tenure, accepted at this millisecond.
    pub fn delivered_in(
        self,
        tenure: u64,
        event: EventId,
        seq: u64,
        accepted_ms: u64,
    ) -> HistoryBuilder {
        self.then(in_tenure(delivery(event, seq), tenure, accepted_ms))
    }

    /// An operator asks for a change.
    pub fn redefine(self, ask: u64, to: Definition) -> HistoryBuilder {
        self.then(What::Redefine { ask, consumer: "w".into(), to })
    }

    /// Confirms a change at this log index.
    pub fn redefined(self, ask: u64, index: u64, tenure: u64) -> HistoryBuilder {
        self.then(What::Redefined { ask, outcome: Outcome::Ok(Cut { index, tenure }) })
    }

    pub fn settle(self, seqs: &[u64], verdict: Verdict) -> HistoryBuilder {
        self.then(What::Settle { consumer: "w".into(), seqs: seqs.to_vec(), verdict })
    }

    pub fn settled(self, seqs: &[u64], verdict: Verdict, outcome: Outcome<()>) -> HistoryBuilder {
        self.then(What::Settled { consumer: "w".into(), seqs: seqs.to_vec(), verdict, outcome })
    }

    /// Acked and confirmed.
    pub fn acks(self, seqs: &[u64]) -> HistoryBuilder {
        self.settle(seqs, Verdict::Ack).settled(seqs, Verdict::Ack, Outcome::Ok(()))
    }

    pub fn ask(self, ask: u64) -> HistoryBuilder {
        self.then(What::AskStatus { ask, via: 1 })
    }

    pub fn answer(self, ask: u64, view: ClusterView) -> HistoryBuilder {
        self.then(What::Status { ask, outcome: Outcome::Ok(view) })
    }

    /// Asked and answered.
    pub fn status(mut self, view: ClusterView) -> HistoryBuilder {
        self.asks += 1;
        let ask = 1000 + self.asks;
        self.ask(ask).answer(ask, view)
    }

    pub fn node(self, node: u64, view: NodeView) -> HistoryBuilder {
        self.then(What::Node { node, view })
    }

    /// A node that leads in a term, and serves the tenure of ten times that number.
    pub fn leads(self, node: u64, term: u64) -> HistoryBuilder {
        let (role, leader, tenure) = ("leader".into(), Some(node), Some(term * 10));
        self.node(node, NodeView { role, term, leader, tenure, life: 1, ..NodeView::default() })
    }

    pub fn fault(self, stage: Stage) -> HistoryBuilder {
        let (fault, detail) = ("kill".into(), String::new());
        self.then(What::Fault { fault, targets: vec![1], stage, detail })
    }
}

/// The violations that an invariant finds in a history.
pub(super) fn judge(mut one: impl Invariant, story: HistoryBuilder, drained: bool) -> Vec<String> {
    let seen = |record: &Record| one.observe(record).err();
    let mut found: Vec<String> = story.records.iter().filter_map(seen).collect();
    found.extend(one.finish(drained));
    found
}

/// Asserts that the invariant holds.
#[track_caller]
pub(super) fn holds(one: impl Invariant, story: HistoryBuilder) {
    assert_eq!(judge(one, story, true), Vec::<String>::new());
}

/// Asserts that the invariant finds exactly one violation, with the given text.
#[track_caller]
pub(super) fn catches(one: impl Invariant, story: HistoryBuilder, says: &str) {
    let found = judge(one, story, true);
    assert!(matches!(&found[..], [one] if one.contains(says)), "{found:?}");
}

/// Which invariants a history breaks.
pub(super) fn broken(story: &HistoryBuilder, rules: Rules) -> Vec<String> {
    let mut judge = Judge::new(rules);
    story.records.iter().for_each(|record| drop(judge.observe(record)));
    let mut names: Vec<String> = judge.finish(true).into_iter().map(|v| v.invariant).collect();
    names.dedup();
    names
}
