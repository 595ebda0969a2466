//! The times of a cron expression or an interval. All are whole seconds.

use aqueduct_client::unstable::shorten;
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::ZonedDateTime;
use jiff::tz::TimeZone;

use super::spelling;
use crate::core::machine::ScheduleDefinition;
use crate::types::limits::{SCHEDULE_EXPRESSION_BYTES_MAX, SCHEDULE_MISSED_MAX};
use crate::types::{Code, Rejection, Timestamp, parse};

const SECOND_US: u64 = 1_000_000;
const INTERVAL_SECONDS_MAX: u64 = 366 * 86_400;
const FORMS: &str = "write minute (0-59), hour (0-23), day (1-31), month (1-12, JAN-DEC) and \
    weekday (0-7, SUN-SAT) in quotes, as '30 2 * * MON-FRI'; or '@daily' or '@every 5m'";

/// A parsed expression in its time zone.
pub(crate) struct Times {
    rule: Rule,
    zone: TimeZone,
}

enum Rule {
    /// The multiples of so many microseconds since the Unix epoch.
    Every(u64),
    Cron(Box<Cron>),
}

impl Times {
    pub fn of(definition: &ScheduleDefinition) -> Result<Times, Rejection> {
        Times::parse(&definition.expression, &definition.zone)
    }

    pub fn parse(expression: &str, zone: &str) -> Result<Times, Rejection> {
        let rule = Rule::parse(expression).map_err(|why| {
            let message = format!("'{}' is not a schedule: {why}", shorten(expression, 80));
            Rejection::new(Code::BadRequest, message).hint(FORMS)
        })?;
        let found = TimeZone::get(zone).ok().filter(|found| found.iana_name().is_some());
        let zone = found.ok_or_else(|| {
            let message = format!("there is no time zone '{}'", shorten(zone, 80));
            Rejection::new(Code::BadRequest, message)
                .hint("use a name of the IANA database, such as Europe/Berlin, or UTC")
        })?;
        Ok(Times { rule, zone })
    }

    /// The zone's name as the database spells it.
    pub fn zone_name(&self) -> &str {
        self.zone.iana_name().unwrap_or_default()
    }

    /// The first time after `time`, if there is one.
    pub fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let next = match &self.rule {
            Rule::Every(interval) => (time.0 / interval + 1).checked_mul(*interval).map(Timestamp),
            Rule::Cron(cron) => {
                timestamp(&cron.find_next_occurrence(&self.zoned(time), false).ok()?)
            }
        };
        next.filter(|next| *next > time)
    }

    /// The latest of the times from `due` to `now`, and the number of the others.
    pub fn latest(&self, due: Timestamp, now: Timestamp) -> (Timestamp, u64) {
        let cron = match &self.rule {
            Rule::Every(interval) => {
                let missed = now.0.saturating_sub(due.0) / interval;
                return (Timestamp(due.0 + missed * interval), missed);
            }
            Rule::Cron(cron) => cron,
        };
        let mut time = due;
        for missed in 0..SCHEDULE_MISSED_MAX {
            match self.after(time) {
                Some(next) if next <= now => time = next,
                _ => return (time, missed),
            }
        }
        let latest = cron.find_previous_occurrence(&self.zoned(now), true).ok();
        (latest.as_ref().and_then(timestamp).unwrap_or(time).clamp(time, now), SCHEDULE_MISSED_MAX)
    }

    /// A time in RFC 3339, with the zone's offset.
    pub fn text(&self, time: Timestamp) -> String {
        let time = instant(time);
        match self.zone.to_offset(time) {
            offset if offset.seconds() == 0 => time.to_string(),
            offset => time.display_with_offset(offset).to_string(),
        }
    }

    fn zoned(&self, time: Timestamp) -> ZonedDateTime {
        instant(time).to_zoned_datetime(self.zone.clone())
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Rule, String> {
        if text.len() > SCHEDULE_EXPRESSION_BYTES_MAX {
            return Err(format!("it has more than {SCHEDULE_EXPRESSION_BYTES_MAX} bytes"));
        }
        let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
        if first.eq_ignore_ascii_case("@every") {
            let interval = parse::duration(rest).map_err(|why| why.to_string())?;
            if interval.subsec_nanos() > 0
                || !(1..=INTERVAL_SECONDS_MAX).contains(&interval.as_secs())
            {
                return Err("an interval has whole seconds, from 1s to 366d".into());
            }
            return Ok(Rule::Every(interval.as_secs() * SECOND_US));
        }
        spelling::check_numbers(text)?;
        // With the default rule, `30 2,14 * * *` would fire twice in a repeated hour.
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard);
        match parser.sloppy_ranges(true).build().parse(&spelling::standard(text)) {
            Ok(cron) => Ok(Rule::Cron(Box::new(cron))),
            Err(why) => Err(why.to_string().trim_end_matches('.').into()),
        }
    }
}

/// `time` without its fraction of a second.
pub(super) fn instant(time: Timestamp) -> jiff::Timestamp {
    jiff::Timestamp::from_second((time.0 / SECOND_US) as i64).unwrap_or(jiff::Timestamp::MAX)
}

fn timestamp(time: &ZonedDateTime) -> Option<Timestamp> {
    u64::try_from(time.timestamp().as_microsecond()).ok().map(Timestamp)
}
