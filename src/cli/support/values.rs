//! Parses and checks argument values without contacting a cluster: QoS properties, durations,
//! times, sizes and addresses.

use std::time::Duration;

use aqueduct_client::unstable::QosEntry;

use super::exit::{Failure, USAGE};
use super::output;
use crate::server::event_times::now_ms;
use crate::server::qos_warnings;
use crate::types::parse::{self, End, ParseError, UNIX_SECONDS};
use crate::types::{
    Level, PatternError, Qos, QosKey, QosSetting, SettingError, Start, TypePattern, Validity,
    advice, limits,
};
use crate::wire::admin::QosSpec;

/// The longest wait that a flag can ask for: ten years.
pub const FOREVER_SECS: f64 = 315_360_000.0;

/// The default port of a server address.
const CLIENT_PORT: u16 = 7400;

/// The hint for errors about properties.
const PROPERTIES_HINT: &str = concat!(advice!(qos_properties), " lists names, levels and values");

/// Why a property or its value is refused, with the code that the command fails with.
#[derive(Debug, PartialEq, Eq)]
pub struct BadSetting {
    pub code: &'static str,
    pub message: String,
}

impl std::fmt::Display for BadSetting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for BadSetting {}

impl From<SettingError> for BadSetting {
    fn from(error: SettingError) -> BadSetting {
        BadSetting { code: error.code(), message: error.to_string() }
    }
}

impl From<String> for BadSetting {
    fn from(message: String) -> BadSetting {
        BadSetting { code: USAGE, message }
    }
}

/// Parses `PROPERTY=VALUE`; the value `inherit` unsets the property.
pub fn property_change(text: &str) -> Result<QosEntry, BadSetting> {
    let (name, value) = item(text)?
        .split_once('=')
        .ok_or_else(|| format!("'{text}' has no value: write PROPERTY=VALUE; {PROPERTIES_HINT}"))?;
    let entry = typed_entry(name.trim().parse()?, value.trim())?;
    warn_of_value(entry.key(), value);
    Ok(entry)
}

/// Parses a value that a person has written, on the command line or in a file of definitions.
pub fn typed_entry(key: QosKey, text: &str) -> Result<QosEntry, BadSetting> {
    check_unit(key, text)?;
    Ok(QosEntry::parse(key, text)?)
}

/// Refuses a duration without a unit if it deletes, because it may be meant as seconds or days. Requests
/// and reports carry milliseconds, so the cluster cannot make this check.
fn check_unit(key: QosKey, text: &str) -> Result<(), BadSetting> {
    let Some(loss) = key.loss_without_unit(text) else { return Ok(()) };
    let (code, number) = (SettingError::BAD_VALUE, text.trim());
    let message = format!(
        "{code}: {key}={number} has no unit, and {loss} after it; write the unit, as in {number}s, {number}d or {number}ms"
    );
    Err(BadSetting { code, message })
}

/// Warns while parsing, because only the text shows whether a duration is rounded.
fn warn_of_value(key: QosKey, text: &str) {
    if let Some((message, hint)) = qos_warnings::of_value(key, text) {
        output::warn(&message, &hint);
    }
}

/// Parses the time for which a channel keeps every event into milliseconds.
pub fn retention(text: &str) -> Result<u64, BadSetting> {
    let entry = typed_entry(QosKey::RETENTION, text)?;
    Ok(entry
        .setting()
        .1
        .ok_or_else(|| "leave --retention out to have none".to_string())?
        .unsigned_abs())
}

/// Parses the age limit of a history into milliseconds.
pub fn history_age(text: &str) -> Result<u64, BadSetting> {
    millis_of(QosKey::HISTORY_AGE, text)
}

/// Parses the time for which a delivery may stay unsettled into milliseconds.
pub fn ack_wait(text: &str) -> Result<u64, BadSetting> {
    millis_of(QosKey::ACK_WAIT, text)
}

fn millis_of(key: QosKey, text: &str) -> Result<u64, BadSetting> {
    check_unit(key, text)?;
    parse::millis(text).map_err(|why| why.to_string().into())
}

/// Parses `PROPERTY=VALUE` for a new proxy, where `inherit` is an error.
pub fn proxy_property(text: &str) -> Result<QosEntry, BadSetting> {
    match property_change(text)? {
        entry if entry.setting().1.is_some() || entry.channel().is_some() => Ok(entry),
        entry => Err(format!("leave {} out to have it inherited", entry.key()).into()),
    }
}

