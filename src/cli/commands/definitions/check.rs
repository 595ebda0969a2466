//! Finds the changes that cannot be made in this cluster, or by this caller.

use std::collections::BTreeSet;

use aqueduct_pure::filter::{check_new_patterns, check_unless_stored};

use super::delta;
use super::model::{Cluster, Definition, Definitions, Key, Kind, Scope, Settings, is_automatic};
use super::parse::File;
use super::plan::{Change, Plan};
use super::source::Fault;
use crate::types::{
    Code, Direction, Name, QosKey, QuotaResource, QuotaSpec, Rejection, Right, Subscription,
    UserRole, advice,
};

pub fn scope(file: &File, scope: &Scope) -> Result<(), Fault> {
    let Some(key) = file.definitions.keys().find(|key| !scope.has(key)) else { return Ok(()) };
    let flag = if matches!(scope, Scope::NoChannels) { "--no-channels" } else { "--channels" };
    Err(file.fault(key, &format!("{flag} excludes it"), "move it to another file"))
}

pub fn plan(file: &File, cluster: &Cluster, plan: &Plan, dry_run: bool) -> Result<(), Fault> {
    // A monitor asks what somebody else's run would do.
    let only_looks = dry_run && cluster.rights.role.is_some();
    for change in &plan.changes {
        (if only_looks { Ok(()) } else { rights(cluster, change) })
            .and_then(|()| possible(cluster, change))
            .and_then(|()| filters(change))
            .and_then(|()| protection(cluster, plan, change))
            .map_err(|refusal| file.refusal(&change.key, refusal))?;
    }
    references(file, plan)?;
    attempts(file, cluster, plan)?;
    quotas(file, cluster, plan)
}

fn refusal(message: &str, hint: &str) -> Rejection {
    Rejection::new(Code::NotAllowed, message).hint(hint)
}

fn dead_letter_channel(definition: Option<&Definition>) -> Option<&Name> {
    definition?.settings()?.qos.dead_letter_channel()
}

fn rights(cluster: &Cluster, change: &Change) -> Result<(), Rejection> {
    let Change { key, old, new, .. } = change;
    let lacks = |what: &str| {
        let message = format!("user '{}' needs {what} to {} it", cluster.caller, change.action());
        Err(refusal(&message, concat!("ask an operator; ", advice!(whoami), " shows your rights")))
    };
    let Some(channel) = &key.channel else {
        return if cluster.is_operator() { Ok(()) } else { lacks("the role `operator`") };
    };
    let mut needs = Vec::new();
    let is_new_proxy = key.kind == Kind::Proxy && old.is_none();
    let consumes = cluster.rights.allow(Right::Consume, channel)
        || cluster.rights.allow_proxy(channel, &key.name);
    if !is_new_proxy || !consumes {
        needs.push((Right::Manage, channel));
    }
    if change.webhook_to_set().is_some() {
        needs.extend([(Right::Manage, channel), (Right::Consume, channel)]);
    }
    if key.kind == Kind::Schedule && new.is_some() {
        needs.push((Right::Publish, channel));
    }
    if let Some(target) = dead_letter_channel(new.as_ref())
        && Some(target) != dead_letter_channel(old.as_ref())
    {
        needs.extend((!consumes).then_some((Right::Consume, channel)));
        needs.push((Right::Publish, target));
    }
    match needs.into_iter().find(|(right, channel)| !cluster.rights.allow(*right, channel)) {
        Some((right, of)) => lacks(&format!("the right `{right}` on '{of}'")),
        None => Ok(()),
    }
}

