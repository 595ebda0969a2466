//! Commands with which an administrator changes what is pending for a proxy: purge and seek.

use std::sync::Arc;

use super::define::since_of_start;
use super::step::Answer;
use crate::machine::channel::dedup::TakerChange;
use crate::machine::proxy::Seeks;
use crate::machine::rejections::{unknown_channel, unknown_proxy};
use crate::machine::{Channel, Machine, Proxy, Reply, SettlePart, Settled, is_of_bridge};
use crate::types::{
    Code, Name, Outcome, ProxyId, Rejection, SeqRange, SeqRanges, Start, Timestamp, advice,
};

crate::machine::commands! { |machine, place|
    Purge { proxy, sequences } => {
        run: {
            machine.change_takers_of_pending(*proxy, sequences, TakerChange::Loses);
            machine.purge(*proxy, sequences)
        },
        since: 13, size: About(16 * sequences.range_count()), page: None,
        protection: machine.check_proxy_unprotected(*proxy, "be purged"),
        removes: Some(("proxy purge", Removed::Pending(*proxy))), stores: [], best_effort: Some(Target::Proxy(*proxy)),
    }
    Seek { proxy, start } => {
        run: machine.seek(*proxy, *start),
        since: since_of_start(*start).unwrap_or(13), size: Small,
        page: page_if(*start != Start::New, move |machine| machine.page_of_start(machine.proxy(*proxy)?.channel(), *start)),
        protection: machine.check_seek_unprotected(*proxy, *start),
        removes: Some(("proxy seek", Removed::ByDefinition(Target::Proxy(*proxy)))), stores: [], best_effort: None,
    }
}

/// The earlier ids that a proxy remembers, to tell the holders of their tokens of the seek.
const FORMER_IDS_MAX: usize = 16;

impl Machine {
    pub(super) fn purge(&mut self, id: ProxyId, sequences: &SeqRanges) -> Answer {
        let (sequences, reason) = (sequences.clone(), String::new());
        let part = SettlePart { outcome: Outcome::Skipped, sequences, reason };
        let settled = self.settle_unfenced(id, vec![part])?.settled;
        Ok(Reply::Settled(Settled { settled, ..Settled::default() }))
    }

    /// Replaces the proxy. With a new id and a new ledger, each event still has one outcome for each
    /// proxy, and no delivery of the old proxy can be settled for the new one.
    fn seek(&mut self, id: ProxyId, start: Start) -> Answer {
        let old = self.proxies.get(&id).ok_or_else(unknown_proxy)?.clone();
        let channel = self.channel(old.channel()).ok_or_else(unknown_channel)?;
        check_seek(&old, channel, start, self.date())?;
        let start = self.calendar().log_start(start);
        let (position, dead_letters) = (channel.start_seq(start), channel.name().dead_letter());
        let (first, end) = (position.min(old.floor()), channel.next_seq());
        let place = (old.channel(), old.admin.clone());
        let mut new = Proxy::new(ProxyId(self.next_id()), place, old.name().clone(), first);
        (new.qos, new.types, new.suspended) = (old.qos.clone(), old.types.clone(), old.suspended);
        new.first_id = Some(old.first_id());
        new.rate_used = old.rate_used;
        let former_ids = [id].into_iter().chain(old.seeks.former_ids.iter().copied());
        new.seeks = Seeks { end, former_ids: former_ids.take(FORMER_IDS_MAX).collect() };
        if first < position {
            new.settled.settle(SeqRange { first, last: position - 1 }, Outcome::Skipped);
        }
        self.move_dead_letters(&dead_letters, id, new.id());
        if let Some(webhook) = self.webhooks.remove(&id) {
            self.webhooks.insert(new.id(), webhook);
        }
        // The new proxy comes first, so that events which only the old one waits for stay retained.
        let reply = self.add_proxy(new, Some(&*old))?;
        self.delete_proxy(id)?;
        Ok(reply)
    }

    /// Gives the dead letters of one proxy to another, which then gets them when they are replayed.
    fn move_dead_letters(&mut self, channel: &Name, from: ProxyId, to: ProxyId) {
        if let Some(channel) = self.names.get(channel).and_then(|id| self.channels.get_mut(id)) {
            Arc::make_mut(channel).letters.renumber_proxies(|id| if id == from { to } else { id });
        }
    }
}

fn check_seek(
    proxy: &Proxy,
    channel: &Channel,
    start: Start,
    now: Timestamp,
) -> Result<(), Rejection> {
    if is_of_bridge(proxy.name()) {
        let message = format!("proxy '{}' belongs to a bridge, and cannot seek", proxy.name());
        return Err(Rejection::new(Code::NotAllowed, message)
            .hint(concat!("to go forward, run ", advice!(proxy_purge))));
    }
    if channel.admission().best_effort && start != Start::New {
        let message = format!(
            "channel '{}' is best effort: its proxies can only seek to `new`",
            channel.name()
        );
        return Err(Rejection::new(Code::NotAllowed, message)
            .hint(concat!("seek to `new`, or run ", advice!(proxy_purge))));
    }
    start.check(channel.name(), channel.next_seq(), now)
}
