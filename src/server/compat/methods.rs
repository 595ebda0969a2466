//! Methods of release 11c9717 that have another name or other types now.

use aqueduct_pure::compat::{Reply, World};

use super::view::View;
use crate::adapters::bridge;
use crate::core::access::{Client, Principal};
use crate::core::consensus::{ProposeError, RaftRuntime, Replica};
use crate::core::delivery::{Driver, Transient};
use crate::core::machine::{Command, Machine};
use crate::core::session::{Pending, Session};
use crate::operations::admin::{self, AdminContext, AdminHandler, Caller};
use crate::transport::Net;
use crate::types::{Name, Rejection, Seq, Tenure, Timestamp, TokenDigest};
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::{ClusterReport, DeadLetterDetail, DeadLetterList, Member};

impl<N: Net> AdminHandler<N> {
    pub fn new(admin: AdminContext<N>, caller: Caller) -> AdminHandler<N> {
        let (principal, token) = match caller {
            Caller::Client => (Principal::Root, None),
            Caller::Node | Caller::Member => (Principal::Node, None),
            // With a token, the principal is looked up for each request.
            Caller::Cluster(token) => (Principal::Root, Some(token)),
        };
        let (name, addr, adapter) = Default::default();
        let client = Client { principal, token, name, addr, adapter, via: None };
        AdminHandler::for_client(admin, caller, client, PROTOCOL_VERSION)
    }
}

impl<N: Net> AdminContext<N> {
    pub fn new(options: admin::Options<N>) -> AdminContext<N> {
        AdminContext::start(options, Default::default(), Default::default(), Default::default())
    }

    pub fn look<T>(&self, read: impl FnOnce(World<'_>) -> T) -> T {
        self.read_state(|pair| read(pair.into()))
    }

    pub async fn propose(&self, command: Command) -> Result<Reply, Rejection> {
        self.execute(command).await.map(Reply::from)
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
        self.dead_letters(&Principal::Root, name, from, limit).await
    }

    pub async fn letter(&self, name: &Name, seq: Seq) -> Result<DeadLetterDetail, Rejection> {
        self.dead_letter(&Principal::Root, name, seq).await
    }
}

impl bridge::Handle {
    pub fn look_again(&self) {
        self.notify_changed();
    }
}

impl Transient {
    pub fn see<T>(
        &self,
        facts: &Machine,
        tenure: impl FnOnce() -> (Option<Tenure>, Timestamp),
        read: impl FnOnce(World<'_>) -> T,
    ) -> T {
        self.read_pair(facts, tenure, |pair| read(pair.into()))
    }
}

pub type Done = Box<dyn FnOnce(Result<Reply, ProposeError>) + Send>;

impl<E: RaftRuntime> Replica<E> {
    pub async fn propose(&self, source: u64, command: Command) -> Result<Reply, ProposeError> {
        self.execute(source, command).await.map(Reply::from)
    }

    pub fn submit(&self, source: u64, command: Command, done: Done) {
        self.enqueue(source, command, Box::new(|outcome| done(outcome.map(Reply::from))));
    }
}

impl Driver {
    pub fn completed(&mut self, token: u64, outcome: Result<Reply, Rejection>, now: Timestamp) {
        self.on_outcome(token, outcome.map(Into::into), now);
    }
}

impl Session {
    pub fn on_reply(
        &mut self,
        pending: Pending,
        outcome: Result<Reply, Rejection>,
        view: &impl View,
    ) {
        self.on_outcome(pending, outcome.map(Into::into), view);
    }
}