fn possible(cluster: &Cluster, change: &Change) -> Result<(), Rejection> {
    use Definition::{Bridge, Schedule, User};
    let fixed = |what: &str| {
        let hint = "keep it as it is, and define the new one under another name";
        Err(refusal(&format!("its {what} cannot change"), hint))
    };
    if let [old, Some(new)] = change.webhooks()
        && new.whole_url().is_none()
        && old.is_none_or(|old| old.shown_url() != new.shown_url())
    {
        let hint = "write the whole URL into the file that webhook.url_file names";
        return Err(refusal("the export has left out a part of its webhook's URL", hint));
    }
    let reliability = |settings: &Settings| QosKey::EVENT_RELIABILITY.resolve(&[&settings.qos]);
    match (&change.old, &change.new) {
        (Some(Definition::Settings(old)), Some(Definition::Settings(new))) => {
            if old.admin != new.admin {
                return fixed("admin");
            }
            // The default channel cannot be created with its reliability.
            let is_unused = change.key.is_built_in()
                && cluster
                    .channels
                    .get(&change.key.name)
                    .is_none_or(|channel| channel.last_seq + channel.proxies == 0);
            if reliability(old) != reliability(new) && !is_unused {
                return fixed("event_reliability");
            }
            Ok(())
        }
        (Some(Bridge(old, _)), Some(Bridge(new, _)))
            if old.standby_for != new.standby_for && old.standby_for.is_some() =>
        {
            fixed("standby_for")
        }
        (Some(Bridge(old, _)), Some(Bridge(new, _)))
            if old.known_as.is_some() && new.known_as.is_none() =>
        {
            Err(refusal("its known_as cannot be removed", "keep it, or give another name"))
        }
        (_, Some(Schedule(new))) if new.event.is_none() => Err(refusal(
            "its event is unknown",
            "replace event_hidden with the event, or export it with the right `consume`",
        )),
        (Some(User(_, old)), Some(User(_, new))) if old != new => Err(refusal(
            "its token was made with another expires_in or no_token",
            &format!(
                "first run {} with --expires-in or --no-token",
                advice!(user_rotate, change.key.name)
            ),
        )),
        (_, Some(User(new, _))) if new.role == Some(UserRole::Operator) => Ok(()),
        (Some(User(old, _)), _)
            if change.key.name.as_str() == cluster.caller
                && old.role == Some(UserRole::Operator) =>
        {
            Err(refusal(
                "it applies this file, so it must stay an operator",
                "keep it in the file, or use another operator's token",
            ))
        }
        _ => Ok(()),
    }
}

/// Refuses patterns or a filter with a mistake, unless the cluster has them already.
fn filters(change: &Change) -> Result<(), Rejection> {
    let check = |asked: &Subscription, stored: Option<&Subscription>| {
        check_new_patterns(asked.iter(), stored)?;
        check_unless_stored(asked, stored.and_then(Subscription::filter))
    };
    match (&change.old, &change.new) {
        (old, Some(Definition::Settings(new))) => {
            let old = old.as_ref().and_then(Definition::settings);
            check(&new.types, old.map(|old| &old.types))
        }
        (old, Some(Definition::Bridge(new, _))) => new.legs.iter().try_for_each(|leg| {
            let legs = if let Some(Definition::Bridge(old, _)) = old { &old.legs[..] } else { &[] };
            let stored = legs.iter().find(|old| (old.way, old.source()) == (leg.way, leg.source()));
            check(&leg.types, stored.map(|old| &old.types))
        }),
        _ => Ok(()),
    }
}

fn protection(cluster: &Cluster, plan: &Plan, change: &Change) -> Result<(), Rejection> {
    let channels = match (&change.old, &change.new) {
        (Some(Definition::Bridge(old, _)), new) => {
            let removed = match new {
                Some(Definition::Bridge(new, _)) => delta::bridge(old, new).removed,
                _ => delta::bridge(old, &Default::default()).removed,
            };
            removed.into_iter().filter(|leg| leg.0 == Direction::Export).map(|leg| leg.1).collect()
        }
        (_, None) if matches!(change.key.kind, Kind::Channel | Kind::Proxy) => {
            vec![change.key.channel().clone()]
        }
        _ => Vec::new(),
    };
    for key in channels.iter().map(Key::of_channel) {
        let channel = plan.result.get(&key).or(cluster.definitions.get(&key));
        let qos = channel.and_then(Definition::settings).map(|settings| &settings.qos);
        if QosKey::DELETION_PROTECTION.resolve(qos.as_slice()) != 0 {
            let hint = "keep it in the file, or first apply a file that turns the protection off";
            return Err(refusal(
                &format!("the deletion_protection of {key} forbids a removal"),
                hint,
            ));
        }
    }
    Ok(())
}

/// Refuses the removal of a channel that a proxy or a bridge still uses.
fn references(file: &File, plan: &Plan) -> Result<(), Fault> {
    let removed = plan
        .changes
        .iter()
        .filter(|change| change.key.kind == Kind::Channel && change.new.is_none());
    let removed = BTreeSet::from_iter(removed.map(|change| &change.key.name));
    for (key, definition) in &plan.result {
        let used = match definition {
            Definition::Bridge(spec, _) => spec.legs.iter().map(|leg| &leg.local).collect(),
            other => Vec::from_iter(dead_letter_channel(Some(other))),
        };
        if let Some(channel) = used.into_iter().find(|channel| removed.contains(channel)) {
            let message = format!("it uses channel '{channel}', which --prune would remove");
            return Err(file.refusal(key, refusal(&message, "add that channel to the file")));
        }
    }
    Ok(())
}