/// The same for any other new object. Read the results with [`settings`].
pub fn property_value(text: &str) -> Result<QosEntry, BadSetting> {
    let entry = proxy_property(text)?;
    if entry.channel().is_some() {
        return Err(format!("set {} with `proxy create` or `qos set --proxy`", entry.key()).into());
    }
    Ok(entry)
}

/// Splits `PROPERTY=VALUE`, and checks only what the cluster cannot validate.
pub fn property_text(text: &str) -> Result<(String, String), BadSetting> {
    let words = item(text)?.split_once('=').map(|(name, value)| (name.trim(), value.trim()));
    let (name, value) =
        words.ok_or_else(|| format!("'{text}' has no value: write PROPERTY=VALUE"))?;
    if let Ok(key) = name.parse::<QosKey>() {
        check_unit(key, value)?;
    }
    Ok((name.into(), value.into()))
}

/// Splits `KEY=VALUE`, and leaves both as they are.
pub fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) =
        text.split_once('=').ok_or("write KEY=VALUE, or remove it with --remove KEY")?;
    Ok((key.into(), value.into()))
}

/// Checks that each change is valid at this level and given only once. Reports all errors.
pub fn check(level: Level, changes: &[QosSetting]) -> Result<(), Failure> {
    let mut errors: Vec<BadSetting> = Vec::new();
    for (index, (property, value)) in changes.iter().enumerate() {
        errors.extend(property.check(level, *value).err().map(BadSetting::from));
        if changes[..index].iter().any(|(before, _)| before == property) {
            errors.push(format!("{property} is given twice; give it once").into());
        }
    }
    if errors.is_empty() {
        return Ok(());
    }
    let code = errors.iter().map(|error| error.code).find(|code| *code != USAGE).unwrap_or(USAGE);
    let messages = Vec::from_iter(errors.into_iter().map(|error| error.message));
    Err(Failure::usage(messages.join("; ")).code(code).hint(PROPERTIES_HINT))
}

/// The checked QoS of a new object at this level.
pub fn qos(level: Level, changes: &[QosSetting]) -> Result<Qos, Failure> {
    check(level, changes)?;
    Ok(changes.iter().copied().collect())
}

/// Checks changes like [`check`], and returns them as a request carries them.
pub fn qos_spec(level: Level, changes: &[QosEntry]) -> Result<QosSpec, Failure> {
    check(level, &settings(changes))?;
    Ok(changes.iter().map(|entry| (entry.key().to_string(), entry.text())).collect())
}

/// All that these entries set: a rate such as `30/m` sets its period too.
pub fn settings(entries: &[QosEntry]) -> Vec<QosSetting> {
    entries.iter().flat_map(QosEntry::settings).collect()
}

/// Combines `--qos` properties with the flags that are shorthand for a property.
pub fn with_flags<const N: usize>(
    named: &[QosEntry],
    flags: [(QosKey, Option<u64>); N],
) -> Vec<QosSetting> {
    // Saturate, so that the range check reports a value that is too large.
    let change = |(property, value): (QosKey, Option<u64>)| {
        Some((property, Some(i64::try_from(value?).unwrap_or(i64::MAX))))
    };
    settings(named).into_iter().chain(flags.into_iter().filter_map(change)).collect()
}

