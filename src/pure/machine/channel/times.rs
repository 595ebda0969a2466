//! Refuses an event whose own times cannot be obeyed.

use super::Channel;
use crate::machine::TimeOffset;
use crate::machine::old_rules::OldRule;
use crate::types::parse::UNIX_SECONDS;
use crate::types::{Code, EventQos, QosKey, Rejection, Route, Timestamp, advice};

impl Channel {
    /// Refuses an event that could only expire, or whose times are in the wrong unit. One that has crossed a
    /// bridge was in time at its origin, so it is accepted and expires.
    #[inline]
    pub(in crate::machine) fn check_times(
        &self,
        event: &[u8],
        offset: TimeOffset,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let asks = EventQos::read(event);
        if (asks.start_ms, asks.stop_ms, asks.timeout_ms) == (0, 0, 0) {
            return Ok(());
        }
        match self.fault_of_times(asks, offset, now) {
            Some(refusal)
                if Route::read(event).is_none()
                    && !self.slots.level.follows(OldRule::ImpossibleTimesAreAccepted) =>
            {
                Err(refusal)
            }
            _ => Ok(()),
        }
    }

    fn fault_of_times(
        &self,
        asks: EventQos,
        offset: TimeOffset,
        now: Timestamp,
    ) -> Option<Rejection> {
        let refusal = |message: String, hint: &str| {
            Some(Rejection::new(Code::BadRequest, message).hint(hint))
        };
        // A cluster whose own date is in 1970 means such times as they are.
        let is_in_seconds =
            |ms: u64| UNIX_SECONDS.contains(&ms) && now.0 / 1000 > 10 * UNIX_SECONDS.end;
        for (name, ms) in [("stop", asks.stop_ms), ("start", asks.start_ms)] {
            if is_in_seconds(ms) {
                let hint = format!("the unit is milliseconds; for Unix seconds write {ms}000");
                return refusal(format!("the {name} time {ms} is in 1970"), &hint);
            }
        }
        let applies = |key: QosKey| key.resolve(&[&self.qos]) != 0;
        let asks = offset.log_qos(asks);
        let moment = |ms: u64| Timestamp(0).plus_millis(ms);
        let stop = (asks.stop_ms > 0).then(|| moment(asks.stop_ms));
        let timeout = (asks.timeout_ms > 0).then(|| now.plus_millis(asks.timeout_ms.into()));
        let end = stop
            .into_iter()
            .chain(timeout)
            .min()
            .filter(|_| applies(QosKey::STOP_TIME_SUPPORTED))?;
        if end <= now {
            let late_ms = now.millis_since(end);
            return refusal(
                format!("the stop time has passed, {late_ms} ms ago by the cluster's time"),
                concat!(
                    "leave the event out, or give it a later one; ",
                    advice!(status),
                    " warns of wrong clocks"
                ),
            );
        }
        let start = moment(asks.start_ms).max(self.earliest_start(now));
        if end > start || !applies(QosKey::START_TIME_SUPPORTED) {
            return None;
        }
        let wait = if start == moment(asks.start_ms) {
            "its start time"
        } else {
            "the channel's start_delay"
        };
        let (limit, hint) = match Some(end) == stop {
            true => ("stop time", "give it a stop time after its start"),
            false => (
                "timeout",
                "an event's own timeout counts from the publish, so make it longer than the wait",
            ),
        };
        let (wait_ms, end_ms) = (start.millis_since(now), end.millis_since(now));
        refusal(
            format!(
                "the event would expire undelivered: it waits {wait_ms} ms for {wait}, and its {limit} ends after {end_ms} ms"
            ),
            hint,
        )
    }
}
