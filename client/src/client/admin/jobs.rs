//! The admin client's question for the state of one job.

use std::time::{Duration, Instant};

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Cause, Name};
use crate::wire::admin::{Answer, JobPhase, JobRef, JobStatus};

/// The pause before a wait asks again, after a refusal by an index that is being built.
const INDEX_PAUSE: Duration = Duration::from_millis(100);

impl AdminError {
    /// How many events the leader's index lacks, if that is the reason.
    fn unindexed(&self) -> Option<u64> {
        let AdminError::Refused(why) = self else { return None };
        let Some(Cause::IndexBuilding { behind }) = why.cause() else { return None };
        Some(*behind)
    }
}

/// Repeats a call that an index has refused for the client's whole patience, as long as the index lacks fewer
/// events each time.
pub(in crate::client) async fn outlast_indexing<T, F>(call: impl Fn() -> F) -> Result<T, AdminError>
where
    F: Future<Output = Result<T, AdminError>>,
{
    let mut least = u64::MAX;
    loop {
        let result = call().await;
        match result.as_ref().err().and_then(AdminError::unindexed) {
            Some(behind) if behind < least => least = behind,
            _ => return result,
        }
    }
}

impl JobRef {
    /// Keeps to the job that `status` describes. Once its event is gone, the id alone could mean another job.
    #[doc(hidden)]
    pub fn follow(&mut self, status: &JobStatus) {
        self.id.clone_from(&status.id);
        self.seq = status.seq.filter(|_| status.phase != JobPhase::Unknown).or(self.seq);
    }
}

impl<N: Net> AdminClient<N> {
    /// Says what state a job is in, after waiting for up to `wait` until it has ended. A wait holds up no
    /// other request, and lasts through failovers and while the leader indexes the ids of jobs.
    ///
    /// `results` is the channel of the job's result and progress, and the request is refused unless the caller
    /// may read it. Without it, they come from `CHANNEL.results` if the caller may read that.
    pub async fn job_status(
        &self,
        channel: &Name,
        proxy: &Name,
        job: &JobRef,
        results: Option<&Name>,
        wait: Duration,
    ) -> Result<Answer<JobStatus>, AdminError> {
        let began = Instant::now();
        let mut apart = None;
        let mut awaited = job.clone();
        loop {
            let left = wait.saturating_sub(began.elapsed());
            let wait_ms = if apart.is_some() { self.next_wait_ms(left) } else { 0 };
            let (channel, proxy) = (channel.clone(), proxy.clone());
            let (job, results) = (awaited.clone(), results.cloned());
            let client = apart.as_ref().unwrap_or(self);
            let asked = async move {
                request!(client, JobStatus { channel, proxy, job, results, wait_ms })
            };
            let answer: Result<Answer<JobStatus>, AdminError> = asked.await;
            let is_indexing = answer.as_ref().is_err_and(|error| error.unindexed().is_some());
            if is_indexing && began.elapsed() < wait {
                tokio::time::sleep(INDEX_PAUSE).await;
                continue;
            }
            let answer = answer?;
            if answer.value.phase.has_ended() || began.elapsed() >= wait {
                return Ok(answer);
            }
            awaited.follow(&answer.value);
            apart.get_or_insert_with(|| self.apart());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_call_is_repeated_only_while_the_index_advances() {
        for (refusals, calls, succeeds) in [(&[900, 400, 0][..], 4, true), (&[900, 900], 2, false)]
        {
            let made = Cell::new(0_usize);
            let call = || {
                let refusal = refusals.get(made.replace(made.get() + 1));
                std::future::ready(refusal.map_or(Ok(()), |&behind| {
                    Err(AdminError::Refused(Cause::IndexBuilding { behind }.rejection()))
                }))
            };
            let result = outlast_indexing(call).await;
            assert_eq!((made.get(), result.is_ok()), (calls, succeeds));
        }
    }
}
