//! One issuer: what it has last published, and when that is fetched again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jsonwebtoken::Header;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::fetch::{Endpoints, Published, fetch};
use super::keys::Key;
use super::limits::{FETCH_PAUSE_MIN, FETCH_WAIT_MAX};
use super::request::Url;
use super::settings::IssuerSettings;
use super::{quoted, unauthorized};
use crate::support::log::{info, warn};
use crate::types::{Code, Rejection};

const FETCH_EVERY: Duration = Duration::from_secs(10 * 60);
/// The time from a failed fetch to the next.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// An issuer with fixed settings. A change of them makes a new one.
pub(super) struct Issuer {
    pub settings: IssuerSettings,
    pub state: watch::Sender<State>,
    configured_at: Instant,
}

pub(super) struct State {
    pub published: Option<Published>,
    /// Whether a fetch is under way, or is asked for.
    pub is_fetching: bool,
    /// Why the latest fetch has failed.
    pub failure: Option<String>,
    /// When a client has last caused a fetch.
    pub asked_at: Option<Instant>,
}

impl State {
    fn usable(&self) -> Option<&Published> {
        self.published.as_ref().filter(|published| published.is_usable())
    }
}

/// Why something is not among what the issuer has published.
enum Missing {
    /// A fetch that began after the question has not brought it.
    Certainly,
    /// The issuer may have published it since the last fetch.
    SoFar,
}

impl Issuer {
    pub fn new(settings: IssuerSettings) -> Issuer {
        let state = State { published: None, is_fetching: true, failure: None, asked_at: None };
        Issuer { settings, state: watch::Sender::new(state), configured_at: Instant::now() }
    }

    /// Whether its keys come from this source.
    pub fn has_source(&self, url: &str, jwks_url: Option<&Url>) -> bool {
        self.settings.url == url && self.settings.jwks_url.as_ref() == jwks_url
    }

    pub fn published(&self) -> Option<Published> {
        self.state.borrow().published.clone()
    }

    /// Takes the result of an earlier fetch, unless it has one.
    pub fn start_with(&self, published: Published) {
        self.state.send_modify(|state| {
            state.published.get_or_insert(published);
        });
    }

    /// The time since its keys were fetched, or without any since it was configured.
    pub fn keys_age(&self) -> Duration {
        let state = self.state.borrow();
        state.published.as_ref().map_or_else(|| self.configured_at.elapsed(), Published::age)
    }

    /// Makes all fetches, so that a client that hangs up cancels none. Notifies `fetched` of each
    /// success. Never completes.
    pub async fn keep_fresh(&self, fetched: &Notify) {
        let mut changes = self.state.subscribe();
        loop {
            self.state.send_modify(|state| state.is_fetching = true);
            let outcome = fetch(&self.settings).await;
            let pause = if outcome.is_ok() { FETCH_EVERY } else { RETRY_AFTER };
            self.log(&outcome);
            self.state.send_modify(|state| {
                state.is_fetching = false;
                state.failure = outcome.as_ref().err().cloned();
                if let Ok(published) = outcome {
                    state.published = Some(published);
                    fetched.notify_one();
                }
            });
            let asked = async { changes.wait_for(|state| state.is_fetching).await.is_ok() };
            let _ = timeout(pause, asked).await;
        }
    }

    /// Logs only what differs from the fetch before.
    fn log(&self, outcome: &Result<Published, String>) {
        let (issuer, state) = (self.settings.name.as_str(), self.state.borrow());
        let count_before = state.published.as_ref().map(|before| before.keys.count());
        match outcome.as_ref().map(|published| published.keys.count()) {
            Err(why) if state.failure.as_ref() == Some(why) => {}
            Err(why) => warn!(issuer, why, "cannot fetch the keys of an issuer"),
            Ok(keys) if state.failure.is_none() && count_before == Some(keys) => {}
            Ok(keys) => info!(issuer, keys, "fetched the keys of an issuer"),
        }
    }

    /// The key that the header of a token names.
    pub async fn key(&self, header: &Header) -> Result<Arc<Key>, Rejection> {
        self.find(|published| published.keys.find(header)).await.map_err(|missing| {
            let kid = header.kid.as_deref().map_or_else(|| "without `kid`".into(), quoted);
            match missing {
                Missing::SoFar => self.unavailable(&format!("the key {kid}")),
                Missing::Certainly => unauthorized(
                    format!("the issuer '{}' does not publish the key {kid}", self.settings.name),
                    "get a new token from the issuer",
                ),
            }
        })
    }

    /// The endpoints for the console.
    pub async fn endpoints(&self) -> Result<Endpoints, Rejection> {
        let found = self.find(|published| published.endpoints.clone()).await;
        found.map_err(|_| self.unavailable("the endpoints"))
    }

    /// Fails if the issuer has withdrawn the key, or its keys are too old to tell.
    pub fn check_key(&self, key: &Key) -> Result<(), Rejection> {
        let is_published = self.state.borrow().usable().map(|it| it.keys.contains(key));
        match is_published {
            Some(true) => Ok(()),
            Some(false) => Err(unauthorized(
                format!("the issuer '{}' has withdrawn the key of the JWT", self.settings.name),
                "get a new token from the issuer",
            )),
            None => Err(self.unavailable("current keys")),
        }
    }

    /// Looks for something that the issuer publishes. If it is missing, asks for a fetch unless the
    /// last such one was just now, and waits briefly for any fetch that is under way.
    async fn find<T>(&self, pick: impl Fn(&Published) -> Option<T>) -> Result<T, Missing> {
        let pick = |state: &State| state.usable().and_then(&pick);
        let known = pick(&self.state.borrow());
        if let Some(found) = known {
            return Ok(found);
        }
        let has_asked = self.state.send_if_modified(|state| {
            let has_paused = state.asked_at.is_none_or(|at| at.elapsed() >= FETCH_PAUSE_MIN);
            let asks = has_paused && !state.is_fetching;
            if asks {
                (state.is_fetching, state.asked_at) = (true, Some(Instant::now()));
            }
            asks
        });
        let mut changes = self.state.subscribe();
        let is_over = |state: &State| !state.is_fetching || pick(state).is_some();
        let _ = timeout(FETCH_WAIT_MAX, async { changes.wait_for(is_over).await.is_ok() }).await;
        let state = self.state.borrow();
        let is_fresh = has_asked && !state.is_fetching && state.failure.is_none();
        pick(&state).ok_or(if is_fresh { Missing::Certainly } else { Missing::SoFar })
    }

    /// Leaves the details of a failure to the log, because anybody can cause this answer.
    fn unavailable(&self, what: &str) -> Rejection {
        let lacking =
            format!("this node does not have {what} of the issuer '{}'", self.settings.name);
        if self.state.borrow().failure.is_some() {
            return Rejection::new(
                Code::Overloaded,
                format!("{lacking}, and its last fetch has failed"),
            )
            .hint("try again later; the node's log has the cause");
        }
        Rejection::new(Code::Overloaded, format!("{lacking} yet"))
            .hint(format!("try again; it fetches them at most every {FETCH_PAUSE_MIN:?}"))
    }
}
