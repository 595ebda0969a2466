//! Where a consumer starts.

use serde::{Deserialize, Serialize};

use super::{Code, Name, Rejection, Seq, Timestamp, limits};

/// The position at which a new consumer starts.
///
/// A sequence beyond the channel's next one is refused, and so is a time more than
/// [`limits::START_AHEAD_MS_MAX`] in the future. The client waits for a nearer time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Start {
    /// The next event that the channel accepts.
    #[default]
    New,
    /// The earliest retained event.
    All,
    /// This sequence, or the earliest retained event after it.
    Seq(Seq),
    /// The earliest retained event accepted at or after this time, in milliseconds since the Unix
    /// epoch.
    Time(u64),
}

/// The sequences from here on stand for [`Start::last`]. A channel's sequences stay below 2^63.
const LAST_BASE: Seq = 3 << 62;
const LAST_COUNT_MAX: u64 = 1 << 60;

impl Start {
    /// For a durable consumer: attach to its proxy, and never create it, not after a failover either.
    /// A missing proxy is refused with `unknown_proxy`. On the wire this is a sequence that no channel
    /// reaches.
    pub const EXISTING_ONLY: Start = Start::Seq(Seq::MAX);

    /// No start is named. A proxy then begins with the events that were accepted while its channel had none, as
    /// far as they are retained and at most seven days old. So only a first proxy gets earlier events. For a plain
    /// subscriber this means [`Start::New`]. On the wire it is a sequence that no channel reaches.
    pub const UNSET: Start = Start::Seq(Seq::MAX - 2);

    /// The same start, with [`Start::New`] for [`Start::UNSET`].
    #[doc(hidden)]
    pub fn or_new(self) -> Start {
        if self == Start::UNSET { Start::New } else { self }
    }

    /// The newest `count` events, as far as they are retained. On the wire this is a sequence that no
    /// channel reaches.
    pub fn last(count: u64) -> Start {
        Start::Seq(LAST_BASE + count.min(LAST_COUNT_MAX))
    }

    /// The count of a [`Start::last`].
    pub fn last_count(self) -> Option<u64> {
        let Start::Seq(seq) = self else { return None };
        seq.checked_sub(LAST_BASE).filter(|count| *count <= LAST_COUNT_MAX)
    }

    /// The sequence at which a [`Start::last`] begins, in a channel without replays whose next event is `next_seq`.
    #[doc(hidden)]
    pub fn seq_of_last(self, next_seq: Seq) -> Option<Seq> {
        self.last_count().map(|count| next_seq.saturating_sub(count).max(1))
    }

    /// Refuses a start beyond the end of a channel, since the consumer would receive events from
    /// before its start. For a time in the near future the rejection is retryable, so a client
    /// whose clock is slightly ahead waits.
    #[doc(hidden)]
    pub fn check(self, channel: &Name, next_seq: Seq, now: Timestamp) -> Result<(), Rejection> {
        match self {
            Start::Seq(seq) if seq > next_seq && self.last_count().is_none() => {
                let message = format!(
                    "the start seq:{seq} is beyond the end of channel '{channel}', whose next event is \
                     {next_seq}"
                );
                Err(Rejection::new(Code::BadRequest, message)
                    .hint(format!("start at seq:{next_seq} or earlier, or at `new`")))
            }
            Start::Time(ms) if Timestamp(0).plus_millis(ms) > now => {
                let ahead_ms = Timestamp(0).plus_millis(ms).millis_since(now);
                let is_near = ahead_ms <= limits::START_AHEAD_MS_MAX;
                let code = if is_near { Code::Overloaded } else { Code::BadRequest };
                let message = format!(
                    "the start time is {} s in the future by the cluster's clock",
                    ahead_ms.div_ceil(1000)
                );
                Err(Rejection::new(code, message)
                    .hint("start at a past time, such as time:-1h, or at `new`"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_beyond_the_end_waits_or_is_refused() {
        let now = Timestamp(0).plus_millis(1_000_000);
        for (start, refused) in [
            (Start::New, None),
            (Start::All, None),
            (Start::Seq(0), None),
            (Start::Seq(4), None),
            (Start::Seq(5), Some(Code::BadRequest)),
            (Start::Seq(u64::MAX), Some(Code::BadRequest)),
            (Start::Time(1_000_000), None),
            (Start::Time(1_000_001), Some(Code::Overloaded)),
            (Start::Time(1_000_001 + limits::START_AHEAD_MS_MAX), Some(Code::BadRequest)),
            (Start::Time(u64::MAX), Some(Code::BadRequest)),
        ] {
            let checked = start.check(&Name::default_channel(), 4, now);
            assert_eq!(checked.err().map(|rejection| rejection.code), refused, "{start:?}");
        }
    }
}
