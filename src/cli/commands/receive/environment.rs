//! The environment variables in which `--exec` passes the attributes of an event.

use std::collections::BTreeMap;

use super::format::{plain, rfc3339};
use crate::client::Delivery;
use crate::types::{Name, Value, limits};

/// Prefixes of the variables for the variable header and for the fields.
const HEADER: &str = "EVENT_HEADER_";
const FIELD: &str = "EVENT_FIELD_";
/// What a variable costs beside its name and value: `=`, a NUL and a pointer.
const OVERHEAD_BYTES: usize = 10;

/// The variables for one event.
#[derive(Debug, Default)]
pub struct Environment {
    pub variables: BTreeMap<String, String>,
    /// Variables that were left out: the value has a NUL or does not fit, or the name is taken.
    pub omitted: Vec<String>,
    bytes: usize,
}

impl Environment {
    /// The variables for a delivery. Those for absent attributes are empty.
    pub fn of(channel: &Name, delivery: &Delivery) -> Environment {
        let header = delivery.event.header().unwrap_or_default();
        let reason = delivery.dead_letter.as_ref().map(|dead| dead.reason.clone());
        let fencing = (delivery.fencing > 0).then(|| delivery.fencing.to_string());
        let mut environment = Environment::default();
        for (name, value) in [
            ("CHANNEL", channel.to_string()),
            ("SEQ", delivery.seq.to_string()),
            ("DELIVERY", delivery.delivery.to_string()),
            ("MAYBE_REDELIVERED", delivery.maybe_redelivered.to_string()),
            ("ACCEPTED", rfc3339(delivery.accepted.0)),
            ("PRIORITY", delivery.event.qos().priority.to_string()),
            ("FENCING_TOKEN", fencing.unwrap_or_default()),
            ("DEAD_LETTER_REASON", reason.unwrap_or_default()),
            ("DOMAIN", header.domain),
            ("TYPE", header.kind),
            ("NAME", header.name),
        ] {
            environment.set(format!("EVENT_{name}"), value);
        }
        environment.set_all(HEADER, &header.variable);
        environment.set_all(FIELD, &header.fields);
        environment
    }

    /// Whether an inherited variable must be removed, because it would pass for one of this event.
    pub fn hides(&self, name: &str) -> bool {
        name.starts_with(HEADER)
            || name.starts_with(FIELD)
            || self.omitted.iter().any(|omitted| omitted == name)
    }

    fn set_all(&mut self, prefix: &str, attributes: &[(String, Value)]) {
        let for_shell =
            |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
        for (name, value) in attributes {
            let value = match value {
                Value::Text(text) => text.clone(),
                other => plain(other).to_string(),
            };
            self.set(prefix.chars().chain(name.chars().map(for_shell)).collect(), value);
        }
    }

    fn set(&mut self, name: String, value: String) {
        let bytes = self.bytes + name.len() + value.len() + OVERHEAD_BYTES;
        let fits = bytes <= limits::EXEC_ENV_BYTES_MAX;
        if !fits || value.contains('\0') || self.variables.contains_key(&name) {
            return self.omitted.push(name);
        }
        self.bytes = bytes;
        self.variables.insert(name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_variable_can_hold_is_left_out_and_named() {
        let text = |name: &str, value: &str| (name.to_string(), Value::Text(value.into()));
        let mut environment = Environment::default();
        let attributes = [
            text("order-id", "$(x)\n"),
            text("order.id", "second"),
            text("nul", "a\0b"),
            text("huge", &"x".repeat(limits::EXEC_ENV_BYTES_MAX)),
            ("a=é\0".into(), Value::Int(-3)),
        ];
        environment.set_all("F_", &attributes);
        let expected = [("F_ORDER_ID", "$(x)\n"), ("F_A___", "-3")];
        assert_eq!(environment.variables, expected.map(|(n, v)| (n.into(), v.into())).into());
        assert_eq!(environment.omitted, ["F_ORDER_ID", "F_NUL", "F_HUGE"]);
    }
}
