//! HTTP connections, and their limits per node and per user.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use super::ApiError;
use crate::core::access::Principal;
use crate::types::Name;

/// One HTTP connection. It is *admitted* by its first authenticated request, and counts for that user.
pub struct Peer {
    /// The remote address.
    pub addr: String,
    place: OnceLock<Place>,
    admission: Notify,
    input_ended: SetOnce<()>,
}

impl Peer {
    pub fn new(addr: String) -> Peer {
        Peer { addr, place: OnceLock::new(), admission: Notify::new(), input_ended: SetOnce::new() }
    }

    pub fn is_admitted(&self) -> bool {
        self.place.get().is_some()
    }

    /// Completes when the connection has been admitted. For one waiter.
    pub async fn admitted(&self) {
        if !self.is_admitted() {
            self.admission.notified().await;
        }
    }

    /// Notes that the client has closed its sending side, or the whole connection.
    pub fn end_input(&self) {
        let _ = self.input_ended.set(());
    }

    pub(super) async fn input_ended(&self) {
        self.input_ended.wait().await;
    }

    pub(super) fn admit(&self, places: &Places, principal: &Principal) -> Result<(), ApiError> {
        if !self.is_admitted() {
            drop(self.place.set(places.take(principal)?));
            self.admission.notify_one();
        }
        Ok(())
    }
}

/// The admitted connections of a node.
pub(super) struct Places {
    most: usize,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Default)]
struct Counts {
    all: usize,
    by_user: BTreeMap<Name, usize>,
}

struct Place {
    counts: Arc<Mutex<Counts>>,
    user: Name,
}

impl Places {
    pub fn new(most: usize) -> Places {
        Places { most, counts: Arc::default() }
    }

    fn take(&self, principal: &Principal) -> Result<Place, ApiError> {
        let own_max = match principal {
            Principal::User(user) => {
                user.rights.max_connections.map_or(self.most / 2, |own| own as usize)
            }
            _ => self.most,
        };
        let (user, mut counts) = (principal.name(), self.counts.lock());
        if counts.all >= self.most {
            let message = format!("the http port is at its limit of {} connections", self.most);
            let refusal = ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, message);
            return Err(refusal.hint("use another node"));
        }
        if counts.by_user.get(&user).copied().unwrap_or(0) >= own_max {
            let message =
                format!("{principal} has reached its limit of {own_max} HTTP connections");
            return Err(ApiError::overloaded(StatusCode::TOO_MANY_REQUESTS, message)
                .hint("reuse connections, or raise the limit with `user set --max-connections`"));
        }
        counts.all += 1;
        *counts.by_user.entry(user.clone()).or_default() += 1;
        Ok(Place { counts: self.counts.clone(), user })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        counts.all -= 1;
        match counts.by_user.get_mut(&self.user) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.by_user.remove(&self.user)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_free_again_when_its_connection_ends() {
        let places = Places::new(1);
        let [first, second] = ["a:1", "a:2"].map(|addr| Peer::new(addr.into()));
        first.admit(&places, &Principal::Root).unwrap();
        first.admit(&places, &Principal::Root).unwrap();
        assert_eq!(second.admit(&places, &Principal::Root).unwrap_err().status, 503);
        drop(first);
        second.admit(&places, &Principal::Root).unwrap();
    }
}
