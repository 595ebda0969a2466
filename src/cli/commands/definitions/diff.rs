//! Shows changes: as a diff of the file for people, and as JSON.

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::model::Kind;
use super::plan::Change;
use super::render;

/// A key with its old and its new value, both in TOML.
type Difference = (String, Option<String>, Option<String>);

fn differences(change: &Change) -> Vec<Difference> {
    let old = change.old.iter().flat_map(render::fields);
    let mut all: Vec<Difference> = old.map(|(name, value)| (name, Some(value), None)).collect();
    for (name, value) in change.new.iter().flat_map(render::fields) {
        match all.iter_mut().find(|(known, ..)| *known == name) {
            Some((.., new)) => *new = Some(value),
            None => all.push((name, None, Some(value))),
        }
    }
    all.retain(|(_, old, new)| old != new);
    // The old URL may have come from a url_file too, unless the file still writes it out.
    let [old_webhook, new_webhook] = change.webhooks();
    if new_webhook.is_none_or(|webhook| webhook.is_secret)
        && let Some((_, old, new)) = all.iter_mut().find(|(name, ..)| name == "webhook.url")
    {
        *old = old_webhook.map(|webhook| render::quoted(&webhook.hidden_url()));
        *new = new_webhook.map(|webhook| render::quoted(&webhook.hidden_url()));
    }
    all
}

pub fn text(changes: &[&Change]) -> String {
    let mut lines = Vec::new();
    for change in changes {
        let (sign, note) = match (&change.old, &change.new) {
            (None, _) => ('+', ""),
            (_, None) if change.key.kind == Kind::Channel => ('-', " # and all that is in it"),
            (_, None) => ('-', ""),
            _ => (' ', ""),
        };
        lines.push(format!("{sign} [{}]{note}", render::heading(&change.key)));
        for (name, old, new) in differences(change) {
            lines.extend(old.map(|value| format!("- {name} = {value}")));
            lines.extend(new.map(|value| format!("+ {name} = {value}")));
        }
        lines.extend(change.warnings().map(|warning| format!("! {warning}")));
        lines.push(String::new());
    }
    lines.join("\n")
}

/// Serializes one change at a time, because a tree of JSON values for all would take more memory than the plan.
pub struct Json<'a>(pub &'a [&'a Change]);

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|change| json(change)))
    }
}

fn json(change: &Change) -> Value {
    let field = |(name, old, new): Difference| json!({"key": name, "old": old, "new": new});
    json!({
        "action": change.action(),
        "kind": change.key.kind.words().0.replace(' ', "_"),
        "channel": change.key.channel,
        "name": change.key.name,
        "fields": Value::from_iter(differences(change).into_iter().map(field)),
        "warning": change.warnings().map(String::from).reduce(|all, next| format!("{all}, and {next}")),
    })
}

/// `unseen` is the number of parts of the file that were not compared.
pub fn summary(changes: &[&Change], dry_run: bool, unseen: usize) -> String {
    let count = |action: &str| changes.iter().filter(|change| change.action() == action).count();
    let [created, changed, removed] = ["create", "change", "remove"].map(count);
    if changes.is_empty() && unseen > 0 {
        format!(
            "no changes, but the notes name {unseen} of the file's parts that cannot be compared"
        )
    } else if changes.is_empty() {
        "no changes: the cluster matches the file".into()
    } else if dry_run {
        format!(
            "{created} to create, {changed} to change, {removed} to remove; nothing was changed"
        )
    } else {
        format!("{created} created, {changed} changed, {removed} removed")
    }
}
