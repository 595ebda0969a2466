//! One request in execution, and the steps that its handlers share.

use tarpc::context::Context;

use super::context::AdminContext;
use crate::core::access::Principal;
use crate::types::{Identity, Rejection};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, Answer, BackupBegun,
    CallerReport, Members,
};
use aqueduct_client::unstable::{RequestHandler, mismatched_response};

type Answered<T> = Result<Answer<T>, Rejection>;

/// An authorized request on the node that executes it, which is the leader if the request needs one.
pub(super) struct Call<'a> {
    pub admin: &'a AdminContext,
    pub principal: &'a Principal,
    /// Who the caller is, if it has presented a JWT.
    pub identity: Option<&'a Identity>,
    pub context: Context,
    /// Whether another member has forwarded the request.
    pub is_forwarded: bool,
    /// Takes further requests in the name of the same caller.
    pub handler: &'a dyn RequestHandler,
}

impl Call<'_> {
    /// Confirms leadership with a majority, then runs `read`, which makes it linearizable.
    pub async fn read<T>(&self, read: impl Future<Output = Result<T, Rejection>>) -> Answered<T> {
        self.read_unless(false, read).await
    }

    /// Like [`Self::read`], but a `stale` answer is not confirmed.
    pub async fn read_unless<T>(
        &self,
        stale: bool,
        read: impl Future<Output = Result<T, Rejection>>,
    ) -> Answered<T> {
        let index = if stale { None } else { Some(self.admin.linearize().await?) };
        Ok(self.admin.answer(index, read.await?))
    }

    /// Wraps the result of a change that this node has just committed, and is thus linearizable.
    pub fn changed<T>(&self, result: Result<T, Rejection>) -> Answered<T> {
        let value = result?;
        Ok(self.admin.answer(Some(self.admin.replica().status().applied), value))
    }

    pub fn whoami(&self) -> CallerReport {
        let principal = self.principal;
        let (name, kind) = (principal.name().to_string(), principal.kind().into());
        let mut report = CallerReport::new(name, kind, principal.rights());
        report.identity = self.identity.cloned();
        report
    }

    /// Has the leader remove this node, then lets the node stop.
    pub async fn leave(&self) -> Answered<Members> {
        let request = Request::Remove { node: self.admin.me() };
        let Response::Remove(removed) = self.handler.handle(self.context, request).await? else {
            return Err(mismatched_response());
        };
        removed.inspect(|_| self.admin.has_left())
    }

    pub async fn begin_backup(&self) -> Answered<BackupBegun> {
        // Any linearizable read returns an index that covers everything acknowledged so far.
        let Response::Cluster(read) =
            self.handler.handle(self.context, Request::Cluster {}).await?
        else {
            return Err(mismatched_response());
        };
        let index = read?.applied;
        let backup = self.admin.backup_begin(index)?;
        Ok(self.admin.answer(Some(index), BackupBegun { backup, index }))
    }
}