/// Refuses to swap a channel `NAME.attempts` for the job history of `NAME`, or the other way round. What is new
/// comes first, and would find its name taken.
fn attempts(file: &File, cluster: &Cluster, plan: &Plan) -> Result<(), Fault> {
    let has_history = |channel: &Option<Definition>| {
        let settings = channel.as_ref().and_then(Definition::settings);
        settings.is_some_and(|settings| settings.qos.value(QosKey::JOB_HISTORY) == Some(1))
    };
    for change in plan.changes.iter().filter(|change| change.key.kind == Kind::Channel) {
        let Change { key, old, new, .. } = change;
        let own = Key::of_channel(&key.name.attempts());
        if has_history(new) && cluster.definitions.contains_key(&own) {
            let message = format!("its job_history needs the name of {own}");
            let hint = "remove that channel in an earlier run";
            return Err(file.refusal(key, refusal(&message, hint)));
        }
        if has_history(old) && plan.result.contains_key(&own) {
            let message = format!("the job_history of {key} has its name");
            let hint = "turn that job_history off in an earlier run";
            return Err(file.refusal(&own, refusal(&message, hint)));
        }
    }
    Ok(())
}

/// Counts what is created against the quotas that hold at that time.
fn quotas(file: &File, cluster: &Cluster, plan: &Plan) -> Result<(), Fault> {
    for quota in &cluster.quotas {
        let key = Key::global(Kind::Quota, &quota.name);
        let Some(Definition::Quota(spec)) = plan.result.get(&key) else { continue };
        for &resource in QuotaResource::ALL {
            let Some(max) = spec.limit(resource) else { continue };
            // The reported use is that of the old patterns.
            let used = if spec.channels == quota.spec.channels {
                quota.used.of(resource)
            } else {
                in_use(cluster, spec, resource)
            };
            let room = usize::try_from(max.saturating_sub(used)).unwrap_or(usize::MAX);
            let mut added = plan
                .changes
                .iter()
                .filter(|change| adds(change, resource) && spec.covers(change.key.channel()));
            if let Some(change) = added.nth(room) {
                let message = format!("{key} allows {max} {resource}, of which {used} are in use");
                let hint = "remove others in an earlier run, or ask an operator to raise the quota";
                return Err(file.refusal(&change.key, refusal(&message, hint)));
            }
        }
    }
    Ok(())
}

/// Finds a new quota that has no room for the plan's other new definitions. The cluster takes it, because it
/// comes last.
pub fn new_quotas(file: &File, cluster: &Cluster, plan: &Plan) -> Result<(), Fault> {
    for quota in &plan.changes {
        let (None, Some(Definition::Quota(spec))) = (&quota.old, &quota.new) else { continue };
        for &resource in QuotaResource::ALL {
            let Some(max) = spec.limit(resource) else { continue };
            let is_added = |of: &&Change| adds(of, resource) && spec.covers(of.key.channel());
            let added = plan.changes.iter().filter(is_added).count();
            let unread =
                in_use(cluster, spec, resource) - count(&cluster.definitions, spec, resource);
            let total = unread + count(&plan.result, spec, resource);
            if added > 0 && total > max {
                let message = format!(
                    "its limit on {resource} is {max}, and the file adds {added}, which makes {total}"
                );
                let hint =
                    "raise the limit; with --yes, all are created and no further ones can be";
                return Err(file.refusal(&quota.key, refusal(&message, hint)));
            }
        }
    }
    Ok(())
}

/// What the cluster has under a quota that it does not report.
fn in_use(cluster: &Cluster, spec: &QuotaSpec, resource: QuotaResource) -> u64 {
    let covered = cluster.channels.values().filter(|channel| spec.covers(&channel.name));
    let listed = covered.map(|channel| match resource {
        QuotaResource::Channels => u64::from(!is_automatic(&channel.name)),
        QuotaResource::Proxies => channel.proxies,
        _ => 0,
    });
    listed.sum::<u64>().max(count(&cluster.definitions, spec, resource))
}

/// How many of the definitions count against a limit of the quota.
fn count(definitions: &Definitions, spec: &QuotaSpec, resource: QuotaResource) -> u64 {
    let counted = definitions.iter().filter(|(key, definition)| match resource {
        QuotaResource::Channels => key.kind == Kind::Channel && !key.is_built_in(),
        QuotaResource::Proxies => key.kind == Kind::Proxy,
        QuotaResource::Schedules => key.kind == Kind::Schedule,
        QuotaResource::Webhooks => definition.webhook().is_some(),
        _ => false,
    });
    counted.filter(|(key, _)| spec.covers(key.channel())).count() as u64
}

fn adds(change: &Change, resource: QuotaResource) -> bool {
    match (resource, change.key.kind) {
        (QuotaResource::Channels, Kind::Channel)
        | (QuotaResource::Proxies, Kind::Proxy)
        | (QuotaResource::Schedules, Kind::Schedule) => change.old.is_none(),
        (QuotaResource::Webhooks, _) => matches!(change.webhooks(), [None, Some(_)]),
        _ => false,
    }
}
