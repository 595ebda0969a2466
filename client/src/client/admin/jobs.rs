//! The admin client's question for the state of one job.

use std::time::{Duration, Instant};

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Name;
use crate::wire::admin::{Answer, JobPhase, JobRef, JobStatus};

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
    /// other request, and lasts through failovers.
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
            let answer = request!(client, JobStatus { channel, proxy, job, results, wait_ms })?;
            if answer.value.phase.has_ended() || began.elapsed() >= wait {
                return Ok(answer);
            }
            awaited.follow(&answer.value);
            apart.get_or_insert_with(|| self.apart());
        }
    }
}
