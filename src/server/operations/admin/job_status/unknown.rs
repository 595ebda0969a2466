//! Says why the state of a job is unknown, and what would have kept it.

use std::time::Duration;

use super::HISTORY_MAX;
use crate::core::machine::{Channel, Machine, Proxy};
use crate::types::{Rejection, Seq, advice};

/// `seq` is that of the job, if one was found. `obstacle` is why the index of `job_history` has not answered.
pub(super) fn reason(
    (machine, channel, proxy): (&Machine, &Channel, &Proxy),
    seq: Option<Seq>,
    obstacle: Option<Rejection>,
) -> String {
    let has_trimmed = channel.history_start() > channel.first_seq();
    let is_searched_whole = channel.has_job_history() || channel.retained().events <= HISTORY_MAX;
    let (why, is_limit) = match (seq, obstacle) {
        (Some(seq), _) if seq < proxy.start_seq() => {
            (format!("the job was enqueued before proxy '{}' began", proxy.name()), false)
        }
        (Some(seq), _) if channel.retains(seq) => {
            ("the job has ended, and too many other outcomes have displaced its own".into(), true)
        }
        (Some(_), _) => (format!("the job has ended, and {}", kept(machine, channel)), true),
        (None, Some(obstacle)) => {
            let why = format!("only pending and recent jobs were searched: {}", obstacle.message);
            (why, false)
        }
        (None, None) if !is_searched_whole => {
            let why = format!(
                "no pending job has this id, and none of the channel's newest {HISTORY_MAX} events"
            );
            (why, true)
        }
        (None, None) if has_trimmed => {
            let kept = kept(machine, channel);
            (format!("no job with this id is retained; it may have ended earlier, as {kept}"), true)
        }
        (None, None) if !channel.is_ordinary() => (
            "no pending job has this id, and a channel of this kind has no job history".into(),
            false,
        ),
        (None, None) => {
            let erased = if channel.erased() > 0 { ", or it was erased" } else { "" };
            (format!("no job with this id was enqueued for this proxy{erased}"), false)
        }
    };
    if !is_limit || !channel.is_ordinary() {
        return why;
    }
    let remedy = if !channel.has_job_history() && channel.has_chosen_history() {
        "job_history=true on the channel finds every retained job".into()
    } else if !channel.has_chosen_history() {
        format!("{} keeps jobs for a week", advice!(job_history, channel.name()))
    } else if seq.is_some_and(|seq| channel.retains(seq)) {
        "a result that the worker stores keeps it".into()
    } else {
        "a longer retention, without history_events or history_bytes, keeps jobs longer".into()
    };
    format!("{why}; {remedy}")
}

/// How far back the history goes.
fn kept(machine: &Machine, channel: &Channel) -> String {
    let Some(oldest) = channel.accepted_since(channel.history_start()) else {
        return "the channel retains no job that has ended".into();
    };
    let date = std::time::UNIX_EPOCH + Duration::from_micros(machine.calendar().date(oldest).0);
    format!("the channel's history begins at {}", humantime::format_rfc3339_seconds(date))
}
