//! The invariant `crossed-in-time`: while a leader hangs or a link is narrow, events keep crossing.

use std::time::Duration;

use aqueduct::unstable::env::Runtime;

use super::traffic::Reader;
use crate::verdict::Violation;

/// The interval at which the readers are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The events of one cluster's supplier, as a reader in another cluster gets them.
pub struct Flow {
    pub origin: String,
    pub place: String,
    pub reader: Reader,
}

/// The longest time in which a flow stood still.
#[derive(Debug, Clone, Default)]
pub struct Gap {
    pub length: Duration,
    flow: String,
}

impl Flow {
    fn arrived(&self) -> usize {
        let prefix = format!("{} ", self.origin);
        let read = self.reader.lock();
        read.places
            .range(prefix.clone()..)
            .take_while(|(body, _)| body.starts_with(&prefix))
            .count()
    }
}

/// Watches the flows for a time.
pub async fn longest_gap(env: &impl Runtime, flows: &[Flow], during: Duration) -> Gap {
    let began = env.monotonic();
    let mut moved: Vec<_> = flows.iter().map(|flow| (flow.arrived(), began)).collect();
    let mut longest = Gap::default();
    while env.monotonic() < began + during {
        env.sleep(LOOK_EVERY).await;
        let now = env.monotonic();
        for (flow, (count, since)) in flows.iter().zip(&mut moved) {
            if now - *since > longest.length {
                let flow = format!("{} to {}", flow.origin, flow.place);
                longest = Gap { length: now - *since, flow };
            }
            let arrived = flow.arrived();
            if arrived > *count {
                *count = arrived;
                *since = now;
            }
        }
    }
    longest
}

impl Gap {
    /// The violation, if the gap is longer than `limit`.
    pub fn judge(&self, limit: Duration) -> Option<Violation> {
        let detail = format!("nothing crossed from {} for {:.1?}", self.flow, self.length);
        (self.length > limit).then(|| Violation {
            invariant: "crossed-in-time".into(),
            at: 0,
            detail,
        })
    }
}
