//! Decides when the log gets its journal.
//!
//! No release before 0.4.0 opens a directory with a journal. So a node waits until the log has begun
//! protocol 16, after which it could not return to such a release anyway.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;

use crate::core::consensus::{RaftRuntime, Replica};
use crate::core::intake::SourceId;
use crate::core::machine::{Command, Machine, ProtocolLevel};
use crate::support::env::disk::Disk;

const LEVEL: ProtocolLevel = ProtocolLevel::V16;
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// A cluster with a shorter log is hardly in use, and nodes of the previous release may still join it.
const ENTRIES_MIN: u64 = 100;

/// Gives the log its journal as soon as that is allowed. A leader begins protocol 16 for it.
pub async fn run<E: RaftRuntime>(replica: Replica<E>, disk: Arc<dyn Disk>, env: E) {
    if replica.protocol_version() < LEVEL.version() {
        return;
    }
    while replica.read(Machine::level) < LEVEL {
        let leads = replica.leadership().peek().tenure.is_some();
        if leads && replica.read(Machine::applied) >= ENTRIES_MIN && replica.may_log(LEVEL) {
            // After a failure, the next round tries again.
            let _ = replica.execute(SourceId::Housekeeping.into(), Command::BeginProtocol16).await;
        }
        env.sleep(CHECK_EVERY).await;
    }
    let log = replica.log().clone();
    // Without the box, the compiler cannot prove that this future is `Send`.
    let creating = env.blocking(move || log.use_journal(&disk)).boxed();
    creating.await;
}
