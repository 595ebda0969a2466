//! Turns the text of a file into definitions, and checks all that needs no cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use aqueduct_client::unstable::QosEntry;
use aqueduct_pure::filter::check_storable;
use base64::prelude::{BASE64_STANDARD, Engine};
use toml::de::{DeTable, DeValue};

use super::entry::{Entry, suggestion};
use super::model::{Definition, Definitions, Key, Kind, Member, Pause, Settings, Webhook};
use super::schedule::Schedule;
use super::shape;
use super::source::Fault;
use crate::server::qos_warnings;
use crate::support::values;
use crate::types::limits::DEFINITIONS_PATTERNS_MAX;
use crate::types::{
    BridgeSpec, ChannelSet, ConsumeSet, Direction, Domain, Event, Leg, Level, Name, Qos, QosKey,
    QuotaSpec, Rejection, Rights, Side, Subscription, TypePattern, UserRole, Validity, Value,
    WebhookMode, WebhookUrl, advice, parse,
};
use crate::wire::admin::ScheduleSpec;

/// What a file says.
#[derive(Default)]
pub struct File {
    pub definitions: Definitions,
    /// The channels that appear only in the headings of their admins, proxies or schedules.
    pub implied: BTreeSet<Key>,
    /// The values of `token_file` and `secret_file`.
    pub secret_files: BTreeMap<Key, String>,
    pub url_files: BTreeMap<Key, String>,
    pub warnings: Vec<Fault>,
    places: BTreeMap<Key, usize>,
}

pub fn file(text: &str) -> Result<File, Fault> {
    shape::check(text)?;
    let table = DeTable::parse(text).map_err(|error| syntax(text, &error))?;
    let root = DeValue::Table(table.into_inner());
    let root = Entry { name: "", at: 0, end: 0, value: Some(&root) };
    let kinds = [Kind::Channel, Kind::Quota, Kind::User, Kind::Member, Kind::Bridge];
    let tables = root.fields(kinds.map(|kind| kind.words().1))?;
    let [_, quotas, users, members, _] = tables;
    if quotas.pieces() + users.pieces() + members.pieces() > DEFINITIONS_PATTERNS_MAX {
        let message = format!(
            "its users, clusters and quotas have more than {DEFINITIONS_PATTERNS_MAX} values and patterns"
        );
        return Err(Fault::new(None, &message, shape::SPLIT_HINT));
    }
    let mut file = File::default();
    for (kind, table) in kinds.into_iter().zip(tables) {
        file.add_all(text, None, kind, table)?;
    }
    Ok(file)
}

fn syntax(text: &str, error: &toml::de::Error) -> Fault {
    let at = error.span().map(|span| text.floor_char_boundary(span.start));
    let start = text[..at.unwrap_or(0)].rfind('\n').map_or(0, |at| at + 1);
    let line = text[start..].lines().next().unwrap_or_default();
    let hint = if line.contains(['\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}']) {
        "replace the curly quotes with straight ones"
    } else if line.contains(|c: char| c.is_whitespace() && !c.is_ascii()) {
        "replace the no-break space with a plain one"
    } else if line.contains('\\') {
        "put a text with backslashes in single quotes"
    } else {
        "write TOML: [headings], and KEY = VALUE with texts, sizes and durations in quotes, each once"
    };
    Fault::new(at, error.message(), hint)
}

impl File {
    /// A fault of one definition, at its heading if the file has it.
    pub fn fault(&self, key: &Key, message: &str, hint: &str) -> Fault {
        Fault::new(self.places.get(key).copied(), &format!("{key}: {message}"), hint)
    }

    pub fn refusal(&self, key: &Key, refusal: Rejection) -> Fault {
        Fault { code: Some(refusal.code), ..self.fault(key, &refusal.message, &refusal.hint) }
    }

