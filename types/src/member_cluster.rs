//! Member clusters: other clusters that connect to this one with a token and permissions of their
//! own.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use thiserror::Error;

use super::event_type::glob;
use super::{ClusterId, Code, Name, NameError, Rejection, limits};

/// The prefix that distinguishes a member cluster's token from the client token.
const TOKEN_PREFIX: &str = "aqm_";
/// The same for a user's token.
const USER_TOKEN_PREFIX: &str = "aqu_";
/// The prefix of the names of a member cluster's admins.
const ADMIN_PREFIX: &str = "cluster.";

/// The SHA-256 digest of a user's or a member cluster's token. The cluster stores this instead of
/// the token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TokenDigest([u8; 32]);

impl TokenDigest {
    /// Creates a token from random bytes, and returns it with its digest.
    pub fn of_new(random: [u8; 32]) -> (String, TokenDigest) {
        let token = format!("{TOKEN_PREFIX}{}", TokenDigest(random));
        let digest = TokenDigest(Sha256::digest(&token).into());
        (token, digest)
    }

    /// Hashes `token`. Returns `None` if it lacks the prefix of a member cluster's token.
    pub fn of(token: &str) -> Option<TokenDigest> {
        token.starts_with(TOKEN_PREFIX).then(|| TokenDigest(Sha256::digest(token).into()))
    }

    /// Creates a user's token from random bytes, and returns it with its digest.
    pub fn of_new_user(random: [u8; 32]) -> (String, TokenDigest) {
        let token = format!("{USER_TOKEN_PREFIX}{}", TokenDigest(random));
        let digest = TokenDigest(Sha256::digest(&token).into());
        (token, digest)
    }

    /// Hashes `token`. Returns `None` if it lacks the prefix of a user's token.
    pub fn of_user(token: &str) -> Option<TokenDigest> {
        token.starts_with(USER_TOKEN_PREFIX).then(|| TokenDigest(Sha256::digest(token).into()))
    }

    /// Hashes a JWT. No user or member cluster has the result, because their tokens have prefixes.
    #[doc(hidden)]
    pub fn of_jwt(jwt: &str) -> TokenDigest {
        TokenDigest(Sha256::digest(jwt).into())
    }

    /// Hashes the token of a user or of a member cluster. Returns `None` for any other text.
    pub fn of_any(token: &str) -> Option<TokenDigest> {
        TokenDigest::of(token).or_else(|| TokenDigest::of_user(token))
    }
}

impl fmt::Display for TokenDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for TokenDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenDigest({self})")
    }
}

impl From<TokenDigest> for String {
    fn from(digest: TokenDigest) -> String {
        digest.to_string()
    }
}

impl TryFrom<String> for TokenDigest {
    type Error = String;

    fn try_from(text: String) -> Result<TokenDigest, String> {
        let (pairs, rest) = text.as_bytes().as_chunks::<2>();
        let byte = |pair: &[u8; 2]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        let bytes: Option<Vec<u8>> = pairs.iter().map(byte).collect();
        let bytes = bytes.filter(|_| rest.is_empty()).and_then(|bytes| bytes.try_into().ok());
        bytes.map(TokenDigest).ok_or_else(|| "a digest has 64 hex digits".to_string())
    }
}

/// A pattern for channel names, in which `*` matches any text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ChannelPattern(String);

/// The error for text that is not a valid [`ChannelPattern`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("'{pattern}' is not a valid channel pattern: {why}; '*' stands for any text")]
pub struct ChannelPatternError {
    pattern: String,
    why: NameError,
}

impl FromStr for ChannelPattern {
    type Err = ChannelPatternError;

    fn from_str(text: &str) -> Result<ChannelPattern, ChannelPatternError> {
        match Name::try_from(text.replace('*', "_")) {
            Ok(_) => Ok(ChannelPattern(text.into())),
            Err(why) => Err(ChannelPatternError { pattern: text.into(), why }),
        }
    }
}

impl TryFrom<String> for ChannelPattern {
    type Error = ChannelPatternError;

    fn try_from(text: String) -> Result<ChannelPattern, ChannelPatternError> {
        text.parse()
    }
}

impl From<ChannelPattern> for String {
    fn from(pattern: ChannelPattern) -> String {
        pattern.0
    }
}

/// The channels that match any of a set of patterns. An empty set matches no channel.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ChannelSet(BTreeSet<ChannelPattern>);

impl ChannelSet {
    /// Whether any pattern matches `channel`. Only its own name matches `@system`.
    pub fn has(&self, channel: &Name) -> bool {
        match channel.is_system() {
            true => self.0.iter().any(|pattern| pattern.0 == channel.as_str()),
            false => self.0.iter().any(|pattern| glob(&pattern.0, channel.as_str())),
        }
    }

