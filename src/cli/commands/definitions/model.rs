//! Definitions, in the one form that both a file and a cluster are read into.

use std::collections::BTreeMap;
use std::fmt;

use super::schedule::Schedule;
use crate::server::machine::is_of_bridge;
use crate::types::{
    BridgeSpec, ChannelSet, MemberCluster, Name, Qos, QosKey, QuotaSpec, Right, Rights, Side,
    Start, Subscription, UserRole, Validity, WebhookMode, WebhookUrl, limits,
};
use crate::wire::admin::{ChannelEntry, ChannelReport, QuotaReport, Target};

/// Definitions in the order of an export.
pub type Definitions = BTreeMap<Key, Definition>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Quota,
    User,
    Member,
    Bridge,
    Channel,
    Admin(Side),
    Proxy,
    Schedule,
}

impl Kind {
    /// Its name in messages, and the name of its table in a file.
    pub fn words(self) -> (&'static str, &'static str) {
        match self {
            Kind::Quota => ("quota", "quotas"),
            Kind::User => ("user", "users"),
            Kind::Member => ("member cluster", "clusters"),
            Kind::Bridge => ("bridge", "bridges"),
            Kind::Channel => ("channel", "channels"),
            Kind::Admin(Side::Consumer) => ("admin", "admins"),
            Kind::Admin(Side::Supplier) => ("supplier admin", "supplier_admins"),
            Kind::Proxy => ("proxy", "proxies"),
            Kind::Schedule => ("schedule", "schedules"),
        }
    }
}

/// Identifies a definition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The channel that it is or belongs to.
    pub channel: Option<Name>,
    pub kind: Kind,
    pub name: Name,
}

impl Key {
    pub fn global(kind: Kind, name: &Name) -> Key {
        Key { channel: None, kind, name: name.clone() }
    }

    pub fn of_channel(name: &Name) -> Key {
        Key::inside(name, Kind::Channel, name)
    }

    pub fn inside(channel: &Name, kind: Kind, name: &Name) -> Key {
        Key { channel: Some(channel.clone()), kind, name: name.clone() }
    }

    /// The channel, for the kinds that have one.
    pub fn channel(&self) -> &Name {
        self.channel.as_ref().unwrap_or(&self.name)
    }

    /// The channel of an admin, a proxy or a schedule.
    pub fn parent(&self) -> Option<&Name> {
        self.channel.as_ref().filter(|_| self.kind != Kind::Channel)
    }

    /// How requests name a channel, an admin or a proxy.
    pub fn target(&self) -> Target {
        let channel = self.channel().clone();
        match self.kind {
            Kind::Admin(side) => Target::Admin { channel, side, admin: self.name.clone() },
            Kind::Proxy => Target::Proxy { channel, proxy: self.name.clone() },
            _ => Target::Channel { channel },
        }
    }

    /// Whether it always exists, so that it can only be changed.
    pub fn is_built_in(&self) -> bool {
        match self.kind {
            Kind::Channel => self.name == Name::default_channel(),
            Kind::Admin(_) => self.name == Name::default_admin(),
            _ => false,
        }
    }

    /// Whether the cluster, a bridge or an unnamed consumer makes it, so that no file has it.
    pub fn is_reserved(&self) -> bool {
        match self.kind {
            Kind::Channel => is_automatic(&self.name),
            Kind::Admin(_) => MemberCluster::has_admin(&self.name),
            Kind::Proxy => self.name.is_own() || is_of_bridge(&self.name),
            _ => false,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} '{}'", self.kind.words().0, self.name)?;
        self.parent().map_or(Ok(()), |channel| write!(f, " of channel '{channel}'"))
    }
}

/// Whether only the cluster itself can create this channel.
pub fn is_automatic(channel: &Name) -> bool {
    channel.is_system() || channel.as_str().ends_with(limits::DEAD_LETTER_SUFFIX)
}

/// Two definitions are equal if `render::fields` gives the same for them.
#[derive(Debug, Clone)]
pub enum Definition {
    Settings(Settings),
    Schedule(Box<Schedule>),
    Quota(QuotaSpec),
    User(Rights, Validity),
    Member(Member),
    Bridge(BridgeSpec, Pause),
}

/// Whether something is paused or suspended. With `None` it stays as it is, and runs if it is new.
pub type Pause = Option<bool>;

impl Definition {
    pub fn settings(&self) -> Option<&Settings> {
        match self {
            Definition::Settings(settings) => Some(settings),
            _ => None,
        }
    }

    /// Whether it is paused or suspended.
    pub fn is_paused(&self) -> bool {
        match self {
            Definition::Settings(settings) => settings.suspended == Some(true),
            Definition::Schedule(schedule) => schedule.paused == Some(true),
            Definition::Bridge(_, paused) => *paused == Some(true),
            Definition::Quota(_) | Definition::User(..) | Definition::Member(_) => false,
        }
    }