    fn add_all(
        &mut self,
        text: &str,
        channel: Option<&Name>,
        kind: Kind,
        table: Entry<'_>,
    ) -> Result<(), Fault> {
        for entry in table.entries()? {
            let name = name_of(entry)?;
            let channel = if kind == Kind::Channel { Some(&name) } else { channel };
            let key = Key { channel: channel.cloned(), kind, name };
            if key.is_reserved() {
                let message = format!("{key} has a name that the cluster keeps for itself");
                return Err(entry.fault(&message, "leave it out, or choose another name"));
            }
            if self.places.insert(key.clone(), entry.at).is_some() {
                return Err(entry.repeated());
            }
            let definition = match kind {
                Kind::Channel => Definition::Settings(self.channel(text, &key, entry)?),
                Kind::Admin(side) => Definition::Settings(self.admin(side, entry)?),
                Kind::Proxy => Definition::Settings(self.proxy(&key, entry)?),
                Kind::Schedule => Definition::Schedule(Box::new(schedule(entry)?)),
                Kind::Quota => Definition::Quota(quota(entry)?),
                Kind::User => self.user(&key, entry)?,
                Kind::Member => Definition::Member(self.member(&key, entry)?),
                Kind::Bridge => self.bridge(&key, entry)?,
            };
            self.definitions.insert(key, definition);
        }
        Ok(())
    }

    fn channel(&mut self, text: &str, key: &Key, entry: Entry<'_>) -> Result<Settings, Fault> {
        let [qos, labels, tables @ ..] =
            entry.fields(["qos", "labels", "admins", "supplier_admins", "proxies", "schedules"])?;
        let mut settings = Settings { qos: self.qos(Level::Channel, qos)?, ..Settings::default() };
        for label in labels.entries()? {
            settings.labels.insert(label.name.into(), label.text()?.unwrap_or_default());
        }
        let is_prefix =
            text.get(entry.end..).is_some_and(|rest| rest.trim_start().starts_with('.'));
        if is_prefix && qos.value.is_none() && labels.value.is_none() {
            self.implied.insert(key.clone());
        }
        let kinds =
            [Kind::Admin(Side::Consumer), Kind::Admin(Side::Supplier), Kind::Proxy, Kind::Schedule];
        for (kind, table) in kinds.into_iter().zip(tables) {
            self.add_all(text, Some(&key.name), kind, table)?;
        }
        Ok(settings)
    }

    fn admin(&mut self, side: Side, entry: Entry<'_>) -> Result<Settings, Fault> {
        let [types, filter, qos, suspended] =
            entry.fields(["types", "filter", "qos", "suspended"])?;
        let types = self.subscription(types, filter)?;
        let qos = self.qos(side.admin_level(), qos)?;
        Ok(Settings { types, qos, suspended: pause(suspended)?, ..Settings::default() })
    }

    fn proxy(&mut self, key: &Key, entry: Entry<'_>) -> Result<Settings, Fault> {
        let [admin, from, types, filter, qos, webhook, suspended] =
            entry.fields(["admin", "from", "types", "filter", "qos", "webhook", "suspended"])?;
        Ok(Settings {
            admin: admin.read(Name::from_str)?.filter(|name| *name != Name::default_admin()),
            start: from.read(values::start)?,
            types: self.subscription(types, filter)?,
            qos: self.qos(Level::Proxy, qos)?,
            webhook: webhook.value.map(|_| self.webhook(key, webhook)).transpose()?,
            labels: BTreeMap::new(),
            suspended: pause(suspended)?,
        })
    }

