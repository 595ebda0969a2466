//! The inbound half of the peer protocol.
//!
//! Appends, votes and handovers are answered when they are done, and the connection is read
//! meanwhile. The other requests are answered one at a time.

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use thiserror::Error;

use crate::core::storage::events::record;
use crate::support::planted::{Bug, planted};
use crate::transport::{ByteStream, FrameError, FrameOut, Reader, Writer};
use crate::types::{PayloadKey, Rejection, limits};
use crate::wire::Hello;

use super::inbound_appends::Appends;
use super::link::{REQUEST, RESPONSE};
use super::parts::Assembler;
use super::rpc::{self, Request, Response, RpcError};
use crate::core::consensus::divergence::LeaderLog;
use crate::core::consensus::election::failure_detector::{
    LeaderDisconnect, vote_and_rank, voter_report,
};
use crate::core::consensus::raft::config::{RaftEntry, RaftRuntime, RaftVote, Types};
use crate::core::consensus::raft::entry::unpack;
use crate::core::consensus::replica::Replica;
use crate::core::consensus::snapshot::receive::SnapshotReceiver;

/// The most votes and handovers that one connection has in progress.
const ELECTION_REQUESTS_MAX: usize = 16;

/// Why an inbound peer connection was closed.
#[derive(Debug, Error)]
pub enum PeerError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Message(String),
    #[error("a frame of kind {0:#04x} is no peer request")]
    Kind(u8),
}

impl From<RpcError> for PeerError {
    fn from(error: RpcError) -> PeerError {
        PeerError::Message(error.to_string())
    }
}

/// Serves a peer until it disconnects or the replica stops. The caller has completed the handshake
/// and checked the cluster token; `hello` names the peer and its incarnation.
pub async fn serve_peer<E: RaftRuntime, S: ByteStream>(
    replica: Replica<E>,
    hello: &Hello,
    mut reader: Reader<S>,
    mut writer: Writer<S>,
) -> Result<(), PeerError> {
    let mut led = None;
    let mut receiver = SnapshotReceiver::new(&replica);
    let done = tokio::select! { biased;
        () = replica.stopped() => Ok(()),
        done = exchange_frames(&replica, &mut reader, &mut writer, (&mut led, &mut receiver)) => done,
    };
    receiver.close().await;
    if let Some(vote) = led {
        replica.detector().lost(LeaderDisconnect { vote, incarnation: Some(hello.incarnation) });
    }
    done
}

