//! Single connections to one node. Unlike the client library they neither reconnect nor hide an answer.

use std::time::Instant;

use aqueduct::unstable::client::{DialError, dial_admin};
use aqueduct::unstable::transport::{Reader, TcpNet, Writer, exchange};
use aqueduct::unstable::types::{
    Event, Name, Opener, ProxyId, Rejection, Route, SeqRanges, Start, limits,
};
use aqueduct::unstable::wire::admin::{AdminServiceClient, AdminServiceRequest};
use aqueduct::unstable::wire::{
    Attach, AttachTarget, Attached, ClientMessage, EventsBlockBuilder, FlowMode, Greeting, Hello,
    LaneOpened, LaneTarget, OpenLane, Ping, Publish, ServerMessage, Service, Settle,
};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::support::{Cluster, SOON};

pub fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// The client addresses of the leader and of a follower.
pub async fn leader_and_follower(cluster: &Cluster) -> [String; 2] {
    let leader = cluster.leader().await;
    [true, false].map(|leads| {
        let mut nodes = cluster.local.nodes.iter().map(|node| &node.ready);
        nodes.find(|node| (node.node_id == leader) == leads).expect("a node").client_addr.clone()
    })
}

fn hello(service: Service, token: &str) -> Hello {
    Hello { token: token.into(), ..Hello::new(service, "test") }
}

/// An admin connection.
pub struct Admin(AdminServiceClient);

impl Admin {
    pub async fn open(addr: &str, token: &str) -> Result<Admin, Rejection> {
        match dial_admin(&TcpNet, addr, &hello(Service::Admin, token), SOON).await {
            Ok((service, _)) => Ok(Admin(service)),
            Err(DialError::Refused { rejection, .. }) => Err(rejection),
            Err(error) => panic!("{error}"),
        }
    }

    /// Sends a request, and again while it is refused for the moment.
    pub async fn call(&self, operation: &str, arguments: &Value) -> Result<Value, Rejection> {
        let request: AdminServiceRequest = serde_json::from_value(json!({operation: arguments}))
            .unwrap_or_else(|error| panic!("the arguments of {operation}: {error}"));
        let deadline = Instant::now() + SOON;
        loop {
            let response = self.0.send(tarpc::context::current(), request.clone()).await;
            let response = response.unwrap_or_else(|error| panic!("{operation}: {error}"));
            match response.rejection() {
                Some(why) if why.code.retryable() => assert!(Instant::now() < deadline, "{why}"),
                Some(why) => return Err(why.clone()),
                None => return Ok(json!(response)[operation]["Ok"].take()),
            }
        }
    }
}

/// A connection on which frames are sent and read one by one.
pub struct Wire {
    reader: Reader<TcpStream>,
    writer: Writer<TcpStream>,
    /// The address that the node sees.
    pub from: String,
}

impl Wire {
    /// Opens a data connection.
    pub async fn open(addr: &str, token: &str) -> Result<Wire, Rejection> {
        Wire::to(Service::Data, addr, token).await
    }

    pub async fn to(service: Service, addr: &str, token: &str) -> Result<Wire, Rejection> {
        let stream = TcpStream::connect(addr).await.expect("connect");
        stream.set_nodelay(true).expect("set an option");
        let from = stream.local_addr().expect("an address").to_string();
        let hello = hello(service, token).encode().into();
        let answer = exchange(stream, hello, limits::FRAME_BYTES_MAX).await;
        let (frame, reader, writer) = answer.expect("an answer to the hello");
        Greeting::decode(frame.kind, frame.body).expect("a greeting").into_result()?;
        Ok(Wire { reader, writer, from })
    }

    pub async fn send(&mut self, message: impl Into<ClientMessage>) {
        self.writer.write([message.into().encode().into()]).await.expect("send a message");
    }

    /// The next message; `None` once the connection is closed.
    async fn next(&mut self) -> Option<ServerMessage> {
        let frame = tokio::time::timeout(SOON, self.reader.read()).await.expect("a message");
        let frame = frame.ok()??;
        Some(ServerMessage::decode(frame.kind, frame.body).expect("a valid message"))
    }

