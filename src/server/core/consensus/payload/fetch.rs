//! Fetches payloads that are damaged on this node from the other members, for readers and for repairs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};

use super::lookup::PayloadError;
use crate::core::consensus::peer::link::Link;
use crate::core::consensus::peer::rpc::{Request, Response};
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::replica::Replica;
use crate::core::storage::events::record;
use crate::support::log::debug;
use crate::types::{Payload, PayloadKey, limits};

/// Tells whether a fetched payload is the one that is wanted.
pub(super) type Fits<'a> = dyn Fn(&(PayloadKey, Payload)) -> bool + Sync + 'a;

#[derive(Default)]
pub(super) struct Fetched {
    pub payloads: BTreeMap<PayloadKey, Payload>,
    /// Whether a member has not answered, and may have the others.
    is_in_doubt: bool,
}

/// Fetches ascending keys. All members are asked at once, because readers wait and one member may be down.
pub(super) async fn fetch<E: RaftRuntime>(
    links: Vec<Link<E>>,
    wanted: &[PayloadKey],
    fits: &Fits<'_>,
    wait: Duration,
) -> Fetched {
    let mut answers: FuturesUnordered<_> =
        links.into_iter().map(|link| fetch_from(link, wanted, wait)).collect();
    let mut all = Fetched::default();
    while all.payloads.len() < wanted.len()
        && let Some(fetched) = answers.next().await
    {
        let asked =
            fetched.payloads.into_iter().filter(|(key, _)| wanted.binary_search(key).is_ok());
        all.payloads.extend(asked.filter(fits));
        all.is_in_doubt |= fetched.is_in_doubt;
    }
    all
}

async fn fetch_from<E: RaftRuntime>(
    link: Link<E>,
    mut wanted: &[PayloadKey],
    wait: Duration,
) -> Fetched {
    let mut payloads = BTreeMap::new();
    while let Some(keys) = wanted.chunks(limits::FETCH_KEYS_MAX).next() {
        let mut records = match link
            .call(&Request::Fetch { keys: keys.to_vec() }, Vec::new(), wait)
            .await
        {
            Ok((Response::Fetched, records)) => records,
            other => {
                debug!(answer = ?other.map(|(response, _)| response), "a member has sent no events");
                return Fetched { payloads, is_in_doubt: true };
            }
        };
        let records = std::iter::from_fn(|| record::next(&mut records));
        payloads.extend(records.filter_map(|(key, bytes)| Some((key, record::decode(bytes)?))));
        // An answer is limited in size and may skip events: continue after its last key.
        let came = keys.iter().rposition(|key| payloads.contains_key(key));
        wanted = &wanted[came.map_or(keys.len(), |at| at + 1)..];
    }
    Fetched { payloads, is_in_doubt: false }
}

impl<E: RaftRuntime> Replica<E> {
    /// Reads payloads from memory or disk, in the order of the keys; ascending keys are fastest. Corrupt ones
    /// are fetched from the other members, each of whose answers may take [`limits::REPAIR_WAIT_MS`].
    pub async fn payloads(&self, keys: Vec<PayloadKey>) -> Vec<Result<Payload, PayloadError>> {
        self.read_or_fetch(keys, PayloadError::is_failed_read).await.0
    }

    /// Those of these payloads that no member has. `None` if that is not known.
    pub(crate) async fn lost_payloads(
        &self,
        keys: Vec<PayloadKey>,
    ) -> Option<BTreeSet<PayloadKey>> {
        let (found, is_in_doubt) = self.read_or_fetch(keys.clone(), |_| true).await;
        let mut lost = BTreeSet::new();
        for (key, read) in keys.into_iter().zip(found) {
            match read {
                Ok(_) => {}
                Err(error) if is_in_doubt || error.is_temporary() => {
                    return None;
                }
                Err(_) => drop(lost.insert(key)),
            }
        }
        Some(lost)
    }

    /// Also returns whether a member that was asked has not answered.
    async fn read_or_fetch(
        &self,
        keys: Vec<PayloadKey>,
        is_fetched: fn(&PayloadError) -> bool,
    ) -> (Vec<Result<Payload, PayloadError>>, bool) {
        let mut found = self.local_payloads(keys.clone()).await;
        let failed =
            keys.iter().zip(&found).filter(|(_, read)| read.as_ref().is_err_and(is_fetched));
        let wanted = Vec::from_iter(BTreeSet::from_iter(failed.map(|(key, _)| *key)));
        if wanted.is_empty() {
            return (found, false);
        }
        let others = self.members().into_iter().filter(|info| info.member.id != self.me());
        let links = others.map(|info| self.link_to(info.member)).collect();
        let wait = self.times().scale(Duration::from_millis(limits::REPAIR_WAIT_MS));
        let fetched = fetch(links, &wanted, &|_| true, wait).boxed().await;
        for (key, read) in keys.iter().zip(&mut found) {
            if let Some(payload) = fetched.payloads.get(key) {
                *read = Ok(payload.clone());
            }
        }
        (found, fetched.is_in_doubt)
    }
}
