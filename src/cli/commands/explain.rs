//! `explain`: says what became of an event for each proxy, or why a proxy is idle or behind.

use super::webhook::report::answer;
use crate::args::{Common, Explain};
use crate::server::reports::explain_by_id;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::ProxyCondition;
use crate::wire::admin::ExplainReport;

/// Runs `explain`.
pub async fn run(common: &Common, flags: &Explain) -> Result<Exit, Failure> {
    let Explain { channel, seq, id, proxy } = flags;
    let admin = connect::admin(common)?;
    let answer = match id {
        Some(id) => explain_by_id(&admin, channel, id, proxy.as_ref()).await?,
        None => admin.explain(channel, *seq, proxy.as_ref()).await?,
    };
    output::result(common.output, &answer, |answer| to_text(&answer.value));
    Ok(Exit::Ok)
}

/// The summary, and a paragraph for each proxy: sentences are too long for a table's cell.
fn to_text(report: &ExplainReport) -> String {
    let mut text = output::escape(&report.summary).into_owned();
    for proxy in &report.proxies {
        let reason = output::escape(&proxy.reason);
        let state = match proxy.details.activity.unwrap_or_default().condition {
            ProxyCondition::Ok => proxy.state.as_str(),
            condition => condition.as_str(),
        };
        text.push_str(&format!("\n\n{}: {state}\n  {reason}", proxy.name));
        for line in proxy.details.stack_trace.iter().flat_map(|trace| trace.lines()) {
            text.push_str(&format!("\n    {}", output::escape(&line.replace('\t', "  "))));
        }
        if let Some(last) =
            proxy.details.webhook.as_ref().and_then(|webhook| webhook.last_answer.as_ref())
        {
            text.push_str(&format!("\n  Last answer: {}", output::escape(&answer(last))));
        }
    }
    text
}
