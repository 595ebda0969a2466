//! The admin client's operation that erases events.

use serde::{Deserialize, Serialize};

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Code, Name, Rejection};
use crate::wire::admin::{Answer, Erased, Erasure, ErasureCursor};

/// The most unreadable events that a result lists.
const UNREADABLE_MAX: usize = 100;

/// How far an erasure has come. The HTTP API hands it to its caller between two requests.
#[doc(hidden)]
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ErasureStage {
    /// A dry run goes on until it has found each name of the filter, which its first request usually does.
    FindNames {
        unseen: Option<Vec<String>>,
        cursor: Option<ErasureCursor>,
    },
    Begin,
    /// With the sum of the answers so far.
    GoOn(Box<Erased>),
}

impl ErasureStage {
    pub fn first(erasure: &Erasure, if_any: bool) -> ErasureStage {
        match erasure {
            Erasure::Filter(_) if !if_any => ErasureStage::FindNames { unseen: None, cursor: None },
            _ => ErasureStage::Begin,
        }
    }
}

/// Erasing events.
impl<N: Net> AdminClient<N> {
    /// Erases the selected events that a channel has now, with their dead letters, forwarded copies and results, and
    /// removes the schedules that publish such events. With `dry_run`, it only counts them. Call
    /// [`Erased::check`] on the result.
    ///
    /// A long history takes several requests. If a later one fails, the result is [`AdminError::Unknown`], and
    /// says how many events were erased before. An erasure can be repeated.
    ///
    /// It is refused if the channel has events, and the filter reads a name that none of them has.
    pub async fn erase_events(
        &self,
        channel: &Name,
        erasure: &Erasure,
        dry_run: bool,
    ) -> Result<Answer<Erased>, AdminError> {
        self.erase_to_end(channel, erasure, dry_run, ErasureStage::first(erasure, false)).await
    }

    /// Like [`Self::erase_events`], but the filter may read names that no event has.
    pub async fn erase_events_if_any(
        &self,
        channel: &Name,
        erasure: &Erasure,
        dry_run: bool,
    ) -> Result<Answer<Erased>, AdminError> {
        self.erase_to_end(channel, erasure, dry_run, ErasureStage::first(erasure, true)).await
    }

    async fn erase_to_end(
        &self,
        channel: &Name,
        erasure: &Erasure,
        dry_run: bool,
        mut stage: ErasureStage,
    ) -> Result<Answer<Erased>, AdminError> {
        loop {
            match self.erase_step(channel, erasure, dry_run, stage).await? {
                (_, Some(next)) => stage = next,
                (total, None) => return Ok(total),
            }
        }
    }

    /// Makes one request of an erasure. Without a next stage, the answer is that of the whole erasure.
    #[doc(hidden)]
    pub async fn erase_step(
        &self,
        channel: &Name,
        erasure: &Erasure,
        dry_run: bool,
        stage: ErasureStage,
    ) -> Result<(Answer<Erased>, Option<ErasureStage>), AdminError> {
        let mut total = match stage {
            ErasureStage::FindNames { unseen, cursor } => {
                let step = self.erase_some(channel, erasure, true, cursor).await?;
                let next = after_names(channel, unseen, &step.value)?;
                return Ok((step, Some(next)));
            }
            ErasureStage::Begin => self.erase_some(channel, erasure, dry_run, None).await?,
            ErasureStage::GoOn(done) => {
                let step = self.erase_some(channel, erasure, dry_run, done.next).await;
                let mut step = step.map_err(|error| interrupted(&done, error))?;
                step.value.add_earlier(*done);
                step
            }
        };
        total.value.unseen_names = None;
        let next = total.value.next.map(|_| ErasureStage::GoOn(Box::new(total.value.clone())));
        Ok((total, next))
    }

    async fn erase_some(
        &self,
        channel: &Name,
        erasure: &Erasure,
        dry_run: bool,
        cursor: Option<ErasureCursor>,
    ) -> Result<Answer<Erased>, AdminError> {
        let (channel, erasure) = (channel.clone(), erasure.clone());
        request!(self, EraseEvents { channel, erasure, dry_run, cursor })
    }
}