    /// The patterns that name dead-letter channels.
    pub(super) fn dead_letter_patterns(&self) -> ChannelSet {
        let patterns =
            self.0.iter().filter(|pattern| pattern.0.ends_with(limits::DEAD_LETTER_SUFFIX));
        patterns.cloned().collect()
    }

    /// Whether there is no pattern.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The patterns, sorted.
    pub fn patterns(&self) -> impl Iterator<Item = &ChannelPattern> {
        self.0.iter()
    }

    /// Whether every pattern of `other` is also one of this set.
    pub fn includes(&self, other: &ChannelSet) -> bool {
        self.0.is_superset(&other.0)
    }

    /// Whether the number of patterns is within [`limits::PATTERNS_MAX`].
    pub fn fits(&self) -> bool {
        self.0.len() <= limits::PATTERNS_MAX
    }
}

impl FromIterator<ChannelPattern> for ChannelSet {
    fn from_iter<I: IntoIterator<Item = ChannelPattern>>(patterns: I) -> ChannelSet {
        ChannelSet(patterns.into_iter().collect())
    }
}

impl FromStr for ChannelSet {
    type Err = ChannelPatternError;

    /// Parses comma-separated patterns. Empty text yields the empty set.
    fn from_str(text: &str) -> Result<ChannelSet, ChannelPatternError> {
        super::parse::list(text).map(str::parse).collect()
    }
}

impl fmt::Display for ChannelSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let patterns: Vec<&str> = self.0.iter().map(|pattern| pattern.0.as_str()).collect();
        f.pad(&if patterns.is_empty() { "none".into() } else { patterns.join(", ") })
    }
}

/// Another cluster that may connect to this one with its own token, and its permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberCluster {
    /// The name under which the member is registered.
    pub name: Name,
    /// The digest of the member's token.
    pub token: TokenDigest,
    /// The member's cluster id, recorded at first contact. A cluster restored from a backup has a
    /// different id.
    pub cluster: Option<ClusterId>,
    /// The channels that the member may publish to.
    pub publish: ChannelSet,
    /// The channels that the member may consume from.
    pub consume: ChannelSet,
}

impl MemberCluster {
    /// The name of the admin that holds all of this member's lanes or proxies, on either side of a
    /// channel.
    pub fn admin(&self) -> Name {
        Name::made(format!("{ADMIN_PREFIX}{}", self.name))
    }

    /// Whether `name` is the name of a member cluster's admin.
    pub fn has_admin(name: &Name) -> bool {
        name.as_str().starts_with(ADMIN_PREFIX)
    }

    /// The rejection for this member's token when the cluster `other` presents it.
    pub fn changed(&self, other: ClusterId) -> Rejection {
        let known = self.cluster.unwrap_or(other);
        let message =
            format!("member cluster '{}' is cluster {known}, not cluster {other}", self.name);
        Rejection::new(Code::ClusterChanged, message).hint(format!(
            "a cluster that was restored or recreated resends events it has already sent: let it \
             in with {}",
            crate::advice::fill_advice(advice_text!(clusters_reseed), &[&self.name])
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_known_by_their_digest() {
        let (token, digest) = TokenDigest::of_new([7; 32]);
        assert_eq!((TokenDigest::of(&token), token.len()), (Some(digest), 68));
        assert_ne!(TokenDigest::of(&format!("{token}0")), Some(digest));
        assert_eq!(TokenDigest::of("s3cret"), None);
        assert_eq!(TokenDigest::try_from(digest.to_string()), Ok(digest));
        for bad in ["", "07", &format!("{digest}0"), &digest.to_string().replacen(|_| true, "x", 1)]
        {
            assert!(TokenDigest::try_from(bad.to_string()).is_err(), "{bad}");
        }
        // SHA-256 of "aqm_", from another implementation.
        let known = "3a3688f98d5980430d4f21c703e49e229e8169ce2871db18b6321a1908e5b0c2";
        assert_eq!(TokenDigest::of("aqm_").unwrap().to_string(), known);
    }

    #[test]
    fn channels_are_picked_by_name_or_pattern() {
        let set: ChannelSet = "orders,eu-*".parse().unwrap();
        for (name, has) in
            [("orders", true), ("orders2", false), ("eu-1", true), ("us-eu-1", false)]
        {
            assert_eq!(set.has(&Name::new(name).unwrap()), has, "{name}");
        }
        assert!(!ChannelSet::default().has(&Name::default_channel()));
        assert_eq!(set.to_string(), "eu-*, orders");
        assert_eq!("".parse(), Ok(ChannelSet::default()));
        assert!("a b".parse::<ChannelSet>().is_err() && "".parse::<ChannelPattern>().is_err());
    }
}
