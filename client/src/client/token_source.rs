//! [`TokenSource`]: the file or function that gives a client its token for each connection.

use std::fmt;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::token_file;
use crate::runtime::Runtime;
use crate::types::{Code, Rejection};

/// The longest that a reconnection waits for a token before it tries the former one. That may still
/// be valid, and the client has only seconds to claim its leases.
const RECONNECT_WAIT: Duration = Duration::from_secs(1);
/// The pause between two calls of a function while no server admits the client.
const FETCH_PAUSE: Duration = Duration::from_secs(1);

/// A token, `None` if the former one is still current, or why there is none.
type Fetched = Result<Option<String>, String>;

enum Origin {
    File(PathBuf),
    /// Its argument says whether the cluster refuses the former token.
    Function(Box<dyn Fn(bool) -> BoxFuture<'static, Fetched> + Send + Sync>),
}

/// Where a client gets its token for each connection. Set by
/// [`Options::with_token_file`](super::Options::with_token_file) or
/// [`Options::with_token_source`](super::Options::with_token_source). Clones share the latest token.
#[derive(Clone)]
pub struct TokenSource {
    origin: Arc<Origin>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    token: Option<String>,
    /// Why the last fetch has failed.
    problem: Option<String>,
    /// Its sender is dropped when the latest fetch ends.
    fetch: Option<watch::Receiver<()>>,
    /// The wall time at which a fetch ended, if one has since the last admission.
    fetched_at: Option<Duration>,
    was_admitted: bool,
    is_refused: bool,
}

impl State {
    fn running_fetch(&self) -> Option<watch::Receiver<()>> {
        self.fetch.clone().filter(|fetch| fetch.has_changed().is_ok())
    }
}

impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenSource").finish_non_exhaustive()
    }
}

// The public methods are for the command line.
#[doc(hidden)]
impl TokenSource {
    /// The time limit of one fetch.
    pub const FETCH_MAX: Duration = Duration::from_secs(60);

    fn new(origin: Origin) -> TokenSource {
        TokenSource { origin: Arc::new(origin), state: Arc::default() }
    }

    /// Reads the file at `path`.
    pub fn file(path: impl Into<PathBuf>) -> TokenSource {
        TokenSource::new(Origin::File(path.into()))
    }

