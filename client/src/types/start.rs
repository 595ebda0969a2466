//! Where a consumer starts.

use serde::{Deserialize, Serialize};

use super::{Code, Name, Rejection, Seq, Timestamp, limits};

/// Where a new consumer begins. A sequence after the next one is refused, and so is a time more than
/// [`limits::START_AHEAD_MS_MAX`] ahead; a nearer time is waited for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Start {
    /// With the next event accepted.
    #[default]
    New,
    /// With the earliest event retained.
    All,
    /// With this sequence, or the earliest retained after it.
    Seq(Seq),
    /// With the earliest retained that was accepted at this time or later, in milliseconds since
    /// the Unix epoch.
    Time(u64),
}

impl Start {
    /// Refuses a start beyond the end of a channel: the consumer would get events from before it. For
    /// a time that is about to come the refusal is retryable, so a client whose clock is a little ahead
    /// waits.
    #[doc(hidden)]
    pub fn check(self, channel: &Name, next_seq: Seq, now: Timestamp) -> Result<(), Rejection> {
        match self {
            Start::Seq(seq) if seq > next_seq => {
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