/// Parses the value of an event property, and checks its range.
fn number(property: QosKey, text: &str) -> Result<i64, BadSetting> {
    match property.parse_value(text) {
        Ok(Some(value)) => Ok(value),
        Ok(None) => {
            Err(format!("`inherit` does not apply to an event: leave {property} out").into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Parses an event priority.
pub fn priority(text: &str) -> Result<i16, BadSetting> {
    number(QosKey::PRIORITY, text)
        .and_then(|value| i16::try_from(value).map_err(|why| why.to_string().into()))
}

/// Parses an event timeout into milliseconds.
pub fn event_timeout(text: &str) -> Result<u32, BadSetting> {
    let millis = number(QosKey::TIMEOUT, text)?;
    check_unit(QosKey::TIMEOUT, text)?;
    u32::try_from(millis).map_err(|why| why.to_string().into())
}

/// Parses a start time into Unix milliseconds.
pub fn start_time(text: &str) -> Result<u64, BadSetting> {
    time_of(QosKey::START_TIME, text)
}

/// Parses a stop time into Unix milliseconds.
pub fn stop_time(text: &str) -> Result<u64, BadSetting> {
    time_of(QosKey::STOP_TIME, text)
}

fn time_of(property: QosKey, text: &str) -> Result<u64, BadSetting> {
    let code = SettingError::BAD_VALUE;
    let moment = moment(text)
        .map_err(|why| BadSetting { code, message: format!("{code}: {property}: {why}") })?;
    // 0 means that there is no such time, which only a bare 0 asks for.
    let moment = if text.trim().parse() == Ok(0u64) { 0 } else { moment.max(1) };
    number(property, &moment.to_string()).map(i64::unsigned_abs)
}

/// Parses a pattern of event types. Prints a note if it looks like a list of patterns.
pub fn type_pattern(text: &str) -> Result<TypePattern, PatternError> {
    if text.contains(',') {
        let text = output::escape(text);
        eprintln!("note: '{text}' is one pattern, comma included; repeat --type for several");
    }
    text.parse()
}

/// Parses a time into Unix milliseconds. Prints a note if it has no zone and is read as UTC.
pub fn moment(text: &str) -> Result<u64, ParseError> {
    let moment = parse::moment(text, now_ms())?;
    if moment.assumed_utc {
        note_utc(text);
    }
    Ok(moment.millis)
}

fn note_utc(text: &str) {
    let text = text.trim();
    eprintln!("note: '{text}' has no time zone and is read as UTC; add one, as Z or +01:00");
}

/// Parses a position in a channel. Prints a note if it is a time that may be meant otherwise.
pub fn start(text: &str) -> Result<Start, ParseError> {
    let position = parse::position(text, now_ms())?;
    if position.assumed_utc {
        note_utc(text);
    }
    Ok(position.start)
}

/// Parses the position at which a reader ends, with the notes of [`start`].
pub fn end(text: &str) -> Result<End, ParseError> {
    if let Start::Seq(seq) = start(text)?
        && UNIX_SECONDS.contains(&seq)
        && !text.contains(':')
    {
        eprintln!("note: {seq} is read as a sequence; for Unix seconds write time:{seq}000");
    }
    parse::end(text, now_ms())
}

/// Parses a bare number of seconds, a duration with units, or `forever`. The result is capped at
/// [`FOREVER_SECS`], so that no deadline overflows.
pub fn seconds(text: &str) -> Result<f64, ParseError> {
    let seconds = match text.trim().parse::<f64>() {
        Ok(seconds) if seconds >= 0.0 => seconds.abs(),
        _ if parse::spells(text, "forever") => FOREVER_SECS,
        _ => parse::duration(text)?.as_secs_f64(),
    };
    Ok(seconds.min(FOREVER_SECS))
}

/// Parses the lifetime of a token or an access key.
pub fn lifetime(text: &str) -> Result<Validity, String> {
    if parse::spells(text, "never") || parse::spells(text, "forever") {
        return Ok(Validity::Unlimited);
    }
    // A bare 90 would be seconds, as elsewhere, and is more likely to mean days.
    let length = parse::duration(text).map_err(|why| why.to_string())?;
    let allowed = limits::TOKEN_LIFETIME_MS_MIN..=limits::TOKEN_LIFETIME_MS_MAX;
    let ms = u64::try_from(length.as_millis()).ok().filter(|ms| allowed.contains(ms));
    ms.map(Validity::ExpiresInMs)
        .ok_or_else(|| "write a duration from 1s to 3650d, or `never`".into())
}

/// Parses the length of a lease.
pub fn lease(text: &str) -> Result<Duration, String> {
    let length = Duration::from_secs_f64(seconds(text).map_err(|why| why.to_string())?);
    match length <= Duration::from_millis(limits::LEASE_MS_MAX) {
        true => Ok(length),
        false => Err(concat!(
            "a lease lasts at most 12h, and a bare number is seconds; renew the lease with ",
            advice!(touch),
            " for longer work"
        )
        .into()),
    }
}

/// Parses the size of an event body into bytes.
pub fn body_size(text: &str) -> Result<usize, String> {
    let bytes = parse::size(text).map_err(|why| why.to_string())?;
    let most = limits::EVENT_BYTES_CEILING;
    let fits = usize::try_from(bytes).ok().filter(|bytes| *bytes <= most);
    fits.ok_or_else(|| format!("no event can be larger than {}", output::bytes(most as u64)))
}

/// Parses one client address of a list, with or without a scheme, and adds the default port.
pub fn server(text: &str) -> Result<String, String> {
    parse::server(item(text)?, CLIENT_PORT).map_err(|why| why.to_string())
}

/// Trims an item of a comma-separated list. An empty item usually means the shell split the list.
pub fn item(text: &str) -> Result<&str, String> {
    match text.trim() {
        "" => Err("an item is empty: remove a stray comma, or quote a list that has spaces".into()),
        item => Ok(item),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_read_or_taught() {
        for (text, key, value) in [
            ("OrderPolicy=Priority", QosKey::ORDER_POLICY, Some(2)),
            ("timeout=inherit", QosKey::TIMEOUT, None),
            (" on-filter-error = dead-letter", QosKey::ON_FILTER_ERROR, Some(2)),
        ] {
            assert_eq!(property_change(text), Ok((key, value).into()), "{text}");
        }
        let said = |text| property_value(text).unwrap_err().message;
        assert!(said("order_policy").contains("PROPERTY=VALUE"));
        assert!(said("colour=red").contains("bad_property"));
        assert!(said("order_policy=random").contains("any, fifo, priority, deadline"));
        assert!(said("pacing_interval=-1").contains("0 to 3600000 ms"));
        assert!(said("dead_letter_channel=failed").contains("with `proxy create`"));
        assert!(said("timeout=inherit").contains("leave timeout out"));
    }

    #[test]
    fn levels_and_repeats_are_checked_before_anybody_is_asked() {
        let changes = [5, 6].map(|length| (QosKey::MAX_QUEUE_LENGTH, Some(length)));
        assert!(check(Level::Channel, &changes[..1]).is_ok());
        let twice = check(Level::Channel, &changes).unwrap_err();
        assert!(twice.message.contains("max_queue_length is given twice"), "{}", twice.message);
        let level = qos(Level::Proxy, &changes[..1]).unwrap_err();
        assert_eq!(level.exit, super::super::exit::Exit::Usage);
        assert_eq!(level.code, "unavailable_property", "{}", level.message);
        assert!(level.message.contains("a channel"), "{}", level.message);
    }

    #[test]
    fn durations_and_priorities_name_their_range() {
        assert_eq!([event_timeout("250ms"), event_timeout("0")], [Ok(250), Ok(0)]);
        assert!(event_timeout("250").unwrap_err().message.contains("as in 250s"));
        assert_eq!(event_timeout("1m 30s"), Ok(90_000));
        assert_eq!(event_timeout("1us"), Ok(1), "never rounded to none");
        for wrong in ["soon", "60 days", "-1", ""] {
            let said = event_timeout(wrong).unwrap_err().message;
            assert!(said.contains("timeout") && said.contains("0 to 4294967295 ms"), "{said}");
        }
        assert_eq!(priority("-7"), Ok(-7));
        assert!(priority("40000").unwrap_err().message.contains("-32767 to 32767"));
        assert!(priority("inherit").unwrap_err().message.contains("leave priority out"));
    }

    #[test]
    fn times_of_events_name_their_property() {
        assert_eq!(start_time("2027-01-31T13:00:00+0100"), Ok(1_801_396_800_000));
        assert_eq!([stop_time("0"), stop_time("1970-01-01T00:00:00Z")], [Ok(0), Ok(1)]);
        let late = start_time("253402300800000").unwrap_err().message;
        assert!(late.contains("start_time") && late.contains("253402300799999"), "{late}");
        assert!(
            stop_time("never").unwrap_err().message.contains("stop_time: 'never' is not a time")
        );
    }

    #[test]
    fn seconds_are_bare_or_have_units_and_never_overflow() {
        for (text, expected) in [("1.5", 1.5), ("0", 0.0), ("250ms", 0.25), ("2m", 120.0)] {
            assert_eq!(seconds(text), Ok(expected), "{text}");
        }
        for text in ["forever", "inf", "1e400", "9223372036854775807", "5000y"] {
            assert_eq!(seconds(text), Ok(FOREVER_SECS), "{text}");
        }
        for text in ["", "-1", "NaN", "soon"] {
            assert!(seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_rate_in_a_flag_keeps_its_period() {
        let read = |text| settings(&[property_value(text).unwrap()]);
        let most = (QosKey::RATE_LIMIT, Some(1_000_000_000));
        assert_eq!(read("rate_limit=1000000000"), [most]);
        assert_eq!(
            read("rate_limit=1000000000/7d"),
            [most, (QosKey::RATE_LIMIT_PERIOD, Some(604_800_000))]
        );
    }
}
