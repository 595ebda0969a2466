//! The pages that have to be in memory for another reason than a reader.

use super::PagePlace;
use crate::machine::{Channel, Machine, Proxy, SealedPage};
use crate::types::{Discard, Order, SeqRange, Timestamp, limits};

/// The most expired pages that one search finds.
const EXPIRED_MAX: usize = 16;

/// The sealed pages whose records trimming, a move task, expiry or erasure needs.
pub(super) fn pages_to_load(machine: &Machine, now: Timestamp) -> Vec<PagePlace> {
    let first_of = |(id, seq)| Some((id, machine.channel(id)?.sealed_at(seq)?.page.range.first));
    let mut places: Vec<PagePlace> = machine.pages_to_move().filter_map(first_of).collect();
    let mut expired = Vec::new();
    // These may come up again and again, so a search takes one of each kind: the one that has waited longest
    // for its expiry, and one with events that are gone, which stay in its file until it has ended.
    let mut expiring: Option<(Timestamp, PagePlace)> = None;
    let mut incomplete = None;
    for channel in machine.channels() {
        places.extend(machine.page_to_trim(channel, now).map(|first| (channel.id(), first)));
        for sealed in channel.sealed_from(0) {
            let place = (channel.id(), sealed.page.range.first);
            if let Some(stop) = due_stop(machine, channel, sealed, now) {
                if sealed.page.last_stop.is_some_and(|last| last <= now) {
                    expired.push(place);
                } else {
                    expiring = expiring.into_iter().chain([(stop, place)]).min();
                }
            } else if sealed.retained(channel.history_start()).events < sealed.page.events {
                incomplete = incomplete.or(Some(place));
            }
        }
    }
    places.extend(expired.into_iter().take(EXPIRED_MAX));
    places.extend(expiring.map(|(_, place)| place).into_iter().chain(incomplete));
    places
}

/// A stop time in the page that has passed, if a proxy that honours stop times waits for the page.
fn due_stop(
    machine: &Machine,
    channel: &Channel,
    sealed: &SealedPage,
    now: Timestamp,
) -> Option<Timestamp> {
    let stop = sealed.next_stop.filter(|stop| *stop <= now && sealed.pending().events > 0)?;
    let honours = |proxy: &Proxy| proxy.service().stop_time_supported;
    is_awaited_by(machine, channel, sealed.page.range, &honours).then_some(stop)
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

/// Whether a range may become a page. One that waits for priority or deadline order may not, because a
/// backlog is sorted only as far as it is in memory. Nor may one with events that have only just started:
/// a plain subscriber that resumes is still owed those.
pub(super) fn may_seal_first(
    machine: &Machine,
    channel: &Channel,
    range: SeqRange,
    now: Timestamp,
) -> bool {
    let last_start = channel.last_start_in(range);
    let has_started =
        last_start == Timestamp(0) || last_start.plus_millis(limits::RESUME_STARTS_MS) <= now;
    let waits_for = |order: Order| {
        is_awaited_by(machine, channel, range, &|proxy| proxy.service().order == order)
    };
    let marks = || {
        let slots = channel.slots_from(range.first).take_while(|(seq, _)| *seq <= range.last);
        slots.map(|(_, slot)| slot.mark)
    };
    let is_ranked = (waits_for(Order::Priority) && marks().any(|mark| mark.priority != 0))
        || (waits_for(Order::Deadline) && marks().any(|mark| mark.stop > Timestamp(0)));
    has_started && !is_ranked && !must_stay(machine, channel, range)
}
