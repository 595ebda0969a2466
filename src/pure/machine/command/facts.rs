//! What the rest of the program knows about a command. Each command states it beside its handler.

use std::slice;

use bytes::Bytes;

use super::{Batch, Command, Publish, Target};
use crate::machine::{Machine, ReporterId};
use crate::types::{
    BridgeId, ChannelId, Name, ProxyId, QuotaSpec, Seq, SeqRanges, Side, TokenDigest,
    WebhookSecret, WebhookUrl,
};

/// The facts that follow from a command alone, without the state.
pub struct Facts<'a> {
    /// The protocol version that a node must speak to read it; 0 if every release can. Applying the command
    /// raises the machine's level by it, so that of a released command cannot change.
    pub since: u16,
    pub size: Size,
    /// `None` if it never needs the records of a sealed page.
    pub page: Option<PageSearch<'a>>,
    /// What it can remove, after the words by which operators know that action. Events that are settled,
    /// moved, or dropped by limits that were set earlier do not count.
    pub removes: Option<(&'static str, Removed<'a>)>,
    /// If this object belongs to a best-effort channel, the command runs in the leader's memory and does not
    /// enter the log.
    pub best_effort: Option<Target>,
}

/// What a command counts for in the leader's queue.
pub enum Size {
    /// No more than the fixed charge of every command.
    Small,
    /// Its encoded length.
    Encoded,
    /// An estimate in bytes, for a command that is too frequent to be measured.
    About(usize),
}

/// Finds a channel and a sequence in a sealed page whose records a command needs.
pub type PageSearch<'a> = Box<dyn Fn(&Machine) -> Option<(ChannelId, Seq)> + 'a>;

/// The search, if the command's own values allow that it finds anything.
pub(in crate::machine) fn page_if<'a>(
    is_possible: bool,
    search: impl Fn(&Machine) -> Option<(ChannelId, Seq)> + 'a,
) -> Option<PageSearch<'a>> {
    is_possible.then(|| Box::new(search) as PageSearch<'a>)
}

/// What a command can remove.
pub enum Removed<'a> {
    /// A channel with everything in it.
    Channel(ChannelId),
    /// An admin with its proxies or lanes.
    Admin(ChannelId, Side, &'a Name),
    /// Proxies with their pending events.
    Proxies(&'a [ProxyId]),
    /// Pending events of one proxy.
    Pending(ProxyId),
    /// Events of a channel, for all its proxies.
    Events(ChannelId),
    /// Dead letters of this dead-letter channel.
    Letters(ChannelId, &'a SeqRanges),
    /// Events of a channel that no member can read.
    Unreadable(ChannelId),
    /// A schedule of a channel.
    Schedule(ChannelId),
    /// Rights of a user.
    Rights(&'a Name),
    /// The events that the object's new definition leaves out.
    ByDefinition(Target),
    /// The history that exceeds a quota.
    ByQuota(&'a QuotaSpec),
    /// The events that wait for a bridge.
    ByBridge(BridgeId),
}

macro_rules! user_data {
    ($($(#[$doc:meta])* $kind:ident,)*) => {
        /// A kind of users' data that a command puts into the log, and from there into the state or its files. An
        /// erasure goes through all of them.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum UserData {
            $($(#[$doc])* $kind,)*
        }

        impl UserData {
            /// All of them. Events come before their copies.
            pub const ALL: &[UserData] = &[$(UserData::$kind),*];
        }
    };
}

user_data! {
    /// New events, with their bodies, keys, ids and attributes.
    Events,
    /// References to stored events, as dead letters or under new sequences.
    Copies,
    /// The event that a schedule publishes.
    Template,
    /// Hashes of keys, subjects or ids, also those in the records of a page.
    Hashes,
    /// Reasons of failures, stack traces and errors of filters. Any of them may quote an event.
    FailureTexts,
    /// The key or the filter of an erasure.
    Selection,
    /// Tokens, their digests, secrets, and URLs that may hold a password.
    Credentials,
}

impl Command {
    /// See [`Facts::since`].
    pub fn since(&self) -> u16 {
        self.facts().since
    }

    /// Its approximate size in bytes.
    pub fn size(&self) -> usize {
        match self.facts().size {
            Size::Small => 0,
            Size::Encoded => Batch::command_bytes(self),
            Size::About(bytes) => bytes,
        }
    }

    /// Whether it can lose events in a way that only a forecast finds, and
    /// [`Machine::check_protection`] does not.
    pub fn may_lose_events(&self) -> bool {
        self.facts().removes.is_some_and(|(_, removed)| match removed {
            Removed::ByDefinition(_) | Removed::ByQuota(_) | Removed::ByBridge(_) => true,
            Removed::Channel(_)
            | Removed::Admin(..)
            | Removed::Proxies(_)
            | Removed::Pending(_)
            | Removed::Events(_)
            | Removed::Letters(..)
            | Removed::Unreadable(_)
            | Removed::Schedule(_)
            | Removed::Rights(_) => false,
        })
    }

    /// The first block of events that it carries. Only a transaction has several, and the records of a page
    /// are no events.
    pub fn events(&self) -> Option<&Publish> {
        self.publishes().next().filter(|_| self.stores().contains(&UserData::Events))
    }
}

/// A field of a command that holds users' data.
pub(in crate::machine) trait DataField {
    /// Overwrites the data.
    fn hide(&mut self);

    /// Its blocks that get payload positions in the entry.
    fn blocks(&self) -> &[Publish] {
        &[]
    }
}

impl DataField for Publish {
    fn hide(&mut self) {
        self.events.clear();
    }

    fn blocks(&self) -> &[Publish] {
        slice::from_ref(self)
    }
}

impl DataField for Vec<Publish> {
    fn hide(&mut self) {
        self.iter_mut().for_each(Publish::hide);
    }

    fn blocks(&self) -> &[Publish] {
        self
    }
}

impl<T: DataField> DataField for Box<T> {
    fn hide(&mut self) {
        T::hide(self);
    }

    fn blocks(&self) -> &[Publish] {
        T::blocks(self)
    }
}

impl<T: DataField> DataField for Option<T> {
    fn hide(&mut self) {
        self.iter_mut().for_each(T::hide);
    }

    fn blocks(&self) -> &[Publish] {
        self.as_ref().map_or(&[], T::blocks)
    }
}

impl DataField for Bytes {
    fn hide(&mut self) {
        self.clear();
    }
}

impl DataField for String {
    fn hide(&mut self) {
        self.clear();
    }
}

impl DataField for TokenDigest {
    fn hide(&mut self) {
        *self = TokenDigest::try_from("0".repeat(64)).expect("a digest has 64 hex digits");
    }
}

impl DataField for ReporterId {
    fn hide(&mut self) {
        self.0.hide();
    }
}

impl DataField for WebhookUrl {
    fn hide(&mut self) {
        *self = self.without_credentials();
    }
}

impl DataField for WebhookSecret {
    fn hide(&mut self) {
        *self = WebhookSecret::from_key([0; 32]);
    }
}
