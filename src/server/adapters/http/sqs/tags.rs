//! A queue's tags: the labels of its channel, except those that keep attributes.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use super::address::Address;
use super::error::{Kind, missing};
use super::queue::{LABEL_PREFIX, Queue};
use super::{Answer, Call, Result};
use crate::core::access::Need;
use crate::wire::admin::LabelChanges;

pub type Tags = BTreeMap<String, String>;

const TAGS_MAX: usize = 50;
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    queue_url: Option<String>,
    tags: Option<Tags>,
    tag_keys: Option<Vec<String>>,
}

fn of(queue: &Queue) -> Tags {
    let tags = queue.labels.iter().filter(|(key, _)| !key.starts_with(LABEL_PREFIX));
    tags.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn check_key(key: &str) -> Result<()> {
    if !(1..=KEY_CHARS_MAX).contains(&key.chars().count()) {
        let message =
            format!("Tag keys must be between 1 and {KEY_CHARS_MAX} characters in length.");
        return Err(Kind::InvalidValue.says(message));
    }
    match key.to_ascii_lowercase().starts_with(LABEL_PREFIX) {
        true => {
            Err(Kind::InvalidValue.says(format!("Tag keys must not begin with {LABEL_PREFIX}")))
        }
        false => Ok(()),
    }
}

/// The changes of labels that add `new` to a queue with the tags `old`.
pub fn added(address: &Address, mut old: Tags, new: Tags) -> Result<LabelChanges> {
    new.keys().try_for_each(|key| check_key(key))?;
    if new.values().any(|value| value.chars().count() > VALUE_CHARS_MAX) {
        let message = format!("The value of a tag has at most {VALUE_CHARS_MAX} characters.");
        return Err(Kind::InvalidValue.says(message));
    }
    old.extend(new.clone());
    if old.len() > TAGS_MAX {
        return Err(
            Kind::InvalidValue.says(format!("Too many tags added for queue {}.", address.name()))
        );
    }
    Ok(new.into_iter().map(|(key, value)| (key, Some(value))).collect())
}

pub async fn add(call: Call, request: Request) -> Result<Answer> {
    let queue = call.to_manage(request.queue_url.as_deref()).await?;
    let tags = request.tags.filter(|tags| !tags.is_empty()).ok_or_else(|| missing("Tags"))?;
    let changes = added(&queue.address, of(&queue), tags)?;
    call.caller.admin().change_labels(&queue.address.channel, &changes).await?;
    Answer::empty()
}

pub async fn remove(call: Call, request: Request) -> Result<Answer> {
    let queue = call.to_manage(request.queue_url.as_deref()).await?;
    let keys = request.tag_keys.unwrap_or_default();
    // SQS takes no key for an empty one.
    check_key(keys.first().map_or("", String::as_str))?;
    keys.iter().try_for_each(|key| check_key(key))?;
    let changes = keys.into_iter().map(|key| (key, None)).collect();
    call.caller.admin().change_labels(&queue.address.channel, &changes).await?;
    Answer::empty()
}

pub async fn list(call: Call, request: Request) -> Result<Answer> {
    let address = call.address(request.queue_url.as_deref())?;
    let tags = of(&*call.current(&address, Need::View(&address.channel)).await?);
    if tags.is_empty() { Answer::empty() } else { Answer::of(&json!({"Tags": tags})) }
}
