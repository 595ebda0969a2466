//! Which of a benchmark's events its consumers select, so that it knows what to wait for.

use std::time::{Duration, Instant};

use aqueduct_pure::filter::{Filter, Origin, Subject};

use super::harness::BenchCluster;
use crate::args::BenchContent;
use crate::support::exit::Failure;
use crate::support::{connect, expression};
use crate::types::{EventBytes, Name, Subscription, TypeRef};
use crate::wire::admin::ProxyReport;

/// How often ledgers are read.
const POLL_EVERY: Duration = Duration::from_millis(10);
/// Time without a settlement after which waiting is abandoned.
const STALLED: Duration = Duration::from_secs(30);

impl BenchContent {
    /// Adds the filter of proxy `number` to a subscription.
    pub(super) fn subscription(&self, types: Subscription, number: u64) -> Subscription {
        let filter = self.filter.as_ref().map(|text| text.replace("{n}", &number.to_string()));
        types.with_filter(filter.as_deref())
    }

    /// Refuses a filter that does not parse.
    pub(super) fn check(&self) -> Result<(), Failure> {
        expression::check(self.subscription(Subscription::default(), 0).filter())
    }
}

/// For each event of a cycle, the number of subscriptions that select it.
pub struct Selection(Vec<u64>);

impl Selection {
    /// Evaluates the subscriptions as the cluster will when the channel gets `count` events of this
    /// cycle next. Refuses filters that none of them passes.
    pub async fn of(
        bench: &BenchCluster,
        channel: &Name,
        (events, count): (&[EventBytes], u64),
        subscriptions: &[Subscription],
    ) -> Result<Selection, Failure> {
        if subscriptions.iter().all(Subscription::is_empty) {
            return Ok(Selection(vec![subscriptions.len() as u64]));
        }
        let filters = subscriptions.iter().map(|s| s.filter().map(str::parse).transpose());
        let filters: Vec<Option<Filter>> = filters.collect::<Result<_, _>>()?;
        let admin = connect::admin(&bench.common)?;
        let report = admin.channel(channel).await?.value;
        let origin = Origin::new(admin.cluster_info().await?.cluster_id, channel, report.id);
        let mut selection = Selection(Vec::new());
        for (seq, event) in (report.last_seq + 1..).zip(events) {
            let header = event.decode().map_err(anyhow::Error::from)?.header;
            let of = TypeRef { domain: &header.domain, kind: &header.kind };
            let subject = Subject::new(event, &origin, seq);
            let selecting = subscriptions.iter().zip(&filters).filter(|(subscription, filter)| {
                subscription.wants(of)
                    && filter.as_ref().is_none_or(|filter| filter.evaluate(&subject).passes())
            });
            selection.0.push(selecting.count() as u64);
        }
        if let (Some(Some(filter)), Some(event)) = (filters.first(), events.first())
            && selection.among(count.min(events.len() as u64)) == 0
        {
            return Err(nothing_passes(filter, &Subject::new(event, &origin, report.last_seq + 1)));
        }
        Ok(selection)
    }

    /// The number of events after which the selection repeats.
    pub fn cycle(&self) -> u64 {
        self.0.len() as u64
    }

    /// The number of subscriptions that select event `n`, counted from 0.
    pub fn at(&self, n: u64) -> u64 {
        self.0[(n % self.0.len() as u64) as usize]
    }

    /// The sum of [`Selection::at`] over the first `count` events.
    pub fn among(&self, count: u64) -> u64 {
        let cycle = self.cycle();
        let rest: u64 = self.0[..(count % cycle) as usize].iter().sum();
        count / cycle * self.0.iter().sum::<u64>() + rest
    }
}

fn nothing_passes(filter: &Filter, first: &Subject) -> Failure {
    let cause = filter.explain(first).map(|mismatch| format!("; for the first, {mismatch}"));
    let message =
        format!("no event of this benchmark passes --filter{}", cause.unwrap_or_default());
    Failure::usage(message).hint(
        "use the attributes region, tier, customer and number, such as \"region = 'eu'\", or add \
         --json for data.total; `--help` has their values",
    )
}

/// Waits until these proxies together have at most `pending` unsettled events, and returns their
/// reports. Calls `sample` each time it looks.
pub async fn until_settled(
    admin: &connect::Admin,
    (channel, proxies): (&Name, &[Name]),
    pending: u64,
    sample: &mut dyn FnMut(),
) -> Result<Vec<ProxyReport>, Failure> {
    let names: std::collections::BTreeSet<_> = proxies.iter().collect();
    let (mut least, mut since) = (u64::MAX, Instant::now());
    loop {
        let mut reports = admin.channel(channel).await?.value.proxies;
        reports.retain(|report| names.contains(&report.name));
        sample();
        let now: u64 = reports.iter().map(|report| report.pending).sum();
        if now <= pending {
            return Ok(reports);
        }
        if now < least {
            (least, since) = (now, Instant::now());
        }
        if since.elapsed() > STALLED {
            let excess = now - pending;
            let error = anyhow::anyhow!("{excess} events were not settled within {STALLED:?}");
            return Err(error.into());
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_repeats_with_its_cycle() {
        let selection = Selection(vec![2, 0, 1]);
        for count in 0..10 {
            assert_eq!(selection.among(count), (0..count).map(|n| selection.at(n)).sum::<u64>());
        }
    }
}
