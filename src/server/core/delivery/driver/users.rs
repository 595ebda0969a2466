//! The users of sessions. A delivery belongs to the user who got it, and a restricted session
//! cannot settle those of other users.

use std::collections::BTreeMap;

use super::Driver;
use crate::core::delivery::request::SessionId;
use crate::core::dispatch::UserKey;
use crate::types::{Code, Name, ProxyId, Rejection, Seq, SeqRange, SeqRanges};
use crate::wire::Settle;

/// The number of known users at which those without sessions and events are first forgotten.
const FORGET_AT: usize = 4096;

/// The user of a session.
#[derive(Debug, Clone)]
pub(crate) struct SessionUser {
    pub name: Name,
    /// The session may settle only what was delivered to this user.
    pub restricted: bool,
}

/// The keys of users in one tenure.
#[derive(Debug)]
pub(super) struct Users {
    keys: BTreeMap<Name, UserKey>,
    next_key: UserKey,
    /// The size of `keys` after its last cleanup.
    keys_left: usize,
    /// Each session's user, and whether the session is restricted.
    sessions: BTreeMap<SessionId, (UserKey, bool)>,
}

impl Users {
    pub fn new() -> Users {
        let (keys, sessions) = Default::default();
        Users { keys, next_key: UserKey::FIRST, keys_left: 0, sessions }
    }

    pub fn of(&self, session: SessionId) -> UserKey {
        self.sessions.get(&session).map_or(UserKey::UNNAMED, |(user, _)| *user)
    }

    pub fn remove_session(&mut self, session: SessionId) {
        self.sessions.remove(&session);
    }

    fn key(&mut self, name: &Name) -> UserKey {
        *self.keys.entry(name.clone()).or_insert_with(|| {
            let next = UserKey(self.next_key.0.saturating_add(1));
            std::mem::replace(&mut self.next_key, next)
        })
    }
}

impl Driver {
    /// Sets the user of a session, before its first request.
    pub(crate) fn set_user(&mut self, session: SessionId, user: &SessionUser) {
        if self.users.keys.len() >= FORGET_AT.max(2 * self.users.keys_left) {
            self.forget_users();
        }
        let key = self.users.key(&user.name);
        self.users.sessions.insert(session, (key, user.restricted));
    }

    /// Forgets the users that have no session and no unsettled delivery.
    fn forget_users(&mut self) {
        let mut used = self.dispatcher.users_with_events();
        used.extend(self.users.sessions.values().map(|(user, _)| *user));
        self.users.keys.retain(|_, key| used.contains(key));
        self.users.keys_left = self.users.keys.len();
    }

    #[cfg(test)]
    pub(crate) fn known_users(&self) -> usize {
        self.users.keys.len()
    }

    /// Refuses an event that the session must leave to another user.
    pub(super) fn check_own_delivery(
        &self,
        session: SessionId,
        proxy: ProxyId,
        seq: Seq,
    ) -> Result<(), Rejection> {
        let Some(&(user, true)) = self.users.sessions.get(&session) else { return Ok(()) };
        check_own(&self.dispatcher.delivered_to_others(
            proxy,
            user,
            std::iter::once(SeqRange::one(seq)),
        ))
    }

    /// The events of a settlement that the session must leave to other users.
    pub(super) fn foreign_events(&self, session: SessionId, settle: &Settle) -> SeqRanges {
        let Some(&(user, true)) = self.users.sessions.get(&session) else {
            return SeqRanges::new();
        };
        let nacks = settle.nacks.iter().map(|nack| &nack.sequences);
        let terms = settle.terms.iter().map(|term| &term.sequences);
        let sets = [&settle.acks, &settle.touches].into_iter().chain(nacks).chain(terms);
        self.dispatcher.delivered_to_others(settle.proxy, user, sets.flat_map(SeqRanges::iter))
    }
}

/// Refuses a settlement by token that names `foreign` events.
pub(super) fn check_own(foreign: &SeqRanges) -> Result<(), Rejection> {
    let Some(seq) = foreign.first() else { return Ok(()) };
    let message = format!("the latest delivery of event {seq} went to another user");
    Err(Rejection::new(Code::NotAllowed, message)
        .hint("only that user or an operator may settle it"))
}

/// Takes `foreign` events out of a batch. Returns those that it would have settled.
pub(super) fn leave_alone(settle: &mut Settle, foreign: &SeqRanges) -> SeqRanges {
    let mut late = SeqRanges::new();
    if foreign.is_empty() {
        return late;
    }
    let terms = settle.terms.iter_mut().map(|term| &mut term.sequences);
    for ends in terms.chain([&mut settle.acks]) {
        late.insert_all(&ends.iter().flat_map(|range| foreign.overlap(range)).collect());
        ends.remove_all(foreign);
    }
    let nacks = settle.nacks.iter_mut().map(|nack| &mut nack.sequences);
    nacks.chain([&mut settle.touches]).for_each(|others| others.remove_all(foreign));
    late
}
