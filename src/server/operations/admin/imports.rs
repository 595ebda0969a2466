//! Admin operations that the bridges of other clusters call for their legs in this one.
//!
//! An import's proxy gets a filter that begins with `IS_FOR('NAME')`, so that events for other
//! clusters neither count towards its limits nor travel.

use super::context::AdminContext;
use super::drafts::Draft;
use super::rejections::{find_proxy, unknown_channel};
use crate::core::access::{Need, Principal};
use crate::core::delivery::NewFilter;
use crate::core::filter::{self, Filter};
use crate::core::machine::{
    Bridge, Command, Lane, Machine, Proxy, Redefinition, ReporterId, Target, is_of_bridge,
};
use crate::types::{
    ClusterId, Code, LaneId, MemberCluster, Name, ProxyId, ProxyUpdate, QosKey, Rejection, Right,
    advice, limits,
};
use crate::wire::admin::{LegQuery, PeerLeg, PeerLegs};

impl AdminContext {
    /// Tells a bridge about its legs.
    pub(crate) async fn peer_legs(
        &self,
        principal: &Principal,
        queries: &[LegQuery],
        known_as: Option<&Name>,
    ) -> Result<PeerLegs, Rejection> {
        if queries.len() > limits::BRIDGE_LEGS_MAX {
            let message = format!("a bridge has at most {} legs", limits::BRIDGE_LEGS_MAX);
            return Err(Rejection::new(Code::BadRequest, message));
        }
        let member = member_name(principal);
        let known_as = known_as.or(member);
        let (may_relay, found): (bool, Vec<_>) = self.replica().read(|machine| {
            let may_relay = match principal {
                Principal::Cluster(member) => machine.member_extras(&member.name).relay,
                _ => true,
            };
            let find = |query| {
                let proxy = find_leg(machine, principal, query)?;
                Ok(proxy.map(|proxy| (proxy.id(), proxy.types().filter().map(str::to_string))))
            };
            (may_relay, queries.iter().map(find).collect())
        });
        let ids = found.iter().flatten().flatten().map(|(id, _)| *id).collect();
        let ledgers = self.delivery().leg_ledgers(ids).await;
        let leg = |(found, query): (_, &LegQuery)| match found {
            Ok(Some((id, filter))) => PeerLeg {
                refusal: None,
                ledger: ledgers.get(&id).copied(),
                lacks_address: addressed(Option::as_deref(&filter), known_as) != filter,
                other_importer: query
                    .importer
                    .and_then(|cluster| self.record_importer(id, cluster)),
                last_importer: self.importers().lock().last(id),
            },
            other => PeerLeg { refusal: other.err(), ..PeerLeg::default() },
        };
        let legs = found.into_iter().zip(queries).map(leg).collect();
        Ok(PeerLegs { may_relay, takes_updates: true, member: member.cloned(), legs })
    }

    /// Records that `cluster` imports through a proxy, and returns another cluster that does so too.
    fn record_importer(&self, proxy: ProxyId, cluster: ClusterId) -> Option<ClusterId> {
        let mut importers = self.importers().lock();
        if importers.last(proxy).is_none() {
            self.replica().read(|machine| importers.retain(|id| machine.proxy(id).is_some()));
        }
        importers.record(proxy, cluster)
    }

    /// Changes the proxy of an import. A repeat completes a change that was interrupted.
    pub(crate) async fn update_import(
        &self,
        principal: &Principal,
        (channel, proxy): (Name, Name),
        update: ProxyUpdate,
        known_as: Option<&Name>,
    ) -> Result<(), Rejection> {
        if update.qos.iter().any(|(key, _)| *key == QosKey::DEAD_LETTER_CHANNEL) {
            return Err(Rejection::new(
                Code::InvalidQos,
                "an import cannot set dead_letter_channel",
            ));
        }
        let new = self.replica().read(|machine| {
            find_import(machine, principal, &channel, &proxy)
                .map(|proxy| new_filter(machine, proxy, &update))
        })?;
        if let Some(new) = new {
            new.check(&self.events_cluster(), self.env()).await?;
        }
        let commands = self.replica().read(|machine| {
            import_commands(machine, principal, (&channel, &proxy), update, known_as)
        })?;
        for command in commands {
            // The other cluster has stored this filter.
            if let Command::SetFilter { filter: Some(text), .. } = &command {
                filter::check_storable(text)?;
            }
            self.execute(command).await?;
        }
        Ok(())
    }

