//! The invariant `defaults-lose-nothing`, which sees only what clients saw.
//!
//! Once nothing is pending, every order whose publish succeeded has been handled by a worker or is a dead
//! letter. The one request of the run that chooses otherwise is the workers' filter, and it excuses only the
//! orders that it can judge and does not select.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

/// The workers' filter. [`Order::is_selected`] says the same.
pub(super) const FILTER: &str = "data.coupon = 'VIP' OR data.total > 1000";

/// The body of an event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Order {
    /// No other order has it, not even one that is sent under the same id.
    pub number: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coupon: Option<String>,
    pub total: Amount,
}

/// The total of an order.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Amount {
    Number(u64),
    /// The filter fails on it.
    Text(String),
}

impl Order {
    /// The filter's judgement, or `None` if it fails.
    fn is_selected(&self) -> Option<bool> {
        match self.total {
            _ if self.coupon.as_deref() == Some("VIP") => Some(true),
            Amount::Number(total) => Some(total > 1000),
            Amount::Text(_) => None,
        }
    }
}

/// What a client saw.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Seen {
    /// A publish has succeeded, perhaps as a duplicate.
    Acknowledged(Order),
    /// A worker has its proxy.
    Attached,
    /// A worker has done the order with this number, and is about to acknowledge it.
    Handled(u64),
    /// The order with this number is among the dead letters.
    Letter(u64),
}

/// Judges a drained run. Returns how many orders took each path of the coverage.
///
/// # Errors
/// The first order that is lost, or that the filter should have excluded.
pub fn judge(seen: &[Seen]) -> Result<BTreeMap<&'static str, u64>> {
    let (mut handled, mut letters) = (BTreeSet::new(), BTreeSet::new());
    for one in seen {
        match one {
            Seen::Handled(number) => handled.insert(number),
            Seen::Letter(number) => letters.insert(number),
            Seen::Acknowledged(_) | Seen::Attached => continue,
        };
    }
    let first_attached = seen.iter().position(|one| *one == Seen::Attached).unwrap_or(seen.len());
    let mut paths = BTreeMap::new();
    for (position, one) in seen.iter().enumerate() {
        let Seen::Acknowledged(order) = one else { continue };
        let (is_handled, is_letter) =
            (handled.contains(&order.number), letters.contains(&order.number));
        let path = match order.is_selected() {
            Some(false) if is_handled || is_letter => bail!("the filter let {order:?} pass"),
            Some(false) => "orders_filtered",
            _ if is_handled && position < first_attached => "orders_kept_for_the_first_proxy",
            _ if is_handled => "orders_handled",
            Some(true) if is_letter => "orders_rejected",
            None if is_letter => "orders_unjudged",
            _ => bail!("{order:?} was acknowledged, and is neither handled nor a dead letter"),
        };
        *paths.entry(path).or_default() += 1;
    }
    Ok(paths)
}