    /// Its pause, if its kind can have one.
    pub fn pause_mut(&mut self) -> Option<&mut Pause> {
        match self {
            Definition::Settings(settings) => Some(&mut settings.suspended),
            Definition::Schedule(schedule) => Some(&mut schedule.paused),
            Definition::Bridge(_, paused) => Some(paused),
            Definition::Quota(_) | Definition::User(..) | Definition::Member(_) => None,
        }
    }

    /// Whether it is a user without a token.
    pub fn has_no_token(&self) -> bool {
        matches!(self, Definition::User(_, Validity::NoToken))
    }

    pub fn webhook(&self) -> Option<&Webhook> {
        self.settings()?.webhook.as_ref()
    }
}

/// A channel, an admin or a proxy. What its kind lacks has the default value.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Settings {
    pub qos: Qos,
    pub labels: BTreeMap<String, String>,
    pub types: Subscription,
    /// `None` is the default admin.
    pub admin: Option<Name>,
    pub start: Option<Start>,
    pub webhook: Option<Webhook>,
    pub suspended: Pause,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Webhook {
    /// `None` until a `url_file` is read. A cluster reports credentials as `***`.
    pub url: Option<WebhookUrl>,
    pub mode: WebhookMode,
    /// Whether the hidden parts of the cluster's URL are known to differ from the file's.
    pub has_other_credentials: bool,
    /// Whether the URL comes from a `url_file`, and so must not be shown.
    pub is_secret: bool,
}

impl Webhook {
    pub fn new(url: Option<WebhookUrl>, mode: WebhookMode) -> Webhook {
        Webhook { url, mode, has_other_credentials: false, is_secret: false }
    }

    /// The URL without its credentials.
    pub fn shown_url(&self) -> String {
        self.url.as_ref().map(ToString::to_string).unwrap_or_default()
    }

    /// The URL without its path, as the cluster shows it to a caller without `manage`.
    pub fn hidden_url(&self) -> String {
        self.url.as_ref().map(|url| format!("{}/***", url.origin())).unwrap_or_default()
    }

    /// Whether it has only the origin of `url`, as an export does.
    pub fn stands_for(&self, url: &WebhookUrl) -> bool {
        self.shown_url() == format!("{}/***", url.origin())
    }

    /// The URL, unless a part of it is unknown.
    pub fn whole_url(&self) -> Option<&WebhookUrl> {
        self.url.as_ref().filter(|url| {
            let text = url.expose();
            !text.contains("://***@") && !text.ends_with("?***") && !text.ends_with("/***")
        })
    }
}

#[derive(Debug, Clone)]
pub struct Member {
    pub publish: ChannelSet,
    pub consume: ChannelSet,
    pub relay: bool,
}

/// The part of a cluster that a file is about.
pub enum Scope {
    All,
    Channels(ChannelSet),
    NoChannels,
}

impl Scope {
    pub fn has_channel(&self, name: &Name) -> bool {
        match self {
            Scope::All => true,
            Scope::Channels(channels) => channels.has(name),
            Scope::NoChannels => false,
        }
    }

    pub fn has(&self, key: &Key) -> bool {
        match &key.channel {
            Some(channel) => self.has_channel(channel),
            None => !matches!(self, Scope::Channels(_)),
        }
    }
}

/// What was read of a cluster.
#[derive(Default)]
pub struct Cluster {
    pub caller: String,
    pub rights: Rights,
    /// Built-in ones are here only if something is set on them.
    pub definitions: Definitions,
    /// All channels that the caller sees, also those whose definitions were not read.
    pub channels: BTreeMap<Name, ChannelEntry>,
    pub reports: BTreeMap<Name, ChannelReport>,
    pub quotas: Vec<QuotaReport>,
}

impl Cluster {
    pub fn manages(&self, channel: &Name) -> bool {
        self.rights.allow(Right::Manage, channel)
    }

    pub fn is_operator(&self) -> bool {
        self.rights.role == Some(UserRole::Operator)
    }
}

/// Sets `property` on a proxy with a webhook, unless it, its admin or its channel sets it.
pub fn fill_webhook_default(all: &mut Definitions, proxy: &Key, property: QosKey, value: i64) {
    let settings = |key: &Key| all.get(key).and_then(Definition::settings);
    let Some(own) = settings(proxy).filter(|own| own.webhook.is_some()) else { return };
    let admin = own.admin.clone().unwrap_or_else(Name::default_admin);
    let admin = Key::inside(proxy.channel(), Kind::Admin(Side::Consumer), &admin);
    let levels = [Some(own), settings(&admin), settings(&Key::of_channel(proxy.channel()))];
    let is_set = levels.iter().flatten().any(|level| level.qos.value(property).is_some());
    if !is_set && let Some(Definition::Settings(own)) = all.get_mut(proxy) {
        own.qos.apply(&[(property, Some(value))]);
    }
}
