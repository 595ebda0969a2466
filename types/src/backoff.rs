//! The value of the `redelivery_delay` property.

use std::fmt;
use std::str::FromStr;

use crate::{limits, parse};

/// The step of one hour, which is the last before protocol version 16.
const HOUR_STEP: i64 = 487;
/// The steps after it, in minutes. They use up the numbers that [`BITS`] bits have left.
const LONG_MINUTES: [u64; 24] = [
    75, 90, 120, 150, 180, 240, 300, 360, 420, 480, 540, 600, 720, 960, 1080, 1200, 1440, 2160,
    2880, 4320, 5760, 7200, 8640, 10_080,
];
/// Where doubling begins if no delay precedes it, in milliseconds.
const FIRST_MS: u64 = 1000;
/// Bits per encoded delay.
const BITS: u32 = 9;

/// The delays before an event is redelivered: one for its first failed delivery, one for the
/// second, and so on. Written as `100/1000/45000`, in milliseconds.
///
/// The list has 1 to 7 delays and is packed into one `i64`, like every other property value. Each
/// delay is rounded to one of 511 *steps*: 0 to 99 ms, values with two significant digits up to an
/// hour, and 24 values up to seven days. Steps are numbered from 1 and take 9 bits each. The first is
/// in the lowest bits, and 0 ends the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RedeliveryDelays(i64);

/// The nearest step; of two, the longer.
fn step(wanted_ms: u64) -> Option<i64> {
    let nearest = (1..1_i64 << BITS).rev().min_by_key(|step| millis(*step).abs_diff(wanted_ms));
    nearest.filter(|_| wanted_ms <= limits::NACK_DELAY_MS_MAX)
}

fn millis(step: i64) -> u64 {
    if step > HOUR_STEP {
        return LONG_MINUTES[(step - HOUR_STEP - 1) as usize] * 60_000;
    }
    match step.unsigned_abs().saturating_sub(1) {
        few @ 0..100 => few,
        more => {
            let zeros = (more - 10) / 90;
            (more - zeros * 90) * 10u64.pow(zeros as u32)
        }
    }
}

impl RedeliveryDelays {
    /// The accepted syntax, for help texts and error messages.
    pub const ALLOWED: &str = "up to 7 delays such as 250ms/30s/2h, each 0 to 7 days";

    /// Redeliver immediately.
    pub const NONE: RedeliveryDelays = RedeliveryDelays(1);

    /// The empty list of a proxy that sets no delays. It is no value of the property.
    #[doc(hidden)]
    pub const UNSET: RedeliveryDelays = RedeliveryDelays(0);

    /// Unpacks a property value. Returns `None` if `number` is not a valid list.
    pub fn of_number(number: i64) -> Option<RedeliveryDelays> {
        let backoff = RedeliveryDelays(number);
        let ends = backoff.steps().count() as u32 * BITS;
        let whole = number > 0 && number.checked_shr(ends).unwrap_or(0) == 0;
        whole.then_some(backoff)
    }

    /// The packed property value.
    pub const fn number(self) -> i64 {
        self.0
    }

    fn steps(self) -> impl Iterator<Item = i64> {
        let steps =
            (0..i64::BITS / BITS).map(move |place| self.0 >> (place * BITS) & ((1 << BITS) - 1));
        steps.take_while(|step| *step > 0)
    }

    /// The delay in milliseconds after `failures` failed deliveries. The last delay of the list
    /// repeats.
    pub fn after(self, failures: u32) -> u64 {
        self.steps().take(failures.max(1) as usize).last().map_or(0, millis)
    }

    /// Like [`after`](Self::after), but beyond the list the delay doubles up to `max_ms`, unless that is 0.
    /// `random` then varies it by a fifth, and 0 gives the shortest.
    #[doc(hidden)]
    pub fn doubling(self, failures: u32, max_ms: u64, random: u64) -> u64 {
        let listed = self.steps().count() as u32;
        let last = self.after(failures);
        if failures <= listed {
            return last;
        }
        let first = if last == 0 { FIRST_MS } else { 2 * last };
        let doubled = first << (failures - listed - 1).min(30);
        let longest = (doubled + doubled / 4).min(max_ms);
        let spread = longest / 5;
        (longest - spread + random % (spread + 1)).max(last)
    }

