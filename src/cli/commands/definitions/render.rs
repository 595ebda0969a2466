//! Writes definitions as TOML. Each value has one spelling, so texts can be compared.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use toml_writer::{ToTomlValue, TomlKeyBuilder, TomlStringBuilder};

use super::model::{Definition, Definitions, Key, Kind, Settings};
use super::schedule::Schedule;
use crate::support::output;
use crate::types::unstable::FOREVER;
use crate::types::{
    BridgeSpec, ChannelSet, Domain, Qos, QosKey, QuotaResource, Subscription, Validity, Value,
    WebhookMode,
};

const SIZES: &[(u64, &str)] = &[
    (1 << 40, "TiB"),
    (1 << 30, "GiB"),
    (1_000_000_000, "GB"),
    (1 << 20, "MiB"),
    (1_000_000, "MB"),
    (1 << 10, "KiB"),
];
const TIMES: &[(u64, &str)] =
    &[(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s"), (1, "ms")];

/// The text of an export.
pub fn file(definitions: &Definitions) -> String {
    let mut tables = Vec::new();
    for (key, definition) in definitions {
        let mut own = Fields::default();
        let mut qos = Fields::default();
        for (name, value) in fields(definition) {
            match name.strip_prefix("qos.") {
                Some(property) => qos.put(property, value),
                None => own.put(&name, value),
            }
        }
        if let Some(webhook) = definition.webhook() {
            if webhook.whole_url().is_none() {
                own.text("webhook.url_file", &url_file(key));
            }
            own.text("webhook.secret_file", &secret_file(key));
        }
        if !qos.0.is_empty() {
            own.put("qos", qos.inline());
        }
        if matches!(key.kind, Kind::User | Kind::Member) && !definition.has_no_token() {
            own.text("token_file", &secret_file(key));
        }
        let mut lines = vec![format!("[{}]", heading(key))];
        lines.extend(own.lines());
        // No answer says whether a bridge has a token.
        if key.kind == Kind::Bridge {
            let path = quoted(&secret_file(key));
            lines.push(format!("# if the peer needs a token: token_file = {path}"));
        }
        tables.push(lines.join("\n") + "\n");
    }
    tables.join("\n")
}

/// The file for a secret, where a definition names none.
pub fn secret_file(key: &Key) -> String {
    let name = &key.name;
    match key.kind {
        Kind::User => format!("secrets/{name}.token"),
        Kind::Proxy => format!("secrets/{}/{name}.secret", key.channel()),
        kind => format!("secrets/{}/{name}.token", kind.words().1),
    }
}

/// The file that an export names for the URL of a webhook.
pub fn url_file(key: &Key) -> String {
    format!("secrets/{}/{}.url", key.channel(), key.name)
}

/// The heading of a definition's table, without brackets.
pub fn heading(key: &Key) -> String {
    let parent = key.parent().map(|channel| dotted("channels", channel.as_str()) + ".");
    parent.unwrap_or_default() + &dotted(key.kind.words().1, key.name.as_str())
}

/// The dotted keys and the values of all that a cluster reports of a definition.
pub fn fields(definition: &Definition) -> Vec<(String, String)> {
    let mut out = Fields::default();
    match definition {
        Definition::Settings(settings) => out.settings(settings),
        Definition::Schedule(schedule) => out.schedule(schedule),
        Definition::Bridge(spec, _) => out.bridge(spec),
        Definition::Quota(spec) => {
            out.channels("channels", &spec.channels);
            for &resource in QuotaResource::ALL {
                let units: &[_] = if resource == QuotaResource::Bytes { SIZES } else { &[] };
                if let Some(max) = spec.limit(resource) {
                    out.put(&format!("max_{resource}"), amount(max, units));
                }
            }
        }
        Definition::User(rights, validity) => {
            out.text("role", &rights.role.map(|role| role.to_string()).unwrap_or_default());
            out.channels("publish", &rights.publish);
            out.channels("append", &rights.append);
            out.list("consume", &Vec::from_iter(rights.consume_set().patterns()));
            out.channels("manage", &rights.manage);
            out.channels("read", &rights.read);
            out.channels("hosts", &rights.hosts);
            if let Some(max) = rights.max_connections {
                out.put("max_connections", max.to_string());
            }
            match validity {
                Validity::Unlimited => {}
                Validity::ExpiresInMs(ms) => out.put("expires_in", amount(*ms, TIMES)),
                Validity::NoToken => out.flag("no_token", true),
            }
        }
        Definition::Member(member) => {
            out.channels("publish", &member.publish);
            out.channels("consume", &member.consume);
            out.flag("relay", member.relay);
        }
    }
    let word = if definition.settings().is_some() { "suspended" } else { "paused" };
    out.flag(word, definition.is_paused());
    out.0
}

/// Keys and values. Empty and false ones are left out.
#[derive(Default)]
struct Fields(Vec<(String, String)>);

impl Fields {
    fn put(&mut self, name: &str, value: String) {
        self.0.push((name.into(), value));
    }

    fn text(&mut self, name: &str, text: &str) {
        if !text.is_empty() {
            self.put(name, quoted(text));
        }
    }

    fn flag(&mut self, name: &str, is_set: bool) {
        if is_set {
            self.put(name, "true".into());
        }
    }

    fn list(&mut self, name: &str, items: &[String]) {
        if !items.is_empty() {
            let items = Vec::from_iter(items.iter().map(String::as_str).map(quoted));
            self.put(name, format!("[{}]", items.join(", ")));
        }
    }

    fn channels(&mut self, name: &str, set: &ChannelSet) {
        self.list(name, &Vec::from_iter(set.patterns().cloned().map(String::from)));
    }

    fn lines(&self) -> Vec<String> {
        self.0.iter().map(|(name, value)| format!("{name} = {value}")).collect()
    }

    fn inline(&self) -> String {
        if self.0.is_empty() { "{}".into() } else { format!("{{ {} }}", self.lines().join(", ")) }
    }

    fn subscription(&mut self, types: &Subscription) {
        self.list("types", &Vec::from_iter(types.iter().map(ToString::to_string)));
        self.text("filter", types.filter().unwrap_or_default());
    }

    fn qos(&mut self, qos: &Qos) {
        let period = qos.value(QosKey::RATE_LIMIT).and(qos.value(QosKey::RATE_LIMIT_PERIOD));
        for (key, value) in qos.entries() {
            let text = match (key.definition().domain, period) {
                (_, Some(_)) if key == QosKey::RATE_LIMIT_PERIOD => continue,
                (_, Some(ms)) if key == QosKey::RATE_LIMIT && ms != 1000 => {
                    format!("\"{value}/{}\"", amount(ms.unsigned_abs(), TIMES).trim_matches('"'))
                }
                _ if (key, value) == (QosKey::RETENTION, FOREVER) => quoted(&key.show(Some(value))),
                (Domain::Number { unit: "ms", .. }, _) => amount(value.unsigned_abs(), TIMES),
                (Domain::Number { unit: "bytes", .. }, _) => amount(value.unsigned_abs(), SIZES),
                (Domain::Number { .. } | Domain::Flag, _) => key.show(Some(value)),
                (Domain::Backoff, _) => {
                    let delays = key.show(Some(value));
                    let with_unit = |ms: &str| {
                        ms.parse().map_or(ms.into(), |ms| amount(ms, TIMES).replace('"', ""))
                    };
                    quoted(&delays.split('/').map(with_unit).collect::<Vec<String>>().join("/"))
                }
                _ => quoted(&key.show(Some(value))),
            };
            self.put(&format!("qos.{key}"), text);
        }
        self.text(
            "qos.dead_letter_channel",
            qos.dead_letter_channel().map_or("", |name| name.as_str()),
        );
    }

    fn settings(&mut self, settings: &Settings) {
        self.text("admin", settings.admin.as_ref().map_or("", |name| name.as_str()));
        self.subscription(&settings.types);
        for (name, value) in &settings.labels {
            self.put(&dotted("labels", name), quoted(value));
        }
        if let Some(webhook) = &settings.webhook {
            let note = if webhook.has_other_credentials { " # differs in ***" } else { "" };
            self.put("webhook.url", quoted(&webhook.shown_url()) + note);
            if webhook.mode != WebhookMode::default() {
                self.text("webhook.mode", &webhook.mode.to_string());
            }
        }
        self.qos(&settings.qos);
    }

    fn schedule(&mut self, Schedule { spec, event, .. }: &Schedule) {
        self.text("schedule", &spec.schedule);
        self.text("zone", &spec.zone);
        self.flag("no_overlap", spec.no_overlap);
        if let Some(ms) = spec.deadline_ms {
            self.put("deadline", amount(ms, TIMES));
        }
        self.flag("event_hidden", event.is_none());
        let Some(event) = event else { return };
        self.text("type", &event.header.kind);
        self.text("domain", &event.header.domain);
        self.text("subject", &event.header.name);
        if event.priority != 0 {
            self.put("priority", event.priority.to_string());
        }
        if event.timeout_ms != 0 {
            self.put("event_timeout", amount(event.timeout_ms.into(), TIMES));
        }
        for (table, pairs) in
            [("headers", &event.header.variable), ("fields", &event.header.fields)]
        {
            // Of two entries with one name, the first counts.
            let pairs =
                pairs.iter().rev().map(|(name, value)| (dotted(table, name), scalar(value)));
            self.0.extend(BTreeMap::from_iter(pairs));
        }
        match std::str::from_utf8(&event.body) {
            Ok(text) => self.text("body", text),
            Err(_) => self.text("body_base64", &BASE64_STANDARD.encode(&event.body)),
        }
    }

    fn bridge(&mut self, spec: &BridgeSpec) {
        self.list("to", &spec.servers);
        self.text("known_as", spec.known_as.as_ref().map_or("", |name| name.as_str()));
        self.text("standby_for", spec.standby_for.as_ref().map_or("", |name| name.as_str()));
        let mut legs = BTreeMap::new();
        for leg in &spec.legs {
            let mut own = Fields::default();
            if leg.local != leg.remote {
                own.text("as", leg.destination().as_str());
            }
            own.subscription(&leg.types);
            legs.insert(dotted(&leg.way.to_string(), leg.source().as_str()), own.inline());
        }
        self.0.extend(legs);
        for (from, to) in spec.priorities.iter().filter(|(from, to)| from != to) {
            self.put(&format!("priorities.{from}"), to.to_string());
        }
        self.qos(&spec.qos);
    }
}

/// A number in the first unit that divides it.
fn amount(number: u64, units: &[(u64, &str)]) -> String {
    match units.iter().find(|(size, _)| number > 0 && number.is_multiple_of(*size)) {
        Some((size, unit)) => format!("\"{}{unit}\"", number / size),
        None if i64::try_from(number).is_ok() => number.to_string(),
        None => format!("\"{number}\""),
    }
}

fn scalar(value: &Value) -> String {
    match value {
        Value::Text(text) => quoted(text),
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Float(number) => format!("{number:?}").to_lowercase(),
    }
}

fn dotted(table: &str, name: &str) -> String {
    match TomlKeyBuilder::new(name).as_unquoted() {
        Some(_) => format!("{table}.{name}"),
        None => format!("{table}.{}", quoted(name)),
    }
}

/// A TOML string on one line, which is safe to print on a terminal.
pub fn quoted(text: &str) -> String {
    let forms = TomlStringBuilder::new(text);
    let literal = || forms.as_literal().filter(|_| !text.contains(output::is_unsafe));
    let string = forms.as_basic_pretty().or_else(literal).unwrap_or_else(|| forms.as_basic());
    // TOML allows some characters that a terminal acts on.
    let escaped = |c| match output::is_unsafe(c) {
        true => format!("\\u{:04X}", u32::from(c)),
        false => c.into(),
    };
    string.to_toml_value().chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_reads_back_as_a_key_and_as_a_value_and_is_safe_to_print(
            text in "[a.'\"\\\\ \t\r\n\u{0}\u{1b}\u{7f}\u{9b}\u{202e}é]{0,6}"
        ) {
            let line = format!("{} = {}", dotted("table", &text), quoted(&text));
            prop_assert!(!line.contains(output::is_unsafe), "{line:?}");
            let read: toml::Table = line.parse().unwrap();
            prop_assert_eq!(read["table"][&text].as_str(), Some(&*text));
        }
    }
}
