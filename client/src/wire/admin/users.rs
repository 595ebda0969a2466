//! Admin values that describe users. None of them contains a token, a token's digest or a secret.

use serde::{Deserialize, Deserializer, Serialize};

use crate::types::{ChannelSet, Identity, Name, ProxySet, Rights, Timestamp, User, UserRole};

/// A user and its rights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UserReport {
    /// The user's name.
    pub name: Name,
    /// What the user may do.
    pub rights: Rights,
    /// While the token before the last rotation still works: the time at which it stops, in
    /// milliseconds since the Unix epoch.
    pub previous_token_until_ms: Option<u64>,
    /// When its token expires or has expired, in milliseconds since the Unix epoch.
    pub expires_ms: Option<u64>,
    /// The lifetime that its token was given, which a rotation gives to the next one too.
    pub lifetime_ms: Option<u64>,
    /// Whether it has no token of its own, and so is only for sign-in rules and access keys.
    #[serde(default)]
    pub no_token: bool,
}

impl UserReport {
    /// Describes a user at the time `now`, as one whose token does not expire.
    pub fn new(user: &User, now: Timestamp) -> UserReport {
        let until = user.previous.map(|(_, until)| until).filter(|until| now < *until);
        UserReport {
            name: user.name.clone(),
            rights: user.rights.clone(),
            previous_token_until_ms: until.map(|until| until.millis_since(Timestamp(0))),
            expires_ms: None,
            lifetime_ms: None,
            no_token: false,
        }
    }
}

/// All users, sorted by name. The built-in user `root` is not among them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UserList {
    /// The users.
    pub users: Vec<UserReport>,
}

impl UserList {
    /// Creates a list of these users.
    pub fn new(users: Vec<UserReport>) -> UserList {
        UserList { users }
    }
}

/// An access key without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AccessKeyReport {
    /// The id by which requests name the key.
    pub access_key_id: String,
    /// The user whose rights it gives.
    pub user: Name,
    /// When it was added, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// When it expires or has expired, in milliseconds since the Unix epoch.
    pub expires_ms: Option<u64>,
}

impl AccessKeyReport {
    /// Creates the report of a key that does not expire.
    pub fn new(access_key_id: String, user: Name, created: Timestamp) -> AccessKeyReport {
        let created_ms = created.millis_since(Timestamp(0));
        AccessKeyReport { access_key_id, user, created_ms, expires_ms: None }
    }
}

/// A token or an access key that expires soon, or has expired.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ExpiryWarning {
    /// Whose it is, and when it ends.
    pub message: String,
    /// How to replace it.
    pub hint: String,
}

impl ExpiryWarning {
    /// Creates the warning.
    pub fn new(message: String, hint: String) -> ExpiryWarning {
        ExpiryWarning { message, hint }
    }
}

/// Access keys, sorted by user and age.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AccessKeyList {
    /// The keys.
    pub keys: Vec<AccessKeyReport>,
}

/// A change to a user's [`Rights`], which takes effect as a whole or not at all. A field that is
/// `None` leaves its part unchanged, so the default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct UserChange {
    /// Replaces the patterns of the right `publish`. The empty set clears them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publish: Option<ChannelSet>,
    /// The same for `consume`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consume: Option<ChannelSet>,
    /// The same for `manage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manage: Option<ChannelSet>,
    /// Replaces the role. `Some(None)` clears it.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub role: Option<Option<UserRole>>,
    /// Replaces the limit on connections. `Some(None)` returns to the default.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub max_connections: Option<Option<u32>>,
    /// Replaces the patterns of the hosts that the user may report for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hosts: Option<ChannelSet>,
    /// Replaces the patterns of the proxies that the user may consume from. A change of `consume` alone
    /// leaves them as they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consume_proxies: Option<ProxySet>,
    /// Replaces the patterns of the right `read`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read: Option<ChannelSet>,
    /// Replaces the patterns of the right `append`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub append: Option<ChannelSet>,
}

/// Reads a field that is present as `Some`, even if it is `null`.
fn present<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    T::deserialize(deserializer).map(Some)
}

/// Who a caller is and what it may do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct CallerReport {
    /// The name under which the caller appears in listings and logs.
    pub name: String,
    /// `root`, `user`, `cluster` or `node`.
    pub kind: String,
    /// What the caller may do.
    pub rights: Rights,
    /// Who acts as that user, if the caller has presented a JWT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
}

impl CallerReport {
    /// Creates a report.
    pub fn new(name: String, kind: String, rights: Rights) -> CallerReport {
        CallerReport { name, kind, rights, identity: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::TokenDigest;

    #[test]
    fn a_change_tells_left_from_cleared_in_json() {
        let unchanged = UserChange::default;
        for (change, json) in [
            (unchanged(), "{}"),
            (UserChange { role: Some(None), ..unchanged() }, r#"{"role":null}"#),
            (
                UserChange { role: Some(Some(UserRole::Monitor)), ..unchanged() },
                r#"{"role":"monitor"}"#,
            ),
            (
                UserChange { max_connections: Some(None), ..unchanged() },
                r#"{"max_connections":null}"#,
            ),
            (UserChange { manage: Some(ChannelSet::default()), ..unchanged() }, r#"{"manage":[]}"#),
        ] {
            assert_eq!(serde_json::to_string(&change).unwrap(), json);
            assert_eq!(serde_json::from_str::<UserChange>(json).unwrap(), change);
        }
    }

    #[test]
    fn a_report_has_the_end_of_an_overlap_but_no_digest() {
        let [old, new] = [1, 2].map(|byte| TokenDigest::of_new_user([byte; 32]).1);
        let mut user = User::new(Name::new("shop").unwrap(), Rights::default(), new);
        user.previous = Some((old, Timestamp(5_000)));
        let [during, after] = [4_999, 5_000].map(|now| UserReport::new(&user, Timestamp(now)));
        assert_eq!(
            (during.previous_token_until_ms, after.previous_token_until_ms),
            (Some(5), None)
        );
        let shown = format!("{during:?} {}", serde_json::to_string(&during).unwrap());
        assert!(!shown.contains(&old.to_string()) && !shown.contains(&new.to_string()), "{shown}");
    }
}
