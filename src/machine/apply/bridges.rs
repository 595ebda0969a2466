//! Defining bridges, and what becomes of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Answer;
use super::define::{ProxyRequest, check_number};
use super::qos::check_qos;
use super::settle::offered;
use super::subscribe::check_types;
use crate::machine::federation::bridge::{bridge_of, export_proxy, is_of_bridge};
use crate::machine::rejections::unknown_proxy;
use crate::machine::{Bridge, ImportBinding, Machine, Proxy, Reply, Settle};
use crate::types::{
    BridgeId, BridgeSpec, ChannelId, ClusterId, Code, Direction, Leg, Level, Name, Outcome,
    PinnedClusters, ProxyId, Rejection, SeqRange, Side, Start, limits,
};

impl Machine {
    /// Defines a bridge, and creates the proxies of its exports in the same step: what is published
    /// from here on waits for it.
    pub(super) fn define_bridge(&mut self, name: &Name, wish: &BridgeSpec) -> Answer {
        if self.bridges.contains_key(name) {
            let message = format!("bridge '{name}' exists already");
            return Err(Rejection::new(Code::BridgeExists, message)
                .hint("remove it first, or choose another name"));
        }
        if self.bridges.len() >= limits::BRIDGES_MAX {
            let message =
                format!("the cluster has {} bridges, as many as it may", self.bridges.len());
            return Err(Rejection::new(Code::TooManyBridges, message));
        }
        let wish = match &wish.standby_for {
            Some(first) => &self.stand_by(wish, first)?,
            None => wish,
        };
        check_wish(name, wish)?;
        // The proxies of what it stands by for are there.
        let own = |leg: &&Leg| leg.way == Direction::Import || wish.standby_for.is_none();
        let legs: Result<Vec<(ChannelId, &Leg)>, Rejection> =
            wish.legs.iter().filter(own).map(|leg| Ok((self.check_leg(name, leg)?, leg))).collect();
        let (proxy, qos) = (export_proxy(name), wish.proxy_qos());
        for (channel, leg) in legs?.into_iter().filter(|(_, leg)| leg.way == Direction::Export) {
            let asked = ProxyRequest {
                name: &proxy,
                start: Start::New,
                admin: None,
                qos: &qos,
                types: &leg.types,
            };
            self.create_proxy(channel, &asked)?;
        }
        let id = BridgeId(self.next_id());
        self.bridges.insert(name.clone(), Arc::new(Bridge::new(id, name.clone(), wish.clone())));
        Ok(Reply::BridgeDefined { bridge: id })
    }

    /// The wish of a bridge that stands by for another, with the exports of that.
    fn stand_by(&self, wish: &BridgeSpec, first: &Name) -> Result<BridgeSpec, Rejection> {
        let bridge = self.bridge(first).ok_or_else(|| {
            let message = format!("there is no bridge '{first}' to stand by for");
            Rejection::new(Code::UnknownBridge, message).hint("define it first")
        })?;
        let exports = |leg: &&Leg| leg.way == Direction::Export;
        let why = if wish.legs.iter().any(|leg| exports(&leg)) {
            "whoever does carries its exports, and none of its own".into()
        } else if let Some(other) = &bridge.wish.standby_for {
            format!("it stands by for '{other}' itself")
        } else if let Some(other) = self.standby_of(first) {
            format!("'{}' does already", other.name)
        } else if !bridge.wish.legs.iter().any(|leg| exports(&leg)) {
            "it exports nothing".into()
        } else {
            let mut wish = wish.clone();
            wish.legs.extend(bridge.wish.legs.iter().filter(exports).cloned());
            return Ok(wish);
        };
        let message = format!("no bridge can stand by for '{first}' so: {why}");
        Err(Rejection::new(Code::NotAllowed, message))
    }

    fn standby_of(&self, first: &Name) -> Option<&Bridge> {
        self.bridges().find(|bridge| bridge.stands_by_for(first))
    }

