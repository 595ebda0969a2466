//! Says why the state of a job is unknown, and what would have kept it.

use std::time::{Duration, UNIX_EPOCH};

use super::HISTORY_MAX;
use crate::core::machine::{Channel, Machine, Proxy};
use crate::types::{QosKey, Rejection, Seq, advice};

/// `seq` is that of the job, if one was found. `obstacle` is why the index of `job_history` has not answered.
pub(super) fn reason(
    (machine, channel, proxy): (&Machine, &Channel, &Proxy),
    seq: Option<Seq>,
    obstacle: Option<Rejection>,
) -> String {
    let is_searched_whole = channel.has_job_history() || channel.retained().events <= HISTORY_MAX;
    let has_trimmed = channel.history_start() > channel.first_seq();
    let with_history = "job_history=true on the channel";
    match (seq, obstacle) {
        (Some(seq), _) if seq < proxy.start_seq() => {
            format!("the job was enqueued before proxy '{}' began", proxy.name())
        }
        (Some(seq), _) if channel.retains(seq) => {
            let remedy = if channel.has_job_history() { "a stored result" } else { with_history };
            format!(
                "the job has ended, and later outcomes have displaced its own; {remedy} keeps it"
            )
        }
        (Some(_), _) => format!("the job has ended, and {}", trimmed(machine, channel)),
        (None, Some(obstacle)) => {
            format!("only pending and recent jobs were searched: {}", obstacle.message)
        }
        (None, None) if !channel.is_ordinary() => {
            "no pending job has this id, and a channel of this kind has no job history".into()
        }
        (None, None) if !is_searched_whole => format!(
            "no pending job has this id, and none of the newest {HISTORY_MAX} events; \
             {with_history} finds every retained job"
        ),
        (None, None) if has_trimmed => {
            format!("no job with this id was enqueued, or {}", trimmed(machine, channel))
        }
        (None, None) => {
            let erased = if channel.erased() > 0 { ", or it was erased" } else { "" };
            format!("no job with this id was enqueued for this proxy{erased}")
        }
    }
}

/// Says that a job has left the history, how far back that goes, and what keeps jobs longer.
fn trimmed(machine: &Machine, channel: &Channel) -> String {
    let since =
        channel.accepted_since(channel.history_start()).map_or("is empty".into(), |oldest| {
            let date = UNIX_EPOCH + Duration::from_micros(machine.calendar().date(oldest).0);
            format!("begins at {}", humantime::format_rfc3339_seconds(date))
        });
    let mut sizes = [QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES].into_iter();
    let remedy = if !channel.has_chosen_history() {
        format!("{} keeps later jobs for a week", advice!(job_history, channel.name()))
    } else if let Some(limit) = sizes.find(|key| channel.qos().value(*key).is_some()) {
        format!("a retention in place of the channel's {limit} keeps later jobs longer")
    } else {
        "a longer retention keeps later jobs longer".into()
    };
    format!("it has left the channel, whose history {since}; {remedy}")
}
