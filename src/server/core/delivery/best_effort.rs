//! Adds best-effort channels to a [`Cluster`]: commands about their events are applied in the
//! leader's memory, and all other commands go to the log. Publishes of both kinds pass the quotas here.

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::Range;

use futures::future::BoxFuture;

use super::MachinePair;
use super::cluster::{Changes, Cluster, Done};
use super::transient::Transient;
use crate::core::consensus::{self, Prepare};
use crate::core::intake::SourceId;
use crate::core::machine::{Command, Machine, Reply};
use crate::core::pager::{Budget, TaskEnd};
use crate::types::{
    ChannelId, ClusterId, EventBytes, LaneId, Payload, PayloadKey, ProxyId, Rejection, Seq, Tenure,
    Timestamp,
};

/// A cluster whose leader keeps the events of best-effort channels in its memory.
#[derive(Clone)]
pub struct BestEffort<C> {
    cluster: C,
    transient: Transient,
}

impl<C: Cluster> BestEffort<C> {
    /// Wraps `cluster`, with no events in memory.
    pub fn new(cluster: C) -> BestEffort<C> {
        BestEffort { cluster, transient: Transient::default() }
    }

    /// Wraps `cluster`, with the in-memory state of another wrapper of it.
    pub(crate) fn sharing(cluster: C, transient: Transient) -> BestEffort<C> {
        BestEffort { cluster, transient }
    }

    /// The in-memory state of the best-effort channels.
    pub fn transient(&self) -> Transient {
        self.transient.clone()
    }

    fn mirror<T>(&self, replicated: &Machine, read: impl FnOnce(Option<&mut Machine>) -> T) -> T {
        self.transient.mirror(replicated, || self.moment(), read)
    }

    /// The tenure served, if any, and the time.
    fn moment(&self) -> (Option<Tenure>, Timestamp) {
        (self.cluster.tenure(), self.cluster.now())
    }

    /// Routes a command as far as the quotas allow.
    fn submit_under_quotas(&self, source: u64, mut command: Command, whole: bool, done: Done) {
        if command.events().is_none() || !self.cluster.read(Machine::has_quotas) {
            return self.route(source, command, done);
        }
        let now = self.cluster.now();
        let admitted =
            self.cluster.read(|machine| self.transient.admit(machine, &mut command, whole, now));
        let charge = match admitted {
            Ok(charge) => charge,
            Err(refusal) => return done(Err(refusal)),
        };
        let transient = self.transient.clone();
        let done = move |mut outcome: Result<Reply, Rejection>| {
            transient.rates().finish(charge, &mut outcome);
            done(outcome);
        };
        self.route(source, command, Box::new(done));
    }

    /// Applies a command in memory, or passes it to the log.
    fn route(&self, source: u64, command: Command, done: Done) {
        let refuse = |command: &Command| self.cluster.refuse_for_memory(command);
        let command = match self.transient.apply(command, || self.moment(), &refuse) {
            Ok((reply, short)) => {
                if short {
                    self.request_ceiling();
                }
                return done(Ok(reply));
            }
            Err(command) => command,
        };
        let held = match &command {
            Command::OpenLane { .. }
            | Command::OpenSeatedLane { .. }
            | Command::OpenOwnedLane { .. }
            | Command::CreateProxy { .. }
            | Command::CreateWebhookProxy { .. }
            | Command::Seek { .. } => None,
            Command::Hold { proxy, .. } => Some(*proxy),
            _ => return self.cluster.submit(source, command, done),
        };
        let own = self.clone();
        let done = move |mut outcome: Result<Reply, Rejection>| {
            match &mut outcome {
                Ok(Reply::LaneOpened { lane, last_sequence, .. }) => {
                    own.lane_opened(*lane, last_sequence);
                }
                Ok(Reply::ProxyReady { .. }) => own.read_pair(|_| ()),
                _ => held.into_iter().for_each(|proxy| own.held(proxy)),
            }
            done(outcome);
        };
        self.cluster.submit(source, command, Box::new(done));
    }

    /// Proposes an empty command: every log entry raises the ceiling of best-effort sequences.
    fn request_ceiling(&self) {
        let own = self.clone();
        let nothing = Command::TrimHistory { channels: Vec::new() };
        self.cluster.submit(
            SourceId::BestEffort.into(),
            nothing,
            Box::new(move |_| own.read_pair(|_| ())),
        );
    }

    /// Copies a proxy's new holder to the in-memory machine, before the reply is passed on.
    fn held(&self, id: ProxyId) {
        self.cluster.read(|replicated| {
            self.mirror(replicated, |machine| {
                machine.map(|machine| machine.mirror_proxy(replicated, id))
            });
        });
    }