    /// Removes the proxy of an import.
    pub(crate) async fn remove_import(
        &self,
        principal: &Principal,
        channel: &Name,
        proxy: &Name,
    ) -> Result<(), Rejection> {
        let proxy = self
            .replica()
            .read(|machine| find_import(machine, principal, channel, proxy).map(Proxy::id))?;
        self.execute(Command::DeleteProxy { proxy }).await.map(drop)
    }

    /// Removes what a bridge has left here besides its proxies.
    pub(crate) async fn forget_bridge(
        &self,
        principal: &Principal,
        tag: u64,
        leaving: Option<ClusterId>,
    ) -> Result<(), Rejection> {
        let lanes = self.replica().read(|machine| lanes_of_bridge(machine, principal, tag));
        let reporter = leaving.and_then(|cluster| reporter_of(principal, cluster));
        if let Some(reporter) = &reporter {
            self.reports().leave(reporter, self.replica().now());
        } else if lanes.is_empty() {
            return Ok(());
        }
        self.execute(Command::ForgetBridge { lanes, reporter }).await.map(drop)
    }
}

/// The lanes of the bridge with this tag that the principal could take over, also those of former legs.
fn lanes_of_bridge(machine: &Machine, principal: &Principal, tag: u64) -> Vec<LaneId> {
    let prefix = match principal {
        Principal::Cluster(member) => format!("{}.{}", member.admin(), Bridge::lane_prefix(tag)),
        _ => Bridge::lane_prefix(tag),
    };
    machine
        .channels()
        .filter(|channel| principal.meets(Need::Bridge(Right::Publish, channel.name())))
        .flat_map(|channel| machine.lanes_of(channel.id()))
        .filter(|lane| lane.name().is_some_and(|name| name.as_str().starts_with(&prefix)))
        .map(Lane::id)
        .collect()
}

/// The key of the report of `cluster`, if the principal may report for it.
fn reporter_of(principal: &Principal, cluster: ClusterId) -> Option<ReporterId> {
    match principal {
        Principal::Cluster(member) => {
            (member.cluster == Some(cluster)).then(|| (Some(member.token), member.name.clone()))
        }
        _ => principal.meets(Need::Report).then(|| (None, Name::made(cluster.to_string()))),
    }
}

/// Checks that a leg can run, and returns its proxy if it has one here.
fn find_leg<'a>(
    machine: &'a Machine,
    principal: &Principal,
    LegQuery { channel, proxy, .. }: &LegQuery,
) -> Result<Option<&'a Proxy>, Rejection> {
    let right = if proxy.is_some() { Right::Consume } else { Right::Publish };
    principal.decide(Need::Bridge(right, channel))?;
    let found = machine.channel_by_name(channel).ok_or_else(|| {
        unknown_channel(channel)
            .hint(format!("create it there: {}", advice!(channel_create, channel)))
    })?;
    let existing = proxy.as_ref().filter(|proxy| found.proxy(proxy).is_some());
    existing.map(|proxy| find_import(machine, principal, channel, proxy)).transpose()
}

fn member_name(principal: &Principal) -> Option<&Name> {
    match principal {
        Principal::Cluster(member) => Some(&member.name),
        _ => None,
    }
}

/// The filter that an update gives an import, if it differs in more than its address.
fn new_filter(machine: &Machine, proxy: &Proxy, update: &ProxyUpdate) -> Option<NewFilter> {
    let types = update.applied_to(proxy.types());
    if addressed(types.filter(), None) == addressed(proxy.types().filter(), None) {
        return None;
    }
    let mut qos = proxy.qos().clone();
    qos.apply(&update.qos);
    NewFilter::unless_chosen(machine.channel(proxy.channel())?, (proxy.admin(), &qos), types)
}

