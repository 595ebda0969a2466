//! `qos`: lists the QoS properties, and shows, sets and validates their values.

use aqueduct_client::unstable::QosEntry;
use serde::Serialize;

use super::losses::{self, Review};

use crate::args::{Common, Qos};
use crate::server::actions;
use crate::server::qos_warnings;
use crate::server::reports::PropertyList;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output, values};
use crate::types::{
    self, Domain, ExpectedLoss, Forecast, Level, PropertyValue, PropertyValues, QosKey, QosSource,
    QosValues,
};
use crate::wire::admin::{Answer, Cut, QosFault, QosSpec, QosValidation};

/// Runs a `qos` command.
pub async fn run(common: &Common, command: &Qos) -> Result<Exit, Failure> {
    match command {
        Qos::Properties => output::result(common.output, &PropertyList::all(), properties),
        Qos::Get { target } => {
            let answer = connect::admin(common)?.qos_values(&target.target()).await?;
            output::result(common.output, &answer, |a| report(&a.value));
        }
        Qos::Set { target, changes, yes, dry_run }
        | Qos::Unset { target, changes, yes, dry_run } => {
            let target = target.target();
            let spec = values::qos_spec(target.level(), changes)?;
            let admin = connect::admin(common)?;
            let action = actions::set_qos(&admin, &target, &spec).await?;
            let Some((answer, cut)) =
                (Review { common, yes: *yes, dry_run: *dry_run }).run(action).await?
            else {
                return Ok(Exit::Ok);
            };
            output::result(common.output, &Changed { answer, cut }, |c| changed(c, changes));
        }
        Qos::Validate { target, wish: settings } => {
            let spec: QosSpec = settings.iter().cloned().collect();
            let admin = connect::admin(common)?;
            let answer = admin.validate_qos(&target.target(), &spec).await?;
            let forecast =
                actions::set_qos(&admin, &target.target(), &spec).await?.preview.forecast;
            let answer = Validation::of(answer, &spec, &forecast);
            output::result(common.output, &answer, |a| validation_text(&a.value));
            forecast.losses.iter().for_each(|loss| output::warn(&loss.message, ""));
            losses::warn(&forecast.warnings);
            for (message, hint) in qos_warnings::of_values(&spec) {
                output::warn(&message, &hint);
            }
            return Ok(if answer.value.ok { Exit::Ok } else { Exit::CheckFailed });
        }
    }
    Ok(Exit::Ok)
}

/// The result of `qos set` in JSON.
#[derive(Serialize)]
struct Changed {
    #[serde(flatten)]
    answer: Answer<QosValues>,
    cut: Cut,
}

/// A [`QosValidation`] that lists every property of its level.
#[derive(Serialize)]
struct Validation {
    ok: bool,
    level: Level,
    errors: Vec<QosFault>,
    possible: Vec<Possible>,
    losses: Vec<ExpectedLoss>,
}

#[derive(Serialize)]
struct Possible {
    property: QosKey,
    allowed: String,
    unit: String,
    default: PropertyValue,
}

impl Validation {
    fn of(
        answer: Answer<QosValidation>,
        spec: &QosSpec,
        forecast: &Forecast,
    ) -> Answer<Validation> {
        let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } = answer;
        let QosValidation { level, mut errors, .. } = value;
        if let Some((_, refusal)) = forecast.refusal.as_ref().filter(|_| errors.is_empty()) {
            errors.extend(spec.iter().map(|(name, value)| QosFault::for_now(name, value, refusal)));
        }
        let possible = QosKey::at(level).map(|key| {
            let PropertyValues { allowed, unit, default, .. } = PropertyValues::new(key, &[]);
            Possible { property: key, allowed, unit, default }
        });
        let value = Validation {
            ok: errors.is_empty(),
            level,
            errors,
            possible: possible.collect(),
            losses: forecast.losses.clone(),
        };
        Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value }
    }
}

fn properties(all: &PropertyList) -> String {
    let mut table = output::table(&["property", "levels", "values", "default", "meaning"]);
    for line in &all.properties {
        let levels: Vec<String> = line.levels.iter().map(ToString::to_string).collect();
        table.add_row(vec![
            line.property.to_string(),
            levels.join(", "),
            line.allowed.clone(),
            line.default.to_string(),
            line.meaning.to_string(),
        ]);
    }
    format!("{table}\n\nLower levels inherit a property unless they set their own value.")
}

/// Formats the target and a table of its properties.
fn report(report: &QosValues) -> String {
    let supplies = matches!(report.level, Level::SupplierAdmin | Level::Lane);
    let admin = if supplies { Level::SupplierAdmin } else { Level::Admin };
    let parts =
        [(admin, &report.admin), (Level::Proxy, &report.proxy), (Level::Lane, &report.lane)];
    let named = |(level, name): (Level, &Option<_>)| Some(format!(", {level} {}", name.as_ref()?));
    let of: String = parts.into_iter().filter_map(named).collect();
    let effort = output::best_effort_note(report.best_effort);
    format!("channel {}{of}{effort}\n\n{}", report.channel, values(&report.properties))
}

