//! The durable proxy that a leg consumes from, and its replacement if it was deleted.

use super::supervisor::propose;
use crate::client::{Client, Delivery, SubscribeOptions, Subscriber};
use crate::core::delivery::Cluster;
use crate::core::filter::Origin;
use crate::core::machine::{Command, ImportBinding, Machine};
use crate::support::log::warn;
use crate::types::{BridgeId, ClusterId, Code, Direction, Leg, ProxyId, Rejection, Seq, Start};

/// The durable proxy at which a leg's events wait.
pub struct SourceProxy<C> {
    /// The replicated state of the cluster that has the bridge.
    pub cluster: C,
    pub bridge: BridgeId,
    pub peer: ClusterId,
    pub leg: Leg,
    /// The options with which a missing proxy is created. `Start::All` means that its channel is
    /// new.
    pub options: SubscribeOptions,
}

impl<C: Cluster> SourceProxy<C> {
    /// Attaches to the proxy. An import commits the proxy's id before it consumes anything.
    pub async fn attach(&self, client: &Client) -> Result<Subscriber, Rejection> {
        let mut from = if self.options.from == Start::All { Start::All } else { self.start() };
        loop {
            let options = SubscribeOptions { from, ..self.options.clone() };
            let subscriber = client.subscribe(self.leg.source().clone(), options).await?;
            self.bind(subscriber.proxy().ok_or_else(|| self.gone())?).await?;
            // A reconnecting client repeats its subscription and may thereby create the next proxy,
            // so the subscription must have the start position for that one.
            let next = self.start();
            if std::mem::replace(&mut from, next) == next {
                return Ok(subscriber);
            }
            subscriber.leave().await;
        }
    }

    /// The source channel in `cluster`, as the default `source` of its events names it.
    pub async fn origin(
        &self,
        client: &Client,
        cluster: ClusterId,
    ) -> Result<Option<Origin>, Rejection> {
        let name = self.leg.source();
        let id = match self.leg.way {
            Direction::Export => {
                self.cluster.read(|machine| Some(machine.channel_by_name(name)?.id()))
            }
            // Only a plain subscriber is told the channel's id. One that resumes is always admitted.
            Direction::Import => {
                let from = Start::Seq(Seq::MAX - 1);
                let options =
                    SubscribeOptions { from, credit_events: 1, ..SubscribeOptions::default() };
                client.resume(name.clone(), options, Seq::MAX - 1).await?.channel_id()
            }
        };
        Ok(id.map(|id| Origin::new(cluster, name, id)))
    }

    /// Removes and returns the deliveries that were already imported through an earlier proxy.
    pub fn take_repeats(&self, batch: &mut Vec<Delivery>) -> Vec<Delivery> {
        let repeats = self.cluster.read_pair(|machines| {
            let binding = self.binding(machines.replicated()).filter(|binding| binding.lost > 0)?;
            let id = machines.replicated().channel_by_name(&self.leg.local)?.id();
            let into = machines.of(id).channel(id)?;
            Some(
                batch
                    .extract_if(.., |event| binding.had(into, event.seq, event.accepted))
                    .collect(),
            )
        });
        repeats.unwrap_or_default()
    }

    /// The error for a leg whose proxy was deleted.
    pub fn gone(&self) -> Rejection {
        Rejection::new(Code::UnknownProxy, format!("the proxy of '{}' is gone", self.leg.source()))
    }

    /// Whether `proxy` still has to be recorded as this import's proxy.
    pub fn is_unbound(&self, proxy: ProxyId) -> bool {
        match self.cluster.read(|machine| self.binding(machine).map(|at| (at.peer, at.proxy))) {
            Some(known) => known != (self.peer, Some(proxy)),
            None => self.leg.way == Direction::Import,
        }
    }

    async fn bind(&self, proxy: ProxyId) -> Result<(), Rejection> {
        if !self.is_unbound(proxy) {
            return Ok(());
        }
        let (bridge, remote, peer) = (self.bridge, self.leg.remote.clone(), self.peer);
        if self
            .cluster
            .read(|machine| self.binding(machine).is_some_and(|at| at.proxy != Some(proxy)))
        {
            warn!(%peer, channel = %remote, "the proxy of an import was gone: events may be missing");
        }
        propose(&self.cluster, Command::BindImport { bridge, remote, peer, proxy }).await
    }

    /// The start position of the next proxy. A best-effort channel cannot recognize repeats, so it
    /// gets new events only.
    fn start(&self) -> Start {
        self.cluster.read(|machine| {
            let into = machine.channel_by_name(&self.leg.local);
            let remembers = into.is_some_and(|channel| !channel.admission().best_effort);
            if !remembers {
                return Start::New;
            }
            match self.binding(machine).map_or(Start::UNSET, ImportBinding::start) {
                // The peer reads a position as a date.
                Start::Time(ms) => Start::Time(machine.calendar().date_ms(ms)),
                other => other,
            }
        })
    }

    fn binding<'f>(&self, machine: &'f Machine) -> Option<&'f ImportBinding> {
        machine.bridges().find(|bridge| bridge.id() == self.bridge)?.import_binding(&self.leg)
    }
}
