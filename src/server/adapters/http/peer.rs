//! HTTP connections, and their places in the node's registry.

use std::sync::OnceLock;

use aqueduct_client::unstable::{Room, Taken, shorten};
use axum::http::header::USER_AGENT;
use axum::http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use super::ApiError;
use super::jwt::LastJwt;
use crate::core::access::{Client, Connections, Kind, Principal, Registration, SignIn};

/// How much of `User-Agent` is the name of a connection.
const NAME_BYTES_MAX: usize = 64;

/// One HTTP connection. It is *admitted* by its first authenticated request, and counts for that user.
pub struct Peer {
    /// The remote address.
    pub addr: String,
    pub(super) last_jwt: LastJwt,
    place: OnceLock<Registration>,
    admission: Notify,
    input_ended: SetOnce<()>,
    room: Mutex<Option<Taken>>,
    share: Mutex<Option<Room>>,
}

impl Peer {
    pub fn new(addr: String) -> Peer {
        Peer {
            addr,
            last_jwt: LastJwt::default(),
            place: OnceLock::new(),
            admission: Notify::new(),
            input_ended: SetOnce::new(),
            room: Mutex::default(),
            share: Mutex::default(),
        }
    }

    /// Keeps the room of the request in progress, whose handler has only the parsed body.
    pub(super) fn keep_room(&self, room: Option<Taken>) {
        *self.room.lock() = room;
    }

    /// The memory for requests that the sender of the latest authenticated request may use.
    pub(super) fn share(&self) -> Option<Room> {
        self.share.lock().clone()
    }

    pub(super) fn set_share(&self, share: Room) {
        *self.share.lock() = Some(share);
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

    /// Completes when an operator has closed the connection, which must have been admitted.
    pub async fn closed(&self) {
        match self.place.get() {
            Some(place) => drop(place.closed().await),
            None => std::future::pending().await,
        }
    }

    /// Registers the connection at its first authenticated request, as one of at most `max`.
    pub(super) fn admit(
        &self,
        (connections, max): (&Connections, usize),
        (principal, sign_in): (&Principal, Option<&SignIn>),
        adapter: &str,
        headers: &HeaderMap,
    ) -> Result<(), ApiError> {
        if self.is_admitted() {
            return Ok(());
        }
        let agent = headers.get(USER_AGENT).and_then(|value| value.to_str().ok());
        let client = Client {
            principal: principal.clone(),
            // Each request has its own token, so the end of one token does not close the connection.
            token: None,
            sign_in: sign_in.cloned(),
            name: shorten(agent.unwrap_or(adapter), NAME_BYTES_MAX).into(),
            addr: self.addr.clone(),
            adapter: adapter.into(),
            via: None,
        };
        let place = connections.register(client, Kind::Http, max).map_err(|why| {
            if connections.total(Kind::Http) >= max {
                return ApiError::overloaded(StatusCode::SERVICE_UNAVAILABLE, why.message)
                    .hint("use another node");
            }
            ApiError::overloaded(StatusCode::TOO_MANY_REQUESTS, why.message).hint(
                "reuse connections; a user's own limit is raised with `user set --max-connections`",
            )
        })?;
        drop(self.place.set(place));
        self.admission.notify_one();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_free_again_when_its_connection_ends() {
        let connections = Connections::default();
        let admit = |peer: &Peer| {
            peer.admit((&connections, 1), (&Principal::Root, None), "http", &HeaderMap::new())
        };
        let [first, second] = ["a:1", "a:2"].map(|addr| Peer::new(addr.into()));
        admit(&first).unwrap();
        admit(&first).unwrap();
        assert_eq!(admit(&second).unwrap_err().status, 503);
        drop(first);
        admit(&second).unwrap();
    }
}
