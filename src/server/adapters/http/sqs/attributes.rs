//! The attributes of a queue. Those that the cluster acts on are QoS properties, and the others labels.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::address::Address;
use super::error::{Error, Kind, invalid};
use super::queue::{Queue, label_key};
use super::{Call, Result};
use crate::core::access::Need;
use crate::types::{Name, QosKey};
use crate::wire::admin::{LabelChanges, QosSpec};

/// Attributes by name.
pub type Attributes = BTreeMap<String, String>;

pub const CONTENT_DEDUPLICATION: &str = "ContentBasedDeduplication";
pub const DEDUPLICATION_SCOPE: &str = "DeduplicationScope";
pub const DELAY: &str = "DelaySeconds";
pub const FIFO: &str = "FifoQueue";
pub const MESSAGE_SIZE: &str = "MaximumMessageSize";
pub const REDRIVE: &str = "RedrivePolicy";
const REDRIVE_ALLOW: &str = "RedriveAllowPolicy";
pub const RETENTION: &str = "MessageRetentionPeriod";
pub const VISIBILITY: &str = "VisibilityTimeout";
pub const WAIT: &str = "ReceiveMessageWaitTimeSeconds";
const THROUGHPUT: &str = "FifoThroughputLimit";

pub const DELAY_S_MAX: u64 = 900;
pub const MESSAGE_BYTES_MAX: u64 = 1 << 20;
pub const VISIBILITY_S_MAX: u64 = 43_200;
pub const WAIT_S_MAX: u64 = 20;
const POLICY_BYTES_MAX: usize = 8192;

/// The values that an attribute takes.
#[derive(Clone, Copy)]
enum Domain {
    Number(u64, u64),
    Word(&'static [&'static str]),
    /// A JSON object, or nothing.
    Policy,
    /// Only the default, which turns encryption off.
    Unencrypted,
}

const FLAG: Domain = Domain::Word(&["false", "true"]);

/// The attributes that can be set: name, domain and default. An empty value is not reported.
const SETTABLE: [(&str, Domain, &str); 15] = [
    (DELAY, Domain::Number(0, DELAY_S_MAX), "0"),
    (MESSAGE_SIZE, Domain::Number(1024, MESSAGE_BYTES_MAX), "1048576"),
    (RETENTION, Domain::Number(60, 1_209_600), "345600"),
    (VISIBILITY, Domain::Number(0, VISIBILITY_S_MAX), "30"),
    (WAIT, Domain::Number(0, WAIT_S_MAX), "0"),
    (REDRIVE, Domain::Policy, ""),
    (REDRIVE_ALLOW, Domain::Policy, ""),
    ("Policy", Domain::Policy, ""),
    ("SqsManagedSseEnabled", Domain::Unencrypted, "false"),
    ("KmsMasterKeyId", Domain::Unencrypted, ""),
    ("KmsDataKeyReusePeriodSeconds", Domain::Number(60, 86_400), ""),
    (FIFO, FLAG, "false"),
    (CONTENT_DEDUPLICATION, FLAG, "false"),
    (DEDUPLICATION_SCOPE, Domain::Word(&["queue", "messageGroup"]), "queue"),
    (THROUGHPUT, Domain::Word(&["perQueue", "perMessageGroupId"]), "perQueue"),
];
const OF_FIFO: [&str; 4] = [FIFO, CONTENT_DEDUPLICATION, DEDUPLICATION_SCOPE, THROUGHPUT];

pub fn is_settable(name: &str) -> bool {
    SETTABLE.iter().any(|(known, ..)| *known == name)
}

pub fn default_of(name: &str) -> &'static str {
    SETTABLE.iter().find(|(known, ..)| *known == name).map_or("", |(.., default)| default)
}

pub fn unknown(name: &str) -> Error {
    Kind::AttributeName.says(format!("Unknown Attribute {name}."))
}

