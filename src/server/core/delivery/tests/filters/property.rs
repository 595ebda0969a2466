//! Seeded interleavings of publishes, edits, late jobs, refused proposals and failovers.

use super::*;

const PROXIES: usize = 3;

/// A proxy as the test knows it. Its filter is `n % 3 = remainder`, or none.
struct Model {
    id: ProxyId,
    remainder: Option<i64>,
    /// Events that were unsettled after the last step.
    pending: BTreeSet<Seq>,
    /// Events delivered on the current connection, and not answered.
    held: Vec<Seq>,
    acked: BTreeSet<Seq>,
}

struct World {
    rig: Filtering,
    random: fastrand::Rng,
    /// The field `n` of each event.
    events: Vec<Option<i64>>,
    proxies: Vec<Model>,
    /// The events that the plain subscriber got in this tenure.
    seen: Vec<Seq>,
}

fn text(remainder: i64) -> String {
    format!("n % 3 = {remainder}")
}

fn passes(n: Option<i64>, remainder: Option<i64>) -> bool {
    remainder.is_none_or(|remainder| n.is_some_and(|n| n % 3 == remainder))
}

impl World {
    fn new(seed: u64) -> World {
        let (mut rig, mut random) = (Filtering::new(), fastrand::Rng::with_seed(seed));
        let proxy = |index| {
            let qos = Qos::from([
                (QosKey::ORDER_POLICY, random.i64(1..=3)),
                (QosKey::ORDER_BY_KEY, random.i64(0..=1)),
                (QosKey::MAX_IN_FLIGHT, random.i64(1..=8)),
                (QosKey::ACK_WAIT, 86_400_000),
            ]);
            let id = rig.proxy(&format!("p{index}"), &text(0), qos);
            let (pending, acked) = (BTreeSet::new(), BTreeSet::new());
            Model { id, remainder: Some(0), pending, held: Vec::new(), acked }
        };
        let proxies = (0..PROXIES).map(proxy).collect();
        let (events, seen) = (Vec::new(), Vec::new());
        let mut world = World { rig, random, events, proxies, seen };
        world.attach();
        world
    }

    fn attach(&mut self) {
        let mode = Mode::Push { events: 10_000, bytes: 1 << 20 };
        for (session, proxy) in (0..).zip(&mut self.proxies) {
            proxy.held.clear();
            self.rig.rig.attach(session, Attachment::Durable(proxy.id), mode);
        }
        let (channel, types) = (self.rig.rig.cluster.read(default_channel), subscription(&text(1)));
        let plain = Attachment::Volatile { channel, next_seq: 1, types, resumes: None };
        self.rig.rig.attach(PROXIES as u64, plain, mode);
        self.seen.clear();
    }

    fn publish(&mut self) {
        let n = Some(self.random.i64(0..9)).filter(|_| self.random.u8(..8) > 0);
        let mut event = Event { priority: self.random.i16(0..3), ..event(n) };
        let key = Value::Text(self.random.u8(..3).to_string());
        event.header.variable.push(("key".into(), key));
        if self.random.u8(..6) == 0 {
            event.start_ms = self.rig.rig.cluster.now().0 / 1000 + self.random.u64(1..400);
        }
        self.rig.publish(&[event]);
        self.events.push(n);
        let seq = self.events.len() as Seq;
        self.proxies.iter_mut().for_each(|proxy| _ = proxy.pending.insert(seq));
    }

    fn answer(&mut self, index: usize, is_ack: bool) {
        let proxy = &mut self.proxies[index];
        let Some(seq) = proxy.held.pop() else { return };
        let mut settle = settle(1, proxy.id, &[]);
        match is_ack {
            true => (settle.acks, _) = (seqs(&[seq]), proxy.acked.insert(seq)),
            false => settle.nacks.push(Nack { sequences: seqs(&[seq]), delay_ms: 50 * (seq % 2) }),
        }
        let session = SessionId(index as u64);
        self.rig.rig.ask(settlement(session, settle, None));
    }

    fn step(&mut self) {
        let index = self.random.usize(..PROXIES);
        match self.random.u8(..40) {
            0..8 => self.publish(),
            8..16 if !self.rig.jobs.is_empty() => {
                self.rig.run_job(self.random.usize(..self.rig.jobs.len()));
            }
            16..23 if !self.rig.proposals.is_empty() => self.rig.commit(),
            23 if !self.rig.proposals.is_empty() => {
                let (_, token) = self.rig.proposals.remove(0);
                let code = if self.random.bool() { Code::Overloaded } else { Code::StorageFailed };
                self.rig.rig.end(token, Err(Rejection::new(code, "as told")));
            }
            24..31 => self.answer(index, true),
            31..34 => self.answer(index, false),
            34..36 => {
                let remainder = Some(self.random.i64(0..4)).filter(|remainder| *remainder < 3);
                self.proxies[index].remainder = remainder;
                self.rig.set_filter(self.proxies[index].id, remainder.map(text).as_deref());
            }
            36 if self.random.bool() => {
                self.rig.fail_over();
                self.attach();
            }
            _ => self.rig.rig.cluster.time().advance(self.random.u64(..200)),
        }
        if self.random.bool() {
            self.rig.poll();
        }
        self.check();
    }

    /// Every delivery passes the filter in force, and every event that ends without an ack fails it.
    fn check(&mut self) {
        for (session, seq, _) in self.rig.delivered.drain(..) {
            let Some(proxy) = self.proxies.get_mut(session as usize) else {
                self.seen.push(seq);
                continue;
            };
            assert!(passes(self.events[seq as usize - 1], proxy.remainder), "{seq} was delivered");
            proxy.held.push(seq);
        }
        for Model { id, remainder, pending, acked, .. } in &mut self.proxies {
            pending.retain(|seq| {
                let is_pending = self.rig.is_pending(*id, *seq);
                let passes = passes(self.events[*seq as usize - 1], *remainder);
                assert!(is_pending || acked.contains(seq) || !passes, "{seq} was filtered");
                is_pending
            });
        }
    }

    /// Acks everything that comes: then nothing is pending.
    fn drain(&mut self) {
        for _ in 0..2 * self.events.len() + 10 {
            self.rig.run_for(limits::VERDICT_PAUSE_MS_MAX);
            self.check();
            for index in 0..PROXIES {
                (0..self.proxies[index].held.len()).for_each(|_| self.answer(index, true));
            }
        }
        for proxy in &self.proxies {
            assert_eq!(proxy.pending, BTreeSet::new(), "events of {} are stuck", proxy.id);
        }
        let matching = (1..).zip(&self.events).filter(|(_, n)| passes(**n, Some(1)));
        self.seen.sort_unstable();
        assert_eq!(self.seen, matching.map(|(seq, _)| seq).collect::<Vec<Seq>>());
    }
}

#[test]
fn consumers_get_exactly_the_events_that_pass() {
    for seed in 0..200 {
        println!("seed {seed}");
        let mut world = World::new(seed);
        (0..250).for_each(|_| world.step());
        world.drain();
    }
}
