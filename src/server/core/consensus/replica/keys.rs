//! Connects a replica to its index of keys.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;

use super::Replica;
use crate::core::consensus::member::MemberInfo;
use crate::core::consensus::peer::links::LinkKind;
use crate::core::consensus::peer::rpc::{Request, Response};
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::keys::{Keys, Source};
use crate::core::machine::{Machine, PageRecords};
use crate::support::env::Runtime;
use crate::types::{ChannelId, ClusterId, NodeId, Payload, PayloadKey, Rejection, Seq};

/// How long a handover waits for a voter to say whether its index is ready.
const ASK_VOTER_MAX: Duration = Duration::from_millis(250);

impl<E: RaftRuntime> Replica<E> {
    /// This node's index of keys.
    pub fn keys(&self) -> Keys<Replica<E>> {
        Keys::new(self.clone(), self.0.key_index.clone())
    }

    /// The other voters that say soon that they are building an index. They would refuse lookups as leaders.
    pub(in crate::core::consensus) async fn voters_building_keys(&self) -> BTreeSet<NodeId> {
        let mut voters = self.members();
        let has_index = self
            .read(|machine| machine.channels().any(|it| it.indexes_keys() || it.has_job_history()));
        voters.retain(|info| has_index && info.voter && info.member.id != self.me());
        let ask = |voter: MemberInfo| async move {
            let link = self.links().get(&voter.member, LinkKind::Heartbeat);
            let answer = link.call(&Request::KeyIndex, Vec::new(), ASK_VOTER_MAX).await;
            matches!(answer, Ok((Response::KeyIndex { is_building: true }, _)))
                .then_some(voter.member.id)
        };
        join_all(voters.into_iter().map(ask)).await.into_iter().flatten().collect()
    }
}

impl<E: RaftRuntime> Source for Replica<E> {
    fn env(&self) -> &impl Runtime {
        &self.0.env
    }

    fn cluster_id(&self) -> ClusterId {
        Replica::cluster_id(self)
    }

    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        Replica::read(self, read)
    }

    async fn read_page(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> Result<Option<PageRecords>, Rejection> {
        Ok(Replica::read_page(self, channel, seq).await?.map(|(_, records)| records))
    }

    fn cached_payload(&self, key: PayloadKey) -> Option<Payload> {
        Replica::cached_payload(self, key)
    }

    async fn payloads(&self, keys: Vec<PayloadKey>) -> Vec<Result<Payload, String>> {
        let loaded = Replica::payloads(self, keys).await;
        loaded.into_iter().map(|payload| payload.map_err(|error| error.to_string())).collect()
    }

    fn is_disk_short(&self) -> bool {
        self.shared().is_disk_short()
    }

    fn spare_bytes(&self) -> u64 {
        self.shared().spare_bytes.load(Ordering::Relaxed)
    }
}