    fn webhook(&mut self, key: &Key, entry: Entry<'_>) -> Result<Webhook, Fault> {
        if entry.value.is_some_and(DeValue::is_str) {
            return Ok(Webhook::new(entry.read(WebhookUrl::from_str)?, WebhookMode::default()));
        }
        let [url, url_file, mode, secret_file] =
            entry.fields(["url", "url_file", "mode", "secret_file"])?;
        if url.value.is_none() && url_file.value.is_none() {
            return Err(url.missing("\"https://shop.example.com/events\""));
        }
        self.url_files.extend(path(key, url_file)?);
        self.secret_files.extend(path(key, secret_file)?);
        let modes = [("structured", WebhookMode::Structured), ("binary", WebhookMode::Binary)];
        Ok(Webhook::new(url.read(WebhookUrl::from_str)?, mode.choice(&modes)?.unwrap_or_default()))
    }

    fn user(&mut self, key: &Key, entry: Entry<'_>) -> Result<Definition, Fault> {
        let names = [
            "publish",
            "append",
            "consume",
            "manage",
            "read",
            "hosts",
            "role",
            "max_connections",
            "token_file",
            "expires_in",
            "no_token",
        ];
        let [publish, append, consume, manage, read, hosts, role, max_connections, token @ ..] =
            entry.fields(names)?;
        let [token_file, expires_in, no_token] = token;
        let validity = match no_token.flag()? {
            true if token_file.value.is_some() || expires_in.value.is_some() => {
                let message = "a user without a token has no token_file and no expires_in";
                return Err(no_token.fault(message, "remove them, or no_token"));
            }
            true => Validity::NoToken,
            false => expires_in.read(values::lifetime)?.unwrap_or(Validity::Unlimited),
        };
        self.secret_files.extend(path(key, token_file)?);
        let consume = ConsumeSet::from_iter(consume.list(ConsumeSet::from_str)?);
        let mut rights = Rights::default();
        rights.publish = channel_set(publish)?;
        rights.consume = consume.channels;
        rights.consume_proxies = consume.proxies;
        rights.manage = channel_set(manage)?;
        rights.read = channel_set(read)?;
        rights.append = channel_set(append)?;
        rights.hosts = channel_set(hosts)?;
        rights.role =
            role.choice(&[("monitor", UserRole::Monitor), ("operator", UserRole::Operator)])?;
        rights.max_connections = max_connections.number()?;
        Ok(Definition::User(rights, validity))
    }

    fn member(&mut self, key: &Key, entry: Entry<'_>) -> Result<Member, Fault> {
        let [publish, consume, relay, token_file] =
            entry.fields(["publish", "consume", "relay", "token_file"])?;
        self.secret_files.extend(path(key, token_file)?);
        Ok(Member {
            publish: channel_set(publish)?,
            consume: channel_set(consume)?,
            relay: relay.flag()?,
        })
    }

    fn bridge(&mut self, key: &Key, entry: Entry<'_>) -> Result<Definition, Fault> {
        let names = [
            "to",
            "export",
            "import",
            "priorities",
            "qos",
            "known_as",
            "standby_for",
            "token_file",
            "paused",
        ];
        let [to, export, import, priorities, qos, known_as, standby_for, token_file, paused] =
            entry.fields(names)?;
        self.secret_files.extend(path(key, token_file)?);
        let mut spec = BridgeSpec {
            servers: to.list(values::server)?,
            legs: [self.legs(Direction::Export, export)?, self.legs(Direction::Import, import)?]
                .concat(),
            qos: self.qos(Level::Proxy, qos)?,
            known_as: known_as.read(Name::from_str)?,
            standby_for: standby_for.read(Name::from_str)?,
            ..BridgeSpec::default()
        };
        if spec.servers.is_empty() {
            return Err(to.missing("[\"tls://hub.example.com:7400\"]"));
        }
        for pair in priorities.entries()? {
            let from = values::priority(pair.name)
                .map_err(|why| pair.invalid(&why).of_setting(why.code))?;
            spec.priorities.insert(from, pair.setting(values::priority)?.unwrap_or(from));
        }
        Ok(Definition::Bridge(spec, pause(paused)?))
    }

