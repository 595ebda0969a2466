//! A ledger counts events as skipped or filtered only if the recorder knows a cause.
//!
//! `acknowledged_kept` lets these counts stand for events that a consumer never got, so a cluster could
//! hide a loss in them. No recorded load seeks, purges or supersedes, so nothing may be skipped. Nothing
//! may be filtered for a consumer that never had a filter; `filter_exact` judges the others.

use std::collections::BTreeMap;

use super::Invariant;
use crate::history::{Outcome, ProxyView, Record, What};

#[derive(Default)]
pub(super) struct DropsExplained {
    /// The run's own consumers, and whether each may have had a filter.
    consumers: BTreeMap<String, bool>,
}

impl DropsExplained {
    fn check(&self, ledger: &ProxyView) -> Result<(), String> {
        let ProxyView { name, skipped, filtered, .. } = ledger;
        match self.consumers.get(name) {
            Some(_) if *skipped > 0 => {
                Err(format!("{name} skipped {skipped} events, and nobody asked for that"))
            }
            Some(false) if *filtered > 0 => {
                Err(format!("{name} counts {filtered} events as filtered, and has no filter"))
            }
            _ => Ok(()),
        }
    }

    fn gets_filter(&mut self, consumer: &str) {
        if let Some(has_filter) = self.consumers.get_mut(consumer) {
            *has_filter = true;
        }
    }
}

impl Invariant for DropsExplained {
    fn name(&self) -> &'static str {
        "drops-explained"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Status { outcome: Outcome::Ok(_), .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match &record.what {
            What::Subscribed { consumer, .. } => {
                self.consumers.entry(consumer.clone()).or_default();
            }
            What::Filtering { consumer, .. } => self.gets_filter(consumer),
            What::Redefine { consumer, to, .. } if to.selects() => self.gets_filter(consumer),
            What::Status { outcome: Outcome::Ok(view), .. } => {
                let mut ledgers = view.channels.iter().flat_map(|channel| &channel.proxies);
                return ledgers.try_for_each(|ledger| self.check(ledger));
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Definition;
    use crate::invariants::Rules;
    use crate::invariants::testing::*;

    #[test]
    fn a_loss_that_the_ledger_calls_skipped_or_filtered_is_found() {
        let lost = story().subscribed(0).event(1, 1);
        let skipped = view(1, &[ProxyView { offered: 1, skipped: 1, ..proxy(0, 0) }]);
        let filtered = view(1, &[ProxyView { offered: 1, filtered: 1, ..proxy(0, 0) }]);
        for ledger in [skipped, filtered.clone()] {
            let story = lost.clone().phase(crate::history::Phase::Drain).status(ledger);
            assert_eq!(broken(&story, Rules::default()), ["drops-explained"]);
        }
        let edited = lost.redefine(1, Definition::AdminFilter(None));
        holds(DropsExplained::default(), edited.status(filtered));
    }
}
