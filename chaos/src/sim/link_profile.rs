//! Latency, jitter and loss of a simulated link.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long a lost segment takes to be sent again, the first time; doubles each time.
const RESEND_AFTER: Duration = Duration::from_millis(200);

/// The quality of a directed link. As in TCP, a lost segment is resent later and delays everything
/// behind it.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkProfile {
    /// One way, in microseconds.
    pub latency_us: u64,
    /// Added to it: up to this much, drawn for each segment.
    pub jitter_us: u64,
    /// Segments lost, of a thousand.
    pub loss_per_mille: u16,
}

/// Histories describe faults by this text, so it uses the name that plans use: `weather`.
impl fmt::Debug for LinkProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Weather")
            .field("latency_us", &self.latency_us)
            .field("jitter_us", &self.jitter_us)
            .field("loss_per_mille", &self.loss_per_mille)
            .finish()
    }
}

impl Default for LinkProfile {
    fn default() -> LinkProfile {
        LinkProfile { latency_us: 150, jitter_us: 100, loss_per_mille: 0 }
    }
}

impl LinkProfile {
    /// How long one segment is under way.
    pub fn delay(&self, chance: &mut fastrand::Rng) -> Duration {
        let mut delay = Duration::from_micros(self.latency_us + chance.u64(0..=self.jitter_us));
        let mut resend = RESEND_AFTER;
        while chance.u16(0..1000) < self.loss_per_mille && resend < RESEND_AFTER * 16 {
            delay += resend;
            resend *= 2;
        }
        delay
    }
}
