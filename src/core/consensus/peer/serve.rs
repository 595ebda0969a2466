//! The inbound half of the peer protocol.
//!
//! The requests of one connection are answered in order, one at a time. A peer uses several
//! connections to keep small requests from waiting behind large ones.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use thiserror::Error;

use crate::core::storage::events::record;
use crate::support::planted::{Bug, planted};
use crate::transport::{ByteStream, FrameError, FrameOut, Reader, Writer};
use crate::types::{PayloadKey, limits};
use crate::wire::Hello;

use super::link::{REQUEST, RESPONSE};
use super::parts::Assembler;
use super::rpc::{self, AppendHead, Appended, Request, Response, RpcError};
use crate::core::consensus::election::failure_detector::{
    LeaderDisconnect, vote_and_rank, voter_report,
};
use crate::core::consensus::election::log_regression::check_confirmed;
use crate::core::consensus::raft::config::{RaftEntry, RaftRuntime, RaftVote};
use crate::core::consensus::raft::entry::unpack;
use crate::core::consensus::replica::Replica;
use crate::core::consensus::snapshot::receive::SnapshotReceiver;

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
    if let Some(peer) = hello.node {
        replica.versions().note(peer, hello.version_max);
    }
    let mut led = None;
    let mut receiver = SnapshotReceiver::new(&replica);
    let done = exchange_frames(&replica, &mut reader, &mut writer, (&mut led, &mut receiver)).await;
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
    loop {
        let frame = tokio::select! { biased;
            () = replica.stopped() => return Ok(()),
            frame = reader.read() => frame?,
        };
        let Some(frame) = frame else { return Ok(()) };
        if frame.kind != REQUEST {
            return Err(PeerError::Kind(frame.kind));
        }
        let (id, mut request, mut bulk) = rpc::decode(frame.body)?;
        if let Request::Part(head) = request {
            match parts.add(head, &bulk) {
                Ok(Some(whole)) => (_, request, bulk) = rpc::decode(whole)?,
                unfinished => {
                    let response = unfinished.map_or_else(Response::Failed, |_| Response::Stored);
                    let head = rpc::encode(id, &response)?;
                    writer.write([FrameOut::new(RESPONSE, vec![head])]).await?;
                    continue;
                }
            }
        }
        if let Request::Append(head) = &request
            && Some(head.vote) > *led
        {
            *led = Some(head.vote);
        }
        let (response, bulk) = tokio::select! { biased;
            () = replica.stopped() => return Ok(()),
            response = answer(replica, request, bulk, receiver) => response?,
        };
        let head = rpc::encode(id, &response)?;
        writer.write([FrameOut::new(RESPONSE, vec![head, bulk])]).await?;
    }
}

async fn answer<E: RaftRuntime>(
    replica: &Replica<E>,
    request: Request,
    bulk: Bytes,
    receiver: &mut SnapshotReceiver<'_, E>,
) -> Result<(Response, Bytes), PeerError> {
    let raft = replica.raft();
    let failed = |error: String| Response::Failed(error);
    let response = match request {
        Request::Fetch { keys } => return Ok(answer_fetch(replica, keys).await),
        Request::Append(head) => {
            let AppendHead { vote, prev, commit, held, entries } = head;
            replica.detector().withdraw(&vote);
            let stopping = replica.clone();
            if let Err(reason) =
                check_confirmed(replica.log(), &vote, held, move || stopping.stop_now())
            {
                return Ok((failed(reason), Bytes::new()));
            }
            let rpc = AppendEntriesRequest {
                vote,
                prev_log_id: prev,
                entries: bodies(&entries, bulk)?,
                leader_commit: commit,
            };
            match raft.append_entries(rpc).await {
                Ok(response) => {
                    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
                        replica.note_contact(commit.map_or(0, |id| id.index));
                    }
                    Response::Appended(appended::<E>(response))
                }
                Err(error) => failed(error.to_string()),
            }
        }
        Request::Vote { pre, vote, last, leadership_transfer } => {
            let rpc = VoteRequest { leadership_transfer, ..VoteRequest::new(vote, last) };
            let voted = if pre { raft.pre_vote(rpc).await } else { raft.vote(rpc).await };
            match voted {
                Ok(response) => Response::Voted {
                    vote: response.vote,
                    last: response.last_log_id,
                    granted: response.vote_granted,
                },
                Err(error) => failed(error.to_string()),
            }
        }
        Request::Transfer { from, to, last } => {
            let request = TransferLeaderRequest::new(from, to, last);
            replica.handover().asked(from);
            match raft.handle_transfer_leader(request).await {
                Ok(taken) => Response::Transferred(taken.map_err(|error| error.to_string())),
                Err(error) => failed(error.to_string()),
            }
        }
        Request::Inquiry { vote, standing } => match vote_and_rank(raft, replica.me()).await {
            Some((following, mine)) => {
                replica.detector().suspect(vote);
                let (ours, theirs) = ((&following, &mine), (&vote, &standing));
                Response::Found(voter_report(replica.detector(), ours, theirs))
            }
            None => failed("consensus has stopped".to_string()),
        },
        Request::Part(_) => failed("a request in parts is itself a part".to_string()),
        Request::Room => Response::Room(replica.room()),
        Request::Time => Response::Time(replica.wall()),
        Request::Timings => Response::Timings(replica.timings()),
        Request::Offer { vote, meta, files } => {
            receiver.offered(vote, meta, files).await.unwrap_or_else(failed)
        }
        Request::Piece { file, offset, crc } => {
            receiver.piece(file, offset, crc, bulk).await.unwrap_or_else(failed)
        }
        Request::Events => receiver.events(bulk).await.unwrap_or_else(failed),
        Request::Install => receiver.install().await.unwrap_or_else(failed),
    };
    Ok((response, Bytes::new()))
}

fn bodies(heads: &[rpc::EntryHead], bulk: Bytes) -> Result<Vec<RaftEntry>, PeerError> {
    let entries = rpc::entries(heads, bulk)?.into_iter().map(unpack);
    entries.collect::<Result<_, _>>().map_err(|error| PeerError::Message(error.to_string()))
}

fn appended<E: RaftRuntime>(
    response: AppendEntriesResponse<crate::core::consensus::raft::config::Types<E>>,
) -> Appended {
    match response {
        AppendEntriesResponse::Success => Appended::Success,
        AppendEntriesResponse::PartialSuccess(upto) => Appended::Partial(upto),
        AppendEntriesResponse::Conflict => Appended::Conflict,
        AppendEntriesResponse::HigherVote(vote) => Appended::HigherVote(vote),
    }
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
    keys.retain(|key| key.index <= applied);
    let mut records = Vec::new();
    let mut to_read = keys.clone();
    if planted(Bug::RepairUnchecked) {
        to_read.iter_mut().for_each(|key| key.position += 1);
    }
    let read = replica.local_payloads(to_read).await;
    for (key, payload) in keys.iter().zip(read) {
        if let Ok(payload) = payload {
            record::encode(*key, &payload, &mut records);
        }
        if records.len() > limits::FETCH_BYTES_MAX {
            break;
        }
    }
    (Response::Fetched, records.into())
}