    /// Reads a list of channels, or a table with the settings of each.
    fn legs(&mut self, way: Direction, table: Entry<'_>) -> Result<Vec<Leg>, Fault> {
        let leg = |source: Name, destination: Option<Name>, types| {
            let destination = destination.unwrap_or_else(|| source.clone());
            match way {
                Direction::Export => Leg { way, local: source, remote: destination, types },
                Direction::Import => Leg { way, local: destination, remote: source, types },
            }
        };
        if !table.value.is_some_and(DeValue::is_table) {
            let names = table.list(Name::from_str)?.into_iter();
            return Ok(names.map(|name| leg(name, None, Subscription::default())).collect());
        }
        let mut legs = Vec::new();
        for entry in table.entries()? {
            let [renamed, types, filter] = entry.fields(["as", "types", "filter"])?;
            let types = self.subscription(types, filter)?;
            legs.push(leg(name_of(entry)?, renamed.read(Name::from_str)?, types));
        }
        Ok(legs)
    }

    fn subscription(&self, types: Entry<'_>, filter: Entry<'_>) -> Result<Subscription, Fault> {
        let types = Subscription::from_iter(types.list(TypePattern::from_str)?);
        let Some(text) = filter.text()? else { return Ok(types) };
        check_storable(&text).map_err(|why| filter.fault(&why.to_string(), why.hint()))?;
        Ok(types.with_filter(Some(&text)))
    }

    fn qos(&mut self, level: Level, table: Entry<'_>) -> Result<Qos, Fault> {
        const HINT: &str = concat!(advice!(qos_properties), " lists names, levels and values");
        let mut entries: Vec<QosEntry> = Vec::new();
        for entry in table.entries()? {
            let key = QosKey::from_str(entry.name).map_err(|why| {
                let names = Vec::from_iter(QosKey::all().map(|key| key.definition().name));
                entry
                    .fault(
                        &why.to_string(),
                        suggestion(entry.name, &names).as_deref().unwrap_or(HINT),
                    )
                    .of_setting(why.code())
            })?;
            let text = if key.definition().domain == Domain::Backoff {
                entry.list(String::from_str)?.join("/")
            } else {
                entry.read(String::from_str)?.unwrap_or_default()
            };
            let parsed = key.check(level, None).map_err(values::BadSetting::from);
            let parsed = parsed.and_then(|()| values::typed_entry(key, &text));
            if entries.iter().any(|earlier| earlier.key() == key) {
                return Err(entry.repeated());
            }
            entries
                .push(parsed.map_err(|why| entry.fault(&why.message, HINT).of_setting(why.code))?);
            let warning = qos_warnings::of_value(key, &text);
            self.warnings.extend(warning.map(|(message, hint)| entry.fault(&message, &hint)));
        }
        Ok(QosEntry::collect(entries))
    }
}

fn schedule(entry: Entry<'_>) -> Result<Schedule, Fault> {
    let [times, zone, no_overlap, deadline, paused, event_hidden, rest @ ..] = entry.fields([
        "schedule",
        "zone",
        "no_overlap",
        "deadline",
        "paused",
        "event_hidden",
        "type",
        "domain",
        "subject",
        "key",
        "priority",
        "event_timeout",
        "headers",
        "fields",
        "body",
        "body_base64",
    ])?;
    let is_hidden = event_hidden.flag()?;
    if is_hidden && rest.iter().any(|entry| entry.value.is_some()) {
        return Err(event_hidden.fault("the event is both hidden and given", "remove this line"));
    }
    let expression = times.text()?.ok_or_else(|| times.missing("\"30 2 * * *\""))?;
    let mut spec =
        ScheduleSpec::new(&expression, &event(rest)?).map_err(|why| entry.invalid(&why))?;
    spec.no_overlap = no_overlap.flag()?;
    // Each entry is checked when it is added, so that a fault has the line of its own entry.
    let check = |spec: &ScheduleSpec, entry: &Entry<'_>| {
        Schedule::of_spec(spec.clone()).map_err(|why| entry.fault(&why.message, &why.hint))
    };
    check(&spec, &times)?;
    spec.zone = zone.text()?.unwrap_or_default();
    check(&spec, &zone)?;
    spec.deadline_ms = deadline.read(values::seconds)?.map(|s| (s * 1000.0).round() as u64);
    let mut schedule = check(&spec, &deadline)?;
    schedule.event.take_if(|_| is_hidden);
    schedule.paused = pause(paused)?;
    Ok(schedule)
}

