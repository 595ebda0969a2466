//! A small OIDC issuer on loopback, which signs any claims and can fail.
//!
//! `tests/cluster` includes this file too, so it uses nothing else of this crate.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow};
use base64::prelude::*;
use bytes::Bytes;
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

/// Nodes accept a brief token for at most this long, and for at least a second less.
pub const BRIEF: Duration = Duration::from_secs(2);
/// How long after its `exp` nodes accept a token.
const LEEWAY: Duration = Duration::from_secs(60);
const RENEW_EVERY: Duration = Duration::from_millis(100);
const AUDIENCE: &str = "aqueduct";

/// A way in which the issuer fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outage {
    /// It closes each connection at once. It keeps its port, so that no other program gets that.
    Down,
    /// It accepts connections and never answers.
    Hanging,
}

/// A key for ES256.
pub struct Key {
    id: String,
    pair: EcdsaKeyPair,
}

impl Key {
    pub fn generate(id: &str) -> Result<Key> {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let bytes = EcdsaKeyPair::generate_pkcs8(algorithm, &random).ok();
        let pair = bytes
            .and_then(|bytes| EcdsaKeyPair::from_pkcs8(algorithm, bytes.as_ref(), &random).ok());
        Ok(Key { id: id.into(), pair: pair.context("generate a key")? })
    }

    /// A JWT with these claims.
    pub fn sign(&self, claims: &Value) -> Result<String> {
        let text = signed_part(&json!({"alg": "ES256", "kid": self.id}), claims);
        let signature = self.pair.sign(&SystemRandom::new(), text.as_bytes());
        Ok(format!("{text}.{}", encode(signature.map_err(|_| anyhow!("cannot sign a token"))?)))
    }

    fn jwk(&self) -> Value {
        // The first byte names the encoding of the point.
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": encode(x), "y": encode(y)})
    }
}

/// The part of a JWT that its signature covers.
pub fn signed_part(header: &Value, claims: &Value) -> String {
    [header, claims].map(|part| encode(part.to_string())).join(".")
}

/// Base64 as JWTs use it.
pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// Serves discovery and one key until it is dropped.
pub struct Issuer {
    state: Arc<Mutex<State>>,
    server: JoinHandle<()>,
}

struct State {
    url: String,
    key: Key,
    outage: Option<Outage>,
    fetches: u64,
    unanswered: u64,
}

impl Issuer {
    /// Starts on a free port, with a key called `first`.
    pub async fn start() -> Result<Issuer> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("listen as an issuer")?;
        let (url, key) = (format!("http://{}", listener.local_addr()?), Key::generate("first")?);
        let state = State { url, key, outage: None, fetches: 0, unanswered: 0 };
        let state = Arc::new(Mutex::new(state));
        Ok(Issuer { server: tokio::spawn(serve(listener, state.clone())), state })
    }

    /// The text of an `oidc_file` that calls this issuer `corp`, and maps the group `staff` to `user`.
    pub fn settings(&self, user: &str) -> String {
        let url = &self.state.lock().url;
        format!(
            "[[issuer]]\nname = 'corp'\nurl = '{url}'\naudiences = ['{AUDIENCE}']\nname_claim = 'name'\n\
             rules = [{{ when = {{ groups = 'staff' }}, user = '{user}' }}]\n"
        )
    }

    /// The claims of a member of `staff`, which nodes accept for `lifetime`.
    pub fn claims(&self, lifetime: Duration) -> Value {
        let expiry = (UNIX_EPOCH.elapsed().unwrap_or_default() + lifetime).saturating_sub(LEEWAY);
        json!({
            "iss": self.state.lock().url, "aud": AUDIENCE, "exp": expiry.as_secs(),
            "sub": "employee-17", "name": "Ada", "groups": ["everybody", "staff"],
        })
    }

    /// A JWT with these claims, signed with the current key.
    pub fn sign(&self, claims: &Value) -> Result<String> {
        self.state.lock().key.sign(claims)
    }

    /// A valid token that lasts for [`BRIEF`].
    pub fn brief_token(&self) -> Result<String> {
        self.sign(&self.claims(BRIEF))
    }

    /// Keeps a new brief token in a file. It does so during an outage too, as a platform's agent would that has
    /// its own way to the issuer.
    pub async fn renew_file(&self, file: &Path) -> Result<Infallible> {
        let next = file.with_extension("next");
        loop {
            std::fs::write(&next, self.brief_token()?)?;
            std::fs::rename(&next, file)?;
            tokio::time::sleep(RENEW_EVERY).await;
        }
    }

    /// Withdraws the current key, and signs with this one.
    pub fn replace_key(&self, key: Key) {
        self.state.lock().key = key;
    }

    /// How often it has served its key.
    pub fn fetches(&self) -> u64 {
        self.state.lock().fetches
    }

    /// Begins an outage or, with `None`, ends it.
    pub fn set_outage(&self, outage: Option<Outage>) {
        let mut state = self.state.lock();
        (state.outage, state.unanswered) = (outage, 0);
    }

    /// The connections that have met the current outage.
    pub fn unanswered(&self) -> u64 {
        self.state.lock().unanswered
    }
}

impl Drop for Issuer {
    fn drop(&mut self) {
        self.server.abort();
    }
}

impl State {
    fn answer(&mut self, path: &str) -> Response<Full<Bytes>> {
        let (status, body) = match path {
            "/.well-known/openid-configuration" => (
                StatusCode::OK,
                json!({"issuer": self.url, "jwks_uri": format!("{}/keys", self.url)}),
            ),
            "/keys" => {
                self.fetches += 1;
                (StatusCode::OK, json!({"keys": [self.key.jwk()]}))
            }
            _ => (StatusCode::NOT_FOUND, json!({})),
        };
        let mut response = Response::new(Full::from(body.to_string()));
        *response.status_mut() = status;
        response
    }
}

async fn serve(listener: TcpListener, state: Arc<Mutex<State>>) {
    let (mut connections, mut hanging) = (JoinSet::new(), Vec::new());
    loop {
        let Ok((socket, _)) = listener.accept().await else { continue };
        let outage = state.lock().outage;
        if let Some(outage) = outage {
            state.lock().unanswered += 1;
            hanging.extend((outage == Outage::Hanging).then_some(socket));
            continue;
        }
        let state = state.clone();
        let service = service_fn(move |request: hyper::Request<_>| {
            std::future::ready(Ok::<_, Infallible>(state.lock().answer(request.uri().path())))
        });
        // A connection that stayed open would escape an outage.
        let mut builder = http1::Builder::new();
        connections
            .spawn(builder.keep_alive(false).serve_connection(TokioIo::new(socket), service));
        while connections.try_join_next().is_some() {}
    }
}
