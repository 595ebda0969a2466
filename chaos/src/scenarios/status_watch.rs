//! The invariant `status-in-time`: an admin client with all addresses gets a status with one leader,
//! whichever node hangs.

use std::time::{Duration, Instant};

use aqueduct::wire::admin::Role;

use crate::history::{Recorder, What};
use crate::testbed::Admin;

const ASK_EVERY: Duration = Duration::from_millis(200);
/// Every second request is cancelled after this time and made again, as by a caller's own timeout.
const IMPATIENCE: Duration = Duration::from_millis(1_500);

/// Asks for statuses until it is dropped.
pub async fn watch(admin: Admin, recorder: &dyn Recorder, limit: Duration) {
    for patience in [limit, IMPATIENCE].into_iter().cycle() {
        tokio::time::sleep(ASK_EVERY).await;
        let began = Instant::now();
        let mut leaders = None;
        while leaders.is_none() && began.elapsed() < limit {
            if let Ok(Ok(answer)) = tokio::time::timeout(patience, admin.status(false)).await {
                leaders = Some(
                    answer.value.nodes.iter().filter(|node| node.role == Role::Leader).count(),
                );
            }
        }
        let waited = began.elapsed();
        let what = if leaders.is_some_and(|count| count <= 1) && waited <= limit {
            What::Note { key: "statuses_in_time".into(), count: 1, text: format!("{waited:.1?}") }
        } else {
            let detail = format!("after {waited:.1?}, the leaders in the status are {leaders:?}");
            What::Violated { invariant: "status-in-time".into(), detail }
        };
        recorder.record("status-watch", what);
    }
}
