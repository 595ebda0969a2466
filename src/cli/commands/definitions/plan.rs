//! Decides which changes make a cluster match a file, and their order.

use std::collections::BTreeSet;

use aqueduct_pure::filter::with_existing_text;

use super::model::{self, Cluster, Definition, Definitions, Key, Kind, Scope, Settings, Webhook};
use super::parse::File;
use super::pauses;
use super::render::fields;
use crate::server::machine::WEBHOOK_REDELIVERY_DELAY;
use crate::types::{ExpectedLoss, Name, QosKey, RedeliveryDelays, Validity};

/// How the labels begin in which SQS keeps the settings of its queues.
const SQS_LABEL_PREFIX: &str = "aws:";

pub struct Plan {
    /// In the order of an export. The removal of a channel stands for all that is in it.
    pub changes: Vec<Change>,
    /// The definitions after the changes.
    pub result: Definitions,
}

pub struct Change {
    pub key: Key,
    pub old: Option<Definition>,
    pub new: Option<Definition>,
    /// What the leader expects it to lose or stop.
    pub losses: Vec<ExpectedLoss>,
    /// Which revocation it may undo, in words.
    pub reuse: Option<String>,
}

impl Change {
    /// What the caller must agree to.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        let revokes = self.new.is_none() && matches!(self.key.kind, Kind::User | Kind::Member);
        let losses = self.losses.iter().map(|loss| loss.message.as_str());
        revokes
            .then_some("this revokes its token")
            .into_iter()
            .chain(self.reuse.as_deref())
            .chain(losses)
    }

    pub fn action(&self) -> &'static str {
        match (&self.old, &self.new) {
            (None, _) => "create",
            (_, None) => "remove",
            _ => "change",
        }
    }

    /// Changes of one stage do not depend on each other. Removals come last, in reverse order.
    pub fn stage(&self) -> u8 {
        match (&self.old, &self.new) {
            // A higher limit must hold before anything is created under it.
            (Some(Definition::Quota(_)), _) | (None, None) => 0,
            (_, Some(new)) => rank(&self.key, new),
            (Some(old), None) => u8::MAX - rank(&self.key, old),
        }
    }

    /// The old and the new webhook.
    pub fn webhooks(&self) -> [Option<&Webhook>; 2] {
        [&self.old, &self.new].map(|definition| definition.as_ref().and_then(Definition::webhook))
    }

    /// The new webhook, unless the cluster has it already.
    pub fn webhook_to_set(&self) -> Option<&Webhook> {
        let [old, new] = self.webhooks();
        new.filter(|new| {
            old.is_none_or(|old| {
                old.has_other_credentials
                    || old.mode != new.mode
                    || old.shown_url() != new.shown_url()
            })
        })
    }
}

/// A definition depends only on those of a lower rank.
pub fn rank(key: &Key, definition: &Definition) -> u8 {
    match (key.kind, definition) {
        (Kind::Channel, _) => 1,
        (Kind::Admin(_), _) => 2,
        // A channel keeps dead letters only once it has a proxy.
        (_, Definition::Settings(of)) => 3 + u8::from(of.qos.dead_letter_channel().is_some()),
        (_, Definition::Bridge(of, _)) => 5 + u8::from(of.standby_for.is_some()),
        // Events and clients come when all consumers are there.
        (_, Definition::Schedule(_)) => 7,
        // An export can have more than its quota allows, if that was set later.
        (_, Definition::Quota(_)) => 8,
        (_, Definition::User(..) | Definition::Member(_)) => 9,
    }
}

fn is_pruned(key: &Key, cluster: &Cluster, pruned: Option<&Scope>) -> bool {
    let is_managed = key.channel.as_ref().is_some_and(|channel| cluster.manages(channel));
    // A monitor can change nothing, and must not be told that nothing is left to remove.
    let is_monitor = cluster.rights.role.is_some() && cluster.rights.manage.is_empty();
    pruned.is_some_and(|scope| scope.has(key))
        && (is_managed || is_monitor || cluster.is_operator())
}

