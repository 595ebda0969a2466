//! Observes a schedule of every second.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use aqueduct::client::Delivery;
use aqueduct::transport::Net;
use aqueduct::types::{Name, Value};
use aqueduct::unstable::env::Runtime;

use super::{OnceAdmin, SECONDS, unix_seconds};
use crate::history::{Once, What};
use crate::workloads::actor::{Actor, LoadPhase};

const READ_EVERY: Duration = Duration::from_millis(400);

/// Records the schedule's counts. When the load is quiet, it waits for one more event, and pauses
/// the schedule. So a schedule that has stopped fails the run, as a supplier that does not end.
pub async fn watch<N: Net, E: Runtime>(actor: Actor<N, E>, admin: Arc<impl OnceAdmin>) {
    let Ok(name) = Name::new(SECONDS) else { return };
    let mut fired_at_quiet = None;
    while actor.pause(READ_EVERY, LoadPhase::Stop).await {
        let Ok(counts) = admin.schedule_counts(&name).await else { continue };
        actor.record(What::Once(Once::Counted { counts }));
        if !actor.reached(LoadPhase::Quiet) {
            continue;
        }
        if counts.fired > *fired_at_quiet.get_or_insert(counts.fired) {
            if counts.next.is_none() {
                return;
            }
            // The next read shows whether this took effect.
            let _ = admin.pause_schedule(&name).await;
        }
    }
}

/// The record of an event of the schedule, whose id names its due time.
pub(super) fn fired(delivery: &Delivery) -> Result<Once> {
    let header = delivery.event.header()?;
    if let Some((_, Value::Text(id))) = header.variable.iter().find(|(name, _)| name == "id")
        && let Some((SECONDS, due)) = id.split_once('@')
    {
        let accepted = Duration::from_micros(delivery.accepted.0).as_secs();
        return Ok(Once::Fired { due: unix_seconds(due)?, accepted });
    }
    bail!("event {} of the schedule has no id with a time", delivery.seq)
}
