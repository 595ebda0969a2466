//! The order of a plan's requests, and which of them are made in one step.

use std::collections::{BTreeMap, BTreeSet};

use super::first_proxies::FirstProxies;
use super::model::{Definition, Key, Kind};
use super::plan::Change;
use super::secrets::Secrets;
use super::{pauses, requests};
use crate::types::limits::{ATOMIC_CHANGE_BYTES_MAX, ATOMIC_CHANGES_MAX};
use crate::types::{Name, QosKey, QuotaSpec, Start};
use crate::wire::admin::{AdminServiceRequest as Request, QosSpec, Target};

/// Requests for the change with this index. They are made one after the other.
#[derive(Clone)]
pub struct Job {
    pub change: usize,
    pub requests: Vec<Request>,
}

/// Jobs that do not depend on each other.
pub type Stage = Vec<Job>;

pub struct Order {
    /// The pauses of what exists, higher quotas, and new channels with their contents, which later requests
    /// can name.
    pub first: Vec<Stage>,
    /// All that changes channels that exist, and the bridges among first proxies, in as few steps as fit.
    pub steps: Vec<Vec<Job>>,
    /// Pauses what the steps have made, and resumes what they have changed, which no step can do.
    pub pauses: Stage,
    /// Users, member clusters, other new and removed bridges, and the removals that wait for those.
    pub last: Vec<Stage>,
    /// Pauses or resumes bridges, gives what is new and paused its peer or webhook, and turns on the
    /// `loss_protection` of new channels, which would refuse their own limits and quotas.
    pub afterwards: Stage,
}

impl Order {
    /// Fails with the index of a change among first proxies that do not fit into one step.
    pub fn of(
        changes: &[Change],
        firsts: &FirstProxies,
        secrets: &Secrets,
    ) -> Result<Order, usize> {
        let mut new_channels = BTreeSet::new();
        let mut bridged = BTreeSet::new();
        for change in changes {
            match &change.old {
                None if change.key.kind == Kind::Channel => {
                    new_channels.insert(&change.key.name);
                }
                Some(Definition::Bridge(old, _)) => {
                    bridged.extend(old.legs.iter().map(|leg| &leg.local))
                }
                _ => {}
            }
        }
        let paused = changes.iter().filter(|change| pauses::begins(change));
        let paused = BTreeSet::from_iter(paused.map(|change| &change.key));
        let mut beforehand = Vec::new();
        let mut first = Vec::new();
        let mut together = Vec::new();
        let mut last = Vec::new();
        let mut pauses = Vec::new();
        let mut afterwards = Vec::new();
        for (index, change) in changes.iter().enumerate() {
            let Key { channel, kind, name } = &change.key;
            let is_of_new = channel.as_ref().is_some_and(|name| new_channels.contains(name));
            let list = match (kind, &change.old, &change.new) {
                (Kind::Channel, None, _) => &mut first,
                _ if firsts.is_bridged(change) => &mut together,
                _ if is_of_new => &mut first,
                (Kind::Channel, _, None) if bridged.contains(name) => &mut last,
                (_, Some(Definition::Bridge(old, _)), Some(Definition::Bridge(new, _)))
                    if old.standby_for == new.standby_for =>
                {
                    &mut together
                }
                (Kind::Bridge | Kind::User | Kind::Member, ..) => &mut last,
                _ => &mut together,
            };
            let mut requests = requests::of(change, secrets);
            if is_of_new {
                requests.iter_mut().for_each(start_with_channel);
            }
            let is_paused = paused.contains(&change.key)
                || pauses::admin_of(change).is_some_and(|admin| paused.contains(&admin));
            let creation = requests.first_mut().filter(|_| is_paused);
            let deferred =
                creation.and_then(|creation| requests::defer_delivery(change, secrets, creation));
            let mut pause = pauses::requests(change);
            let job = |requests: Vec<Request>| {
                (!requests.is_empty()).then_some(Job { change: index, requests })
            };
            if is_of_new && !firsts.is_bridged(change) {
                requests.extend(pause.into_iter().chain(deferred));
            } else if !is_of_new && change.old.is_some() && pauses::begins(change) {
                beforehand.extend(job(pause));
            } else if *kind == Kind::Bridge {
                pause.extend(deferred);
                afterwards.extend(job(pause));
            } else {
                pauses.extend(job(pause));
                afterwards.extend(job(Vec::from_iter(deferred)));
            }
            if !requests.is_empty() || !pauses::is_all(change) {
                list.push(Job { change: index, requests });
            }
        }
        afterwards.extend(first.iter_mut().filter_map(defer_protection));
        let steps = split(changes, firsts, together)?;
        let mut first = by_stage(changes, first);
        if !first.is_empty() || steps.len() > 1 {
            first.insert(0, raised_quotas(changes));
        }
        first.insert(0, beforehand);
        Ok(Order { first, steps, pauses, last: by_stage(changes, last), afterwards })
    }
}