/// Checks the attributes of a request, and gives their values the form in which they are read back.
pub fn check(asked: Attributes, is_fifo: bool) -> Result<Attributes> {
    let mut checked = Attributes::new();
    for (name, text) in asked {
        let row = SETTABLE.iter().find(|(known, ..)| *known == name);
        let &(_, domain, default) = row.ok_or_else(|| unknown(&name))?;
        let value = normalize(domain, &text, default).map_err(|allowed| {
            let message = format!("Invalid value for the parameter {name}. Reason: {allowed}.");
            Kind::AttributeValue.says(message)
        })?;
        if name == FIFO && (value == "true") != is_fifo {
            let reason = "A queue is a FIFO queue if, and only if, its name ends in .fifo.";
            return Err(invalid(FIFO, value, reason));
        }
        if is_fifo || !OF_FIFO.contains(&name.as_str()) {
            checked.insert(name, value);
        } else if value != default {
            return Err(Kind::AttributeName.says(format!("Only a FIFO queue has {name}.")));
        }
    }
    Ok(checked)
}

/// The error says which values are allowed.
fn normalize(domain: Domain, text: &str, default: &str) -> std::result::Result<String, String> {
    match domain {
        Domain::Number(least, most) => {
            let number = text.trim().parse().ok().filter(|number| (least..=most).contains(number));
            number.map(|n: u64| n.to_string()).ok_or(format!("Use a number from {least} to {most}"))
        }
        Domain::Word(words) => {
            let word = words.iter().find(|word| word.eq_ignore_ascii_case(text.trim()));
            word.map(|word| word.to_string()).ok_or(format!("Use {}", words.join(" or ")))
        }
        Domain::Policy if text.trim().is_empty() => Ok(String::new()),
        Domain::Policy => match fitting_policy(text) {
            Some(Value::Object(members)) if members.is_empty() => Ok(String::new()),
            Some(policy) if denies(&policy) => Err(
                "Aqueduct does not enforce a policy, so it takes none with the effect Deny. Give users only the rights that they need"
                    .into(),
            ),
            Some(Value::Object(_)) => Ok(text.into()),
            _ => Err(format!("Use a JSON object of at most {POLICY_BYTES_MAX} bytes")),
        },
        Domain::Unencrypted if text.trim().eq_ignore_ascii_case(default) => Ok(default.into()),
        Domain::Unencrypted => {
            Err("Aqueduct does not encrypt what it stores. Encrypt the volumes of its nodes".into())
        }
    }
}

/// The length comes first, because the parsed value can be a hundred times as large.
fn fitting_policy(text: &str) -> Option<Value> {
    serde_json::from_str(Some(text).filter(|text| text.len() <= POLICY_BYTES_MAX)?).ok()
}

/// A redrive policy.
pub struct Redrive {
    target: Address,
    receives_max: u64,
    /// The policy as it is read back: as it was written, unless its count was no JSON number.
    text: String,
}

impl Redrive {
    pub fn parse(text: &str, account: &str) -> Option<Redrive> {
        let mut policy: Value = serde_json::from_str(text).ok()?;
        let target = Address::of_arn(policy["deadLetterTargetArn"].as_str()?, account)?;
        let receives_max = match &policy["maxReceiveCount"] {
            Value::Null => 10,
            Value::String(text) => text.parse().ok()?,
            count => count.as_u64()?,
        };
        let written = std::mem::replace(&mut policy["maxReceiveCount"], receives_max.into());
        let text = if written.is_u64() { text.into() } else { policy.to_string() };
        (1..=1000).contains(&receives_max).then_some(Redrive { target, receives_max, text })
    }

    fn effect(&self) -> (&Name, u64) {
        (&self.target.channel, self.receives_max)
    }
}

/// The queues that may name a queue as their dead-letter queue.
enum Sources {
    All,
    Only(Vec<Address>),
}

impl Sources {
    /// Reads a redrive allow policy. An empty one allows all.
    fn parse(text: &str, account: &str) -> Option<Sources> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase", deny_unknown_fields)]
        struct Policy {
            redrive_permission: String,
            source_queue_arns: Option<Vec<String>>,
        }
        if text.is_empty() {
            return Some(Sources::All);
        }
        let policy: Policy = serde_json::from_str(text).ok()?;
        let arns = policy.source_queue_arns.unwrap_or_default();
        let queues = arns.iter().map(|arn| Address::of_arn(arn, account));
        match (policy.redrive_permission.as_str(), arns.is_empty()) {
            ("allowAll", true) => Some(Sources::All),
            ("denyAll", true) | ("byQueue", _) => queues.collect::<Option<_>>().map(Sources::Only),
            _ => None,
        }
    }

    fn allow(&self, source: &Address) -> bool {
        match self {
            Sources::All => true,
            Sources::Only(queues) => queues.contains(source),
        }
    }
}

