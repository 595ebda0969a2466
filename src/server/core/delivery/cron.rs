//! The leader's timer for schedules. At each whole second it proposes the events that are due.
//!
//! It decides nothing that lasts: the machine refuses a firing that is outdated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::cluster::Cluster;
use super::handle::Shared;
use crate::core::cron::{Clashes, Destination, fire_command};
use crate::core::intake::SourceId;
use crate::core::machine::{Command, Machine, Reply, Schedule};
use crate::support::env::Runtime;
use crate::support::planted::{Bug, planted};
use crate::types::{Code, Name, Rejection, Tenure, Timestamp};

const SECOND_US: u64 = 1_000_000;
/// The firings that wait for their commit at once.
const FIRINGS_MAX: usize = 256;
/// The pause after an event was refused. Each try can cost a log entry.
const RETRY_MS: u64 = 5000;

/// The schedules whose due event cannot be published, by revision.
pub(crate) type BlockedSchedules = BTreeMap<u64, Blocked>;

/// Why a schedule's event cannot be published.
#[derive(Debug, Clone)]
pub(crate) struct Blocked {
    /// The schedule's next time. The reason is outdated once that has changed.
    pub due: Option<Timestamp>,
    pub reason: String,
    retry_at: Timestamp,
}

impl Blocked {
    /// The entry of a schedule, if it still applies.
    pub fn find<'a>(all: &'a BlockedSchedules, schedule: &Schedule) -> Option<&'a Blocked> {
        all.get(&schedule.revision).filter(|blocked| blocked.due == schedule.next)
    }
}

/// A copy of a schedule that is due.
struct Due {
    target: Destination,
    name: Name,
    schedule: Schedule,
    id_suffix: String,
}

struct Timer<C, E> {
    cluster: C,
    env: E,
    blocked: BlockedSchedules,
    clashes: Clashes,
}

/// Fires schedules until the tenure ends.
pub(super) async fn run<C: Cluster, E: Runtime>(
    cluster: C,
    env: E,
    tenure: Tenure,
    shared: Arc<Shared>,
) {
    let mut timer = Timer {
        cluster: cluster.clone(),
        env,
        blocked: BTreeMap::new(),
        clashes: Clashes::default(),
    };
    tokio::select! { biased;
        _ = cluster.tenure_after(Some(tenure)) => {}
        () = timer.run(&shared) => {}
    }
    *shared.blocked_schedules.lock() = Arc::default();
}

impl<C: Cluster, E: Runtime> Timer<C, E> {
    async fn run(&mut self, shared: &Shared) {
        let cluster = self.cluster.clone();
        if planted(Bug::ScheduleFiresAgain) {
            for mut due in cluster.read(|machine| self.find_due(machine, Timestamp(u64::MAX))) {
                let Some((_, last)) = due.schedule.last else { continue };
                due.schedule.next = Some(last);
                self.fire(vec![due], last).await;
            }
        }
        loop {
            let stamp = cluster.now();
            let (now, mut due) = cluster.read(|machine| {
                let now = machine.calendar().date(stamp);
                (now, self.find_due(machine, now))
            });
            while !due.is_empty() {
                let rest = due.split_off(due.len().min(FIRINGS_MAX));
                self.fire(due, now).await;
                due = rest;
            }
            *shared.blocked_schedules.lock() = Arc::new(self.blocked.clone());
            let tick = stamp.0 + SECOND_US - now.0 % SECOND_US;
            // Log time can run slower than the runtime's clock.
            while let left @ 1.. = tick.saturating_sub(cluster.now().0) {
                self.env.sleep(Duration::from_micros(left.max(1000))).await;
            }
        }
    }

    /// The schedules to fire, the longest due first. Notes those that are blocked.
    fn find_due(&mut self, machine: &Machine, now: Timestamp) -> Vec<Due> {
        let mut earlier = std::mem::take(&mut self.blocked);
        // The time may have been set back since a refusal.
        earlier.retain(|_, blocked| blocked.retry_at <= now.plus_millis(RETRY_MS));
        self.clashes.update(machine);
        let mut found = Vec::new();
        for (channel, name, schedule) in machine.schedules() {
            if schedule.next.is_none_or(|next| next > now) {
                continue;
            }
            if let Err(held) = machine.check_released() {
                let blocked = Blocked { due: schedule.next, reason: held.message, retry_at: now };
                self.blocked.insert(schedule.revision, blocked);
            } else if let Some(blocked) =
                Blocked::find(&earlier, schedule).filter(|blocked| blocked.retry_at > now)
            {
                self.blocked.insert(schedule.revision, blocked.clone());
            } else if let Err(refusal) = machine.check_firing(channel, schedule) {
                self.block(schedule, refusal, now);
            } else {
                let target = Destination::of(channel, self.cluster.cluster_id());
                let id_suffix = self.clashes.id_suffix(channel.name(), schedule);
                found.push(Due {
                    target,
                    name: name.clone(),
                    schedule: schedule.clone(),
                    id_suffix,
                });
            }
        }
        found.sort_by_key(|due| due.schedule.next);
        found
    }

    async fn fire(&mut self, due: Vec<Due>, now: Timestamp) {
        let prepare = move |due: Due| {
            (fire_command(&due.target, &due.name, &due.schedule, &due.id_suffix, now), due.schedule)
        };
        // Filters, and counting the times of a long outage, can take long.
        let prepared =
            self.env.blocking(move || due.into_iter().map(prepare).collect::<Vec<_>>()).await;
        let later = now.plus_millis(RETRY_MS);
        let mut proposed = Vec::new();
        for (command, schedule) in prepared.unwrap_or_default() {
            match command {
                Ok(command) => proposed.push((self.submit(command), schedule)),
                Err(refusal) => self.block(&schedule, refusal, later),
            }
        }
        for (outcome, schedule) in proposed {
            match outcome.await {
                Ok(Ok(Reply::Rejected(refusal))) => self.block(&schedule, refusal, later),
                Ok(Err(failure)) => self.block(&schedule, failure, now),
                Ok(Ok(_)) | Err(_) => {}
            }
        }
    }

    fn submit(&self, command: Command) -> oneshot::Receiver<Result<Reply, Rejection>> {
        let (sender, outcome) = oneshot::channel();
        let done = move |result| drop(sender.send(result));
        self.cluster.submit(SourceId::Schedules.into(), command, Box::new(done));
        outcome
    }

    /// Notes a refusal, unless only the schedule or the leader has changed.
    fn block(&mut self, schedule: &Schedule, refusal: Rejection, retry_at: Timestamp) {
        if !matches!(
            refusal.code,
            Code::Fenced | Code::TenureLost | Code::NoLeader | Code::ShuttingDown
        ) {
            let blocked = Blocked { due: schedule.next, reason: refusal.message, retry_at };
            self.blocked.insert(schedule.revision, blocked);
        }
    }
}
