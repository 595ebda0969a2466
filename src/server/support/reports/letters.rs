//! Replays or drops all dead letters that match a filter.
//!
//! Each letter that goes makes room for a spent job, which then becomes a letter. A replay goes on to those. A
//! drop, or a replay up to a sequence, only counts them, because its user has not seen them.

use std::time::Duration;

use serde::Serialize;
use utoipa::ToSchema;

use super::find_letters;
use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::limits::{DEAD_LETTERS_CEILING, DEAD_LETTERS_PER_COMMAND_MAX as PAGE_MAX};
use crate::types::{Name, Seq, SeqRanges};
use crate::wire::admin::{Answer, DeadLetterFilter, DeadLettersDone, DeadLettersFound};

/// A spent job in a sealed page becomes a letter only when the leader has loaded that. This is how long one
/// look for such letters waits, and how many looks there are in all.
const LOAD_PAUSE: Duration = Duration::from_millis(100);
const LOAD_PAUSES_MAX: u32 = 50;

/// What to do with dead letters.
#[derive(Debug, Clone, Copy)]
pub enum LetterAction {
    Replay {
        /// Offer the events to all proxies.
        to_all: bool,
        /// Letters with a higher sequence are not among "all". Unless it is `Seq::MAX`, nor are spent jobs.
        through: Seq,
    },
    Drop {
        /// Letters with a higher sequence are not among "all".
        through: Seq,
    },
}

/// What became of dead letters, and what is left if jobs waited for their room.
#[derive(Debug, Serialize, ToSchema)]
pub struct LettersTaken {
    #[serde(flatten)]
    pub done: DeadLettersDone,
    /// If jobs waited for room: the selected dead letters that have arrived since the request began, and remain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_letters: Option<u64>,
    /// If jobs waited for room: those that wait now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spent: Option<u64>,
}

impl From<DeadLettersDone> for LettersTaken {
    fn from(done: DeadLettersDone) -> LettersTaken {
        LettersTaken { done, new_letters: None, spent: None }
    }
}

impl LetterAction {
    /// Applies the action to as many letters as one command may name.
    pub async fn apply_to(
        self,
        admin: &AdminClient<Network>,
        channel: &Name,
        letters: &SeqRanges,
    ) -> Result<Answer<DeadLettersDone>, AdminError> {
        match self {
            LetterAction::Replay { to_all, .. } => {
                admin.replay_letters(channel, letters, to_all).await
            }
            LetterAction::Drop { .. } => admin.drop_letters(channel, letters).await,
        }
    }

    /// Whether the action applies to the letter with this sequence.
    pub fn includes(self, seq: Seq) -> bool {
        let (LetterAction::Replay { through, .. } | LetterAction::Drop { through }) = self;
        seq <= through
    }

    /// Applies the action to all letters that match. It ends although replayed jobs fail again, and at a
    /// full channel. An error comes with the number of letters that were taken before it.
    pub async fn apply_to_all(
        self,
        admin: &AdminClient<Network>,
        channel: &Name,
        filter: &DeadLetterFilter,
    ) -> Result<Answer<LettersTaken>, (AdminError, u64)> {
        let first = find_letters(admin, channel, filter, 0, 1).await.map_err(|error| (error, 0))?;
        let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } = first;
        let taken = DeadLettersDone::new(value.list.ledger.dead_channel.clone()).into();
        let mut run =
            Run { action: self, admin, channel, filter, from: 0, pauses: LOAD_PAUSES_MAX, taken };
        if let Err(error) = run.take_all(&value).await {
            return Err((error, run.taken.done.replayed + run.taken.done.dropped));
        }
        Ok(Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value: run.taken })
    }
}

/// One pass over the letters, from the oldest on.
struct Run<'a> {
    action: LetterAction,
    admin: &'a AdminClient<Network>,
    channel: &'a Name,
    filter: &'a DeadLetterFilter,
    /// The first letter that it has not looked at.
    from: Seq,
    /// How many more times it may wait for spent jobs to become letters.
    pauses: u32,
    taken: LettersTaken,
}