/// The proxies of a new channel are created one by one. Each gets what is published meanwhile, as the first does.
fn start_with_channel(request: &mut Request) {
    if let Request::CreateProxy { wish, .. } | Request::CreateWebhook { wish, .. } = request
        && wish.start == Start::UNSET
    {
        wish.start = Start::All;
    }
}

/// Takes `loss_protection` out of the creation of a channel, and returns the job that sets it.
fn defer_protection(job: &mut Job) -> Option<Job> {
    let Some(Request::CreateChannel { name, qos }) = job.requests.first_mut() else { return None };
    let wish = [qos.remove_entry(QosKey::LOSS_PROTECTION.definition().name)?].into();
    let request =
        Request::SetQos { target: Target::Channel { channel: name.clone() }, wish, accepted: None };
    Some(Job { change: job.change, requests: vec![request] })
}

fn by_stage(changes: &[Change], jobs: Vec<Job>) -> Vec<Stage> {
    let mut stages = BTreeMap::<u8, Stage>::new();
    jobs.into_iter()
        .for_each(|job| stages.entry(changes[job.change].stage()).or_default().push(job));
    stages.into_values().collect()
}

/// Fills steps with whole channels. The bridges among first proxies and their channels count as one. Other
/// bridges and quotas come last, so that a quota is lowered last.
fn split(
    changes: &[Change],
    firsts: &FirstProxies,
    jobs: Vec<Job>,
) -> Result<Vec<Vec<Job>>, usize> {
    let mut groups = BTreeMap::<(u8, Option<&Name>), Vec<Job>>::new();
    for job in jobs {
        let change = &changes[job.change];
        let place = match &change.key.channel {
            _ if firsts.is_bridged(change) => (1, None),
            Some(channel) => (0, Some(channel)),
            None => (2, None),
        };
        groups.entry(place).or_default().push(job);
    }
    let mut steps = vec![(Vec::new(), Size::default())];
    for group in groups.into_values() {
        // Only a channel that is too large by itself is split, in an order that is safe at every point.
        let parts = if Size::of(&group).fits() {
            vec![group]
        } else {
            smallest_parts(changes, firsts, group)?
        };
        let is_ordered = parts.len() > 1;
        if is_ordered {
            steps.push((Vec::new(), Size::default()));
        }
        for part in parts {
            let size = Size::of(&part);
            if steps.last().is_some_and(|(_, used)| !used.plus(size).fits()) {
                steps.push((Vec::new(), Size::default()));
            }
            if let Some((step, used)) = steps.last_mut() {
                step.extend(part);
                *used = used.plus(size);
            }
        }
    }
    let steps = steps.into_iter().map(|(step, _)| step).filter(|step| !step.is_empty());
    Ok(steps.map(|step| by_stage(changes, step).into_iter().flatten().collect()).collect())
}

/// Each job by itself, except for the first proxies.
fn smallest_parts(
    changes: &[Change],
    firsts: &FirstProxies,
    group: Vec<Job>,
) -> Result<Vec<Vec<Job>>, usize> {
    let mut earlier = Vec::from_iter(one_by_one(changes, group).into_iter().flatten());
    let at = earlier.iter().position(|job| firsts.adds_one(&changes[job.change]));
    let rest = earlier.split_off(at.unwrap_or(earlier.len()));
    let (together, later): (Vec<Job>, Vec<Job>) =
        rest.into_iter().partition(|job| firsts.cannot_wait(&changes[job.change]));
    if let Some(job) = together.first().filter(|_| !Size::of(&together).fits()) {
        return Err(job.change);
    }
    let alone = |jobs: Vec<Job>| jobs.into_iter().map(|job| vec![job]);
    Ok(alone(earlier).chain([together]).chain(alone(later)).collect())
}