impl Queue {
    /// An attribute that is kept in a label, or its default.
    pub fn text(&self, name: &str) -> &str {
        self.stored(name).unwrap_or_else(|| default_of(name))
    }

    /// The same as a number in the attribute's range. Anybody who manages the channel can write a label.
    pub fn number(&self, name: &str, most: u64) -> u64 {
        self.text(name).parse().or_else(|_| default_of(name).parse()).unwrap_or(0).min(most)
    }
}

/// What to change in the cluster for some attributes.
#[derive(Default)]
pub struct Changes {
    pub proxy: QosSpec,
    pub channel: QosSpec,
    pub labels: LabelChanges,
}

impl Call {
    /// The current value of each settable attribute that the queue has.
    pub fn settings(&self, queue: &Queue) -> Attributes {
        let value = |name: &str| match name {
            _ if !queue.is_fifo() && OF_FIFO.contains(&name) => String::new(),
            FIFO => "true".into(),
            VISIBILITY => (queue.qos.ack_wait_ms / 1000).to_string(),
            RETENTION if queue.qos.timeout_ms == 0 => String::new(),
            RETENTION => queue.qos.timeout_ms.div_ceil(1000).to_string(),
            DELAY if queue.is_fifo() => (queue.start_delay_ms / 1000).to_string(),
            REDRIVE => self.redrive_policy(queue).unwrap_or_default(),
            _ => queue.text(name).into(),
        };
        let all = SETTABLE.iter().map(|(name, ..)| (name.to_string(), value(name)));
        all.filter(|(_, value)| !value.is_empty()).collect()
    }

    /// The QoS decides, since it can be changed without SQS.
    fn redrive_policy(&self, queue: &Queue) -> Option<String> {
        let count = u64::from(queue.qos.max_deliveries);
        let channel = queue.dead_letter_channel.as_ref().filter(|_| count > 0)?;
        let written = Redrive::parse(queue.text(REDRIVE), self.account());
        let written = written.filter(|policy| policy.effect() == (channel, count));
        Some(written.map(|policy| policy.text).unwrap_or_else(|| {
            let arn = self.arn(&Address::of_channel(channel.clone()));
            json!({"deadLetterTargetArn": arn, "maxReceiveCount": count}).to_string()
        }))
    }

    /// The first of these checked attributes that has another value in the queue.
    pub fn difference<'a>(&self, queue: &Queue, asked: &'a Attributes) -> Option<&'a String> {
        let current = self.settings(queue);
        let redrive = |text| Redrive::parse(text, self.account());
        let json = |text| serde_json::from_str::<Value>(text).ok();
        let differs = |(name, asked): &(&String, &'a String)| {
            let has = current.get(*name).map_or("", String::as_str);
            match (redrive(has), redrive(asked)) {
                (Some(has), Some(asked)) => has.effect() != asked.effect(),
                _ => has != *asked && (json(has).is_none() || json(has) != json(asked)),
            }
        };
        asked.iter().find(differs).map(|(name, _)| name)
    }

    /// The changes that give a queue these checked attributes.
    pub async fn changes(
        &self,
        address: &Address,
        is_fifo: bool,
        asked: Attributes,
    ) -> Result<Changes> {
        let mut changes = Changes::default();
        for (name, mut value) in asked {
            let millis = value.parse().unwrap_or(0u64) * 1000;
            let set = |qos: &mut QosSpec, key: QosKey, value: &dyn ToString| {
                qos.insert(key.to_string(), value.to_string());
            };
            match name.as_str() {
                // A proxy's lease lasts at least 1 ms, which a receive takes for 0.
                VISIBILITY => set(&mut changes.proxy, QosKey::ACK_WAIT, &millis.max(1)),
                RETENTION => set(&mut changes.proxy, QosKey::TIMEOUT, &millis),
                // By the cluster's clock, because those of the nodes would reorder messages.
                DELAY if is_fifo => set(&mut changes.channel, QosKey::START_DELAY, &millis),
                FIFO => {}
                REDRIVE_ALLOW if Sources::parse(&value, self.account()).is_none() => {
                    let reason = "It needs allowAll, denyAll or byQueue in redrivePermission. Only byQueue takes the ARNs of queues in sourceQueueArns.";
                    return Err(invalid(REDRIVE_ALLOW, value, reason));
                }
                _ => {
                    if name == REDRIVE {
                        let (mut channel, mut count) = ("inherit".to_string(), 0.to_string());
                        if !value.is_empty() {
                            let policy = self.check_redrive(address, &value, is_fifo).await?;
                            (channel, count) =
                                (policy.target.channel.into(), policy.receives_max.to_string());
                            value = policy.text;
                        }
                        set(&mut changes.proxy, QosKey::DEAD_LETTER_CHANNEL, &channel);
                        set(&mut changes.proxy, QosKey::MAX_DELIVERIES, &count);
                    }
                    let value = Some(value).filter(|value| value != default_of(&name));
                    changes.labels.insert(label_key(address, &name), value);
                }
            }
        }
        Ok(changes)
    }

    async fn check_redrive(&self, source: &Address, text: &str, is_fifo: bool) -> Result<Redrive> {
        let refusal = |reason| invalid(REDRIVE, text, reason);
        // As the value of a QoS property, `inherit` names no channel.
        let policy = Redrive::parse(text, self.account())
            .filter(|redrive| redrive.effect().0.as_str() != "inherit");
        let policy = policy.ok_or_else(|| {
            refusal("It needs a queue's ARN in deadLetterTargetArn, and a maxReceiveCount from 1 to 1000.")
        })?;
        let is_allowed = |target: &Queue| {
            let sources = Sources::parse(target.text(REDRIVE_ALLOW), self.account());
            sources.is_some_and(|sources| sources.allow(source))
        };
        match self.current(&policy.target, Need::View(&policy.target.channel)).await {
            Ok(target) if !is_allowed(&target) => Err(refusal(
                "The RedriveAllowPolicy of the dead letter target does not allow this queue. Change that policy first.",
            )),
            Ok(target) if target.is_fifo() == is_fifo => Ok(policy),
            Ok(_) => Err(refusal("Either both queues are FIFO queues, or neither is.")),
            Err(error) if error.kind == Kind::NoQueue => {
                Err(refusal("Dead letter target does not exist."))
            }
            Err(error) => Err(error),
        }
    }
}

