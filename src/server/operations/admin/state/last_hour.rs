//! The rates and backlogs of the last hour. Every node records them, so they outlive a failover.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::types::ChannelId;
use crate::wire::admin::{ChannelCounts, RateSample};

/// The time between samples.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(20);
const HOUR: Duration = Duration::from_secs(3_600);

/// The counts of all channels at one time.
pub type Counts = BTreeMap<ChannelId, ChannelCounts>;

/// One channel in one interval. Single precision is enough for a chart.
struct ChannelSample {
    channel: ChannelId,
    accepted_per_s: f32,
    acked_per_s: f32,
    pending: f32,
}

/// The samples, by the time on the monotonic clock. Idle channels take no space in them.
#[derive(Default)]
pub struct LastHour {
    samples: VecDeque<(Duration, Box<[ChannelSample]>)>,
    previous: Option<(Duration, Counts)>,
}

impl LastHour {
    /// Adds the interval since the previous counts.
    pub fn record(&mut self, now: Duration, counts: Counts) {
        self.samples.retain(|(at, _)| now.saturating_sub(*at) < HOUR);
        if let Some((then, before)) = self.previous.take().filter(|(then, _)| *then < now) {
            let seconds = (now - then).as_secs_f32();
            let none = ChannelCounts::default();
            let channels = counts.iter().map(|(&channel, after)| {
                let before = before.get(&channel).unwrap_or(&none);
                ChannelSample {
                    channel,
                    accepted_per_s: after.accepted.saturating_sub(before.accepted) as f32 / seconds,
                    // It falls when a proxy is deleted.
                    acked_per_s: after.acked.saturating_sub(before.acked) as f32 / seconds,
                    pending: after.pending as f32,
                }
            });
            let busy = channels.filter(|channel| {
                channel.accepted_per_s + channel.acked_per_s + channel.pending > 0.0
            });
            self.samples.push_back((now, busy.collect()));
        }
        self.previous = Some((now, counts));
    }

    /// Leaves a gap, so that what a node applies after an absence does not show as a rate.
    pub fn interrupt(&mut self) {
        self.previous = None;
    }

    /// The sums over `channels`, which are sorted. The oldest comes first.
    pub fn sums(&self, now: Duration, channels: &[ChannelId]) -> Vec<RateSample> {
        let sums = self.samples.iter().map(|(at, samples)| {
            let mut sum = RateSample::default();
            sum.age_ms = now.saturating_sub(*at).as_millis() as u64;
            for sample in
                samples.iter().filter(|sample| channels.binary_search(&sample.channel).is_ok())
            {
                sum.accepted_per_min += (sample.accepted_per_s * 60.0).round() as u64;
                sum.acked_per_min += (sample.acked_per_s * 60.0).round() as u64;
                sum.pending += sample.pending as u64;
            }
            sum
        });
        sums.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records channels 1 and 2, which accept 1 and 2 events a second.
    fn record(last_hour: &mut LastHour, step: u32) {
        let now = SAMPLE_EVERY * step;
        let counts = [(ChannelId(1), 1), (ChannelId(2), 2)].map(|(channel, rate)| {
            let mut counts = ChannelCounts::default();
            counts.accepted = now.as_secs() * rate;
            counts.pending = 7;
            (channel, counts)
        });
        last_hour.record(now, counts.into());
    }

    #[test]
    fn one_hour_is_kept_and_summed_over_the_chosen_channels() {
        let mut last_hour = LastHour::default();
        (0..=500).for_each(|step| record(&mut last_hour, step));
        let both = last_hour.sums(SAMPLE_EVERY * 500, &[ChannelId(1), ChannelId(2)]);
        assert_eq!((both.len(), both[0].age_ms, both[179].age_ms), (180, 3_580_000, 0));
        assert!(both.iter().all(|sum| (sum.accepted_per_min, sum.pending) == (180, 14)));
        let one = last_hour.sums(SAMPLE_EVERY * 500, &[ChannelId(2)]);
        assert_eq!((one[0].accepted_per_min, one[0].acked_per_min, one[0].pending), (120, 0, 7));
    }

    #[test]
    fn no_sample_spans_an_interruption() {
        let mut last_hour = LastHour::default();
        record(&mut last_hour, 0);
        last_hour.interrupt();
        record(&mut last_hour, 2);
        assert_eq!(last_hour.sums(SAMPLE_EVERY * 2, &[ChannelId(1)]), []);
    }
}