    /// The local channel of a leg that can be.
    fn check_leg(&self, name: &Name, leg: &Leg) -> Result<ChannelId, Rejection> {
        let channel = self.channel_by_name(&leg.local).ok_or_else(|| {
            let (way, name) = (leg.way, &leg.local);
            let message = format!("there is no channel '{name}' in this cluster to {way}");
            Rejection::new(Code::UnknownChannel, message)
                .hint(format!("create it here first: `aqueduct channel create {name}`"))
        })?;
        let proxy = export_proxy(name);
        if leg.way == Direction::Import {
            return Ok(channel.id());
        }
        if channel.proxy(&proxy).is_some() {
            let message = format!("channel '{}' has a proxy '{proxy}' already", leg.local);
            return Err(Rejection::new(Code::ProxyExists, message).hint("remove it first"));
        }
        check_number(channel)?;
        Ok(channel.id())
    }

    /// Deletes a bridge with the proxies of its exports.
    pub(super) fn delete_bridge(&mut self, id: BridgeId) -> Answer {
        let name = self.bridge_mut(id)?.name.clone();
        if let Some(Bridge { name: other, .. }) = self.standby_of(&name) {
            let message = format!("bridge '{other}' stands by for '{name}'");
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(format!("remove that first: `aqueduct bridge rm {other}`")));
        }
        let Some(bridge) = self.bridges.remove(&name) else { return Ok(Reply::Done) };
        let proxy = export_proxy(&name);
        // Who stands by for another has none.
        let owns = bridge.wish.standby_for.is_none();
        let exported = self.channels().filter(|channel| owns && bridge.exports(channel.name()));
        let found: Vec<ProxyId> = exported.filter_map(|channel| channel.proxy(&proxy)).collect();
        for proxy in found {
            self.delete_proxy(proxy)?;
        }
        Ok(Reply::Done)
    }

    pub(super) fn pause_bridge(&mut self, id: BridgeId, paused: bool) -> Answer {
        self.bridge_mut(id)?.paused = paused;
        Ok(Reply::Done)
    }

    /// Writes down the clusters that a bridge is between, once; or forgets them.
    pub(super) fn bind_bridge(&mut self, id: BridgeId, bond: Option<PinnedClusters>) -> Answer {
        let bridge = self.bridge_mut(id)?;
        if let (Some(known), Some(found)) = (bridge.bond, bond)
            && known != found
        {
            let PinnedClusters { home, peer } = known;
            let message = format!("bridge '{}' is between clusters {home} and {peer}", bridge.name);
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint("`aqueduct bridge reseed` lets it begin anew with others"));
        }
        bridge.bond = bond;
        Ok(Reply::Done)
    }

    /// Writes down which proxy of which cluster an import consumes from.
    pub(super) fn moor_import(
        &mut self,
        id: BridgeId,
        remote: &Name,
        at: (ClusterId, ProxyId),
    ) -> Answer {
        let now = self.stamp;
        let own = self.bridge_mut(id)?.moorings.remove(remote);
        let others =
            self.bridges.values_mut().flat_map(|of| Arc::make_mut(of).moorings.values_mut());
        others.for_each(|other| other.give_up(at));
        let mut own = own.unwrap_or_else(|| ImportBinding::new(at, now));
        own.move_to(at, now);
        self.bridge_mut(id)?.moorings.insert(remote.clone(), own);
        Ok(Reply::Done)
    }

    /// This is a cluster made of another: whatever a bridge has not met, that one may have since.
    pub fn part_bridges(&mut self) {
        let nobody = PinnedClusters { home: ClusterId(0), peer: ClusterId(0) };
        for bridge in self.bridges.values_mut().filter(|bridge| bridge.bond.is_none()) {
            Arc::make_mut(bridge).bond = Some(nobody);
        }
    }

    fn bridge_mut(&mut self, id: BridgeId) -> Result<&mut Bridge, Rejection> {
        let found = self.bridges.values_mut().find(|bridge| bridge.id == id);
        found.map(Arc::make_mut).ok_or_else(|| {
            Rejection::new(Code::UnknownBridge, "the bridge does not exist any more")
                .hint("it may have been removed; `aqueduct bridge ls` lists those there are")
        })
    }

    /// A proxy of a bridge goes with it, not before: what waits there is to travel.
    pub(super) fn check_unbridged(&self, id: ProxyId) -> Result<(), Rejection> {
        let proxy = self.proxy(id).ok_or_else(unknown_proxy)?;
        let Some(bridge) = self.bridge_of(proxy) else { return Ok(()) };
        let message = format!("proxy '{}' is that of a bridge", proxy.name());
        Err(Rejection::new(Code::NotAllowed, message)
            .hint(format!("remove the bridge: `aqueduct bridge rm {}`", bridge.name)))
    }

    /// The bridge that a proxy is of. Consumers may have such names where it exports nothing.
    fn bridge_of(&self, proxy: &Proxy) -> Option<&Bridge> {
        if self.bridges.is_empty() {
            return None;
        }
        let bridge = self.bridge(&bridge_of(proxy.name())?)?;
        let bridge = Some(bridge).filter(|bridge| bridge.wish.standby_for.is_none())?;
        self.channel(proxy.channel()).filter(|channel| bridge.exports(channel.name()))?;
        Some(bridge)
    }

    /// What a settlement spares a bridge, whichever cluster it is of: the bytes of events that it did not
    /// want.
    pub(super) fn spared(&self, settle: &Settle) -> u64 {
        let proxy = self.proxy(settle.proxy).filter(|proxy| is_of_bridge(proxy.name()));
        let channel = proxy.and_then(|proxy| self.channel(proxy.channel()));
        let (Some(proxy), Some(channel)) = (proxy, channel) else { return 0 };
        let current = settle.revision == proxy.revision();
        let filtered =
            settle.parts.iter().filter(|part| current && part.outcome == Outcome::Filtered);
        let bytes_in = |range: SeqRange| -> u64 {
            let slots = channel.slots_from(range.first);
            let inside = slots.take_while(|(seq, _)| *seq <= range.last);
            inside.map(|(_, slot)| u64::from(slot.size)).sum()
        };
        filtered
            .flat_map(|part| part.sequences.iter())
            .filter_map(|range| offered(proxy, channel, range))
            .flat_map(|range| proxy.settled.unsettled(range.first, range.last))
            .map(bytes_in)
            .sum()
    }
}