/// Formats properties as a table of effective values and their sources.
pub fn values(properties: &[PropertyValues]) -> String {
    let mut table = output::table(&["property", "value", "from", "inherited", "default", "values"]);
    for line in properties {
        // A `redelivery_delay` of 0 means at once only where somebody has set it.
        let text = |value: &PropertyValue, from: QosSource| {
            let key = QosKey::REDELIVERY_DELAY;
            let is_unset = (line.property, from) == (key, QosSource::Default)
                && *value == PropertyValue::of(key, key.resolve(&[]));
            if is_unset {
                "unset".into()
            } else if from == QosSource::Default && is_lifted(line.property, value) {
                "no limit".into()
            } else {
                value.to_string()
            }
        };
        table.add_row(vec![
            line.property.to_string(),
            text(&line.effective, line.effective_from),
            line.effective_from.as_str().into(),
            format!(
                "{} ({})",
                text(&line.inherited, line.inherited_from),
                line.inherited_from.as_str()
            ),
            text(&line.default, QosSource::Default),
            line.allowed.clone(),
        ]);
    }
    table.to_string()
}

/// Whether this is the default of a limit of the history that another one has lifted.
fn is_lifted(key: QosKey, value: &PropertyValue) -> bool {
    let Domain::Number { max, .. } = key.definition().domain else { return false };
    [QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES].contains(&key)
        && *value == PropertyValue::Number(max)
}

fn changed(Changed { answer, cut }: &Changed, changes: &[QosEntry]) -> String {
    let mut shown = answer.value.clone();
    shown.properties.retain(|line| changes.iter().any(|change| affects(change, line.property)));
    format!(
        "{}\n\napplies from log index {}; the first event accepted after the change has sequence {}",
        report(&shown),
        cut.index,
        cut.next_seq
    )
}

/// Whether `change` decides the value of `key`. Every change of a rate decides its period too.
fn affects(change: &QosEntry, key: QosKey) -> bool {
    change.key() == key || (change.key() == QosKey::RATE_LIMIT && key == QosKey::RATE_LIMIT_PERIOD)
}

fn validation_text(validation: &Validation) -> String {
    if validation.ok {
        return format!("valid at {} level; nothing was changed", validation.level);
    }
    let mut text = String::from("cannot be set:\n");
    for error in &validation.errors {
        let line = format!("{}={}: {}", error.property, error.value, error.message);
        text.push_str(&format!("  {}\n", output::escape(&line)));
    }
    let mut table = output::table(&["property", "values", "default"]);
    for line in &validation.possible {
        let default = line.default.to_string();
        table.add_row(vec![line.property.to_string(), line.allowed.clone(), default]);
    }
    format!("{text}\nproperties at {} level:\n\n{table}", validation.level)
}

/// The explicitly set properties on one line; `-` if there are none.
pub fn brief(qos: &types::Qos) -> String {
    let set = qos.entries().map(|(key, value)| format!("{key}={}", key.show(Some(value))));
    let channel = qos.dead_letter_channel().map(|name| format!("dead_letter_channel={name}"));
    let set: Vec<String> = set.chain(channel).collect();
    if set.is_empty() { "-".into() } else { set.join(" ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{OnFilterError, QosKey};

    #[test]
    fn an_inherited_rate_is_shown_with_its_period() {
        let change = QosEntry::parse(QosKey::RATE_LIMIT, "inherit").unwrap();
        let shown: Vec<_> = QosKey::all().filter(|key| affects(&change, *key)).collect();
        assert_eq!(shown, [QosKey::RATE_LIMIT, QosKey::RATE_LIMIT_PERIOD]);
    }

    #[test]
    fn a_lifted_limit_of_the_history_is_shown_as_no_limit() {
        let shown = |qos: &types::Qos| {
            values(&[PropertyValues::new(QosKey::HISTORY_BYTES, &[(QosSource::Channel, qos)])])
        };
        assert!(shown(&types::Qos::from([(QosKey::HISTORY_EVENTS, 7)])).contains("no limit"));
        assert!(!shown(&types::Qos::default()).contains("no limit"));
    }

    #[test]
    fn what_is_set_is_told_in_a_line() {
        let mut qos = types::Qos::default();
        assert_eq!(brief(&qos), "-");
        qos.set(QosKey::ORDER_POLICY, Some(2));
        qos.set(QosKey::REJECT_NEW_EVENTS, Some(0));
        assert_eq!(brief(&qos), "order_policy=priority reject_new_events=false");
        qos.apply(&[OnFilterError::Deliver.setting()]);
        assert!(brief(&qos).ends_with("=false on_filter_error=deliver"));
    }
}
