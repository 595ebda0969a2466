//! openraft's conformance tests, over sled and over the in-memory twin.

use std::sync::Arc;

use openraft::testing::log::{StoreBuilder, Suite};

use crate::core::storage::{self, Opened, Owner, Storage, WriterMode};
use crate::support::env::TokioRuntime;
use crate::support::env::disk::MemDisk;
use crate::types::{ClusterId, NodeId};

use crate::core::consensus::payload::lookup::Payloads;
use crate::core::consensus::propose::clock::LogClock;
use crate::core::consensus::raft::config::Types;
use crate::core::consensus::raft::log_store::RaftLog;
use crate::core::consensus::raft::state_machine::StateMachine;
use crate::core::consensus::shared_state::SharedState;

type C = Types<TokioRuntime>;
type StorageError = openraft::StorageError<C>;

const OWNER: Owner = Owner { cluster: ClusterId(1), node: NodeId(0) };

struct OnSled;
struct InMemory;

fn parts(opened: Opened) -> (Storage, RaftLog<TokioRuntime>, StateMachine<TokioRuntime>) {
    let storage = opened.healthy().unwrap();
    let env = TokioRuntime::new();
    let (log, store) = (storage.log.clone(), storage.events.clone());
    let payloads = Payloads::new(1 << 20, log.clone(), store);
    let shared = Arc::new(SharedState::new(payloads, 1 << 20));
    let machine = StateMachine::new(shared, LogClock::new(env.clone()), env.clone());
    (storage, RaftLog::new(log, env), machine)
}

type Guard = (Storage, Option<tempfile::TempDir>);

impl StoreBuilder<C, RaftLog<TokioRuntime>, StateMachine<TokioRuntime>, Guard> for OnSled {
    async fn build(
        &self,
    ) -> Result<(Guard, RaftLog<TokioRuntime>, StateMachine<TokioRuntime>), StorageError> {
        let dir = tempfile::tempdir().unwrap();
        let opened = storage::open(dir.path(), Some(OWNER), storage::Options::default()).unwrap();
        let (storage, log, machine) = parts(opened);
        Ok(((storage, Some(dir)), log, machine))
    }
}

impl StoreBuilder<C, RaftLog<TokioRuntime>, StateMachine<TokioRuntime>, Guard> for InMemory {
    async fn build(
        &self,
    ) -> Result<(Guard, RaftLog<TokioRuntime>, StateMachine<TokioRuntime>), StorageError> {
        let disk = Arc::new(MemDisk::new());
        let options = storage::Options::default();
        let opened = storage::open_on(disk, Some(OWNER), options, WriterMode::Thread).unwrap();
        let (storage, log, machine) = parts(opened);
        Ok(((storage, None), log, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_in_sled_passes_the_suite() {
    Suite::test_all(OnSled).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_in_memory_passes_the_suite() {
    Suite::test_all(InMemory).await.unwrap();
}
