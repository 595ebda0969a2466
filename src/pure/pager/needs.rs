//! The pages whose records are needed for another reason than a reader.

use super::census::Census;
use super::{PagePlace, Round};
use crate::machine::{Channel, Machine, Proxy, SealedPage};
use crate::types::{Discard, SeqRange, Timestamp};

/// The most pages with expired events that one search finds.
const EXPIRED_MAX: usize = 16;

/// The sealed pages that trimming, a move task, a spent job or a limit needs in memory.
pub(super) fn pages_to_load(machine: &Machine, census: &Census, now: Timestamp) -> Vec<PagePlace> {
    let first_of = |(id, seq)| Some((id, machine.channel(id)?.sealed_at(seq)?.page.range.first));
    let awaited = machine.pages_to_move().chain(machine.pages_of_spent_jobs());
    let mut places: Vec<PagePlace> = awaited.filter_map(first_of).collect();
    // These may come up again and again, so a search takes the one that has lost the most events.
    let mut incomplete = None;
    for channel in census.paged(machine) {
        places.extend(machine.page_to_trim(channel, now).map(|first| (channel.id(), first)));
        for sealed in channel.sealed_from(0) {
            let gone = sealed.gone(channel.history_start());
            if gone > 0 && may_refuse_wrongly(machine, channel, sealed) {
                incomplete = incomplete.max(Some((gone, (channel.id(), sealed.page.range.first))));
            }
        }
    }
    places.extend(incomplete.map(|(_, place)| place));
    places
}

/// Whether the types or bytes of events that are gone from a page may keep its channel at a limit.
fn may_refuse_wrongly(machine: &Machine, channel: &Channel, sealed: &SealedPage) -> bool {
    let page = &sealed.page;
    let is_near = |used: u64, max: u64| used.saturating_add(page.largest.into()) >= max - max / 8;
    let is_short_of_bytes = || {
        is_near(channel.queued().bytes, channel.admission().max_queue_bytes)
            || machine
                .quotas_of(channel.id())
                .any(|quota| quota.spec.max_bytes.is_some_and(|max| is_near(quota.held, max)))
    };
    let is_exact = page.events.saturating_mul(page.largest.into()) == page.bytes;
    // The end of a page rewrites its other events, which a single acknowledgement must not cause.
    let is_worthwhile = sealed.gone(channel.history_start()) >= page.events / 8;
    channel.is_short_of_types() || (!is_exact && is_worthwhile && is_short_of_bytes())
}

/// The pages that may have expired events, beginning with the one that has waited longest.
pub(super) fn pages_to_expire(round: &mut Round, census: &Census) -> Vec<PagePlace> {
    let mut due = Vec::new();
    for channel in census.paged(round.machines.replicated()).filter(|of| of.sealed_pages() > 0) {
        let id = channel.id();
        let pages = round.dispatcher.pages_to_expire(round.machines, id, round.log_time);
        due.extend(pages.into_iter().map(|(since, first)| (since, (id, first))));
    }
    due.sort_unstable();
    due.into_iter().take(EXPIRED_MAX).map(|(_, place)| place).collect()
}

/// Whether a proxy of some kind waits for an event of the range.
fn is_awaited_by(
    machine: &Machine,
    channel: &Channel,
    range: SeqRange,
    is_of_kind: &dyn Fn(&Proxy) -> bool,
) -> bool {
    machine.proxies(channel.id()).filter(|proxy| is_of_kind(proxy)).any(|proxy| {
        machine.next_unsettled(proxy.id(), range.first).is_some_and(|seq| seq <= range.last)
    })
}

/// Whether a range has pending events under a limit that discards by priority or deadline. Any of them may be
/// the next to go, and the limit bounds their number.
pub(super) fn must_stay(machine: &Machine, channel: &Channel, range: SeqRange) -> bool {
    let is_ranked = |policy| matches!(policy, Discard::Priority | Discard::Deadline);
    let limits = channel.admission();
    let channel_discards =
        limits.max_queue_length > 0 && !limits.reject_new_events && is_ranked(limits.discard);
    let discards = |proxy: &Proxy| {
        channel_discards || (proxy.service().max_events > 0 && is_ranked(proxy.service().discard))
    };
    is_awaited_by(machine, channel, range, &discards)
}