#[derive(Clone, Copy, Default)]
struct Size {
    requests: usize,
    /// As JSON, which is longer than the commands are.
    bytes: usize,
}

impl Size {
    fn of(jobs: &[Job]) -> Size {
        let requests = || jobs.iter().flat_map(|job| &job.requests);
        let bytes =
            requests().map(|request| serde_json::to_vec(request).map_or(0, |json| json.len()));
        Size { requests: requests().count(), bytes: bytes.sum() }
    }

    fn plus(self, other: Size) -> Size {
        Size { requests: self.requests + other.requests, bytes: self.bytes + other.bytes }
    }

    fn fits(self) -> bool {
        self.requests <= ATOMIC_CHANGES_MAX && self.bytes <= ATOMIC_CHANGE_BYTES_MAX
    }
}

/// For each changed quota, the higher of its old and new limits. They hold until the last step.
fn raised_quotas(changes: &[Change]) -> Stage {
    let raised = changes.iter().enumerate().filter_map(|(index, change)| {
        let (Some(Definition::Quota(old)), Some(Definition::Quota(new))) =
            (&change.old, &change.new)
        else {
            return None;
        };
        let higher = |old: Option<u64>, new: Option<u64>| Some(old?.max(new?));
        let mut spec = QuotaSpec::new(new.channels.clone());
        spec.max_bytes = higher(old.max_bytes, new.max_bytes);
        spec.max_channels = higher(old.max_channels, new.max_channels);
        spec.max_proxies = higher(old.max_proxies, new.max_proxies);
        spec.max_webhooks = higher(old.max_webhooks, new.max_webhooks);
        spec.max_schedules = higher(old.max_schedules, new.max_schedules);
        spec.max_events_per_s = higher(old.max_events_per_s, new.max_events_per_s);
        let name = change.key.name.clone();
        (spec != *old).then(|| Job {
            change: index,
            requests: vec![Request::SetQuota { name, spec, accepted: None }],
        })
    });
    raised.collect()
}

/// The jobs of a channel that is too large for one step. Proxies and then admins first set their
/// own values, and unset them last. So each effective value is always either the old or the new one.
fn one_by_one(changes: &[Change], step: Vec<Job>) -> Vec<Stage> {
    let mut stages = BTreeMap::<(u8, u8), Stage>::new();
    let mut add = |place, change, requests: Vec<Request>| {
        if !requests.is_empty() {
            stages.entry(place).or_default().push(Job { change, requests });
        }
    };
    for Job { change, requests } in step {
        let mut others = Vec::new();
        for request in requests {
            let Request::SetQos {
                target: target @ (Target::Proxy { .. } | Target::Admin { .. }),
                wish,
                ..
            } = &request
            else {
                others.push(request);
                continue;
            };
            // A change of a rate resets its period, so the two stay together.
            let is_unset = |(name, value): &(String, String)| {
                value == "inherit" && !name.starts_with(QosKey::RATE_LIMIT.definition().name)
            };
            let (unset, set): (QosSpec, QosSpec) = wish.clone().into_iter().partition(is_unset);
            let of = |wish: QosSpec| {
                Vec::from_iter((!wish.is_empty()).then(|| Request::SetQos {
                    target: target.clone(),
                    wish,
                    accepted: None,
                }))
            };
            let is_proxy = u8::from(matches!(target, Target::Proxy { .. }));
            add((0, 1 - is_proxy), change, of(set));
            add((2, is_proxy), change, of(unset));
        }
        let of = &changes[change];
        let is_late = of.new.is_none() || of.key.kind == Kind::Quota && of.old.is_none();
        add((if is_late { 3 } else { 1 }, of.stage()), change, others);
    }
    stages.into_values().collect()
}