impl Run<'_> {
    async fn take_all(&mut self, before: &DeadLettersFound) -> Result<(), AdminError> {
        let has_room = self.take_existing(before.matched).await?;
        if before.list.spent == 0 {
            return Ok(());
        }
        let DeadLettersDone { replayed, dropped, unknown, .. } = self.taken.done;
        let gone = replayed + dropped + unknown;
        let first_replay = self.taken.done.outcomes.iter().find_map(|outcome| outcome.first_seq);
        if let Some(end) = first_replay.filter(|_| has_room && self.action.includes(Seq::MAX)) {
            self.replay_spent(before, end).await?;
        }
        let mut now = self.count().await?;
        while self.waits_for_spent(before, &now).await {
            now = self.count().await?;
        }
        let earlier = before.matched.saturating_sub(gone);
        self.taken.new_letters = Some(now.matched.saturating_sub(earlier));
        self.taken.spent = Some(now.list.spent);
        Ok(())
    }

    /// Takes the oldest `left` letters. Returns false if it has stopped at a full channel.
    async fn take_existing(&mut self, mut left: u64) -> Result<bool, AdminError> {
        while left > 0 {
            let page = self.page(left.min(PAGE_MAX)).await?.list.letters;
            let seqs = page.iter().map(|letter| letter.seq);
            let letters: SeqRanges = seqs.filter(|seq| self.action.includes(*seq)).collect();
            let Some(last) = page.last().filter(|_| !letters.is_empty()) else { break };
            (self.from, left) = (last.seq + 1, left.saturating_sub(page.len() as u64));
            if !self.take(&letters).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Replays the new letters of the events before `end`. That is where the replays begin in the channel, so
    /// a job that fails again is not among them.
    async fn replay_spent(
        &mut self,
        before: &DeadLettersFound,
        end: Seq,
    ) -> Result<(), AdminError> {
        // Later jobs may fail for ever.
        let mut left = DEAD_LETTERS_CEILING.saturating_add(before.list.spent);
        while left > 0 {
            let page = self.page(PAGE_MAX).await?;
            let Some(last) = page.list.letters.last() else {
                if self.waits_for_spent(before, &page).await {
                    continue;
                }
                break;
            };
            (self.from, left) = (last.seq + 1, left.saturating_sub(page.list.letters.len() as u64));
            let earlier = page.list.letters.iter().filter(|letter| letter.origin_seq < end);
            let letters: SeqRanges = earlier.map(|letter| letter.seq).collect();
            let has_room = letters.is_empty() || self.take(&letters).await?;
            if !has_room || (letters.is_empty() && page.list.spent == 0) {
                break;
            }
        }
        Ok(())
    }

    /// Pauses if spent jobs have not yet filled the room that was made. Returns whether it has.
    async fn waits_for_spent(&mut self, before: &DeadLettersFound, now: &DeadLettersFound) -> bool {
        let (was, is) = (&before.list.ledger, &now.list.ledger);
        let has_room = is.kept < was.kept && is.kept_bytes < was.kept_bytes;
        let waits = has_room && now.list.spent > 0 && self.pauses > 0;
        if waits {
            self.pauses -= 1;
            tokio::time::sleep(LOAD_PAUSE).await;
        }
        waits
    }

    /// The next letters, without the count of all matches.
    async fn page(&self, max: u64) -> Result<DeadLettersFound, AdminError> {
        let filter = self.filter.without_count();
        Ok(find_letters(self.admin, self.channel, &filter, self.from, max as u32).await?.value)
    }

    /// The count of all matches, and the ledger.
    async fn count(&self) -> Result<DeadLettersFound, AdminError> {
        Ok(find_letters(self.admin, self.channel, self.filter, self.from, 1).await?.value)
    }

    /// Returns false if the channel is full.
    async fn take(&mut self, letters: &SeqRanges) -> Result<bool, AdminError> {
        let outcomes =
            self.action.apply_to(self.admin, self.channel, letters).await?.value.outcomes;
        let mut errors = outcomes.iter().filter_map(|outcome| outcome.error.as_ref());
        let is_full = errors.any(|error| error.code.retryable());
        outcomes.into_iter().for_each(|outcome| self.taken.done.add(outcome));
        Ok(!is_full)
    }
}
