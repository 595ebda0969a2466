//! The stack traces with which jobs have failed lately.
//!
//! Many jobs fail at one place in a program, so each text is kept once, with the sequences of its jobs. Beyond the
//! limits, the trace that has not been reported for the longest time goes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::rejections::unknown_channel;
use super::state_hash::{self, HashKind};
use super::{Machine, Reply};
use crate::types::{ChannelId, Name, Rejection, Seq, SeqRange, SeqRanges, limits};

crate::machine::commands! { |machine, place|
    RecordStackTrace(trace) => {
        run: machine.record_stack_trace(trace),
        since: 18, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [FailureTexts],
        best_effort: None,
    }
}

const TRACES_MAX: usize = 256;
const TRACES_PER_PROXY_MAX: usize = 32;
/// The runs of consecutive jobs for one trace. Beyond it, the oldest jobs lose theirs.
const RUNS_MAX: usize = 4096;

/// A stack trace, and the jobs whose latest reported failure had it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackTrace {
    pub channel: ChannelId,
    /// A name, because a seek and a restore give a proxy another id.
    pub proxy: Name,
    pub text: String,
    pub sequences: SeqRanges,
}

impl StackTrace {
    fn is_of(&self, channel: ChannelId, proxy: &Name) -> bool {
        self.channel == channel && self.proxy == *proxy
    }
}

impl Machine {
    /// The latest stack trace that was reported for a job, if it is still kept.
    pub fn stack_trace(&self, channel: ChannelId, proxy: &Name, seq: Seq) -> Option<&str> {
        let is_wanted =
            |trace: &&StackTrace| trace.is_of(channel, proxy) && trace.sequences.contains(seq);
        self.stack_traces.iter().find(is_wanted).map(|trace| trace.text.as_str())
    }

    fn record_stack_trace(&mut self, new: &StackTrace) -> Result<Reply, Rejection> {
        self.channel(new.channel).ok_or_else(unknown_channel)?;
        let is_own = |trace: &StackTrace| trace.is_of(new.channel, &new.proxy);
        let text = &new.text[..new.text.floor_char_boundary(limits::STACK_TRACE_BYTES_MAX)];
        let reported = SeqRanges::from_iter(new.sequences.iter());
        let mut sequences = reported.clone();
        let traces = Arc::make_mut(&mut self.stack_traces);
        traces.retain_mut(|trace| {
            if is_own(trace) && trace.text == text {
                sequences.insert_all(&trace.sequences);
                return false;
            }
            if is_own(trace) {
                trace.sequences.remove_all(&reported);
                keep_newest_runs(&mut trace.sequences);
            }
            !trace.sequences.is_empty()
        });
        if traces.iter().filter(|trace| is_own(trace)).count() >= TRACES_PER_PROXY_MAX {
            traces.remove(traces.iter().position(is_own).unwrap_or(0));
        } else if traces.len() >= TRACES_MAX {
            traces.remove(0);
        }
        keep_newest_runs(&mut sequences);
        let (channel, proxy) = (new.channel, new.proxy.clone());
        traces.push(StackTrace { channel, proxy, text: text.into(), sequences });
        Ok(Reply::Done)
    }

    pub(super) fn forget_stack_traces(&mut self, channel: ChannelId) {
        if self.stack_traces.iter().any(|trace| trace.channel == channel) {
            Arc::make_mut(&mut self.stack_traces).retain(|trace| trace.channel != channel);
        }
    }

    /// The terms of the traces in the state hash.
    pub(super) fn stack_trace_terms(&self) -> impl Iterator<Item = u64> {
        let term = |numbered| state_hash::of_value(HashKind::StackTrace, &numbered);
        (0_u64..).zip(self.stack_traces.iter()).map(term)
    }
}

fn keep_newest_runs(sequences: &mut SeqRanges) {
    let excess = sequences.range_count().checked_sub(RUNS_MAX + 1);
    if let Some(last_gone) = excess.and_then(|index| sequences.iter().nth(index)) {
        sequences.remove_range(SeqRange { first: 0, ..last_gone });
    }
}
