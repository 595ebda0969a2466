//! Finds the retained events that no member can read, and records them as lost.

use super::context::AdminContext;
use super::qos::find_channel;
use super::rejections::unexpected_reply;
use crate::core::consensus::PageError;
use crate::core::machine::{Channel, Command, PageRecords, Reply};
use crate::types::{Code, Name, PayloadKey, Rejection, Seq, advice, limits};
use crate::wire::admin::EventsLost;

/// One request reads events until it has this many, or this many bytes.
const STEP_EVENTS_MAX: usize = limits::PAGE_EVENTS as usize;
const STEP_BYTES_TARGET: u64 = 4 << 20;

impl AdminContext {
    /// Looks at the first retained events of a range.
    pub(crate) async fn give_up_lost(
        &self,
        name: &Name,
        (from, end): (Seq, Option<Seq>),
        dry_run: bool,
    ) -> Result<EventsLost, Rejection> {
        let replica = self.replica();
        self.linearize().await?;
        let (channel, first, end) = replica.read(|machine| {
            let channel = find_channel(machine, name)?;
            let end = channel.next_seq().min(end.unwrap_or(Seq::MAX));
            Ok::<_, Rejection>((channel.id(), channel.next_retained(from).unwrap_or(end), end))
        })?;
        let mut lost = EventsLost::default();
        if first >= end {
            return Ok(lost);
        }
        let mut next = first;
        match replica.read_page(channel, first).await {
            Ok(page) => {
                let records = page.as_ref().map(|(_, records)| records);
                let events = replica
                    .read(|machine| Some(step(machine.channel(channel)?, records, first..end)));
                let events = events.unwrap_or_default();
                let keys = replica
                    .lost_payloads(events.iter().filter_map(|(_, key)| *key).collect())
                    .await;
                let keys = keys.ok_or_else(member_is_silent)?;
                next = events.last().map_or(first, |(seq, _)| seq + 1);
                // An event that was settled meanwhile is not lost.
                lost.sequences = replica.read(|machine| {
                    let seqs = events
                        .iter()
                        .filter(|(_, key)| key.is_some_and(|key| keys.contains(&key)))
                        .map(|(seq, _)| *seq);
                    seqs.filter(|seq| {
                        machine.channel(channel).is_some_and(|of| of.has_payload(*seq))
                    })
                    .collect()
                });
                lost.events = lost.sequences.count();
            }
            Err(PageError::Unreadable(_)) => replica.read(|machine| {
                if let Some(channel) = machine.channel(channel)
                    && let Some(sealed) = channel.sealed_at(first)
                {
                    lost.sequences.insert_range(sealed.page.range);
                    lost.events = sealed.retained(channel.history_start()).events;
                    next = sealed.page.range.last + 1;
                }
            }),
            Err(_) => return Err(member_is_silent()),
        }
        lost.next = (next < end).then_some((next, end));
        if !dry_run && lost.events > 0 {
            let command = Command::GiveUpLost { channel, sequences: lost.sequences.clone() };
            lost.given_up = match self.submit(command).await? {
                Reply::Settled(answer) => answer.settled,
                other => return Err(unexpected_reply(&other)),
            };
            for proxy in
                replica.read(|machine| Vec::from_iter(machine.proxies(channel).map(|of| of.id())))
            {
                self.delivery().purged(proxy).await;
            }
        }
        Ok(lost)
    }
}

/// The first retained events of a range, up to a sealed page of which these are not the `records`. An erased
/// one has no payload.
fn step(
    channel: &Channel,
    records: Option<&PageRecords>,
    range: std::ops::Range<Seq>,
) -> Vec<(Seq, Option<PayloadKey>)> {
    let retained = std::iter::successors(channel.next_retained(range.start), |seq| {
        channel.next_retained(seq + 1)
    });
    let mut bytes = 0;
    let with_key = |seq| {
        let slot = if channel.sealed_at(seq).is_some() {
            records?.get(seq)?
        } else {
            channel.slot(seq)?
        };
        let fits = seq < range.end && bytes < STEP_BYTES_TARGET;
        bytes += u64::from(slot.size);
        fits.then(|| (seq, (!slot.is_erased()).then(|| slot.key())))
    };
    retained.take(STEP_EVENTS_MAX).map_while(with_key).collect()
}

fn member_is_silent() -> Rejection {
    Rejection::new(
        Code::NotAllowed,
        "some events cannot be read, but a member that does not answer may have them",
    )
    .hint(concat!(
        "bring that member back, or remove it from the cluster; ",
        advice!(status),
        " shows which it is"
    ))
}