impl Erased {
    /// The number of erased events in all channels.
    pub fn total(&self) -> u64 {
        [self.dead_letters, self.forwarded, self.results, self.attempts]
            .into_iter()
            .fold(self.erased, u64::saturating_add)
    }

    /// Fails if events that may match were left as they are.
    pub fn check(&self) -> Result<(), Rejection> {
        let done = if self.dry_run { "would be erased" } else { "were erased" };
        let others = format!("{} other events {done}", self.total());
        if let Some(event) = self.unreadable.first() {
            let message = format!(
                "event {} may match, and cannot be read: {}; {others}",
                event.seq, event.reason
            );
            return Err(Rejection::new(Code::StorageFailed, message)
                .hint("repeat the erasure after the repair; see docs/operate/damage.md"));
        }
        let Some(error) = &self.filter_errors.latest else { return Ok(()) };
        let message = format!(
            "the filter fails for {} events, the last time for event {}: {}; {others}",
            self.filter_errors.count, error.seq, error.message
        );
        Err(Rejection::new(Code::BadRequest, message).hint(
            "look at that event, and if it is meant, erase it by its key or with a filter on its id. Malformed JSON has no \
             fields, so search its text, as in data LIKE '%c-17%'. Compare a field whose type varies with a text",
        ))
    }

    fn add_earlier(&mut self, earlier: Erased) {
        // What is still there is found again.
        let has_begun_again = std::mem::take(&mut self.has_begun_again);
        if has_begun_again && self.dry_run {
            return;
        }
        // Over HTTP, the earlier counts come from the caller.
        self.erased = self.erased.saturating_add(earlier.erased);
        self.dead_letters = self.dead_letters.saturating_add(earlier.dead_letters);
        self.forwarded = self.forwarded.saturating_add(earlier.forwarded);
        self.results = self.results.saturating_add(earlier.results);
        self.attempts = self.attempts.saturating_add(earlier.attempts);
        self.schedules.splice(..0, earlier.schedules);
        if has_begun_again {
            return;
        }
        let errors = &mut self.filter_errors;
        errors.count = errors.count.saturating_add(earlier.filter_errors.count);
        errors.latest = errors.latest.take().or(earlier.filter_errors.latest);
        self.unreadable.splice(..0, earlier.unreadable);
        self.unreadable.truncate(UNREADABLE_MAX);
    }
}

/// What follows a `step` of the search for a filter's names, of which earlier steps have left some `unseen`.
fn after_names(
    channel: &Name,
    mut unseen: Option<Vec<String>>,
    step: &Erased,
) -> Result<ErasureStage, AdminError> {
    if let Some(mut names) = step.unseen_names.clone() {
        names.retain(|name| unseen.as_ref().is_none_or(|earlier| earlier.contains(name)));
        unseen = Some(names);
    }
    // An unreadable event may have the names, and fails the erasure anyway.
    if !step.unreadable.is_empty() || unseen.as_ref().is_some_and(Vec::is_empty) {
        return Ok(ErasureStage::Begin);
    }
    if step.next.is_some() {
        return Ok(ErasureStage::FindNames { unseen, cursor: step.next });
    }
    let name = unseen.into_iter().flatten().next();
    name.map_or(Ok(ErasureStage::Begin), |name| Err(unknown_name(channel, &name)))
}

fn unknown_name(channel: &Name, name: &str) -> AdminError {
    let message = format!(
        "the filter reads {name}, which no event of channel '{channel}' has; nothing was erased"
    );
    AdminError::Refused(Rejection::new(Code::BadRequest, message).hint(
        "correct the name: data.x is in the body, x is a field, and 'x' is a text. If it is right, pass \
         --if-any; over HTTP, set if_any",
    ))
}

/// The error of an erasure that has failed after some requests. The other errors mean that nothing has changed.
fn interrupted(done: &Erased, error: AdminError) -> AdminError {
    let count = if done.dry_run { 0 } else { done.total() };
    let cause = match error {
        AdminError::Unknown { reason } => reason,
        other if count == 0 && (done.dry_run || done.schedules.is_empty()) => return other,
        other => other.to_string(),
    };
    AdminError::Unknown {
        reason: format!("the erasure stopped after {count} events, and must be repeated: {cause}"),
    }
}
