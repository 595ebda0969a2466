//! A node's part in `@system`: watches for changes that no request causes, and takes the node's
//! announcements to the leader.

mod bridges;
mod members;
mod out_of_service;
mod send;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::json;

use self::bridges::BridgeWatch;
use self::members::MemberWatch;
pub use self::out_of_service::announce_outage;
use super::schedules::log_stalls;
use crate::core::machine::Channel;
use crate::core::system::{Announcer, Kind};
use crate::operations::admin::AdminContext;
use crate::support::log::warn;
use crate::support::metrics::Sample;

/// How often the members, the bridges and the disk are looked at.
const WATCH_EVERY: Duration = Duration::from_millis(200);
/// The pause after a failure to publish.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// How long a new cluster's first node waits for the channel before it reports that it is ready.
const CREATION_MAX: Duration = Duration::from_secs(2);

/// Runs while the node is in service. Never completes.
pub async fn run(admin: AdminContext, announcer: Announcer) {
    tokio::join!(
        watch(&admin, &announcer),
        send::forever(&admin, &announcer),
        log_stalls(&admin),
        log_hold(&admin)
    );
}

/// Says once that the cluster is held. Only a leader is sure to have applied a release.
async fn log_hold(admin: &AdminContext) {
    let mut leadership = admin.replica().leadership();
    if leadership.wait_for(|now| now.tenure.is_some()).await.is_some()
        && let Err(held) = admin.check_released()
    {
        warn!("{}", held.message);
    }
}

/// Waits until a new cluster has the channel, so that a client finds it right after the ready line.
pub async fn wait_for_channel(admin: &AdminContext) {
    if !admin.has_system_channel() {
        // After a failure `watch` tries again.
        let _ = tokio::time::timeout(CREATION_MAX, admin.announce(&[])).await;
    }
}

async fn watch(admin: &AdminContext, announcer: &Announcer) {
    let (replica, mut leadership) = (admin.replica(), admin.replica().leadership());
    let (mut members, mut bridges) = (MemberWatch::new(admin.me()), None);
    let mut was_short = false;
    let mut blocked_schedules = BTreeSet::new();
    loop {
        let (tenure, now, room) = (leadership.get().tenure, Instant::now(), replica.room());
        if !std::mem::replace(&mut was_short, room.short) && room.short {
            let (node, free, floor) = (admin.me(), room.free, room.floor);
            let data =
                json!({ "node": node, "full": false, "free_bytes": free, "floor_bytes": floor });
            announcer.announce(Kind::NodeDiskShort, &node.to_string(), data);
        }
        admin.announce_blocked_schedules(&mut blocked_schedules, announcer);
        members.observe(&replica.members(), now, replica.wall());
        bridges.take_if(|(known_tenure, _)| Some(*known_tenure) != tenure);
        let mut pause = WATCH_EVERY;
        if let Some(tenure) = tenure {
            // This also announces the election.
            if admin.announce(&members.recent()).await.is_ok() {
                members.published();
                let begin = || (tenure, replica.read(BridgeWatch::resume));
                let (_, bridges) = bridges.get_or_insert_with(begin);
                bridges.observe(&admin.bridges().bridges, now, announcer);
            } else {
                pause = RETRY_PAUSE;
            }
        }
        let changed = leadership.wait_for(|now| now.tenure != tenure);
        if let Ok(None) = tokio::time::timeout(pause, changed).await {
            // The replica has stopped.
            return std::future::pending().await;
        }
    }
}

/// The metrics of this node's announcements.
pub fn announcer_metrics(announcer: &Announcer, sample: &mut Sample) {
    let (waiting, omitted) = announcer.counts();
    sample.gauge("system_waiting", "Events for @system that wait for a leader.", waiting as f64);
    let help = "Events for @system that were only counted in a summary.";
    sample.counter("system_omitted", help, omitted as f64);
}

/// The metrics of the channel. They have names of their own, so that sums over all channels count only
/// what users publish.
pub fn channel_metrics(channel: &Channel, sample: &mut Sample) {
    let (accepted, retained) = (channel.accepted(), channel.retained().events);
    sample.counter("system_accepted", "Events published in @system.", accepted as f64);
    let help = "Events that later ones pushed out of @system.";
    sample.counter("system_dropped", help, accepted.saturating_sub(retained) as f64);
}
