//! Admin operations that purge a proxy's pending events, or move the proxy.

use super::context::{AdminContext, after_change};
use super::drafts::Draft;
use super::qos::find_channel;
use super::rejections::{find_proxy, unexpected_reply};
use super::report;
use super::scan::{Candidates, Criteria, Selected};
use crate::core::machine::{Channel, Command, Machine, Proxy, Reply};
use crate::types::{Code, Name, Rejection, SeqRange, SeqRanges, Start, limits};
use crate::wire::admin::{ProxyMoved, PurgeCursor, Purged};

impl AdminContext {
    /// Purges one page of a proxy's pending events: the first, or the one at `cursor`.
    pub(crate) async fn purge(
        &self,
        channel: &Name,
        name: &Name,
        filter: Option<&str>,
        cursor: Option<PurgeCursor>,
    ) -> Result<Purged, Rejection> {
        let criteria = Criteria::of_filter(filter)?;
        // A page that purges nothing proposes nothing, and would not notice a newer leader.
        self.linearize().await?;
        let (mut rest, candidates) =
            self.read_proxy(channel, name, |machine, channel, proxy| {
                // A purge that finds nothing proposes nothing, and is refused all the same.
                machine.check_protection(&Command::Purge {
                    proxy: proxy.id(),
                    sequences: SeqRanges::new(),
                })?;
                let rest = rest_of_purge(machine, channel, proxy, cursor)?;
                let (origin, range) = (self.origin(channel), rest.from..rest.end);
                let page = |_| Candidates::new(machine, channel, origin, Some(proxy), range);
                Ok((rest, filter.map(page)))
            })?;
        let (mut sequences, mut selected) = (SeqRanges::new(), Selected::default());
        if let Some(candidates) = candidates {
            selected = self.scan(candidates, criteria).await?;
            selected.events.iter().for_each(|event| sequences.insert(event.seq));
        } else if rest.from < rest.end {
            selected.next = rest.end.min(rest.from.saturating_add(limits::SETTLE_EVENTS_MAX));
            sequences.insert_range(SeqRange { first: rest.from, last: selected.next - 1 });
        }
        rest.from = rest.from.max(selected.next);
        let count = self.skip(&rest, sequences).await?;
        let proxy = self.proxy_report(channel, name).await.map_err(after_change)?;
        let mut purged = Purged::new(channel.clone(), proxy, count);
        (purged.filter_errors, purged.unreadable) = (selected.filter_errors, selected.unreadable);
        purged.next = (rest.from < rest.end).then_some(rest);
        Ok(purged)
    }

    /// Settles those of `sequences` that are pending as `skipped`, and returns their number.
    async fn skip(&self, of: &PurgeCursor, sequences: SeqRanges) -> Result<u64, Rejection> {
        if sequences.is_empty() {
            return Ok(0);
        }
        // In a task of its own, so that delivery is told even if the caller disconnects.
        let (admin, proxy) = (self.clone(), of.proxy);
        let skipping = tokio::spawn(async move {
            let reply = admin.submit(Command::Purge { proxy, sequences }).await?;
            admin.delivery().purged(proxy).await;
            match reply {
                Reply::Settled(answer) => Ok(answer.settled),
                other => Err(unexpected_reply(&other)),
            }
        });
        skipping.await.unwrap_or_else(|_| {
            Err(Rejection::new(Code::TenureLost, "the node stopped during the purge"))
        })
    }

    /// Moves a proxy to `start`.
    pub(crate) async fn seek(
        &self,
        channel: &Name,
        name: &Name,
        start: Start,
    ) -> Result<ProxyMoved, Rejection> {
        let draft = self.draft_seek(channel.clone(), name.clone(), start)?;
        let (before, warning) = self.read_proxy(channel, name, |machine, channel, proxy| {
            Ok((
                report::proxy(machine, proxy),
                machine.missing_start(channel.id(), start, "the proxy"),
            ))
        })?;
        match self.commit(draft).await? {
            Reply::ProxyReady { .. } => {}
            other => return Err(unexpected_reply(&other)),
        }
        let after = self.read_proxy(channel, name, |machine, _, proxy| {
            Ok((report::proxy(machine, proxy), proxy.floor()))
        });
        let (proxy, position) = after.map_err(after_change)?;
        let mut moved = ProxyMoved::new(channel.clone(), before, proxy, position);
        moved.warning = warning;
        Ok(moved)
    }

    pub(super) fn draft_seek(
        &self,
        channel: Name,
        name: Name,
        start: Start,
    ) -> Result<Draft, Rejection> {
        let now = self.date();
        self.read_proxy(&channel, &name, |_, found, _| {
            start.check(&channel, found.next_seq(), now)
        })?;
        Ok(Box::new(move |machine| {
            let proxy = find_proxy(machine, find_channel(machine, &channel)?, &name)?.id();
            Ok(Command::Seek { proxy, start })
        }))
    }

    /// Reads a proxy from the machine that has its channel's events.
    pub(super) fn read_proxy<T>(
        &self,
        channel: &Name,
        proxy: &Name,
        read: impl FnOnce(&Machine, &Channel, &Proxy) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        self.read_state(|machines| {
            let machine = machines.of(find_channel(machines.replicated(), channel)?.id());
            let channel = find_channel(machine, channel)?;
            read(machine, channel, find_proxy(machine, channel, proxy)?)
        })
    }
}

/// The events that a purge has yet to consider, from the first pending one on.
pub(super) fn rest_of_purge(
    machine: &Machine,
    channel: &Channel,
    proxy: &Proxy,
    cursor: Option<PurgeCursor>,
) -> Result<PurgeCursor, Rejection> {
    let all = PurgeCursor::new(proxy.id(), proxy.floor(), channel.next_seq());
    let cursor = cursor.unwrap_or(all);
    if cursor.proxy != proxy.id() {
        let message = format!("proxy '{}' was moved or replaced during the purge", proxy.name());
        return Err(Rejection::new(Code::UnknownProxy, message).hint("purge it again"));
    }
    let end = cursor.end.min(all.end);
    let from = machine.next_unsettled(proxy.id(), cursor.from.max(all.from));
    Ok(PurgeCursor::new(proxy.id(), from.unwrap_or(end), end))
}
