//! The short forms of pulls and settlements, which exist only on the wire.
//!
//! A [`ClientMessage`](super::ClientMessage) is encoded in the shortest form that says all of it, and every form
//! is decoded into the full one.

use super::codec::{Encoded, Payload};
use super::{
    LeaseRule, LeaseTerms, Pull, PullLeased, PullNamed, Settle, SettleDelivery, SettleReported,
    TouchDelivery,
};

impl PullNamed {
    pub(super) fn encode_shortest(&self) -> Encoded {
        if self.id.is_some() || self.worker.is_some() || self.rule != LeaseRule::Native {
            self.encode()
        } else if self.leased.terms != LeaseTerms::default() {
            self.leased.encode()
        } else {
            self.leased.pull.encode()
        }
    }
}

impl From<Pull> for PullNamed {
    fn from(pull: Pull) -> PullNamed {
        PullLeased::new(pull, LeaseTerms::default()).into()
    }
}

impl From<PullLeased> for PullNamed {
    fn from(leased: PullLeased) -> PullNamed {
        PullNamed::new(leased, None, None)
    }
}

impl SettleReported {
    pub(super) fn encode_shortest(&self) -> Encoded {
        let has_report =
            self.worker.is_some() || !self.reasons.is_empty() || self.rule != LeaseRule::Native;
        let delivery = |lease| SettleDelivery { lease, settle: self.settle.clone() };
        match (has_report, self.lease, self.length_ms) {
            (false, None, None) => self.settle.encode(),
            (false, Some(lease), None) => delivery(lease).encode(),
            (false, Some(lease), Some(length_ms)) => {
                TouchDelivery::new(delivery(lease), length_ms).encode()
            }
            _ => self.encode(),
        }
    }
}

impl From<Settle> for SettleReported {
    fn from(settle: Settle) -> SettleReported {
        SettleReported::new(settle, None)
    }
}

impl From<SettleDelivery> for SettleReported {
    fn from(delivery: SettleDelivery) -> SettleReported {
        SettleReported::new(delivery.settle, Some(delivery.lease))
    }
}

impl From<TouchDelivery> for SettleReported {
    fn from(touch: TouchDelivery) -> SettleReported {
        SettleReported { length_ms: Some(touch.length_ms), ..touch.delivery.into() }
    }
}
