//! Commits a transaction whose events expect versions of their keys.
//!
//! The leader looks up the past, and the machine checks that nothing has changed since. Of two writers that race,
//! the second meets the first one's record there, and its next lookup finds the conflict.

mod earlier;

use std::collections::BTreeSet;

use crate::core::delivery::{Cluster, Handle, SessionId};
use crate::core::machine::{
    EVENT_PREFIX_BYTES, Expectation, Machine, Publish, Transact, TransactionRefused,
    TransactionResult,
};
use crate::types::unstable::read_key;
use crate::types::{ChannelId, Code, EventBytes, OrderKey, QosKey, Rejection, Seq, advice};
use crate::wire::EventsBlock;

/// How often a transaction is proposed. Only a busy key with the same hash, or erasures, make it stale again.
const ROUNDS_MAX: usize = 5;

/// The version that one event of a transaction expects.
pub(super) struct Expected {
    /// The event's index in the transaction.
    index: usize,
    key: String,
    version: Seq,
}

impl Expected {
    /// Finds the keys of the events that `versions` names by their indexes.
    pub fn of(
        versions: &[(u32, Seq)],
        events: &[EventBytes],
    ) -> Result<Vec<Expected>, TransactionRefused> {
        if !versions.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(
                Rejection::new(Code::BadRequest, "the expected versions are not in order").into()
            );
        }
        let expected = |&(index, version): &(u32, Seq)| {
            let index = index as usize;
            let key = events.get(index).and_then(|event| read_key(event.as_bytes()));
            let key = key.filter(|key| !key.is_empty()).ok_or_else(|| {
                let why =
                    Rejection::new(Code::BadRequest, "an event that expects a version needs a key");
                TransactionRefused::of_event(
                    index,
                    why.hint("give it one, as `key` or `partitionkey`"),
                )
            })?;
            Ok(Expected { index, key: key.into(), version })
        };
        versions.iter().map(expected).collect()
    }

    /// Whether it names a replay of the key's last event. Whoever has got that replay has missed nothing.
    fn is_replay_of(&self, last: Seq, machine: &Machine, channel: ChannelId) -> bool {
        machine.channel(channel).and_then(|found| found.first_seq_of_replay(self.version))
            == Some(last)
    }

    /// The client tells it from other refusals by its code, and finds the version in `expected`.
    fn conflict(&self, found: Seq) -> TransactionRefused {
        let message = format!("the key has version {found}, and {} was expected", self.version);
        let why = Rejection::new(Code::OutOfSequence, message)
            .hint("read the key's events again, and decide anew; nothing was published");
        TransactionRefused::of_event(self.index, Rejection { expected: Some(found), ..why })
    }
}

/// [`check_hash`] for each event of a publish.
pub(super) fn check_hashes(block: &EventsBlock) -> Result<(), Rejection> {
    block.events().try_for_each(|event| check_hash(&event))
}

/// Refuses an event whose hash is not that of its key, which an index would never find.
pub(super) fn check_hash(event: &EventBytes) -> Result<(), Rejection> {
    let bytes = event.as_bytes();
    if read_key(bytes).map(|key| OrderKey::of(&key)).unwrap_or_default() == OrderKey::read(bytes) {
        return Ok(());
    }
    Err(Rejection::new(
        Code::BadRequest,
        "the event's digest of its key is wrong, and the channel has index_keys",
    )
    .hint("encode the CRC-32 of the header entry `key`; see docs/reference/protocol.md"))
}

/// `None` if the session or the tenure has ended.
pub(super) async fn commit(
    cluster: &impl Cluster,
    (delivery, session): (&Handle, SessionId),
    transact: Transact,
    expected: &[Expected],
) -> Option<TransactionResult> {
    if let Err(refused) = check_order(&transact, expected) {
        return Some(Err(refused));
    }
    for _ in 0..ROUNDS_MAX {
        let expectations = match confirmed_lookup(cluster, &transact, expected).await {
            Ok(expectations) => expectations,
            Err(conflict) if conflict.rejection.code == Code::OutOfSequence => {
                return Some(earlier::answer(cluster, &transact, expected, conflict).await);
            }
            Err(refused) => return Some(Err(refused)),
        };
        match delivery.transact_if(session, transact.clone(), expectations).await? {
            Err(refused) if refused.is_stale() => {}
            result => return Some(result),
        }
    }
    let message = "the channel has changed each time that the version of the key was looked up";
    Some(Err(Rejection::new(Code::Overloaded, message).hint("try again").into()))
}

