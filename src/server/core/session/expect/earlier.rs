//! Tells a conflict with another writer from one with the transaction's own earlier attempt.
//!
//! The machine forgets ids, and frees them. The history does neither: an event that was accepted at a version is
//! its key's next one.

use super::{Expected, event_of};
use crate::core::delivery::Cluster;
use crate::core::machine::{
    Channel, Transact, TransactionCommitted, TransactionRefused, TransactionResult,
};
use crate::types::unstable::{ContentHash, read_key};
use crate::types::{Code, DedupKey, Placement, Rejection, Seq};

/// The answer to a transaction that has met a `conflict`.
pub(super) async fn answer(
    cluster: &impl Cluster,
    transact: &Transact,
    expected: &[Expected],
    conflict: TransactionRefused,
) -> TransactionResult {
    let mut stored: Vec<Option<Seq>> = vec![None; transact.publishes.len()];
    for one in expected {
        let Some(seq) = own_event(cluster, transact, one).await? else { return Err(conflict) };
        stored[one.index] = Some(seq);
    }
    for index in 0..stored.len() {
        if stored[index].is_none() {
            stored[index] = companion(cluster, transact, &stored[..index]).await?;
        }
    }
    let accepted: Option<Vec<_>> =
        stored.iter().map(|seq| seq.map(|seq| Placement::new(seq, true))).collect();
    if let Some(accepted) = accepted.filter(|_| transact.acks.is_empty()) {
        return Ok(TransactionCommitted { accepted, repeated: false });
    }
    // After a conflict, the program would decide anew and so append its event twice.
    let index = expected.first().map_or(0, |one| one.index);
    let seq = stored[index].unwrap_or_default();
    let message = format!(
        "an earlier call has stored this event as {seq}, but the rest of the transaction is not recognized"
    );
    let why = Rejection::new(Code::BadRequest, message)
        .hint("do not publish the event again; this request has changed nothing");
    Err(TransactionRefused::of_event(index, why))
}

/// The key's event after the expected version, if it has the id and the content of the expecting one.
async fn own_event(
    cluster: &impl Cluster,
    transact: &Transact,
    one: &Expected,
) -> Result<Option<Seq>, Rejection> {
    let publish = &transact.publishes[one.index];
    let event = event_of(publish);
    let Some(id) = DedupKey::read(event) else { return Ok(None) };
    let end = cluster.read(|machine| machine.channel(publish.channel).map_or(0, Channel::next_seq));
    let range = one.version.saturating_add(1)..end;
    let next = cluster.first_of_key(publish.channel, &one.key, range).await?;
    let is_own = |stored: &[u8]| {
        DedupKey::read(stored) == Some(id) && ContentHash::of(stored) == ContentHash::of(event)
    };
    Ok(next.filter(|(_, stored)| is_own(stored.as_bytes())).map(|(seq, _)| seq))
}

/// Finds the event that follows those `before` it, and expects no version: by its id, or else directly behind the
/// transaction's previous event in its channel.
async fn companion(
    cluster: &impl Cluster,
    transact: &Transact,
    before: &[Option<Seq>],
) -> Result<Option<Seq>, Rejection> {
    let publish = &transact.publishes[before.len()];
    let event = event_of(publish);
    if let Some(seq) = cluster.read(|machine| machine.original_of(publish.channel, event)) {
        return Ok(Some(seq));
    }
    let previous = (before.iter().zip(&transact.publishes))
        .rfind(|(_, earlier)| earlier.channel == publish.channel)
        .and_then(|(seq, _)| *seq);
    let (Some(previous), Some(key)) = (previous, read_key(event)) else { return Ok(None) };
    let end = cluster.read(|machine| machine.channel(publish.channel).map_or(0, Channel::next_seq));
    let range = previous + 1..end.min(previous + 2);
    let next = cluster.first_of_key(publish.channel, &key, range).await?;
    let is_own = |stored: &[u8]| ContentHash::of(stored) == ContentHash::of(event);
    Ok(next.filter(|(_, stored)| is_own(stored.as_bytes())).map(|(seq, _)| seq))
}
