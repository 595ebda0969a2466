//! Users: named principals with a token and rights of their own.

mod encoding;
mod proxies;

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

pub use self::proxies::{ConsumeSet, ProxyPattern, ProxyPatternError, ProxySet};
use super::{ChannelSet, Name, Timestamp, TokenDigest, limits};

/// A right on a channel. None implies another, except that `consume` allows all that `read` does, and
/// `publish` all that `append` does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Right {
    /// Publishing events, and cancelling or replacing those of any publisher.
    Publish,
    /// Receiving, reading and settling events.
    Consume,
    /// Creating, changing and removing the channel, its admins and its proxies.
    Manage,
    /// Browsing and streaming events, and reading last values. It covers no proxy and no dead letter.
    Read,
    /// Publishing events, where that cancels, replaces and discards none.
    Append,
}

impl Right {
    /// All rights.
    pub const ALL: &[Right] =
        &[Right::Publish, Right::Consume, Right::Manage, Right::Read, Right::Append];
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Right::Publish => "publish",
            Right::Consume => "consume",
            Right::Manage => "manage",
            Right::Read => "read",
            Right::Append => "append",
        })
    }
}

/// A user's role in the cluster as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UserRole {
    /// Reads the state of the cluster and of all channels, but no events except those of `@system`.
    Monitor,
    /// Does everything.
    Operator,
}

impl fmt::Display for UserRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            UserRole::Monitor => "monitor",
            UserRole::Operator => "operator",
        })
    }
}

/// What a user may do. The default allows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Rights {
    /// The channels with [`Right::Publish`].
    pub publish: ChannelSet,
    /// The channels with [`Right::Consume`].
    pub consume: ChannelSet,
    /// The channels with [`Right::Manage`].
    pub manage: ChannelSet,
    /// The role, if any.
    pub role: Option<UserRole>,
    /// The limit on the user's connections to one node. `None`: half of those that the node takes.
    pub max_connections: Option<u32>,
    /// The hosts that the user may report for, by patterns like those of channels.
    pub hosts: ChannelSet,
    /// The proxies that the user may create and consume from without a right on their whole channel. JSON
    /// leaves it out if it is empty.
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub consume_proxies: ProxySet,
    /// The channels with [`Right::Read`]. JSON leaves it out if it is empty.
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub read: ChannelSet,
    /// The channels with [`Right::Append`]. JSON leaves it out if it is empty.
    #[cfg_attr(feature = "openapi", schema(required = false))]
    pub append: ChannelSet,
}

impl Rights {
    /// The channels on which this right is granted by pattern.
    pub fn channels(&self, right: Right) -> &ChannelSet {
        match right {
            Right::Publish => &self.publish,
            Right::Consume => &self.consume,
            Right::Manage => &self.manage,
            Right::Read => &self.read,
            Right::Append => &self.append,
        }
    }

    /// Whether these rights include `right` on a channel. A right on a channel covers its dead
    /// letters, unless it is `read`.
    pub fn allow(&self, right: Right, channel: &Name) -> bool {
        let channels = self.channels(right);
        let granted = match channel.as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX) {
            Some(_) if right == Right::Read => false,
            // `shop.*` is not meant to match the dead letters of `shop`.
            Some(origin) => {
                Name::new(origin).is_ok_and(|origin| channels.has(&origin))
                    || channels.dead_letter_patterns().has(channel)
            }
            None => channels.has(channel),
        };
        let monitors = self.role == Some(UserRole::Monitor) && right == Right::Consume;
        granted || self.role == Some(UserRole::Operator) || (monitors && channel.is_system())
    }

    /// Whether these rights allow consuming from a proxy, by a right on it or on its channel.
    pub fn allow_proxy(&self, channel: &Name, proxy: &Name) -> bool {
        self.allow(Right::Consume, channel) || self.consume_proxies.has(channel, proxy)
    }

    /// The channels and proxies on which `consume` is granted by pattern.
    pub fn consume_set(&self) -> ConsumeSet {
        ConsumeSet { channels: self.consume.clone(), proxies: self.consume_proxies.clone() }
    }

    /// Whether these rights keep every pattern and the role of `other`.
    pub fn include(&self, other: &Rights) -> bool {
        let keeps = |right: &Right| self.channels(*right).includes(other.channels(*right));
        let keeps_role = other.role.is_none() || other.role == self.role;
        let keeps_patterns = Right::ALL.iter().all(keeps)
            && self.hosts.includes(&other.hosts)
            && self.consume_proxies.includes(&other.consume_proxies);
        self.role == Some(UserRole::Operator) || (keeps_role && keeps_patterns)
    }
}

