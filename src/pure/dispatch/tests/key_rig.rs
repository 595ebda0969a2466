//! A proxy with keys and one consumer, for the tests of the rules about keys.

use super::fake::{CHANNEL, FakeFacts, FakeProxy};
use crate::dispatch::*;
use crate::types::{
    ConsumerIdentity, OrderKey, ProxyId, ProxyQos, Seq, SeqRanges, Tenure, Timestamp,
};

pub const PROXY: ProxyId = ProxyId(1);
pub const WORKER: ConsumerKey = ConsumerKey(1);
pub const NOTHING: [Seq; 0] = [];

/// A proxy with one consumer that pulls. Proposals are committed at once.
pub struct Rig {
    pub facts: FakeFacts,
    pub dispatcher: Dispatcher,
    pub now: Timestamp,
    pub terms: Terms,
    pub polls: usize,
}

impl Rig {
    pub fn new(define: impl FnOnce(&mut FakeProxy)) -> Rig {
        let mut facts = FakeFacts::default();
        facts.add_proxy(PROXY, ProxyQos::default());
        let mut dispatcher = Dispatcher::new(Tenure(1));
        let worker = (WORKER, ConsumerIdentity::default());
        dispatcher.attach(&facts, worker, Attachment::Durable(PROXY), Mode::Pull).unwrap();
        let mut rig =
            Rig { facts, dispatcher, now: Timestamp(0), terms: Terms::default(), polls: 0 };
        rig.define(define);
        rig
    }

    pub fn define(&mut self, change: impl FnOnce(&mut FakeProxy)) {
        change(self.facts.proxies.get_mut(&PROXY).unwrap());
        self.facts.definitions += 1;
        self.dispatcher.channel_touched(CHANNEL);
    }

    /// Key 0 stands for no key.
    pub fn publish(&mut self, key: u32, count: usize, priority: i16) {
        let event = SlotView { order_key: OrderKey(key), priority, ..FakeFacts::plain(2, 1) };
        self.facts.events.extend(std::iter::repeat_n(event, count));
        self.dispatcher.channel_touched(CHANNEL);
    }

    pub fn run(&mut self) -> Vec<Seq> {
        let mut delivered = Vec::new();
        while self.dispatcher.next_wakeup().is_some_and(|due| due <= self.now) {
            self.polls += 1;
            assert!(self.polls < 10_000, "the dispatcher spins");
            for action in self.dispatcher.poll(&self.facts, self.now) {
                self.facts.apply(&action);
                match action {
                    Action::Deliver { events, .. } => {
                        delivered.extend(events.iter().map(|event| event.seq))
                    }
                    Action::Settle { proposal, .. } | Action::Delay { proposal, .. } => {
                        self.dispatcher.applied(PROXY, proposal, false, self.now);
                    }
                    _ => {}
                }
            }
        }
        delivered
    }

    pub fn pull(&mut self, events_max: u32) -> Vec<Seq> {
        let pull = Pull { request: 1, events_max, bytes_max: 1 << 20, deadline: self.now };
        self.dispatcher.pull(WORKER, pull).unwrap();
        self.dispatcher.set_terms(WORKER, self.terms);
        self.run()
    }

    pub fn ack(&mut self, seq: Seq) {
        self.dispatcher.ack(&self.facts, PROXY, &SeqRanges::from_iter([seq])).unwrap();
        self.run();
    }

    pub fn nack(&mut self, seq: Seq, delay_ms: u64) {
        self.dispatcher.nack(PROXY, None, &SeqRanges::from_iter([seq]), delay_ms, self.now);
        self.run();
    }

    pub fn explain(&mut self, seq: Seq) -> EventState<ConsumerKey> {
        self.dispatcher.explain(&self.facts, PROXY, Some(seq), self.now).unwrap().event.unwrap().1
    }
}
