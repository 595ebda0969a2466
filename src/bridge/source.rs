//! Where a leg takes its events from: a durable proxy, or the next one if that is gone.

use tracing::warn;

use super::supervisor::propose;
use crate::client::{Client, Delivery, SubscribeOptions, Subscriber};
use crate::delivery::Cluster;
use crate::machine::{Command, ImportBinding, Machine};
use crate::types::{BridgeId, ClusterId, Code, Direction, Leg, ProxyId, Rejection, Start};
use crate::wire::MOORINGS_SINCE;

/// The proxy that the events of a leg wait at.
pub struct SourceProxy<C> {
    /// Of the cluster that has the bridge.
    pub facts: C,
    pub bridge: BridgeId,
    pub peer: ClusterId,
    pub leg: Leg,
    /// What the proxy is to be if there is none. `Start::All`: its channel is a new one.
    pub options: SubscribeOptions,
}

impl<C: Cluster> SourceProxy<C> {
    /// Attaches to the proxy. Which one an import has found is a fact before anything is taken from it.
    pub async fn attach(&self, client: &Client) -> Result<Subscriber, Rejection> {
        let mut from = if self.options.from == Start::All { Start::All } else { self.start() };
        loop {
            let options = SubscribeOptions { from, ..self.options.clone() };
            let subscriber = client.subscribe(self.leg.source().clone(), options).await?;
            self.moor(subscriber.proxy().ok_or_else(|| self.gone())?).await?;
            // A client that comes back asks for the same again, and so makes the next proxy.
            let next = self.start();
            if std::mem::replace(&mut from, next) == next {
                return Ok(subscriber);
            }
            subscriber.leave().await;
        }
    }

    /// Takes out of a batch what came from a former proxy, and returns it.
    pub fn take_repeats(&self, batch: &mut Vec<Delivery>) -> Vec<Delivery> {
        let repeats = self.facts.see(|world| {
            let mooring = self.mooring(world.facts).filter(|mooring| mooring.lost > 0)?;
            let id = world.facts.channel_by_name(&self.leg.local)?.id();
            let into = world.of(id).channel(id)?;
            Some(
                batch
                    .extract_if(.., |event| mooring.had(into, event.seq, event.accepted))
                    .collect(),
            )
        });
        repeats.unwrap_or_default()
    }

    /// Why a leg ends whose consumer has no proxy any more.
    pub fn gone(&self) -> Rejection {
        Rejection::new(Code::UnknownProxy, format!("the proxy of '{}' is gone", self.leg.source()))
    }

    /// Whether it is yet to become a fact that this is its proxy.
    pub fn is_adrift(&self, proxy: ProxyId) -> bool {
        match self.facts.read(|facts| self.mooring(facts).map(|at| (at.peer, at.proxy))) {
            Some(known) => known != (self.peer, Some(proxy)),
            None => {
                self.leg.way == Direction::Import && self.facts.common_version() >= MOORINGS_SINCE
            }
        }
    }

    async fn moor(&self, proxy: ProxyId) -> Result<(), Rejection> {
        if !self.is_adrift(proxy) {
            return Ok(());
        }
        let (bridge, remote, peer) = (self.bridge, self.leg.remote.clone(), self.peer);
        if self.facts.read(|facts| self.mooring(facts).is_some_and(|at| at.proxy != Some(proxy))) {
            warn!(%peer, channel = %remote, "the proxy of an import was gone: events may be missing");
        }
        propose(&self.facts, Command::MoorImport { bridge, remote, peer, proxy }).await
    }

    /// Where the next proxy is to begin. A best-effort channel does not remember what it has had.
    fn start(&self) -> Start {
        self.facts.read(|facts| {
            let into = facts.channel_by_name(&self.leg.local);
            let remembers = into.is_some_and(|channel| !channel.admission().best_effort);
            self.mooring(facts).filter(|_| remembers).map_or(Start::New, ImportBinding::start)
        })
    }

    fn mooring<'f>(&self, facts: &'f Machine) -> Option<&'f ImportBinding> {
        facts.bridges().find(|bridge| bridge.id() == self.bridge)?.mooring(&self.leg)
    }
}