    /// Whether a delay is longer than builds before protocol version 16 allow.
    pub(crate) fn exceeds_an_hour(self) -> bool {
        self.steps().any(|step| step > HOUR_STEP)
    }
}

/// Parses delays separated by `/`, and rounds each to the nearest step.
impl FromStr for RedeliveryDelays {
    type Err = ();

    fn from_str(text: &str) -> Result<RedeliveryDelays, ()> {
        let mut number = 0;
        for (place, pause) in text.split('/').enumerate() {
            let step = parse::millis(pause).ok().and_then(step).ok_or(())?;
            if place as u32 >= i64::BITS / BITS {
                return Err(());
            }
            number |= step << (place as u32 * BITS);
        }
        Ok(RedeliveryDelays(number))
    }
}

impl fmt::Display for RedeliveryDelays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pauses: Vec<String> = self.steps().map(|step| millis(step).to_string()).collect();
        f.write_str(&pauses.join("/"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_a_pause_of_its_own() {
        let pauses: Vec<u64> = (1..512).map(millis).collect();
        assert!(pauses.is_sorted_by(|a, b| a < b));
        assert_eq!((pauses[0], pauses[99], pauses[100]), (0, 99, 100));
        assert_eq!(millis(HOUR_STEP), 3_600_000);
        assert_eq!(pauses.last(), Some(&limits::NACK_DELAY_MS_MAX));
        assert!((1..512).all(|step| self::step(millis(step)) == Some(step)));
    }

    #[test]
    fn lists_are_read_and_shown() {
        for text in ["0", "100", "0/0/1000", "5/10/100/990/45000/900000/3600000"] {
            let backoff: RedeliveryDelays = text.parse().unwrap();
            assert_eq!(backoff.to_string(), text);
            assert_eq!(RedeliveryDelays::of_number(backoff.number()), Some(backoff));
        }
        assert_eq!("0".parse(), Ok(RedeliveryDelays::NONE));
        for wrong in ["", "/", "1/", "-1", "8d", "1/2/3/4/5/6/7/8", "soon"] {
            assert_eq!(wrong.parse::<RedeliveryDelays>(), Err(()), "{wrong}");
        }
        let two: RedeliveryDelays = "100/2000".parse().unwrap();
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|n| two.after(n)), [100, 100, 2000, 2000, 2000]);
        // An empty list, a negative number, and bits after the terminator.
        for number in [0, -1, 1 | 1 << (2 * BITS)] {
            assert_eq!(RedeliveryDelays::of_number(number), None, "{number}");
        }
    }

    #[test]
    fn a_delay_is_rounded_to_the_nearest_step() {
        for (text, expected, is_new) in [
            ("125s/1234", "130000/1200", false),
            ("61m", "3600000", false),
            ("2h", "7200000", true),
            ("1m/1h/1d", "60000/3600000/86400000", true),
            ("13h/7d", "43200000/604800000", true),
        ] {
            let delays: RedeliveryDelays = text.parse().unwrap();
            assert_eq!(delays.to_string(), expected);
            assert_eq!(delays.exceeds_an_hour(), is_new, "{text}");
        }
    }

    #[test]
    fn delays_double_after_the_list_and_stay_within_the_limit() {
        for (text, max_ms, shortest) in [
            ("0", 0, [0, 0, 0, 0]),
            ("0", 60_000, [0, 1000, 2000, 48_000]),
            ("100/5s", 0, [100, 5000, 5000, 5000]),
            ("100/5s", 60_000, [100, 5000, 10_000, 48_000]),
            ("7d", 1000, [604_800_000; 4]),
        ] {
            let delays: RedeliveryDelays = text.parse().unwrap();
            assert_eq!([1, 2, 3, u32::MAX].map(|n| delays.doubling(n, max_ms, 0)), shortest);
        }
        let unset = [1, 2, 3].map(|n| RedeliveryDelays::UNSET.doubling(n, 60_000, 0));
        assert_eq!(unset, [1000, 2000, 4000]);
        let at_limit = (0..1000).map(|random| RedeliveryDelays::UNSET.doubling(9, 2000, random));
        assert_eq!(at_limit.max(), Some(2000));
    }
}
