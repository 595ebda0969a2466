//! This transport against itself, and against tarpc's own, which knows no pages.

use futures::future::BoxFuture;
use futures::{SinkExt, future};
use serde_json::{Value, json};
use tarpc::context;
use tarpc::server::{BaseChannel, Channel, serve};
use tokio::io::{DuplexStream, duplex};
use tokio_serde::formats::Json;

use super::*;
use crate::types::{Event, Name, NodeId, Tenure};
use crate::wire::admin::server::{RequestHandler, serve_requests};
use crate::wire::admin::{
    AdminServiceClient, Answer, ClusterChange, ClusterEntry, ClusterList, Role,
};

fn clusters(text_bytes: usize) -> Answer<ClusterList> {
    let entry = ClusterEntry {
        name: Name::default_channel(),
        cluster_id: None,
        member: true,
        publish: Default::default(),
        consume: Default::default(),
        refused: 1,
        // Two bytes a character, so that pages may end inside one.
        last_refusal: Some("é".repeat(text_bytes / 2)),
        last_seen_ms: None,
        report: None,
    };
    Answer {
        answered_by: NodeId(1),
        role: Role::Leader,
        tenure: Tenure(1),
        applied: 1,
        linearizable: true,
        stale_ms: 0,
        value: ClusterList { clusters: vec![entry] },
    }
}

fn unpaged<In: for<'de> Deserialize<'de>, Out: Serialize>(
    stream: DuplexStream,
) -> tarpc::serde_transport::Transport<DuplexStream, In, Out, Json<In, Out>> {
    tarpc::serde_transport::new(tokio_util::codec::Framed::new(stream, frames()), Json::default())
}

/// Refuses `whoami`, and answers every other request with a list of about `bytes` bytes.
fn respond(request: AdminServiceRequest, bytes: usize) -> AdminServiceResponse {
    match request {
        AdminServiceRequest::Clusters {} => AdminServiceResponse::Clusters(Ok(clusters(bytes))),
        AdminServiceRequest::Whoami {} => {
            AdminServiceResponse::Whoami(Err(Rejection::new(Code::NotAllowed, "short")))
        }
        _ => AdminServiceResponse::ChangeClusters(Ok(clusters(bytes))),
    }
}

struct Lists(usize);

impl RequestHandler for Lists {
    fn handle(
        &self,
        _: context::Context,
        request: AdminServiceRequest,
    ) -> BoxFuture<'_, Result<AdminServiceResponse, Rejection>> {
        Box::pin(future::ok(respond(request, self.0)))
    }
}

fn paging_server(stream: DuplexStream, bytes: usize, room: &Room) -> BoxFuture<'static, ()> {
    serve_requests(Box::new(stream), Arc::new(Lists(bytes)), room.clone())
}

fn spawn_paging_server(stream: DuplexStream, bytes: usize) {
    tokio::spawn(paging_server(stream, bytes, &Room::new(limits::REQUESTS_BYTES_MIN)));
}

fn spawn_unpaged_server(stream: DuplexStream, bytes: usize) {
    let transport = unpaged::<ClientRequest, Reply>(stream);
    let answers = BaseChannel::with_defaults(transport)
        .execute(serve(move |_, request: AdminServiceRequest| future::ok(respond(request, bytes))));
    tokio::spawn(answers.for_each_concurrent(None, |answer| answer));
}

fn connect(client_pages: bool, server_pages: bool, bytes: usize) -> AdminServiceClient {
    let (near, far) = duplex(64 << 10);
    match server_pages {
        true => spawn_paging_server(far, bytes),
        false => spawn_unpaged_server(far, bytes),
    }
    match client_pages {
        true => AdminServiceClient::new(Default::default(), client_transport(near)).spawn(),
        false => AdminServiceClient::new(Default::default(), unpaged(near)).spawn(),
    }
}

