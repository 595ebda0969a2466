//! The internal tokens with which a node acts for clients that have presented a JWT.
//!
//! ```text
//! JWT ─► verified by the receiving node ─► internal token ─► its user ─► Principal
//! ```
//!
//! An internal token stays the same when a client renews its JWT. Its text never leaves the process. A relay
//! sends its digest and whom it stands for, and the leader enters those into its own table.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use aqueduct_client::unstable::debug_without_token;
use parking_lot::Mutex;

use super::{Principal, random_bytes};
use crate::core::machine::Machine;
use crate::types::{Code, Identity, Name, Rejection, TokenDigest, advice, limits};
use crate::wire::{SignedIn, features};

/// A random token that stands for one identity as one user. It is valid until its last holder drops it.
pub struct InternalToken {
    pub digest: TokenDigest,
    /// Empty if another node has made it.
    pub token: String,
    pub signed_in: SignedIn,
}

debug_without_token!(InternalToken { digest, signed_in });

impl InternalToken {
    /// Its user according to `machine`, or why it has none.
    pub fn principal(&self, machine: &Machine) -> Result<Principal, Rejection> {
        if !takes_jwts(machine) {
            let message = "JWTs cannot be used yet: the cluster must be at protocol version 19";
            return Err(Rejection::new(Code::VersionMismatch, message)
                .hint(concat!("upgrade every node, and run ", advice!(cluster_finish_upgrade))));
        }
        let name = &self.signed_in.user;
        machine.user(name).cloned().map(Principal::User).ok_or_else(|| missing_user(name))
    }
}

/// Whether every node that may come to lead reads the identity in a relayed hello.
pub fn takes_jwts(machine: &Machine) -> bool {
    features::JWTS.is_in(machine.level().version())
}

/// The rejection for a valid JWT whose rule names a user that does not exist.
pub(super) fn missing_user(name: &Name) -> Rejection {
    let message = format!("the rule for this JWT names user '{name}', which does not exist");
    Rejection::new(Code::Unauthorized, message).hint(concat!(
        "an operator corrects the rule in the nodes' oidc_file, or runs ",
        advice!(user_add),
        " with that name, its rights and --no-token"
    ))
}

/// Fails once a JWT is no longer valid.
type Check = Arc<dyn Fn() -> Result<(), Rejection> + Send + Sync>;

/// What a client has gained with a JWT.
#[derive(Clone)]
pub struct SignIn {
    pub internal: Arc<InternalToken>,
    /// When the JWT expires, since the Unix epoch.
    expires: Duration,
    check: Option<Check>,
}

impl SignIn {
    /// For a JWT that this node has verified. `check` must be quick.
    pub fn verified(
        internal: Arc<InternalToken>,
        expires: Duration,
        check: impl Fn() -> Result<(), Rejection> + Send + Sync + 'static,
    ) -> SignIn {
        SignIn { internal, expires, check: Some(Arc::new(check)) }
    }

    /// For a connection from a relay or from the HTTP API, which watch the JWT themselves.
    pub fn passed_on(internal: Arc<InternalToken>) -> SignIn {
        SignIn { internal, expires: Duration::MAX, check: None }
    }

    pub fn identity(&self) -> &Identity {
        &self.internal.signed_in.identity
    }

    /// The time until the JWT expires.
    pub fn time_left(&self) -> Duration {
        self.expires.saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default())
    }

    /// Fails once the JWT has expired, or this node no longer trusts it.
    pub fn check(&self) -> Result<(), Rejection> {
        self.check.as_ref().map_or(Ok(()), |check| check())
    }
}

impl fmt::Debug for SignIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.internal.fmt(f)
    }
}

/// The internal tokens that are in use at one node, up to [`limits::IDENTITIES_MAX`]. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct InternalTokens(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    by_digest: BTreeMap<TokenDigest, Weak<InternalToken>>,
    /// Those that this node has made.
    own: BTreeMap<SignedIn, Weak<InternalToken>>,
}

impl Table {
    fn insert(&mut self, token: InternalToken) -> Result<Arc<InternalToken>, Rejection> {
        if self.by_digest.len() >= limits::IDENTITIES_MAX {
            let message = format!("this node serves {} identities", limits::IDENTITIES_MAX);
            return Err(Rejection::new(Code::Overloaded, message).hint("try again later"));
        }
        let token = Arc::new(token);
        self.by_digest.insert(token.digest, Arc::downgrade(&token));
        Ok(token)
    }
}

impl InternalTokens {
    /// This node's token for a client whose JWT it has verified.
    pub fn issue(&self, signed_in: SignedIn) -> Result<Arc<InternalToken>, Rejection> {
        let mut table = self.0.lock();
        if let Some(present) = table.own.get(&signed_in).and_then(Weak::upgrade) {
            return Ok(present);
        }
        let (token, digest) = TokenDigest::of_new_user(random_bytes()?);
        let new = table.insert(InternalToken { digest, token, signed_in: signed_in.clone() })?;
        table.own.insert(signed_in, Arc::downgrade(&new));
        Ok(new)
    }