fn pause(entry: Entry<'_>) -> Result<Pause, Fault> {
    entry.value.map(|_| entry.flag()).transpose()
}

fn event(entries: [Entry<'_>; 10]) -> Result<Event, Fault> {
    let [kind, domain, subject, key, priority, timeout, headers, fields, body, base64] = entries;
    let mut event = match (body.text()?, base64.read(|text| BASE64_STANDARD.decode(text))?) {
        (Some(_), Some(_)) => return Err(body.repeated()),
        (text, bytes) => Event::of_body(text.map(String::into_bytes).or(bytes).unwrap_or_default()),
    };
    event.priority = priority.setting(values::priority)?.unwrap_or(0);
    event.timeout_ms = timeout.setting(values::event_timeout)?.unwrap_or(0);
    event.header.kind = kind.text()?.unwrap_or_default();
    event.header.domain = domain.text()?.unwrap_or_default();
    event.header.name = subject.text()?.unwrap_or_default();
    event.header.variable = pairs(headers)?;
    event.header.fields = pairs(fields)?;
    if let Some(key) = key.text()? {
        event = event.with_key(key);
    }
    Ok(event)
}

fn pairs(table: Entry<'_>) -> Result<Vec<(String, Value)>, Fault> {
    let mut pairs = Vec::new();
    for entry in table.entries()? {
        pairs.extend(entry.scalar()?.map(|value| (entry.name.to_string(), value)));
    }
    Ok(pairs)
}

fn quota(entry: Entry<'_>) -> Result<QuotaSpec, Fault> {
    let [patterns, bytes, channels, proxies, webhooks, schedules, rate] = entry.fields([
        "channels",
        "max_bytes",
        "max_channels",
        "max_proxies",
        "max_webhooks",
        "max_schedules",
        "max_events_per_s",
    ])?;
    let mut spec = QuotaSpec::new(channel_set(patterns)?);
    if spec.channels.is_empty() {
        return Err(patterns.missing("[\"shop.*\"]"));
    }
    spec.max_bytes = bytes.read(parse::size)?;
    spec.max_channels = channels.number()?;
    spec.max_proxies = proxies.number()?;
    spec.max_webhooks = webhooks.number()?;
    spec.max_schedules = schedules.number()?;
    spec.max_events_per_s = rate.number()?;
    spec.check().map_err(|why| entry.fault(&why.message, &why.hint))?;
    Ok(spec)
}

fn name_of(entry: Entry<'_>) -> Result<Name, Fault> {
    Name::from_str(entry.name).map_err(|why| entry.fault(&why.to_string(), "choose another name"))
}

fn channel_set(entry: Entry<'_>) -> Result<ChannelSet, Fault> {
    Ok(entry.list(ChannelSet::from_str)?.iter().flat_map(ChannelSet::patterns).cloned().collect())
}

fn path(key: &Key, entry: Entry<'_>) -> Result<Option<(Key, String)>, Fault> {
    let Some(path) = entry.read(String::from_str)? else { return Ok(None) };
    let is_secret = ["aqu_", "aqm_", "whsec_", "http://", "https://"]
        .iter()
        .any(|prefix| path.starts_with(prefix));
    if is_secret || path.is_empty() {
        let message = format!("'{}' must be the name of a file", entry.name);
        return Err(entry.fault(&message, "keep the secret in a file, and give that file's name"));
    }
    Ok(Some((key.clone(), path)))
}