/// Whether a part of an access policy has the effect `Deny`. The parser has limited its depth.
fn denies(policy: &Value) -> bool {
    let is = |text: &str, word: &str| text.trim().eq_ignore_ascii_case(word);
    match policy {
        Value::Array(items) => items.iter().any(denies),
        Value::Object(members) => members.iter().any(|(name, value)| {
            (is(name, "Effect") && value.as_str().is_some_and(|effect| is(effect, "Deny")))
                || denies(value)
        }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_is_taken_as_clients_write_it_or_refused_by_its_kind() {
        for (name, value, is_fifo, result) in [
            (VISIBILITY, " 045", false, Ok(Some("45"))),
            (VISIBILITY, "43201", false, Err(Kind::AttributeValue)),
            (RETENTION, "59", false, Err(Kind::AttributeValue)),
            (FIFO, "True", true, Ok(Some("true"))),
            (FIFO, "true", false, Err(Kind::InvalidValue)),
            (FIFO, "false", false, Ok(None)),
            (CONTENT_DEDUPLICATION, "true", false, Err(Kind::AttributeName)),
            (REDRIVE, " { } ", false, Ok(Some(""))),
            ("Policy", "[]", false, Err(Kind::AttributeValue)),
            ("Policy", r#"{"Statement":{"Effect":"Deny"}}"#, false, Err(Kind::AttributeValue)),
            (
                "Policy",
                r#"{"Statement":[{"Effect":"Allow"},{"effect":"deny"}]}"#,
                false,
                Err(Kind::AttributeValue),
            ),
            (
                "Policy",
                r#"{"Statement":[{"Sid":"Deny"}]}"#,
                false,
                Ok(Some(r#"{"Statement":[{"Sid":"Deny"}]}"#)),
            ),
            ("KmsMasterKeyId", "", false, Ok(Some(""))),
            ("KmsMasterKeyId", "alias/aws/sqs", false, Err(Kind::AttributeValue)),
            ("QueueArn", "arn", false, Err(Kind::AttributeName)),
        ] {
            let checked = check([(name.into(), value.into())].into(), is_fifo);
            let found = checked.as_ref().map(|all| all.get(name).map(String::as_str));
            assert_eq!(found.map_err(|error| error.kind), result, "{name}={value}");
        }
    }
}
