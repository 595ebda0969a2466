use crate::support::env::TokioRuntime;
use crate::transport::{FrameOut, Listener, MemListener, MemNet, MemStream, split};
use crate::types::{ClusterId, NodeId, limits};
use crate::wire::{Greeting, Hello, PROTOCOL_VERSION, Service, Welcome};

use super::super::addresses::Addresses;
use super::super::dial::PeerIdentity;
use super::super::parts::Assembler;
use super::super::rpc::{AppendHead, PartHead};
use super::*;
use crate::core::consensus::raft::config::Timing;
use crate::core::consensus::raft::entry::vote;

const CLUSTER: ClusterId = ClusterId(5);
const PATIENT: Duration = Duration::from_secs(20);

struct Peer {
    net: MemNet,
    listener: MemListener,
    link: Link<TokioRuntime>,
    /// Shares its [`PeerRun`] with the first.
    other: Link<TokioRuntime>,
}

async fn peer() -> Peer {
    let net = MemNet::new("me");
    let listener = net.host("peer").listen("peer:1").await.unwrap();
    let target = Member { id: NodeId(2), peer_addr: "peer:1".into(), ..Member::default() };
    let identity =
        PeerIdentity { node: NodeId(1), cluster: CLUSTER, token: "secret".into(), incarnation: 3 };
    let env = TokioRuntime::new();
    let dialer = Dialer {
        identity,
        addresses: Addresses::default(),
        version_max: crate::wire::PROTOCOL_VERSION,
        timeouts: Timeouts::new(Timing::default(), env.clone()),
        net: net.clone(),
    };
    let peer_run = PeerRun::new();
    let link = || Link::sharing(peer_run.clone(), target.clone(), dialer.clone(), env.clone());
    Peer { net, listener, link: link(), other: link() }
}

impl Peer {
    /// Accepts the next connection and answers its hello as `node`.
    async fn accept(&mut self, node: u64) -> (Reader<MemStream>, Writer<MemStream>) {
        self.accept_as(node, 1).await
    }

    /// The same, with this incarnation.
    async fn accept_as(
        &mut self,
        node: u64,
        incarnation: u64,
    ) -> (Reader<MemStream>, Writer<MemStream>) {
        let (stream, _) = self.listener.accept().await.unwrap();
        let (mut reader, mut writer) = split(stream, limits::PEER_FRAME_BYTES_MAX);
        let frame = reader.read().await.unwrap().unwrap();
        let hello = Hello::decode(frame.kind, frame.body).unwrap();
        assert_eq!((hello.service, hello.node), (Service::Peer, Some(NodeId(1))));
        assert_eq!((hello.token.as_str(), hello.incarnation), ("secret", 3));
        let welcome = Greeting::Welcome(Welcome {
            version: PROTOCOL_VERSION,
            cluster: CLUSTER,
            node: NodeId(node),
            incarnation,
            leader: false,
            event_bytes_max: 0,
            lane_in_flight_max: 0,
            newest: 1,
        });
        writer.write([welcome.encode().into()]).await.unwrap();
        (reader, writer)
    }

    fn ask(&self, ttl: Duration) -> impl Future<Output = Answer> + use<> {
        let link = self.link.clone();
        async move { link.call(&Request::Install, vec![Bytes::from_static(b"bulk")], ttl).await }
    }
}

/// The id of the next request, passing over the empty parts that measure the link.
async fn next_request(reader: &mut Reader<MemStream>) -> u64 {
    loop {
        let frame = reader.read().await.unwrap().unwrap();
        let (id, request, bulk) = rpc::decode::<Request>(frame.body).unwrap();
        if request != Request::Part(PartHead::EMPTY) {
            assert_eq!((frame.kind, request, &bulk[..]), (REQUEST, Request::Install, &b"bulk"[..]));
            return id;
        }
    }
}

async fn respond(writer: &mut Writer<MemStream>, id: u64, term: u64) {
    let response = Response::Installed { vote: vote(term, NodeId(2), true) };
    let head = rpc::encode(id, &response).unwrap();
    writer.write([FrameOut::new(RESPONSE, vec![head])]).await.unwrap();
}

