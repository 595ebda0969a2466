//! Carries out a plan in its order. The jobs of a stage run side by side.

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use super::IN_FLIGHT;
use super::model::{Definition, Key};
use super::order::{Job, Order, Stage};
use super::plan::Change;
use crate::client::AdminError;
use crate::commands::bridge;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::interrupt::Shutdown;
use crate::support::output;
use crate::wire::admin::{
    AcceptedLosses, AdminServiceRequest as Request, AdminServiceResponse as Response, LossConsent,
};

/// Returns the changes that were made. After a failure or a signal, only the requests in flight finish.
/// Without `accepts_all`, the leader refuses losses that the changes do not list.
pub async fn all<'a>(
    admin: &Admin,
    changes: &'a [Change],
    mut order: Order,
    accepts_all: bool,
    with_line: &dyn Fn(&Key, &str) -> String,
) -> Result<(Vec<&'a Change>, Option<Failure>), Failure> {
    let seen = changes.iter().flat_map(|change| &change.losses);
    let accepted: Option<AcceptedLosses> =
        (!accepts_all).then(|| seen.map(|loss| (loss.kind, loss.channel.clone())).collect());
    // Of the requests outside the steps, only a quota that covers further channels can lose events.
    for request in order.first.iter_mut().flatten().flat_map(|job| &mut job.requests) {
        if let Request::SetQuota { accepted: of_request, .. } = request {
            *of_request = Some(LossConsent::of(accepted.clone()));
        }
    }
    let mut run = Run {
        admin,
        changes,
        with_line,
        shutdown: Shutdown::catch()?,
        progress: vec![Progress::default(); changes.len()],
        failure: None,
    };
    run.expect(order.first.iter().chain(&order.steps).chain(&order.last).flatten());
    run.expect(order.pauses.iter().chain(&order.afterwards));
    run.stages(order.first).await;
    for step in order.steps {
        run.step(&step, accepted.clone()).await;
    }
    run.stages(vec![order.pauses]).await;
    run.stages(order.last).await;
    run.stages(vec![order.afterwards]).await;
    let is_done = |progress: &Progress| progress.jobs_left == 0 && progress.has_changed;
    let done: Vec<&Change> = changes
        .iter()
        .zip(&run.progress)
        .filter(|(_, progress)| is_done(progress))
        .map(|(change, _)| change)
        .collect();
    Ok((done, run.failure))
}

#[derive(Clone, Default)]
struct Progress {
    jobs_left: usize,
    /// Only the cluster knows that for a schedule whose event is hidden.
    has_changed: bool,
}

struct Run<'a> {
    admin: &'a Admin,
    changes: &'a [Change],
    with_line: &'a dyn Fn(&Key, &str) -> String,
    shutdown: Shutdown,
    /// For each change.
    progress: Vec<Progress>,
    failure: Option<Failure>,
}

impl Run<'_> {
    fn expect<'j>(&mut self, jobs: impl Iterator<Item = &'j Job>) {
        jobs.for_each(|job| self.progress[job.change].jobs_left += 1);
    }

    fn finish(&mut self, change: usize, has_changed: bool) {
        self.progress[change].jobs_left -= 1;
        self.progress[change].has_changed |= has_changed;
    }

    fn may_go_on(&mut self) -> bool {
        if self.failure.is_none() && self.shutdown.is_requested() {
            self.failure = Some(Failure::from(anyhow::anyhow!("interrupted")));
        }
        self.failure.is_none()
    }

    async fn stages(&mut self, stages: Vec<Stage>) {
        let (admin, changes) = (self.admin, self.changes);
        for stage in stages {
            let mut waiting = stage.into_iter();
            let mut running = FuturesUnordered::new();
            loop {
                let room = if self.may_go_on() { IN_FLIGHT - running.len() } else { 0 };
                for Job { change, requests } in waiting.by_ref().take(room) {
                    let is_last = self.progress[change].jobs_left == 1;
                    let job = async move {
                        let outcome = send(admin, &changes[change], requests).await;
                        if is_last && outcome.is_ok() {
                            warn_of_bridge(admin, &changes[change]).await;
                        }
                        (change, outcome)
                    };
                    running.push(job.boxed_local());
                }
                let Some((change, outcome)) = running.next().await else { break };
                match outcome.map_err(Failure::from) {
                    Ok(has_changed) => self.finish(change, has_changed),
                    Err(mut why) => {
                        why.message = (self.with_line)(&changes[change].key, &why.message);
                        self.failure.get_or_insert(why);
                    }
                }
            }
        }
    }

    /// Makes the jobs in one step.
    async fn step(&mut self, jobs: &[Job], accepted: Option<AcceptedLosses>) {
        if !self.may_go_on() {
            return;
        }
        let causes: Vec<usize> =
            jobs.iter().flat_map(|job| job.requests.iter().map(|_| job.change)).collect();
        let requests = jobs.iter().flat_map(|job| job.requests.clone()).collect();
        let answer = match self.admin.redefine(requests, accepted).await {
            Ok(answer) => answer.value,
            Err(error) => {
                self.failure = Some(error.into());
                return;
            }
        };
        for warning in &answer.forecast.warnings {
            if let Some(change) = causes.get(warning.step) {
                output::warn(
                    &format!("{}: {}", self.changes[*change].key, warning.message),
                    &warning.hint,
                );
            }
        }
        for job in jobs {
            self.finish(
                job.change,
                !answer.unchanged.iter().any(|step| causes.get(*step) == Some(&job.change)),
            );
            if self.progress[job.change].jobs_left == 0 {
                warn_of_bridge(self.admin, &self.changes[job.change]).await;
            }
        }
    }
}

/// Makes the requests of a job, and returns whether anything changed.
async fn send(admin: &Admin, change: &Change, requests: Vec<Request>) -> Result<bool, AdminError> {
    let key = &change.key;
    let mut has_changed = true;
    for request in &requests {
        match admin.send(request.clone()).await? {
            Response::SetSchedule(Ok(answer)) => {
                for warning in &answer.value.warnings {
                    output::warn(&format!("{key}: {}", warning.message), &warning.hint);
                }
                has_changed = answer.value.changed || change.old.is_none();
            }
            Response::UpdateBridge(Ok(answer)) => {
                warn_of_leftovers(key, &answer.value.left_at_peer)
            }
            Response::RemoveBridge(Ok(answer)) => {
                warn_of_leftovers(key, &answer.value.left_at_peer)
            }
            _ => {}
        }
    }
    Ok(has_changed)
}

async fn warn_of_bridge(admin: &Admin, change: &Change) {
    if let Some(Definition::Bridge(..)) = &change.new {
        bridge::warn(admin, &change.key.name).await;
    }
}

fn warn_of_leftovers(bridge: &Key, left_at_peer: &[String]) {
    for left in left_at_peer {
        let message = format!("{bridge} may have left this at its peer: {left}");
        output::warn(&message, "remove it there, or it keeps events");
    }
}
