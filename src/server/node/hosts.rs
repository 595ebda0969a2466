//! A node's periodic work for hosts: its own report, the leader's review, and the metrics.

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::operations::admin::AdminContext;
use crate::operations::hosts::pool_counts;
use crate::support::env::load::LoadMeter;
use crate::support::log::debug;
use crate::support::metrics::Sample;
use crate::types::{HOST_REPORT_EVERY_MS, HostLoad};
use crate::wire::admin::HostList;

const REPORT_EVERY: Duration = Duration::from_millis(HOST_REPORT_EVERY_MS);
/// A host is found to be down at most this much too late.
const REVIEW_EVERY: Duration = Duration::from_millis(100);

/// Reports this node's load, and watches all hosts while it leads. Never completes.
pub async fn run(admin: AdminContext, data_dir: PathBuf) {
    let load = watch::Sender::new(HostLoad::default());
    tokio::join!(measure(data_dir, &load), report(&admin, load.subscribe()), review(&admin));
}

/// Apart from reporting, so that a disk that hangs delays no report.
async fn measure(data_dir: PathBuf, load: &watch::Sender<HostLoad>) {
    let mut meter = None;
    loop {
        let data_dir = data_dir.clone();
        let measuring = tokio::task::spawn_blocking(move || {
            let mut meter: LoadMeter = meter.unwrap_or_else(|| LoadMeter::new(data_dir));
            (meter.measure(), meter)
        });
        let Ok((measured, used)) = measuring.await else { return };
        load.send_replace(HostLoad::new(measured.cpu, measured.memory, measured.disk));
        meter = Some(used);
        sleep(REPORT_EVERY).await;
    }
}

async fn report(admin: &AdminContext, load: watch::Receiver<HostLoad>) {
    let mut leadership = admin.replica().leadership();
    loop {
        let next = sleep(REPORT_EVERY);
        let (known, load) = (leadership.get(), *load.borrow());
        if known.leader.is_some()
            && let Err(error) = admin.report_own_load(load).await
        {
            debug!(%error, "this node's load was not reported");
        }
        // A new leader gets a report at once.
        tokio::select! {
            () = next => {}
            Some(_) = leadership.changed() => {}
        }
    }
}

async fn review(admin: &AdminContext) {
    let mut leadership = admin.replica().leadership();
    while leadership.wait_for(|now| now.tenure.is_some()).await.is_some() {
        if let Err(error) = admin.review_hosts().await {
            debug!(%error, "the hosts were not reviewed");
        }
        sleep(REVIEW_EVERY).await;
    }
}

/// Adds the series of each pool, balancer and host. Only the leader has them.
pub fn metrics(list: &HostList, sample: &mut Sample) {
    for (pool, counts) in pool_counts(&list.hosts) {
        let labels = [("pool", pool.as_str())];
        sample.gauge_of(
            "pool_hosts_up",
            "The hosts of a pool that are up.",
            &labels,
            counts.up.into(),
        );
        let help = "The silent hosts of a pool that keep their last weights.";
        sample.gauge_of("pool_hosts_held", help, &labels, counts.held.into());
    }
    for balancer in &list.balancers {
        let labels = [("balancer", balancer.name.as_str()), ("pool", balancer.pool.as_str())];
        let help = "The time since the agent of a load balancer last had current weights.";
        sample.gauge_of(
            "balancer_weights_age_seconds",
            help,
            &labels,
            balancer.age_ms as f64 / 1e3,
        );
    }
    for host in &list.hosts {
        let pool = host.pool.as_ref().map_or("", |pool| pool.as_str());
        let labels = [("host", host.name.as_str()), ("pool", pool)];
        let help = "The traffic weight of a host, from 0 to 100.";
        sample.gauge_of("host_weight", help, &labels, host.weight.into());
        let help = "The age of a host's last report.";
        sample.gauge_of("host_report_age_seconds", help, &labels, host.age_ms as f64 / 1e3);
        let help = "1 while another agent is refused the host's name.";
        sample.gauge_of("host_name_conflict", help, &labels, u8::from(host.conflict).into());
        let with = |key, value| [labels[0], labels[1], (key, value)];
        let help = "1 for the state that a host is in.";
        sample.gauge_of("host_state", help, &with("state", host.state.as_str()), 1.0);
        let HostLoad { cpu, memory, disk, .. } = host.load;
        for (resource, used) in [("cpu", cpu), ("memory", memory), ("disk", disk)] {
            if let Some(used) = used {
                let (help, labels) =
                    ("The used share of a host's resource.", with("resource", resource));
                sample.gauge_of("host_load_ratio", help, &labels, f64::from(used) / 100.0);
            }
        }
    }
}
