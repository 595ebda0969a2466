//! The rate at which a proxy delivers the events of each key.

use std::fmt;
use std::str::FromStr;

use crate::{limits, parse};

const WEEK_MS: u64 = 604_800_000;
/// The units in which a period is shown.
const UNITS: [(u32, &str); 5] =
    [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"), (1, "ms")];

/// The value of `rate_limit_per_key`: so many deliveries in a period, such as `30/m`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRate {
    count: u32,
    period_ms: u32,
}

impl KeyRate {
    /// No limit.
    pub const NONE: KeyRate = KeyRate { count: 0, period_ms: 0 };

    pub(crate) const ALLOWED: &str =
        "0, or a rate between 1/m and 100/s, such as 30/m, 2/s, 600/h or 5/10s";

    /// `None` if the deliveries would be too close together or too far apart.
    fn new(count: u64, period_ms: u64) -> Option<KeyRate> {
        let shortest = count.checked_mul(limits::KEY_INTERVAL_MS_MIN)?;
        let longest = count.checked_mul(limits::KEY_INTERVAL_MS_MAX)?;
        if count == 0 || !(shortest..=longest.min(WEEK_MS)).contains(&period_ms) {
            return None;
        }
        Some(KeyRate { count: count.try_into().ok()?, period_ms: period_ms.try_into().ok()? })
    }

    /// The rate that a QoS value stands for, if any.
    pub fn of_number(number: i64) -> Option<KeyRate> {
        match u64::try_from(number).ok()? {
            0 => Some(KeyRate::NONE),
            bits => KeyRate::new(bits >> 32, bits & u64::from(u32::MAX)),
        }
    }

    /// Its QoS value, which is stored: the count in the upper half, and the period in the lower.
    pub const fn number(self) -> i64 {
        (self.count as i64) << 32 | self.period_ms as i64
    }

    /// Whether there is a limit.
    pub fn is_set(self) -> bool {
        self.count > 0
    }

    /// The least time between two deliveries of a key, in microseconds; 0 without a limit.
    pub fn interval_us(self) -> u64 {
        (u64::from(self.period_ms) * 1000).div_ceil(self.count.max(1).into())
    }
}

/// Reads `30` or `0.5` as a fraction.
fn fraction(text: &str) -> Option<(u64, u64)> {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
    let decimals = decimals.trim_end_matches('0');
    let denominator = 10u64.checked_pow(decimals.len().try_into().ok()?)?;
    Some((format!("{whole}{decimals}").parse().ok()?, denominator))
}

/// Reads `30/m`, `30 per minute`, `5/10s` or `0.5/s`. A bare number is per second, as in `rate_limit`.
impl FromStr for KeyRate {
    type Err = ();

    fn from_str(text: &str) -> Result<KeyRate, ()> {
        if text.trim() == "0" || parse::spells(text, "off") {
            return Ok(KeyRate::NONE);
        }
        let parts = text.split_once('/').or_else(|| text.split_once(" per "));
        let (count, period) = parts.unwrap_or((text, "s"));
        let (count, scale) = fraction(count.trim()).ok_or(())?;
        let period = period.trim();
        let one = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
        let period = parse::duration(&format!("{one}{period}")).map_err(drop)?;
        let period_ms = u64::try_from(period.as_nanos().div_ceil(1_000_000)).map_err(drop)?;
        KeyRate::new(count, period_ms.saturating_mul(scale)).ok_or(())
    }
}

impl fmt::Display for KeyRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let KeyRate { count, period_ms } = *self;
        match UNITS.into_iter().find(|(ms, _)| period_ms.is_multiple_of(*ms)) {
            Some((ms, unit)) if period_ms == ms => write!(f, "{count}/{unit}"),
            Some((ms, unit)) if count > 0 => write!(f, "{count}/{}{unit}", period_ms / ms),
            _ => f.write_str("0"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Level, Qos, QosKey};

    const KEY: QosKey = QosKey::RATE_LIMIT_PER_KEY;

    #[test]
    fn a_rate_is_read_as_people_write_it() {
        for (texts, shown, interval_us) in [
            (&["30/m", "30/min", " 30 / Minute", "30 per minute", "30/60s"][..], "30/m", 2_000_000),
            (&["2/s", "2", "2.0", "2/sec", "2/second", "2/1000ms"], "2/s", 500_000),
            (&["600/h", "600/hr", "600/hour"], "600/h", 6_000_000),
            (&["5/10s", "0.5/s", ".5", "5 per 10 seconds"], "5/10s", 2_000_000),
            (&["1440/d", "1440/day"], "1440/d", 60_000_000),
            (&["100/s"], "100/s", 10_000),
            (&["3/s"], "3/s", 333_334),
            (&["1/1.5s"], "1/1500ms", 1_500_000),
            (&["0", "Off"], "0", 0),
        ] {
            for text in texts.iter().chain([&shown]) {
                let rate = KeyRate::of_number(KEY.parse_value(text).unwrap().unwrap()).unwrap();
                assert_eq!((rate.to_string().as_str(), rate.interval_us()), (shown, interval_us));
            }
        }
    }

    #[test]
    fn a_rate_outside_the_range_is_refused_with_the_range() {
        let huge = format!("{}/s", u64::MAX);
        for text in ["101/s", "59/h", "1/61s", "0/m", "30/", "/m", "30/60", "-1/m", "", ".", &huge]
        {
            let said = KEY.parse_value(text).unwrap_err().to_string();
            assert!(said.contains("between 1/m and 100/s, such as 30/m"), "{text}: {said}");
        }
        for number in [-1, 30, 1 << 32, i64::MAX] {
            assert!(KEY.check(Level::Proxy, Some(number)).is_err(), "{number}");
        }
    }

    #[test]
    fn the_stored_number_stays_the_same_and_older_clients_do_not_see_it() {
        let json = r#"{"rate_limit_per_key":"30/m"}"#;
        let mut qos: Qos = serde_json::from_str(json).unwrap();
        assert_eq!(qos.value(KEY), Some(128_849_078_880));
        assert_eq!((serde_json::to_string(&qos).unwrap().as_str(), qos.since()), (json, 19));
        qos.retain_known(18);
        assert_eq!(qos, Qos::default());
    }
}