/// How long a user's new token works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Validity {
    /// Until it is replaced.
    Unlimited,
    /// For this many milliseconds.
    ExpiresInMs(u64),
    /// Not at all. Nobody keeps the token, whose digest only tells a repeated request from a new one.
    NoToken,
}

impl Validity {
    /// That of a token which expires in so many milliseconds, or never.
    pub fn of(expires_in_ms: Option<u64>) -> Validity {
        expires_in_ms.map_or(Validity::Unlimited, Validity::ExpiresInMs)
    }
}

/// A user as the cluster stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct User {
    /// The user's name.
    pub name: Name,
    /// What the user may do.
    pub rights: Rights,
    /// The digest of the user's token.
    pub token: TokenDigest,
    /// After a rotation: the digest of the previous token, and the time at which it stops working.
    pub previous: Option<(TokenDigest, Timestamp)>,
}

impl User {
    /// The name of the built-in user that the nodes' client token stands for.
    pub const ROOT: &str = "root";

    /// Creates a user with one token.
    pub fn new(name: Name, rights: Rights, token: TokenDigest) -> User {
        User { name, rights, token, previous: None }
    }

    /// The id that stands for one of this user's clients. No other user can choose an id that gives
    /// the same.
    #[doc(hidden)]
    pub fn scoped_client(&self, client: u64) -> u64 {
        let digest =
            Sha256::new().chain_update(client.to_le_bytes()).chain_update(self.name.as_str());
        digest.finalize().iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte))
    }

    /// Whether this token is the user's at the time `now`. It may have expired all the same.
    pub fn has_token(&self, token: &TokenDigest, now: Timestamp) -> bool {
        self.token == *token
            || self.previous.is_some_and(|(old, until)| old == *token && now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rights(consume: &str, role: Option<UserRole>) -> Rights {
        Rights { consume: consume.parse().unwrap(), role, ..Rights::default() }
    }

    #[test]
    fn a_right_covers_its_patterns_and_their_dead_letters() {
        for (pattern, channel, allowed) in [
            ("orders", "orders", true),
            ("orders", "orders.dead", true),
            ("orders", "orders2", false),
            ("shop.*", "shop.eu", true),
            ("shop.*", "shop.eu.dead", true),
            ("shop.*", "shop.dead", false),
            ("*.dead", "orders.dead", true),
            ("*.dead", "orders", false),
            ("", "orders", false),
            ("@system", "@system", true),
            ("*", "@system", false),
            ("*system", "@system", false),
        ] {
            let (rights, channel) = (rights(pattern, None), Name::new(channel).unwrap());
            assert_eq!(rights.allow(Right::Consume, &channel), allowed, "{pattern} {channel}");
            assert!(
                !rights.allow(Right::Publish, &channel) && !rights.allow(Right::Manage, &channel)
            );
        }
    }

    #[test]
    fn rights_are_narrowed_when_a_pattern_or_the_role_goes() {
        let (monitor, operator) = (Some(UserRole::Monitor), Some(UserRole::Operator));
        for (new, old, includes) in [
            (rights("a", None), Rights { hosts: "a".parse().unwrap(), ..Rights::default() }, false),
            (rights("a,b", None), rights("a", None), true),
            (rights("a", None), rights("a,b", None), false),
            (rights("a", monitor), rights("a", None), true),
            (rights("a", None), rights("a", monitor), false),
            (rights("", operator), rights("a", monitor), true),
            (rights("*", monitor), rights("", operator), false),
        ] {
            assert_eq!(new.include(&old), includes, "{new:?} {old:?}");
        }
    }
}