/// Each publish of a transaction has one event.
fn event_of(publish: &Publish) -> &[u8] {
    &publish.events[EVENT_PREFIX_BYTES..]
}

/// Refuses an expectation that an earlier event of the same transaction makes false.
fn check_order(transact: &Transact, expected: &[Expected]) -> Result<(), TransactionRefused> {
    let mut keys = BTreeSet::new();
    for (index, publish) in transact.publishes.iter().enumerate() {
        let is_first = keys.insert((publish.channel, read_key(event_of(publish))));
        if !is_first && expected.binary_search_by_key(&index, |one| one.index).is_ok() {
            let message = "the event expects a version, but follows another event of its key in the transaction";
            let why = Rejection::new(Code::BadRequest, message)
                .hint("let only the first event of each key expect a version");
            return Err(TransactionRefused::of_event(index, why));
        }
    }
    Ok(())
}

/// A leader that was deposed may have an old version, so it reports a conflict only after a majority's confirmation.
async fn confirmed_lookup(
    cluster: &impl Cluster,
    transact: &Transact,
    expected: &[Expected],
) -> Result<Vec<Expectation>, TransactionRefused> {
    match look_up(cluster, transact, expected).await {
        Err(refused) if refused.rejection.code == Code::OutOfSequence => {
            cluster.confirm().await?;
            look_up(cluster, transact, expected).await
        }
        result => result,
    }
}

/// Returns no expectations for a repeat.
async fn look_up(
    cluster: &impl Cluster,
    transact: &Transact,
    expected: &[Expected],
) -> Result<Vec<Expectation>, TransactionRefused> {
    let begin = |machine: &Machine, one: &Expected| {
        let channel: ChannelId = transact.publishes[one.index].channel;
        let now = machine.channel(channel).map(|found| (found.next_seq(), found.erased()));
        let (since, erased) = now.unwrap_or_default();
        Expectation { channel, key: OrderKey::of(&one.key), version: one.version, since, erased }
    };
    // In one read, so that a first attempt is either known as a repeat, or lies beyond `since`.
    let mut expectations: Vec<_> = cluster.read(|machine| {
        let open = if machine.is_repeat(transact) { &[] } else { expected };
        open.iter().map(|one| begin(machine, one)).collect()
    });
    for (one, Expectation { channel, since, version, .. }) in expected.iter().zip(&mut expectations)
    {
        let refused = |why| TransactionRefused::of_event(one.index, why);
        let found = cluster.key_version(*channel, &one.key, *since).await.map_err(refused)?;
        cluster.read(|machine| check_history(machine, *channel)).map_err(refused)?;
        if found != one.version
            && !cluster.read(|machine| one.is_replay_of(found, machine, *channel))
        {
            // A finished job may have raised the version itself, and must not count as failed.
            cluster.read(|machine| machine.check_acks(transact))?;
            return Err(one.conflict(found));
        }
        *version = found;
    }
    Ok(expectations)
}

/// A key's version falls back when its events leave the history, so somebody must have chosen when they do.
fn check_history(machine: &Machine, id: ChannelId) -> Result<(), Rejection> {
    let Some(channel) = machine.channel(id).filter(|channel| !channel.has_chosen_history()) else {
        return Ok(());
    };
    let name = channel.name();
    let message = format!(
        "an expected version needs a retention, and channel '{name}' has only the default history, which forgets keys"
    );
    let command = match channel.qos().value(QosKey::HISTORY_EVENTS) {
        Some(_) => {
            advice!(qos_set, name, "retention=forever history_events=inherit history_bytes=inherit")
        }
        None => advice!(keep_forever, name),
    };
    Err(Rejection::new(Code::BadRequest, message)
        .hint(format!("run {command}, or set a shorter retention")))
}