fn term(answer: Answer) -> u64 {
    match answer.unwrap().0 {
        Response::Installed { vote } => vote.leader_id.term,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn answers_find_their_requests_in_any_order() {
    let mut peer = peer().await;
    let first = tokio::spawn(peer.ask(PATIENT));
    let (mut reader, mut writer) = peer.accept(2).await;
    let one = next_request(&mut reader).await;
    let second = tokio::spawn(peer.ask(PATIENT));
    let two = next_request(&mut reader).await;
    respond(&mut writer, two, 2).await;
    respond(&mut writer, one, 1).await;
    respond(&mut writer, 999, 9).await;
    assert_eq!((term(first.await.unwrap()), term(second.await.unwrap())), (1, 2));
}

#[tokio::test]
async fn a_reset_fails_what_waits_and_the_next_request_dials_again() {
    let mut peer = peer().await;
    let lost = tokio::spawn(peer.ask(PATIENT));
    let (mut reader, writer) = peer.accept(2).await;
    next_request(&mut reader).await;
    drop((reader, writer));
    assert!(matches!(lost.await.unwrap(), Err(CallError::Unreachable(_))));
    let found = tokio::spawn(peer.ask(PATIENT));
    let (mut reader, mut writer) = peer.accept(2).await;
    let id = next_request(&mut reader).await;
    respond(&mut writer, id, 4).await;
    assert_eq!(term(found.await.unwrap()), 4);
}

#[tokio::test]
async fn an_answer_shows_contact_only_on_its_own_connection_while_that_is_open() {
    let mut peer = peer().await;
    let answered = tokio::spawn(peer.ask(PATIENT));
    let (mut reader, mut writer) = peer.accept(2).await;
    let id = next_request(&mut reader).await;
    respond(&mut writer, id, 1).await;
    answered.await.unwrap().unwrap();
    assert!(peer.link.is_in_contact(PATIENT));
    assert!(!peer.other.is_in_contact(PATIENT));
    let lost = tokio::spawn(peer.ask(PATIENT));
    next_request(&mut reader).await;
    drop((reader, writer));
    lost.await.unwrap().unwrap_err();
    assert!(!peer.link.is_in_contact(PATIENT));
}

#[tokio::test]
async fn a_silent_connection_is_given_up() {
    let mut peer = peer().await;
    let first = tokio::spawn(peer.ask(SILENCE_MAX + Duration::from_millis(50)));
    let (mut reader, _writer) = peer.accept(2).await;
    next_request(&mut reader).await;
    peer.net.hold("me", "peer");
    assert!(matches!(first.await.unwrap(), Err(CallError::Timeout(_))));
    peer.net.heal("me", "peer");
    let again = tokio::spawn(peer.ask(PATIENT));
    let (mut reader, mut writer) = peer.accept(2).await;
    let id = next_request(&mut reader).await;
    respond(&mut writer, id, 6).await;
    assert_eq!(term(again.await.unwrap()), 6);
}

#[tokio::test]
async fn an_append_outlasts_its_time_limit_only_while_the_peer_answers_on_another_link() {
    let mut peer = peer().await;
    let ttl = Duration::from_millis(500);
    let vote = vote(1, NodeId(1), true);
    let head = AppendHead { vote, prev: None, commit: None, held: None, entries: Vec::new() };
    let began = std::time::Instant::now();
    let append = tokio::spawn(peer.link.call(&Request::Append(head), Vec::new(), ttl));
    let _unanswered = peer.accept(2).await;
    let other = peer.other.clone();
    let ask = || other.call(&Request::Install, vec![Bytes::from_static(b"bulk")], PATIENT);
    let mut asked = ask();
    let (mut reader, mut writer) = peer.accept(2).await;
    while began.elapsed() < 3 * ttl {
        let id = next_request(&mut reader).await;
        respond(&mut writer, id, 1).await;
        asked.await.unwrap();
        asked = ask();
    }
    assert!(!append.is_finished());
    assert!(matches!(append.await.unwrap(), Err(CallError::Timeout(_))));
}

#[tokio::test]
async fn a_large_request_that_is_repeated_gets_ever_longer_up_to_what_the_slowest_way_takes() {
    let (mut peer, ms) = (peer().await, Duration::from_millis);
    let link = peer.link.clone();
    let waited = async |bytes, ttl| {
        let bulk = vec![Bytes::from(vec![0; bytes])];
        match link.call(&Request::Install, bulk, ttl).await {
            Err(CallError::Timeout(waited)) => waited,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(waited(1 << 20, ms(5)).await, ms(5));
    assert_eq!(waited(100, ms(5)).await, ms(5), "a small one does not");
    assert_eq!(waited(1 << 20, ms(5)).await, ms(10));
    assert_eq!(waited(1 << 20, ms(5)).await, ms(20));
    link.shared.lock().large_took = PATIENT;
    let (bytes, one_mbit) = (66_000, ms(66_000 * 8 / 1000));
    let (longest, _connection) = tokio::join!(waited(bytes, ms(5)), peer.accept(2));
    assert!((4 * one_mbit..5 * one_mbit).contains(&longest), "four may share it: {longest:?}");
}

#[tokio::test]
async fn a_large_request_goes_in_parts() {
    let mut peer = peer().await;
    let bulk: Bytes = (0..100_000u32).flat_map(u32::to_le_bytes).collect();
    let (link, sent) = (peer.link.clone(), vec![bulk.slice(..9), bulk.slice(9..)]);
    let asked = tokio::spawn(async move { link.call(&Request::Install, sent, PATIENT).await });
    let (mut reader, mut writer) = peer.accept(2).await;
    let (mut assembler, mut parts) = (Assembler::default(), 0);
    let (id, whole) = loop {
        let body = reader.read().await.unwrap().unwrap().body;
        let (id, request, part) = rpc::decode(body.clone()).unwrap();
        let Request::Part(head) = request else { break (id, body) };
        parts += 1;
        if let Some(whole) = assembler.add(head, &part).unwrap() {
            break (id, whole);
        }
        let stored = rpc::encode(id, &Response::Stored).unwrap();
        writer.write([FrameOut::new(RESPONSE, vec![stored])]).await.unwrap();
    };
    let (_, request, arrived) = rpc::decode::<Request>(whole).unwrap();
    assert!(request == Request::Install && arrived == bulk);
    assert!(parts > 1, "{parts}");
    respond(&mut writer, id, 7).await;
    assert_eq!(term(asked.await.unwrap()), 7);
}

#[tokio::test]
async fn a_connection_ends_when_another_link_sees_the_peer_restart() {
    let mut peer = peer().await;
    let lost = tokio::spawn(peer.ask(PATIENT));
    let (mut reader, _writer) = peer.accept_as(2, 1).await;
    next_request(&mut reader).await;
    let other = peer.other.clone();
    let asked = async move {
        other.call(&Request::Install, Vec::from([Bytes::from_static(b"bulk")]), PATIENT).await
    };
    let found = tokio::spawn(asked);
    let (mut reader, mut writer) = peer.accept_as(2, 2).await;
    let Err(CallError::Unreachable(reason)) = lost.await.unwrap() else { panic!("answered") };
    assert!(reason.contains("has restarted"), "{reason}");
    // The one that met it goes on.
    let id = next_request(&mut reader).await;
    respond(&mut writer, id, 4).await;
    assert_eq!(term(found.await.unwrap()), 4);
}

#[tokio::test]
async fn another_node_at_the_address_is_no_peer() {
    let mut peer = peer().await;
    let asked = tokio::spawn(peer.ask(PATIENT));
    let _connection = peer.accept(7).await;
    let Err(CallError::Unreachable(reason)) = asked.await.unwrap() else { panic!("answered") };
    assert!(reason.contains("is node 7"), "{reason}");
}

#[tokio::test]
async fn nobody_at_the_address_is_said_at_once() {
    let peer = peer().await;
    let link = peer.link.clone();
    drop(peer.listener);
    let answer = link.call(&Request::Install, Vec::new(), PATIENT).await;
    assert!(matches!(answer, Err(CallError::Unreachable(_))), "{answer:?}");
}
