//! Finds valid schedules whose times are probably not those that their author means.

use crate::core::machine::ScheduleDefinition;
use crate::wire::admin::ScheduleWarning;

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

pub(crate) fn warnings(definition: &ScheduleDefinition) -> Vec<ScheduleWarning> {
    let ScheduleDefinition { expression, zone, .. } = definition;
    if expression.to_ascii_lowercase().starts_with("@every") {
        return of_interval(zone).into_iter().collect();
    }
    of_weekdays(expression).into_iter().chain(of_zone(zone)).collect()
}

fn of_interval(zone: &str) -> Option<ScheduleWarning> {
    let message = format!(
        "the zone {zone} does not change the times of an interval, which counts from 1970 in UTC"
    );
    let hint = "for a local time of day, write '@daily' or an expression such as '0 9 * * *'";
    (!matches!(zone, "UTC" | "Etc/UTC")).then(|| warning(message, hint))
}

/// Quartz has a field for seconds and the sign `?`, and numbers the weekdays from 1 for Sunday.
fn of_weekdays(expression: &str) -> Option<ScheduleWarning> {
    let fields: Vec<_> = expression.split(' ').collect();
    let field = fields.get(5).or(fields.get(4).filter(|_| expression.contains('?')))?;
    let ranges = field.split(',').filter_map(|item| item.split(['/', '#']).next());
    let words = ranges.flat_map(|range| range.split(['-', 'L', 'l']));
    let day = words.filter_map(|word| word.parse::<usize>().ok()).min()?;
    // Quartz has no weekday 0.
    let theirs = WEEKDAYS.get(day.checked_sub(1)?)?;
    let ours = WEEKDAYS[day % 7];
    let message = format!("weekday {day} is {ours} here, as in cron, but {theirs} in Quartz");
    (*field != "1-7").then(|| warning(message, "write weekdays as names, such as MON-FRI"))
}

fn of_zone(zone: &str) -> Option<ScheduleWarning> {
    if let Some(hours) = zone.strip_prefix("Etc/GMT") {
        let hours = hours.parse::<i8>().ok().filter(|hours| *hours != 0)?;
        let message = format!("the zone {zone} is UTC{:+}, with the opposite sign", -hours);
        return Some(warning(message, "use the zone of a city, such as Europe/Berlin"));
    }
    let cities = match zone {
        "EST" => "America/New_York, or America/Panama",
        "MST" => "America/Denver, or America/Phoenix",
        "GMT" => "Europe/London, or UTC",
        _ => return None,
    };
    let message = format!("the zone {zone} has no daylight saving time");
    Some(warning(message, &format!("use {cities} for the same offset all year")))
}

fn warning(message: String, hint: &str) -> ScheduleWarning {
    let mut warning = ScheduleWarning::default();
    warning.message = message;
    warning.hint = hint.into();
    warning
}
