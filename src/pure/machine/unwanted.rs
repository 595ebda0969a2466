//! One settlement for many proxies of a channel that do not want the same events.

use serde::{Deserialize, Serialize};

use crate::types::{ChannelId, ProxyId, Seq, SeqRanges};

/// Events that are `filtered` for each of a set of proxies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Unwanted {
    pub channel: ChannelId,
    /// The ascending ids of the proxies, as runs of equal steps from 0: the step, and how often it is taken.
    steps: Vec<(u64, u16)>,
    /// The sum of the revisions under which the events were judged. Revisions only rise, so an equal sum
    /// shows that none has changed.
    pub revisions: u64,
    pub sequences: SeqRanges,
    /// For proxies with a filter, `evaluated` and `watermark` of [`FilterResults`](super::FilterResults).
    /// The revisions are then filter revisions.
    pub marks: Option<(Seq, Seq)>,
}

impl Unwanted {
    /// `proxies` are the ids, each with its revision.
    pub fn new(
        channel: ChannelId,
        mut proxies: Vec<(ProxyId, u64)>,
        sequences: SeqRanges,
        marks: Option<(Seq, Seq)>,
    ) -> Unwanted {
        proxies.sort_unstable();
        let (mut steps, mut last, mut revisions) = (Vec::<(u64, u16)>::new(), 0, 0u64);
        for (ProxyId(id), revision) in proxies {
            match steps.last_mut() {
                Some((step, count)) if *step == id - last && *count < u16::MAX => *count += 1,
                _ => steps.push((id - last, 1)),
            }
            (last, revisions) = (id, revisions.wrapping_add(revision));
        }
        Unwanted { channel, steps, revisions, sequences, marks }
    }

    /// The proxies that it names.
    pub fn proxies(&self) -> impl Iterator<Item = ProxyId> + '_ {
        let steps = self.steps.iter();
        let steps = steps.flat_map(|(step, count)| std::iter::repeat_n(*step, (*count).into()));
        steps.scan(0u64, |id, step| {
            *id = id.saturating_add(step);
            Some(ProxyId(*id))
        })
    }
}