    /// Reads up to the first refusal, or the first message that `pick` takes.
    pub async fn until<T>(
        &mut self,
        pick: impl Fn(ServerMessage) -> Option<T>,
    ) -> Result<T, Rejection> {
        loop {
            let message = self.next().await.expect("the connection stays open");
            if let Some(refusal) = refusal(&message) {
                return Err(refusal);
            }
            if let Some(picked) = pick(message) {
                return Ok(picked);
            }
        }
    }

    /// All messages up to the answer to a ping.
    pub async fn drain(&mut self) -> Vec<ServerMessage> {
        self.send(Ping { nonce: 77 }).await;
        let mut messages = Vec::new();
        loop {
            match self.next().await.expect("the connection stays open") {
                ServerMessage::Pong(pong) if pong.nonce == 77 => return messages,
                message => messages.push(message),
            }
        }
    }

    /// Waits until the node closes the connection.
    pub async fn closed(&mut self) {
        let deadline = Instant::now() + SOON;
        while self.next().await.is_some() {
            assert!(Instant::now() < deadline, "the connection stays open");
        }
    }

    pub async fn lane(&mut self, open: OpenLane) -> Result<LaneOpened, Rejection> {
        self.send(open).await;
        self.until(|message| match message {
            ServerMessage::LaneOpened(opened) => Some(opened),
            _ => None,
        })
        .await
    }

    pub async fn attach(&mut self, attach: Attach) -> Result<Attached, Rejection> {
        self.send(attach).await;
        self.until(|message| match message {
            ServerMessage::Attached(attached) => Some(attached),
            _ => None,
        })
        .await
    }

    /// Sends a settlement, and returns the number of events that it settled.
    pub async fn settle(&mut self, settle: impl Into<ClientMessage>) -> Result<u64, Rejection> {
        self.send(settle).await;
        self.until(|message| match message {
            ServerMessage::SettleConfirmed(confirmed) => Some(confirmed.settled),
            _ => None,
        })
        .await
    }
}

fn refusal(message: &ServerMessage) -> Option<Rejection> {
    match message {
        ServerMessage::Failed(failed) => Some(failed.rejection.clone()),
        ServerMessage::Goodbye(goodbye) => Some(goodbye.reason.clone()),
        ServerMessage::PublishAck(ack) => ack.refused.clone(),
        ServerMessage::SettleConfirmed(confirmed) => confirmed.refused.clone(),
        ServerMessage::Transacted(answer) => answer.refused.clone(),
        ServerMessage::Closed(closed) => closed.reason.clone(),
        _ => None,
    }
}

/// The request for a lane, from a client that the cluster has not seen before.
pub fn open_lane(channel: &str, target: LaneTarget) -> OpenLane {
    let opener = Opener { client: fastrand::u64(..), attempt: 1 };
    OpenLane { request: 1, channel: name(channel), target, opener, admin: None }
}

/// The first event of a lane; with `bridged`, as a bridge of cluster 8 sends it.
pub fn publish(lane: &LaneOpened, bridged: bool) -> Publish {
    let route = bridged.then(|| Route::plain(&[8], 4, 1));
    let mut block = EventsBlockBuilder::new();
    block.push(&Event { route, ..Event::of_body("x") }.encode().expect("an event"));
    Publish::new(lane.lane, lane.epoch, 1, block.finish())
}

/// The request to pull from a durable proxy as consumer 1.
pub fn durable(channel: &str, proxy: &str) -> Attach {
    let (qos, types) = Default::default();
    let target =
        AttachTarget::Durable { name: name(proxy), start: Start::All, admin: None, qos, types };
    Attach { target, mode: FlowMode::Pull, ..subscriber(channel, 0) }
}

/// The request for a plain subscriber as consumer 1, with credit for so many events.
pub fn subscriber(channel: &str, credit_events: u32) -> Attach {
    let types = Default::default();
    Attach {
        request: 1,
        consumer: 1,
        channel: name(channel),
        target: AttachTarget::Volatile { start: Start::All, resume_after: None, types },
        mode: FlowMode::Push { credit_events, credit_bytes: 1 << 20 },
        client: fastrand::u64(..),
    }
}

/// The acknowledgement of event 1.
pub fn ack(proxy: ProxyId) -> Settle {
    let (mut acks, touches) = (SeqRanges::new(), SeqRanges::new());
    acks.insert(1);
    Settle { batch: 1, proxy, fencing: 0, acks, nacks: Vec::new(), terms: Vec::new(), touches }
}
