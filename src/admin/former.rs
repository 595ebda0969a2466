//! Former names of [`AdminContext`]'s methods, for programs that use them.

use super::AdminContext;
use crate::delivery::MachinePair;
use crate::transport::Net;
use crate::types::{Name, Rejection, Seq, TokenDigest};
use crate::wire::admin::{ClusterReport, DeadLetterDetail, DeadLetterList, Member};

#[doc(hidden)]
impl<N: Net> AdminContext<N> {
    pub fn look<T>(&self, read: impl FnOnce(MachinePair<'_>) -> T) -> T {
        self.read_state(read)
    }

    pub fn hear(&self, member: &Member) {
        self.note_addresses(member);
    }

    pub async fn hear_cluster(
        &self,
        report: ClusterReport,
        member: Option<TokenDigest>,
    ) -> Result<(), Rejection> {
        self.record_cluster_report(report, member).await
    }

    pub async fn letters(
        &self,
        name: &Name,
        from: Seq,
        limit: u32,
    ) -> Result<DeadLetterList, Rejection> {
        self.dead_letters(name, from, limit).await
    }

    pub async fn letter(&self, name: &Name, seq: Seq) -> Result<DeadLetterDetail, Rejection> {
        self.dead_letter(name, seq).await
    }
}
