//! Admin operations that change and report filters.

use super::context::AdminContext;
use super::drafts::Draft;
use super::qos::{ResolvedTarget, cut, find_channel};
use super::rejections::find_proxy;
use crate::core::filter;
use crate::core::machine::{Bridge, Channel, Command, Machine, Proxy};
use crate::types::{Direction, Leg, Name, Rejection, Side, Subscription};
use crate::wire::admin::{
    AdminFilter, BridgeFilters, ChannelFilters, FilterChanged, LegFilter, ProxyFilter, Target,
};
use crate::wire::features::KEY_IN_FILTERS;

/// The most runs of pending events that [`unevaluated`] walks under the state machine's lock.
const RUNS_MAX: usize = 256;

impl AdminContext {
    /// Replaces or removes the filter of a proxy or an admin.
    pub(crate) async fn set_filter(
        &self,
        target: &Target,
        expression: Option<&str>,
    ) -> Result<FilterChanged, Rejection> {
        let draft = draft_filter(target.clone(), expression);
        let old = self.replica().read(|machine| stored_filter(machine, target))?;
        let filter = text(&Subscription::default().with_filter(expression));
        Ok(FilterChanged::new(target, old, filter, cut(self.commit(draft).await?)?))
    }

    /// Reports the filters of a channel's admins and proxies.
    pub(crate) async fn filters(&self, name: &Name) -> Result<ChannelFilters, Rejection> {
        let (id, mut report) = self.read_state(|machines| {
            let channel = find_channel(machines.replicated(), name)?;
            let machine = machines.of(channel.id());
            let mut report = ChannelFilters::new(name.clone());
            report.admins = admin_filters(channel);
            report.proxies =
                machine.proxies(channel.id()).map(|proxy| proxy_filter(machine, proxy)).collect();
            Ok::<_, Rejection>((channel.id(), report))
        })?;
        let mut errors = self.delivery().subscriber_filter_errors(Some(id)).await;
        report.subscriber_errors = errors.remove(&id).unwrap_or_default();
        Ok(report)
    }

    /// Reports the filters of one proxy.
    pub(crate) fn proxy_filters(
        &self,
        name: &Name,
        proxy: &Name,
    ) -> Result<ChannelFilters, Rejection> {
        self.read_state(|machines| {
            let channel = find_channel(machines.replicated(), name)?;
            let (machine, mut report) =
                (machines.of(channel.id()), ChannelFilters::new(name.clone()));
            report.proxies.push(proxy_filter(machine, find_proxy(machine, channel, proxy)?));
            Ok(report)
        })
    }

    /// Reports the filters of the legs of all bridges.
    pub(crate) fn bridge_filters(&self) -> BridgeFilters {
        let mut report = BridgeFilters::default();
        self.read_state(|machines| {
            for bridge in machines.replicated().bridges() {
                for leg in &bridge.spec().legs {
                    let channel = machines.replicated().channel_by_name(&leg.local);
                    let machine =
                        channel.map_or(machines.replicated(), |found| machines.of(found.id()));
                    report.legs.push(leg_filter(machine, bridge, leg));
                }
            }
        });
        report
    }
}

pub(super) fn draft_filter(target: Target, expression: Option<&str>) -> Draft {
    let asked = Subscription::default().with_filter(expression);
    Box::new(move |machine| {
        check_filter(machine, &asked, stored_filter(machine, &target)?.as_deref())?;
        let target = ResolvedTarget::new(machine, &target)?.target();
        Ok(Command::SetFilter { target, filter: text(&asked) })
    })
}

/// Refuses a filter that cannot work in this cluster, unless it repeats the `stored` one.
pub(super) fn check_filter(
    machine: &Machine,
    asked: &Subscription,
    stored: Option<&str>,
) -> Result<(), Rejection> {
    if !KEY_IN_FILTERS.is_in(machine.level().version()) {
        filter::check_for_older_nodes(asked, stored)?;
    }
    filter::check_unless_stored(asked, stored)
}

fn stored_filter(machine: &Machine, target: &Target) -> Result<Option<String>, Rejection> {
    Ok(ResolvedTarget::new(machine, target)?.types().and_then(text))
}

fn text(subscription: &Subscription) -> Option<String> {
    subscription.filter().map(str::to_string)
}

/// An export's filter is that of its proxy, which `filter set` may have changed.
fn leg_filter(machine: &Machine, bridge: &Bridge, leg: &Leg) -> LegFilter {
    let mut report = LegFilter::new(bridge.name(), leg);
    if leg.way == Direction::Export
        && let Some(channel) = machine.channel_by_name(&leg.local)
        && let Some(proxy) = channel.proxy(&bridge.proxy_name(leg)).and_then(|id| machine.proxy(id))
    {
        let interest = machine.interest(proxy);
        (report.filter, report.admin_filter) = (text(&interest.own), text(&interest.admin));
        report.errors = Some(proxy.filter_errors().clone());
    }
    report
}

fn admin_filters(channel: &Channel) -> Vec<AdminFilter> {
    let of = |side: Side| {
        let admins = channel.admins().iter(side);
        admins.map(move |(name, admin)| AdminFilter::new(side, name, text(&admin.types)))
    };
    of(Side::Consumer).chain(of(Side::Supplier)).collect()
}

fn proxy_filter(machine: &Machine, proxy: &Proxy) -> ProxyFilter {
    let interest = machine.interest(proxy);
    let mut report = ProxyFilter::new(proxy.name().clone(), proxy.admin().clone());
    (report.filter, report.admin_filter) = (text(&interest.own), text(&interest.admin));
    report.on_filter_error = proxy.on_filter_error();
    report.errors = proxy.filter_errors().clone();
    report.watermark = proxy.content_filter().map(|filter| filter.watermark);
    report.unevaluated = unevaluated(machine, proxy);
    report
}

/// The number of a proxy's pending events at or above its watermark. It is an upper bound while
/// they are scattered over very many runs, as they can be for a moment after a filter changes.
pub(crate) fn unevaluated(machine: &Machine, proxy: &Proxy) -> u64 {
    let Some(filter) = proxy.content_filter() else { return 0 };
    let (mut from, mut count) = (filter.watermark, 0);
    for _ in 0..RUNS_MAX {
        let Some(run) = machine.unsettled_from(proxy.id(), from) else { return count };
        (from, count) = (run.last + 1, count + run.len());
    }
    let end = machine.channel(proxy.channel()).map_or(from, Channel::next_seq);
    machine.pending(proxy).min(count + end.saturating_sub(from))
}