    /// Copies a newly opened lane to the in-memory machine before its supplier hears of it, and
    /// takes `last_sequence` from there.
    fn lane_opened(&self, id: LaneId, last_sequence: &mut u64) {
        self.cluster.read(|replicated| {
            self.mirror(replicated, |machine| {
                let Some(machine) = machine else { return };
                let of = |channel| machine.channel(channel).is_some();
                if replicated.lane(id).is_some_and(|lane| of(lane.channel())) {
                    machine.mirror_lane(replicated, id);
                    *last_sequence = machine.lane(id).map_or(0, |lane| lane.next_sequence() - 1);
                }
            });
        });
    }
}

impl<C: Cluster> Cluster for BestEffort<C> {
    type Changes = AllChanges<C::Changes>;

    fn submit(&self, source: u64, command: Command, done: Done) {
        self.submit_under_quotas(source, command, false, done);
    }

    fn submit_whole(&self, source: u64, command: Command, done: Done) {
        self.submit_under_quotas(source, command, true, done);
    }

    fn submit_together(&self, submit: impl FnOnce()) {
        self.cluster.submit_together(submit);
    }

    fn page_budget(&self) -> Budget {
        self.cluster.page_budget()
    }

    fn load_page(&self, channel: ChannelId, seq: Seq) -> BoxFuture<'_, TaskEnd> {
        self.cluster.load_page(channel, seq)
    }

    fn read_page(&self, channel: ChannelId, seq: Seq) -> BoxFuture<'_, TaskEnd> {
        self.cluster.read_page(channel, seq)
    }

    fn first_of_key<'a>(
        &'a self,
        channel: ChannelId,
        key: &'a str,
        range: Range<Seq>,
    ) -> BoxFuture<'a, Result<Option<(Seq, EventBytes)>, Rejection>> {
        self.cluster.first_of_key(channel, key, range)
    }

    fn key_version<'a>(
        &'a self,
        channel: ChannelId,
        key: &'a str,
        end: Seq,
    ) -> BoxFuture<'a, Result<Seq, Rejection>> {
        self.cluster.key_version(channel, key, end)
    }

    fn are_lost(&self, keys: Vec<PayloadKey>) -> BoxFuture<'_, bool> {
        self.cluster.are_lost(keys)
    }

    fn before_handover(&self, prepare: Prepare) {
        self.cluster.before_handover(prepare);
    }

    fn cluster_id(&self) -> ClusterId {
        self.cluster.cluster_id()
    }

    fn is_congested(&self) -> bool {
        self.cluster.is_congested()
    }

    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        self.cluster.read(read)
    }

    fn read_pair<T>(&self, read: impl FnOnce(MachinePair<'_>) -> T) -> T {
        self.cluster.read(|replicated| self.transient.read_pair(replicated, || self.moment(), read))
    }

    fn now(&self) -> Timestamp {
        self.cluster.now()
    }

    fn wall(&self) -> Timestamp {
        self.cluster.wall()
    }

    fn client_addresses(&self) -> Vec<String> {
        self.cluster.client_addresses()
    }

    fn tenure(&self) -> Option<Tenure> {
        self.cluster.tenure()
    }

    fn was_handed_over(&self) -> bool {
        self.cluster.was_handed_over()
    }

    fn leader_patience_ms(&self) -> u64 {
        self.cluster.leader_patience_ms()
    }

    fn tenure_after(&self, seen: Option<Tenure>) -> impl Future<Output = Option<Tenure>> + Send {
        self.cluster.tenure_after(seen)
    }

    async fn confirm(&self) -> Result<(), Rejection> {
        self.cluster.confirm().await
    }

    fn not_serving(&self) -> Rejection {
        self.cluster.not_serving()
    }

    fn changes(&self) -> Self::Changes {
        AllChanges { replicated: self.cluster.changes(), transient: self.transient.changes() }
    }

    fn cached_payload(&self, key: PayloadKey) -> Option<Payload> {
        match Transient::holds(key) {
            true => self.transient.payload(key),
            false => self.cluster.cached_payload(key),
        }
    }

    async fn payloads(&self, keys: Vec<PayloadKey>) -> Vec<Result<Payload, String>> {
        if keys.iter().any(|key| Transient::holds(*key)) {
            // The keys of one delivery belong to one channel, so all of them are in memory or gone.
            let gone =
                || "it is no longer in memory: it was settled or expired meanwhile".to_string();
            return keys.iter().map(|key| self.cached_payload(*key).ok_or_else(gone)).collect();
        }
        self.cluster.payloads(keys).await
    }
}

/// The changes of both the replicated and the in-memory machine.
pub struct AllChanges<C> {
    replicated: C,
    transient: consensus::Changes,
}

impl<C: Changes> Changes for AllChanges<C> {
    async fn next(&mut self) -> Option<BTreeSet<ChannelId>> {
        tokio::select! { biased;
            replicated = self.replicated.next() => replicated,
            changed = self.transient.next() => Some(changed),
        }
    }
}
