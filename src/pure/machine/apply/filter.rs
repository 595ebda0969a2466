//! Commands that set a filter, and that record which events proxies do not want.

use std::sync::Arc;

use super::qos::ResolvedTarget;
use super::settle::cut;
use super::step::Answer;
use super::subscribe::check_filter_length;
use super::system;
use crate::machine::rejections::{unknown_channel, unknown_proxy};
use crate::machine::{FilterResults, Machine, Proxy, Reply, SettlePart, Target, Unwanted};
use crate::types::{
    Code, FilterError, Outcome, ProxyId, Rejection, Seq, SeqRange, SeqRanges, limits,
};

crate::machine::commands! { |machine, place|
    SetFilter { target, filter } => {
        run: machine.set_filter(target, filter.as_deref()),
        since: 13, size: Small, page: None, protection: system::check_target(target),
        removes: Some(("filter set", Removed::ByDefinition(target.clone()))), stores: [], best_effort: None,
    }
    SettleFiltered(results) => {
        run: machine.settle_filtered(results),
        since: 13, size: Encoded,
        page: page_if(!results.dead_letters.is_empty(), move |machine| {
            results.dead_letters.iter().find_map(|(seq, _)| machine.first_sealed(results.proxy, SeqRange::one(*seq)))
        }),
        protection: Ok(()), removes: None, stores: [Copies, FailureTexts],
        best_effort: Some(Target::Proxy(results.proxy)),
    }
    SettleUnwanted(unwanted) => {
        run: machine.settle_unwanted(unwanted),
        since: 14, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [],
        best_effort: Some(Target::Channel(unwanted.channel)),
    }
}

impl Machine {
    fn set_filter(&mut self, target: &Target, filter: Option<&str>) -> Answer {
        let ResolvedTarget { channel, side, .. } = self.find(target)?;
        check_filter_length(filter.map(str::trim))?;
        let types = match target {
            Target::Channel(_) => {
                return Err(Rejection::new(Code::NotAllowed, "a channel has no filter of its own")
                    .hint("set the filter of one of its admins or proxies"));
            }
            Target::Lane(_) => {
                return Err(Rejection::new(Code::NotAllowed, "a lane has no filter of its own")
                    .hint("set the filter of its supplier admin"));
            }
            Target::Admin(id, side, name) => &mut self.admin_mut(*id, *side, name)?.types,
            Target::Proxy(id) => {
                &mut Arc::make_mut(self.proxies.get_mut(id).ok_or_else(unknown_proxy)?).types
            }
        };
        *types = std::mem::take(types).with_filter(filter);
        Ok(self.target_changed(target, channel, side))
    }

    fn settle_filtered(&mut self, results: &FilterResults) -> Answer {
        let proxy = self.proxies.get_mut(&results.proxy).ok_or_else(unknown_proxy)?;
        if proxy.filter.marks.is_none_or(|marks| marks.revision != results.revision) {
            return Ok(Reply::Done);
        }
        let channel = self.channels.get(&proxy.channel()).ok_or_else(unknown_channel)?;
        record_progress(Arc::make_mut(proxy), results, channel.next_seq());
        self.touched.insert(channel.id());
        let filtered = SettlePart {
            outcome: Outcome::Filtered,
            // A decoded entry may hold ranges that overlap.
            sequences: results.filtered.iter().collect(),
            reason: String::new(),
        };
        let dead_letters = results.dead_letters.iter().map(|(seq, reason)| SettlePart {
            outcome: Outcome::DeadLettered,
            sequences: SeqRanges::from_iter([*seq]),
            reason: reason.clone(),
        });
        let parts = std::iter::once(filtered).chain(dead_letters).collect();
        self.settle_unfenced(results.proxy, parts)?;
        Ok(Reply::Done)
    }

    fn settle_unwanted(&mut self, unwanted: &Unwanted) -> Answer {
        let proxies = self.check_unchanged(unwanted).ok_or_else(|| {
            Rejection::new(Code::UnknownProxy, "one of the proxies has changed or is gone")
                .hint("settle for each of them separately")
        })?;
        // A decoded entry may hold ranges that overlap.
        let sequences: SeqRanges = unwanted.sequences.iter().collect();
        for (proxy, revision) in proxies {
            let filtered = sequences.clone();
            if let Some((evaluated, watermark)) = unwanted.marks {
                let rest = FilterResults::default();
                let results =
                    FilterResults { proxy, revision, filtered, evaluated, watermark, ..rest };
                self.settle_filtered(&results)?;
            } else {
                let (outcome, reason) = (Outcome::Filtered, String::new());
                let part = SettlePart { outcome, sequences: filtered, reason };
                self.settle_unfenced(proxy, vec![part])?;
            }
        }
        Ok(Reply::Done)
    }

    /// The proxies with their revisions, if those are the ones under which the events were judged.
    fn check_unchanged(&self, unwanted: &Unwanted) -> Option<Vec<(ProxyId, u64)>> {
        let most = self.channel(unwanted.channel)?.proxies.len();
        let current = |id| {
            let proxy = self.proxy(id).filter(|proxy| proxy.channel() == unwanted.channel)?;
            match unwanted.marks {
                Some(_) => Some((id, proxy.filter.marks?.revision)),
                None => Some((id, proxy.revision())),
            }
        };
        let proxies: Vec<_> =
            unwanted.proxies().take(most + 1).map(current).collect::<Option<_>>()?;
        let sum = proxies.iter().fold(0u64, |sum, (_, revision)| sum.wrapping_add(*revision));
        (proxies.len() <= most && sum == unwanted.revisions).then_some(proxies)
    }
}

/// Counts the errors that are not counted yet, and raises the marks, at most to `next_seq`.
fn record_progress(proxy: &mut Proxy, results: &FilterResults, next_seq: Seq) {
    let Some(marks) = &mut proxy.filter.marks else { return };
    let uncounted = |range: SeqRange| SeqRange {
        first: range.first.max(marks.evaluated),
        last: range.last.min(next_seq - 1),
    };
    let count = results.errors.iter().map(uncounted).collect::<SeqRanges>().count();
    let errors = &mut proxy.filter.errors;
    errors.count = errors.count.saturating_add(count);
    if let Some(FilterError { seq, kind, message }) = &results.latest_error
        && count > 0
    {
        let bounded = |text| cut(text, limits::REASON_BYTES_MAX).to_string();
        let latest = FilterError { seq: *seq, kind: bounded(kind), message: bounded(message) };
        errors.latest = Some(latest);
    }
    marks.evaluated = marks.evaluated.max(results.evaluated.min(next_seq));
    marks.watermark = marks.watermark.max(results.watermark.min(next_seq));
}
