//! The reference model of filters, purge and seek.

use std::collections::BTreeMap;

use super::{Answer, Model, ProxyModel, refuse};
use crate::machine::{FilterResults, Reply, Settle, SettlePart, Settled, Target, Unwanted};
use crate::types::{
    Code, FilterErrors, Interest, OnFilterError, Outcome, ProxyId, QosKey, Seq, SeqRanges, Side,
    Start, limits,
};

#[derive(Debug, Clone, Default)]
pub struct FilterModel {
    /// What selected the proxy's events after the last command.
    pub selection: Option<(Interest, OnFilterError)>,
    /// Whether `on_filter_error` was set, and to a value that keeps events.
    pub keeps_unknown: bool,
    /// The first event accepted under that selection.
    pub since: Seq,
    pub revision: u64,
    pub evaluated: Seq,
    pub watermark: Seq,
    pub errors: FilterErrors,
}

impl FilterModel {
    pub fn is_set(&self) -> bool {
        self.selection.as_ref().is_some_and(|(interest, _)| interest.has_filter())
    }
}

impl Model {
    /// Begins a filter revision for each proxy whose selection differs from the one last seen.
    pub(super) fn revise_filters(&mut self) {
        for proxy in self.proxies.values_mut() {
            let (channel, key) =
                (&self.channels[&proxy.channel], (Side::Consumer, proxy.admin.clone()));
            let admin = channel.admin_types.get(&key).cloned().unwrap_or_default();
            let levels =
                [&proxy.qos, &channel.admins[&key].0, &channel.qos, &super::old_defaults()];
            let selection = Some((
                Interest { own: proxy.types.clone(), admin },
                OnFilterError::resolve(&levels),
            ));
            let chosen = levels.iter().find_map(|qos| qos.value(QosKey::ON_FILTER_ERROR));
            let keeps_unknown = chosen.is_some() && chosen != OnFilterError::Skip.setting().1;
            if proxy.filter.selection != selection || proxy.filter.keeps_unknown != keeps_unknown {
                proxy.filter = FilterModel {
                    keeps_unknown,
                    since: if proxy.filter.selection.is_some() { channel.next_seq() } else { 0 },
                    selection,
                    revision: proxy.revision,
                    evaluated: proxy.start,
                    watermark: proxy.start,
                    errors: proxy.filter.errors.clone(),
                };
            }
        }
    }

    pub(super) fn set_filter(&mut self, target: &Target, filter: Option<&str>) -> Answer {
        let (id, side, _) = self.find(target)?;
        if filter.is_some_and(|filter| filter.len() > limits::FILTER_BYTES_MAX) {
            return Err(refuse(Code::BadRequest));
        }
        let types = match target {
            Target::Channel(_) | Target::Lane(_) => return Err(refuse(Code::NotAllowed)),
            Target::Admin(.., name) => {
                self.channel(id)?.admin_types.entry((side, name.clone())).or_default()
            }
            Target::Proxy(id) => &mut self.proxies.get_mut(id).unwrap().types,
        };
        *types = types.clone().with_filter(filter);
        Ok(self.target_changed(target, id, side))
    }

    pub(super) fn settle_filtered(&mut self, results: &FilterResults) -> Answer {
        let proxy = self.proxies.get_mut(&results.proxy).ok_or(refuse(Code::UnknownProxy))?;
        let (filter, next) = (&mut proxy.filter, self.channels[&proxy.channel].next_seq());
        if !filter.is_set() || filter.revision != results.revision {
            return Ok(Reply::Done);
        }
        for seq in filter.evaluated..next {
            if results.errors.iter().any(|range| (range.first..=range.last).contains(&seq)) {
                filter.errors.count += 1;
                filter.errors.latest = results.latest_error.clone();
            }
        }
        filter.evaluated = results.evaluated.clamp(filter.evaluated, next);
        filter.watermark = results.watermark.clamp(filter.watermark, next);
        let mut parts = vec![part(Outcome::Filtered, results.filtered.clone(), "")];
        for (seq, reason) in &results.dead_letters {
            parts.push(part(Outcome::DeadLettered, SeqRanges::from_iter([*seq]), reason));
        }
        self.settle_as_holder(results.proxy, parts).map(|_| Reply::Done)
    }

