//! Both sides, over a pipe in memory.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

use super::service::FramesRequest;
use super::*;
use crate::transport::Stream;

const SOON: Duration = Duration::from_secs(30);

/// The client's stream, the server's, and the server's task.
async fn pair(carrier_bytes: usize) -> (Stream, Stream, JoinHandle<()>) {
    let (here, there) = tokio::io::duplex(carrier_bytes);
    let (client, server) =
        tokio::join!(connect(Stream::local(here), "test"), accept(Stream::local(there)));
    let (server, served) = server.unwrap().unwrap();
    (client.unwrap(), server, tokio::spawn(served))
}

/// Writes `bytes` in pieces of random sizes.
async fn write_pieces(to: &mut (impl AsyncWriteExt + Unpin), mut bytes: &[u8], seed: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    while !bytes.is_empty() {
        let most = 1 << random.u32(..19);
        let (piece, rest) = bytes.split_at(random.usize(1..=most).min(bytes.len()));
        to.write_all(piece).await.unwrap();
        bytes = rest;
        if random.bool() {
            tokio::task::yield_now().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_arrive_whole_and_in_order_in_both_directions() {
    for (seed, carrier_bytes) in [(1, 1000), (2, 64 << 10), (3, 8 << 20)] {
        let mut bytes = vec![0; 4 << 20];
        fastrand::Rng::with_seed(seed).fill(&mut bytes);
        let (client, server, served) = pair(carrier_bytes).await;
        tokio::spawn(async move {
            let (mut from, mut to) = tokio::io::split(server);
            tokio::io::copy(&mut from, &mut to).await.unwrap();
        });
        let ((mut from, mut to), mut echo) = (tokio::io::split(client), Vec::new());
        let write = async {
            write_pieces(&mut to, &bytes, seed).await;
            to.shutdown().await.unwrap();
        };
        let all = async { tokio::join!(write, from.read_to_end(&mut echo), served) };
        let (_, read, served) = tokio::time::timeout(SOON, all).await.unwrap();
        assert!(read.is_ok() && served.is_ok() && echo == bytes, "seed {seed}");
    }
}

#[tokio::test]
async fn a_side_that_does_not_read_stops_the_other_and_a_drop_loses_nothing() {
    for client_writes in [true, false] {
        let (client, server, _served) = pair(64 << 20).await;
        let (mut writer, mut reader) =
            if client_writes { (client, server) } else { (server, client) };
        let (piece, mut written, mut stalls) = (vec![7; CALL_BYTES_MAX], 0, 0);
        // All tasks are on this thread, so each has had its turn after a yield.
        while stalls < 200 {
            match writer.write(&piece).now_or_never() {
                Some(bytes) => (written, stalls) = (written + bytes.unwrap(), 0),
                None => stalls += 1,
            }
            assert!(written <= 2 * CALLS_MAX * CALL_BYTES_MAX, "{client_writes}");
            tokio::task::yield_now().await;
        }
        drop(writer);
        assert_eq!(reader.read_to_end(&mut Vec::new()).await.unwrap(), written);
    }
}

#[tokio::test]
async fn a_caller_that_breaks_the_rules_is_dropped() {
    let call = |id: u64, request: FramesRequest| {
        let body = postcard::to_stdvec(&(id, request)).unwrap();
        [&(body.len() as u32).to_le_bytes()[..], &body].concat()
    };
    let receive = |id| call(id, FramesRequest::Receive {});
    let send = |bytes| call(0, FramesRequest::Send { frames: Bytes::from(vec![0; bytes]) });
    for (what, bytes) in [
        ("too long", send(2 * CALL_BYTES_MAX)),
        ("too many", (0..3 * CALLS_MAX as u64).flat_map(receive).collect()),
        ("out of order", [receive(2), receive(1)].concat()),
        ("no such method", vec![2, 0, 0, 0, 1, 9]),
    ] {
        let (mut here, there) = tokio::io::duplex(1 << 20);
        here.write_all(&[&PREFACE[..], &bytes].concat()).await.unwrap();
        let (mut stream, served) = accept(Stream::local(there)).await.unwrap().unwrap();
        tokio::time::timeout(SOON, served).await.expect(what);
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "{what}");
    }
}
