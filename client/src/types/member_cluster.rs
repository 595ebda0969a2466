//! Clusters that exchange events through this one: who they are, and what they may.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use thiserror::Error;

use super::event_type::glob;
use super::{ClusterId, Code, Name, NameError, Rejection, limits};

/// What the token of a member cluster begins with: so it is told from the client token.
const TOKEN_PREFIX: &str = "aqm_";
/// What the name of a member cluster's admins begins with.
const ADMIN_PREFIX: &str = "cluster.";

/// SHA-256 of a member cluster's token: all that the cluster it connects to knows of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TokenDigest([u8; 32]);

impl TokenDigest {
    /// A new token out of random bytes, and its digest.
    pub fn of_new(random: [u8; 32]) -> (String, TokenDigest) {
        let token = format!("{TOKEN_PREFIX}{}", TokenDigest(random));
        let digest = TokenDigest(Sha256::digest(&token).into());
        (token, digest)
    }

    /// The digest of a token, if it is one of a member cluster by its form.
    pub fn of(token: &str) -> Option<TokenDigest> {
        token.starts_with(TOKEN_PREFIX).then(|| TokenDigest(Sha256::digest(token).into()))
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

/// Names of channels, with `*` for any text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ChannelPattern(String);

/// Why a text is not a [`ChannelPattern`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("'{pattern}' picks no channel: {why}; '*' stands for any text")]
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

/// Channels that one of these patterns picks; none if there are none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ChannelSet(BTreeSet<ChannelPattern>);

impl ChannelSet {
    /// Whether the channel of this name is one of them.
    pub fn has(&self, channel: &Name) -> bool {
        self.0.iter().any(|pattern| glob(&pattern.0, channel.as_str()))
    }

    /// Whether there are as many patterns as there may be.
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

    /// Patterns with commas between them; of an empty text, none.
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

/// A cluster that may connect here with a token of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberCluster {
    pub name: Name,
    pub token: TokenDigest,
    /// The cluster it speaks for: fixed when it is first heard of. One restored from a backup has
    /// another id.
    pub cluster: Option<ClusterId>,
    /// Channels that it may publish to.
    pub publish: ChannelSet,
    /// Channels that it may consume from.
    pub consume: ChannelSet,
}

impl MemberCluster {
    /// The admin, on each side of a channel, of the lanes and proxies that are this member's. It uses no
    /// others.
    pub fn admin(&self) -> Name {
        Name::made(format!("{ADMIN_PREFIX}{}", self.name))
    }

    /// Whether an admin of this name is one of a member cluster.
    pub fn has_admin(name: &Name) -> bool {
        name.as_str().starts_with(ADMIN_PREFIX)
    }

    /// Refuses another cluster than the one that it speaks for.
    pub fn changed(&self, other: ClusterId) -> Rejection {
        let known = self.cluster.unwrap_or(other);
        let message =
            format!("member cluster '{}' is cluster {known}, not cluster {other}", self.name);
        Rejection::new(Code::ClusterChanged, message).hint(format!(
            "one that was restored from a backup, or set up anew, repeats what it had sent: let it \
             in with `aqueduct clusters reseed {}`",
            self.name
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