fn patient() -> context::Context {
    let mut context = context::current();
    context.deadline = Instant::now() + Duration::from_secs(120);
    context
}

#[tokio::test]
async fn ends_with_and_without_pages_exchange_short_and_long_answers() {
    for (client_pages, server_pages) in [(true, true), (true, false), (false, true)] {
        for bytes in [10, 2 * limits::ADMIN_PAGE_BYTES] {
            let client = connect(client_pages, server_pages, bytes);
            let both = future::join(client.clusters(patient()), client.clusters(patient())).await;
            for answer in [both.0, both.1] {
                let is_whole = answer.unwrap() == Ok(clusters(bytes));
                assert!(is_whole, "client {client_pages}, server {server_pages}, {bytes} bytes");
            }
        }
    }
}

#[tokio::test]
async fn an_answer_larger_than_a_frame_arrives_in_pages() {
    let answer = connect(true, true, limits::ADMIN_BYTES_MAX).clusters(patient()).await;
    assert!(answer.unwrap() == Ok(clusters(limits::ADMIN_BYTES_MAX)));
}

#[tokio::test]
async fn a_client_without_pages_is_told_that_an_answer_is_too_large() {
    let client = connect(false, true, limits::ADMIN_BYTES_MAX);
    let listing = client.clusters(patient()).await.unwrap().map(drop).unwrap_err();
    assert_eq!(listing.code, Code::VersionMismatch);
    assert!(listing.message.contains("more than 32 MiB"), "{listing}");

    let change = ClusterChange::Reseed(Name::default_channel());
    let change = client.change_clusters(patient(), change).await.unwrap().map(drop).unwrap_err();
    assert_eq!(change.code, Code::TenureLost, "a change that was made is not refused");
}

#[tokio::test]
async fn a_deadline_of_any_length_is_served() {
    for secs in [99_999_999, u64::MAX] {
        let (near, far) = duplex(4096);
        spawn_paging_server(far, 10);
        let mut client = unpaged::<Value, Value>(near);
        let context = json!({
            "deadline": {"secs": secs, "nanos": 0},
            "trace_context": trace::Context::default(),
        });
        let request = json!({"context": context, "id": 7, "message": {"Clusters": {}}});
        client.send(json!({"Request": request})).await.unwrap();
        let reply = client.next().await.unwrap().unwrap();
        assert_eq!(reply["message"]["Ok"]["Clusters"]["Ok"]["answered_by"], 1, "{reply}");
    }
}

#[tokio::test]
async fn without_room_for_its_answer_a_read_is_refused_and_a_change_is_answered() {
    let (room, (near, far)) = (Room::new(1 << 20), duplex(4096));
    let mut others = room.enter();
    others.resize(1 << 20).unwrap();
    tokio::spawn(paging_server(far, 100_000, &room));
    let client = AdminServiceClient::new(Default::default(), client_transport(near)).spawn();
    let refusal = client.clusters(patient()).await.unwrap().map(drop).unwrap_err();
    assert_eq!(refusal.code, Code::Overloaded);
    let change = ClusterChange::Reseed(Name::default_channel());
    assert!(client.change_clusters(patient(), change).await.unwrap().is_ok());
    drop(others);
    assert!(client.clusters(patient()).await.unwrap().is_ok());
}

#[tokio::test]
async fn a_client_that_stops_inside_a_request_or_an_answer_loses_its_connection_and_its_room() {
    let context = json!({"trace_context": trace::Context::default()});
    let text = json!({"Request": {"context": context, "id": 7, "message": {"Clusters": {}}}});
    let text = text.to_string();
    let (short, never) = (Duration::from_millis(50), Duration::from_secs(3600));
    for (missing, pauses) in [(1, [short, never]), (0, [never, short])] {
        let (room, (mut near, far)) = (Room::new(1 << 20), duplex(4096));
        near.write_u32((text.len() + missing) as u32).await.unwrap();
        near.write_all(text.as_bytes()).await.unwrap();
        let transport = transport_with_pauses(far, room.clone(), pauses);
        let answers =
            BaseChannel::with_defaults(transport).execute(serve(async |_, received: Received| {
                let handle = |request| future::ready(respond(request, SHORT_BYTES_MAX / 2));
                Ok(received.answer(handle).await.unwrap())
            }));
        let (served, began) = (answers.for_each_concurrent(None, |answer| answer), Instant::now());
        timeout(Duration::from_secs(30), served).await.expect("the connection ends");
        assert!(began.elapsed() >= short);
        assert_eq!(room.enter().resize(1 << 20), Ok(()));
    }
}

