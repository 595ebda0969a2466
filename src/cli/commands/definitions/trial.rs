//! Builds the result of a plan in an empty state machine. So the cluster's own rules and limits are
//! checked before anything changes, and need no copy here.

use std::collections::BTreeSet;

use super::model::{Cluster, Definition, Key, Kind, Settings, is_automatic};
use super::parse::File;
use super::plan::{Plan, rank};
use super::source::Fault;
use crate::server::cron;
use crate::server::machine::{Batch, Channel, Command, Machine, Reply, Target, WebhookUpdate};
use crate::types::{
    ChannelId, Code, MemberCluster, Name, Qos, QosKey, Rejection, Start, Timestamp, TokenDigest,
    WebhookSecret,
};

pub fn run(file: &File, cluster: &Cluster, plan: &Plan, now: Timestamp) -> Result<(), Fault> {
    if plan.changes.is_empty() {
        return Ok(());
    }
    let mut trial = Trial { machine: Machine::at_newest_level(), cluster, now };
    for channel in cluster.channels.values() {
        if !cluster.definitions.contains_key(&Key::of_channel(&channel.name)) {
            trial.assume(&channel.name, channel.best_effort);
        }
    }
    let changed = BTreeSet::from_iter(plan.changes.iter().map(|change| &change.key));
    let is_new = |key: &Key| !cluster.definitions.contains_key(key);
    let mut all = Vec::from_iter(&plan.result);
    // What exists comes first, so that a limit is met by something new.
    all.sort_by_cached_key(|(key, definition)| (rank(key, definition), is_new(key)));
    for (key, definition) in all {
        let Err(mut refusal) = trial.define(key, definition) else { continue };
        // What exists may stay even if it could not be created today, unless the plan breaks it.
        let counts = match refusal.code {
            Code::TooManyProxies | Code::TooManyChannels => is_new(key),
            Code::InvalidQos | Code::UnknownAdmin | Code::UnknownBridge => true,
            _ => changed.contains(key),
        };
        if matches!(refusal.code, Code::UnknownAdmin | Code::UnknownBridge | Code::UnknownChannel) {
            refusal.hint = "correct the name, or define that in the file too".into();
        }
        if counts {
            return Err(file.refusal(key, refusal));
        }
    }
    Ok(())
}

struct Trial<'a> {
    machine: Machine,
    cluster: &'a Cluster,
    now: Timestamp,
}

impl Trial<'_> {
    fn apply(&mut self, command: Command) -> Result<Option<Reply>, Rejection> {
        let batch =
            Batch { tenure: self.machine.tenure(), stamp: self.now, commands: vec![command] };
        match self.machine.apply_batch(self.machine.applied() + 1, &batch).pop() {
            Some(Reply::Rejected(refusal)) => Err(refusal),
            reply => Ok(reply),
        }
    }

    /// Adds a channel that the cluster has, unless it is here already.
    fn assume(&mut self, name: &Name, best_effort: bool) {
        let qos = Qos::from_iter([(QosKey::EVENT_RELIABILITY, Some(i64::from(best_effort)))]);
        let _ = self.apply(Command::CreateChannel { name: creatable(name), qos });
    }

    fn channel(&self, key: &Key) -> Result<ChannelId, Rejection> {
        let found = self.machine.channel_by_name(key.channel()).map(Channel::id);
        found.ok_or_else(|| Rejection::new(Code::UnknownChannel, "its channel does not exist"))
    }

    /// A token that nothing else in this machine has.
    fn token(&self) -> TokenDigest {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&self.machine.applied().to_le_bytes());
        TokenDigest::of_new(bytes).1
    }

    fn define(&mut self, key: &Key, definition: &Definition) -> Result<(), Rejection> {
        let name = key.name.clone();
        let command = match definition.clone() {
            Definition::Settings(settings) => return self.settings(key, settings),
            Definition::Schedule(of) => {
                cron::set_command(self.channel(key)?, name, &of.spec, self.now, None)?
            }
            Definition::Quota(spec) => Command::SetQuota { name, spec },
            Definition::User(rights, _) => Command::AddUser { name, rights, token: self.token() },
            Definition::Member(of) => Command::AddCluster(MemberCluster {
                name,
                token: self.token(),
                cluster: None,
                publish: of.publish,
                consume: of.consume,
            }),
            Definition::Bridge(mut spec, _) => {
                self.assume(&Name::system(), false);
                for leg in &mut spec.legs {
                    if leg.local.is_system() || self.cluster.channels.contains_key(&leg.local) {
                        leg.local = creatable(&leg.local);
                    }
                }
                Command::DefineBridge { name, wish: Box::new(spec) }
            }
        };
        self.apply(command).map(drop)
    }

    fn settings(&mut self, key: &Key, settings: Settings) -> Result<(), Rejection> {
        if key.kind == Kind::Proxy {
            return self.proxy(key, settings);
        }
        let Settings { qos, labels, types, .. } = settings;
        let name = key.name.clone();
        let settings = qos.entries().map(|(key, value)| (key, Some(value))).collect();
        let command = match key.kind {
            Kind::Admin(side) if key.is_built_in() => {
                let target = Target::Admin(self.channel(key)?, side, name);
                if types.has_patterns() {
                    let add = types.iter().cloned().collect();
                    self.apply(Command::Subscribe {
                        target: target.clone(),
                        add,
                        remove: Vec::new(),
                    })?;
                }
                Command::ChangeQos { target, settings }
            }
            Kind::Admin(side) => {
                Command::CreateAdmin { channel: self.channel(key)?, side, name, qos, types }
            }
            _ if key.is_built_in() => {
                Command::ChangeQos { target: Target::Channel(self.channel(key)?), settings }
            }
            _ => Command::CreateChannel { name, qos },
        };
        self.apply(command)?;
        let changes = labels.into_iter().map(|(name, value)| (name, Some(value))).collect();
        self.apply(Command::ChangeLabels { channel: self.channel(key)?, changes }).map(drop)
    }

    fn proxy(&mut self, key: &Key, settings: Settings) -> Result<(), Rejection> {
        let Settings { mut qos, types, admin, start, webhook, .. } = settings;
        match self.cluster.definitions.get(key).and_then(Definition::settings) {
            // The caller may not see that channel.
            Some(old) if old.qos.dead_letter_channel() == qos.dead_letter_channel() => {
                qos.set_dead_letter_channel(None);
            }
            Some(_) => {}
            None => {
                let last =
                    self.cluster.channels.get(key.channel()).map_or(0, |channel| channel.last_seq);
                start.unwrap_or_default().check(key.channel(), last + 1, self.now)?;
            }
        }
        let channel = self.channel(key)?;
        let name = key.name.clone();
        let reply = self.apply(Command::CreateProxy {
            channel,
            name,
            start: Start::New,
            admin,
            qos,
            types,
        })?;
        if let (Some(Reply::ProxyReady { proxy, .. }), Some(webhook)) = (reply, webhook) {
            let secret = Some(WebhookSecret::from_key([0; 32]));
            let update =
                WebhookUpdate { url: webhook.url, secret, mode: None, owner: key.name.clone() };
            self.apply(Command::SetWebhook { proxy, update: Box::new(update) })?;
        }
        Ok(())
    }
}

/// No command creates `@system` or a dead-letter channel, so they get other names here.
fn creatable(channel: &Name) -> Name {
    if is_automatic(channel) { Name::made(format!("{channel} ")) } else { channel.clone() }
}
