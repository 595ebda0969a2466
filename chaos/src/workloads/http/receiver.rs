//! The endpoint of a durable consumer's webhook, on loopback.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::nodes::{Message, Nodes};
use super::{Actor, Delivery, proxy_path};
use crate::history::{Outcome, Verdict, What};
use crate::workloads::ConsumerSpec;
use crate::workloads::actor::LoadPhase;

const SECRET: &str = "whsec_dGhlIHNlY3JldCBvZiBhIGNoYW9zIHNjZW5hcmlv";

/// A server that answers 204, or 500 as often as its behaviour nacks.
pub struct Receiver {
    actor: Mutex<Actor>,
    spec: ConsumerSpec,
    listener: TcpListener,
}

impl Receiver {
    /// Listens on a free port, and makes that the webhook of the consumer.
    pub async fn start(actor: Actor, spec: ConsumerSpec, mut nodes: Nodes) -> Result<Receiver> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("listen for a webhook")?;
        let url = format!("http://{}/", listener.local_addr()?);
        let path = format!("{}/webhook", proxy_path(&spec));
        let message = Message::json(Method::PUT, path, &json!({ "url": url, "secret": SECRET }));
        if let Outcome::Fail(why) | Outcome::Unknown(why) = nodes.send(&message).await {
            bail!("define the webhook of '{}': {why}", spec.name);
        }
        actor.record(What::Attached { consumer: spec.name.clone() });
        Ok(Receiver { actor: Mutex::new(actor), spec, listener })
    }

    /// Serves until the load stops.
    pub async fn run(self) {
        let stop = self.actor.lock().until(LoadPhase::Stop);
        tokio::select! {
            biased;
            () = stop => {}
            () = Arc::new(self).serve() => {}
        }
    }

    async fn serve(self: Arc<Self>) {
        let mut connections = JoinSet::new();
        loop {
            let Ok((socket, _)) = self.listener.accept().await else { continue };
            let receiver = self.clone();
            let service = service_fn(move |request| receiver.clone().answer(request));
            connections
                .spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            while connections.try_join_next().is_some() {}
        }
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Empty<Bytes>>> {
        let (head, body) = request.into_parts();
        let delivery = read(&head.headers, &body.collect().await?.to_bytes())?;
        let work = {
            let mut actor = self.actor.lock();
            delivery.record(&actor, &self.spec, 0);
            actor.note("webhook_calls", "");
            self.spec.behaviour.work.draw_ms(&mut actor.rng)
        };
        tokio::time::sleep(work).await;
        let mut actor = self.actor.lock();
        let fails = !actor.reached(LoadPhase::Drain) && actor.rng.f64() < self.spec.behaviour.nack;
        let (verdict, status) = match fails {
            true => (Verdict::Nack, StatusCode::INTERNAL_SERVER_ERROR),
            false => (Verdict::Ack, StatusCode::NO_CONTENT),
        };
        let consumer = self.spec.name.clone();
        actor.record(What::Settle { consumer, seqs: vec![delivery.seq], verdict });
        Ok(Response::builder().status(status).body(Empty::new())?)
    }
}

fn read(headers: &HeaderMap, body: &[u8]) -> Result<Delivery> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    Ok(Delivery {
        seq: text("aqueduct-seq").parse()?,
        delivery: text("aqueduct-delivery").parse()?,
        maybe_redelivered: text("aqueduct-maybe-redelivered") == "true",
        event: serde_json::from_slice(body)?,
    })
}
