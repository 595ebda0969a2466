//! Whether a new proxy costs more when its channel has many.

use super::TICK;
use crate::bench::harness::{BenchCluster, wait_until_healthy};
use crate::bench::publish::create_proxy;
use crate::bench::ratios::{BODY_BYTES, Comparison, Plan, millis};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::limits::PROXIES_PER_CHANNEL_MAX;
use crate::types::{Name, Start, Subscription};

pub(super) async fn measure(plan: &Plan<'_>) -> Result<Vec<Comparison>, Failure> {
    let most = PROXIES_PER_CHANNEL_MAX as u64;
    let (quarter, channel) = (plan.scaled(most).min(most) / 4, Name::default_channel());
    let mut times = [const { Vec::new() }; 4];
    for _ in 0..plan.rounds {
        let bench = BenchCluster::new(plan.common, &plan.target(BODY_BYTES)).await?;
        wait_until_healthy(&bench, plan.nodes as usize).await?;
        let admin = connect::admin(&bench.common)?;
        for (part, times) in (0..).zip(&mut times) {
            let meter = bench.meter();
            for number in part * quarter..(part + 1) * quarter {
                let filter = format!("customer = 'c{number}'");
                let types = Subscription::default().with_filter(Some(&filter));
                create_proxy(&admin, &channel, Start::New, types).await?;
            }
            times.extend(meter.map(|meter| millis(meter.stop().cpu.max(TICK))));
        }
    }
    let [first, .., last] = times;
    let row = ("proxies", "ms of processor time", "at most 1.5");
    Ok(vec![Comparison::new(row, ["first quarter", "last quarter"], [first, last])])
}
