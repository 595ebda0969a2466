//! The value of the `redelivery_delay` property.

use std::fmt;
use std::str::FromStr;

/// The longest delay, in milliseconds: one hour.
const LONGEST_MS: u64 = 3_600_000;
/// Bits per encoded delay.
const BITS: u32 = 9;

/// The delays before an event is redelivered: one for its first failed delivery, one for the
/// second, and so on. Written as `100/1000/45000`, in milliseconds.
///
/// The list has 1 to 7 delays and is packed into one `i64`, like every other property value. Each
/// delay is one of 487 *steps*: 0 to 99 ms, then values with two significant digits. Steps are
/// numbered from 1 and take 9 bits each. The first is in the lowest bits, and 0 ends the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RedeliveryDelays(i64);

fn step(millis: u64) -> Option<i64> {
    let (mut digits, mut zeros) = (millis, 0);
    while digits > 99 {
        if digits % 10 > 0 {
            return None;
        }
        (digits, zeros) = (digits / 10, zeros + 1);
    }
    let step = if zeros == 0 { digits } else { zeros * 90 + digits };
    (millis <= LONGEST_MS).then_some(step as i64 + 1)
}

fn millis(step: i64) -> u64 {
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
    pub const ALLOWED: &str =
        "up to 7 delays such as 10/250/45000, each 0 to 3600000 ms with 2 significant digits";

    /// Redeliver immediately.
    pub const NONE: RedeliveryDelays = RedeliveryDelays(1);

    /// Unpacks a property value. Returns `None` if `number` is not a valid list.
    pub fn of_number(number: i64) -> Option<RedeliveryDelays> {
        let backoff = RedeliveryDelays(number);
        let ends = backoff.steps().count() as u32 * BITS;
        let valid = |step: i64| self::step(millis(step)) == Some(step);
        let whole = number > 0 && number.checked_shr(ends).unwrap_or(0) == 0;
        (whole && backoff.steps().all(valid)).then_some(backoff)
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
}

/// Parses delays separated by `/`.
impl FromStr for RedeliveryDelays {
    type Err = ();

    fn from_str(text: &str) -> Result<RedeliveryDelays, ()> {
        let mut number = 0;
        for (place, pause) in text.split('/').enumerate() {
            let step = super::parse::millis(pause).ok().and_then(step).ok_or(())?;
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
        let pauses: Vec<u64> = (1..488).map(millis).collect();
        assert!(pauses.is_sorted_by(|a, b| a < b));
        assert_eq!((pauses[0], pauses[99], pauses[100]), (0, 99, 100));
        assert_eq!(pauses.last(), Some(&LONGEST_MS));
        assert!((1..488).all(|step| self::step(millis(step)) == Some(step)));
    }

    #[test]
    fn lists_are_read_and_shown() {
        for text in ["0", "100", "0/0/1000", "5/10/100/990/45000/900000/3600000"] {
            let backoff: RedeliveryDelays = text.parse().unwrap();
            assert_eq!(backoff.to_string(), text);
            assert_eq!(RedeliveryDelays::of_number(backoff.number()), Some(backoff));
        }
        assert_eq!("0".parse(), Ok(RedeliveryDelays::NONE));
        for wrong in ["", "/", "1/", "-1", "1234", "3700000", "1/2/3/4/5/6/7/8", "soon"] {
            assert_eq!(wrong.parse::<RedeliveryDelays>(), Err(()), "{wrong}");
        }
        let two: RedeliveryDelays = "100/2000".parse().unwrap();
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|n| two.after(n)), [100, 100, 2000, 2000, 2000]);
        // An empty list, an invalid step, and bits after the terminator.
        for number in [0, -1, 500, 1 | 1 << (2 * BITS), i64::MAX] {
            assert_eq!(RedeliveryDelays::of_number(number), None, "{number}");
        }
    }
}
