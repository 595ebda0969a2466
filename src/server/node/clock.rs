//! Compares the cluster's time with this node's clock, for the log and the metrics.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::operations::admin::AdminContext;
use crate::support::log::{info, warn};
use crate::support::metrics::Sample;
use crate::wire::admin::ClockWarning;

/// The pause after a comparison.
const COMPARE_EVERY: Duration = Duration::from_secs(10);
/// The first pause after one without a result: a new leader tells its time only once it serves.
const RETRY_FIRST: Duration = Duration::from_millis(100);
/// How often a warning is repeated.
const WARN_EVERY: Duration = Duration::from_secs(600);

/// Warns while they disagree. Never completes.
pub async fn watch(admin: AdminContext) {
    let (mut leadership, mut retry) = (admin.replica().leadership(), RETRY_FIRST);
    let (mut of_cluster, mut of_node) = (Warned::default(), Warned::default());
    loop {
        let clocks = match leadership.get().leader {
            Some(_) => admin.node_list().await.clocks,
            None => Default::default(),
        };
        let offset_ms = clocks.offset_ms(admin.me());
        *admin.clock_offset_ms().lock() = offset_ms;
        let pause = if offset_ms.is_some() {
            let about = |node| clocks.warnings.iter().find(|warning| warning.node == node);
            of_cluster.update(about(None), "the cluster's time");
            of_node.update(about(Some(admin.me())), "this node's clock");
            COMPARE_EVERY
        } else {
            retry
        };
        retry = COMPARE_EVERY.min(2 * retry);
        tokio::select! {
            () = sleep(pause) => {}
            Some(_) = leadership.changed() => retry = RETRY_FIRST,
        }
    }
}

/// When one kind of warning was last logged, while it lasts.
#[derive(Default)]
struct Warned(Option<Instant>);

impl Warned {
    fn update(&mut self, warning: Option<&ClockWarning>, subject: &str) {
        match (warning, self.0) {
            (Some(_), Some(at)) if at.elapsed() < WARN_EVERY => {}
            (Some(ClockWarning { message, hint, .. }), _) => {
                warn!("{message}: {hint}");
                self.0 = Some(Instant::now());
            }
            (None, Some(_)) => {
                info!("the warning about {subject} no longer applies");
                self.0 = None;
            }
            (None, None) => {}
        }
    }
}

/// Adds the offset, if it is known.
pub fn metrics(admin: &AdminContext, sample: &mut Sample) {
    if let Some(ms) = *admin.clock_offset_ms().lock() {
        let help = "This node's clock minus the cluster's time.";
        sample.gauge("clock_offset_seconds", help, ms as f64 / 1e3);
    }
}