    pub(super) fn settle_unwanted(&mut self, unwanted: &Unwanted) -> Answer {
        let mut current = Vec::new();
        for id in unwanted.proxies() {
            let proxy = self.proxies.get(&id).filter(|proxy| proxy.channel == unwanted.channel);
            let proxy = proxy.filter(|proxy| unwanted.marks.is_none() || proxy.filter.is_set());
            let proxy = proxy.ok_or(refuse(Code::UnknownProxy))?;
            current.push((id, unwanted.marks.map_or(proxy.revision, |_| proxy.filter.revision)));
        }
        let sum: u64 = current.iter().map(|(_, revision)| revision).sum();
        if sum != unwanted.revisions || !self.channels.contains_key(&unwanted.channel) {
            return Err(refuse(Code::UnknownProxy));
        }
        for (proxy, revision) in current {
            let filtered = unwanted.sequences.clone();
            match unwanted.marks {
                Some((evaluated, watermark)) => self.settle_filtered(&FilterResults {
                    proxy,
                    revision,
                    filtered,
                    evaluated,
                    watermark,
                    ..FilterResults::default()
                })?,
                None => {
                    self.settle_as_holder(proxy, vec![part(Outcome::Filtered, filtered, "")])?
                }
            };
        }
        Ok(Reply::Done)
    }

    pub(super) fn purge(&mut self, id: ProxyId, sequences: &SeqRanges) -> Answer {
        let parts = vec![part(Outcome::Skipped, sequences.clone(), "")];
        let Reply::Settled(all) = self.settle_as_holder(id, parts)? else { unreachable!() };
        Ok(Reply::Settled(Settled { settled: all.settled, ..Settled::default() }))
    }

    fn settle_as_holder(&mut self, id: ProxyId, parts: Vec<SettlePart>) -> Answer {
        let proxy = self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        self.settle(&Settle { proxy: id, revision: proxy.revision, fencing: proxy.fencing, parts })
    }

    pub(super) fn seek(&mut self, id: ProxyId, start: Start) -> Answer {
        let old = self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        let channel = &self.channels[&old.channel];
        let (retained, next) = (channel.retained(), channel.next_seq());
        let from = match start {
            Start::New => next,
            _ if channel.is_best_effort() => return Err(refuse(Code::NotAllowed)),
            Start::All => 0,
            Start::Seq(seq) if seq > next => return Err(refuse(Code::BadRequest)),
            Start::Seq(seq) => seq,
            Start::Time(_) => unreachable!("scripts have it"),
        };
        let position = retained.range(from..).next().map_or(next, |(seq, _)| *seq);
        let start_seq = position.min(old.floor());
        let skipped =
            (start_seq..next).filter(|seq| *seq < position || !retained.contains_key(seq));
        let waited = self.waited(old.channel);
        let old = self.proxies.remove(&id).unwrap();
        let proxy = ProxyModel {
            holder: None,
            fencing: 0,
            last_active: self.stamp,
            revision: 1,
            start: start_seq,
            outcomes: skipped.map(|seq| (seq, Outcome::Skipped)).collect(),
            attempts: BTreeMap::new(),
            delays: BTreeMap::new(),
            jobs: Vec::new(),
            obsolete: Default::default(),
            former_ids: [&old.former_ids[..], &[id]].concat(),
            filter: FilterModel::default(),
            ..old
        };
        let new = ProxyId(self.next_id());
        self.add_proxy(new, proxy, &waited);
        let letters = self.channels.values_mut().flat_map(|channel| channel.letters.values_mut());
        letters.filter(|letter| letter.proxy == id).for_each(|letter| letter.proxy = new);
        Ok(Reply::ProxyReady { proxy: new, revision: 1, start_seq, created: true })
    }
}

fn part(outcome: Outcome, sequences: SeqRanges, reason: &str) -> SettlePart {
    SettlePart { outcome, sequences, reason: reason.into() }
}
