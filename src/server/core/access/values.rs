//! The values of a definition, as the record of a change shows them.
//!
//! Each value is named here, so that a new secret in the state reaches no record by itself.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::change::{Change, Object};
use crate::core::machine::{Bridge, Machine};
use crate::types::{Name, Qos, Subscription, Validity, Webhook};

/// What a record shows in place of a secret.
const HIDDEN: &str = "(hidden)";

/// The values that are set, by names such as `qos.ack_wait`.
#[derive(Default, PartialEq)]
pub struct Values(BTreeMap<String, Entry>);

#[derive(PartialEq)]
enum Entry {
    Shown(Value),
    /// A hash, which only tells whether the value has changed.
    Hidden(u64),
}

impl Values {
    /// The present values of the object of a change, if it exists. The cost does not grow with the
    /// number of channels or proxies.
    pub fn of(machine: &Machine, change: &Change) -> Option<Values> {
        let name: Name = change.name.parse().ok()?;
        let channel = change.channel.as_ref().and_then(|name| machine.channel_by_name(name));
        let mut values = Values::default();
        match change.object {
            Object::Channel => {
                values.add_qos(channel?.qos());
                for (key, value) in channel?.labels() {
                    values.add(&format!("labels.{key}"), value);
                }
            }
            Object::Admin(side) => {
                let admin = channel?.admins().get(side, &name)?;
                values.add_qos(&admin.qos);
                values.add_selection("", &admin.types);
                values.add("suspended", admin.suspended);
            }
            Object::Proxy => {
                let proxy = machine.proxy(channel?.proxy(&name)?)?;
                values = Values::of_new_proxy(proxy.admin(), proxy.qos(), proxy.types());
                values.add("suspended", proxy.is_suspended());
                if let Some(webhook) = machine.webhook(proxy.id()) {
                    values.add_webhook(webhook);
                }
            }
            Object::Lane => {
                let lane = machine.lane(channel?.lane(&name)?)?;
                values.add_qos(lane.qos());
                values.add("suspended", lane.is_suspended());
            }
            Object::Schedule => {
                let schedule = machine.schedule(channel?.id(), &name)?;
                values.add("schedule", &schedule.definition.expression);
                values.add("zone", &schedule.definition.zone);
                values.add("no_overlap", schedule.definition.no_overlap);
                values.add("deadline_ms", schedule.extras.deadline_ms);
                values.add("paused", schedule.paused);
                values.hide("event", &schedule.definition.template);
            }
            Object::Bridge => values.add_bridge(machine.bridge(&name)?),
            Object::MemberCluster => {
                let member = machine.member_clusters().find(|member| member.name == name)?;
                values.add("publish", &member.publish);
                values.add("consume", &member.consume);
                values.add("relay", machine.member_extras(&name).relay);
                values.hide("token", String::from(member.token).as_bytes());
            }
            Object::User => {
                let user = machine.user(&name)?;
                values.add_fields(&user.rights);
                let keys = machine.access_keys().filter(|key| key.user == name);
                let ids: Vec<_> = keys.map(|key| &key.key.access_key_id).collect();
                values.add("access_keys", ids);
                match machine.token_validity(&name) {
                    Validity::Unlimited => {}
                    Validity::ExpiresInMs(ms) => values.add("lifetime_ms", ms),
                    Validity::NoToken => values.add("no_token", true),
                }
                values.hide("token", String::from(user.token).as_bytes());
            }
            Object::AccessKey => values.add("user", &machine.access_key(&change.name)?.user),
            Object::Quota => values.add_fields(machine.quota(&name)?),
            Object::Host => values.add("drained", machine.host(&name)?.drained),
            Object::Other(_) => return None,
        }
        Some(values)
    }

    pub fn of_new_proxy(admin: &Name, qos: &Qos, types: &Subscription) -> Values {
        let mut values = Values::default();
        values.add("admin", admin);
        values.add_qos(qos);
        values.add_selection("", types);
        values.add("suspended", false);
        values
    }

    /// A JSON object of the values that `other` does not share, with null for those that only it has.
    pub fn differing_from(&self, other: Option<&Values>) -> Value {
        let mut differing = Map::new();
        for key in self.0.keys().chain(other.into_iter().flat_map(|other| other.0.keys())) {
            let own = self.0.get(key);
            if own != other.and_then(|other| other.0.get(key)) {
                let shown = match own {
                    Some(Entry::Shown(value)) => value.clone(),
                    Some(Entry::Hidden(_)) => HIDDEN.into(),
                    None => Value::Null,
                };
                differing.insert(key.clone(), shown);
            }
        }
        differing.into()
    }

    fn add(&mut self, key: &str, value: impl Serialize) {
        let value = serde_json::to_value(value).unwrap_or_default();
        if !value.is_null() && value != json!([]) {
            self.0.insert(key.to_string(), Entry::Shown(value));
        }
    }

    fn hide(&mut self, key: &str, secret: &[u8]) {
        self.0.insert(key.to_string(), Entry::Hidden(xxhash_rust::xxh3::xxh3_64(secret)));
    }

    /// Adds all fields of a struct that any monitor may read.
    fn add_fields(&mut self, fields: &impl Serialize) {
        if let Ok(Value::Object(fields)) = serde_json::to_value(fields) {
            for (key, value) in fields {
                self.add(&key, value);
            }
        }
    }

    fn add_qos(&mut self, qos: &Qos) {
        for (property, value) in qos.to_spec() {
            self.add(&format!("qos.{property}"), value);
        }
    }

    fn add_selection(&mut self, prefix: &str, types: &Subscription) {
        self.add(&format!("{prefix}types"), types.without_filter());
        self.add(&format!("{prefix}filter"), types.filter());
    }

    fn add_webhook(&mut self, webhook: &Webhook) {
        self.add("webhook.origin", webhook.url.origin());
        self.add("webhook.mode", webhook.mode);
        self.add("webhook.owner", &webhook.owner);
        // A path can be a credential too.
        self.hide("webhook.url", webhook.url.expose().as_bytes());
        self.hide("webhook.secret", webhook.secret.key());
    }

    fn add_bridge(&mut self, bridge: &Bridge) {
        let spec = bridge.spec();
        // An address has no credentials, but somebody may have written them into it.
        let servers: Vec<_> =
            spec.servers.iter().filter_map(|addr| addr.rsplit('@').next()).collect();
        self.add("servers", servers);
        self.add("known_as", &spec.known_as);
        self.add("standby_for", &spec.standby_for);
        self.add("priorities", &spec.priorities);
        self.add("paused", bridge.is_paused());
        self.add_qos(&spec.qos);
        self.hide("token", spec.token.as_bytes());
        for leg in &spec.legs {
            let prefix = format!("{}.{}.", leg.way, leg.source());
            self.add(&format!("{prefix}to"), leg.destination());
            self.add_selection(&prefix, &leg.types);
        }
    }
}