/// The commands that change the proxy of an import. Every release can read them.
fn import_commands(
    machine: &Machine,
    principal: &Principal,
    (channel, proxy): (&Name, &Name),
    update: ProxyUpdate,
    known_as: Option<&Name>,
) -> Result<Vec<Command>, Rejection> {
    let proxy = find_import(machine, principal, channel, proxy)?;
    let old = proxy.types();
    let new = update.applied_to(old);
    let filter = addressed(new.filter(), known_as.or(member_name(principal)));
    let target = || Target::Proxy(proxy.id());
    let mut commands = Vec::new();
    if filter.as_deref() != old.filter() {
        commands.push(Command::SetFilter { target: target(), filter });
    }
    if new.without_filter() != old.without_filter() {
        let (add, remove) = (new.iter().cloned().collect(), old.iter().cloned().collect());
        commands.push(Command::Subscribe { target: target(), add, remove });
    }
    if !update.qos.is_empty() {
        commands.push(Command::ChangeQos { target: target(), settings: update.qos });
    }
    Ok(commands)
}

/// Those commands as one, for a forecast.
pub(super) fn draft_import_update(
    principal: Principal,
    (channel, proxy): (Name, Name),
    update: ProxyUpdate,
    known_as: Option<Name>,
) -> Draft {
    Box::new(move |machine| {
        let commands =
            import_commands(machine, &principal, (&channel, &proxy), update, known_as.as_ref())?;
        Ok(Command::Redefine(Redefinition(commands)))
    })
}

/// The proxy of an import, if it was made with the same kind of token as the principal's.
fn find_import<'a>(
    machine: &'a Machine,
    principal: &Principal,
    channel: &Name,
    name: &Name,
) -> Result<&'a Proxy, Rejection> {
    let found = machine.channel_by_name(channel).ok_or_else(|| unknown_channel(channel))?;
    let proxy = find_proxy(machine, found, name)?;
    let is_own = match principal {
        Principal::Cluster(member) => *proxy.admin() == member.admin(),
        _ => !MemberCluster::has_admin(proxy.admin()),
    };
    if is_own && is_of_bridge(name) {
        return Ok(proxy);
    }
    let message =
        format!("proxy '{name}' of channel '{channel}' was not made by a bridge of {principal}");
    Err(Rejection::new(Code::NotAllowed, message)
        .hint("go back to the former token, remove the import when it has no lag, and add it with this one"))
}

/// The filter with `IS_FOR` for this cluster in front, in place of an earlier one. A filter that has no
/// room for it stays without; the bridge checks the address too.
fn addressed(filter: Option<&str>, known_as: Option<&Name>) -> Option<String> {
    let rest = filter.and_then(|filter| Some(filter.strip_prefix("IS_FOR('")?.split_once("')")?.1));
    let own = match rest {
        Some("") => None,
        Some(rest) => rest.strip_prefix(" AND (").and_then(|own| own.strip_suffix(')')).or(filter),
        None => filter,
    };
    let address = format!("IS_FOR('{}')", known_as.map_or("", Name::as_str));
    let Some(own) = own else { return Some(address) };
    let both = format!("{address} AND ({own})");
    let fits = Some(both.as_str()) == filter || Filter::parse_unchecked(&both).is_ok();
    Some(if fits { both } else { own.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_replaces_an_earlier_one_and_keeps_the_rest_of_the_filter() {
        let eu = Name::new("eu").unwrap();
        let longest = format!("a = '{}'", "x".repeat(limits::FILTER_BYTES_MAX - 6));
        for (filter, known_as, wanted) in [
            (None, None, "IS_FOR('')"),
            (Some("IS_FOR('')"), Some(&eu), "IS_FOR('eu')"),
            (Some("a OR b"), Some(&eu), "IS_FOR('eu') AND (a OR b)"),
            (Some("IS_FOR('us') AND (a OR b)"), Some(&eu), "IS_FOR('eu') AND (a OR b)"),
            (Some("IS_FOR('us') OR b"), Some(&eu), "IS_FOR('eu') AND (IS_FOR('us') OR b)"),
            (Some(&longest), Some(&eu), &longest),
        ] {
            assert_eq!(addressed(filter, known_as).unwrap(), wanted);
            assert_eq!(addressed(Some(wanted), known_as).unwrap(), wanted, "it is stable");
        }
    }
}
