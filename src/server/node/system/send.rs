//! Takes the announcements of a node in service to the leader.

use std::time::{Duration, Instant};

use crate::core::consensus::ClientRoute;
use crate::core::system::limits::BATCH_MAX;
use crate::core::system::{Announcement, Announcer};
use crate::operations::admin::AdminContext;
use crate::support::log::debug;
use crate::types::{NodeId, Rejection};
use crate::wire::admin::{AdminServiceClient, SystemEvent};

/// The time limit for the leader's answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Empties the queue whenever there is a leader. Never completes.
pub async fn forever(admin: &AdminContext, announcer: &Announcer) {
    loop {
        let batch = announcer.next(BATCH_MAX).await;
        let last = batch.last().map_or(0, |last| last.number);
        let events = batch.into_iter().map(|one| event(one, Some(admin.me()), announcer.id()));
        match send(admin, events.collect()).await {
            Err(why) => {
                debug!(%why, "announcements wait for a leader");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Ok(()) => announcer.done(last),
        }
    }
}

async fn send(admin: &AdminContext, events: Vec<SystemEvent>) -> Result<(), Rejection> {
    let ClientRoute::Elsewhere(leader) = admin.route().await? else {
        return admin.announce(&events).await;
    };
    let ask = |service: AdminServiceClient, context| async move {
        service.announce(context, events).await
    };
    admin.ask(&leader, Instant::now() + ANSWER_MAX, ask).await
}

/// The announcement as the leader takes it. `announcer` tells it from those of other processes.
pub fn event(announcement: Announcement, node: Option<NodeId>, announcer: u64) -> SystemEvent {
    let Announcement { kind, subject, data, time, number } = announcement;
    let mut event = SystemEvent::default();
    event.id = format!("{announcer:016x}-{number}");
    (event.kind, event.subject, event.data) = (kind.to_string(), subject, data);
    (event.time, event.reporter) = (time, node);
    event
}