/// Runs `test` while no blocking work can begin, until it drops its argument.
fn with_blocking_work_held(test: impl AsyncFnOnce(std::sync::mpsc::Sender<()>)) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().max_blocking_threads(1).build().unwrap();
    let (hold, released) = std::sync::mpsc::channel();
    runtime.spawn_blocking(move || released.recv());
    runtime.block_on(test(hold));
}

/// tarpc's own transport does no blocking work, so only the end that pages is held up.
fn probes_overtake_long_answers(client_pages: bool, server_pages: bool) {
    with_blocking_work_held(async |hold| {
        let client = connect(client_pages, server_pages, SHORT_BYTES_MAX);
        let long = future::join_all((0..3).map(|_| client.clusters(patient())));
        let probes = async {
            for _ in 0..2 * REPLIES_MAX {
                client
                    .whoami(context::current())
                    .await
                    .expect("the probe is answered")
                    .unwrap_err();
            }
            drop(hold);
        };
        for answer in future::join(long, probes).await.0 {
            assert!(answer.unwrap() == Ok(clusters(SHORT_BYTES_MAX)));
        }
    });
}

#[test]
fn probes_are_answered_while_long_answers_are_encoded() {
    probes_overtake_long_answers(false, true);
}

#[test]
fn probes_are_answered_while_long_answers_are_decoded() {
    probes_overtake_long_answers(true, false);
}

#[tokio::test]
async fn more_long_answers_than_a_connection_holds_all_arrive() {
    let client = connect(true, true, SHORT_BYTES_MAX);
    for answer in future::join_all((0..3 * REPLIES_MAX).map(|_| client.clusters(patient()))).await {
        assert!(answer.unwrap() == Ok(clusters(SHORT_BYTES_MAX)));
    }
}

#[test]
fn a_long_answer_arrives_although_the_connection_breaks_after_it() {
    with_blocking_work_held(async |hold| {
        let (near, far) = duplex(4 * SHORT_BYTES_MAX);
        let reply = json!({"request_id": 7, "message": {"Ok": {"Clusters": {"Ok": clusters(SHORT_BYTES_MAX)}}}});
        let mut node = FramedWrite::new(far, frames());
        node.send(Bytes::from(reply.to_string())).await.unwrap();
        node.send(Bytes::from_static(&[MORE, b'{'])).await.unwrap();
        drop(node);
        let mut client = Box::pin(client_transport(near));
        for _ in 0..10 {
            assert!(future::poll_immediate(client.next()).await.is_none());
        }
        drop(hold);
        assert_eq!(client.next().await.unwrap().unwrap().request_id, 7);
        assert!(client.next().await.unwrap().is_err());
    });
}

/// Otherwise the runtime's thread encodes a whole event, only to find that the answer is long.
#[test]
fn a_large_event_is_encoded_in_short_pieces() {
    struct ShortWrites;
    impl io::Write for ShortWrites {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            assert!(bytes.len() <= SHORT_BYTES_MAX, "a piece of {} bytes", bytes.len());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let event = Event::of_body(vec![7; 2 * SHORT_BYTES_MAX]).encode().unwrap();
    let mut json = serde_json::Serializer::new(ShortWrites);
    crate::wire::admin::events::encode(&event, &mut json).unwrap();
}