    /// This node's token for a user who has presented a token of its own. Its identity is empty.
    pub fn issue_without_identity(&self, user: &Name) -> Result<Arc<InternalToken>, Rejection> {
        self.issue(SignedIn { user: user.clone(), identity: Identity::new("", "", "") })
    }

    /// Enters the token of a client whose JWT another node has verified.
    pub fn enter(
        &self,
        digest: TokenDigest,
        signed_in: &SignedIn,
    ) -> Result<Arc<InternalToken>, Rejection> {
        let mut table = self.0.lock();
        if let Some(present) = table.by_digest.get(&digest).and_then(Weak::upgrade) {
            return Ok(present);
        }
        table.insert(InternalToken { digest, token: String::new(), signed_in: signed_in.clone() })
    }

    /// The token with this digest, while it is in use.
    pub fn get(&self, digest: &TokenDigest) -> Option<Arc<InternalToken>> {
        self.0.lock().by_digest.get(digest)?.upgrade()
    }

    /// Frees the places of the tokens that nobody holds. Call it regularly.
    pub fn prune(&self) {
        let mut table = self.0.lock();
        table.by_digest.retain(|_, token| token.strong_count() > 0);
        table.own.retain(|_, token| token.strong_count() > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::machine::{Batch, Command};
    use crate::types::{NodeId, Tenure, Timestamp};

    fn signed_in(sub: &str, user: &str) -> SignedIn {
        SignedIn { user: Name::new(user).unwrap(), identity: Identity::new("corp", sub, sub) }
    }

    #[test]
    fn an_identity_keeps_its_token_while_that_is_in_use() {
        let tokens = InternalTokens::default();
        let issue = |sub, user| tokens.issue(signed_in(sub, user)).unwrap();
        let first = issue("ann", "ops");
        let digest = first.digest;
        assert_eq!(TokenDigest::of_user(&first.token), Some(digest));
        assert!(!format!("{first:?}").contains(&first.token));
        tokens.prune();
        assert_eq!(issue("ann", "ops").digest, digest);
        assert_ne!(issue("bob", "ops").digest, digest);
        assert_ne!(issue("ann", "shop").digest, digest);
        drop(first);
        assert!(tokens.get(&digest).is_none());
        assert_ne!(issue("ann", "ops").digest, digest);
    }

    #[test]
    fn a_relayed_token_is_resolved_but_never_issued() {
        let (tokens, ann) = (InternalTokens::default(), signed_in("ann", "ops"));
        let digest = TokenDigest::of_new_user([1; 32]).1;
        let held = [(); 2].map(|()| tokens.enter(digest, &ann).unwrap());
        assert!(Arc::ptr_eq(&held[0], &held[1]));
        assert_eq!(tokens.get(&digest).unwrap().signed_in, ann);
        assert_ne!(tokens.issue(ann).unwrap().digest, digest);
    }

    #[test]
    fn a_full_table_refuses_only_new_identities_until_one_leaves() {
        let (tokens, bob) = (InternalTokens::default(), signed_in("bob", "ops"));
        let ann = tokens.issue(signed_in("ann", "ops")).unwrap();
        let others = (1..limits::IDENTITIES_MAX).map(|number| {
            let mut random = [0; 32];
            random[..8].copy_from_slice(&(number as u64).to_le_bytes());
            tokens.enter(TokenDigest::of_new_user(random).1, &bob).unwrap()
        });
        let _others: Vec<_> = others.collect();
        assert_eq!(tokens.issue(bob.clone()).unwrap_err().code, Code::Overloaded);
        assert_eq!(tokens.issue(signed_in("ann", "ops")).unwrap().digest, ann.digest);
        drop(ann);
        tokens.prune();
        tokens.issue(bob).unwrap();
    }

    #[test]
    fn a_token_needs_the_newest_protocol_and_an_existing_user() {
        for (begin, user, code, words) in [
            (Command::BeginProtocol18, "ops", Code::VersionMismatch, "protocol version 19"),
            (Command::BeginProtocol19, "ops", Code::Unauthorized, "user 'ops', which does not"),
            (Command::BeginProtocol19, "root", Code::Unauthorized, "user 'root', which does not"),
        ] {
            let mut machine = Machine::new();
            let commands = vec![Command::BeginTenure { node: NodeId(1) }, begin];
            machine.apply_batch(3, &Batch { tenure: Tenure(0), stamp: Timestamp(1), commands });
            let token = InternalTokens::default().issue(signed_in("ann", user)).unwrap();
            let refusal = token.principal(&machine).unwrap_err();
            assert!(refusal.code == code && refusal.message.contains(words), "{refusal}");
        }
    }
}