fn check_wish(name: &Name, wish: &BridgeSpec) -> Result<(), Rejection> {
    let malformed = |message: String| Err(Rejection::new(Code::BadRequest, message));
    if name.as_str().len() > limits::BRIDGE_NAME_BYTES_MAX {
        let max = limits::BRIDGE_NAME_BYTES_MAX;
        return malformed(format!("the name of a bridge has at most {max} bytes"));
    }
    if wish.servers.is_empty() || wish.legs.is_empty() {
        return malformed(format!("bridge '{name}' needs an address and something to carry"));
    }
    if wish.legs.len() > limits::BRIDGE_LEGS_MAX || wish.token.len() > limits::TOKEN_BYTES_MAX {
        let (legs, token) = (limits::BRIDGE_LEGS_MAX, limits::TOKEN_BYTES_MAX);
        return malformed(format!(
            "a bridge has at most {legs} legs, and a token of {token} bytes"
        ));
    }
    let sources: BTreeSet<(Direction, &Name)> =
        wish.legs.iter().map(|leg| (leg.way, leg.source())).collect();
    if sources.len() < wish.legs.len() {
        return malformed(format!("bridge '{name}' has two legs from one channel"));
    }
    check_qos(&wish.proxy_qos(), Level::Proxy, &format!("bridge '{name}'"))?;
    wish.legs.iter().try_for_each(|leg| check_types(&leg.types, Side::Consumer))
}
