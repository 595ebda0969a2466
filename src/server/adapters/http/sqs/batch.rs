//! The entries of batch requests, and their results.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::error::Kind;
use super::{Answer, Result, parse};

const ENTRIES_MAX: usize = 10;
const ID_BYTES_MAX: usize = 80;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Batch {
    pub queue_url: Option<String>,
    /// Each is parsed alone, so that one which cannot be read does not fail the others.
    entries: Option<Vec<Box<RawValue>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct EntryId {
    id: String,
}

impl Batch {
    /// The checked ids of the entries for `action`.
    pub fn ids(&self, action: &str) -> Result<Vec<String>> {
        let entries = self.entries.iter().flatten();
        let parsed = entries.map(|entry| serde_json::from_str::<EntryId>(entry.get()));
        let ids: Vec<String> =
            parsed.map(|result| result.map(|entry| entry.id).unwrap_or_default()).collect();
        check_ids(action, &ids)?;
        Ok(ids)
    }

    pub fn entries<T: DeserializeOwned>(self) -> Vec<Result<T>> {
        self.entries.into_iter().flatten().map(|entry| parse(entry.get().as_bytes())).collect()
    }
}

/// Whether a text has the form of a queue's name, and of an entry's id.
pub fn is_identifier(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// Checks the number and the ids of the entries of a batch for `action`.
fn check_ids(action: &str, ids: &[String]) -> Result<()> {
    if ids.is_empty() {
        let message =
            format!("There should be at least one {action}BatchRequestEntry in the request.");
        return Err(Kind::EmptyBatch.says(message));
    }
    if ids.len() > ENTRIES_MAX {
        return Err(Kind::TooManyEntries.says(format!(
            "Maximum number of entries per request are {ENTRIES_MAX}. You have sent {}.",
            ids.len()
        )));
    }
    if !ids.iter().all(|id| is_identifier(id)) {
        return Err(Kind::EntryId.says(format!(
            "A batch entry id can only contain alphanumeric characters, hyphens and underscores. It \
             can be at most {ID_BYTES_MAX} letters long."
        )));
    }
    match ids.iter().enumerate().find(|(at, id)| ids[..*at].contains(id)) {
        Some((_, id)) => Err(Kind::RepeatedId.says(format!("Id {id} repeated."))),
        None => Ok(()),
    }
}

/// The answer for entries with these ids and results.
pub fn answer<T: Serialize>(ids: Vec<String>, results: Vec<Result<T>>) -> Result<Answer> {
    let (mut successful, mut failed) = (Vec::new(), Vec::<Value>::new());
    for (id, result) in ids.into_iter().zip(results) {
        match result {
            Ok(value) => {
                let mut entry = json!(value);
                entry["Id"] = id.into();
                successful.push(entry);
            }
            Err(error) => failed.push(json!({
                "Id": id,
                "SenderFault": error.kind.is_senders_fault(),
                "Code": error.kind.code(),
                "Message": error.message,
            })),
        }
    }
    Answer::of(&json!({"Successful": successful, "Failed": failed}))
}
