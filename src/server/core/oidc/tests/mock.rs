//! An issuer on loopback, which can also answer wrongly.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, LOCATION};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub const DISCOVERY: &str = "/.well-known/openid-configuration";
pub const KEYS: &str = "/keys";
pub const TOKEN: &str = "/token";

pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// A key for ES256.
pub struct Signer {
    kid: &'static str,
    pair: EcdsaKeyPair,
}

impl Signer {
    pub fn new(kid: &'static str) -> Signer {
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let bytes = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        Signer { kid, pair: EcdsaKeyPair::from_pkcs8(algorithm, bytes.as_ref(), &random).unwrap() }
    }

    pub fn jwk(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.kid, "x": encode(x), "y": encode(y)})
    }

    pub fn sign(&self, claims: &Value) -> String {
        self.sign_as(&json!({"alg": "ES256", "kid": self.kid}), claims)
    }

    pub fn sign_as(&self, header: &Value, claims: &Value) -> String {
        let text = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        let signature = self.pair.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
        format!("{text}.{}", encode(signature))
    }
}

/// What the mock does with the requests for one path.
#[derive(Clone)]
pub enum Reply {
    Text(u16, String),
    /// To this path.
    Redirect(&'static str),
    Never,
}

impl From<Value> for Reply {
    fn from(json: Value) -> Reply {
        Reply::Text(200, json.to_string())
    }
}

#[derive(Clone)]
pub struct Received {
    pub path: String,
    pub authorization: Option<String>,
    pub body: String,
}

#[derive(Default)]
struct Shared {
    replies: Mutex<BTreeMap<&'static str, Reply>>,
    received: watch::Sender<Vec<Received>>,
}

/// Serves until it is dropped.
pub struct Mock {
    pub url: String,
    /// The key that it publishes at first.
    pub signer: Signer,
    shared: Arc<Shared>,
    _server: JoinSet<()>,
}

impl Mock {
    pub async fn start() -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (shared, mut server) = (Arc::new(Shared::default()), JoinSet::new());
        server.spawn(serve(listener, shared.clone()));
        let mock = Mock { url, signer: Signer::new("first"), shared, _server: server };
        mock.reply(DISCOVERY, mock.discovery());
        mock.publish(&[mock.signer.jwk()]);
        mock
    }

    pub fn discovery(&self) -> Value {
        let url = &self.url;
        json!({
            "issuer": url,
            "jwks_uri": format!("{url}{KEYS}"),
            "authorization_endpoint": format!("{url}/authorize?tenant=1"),
            "token_endpoint": format!("{url}{TOKEN}"),
        })
    }

    pub fn reply(&self, path: &'static str, reply: impl Into<Reply>) {
        self.shared.replies.lock().insert(path, reply.into());
    }

    pub fn publish(&self, keys: &[Value]) {
        self.reply(KEYS, json!({"keys": keys}));
    }

    pub fn requests(&self, path: &str) -> Vec<Received> {
        let all = self.shared.received.borrow();
        all.iter().filter(|request| request.path == path).cloned().collect()
    }

    pub async fn until_requested(&self, path: &str, count: usize) {
        let has_them =
            |all: &Vec<Received>| all.iter().filter(|it| it.path == path).count() >= count;
        self.shared.received.subscribe().wait_for(has_them).await.map(drop).unwrap();
    }
}

async fn serve(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let shared = shared.clone();
        let service = service_fn(move |request| answer(shared.clone(), request));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

async fn answer(
    shared: Arc<Shared>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let received = Received {
        path: head.uri.path().into(),
        authorization: head.headers.get(AUTHORIZATION).map(|it| it.to_str().unwrap().into()),
        body: String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap(),
    };
    let reply = shared.replies.lock().get(head.uri.path()).cloned();
    shared.received.send_modify(|all| all.push(received));
    let response = match reply.unwrap_or(Reply::Text(404, String::new())) {
        Reply::Text(status, text) => Response::builder().status(status).body(Full::from(text)),
        Reply::Redirect(to) => {
            Response::builder().status(302).header(LOCATION, to).body(Full::default())
        }
        Reply::Never => std::future::pending().await,
    };
    Ok(response.unwrap())
}
