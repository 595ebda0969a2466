//! What `channel show` says about remembered ids.

use std::time::Duration;

use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::output::count;
use crate::types::{Name, parse};

/// The line about a channel's ids. It is empty if the channel has none.
pub async fn line(admin: &Admin, channel: &Name) -> Result<String, Failure> {
    let report = admin.dedup(channel).await?.value;
    if report.ids == 0 && report.forgotten_early == 0 {
        return Ok(String::new());
    }
    let time = |millis| parse::format_duration(Duration::from_millis(millis));
    let mut text = format!(
        "ids          {} of at most {} remembered, spanning {}\n",
        count(report.ids),
        count(report.ids_max),
        time(report.span_ms),
    );
    if report.forgotten_early > 0 {
        text.push_str(&format!(
            "             {} forgotten before the end of dedup_window ({}): raise dedup_ids\n",
            count(report.forgotten_early),
            time(report.window_ms),
        ));
    }
    Ok(text)
}