/// The channels whose definitions [`plan`] needs.
pub fn channels_to_read(file: &File, cluster: &Cluster, pruned: Option<&Scope>) -> Vec<Name> {
    // A channel's protection also forbids the removal of its export.
    let mut bridged: BTreeSet<&Name> = BTreeSet::new();
    for definition in cluster.definitions.values() {
        if let Definition::Bridge(spec, _) = definition {
            bridged.extend(spec.legs.iter().map(|leg| &leg.local));
        }
    }
    // The list of channels counts neither webhooks nor schedules for a quota with new patterns.
    let mut counting = Vec::new();
    for (key, definition) in &file.definitions {
        if let Definition::Quota(spec) = definition
            && (spec.max_webhooks.is_some() || spec.max_schedules.is_some())
            && !cluster
                .quotas
                .iter()
                .any(|old| old.name == key.name && old.spec.channels == spec.channels)
        {
            counting.push(spec);
        }
    }
    let is_used = |key: &Key| {
        file.definitions.contains_key(key)
            || bridged.contains(&key.name)
            || counting.iter().any(|spec| spec.covers(&key.name))
    };
    let keys = cluster.channels.keys().map(Key::of_channel).filter(|key| !key.is_reserved());
    keys.filter(|key| is_used(key) || is_pruned(key, cluster, pruned)).map(|key| key.name).collect()
}

/// `pruned` is the scope in which only what the file names is kept.
pub fn plan(file: &File, cluster: &Cluster, pruned: Option<&Scope>) -> Plan {
    let current = &cluster.definitions;
    let mut result = current.clone();
    result.retain(|key, _| !is_pruned(key, cluster, pruned));
    for (key, wanted) in &file.definitions {
        if !file.implied.contains(key) || !result.contains_key(key) {
            result.insert(key.clone(), merged(wanted.clone(), current.get(key)));
        }
    }
    // The cluster gives these to a new webhook, and a second run must not take them away.
    let delays = WEBHOOK_REDELIVERY_DELAY.parse().unwrap_or(RedeliveryDelays::NONE).number();
    for key in file.definitions.keys() {
        model::fill_webhook_default(&mut result, key, QosKey::REDELIVERY_DELAY, delays);
        model::fill_webhook_default(&mut result, key, QosKey::ORDER_BY_KEY, 1);
    }

    let blank = Definition::Settings(Settings::default());
    let is_gone = |channel: Key| !channel.is_built_in() && !result.contains_key(&channel);
    let mut changes = Vec::new();
    for key in BTreeSet::from_iter(current.keys().chain(result.keys())) {
        let built_in = key.is_built_in().then_some(&blank);
        let old = current.get(key).or(built_in);
        let reset = built_in.map(|blank| pauses::kept(blank.clone(), old));
        let new = result.get(key).or(reset.as_ref());
        if old.map(fields) != new.map(fields)
            && !key.parent().map(Key::of_channel).is_some_and(is_gone)
        {
            changes.push(Change {
                key: key.clone(),
                old: old.cloned(),
                new: new.cloned(),
                losses: Vec::new(),
                reuse: None,
            });
        }
    }
    Plan { changes, result }
}

/// Keeps what a file does not decide: the spelling of an equal filter, SQS's labels, a hidden event or path,
/// the lifetime of a token, and a pause that it does not mention.
fn merged(mut wanted: Definition, current: Option<&Definition>) -> Definition {
    match (&mut wanted, current) {
        (Definition::Settings(new), Some(Definition::Settings(old))) => {
            new.types = with_existing_text(new.types.clone(), old.types.filter());
            if let Some((new, old)) = new.webhook.as_mut().zip(old.webhook.as_ref())
                && old.url.as_ref().is_some_and(|url| new.stands_for(url))
            {
                new.url.clone_from(&old.url);
            }
            for (name, value) in
                old.labels.iter().filter(|(label, _)| label.starts_with(SQS_LABEL_PREFIX))
            {
                new.labels.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
        (Definition::User(_, new), Some(Definition::User(_, old)))
            if *new == Validity::Unlimited =>
        {
            *new = *old
        }
        (Definition::Schedule(new), Some(Definition::Schedule(old))) if new.event.is_none() => {
            new.event.clone_from(&old.event);
            new.spec.event = old.spec.event.clone();
        }
        _ => {}
    }
    pauses::kept(wanted, current)
}