    /// Calls a program's function, and checks what that returns.
    pub(super) fn function<F, E>(source: impl Fn() -> F + Send + Sync + 'static) -> TokenSource
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display,
    {
        let check = |result: Result<String, E>| {
            let text = result.map_err(|error| format!("the token source has failed: {error}"))?;
            match token_file::parse(text.as_bytes()) {
                Ok(token) if token.is_empty() => Err("the token source's result is empty".into()),
                Ok(token) => Ok(Some(token)),
                Err(fault) => Err(format!("the token source's result {fault}")),
            }
        };
        TokenSource::caching(move |_| {
            let result = source();
            async move { check(result.await) }.boxed()
        })
    }

    /// Tells `source` whether the cluster refuses the former token. It returns `None` to keep that.
    pub fn caching(
        source: impl Fn(bool) -> BoxFuture<'static, Fetched> + Send + Sync + 'static,
    ) -> TokenSource {
        TokenSource::new(Origin::Function(Box::new(source)))
    }

    /// Sets the token that holds until a fetch succeeds.
    #[must_use]
    pub fn starting_with(self, token: String) -> TokenSource {
        self.state.lock().token = Some(token);
        self
    }

    /// The latest token; empty before the first.
    pub fn token(&self) -> String {
        self.state.lock().token.clone().unwrap_or_default()
    }

    /// The latest token of `source`, or `fixed` if there is no source.
    pub fn token_or(source: Option<&TokenSource>, fixed: &str) -> String {
        source.map_or_else(|| fixed.into(), TokenSource::token)
    }

    /// Fetches the token, and waits for it at most `within`. Fails only if there is no former token
    /// either. The fetch goes on if the call ends first, so a slow source is not begun again and again.
    pub async fn fetch(&self, env: &impl Runtime, within: Duration) -> Result<(), Rejection> {
        let mut fetch = self.start(env);
        let has_ended = tokio::select! { biased;
            _ = fetch.changed() => true,
            () = env.sleep(within) => false,
        };
        let state = self.state.lock();
        if state.token.is_some() {
            return Ok(());
        }
        let rejection = match has_ended {
            true => {
                let problem = state.problem.as_deref().unwrap_or("the token source gave no token");
                Rejection::new(Code::Unauthorized, problem)
            }
            false => Rejection::new(Code::NoLeader, "the token source gave no token in time"),
        };
        Err(rejection.hint("check the token's file or function"))
    }

    /// Like [`Self::fetch`], for an attempt to connect that has a former token. It waits only briefly,
    /// and does nothing during another fetch, or just after a call of a function.
    pub(super) async fn refresh(&self, env: &impl Runtime, within: Duration) {
        let is_due = {
            let state = self.state.lock();
            let is_recent =
                state.fetched_at.is_some_and(|at| env.wall().abs_diff(at) < FETCH_PAUSE);
            let is_file = matches!(*self.origin, Origin::File(_));
            (is_file || !is_recent) && state.running_fetch().is_none()
        };
        if is_due {
            // With a former token there is no error.
            let _ = self.fetch(env, within.min(RECONNECT_WAIT)).await;
        }
    }

    /// Starts a fetch, unless one is running. The result closes when that has ended.
    fn start(&self, env: &impl Runtime) -> watch::Receiver<()> {
        let mut state = self.state.lock();
        if let Some(fetch) = state.running_fetch() {
            return fetch;
        }
        let (running, fetch) = watch::channel(());
        state.fetch = Some(fetch.clone());
        drop(state);
        let (source, own_env) = (self.clone(), env.clone());
        env.spawn(async move {
            let fetched = tokio::select! { biased;
                fetched = source.ask(&own_env) => fetched,
                () = own_env.sleep(Self::FETCH_MAX) => {
                    Err(format!("the token source gave no token within {:?}", Self::FETCH_MAX))
                }
            };
            source.store(fetched, own_env.wall());
            drop(running);
        });
        fetch
    }

    async fn ask(&self, env: &impl Runtime) -> Fetched {
        match &*self.origin {
            Origin::File(path) => {
                let path = path.clone();
                env.blocking(move || token_file::read(&path)).await.transpose()
            }
            Origin::Function(function) => function(self.is_refused()).await,
        }
    }

    fn store(&self, fetched: Fetched, now: Duration) {
        let mut state = self.state.lock();
        state.fetched_at = Some(now);
        match fetched {
            Ok(None) => {}
            Ok(token) => (state.token, state.problem) = (token, None),
            Err(problem) => {
                if state.token.is_some() && state.problem.as_ref() != Some(&problem) {
                    tracing::warn!(?problem, "the former token stays in use");
                }
                state.problem = Some(problem);
            }
        }
    }

    /// Records that a server has accepted the token.
    pub fn note_admission(&self) {
        let mut state = self.state.lock();
        (state.was_admitted, state.is_refused, state.fetched_at) = (true, false, None);
    }

    /// Records that a server has refused the token, and returns whether that is new.
    pub fn note_refusal(&self) -> bool {
        !std::mem::replace(&mut self.state.lock().is_refused, true)
    }

    /// Whether a server has refused a token since one was last accepted.
    pub fn is_refused(&self) -> bool {
        self.state.lock().is_refused
    }

    /// Whether a server has ever accepted a token of this source.
    #[cfg(feature = "admin")]
    pub(super) fn was_admitted(&self) -> bool {
        self.state.lock().was_admitted
    }

    /// Adds to a server's refusal why the source has no newer token, if it has failed.
    pub(super) fn explain(&self, mut refusal: Rejection) -> Rejection {
        let state = self.state.lock();
        if let Some(problem) = state.problem.as_ref().filter(|_| state.was_admitted) {
            refusal.message = format!("{}; {problem}", refusal.message);
        }
        refusal
    }
}
