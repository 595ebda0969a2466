//! Warns on stderr when a consumer's filter fails, so that a mistyped name is noticed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use super::notes::{LOOKUP_MAX, say};
use crate::args::Common;
use crate::client::Settler;
use crate::commands::filter::report::{errors_text, on_error_word};
use crate::support::connect::{self, Admin};
use crate::types::{FilterErrors, Name};
use crate::wire::admin::ProxyFilter;

/// How often a plain subscriber's own count is read.
const LOCAL_POLL: Duration = Duration::from_millis(100);
/// The first pause between requests for a durable consumer's count. It doubles up to
/// [`WARNING_INTERVAL`].
const REMOTE_POLL: Duration = Duration::from_millis(500);
/// The least time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The number of errors that a durable consumer had before this client attached.
pub struct EarlierErrors(u64);

impl EarlierErrors {
    /// Asks the cluster; without a prompt answer there are none.
    pub async fn lookup(common: &Common, channel: &Name, name: Option<&Name>) -> EarlierErrors {
        let (Some(name), Ok(admin)) = (name, connect::admin(common)) else {
            return EarlierErrors(0);
        };
        EarlierErrors(proxy_filter(&admin, channel, name).await.map_or(0, |p| p.errors.count))
    }
}

async fn proxy_filter(admin: &Admin, channel: &Name, name: &Name) -> Option<ProxyFilter> {
    let answer = tokio::time::timeout(LOOKUP_MAX, admin.filters(channel)).await.ok()?.ok()?;
    answer.value.proxies.into_iter().find(|proxy| proxy.name == *name)
}

/// Where the errors are counted.
enum Counter {
    /// The leader reports to a plain subscriber.
    Plain(Settler),
    Durable {
        admin: Box<Admin>,
        channel: Name,
        name: Name,
        earlier: u64,
    },
}

impl Counter {
    /// The errors since this client attached, with a remark on what became of those events.
    async fn read(&self) -> Option<(FilterErrors, String)> {
        let (errors, remark) = match self {
            Counter::Plain(settler) => (settler.filter_errors(), String::new()),
            Counter::Durable { admin, channel, name, earlier } => {
                let proxy = proxy_filter(admin, channel, name).await?;
                let count = proxy.errors.count.saturating_sub(*earlier);
                let remark = format!(" (on_filter_error={})", on_error_word(proxy.on_filter_error));
                (FilterErrors { count, latest: proxy.errors.latest }, remark)
            }
        };
        (errors.count > 0).then_some((errors, remark))
    }

    /// Warns of the first error at once, and of further ones at intervals.
    async fn watch(self: Arc<Counter>) {
        let is_plain = matches!(*self, Counter::Plain(_));
        let mut pause = if is_plain { LOCAL_POLL } else { REMOTE_POLL };
        let (mut reported, mut next_warning) = (0, Instant::now());
        loop {
            tokio::time::sleep_until((Instant::now() + pause).max(next_warning).into()).await;
            if !is_plain {
                pause = (pause * 2).min(WARNING_INTERVAL);
            }
            let Some((errors, remark)) = self.read().await else { continue };
            if errors.count != reported {
                say(format_args!(
                    "warning: the filter failed for {}{remark}",
                    errors_text(&errors)
                ));
                (reported, next_warning) = (errors.count, Instant::now() + WARNING_INTERVAL);
            }
        }
    }
}

/// Watches the errors of an attached consumer's filter, until it is dropped.
pub struct FilterNotes {
    counter: Arc<Counter>,
    watcher: JoinHandle<()>,
}

impl FilterNotes {
    /// Starts watching. `name` is that of the durable consumer, if the user gave one.
    pub fn start(
        common: &Common,
        channel: &Name,
        name: Option<&Name>,
        settler: &Settler,
        EarlierErrors(earlier): EarlierErrors,
    ) -> FilterNotes {
        let counter = match (name.cloned().or_else(|| settler.own_proxy()), connect::admin(common))
        {
            (Some(name), Ok(admin)) => {
                Counter::Durable { admin: Box::new(admin), channel: channel.clone(), name, earlier }
            }
            _ => Counter::Plain(settler.clone()),
        };
        let counter = Arc::new(counter);
        FilterNotes { watcher: tokio::spawn(counter.clone().watch()), counter }
    }

    /// Prints the total, if there were errors.
    pub async fn finish(self) {
        self.watcher.abort();
        if let Some((errors, remark)) = self.counter.read().await {
            say(format_args!(
                "warning: in all, the filter failed for {}{remark}",
                errors_text(&errors)
            ));
        }
    }
}

impl Drop for FilterNotes {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}