async fn exchange_frames<E: RaftRuntime, S: ByteStream>(
    replica: &Replica<E>,
    reader: &mut Reader<S>,
    writer: &mut Writer<S>,
    (led, receiver): (&mut Option<RaftVote>, &mut SnapshotReceiver<'_, E>),
) -> Result<(), PeerError> {
    reader.set_frame_bytes_max(limits::PEER_FRAME_BYTES_MAX);
    writer.set_frame_bytes_max(limits::PEER_FRAME_BYTES_MAX);
    let mut parts = Assembler::default();
    let mut appends = Appends::new(replica);
    let mut has_diverged = false;
    let mut elections = FuturesUnordered::<BoxFuture<(u64, Response)>>::new();
    loop {
        writer.flush().await?;
        let has_room = appends.has_room() && elections.len() < ELECTION_REQUESTS_MAX;
        let frame = tokio::select! { biased;
            answers = appends.next() => {
                answers.iter().try_for_each(|(id, answer)| feed(writer, *id, answer, Bytes::new()))?;
                continue;
            }
            Some((id, answer)) = elections.next() => {
                feed(writer, id, &answer, Bytes::new())?;
                continue;
            }
            frame = reader.read(), if has_room => frame?,
        };
        let Some(frame) = frame else { return Ok(()) };
        if frame.kind != REQUEST {
            return Err(PeerError::Kind(frame.kind));
        }
        let (id, mut request, mut bulk) = rpc::decode(frame.body)?;
        replica.stall_state().received(bulk.len());
        if let Request::Part(head) = request {
            match parts.add(head, &bulk) {
                Ok(Some(whole)) => (_, request, bulk) = rpc::decode(whole)?,
                unfinished => {
                    let response = unfinished.map_or_else(Response::Failed, |_| Response::Stored);
                    feed(writer, id, &response, Bytes::new())?;
                    continue;
                }
            }
        }
        let with_id = move |response| (id, response);
        match request {
            Request::Append(head) => {
                if Some(head.vote) > *led {
                    *led = Some(head.vote);
                }
                if let Some(response) = appends.take(id, &head, bodies(&head.entries, bulk)?) {
                    feed(writer, id, &response, Bytes::new())?;
                }
            }
            Request::Candidate { node, keys } => {
                has_diverged = replica.is_diverged_candidate(node, &keys);
                feed(writer, id, &Response::Stored, Bytes::new())?;
            }
            Request::Vote { .. } if has_diverged => {
                feed(writer, id, &replica.voted(false), Bytes::new())?;
            }
            Request::Vote { pre: false, vote, last, leadership_transfer } => {
                let answer = replica.answer_vote(VoteRequest::new(vote, last), leadership_transfer);
                elections.push(answer.map(with_id).boxed());
            }
            Request::Transfer { from, to, last } => {
                let request = TransferLeaderRequest::new(from, to, last);
                elections.push(answer_transfer(replica, request).map(with_id).boxed());
            }
            request => {
                let (response, bulk) = answer(replica, request, bulk, receiver).await;
                feed(writer, id, &response, bulk)?;
            }
        }
    }
}

fn feed<S: ByteStream>(
    writer: &mut Writer<S>,
    id: u64,
    response: &Response,
    bulk: Bytes,
) -> Result<(), PeerError> {
    Ok(writer.feed(FrameOut::new(RESPONSE, vec![rpc::encode(id, response)?, bulk]))?)
}

/// Takes over as soon as this node has the leader's last entry. A late handover is dropped, because
/// the others have begun to elect by then.
async fn answer_transfer<E: RaftRuntime>(
    replica: &Replica<E>,
    request: TransferLeaderRequest<Types<E>>,
) -> Response {
    replica.handover().asked(*request.from_leader());
    tokio::select! { biased;
        taken = replica.raft().handle_transfer_leader(request) => match taken {
            Ok(taken) => Response::Transferred(taken.map_err(|error| error.to_string())),
            Err(error) => Response::Failed(error.to_string()),
        },
        () = replica.env().sleep(replica.times().election(0)) => {
            Response::Transferred(Err("its log lacks the leader's last entries".into()))
        }
    }
}

async fn answer<E: RaftRuntime>(
    replica: &Replica<E>,
    request: Request,
    bulk: Bytes,
    receiver: &mut SnapshotReceiver<'_, E>,
) -> (Response, Bytes) {
    let raft = replica.raft();
    let failed = |error: String| Response::Failed(error);
    let response = match request {
        Request::Fetch { keys } => return answer_fetch(replica, keys).await,
        Request::Vote { pre: true, vote, last, .. } => replica.answer_poll(vote, last),
        Request::Append(_)
        | Request::Candidate { .. }
        | Request::Vote { .. }
        | Request::Transfer { .. } => failed("this request is answered out of order".to_string()),
        Request::Inquiry { vote, standing } => match vote_and_rank(raft, replica.me()).await {
            Some((following, mine)) => {
                replica.detector().suspect(vote);
                let (ours, theirs) = ((&following, &mine), (&vote, &standing));
                Response::Found(voter_report(replica.detector(), ours, theirs))
            }
            None => failed("consensus has stopped".to_string()),
        },
        Request::Part(_) => failed("a request in parts is itself a part".to_string()),
        Request::KeyEntries { vote, keys } => {
            let shown = LeaderLog { keys: &keys, ..LeaderLog::default() };
            replica.check_leader(&vote, shown).map_or_else(failed, |()| Response::Stored)
        }
        Request::LoadPage { channel, first } => match replica.load_page(channel, first).await {
            Ok(()) => Response::Stored,
            Err(why) => failed(Rejection::from(why).message),
        },
        Request::Room => Response::Room(replica.room()),
        Request::Unused => failed("this request is not part of the protocol".to_string()),
        Request::Memory => {
            Response::Memory(replica.memory_shortage(), replica.records_that_fit_here())
        }
        Request::KeyIndex => Response::KeyIndex { is_building: replica.keys().is_building() },
        Request::Time => Response::Time(replica.wall()),
        Request::Timings => Response::Timings(replica.timings()),
        Request::Offer { vote, meta, files } => {
            receiver.offered(vote, meta, files).await.unwrap_or_else(failed)
        }
        Request::Piece { file, offset, crc } => {
            receiver.piece(file, offset, crc, bulk).await.unwrap_or_else(failed)
        }
        Request::Events => receiver.events(bulk).await.unwrap_or_else(failed),
        Request::Pages => receiver.pages().await.unwrap_or_else(failed),
        Request::Install => receiver.install().await.unwrap_or_else(failed),
    };
    (response, Bytes::new())
}

fn bodies(heads: &[rpc::EntryHead], bulk: Bytes) -> Result<Vec<RaftEntry>, PeerError> {
    let entries = rpc::entries(heads, bulk)?.into_iter().map(unpack);
    entries.collect::<Result<_, _>>().map_err(|error| PeerError::Message(error.to_string()))
}

/// Serves the events that a peer needs for a repair, as far as this node has applied them.
async fn answer_fetch<E: RaftRuntime>(
    replica: &Replica<E>,
    mut keys: Vec<PayloadKey>,
) -> (Response, Bytes) {
    if keys.len() > limits::FETCH_KEYS_MAX {
        let asked = keys.len();
        let most = limits::FETCH_KEYS_MAX;
        return (Response::Failed(format!("{asked} events at once, at most {most}")), Bytes::new());
    }
    let applied = replica.read(crate::core::machine::Machine::applied);
    let is_behind = keys.iter().any(|key| key.index > applied);
    keys.retain(|key| key.index <= applied);
    let mut records = Vec::new();
    let mut to_read = keys.clone();
    if planted(Bug::RepairUnchecked) {
        to_read.iter_mut().for_each(|key| key.position += 1);
    }
    let read = replica.local_payloads(to_read).await;
    for (key, payload) in keys.iter().zip(read) {
        match payload {
            Ok(payload) => record::encode(*key, &payload, &mut records),
            // To skip it would say that this node lacks it.
            Err(error) if error.is_temporary() => {
                return (Response::Failed(error.to_string()), Bytes::new());
            }
            Err(_) => {}
        }
        if records.len() > limits::FETCH_BYTES_MAX {
            break;
        }
    }
    if is_behind && records.is_empty() {
        // An empty answer would say that it lacks them.
        return (Response::Failed("it has not applied these events yet".into()), Bytes::new());
    }
    (Response::Fetched, records.into())
}
