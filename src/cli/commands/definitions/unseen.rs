//! Finds the parts of a file that the cluster does not show to this caller, so that no run claims that they
//! match.

use super::model::{Cluster, Definition, Kind};
use super::parse::File;
use crate::types::advice;

/// Says what cannot be compared. For a caller that could not change it anyway, it counts as equal.
pub fn set_aside(file: &File, cluster: &mut Cluster) -> Vec<String> {
    let mut notes = Vec::new();
    for (key, wanted) in &file.definitions {
        let only_looks = !cluster.manages(key.channel());
        let Some(present) = cluster.definitions.get_mut(key) else { continue };
        match (present, wanted) {
            _ if key.kind == Kind::Bridge && file.secret_files.contains_key(key) => notes.push(format!(
                "the token_file of {key} is read only when that is created; {} replaces its token", advice!(bridge_set_token, key.name))),
            (Definition::Schedule(old), Definition::Schedule(new))
                if only_looks && old.event.is_none() && new.event.is_some() =>
            {
                old.event.clone_from(&new.event);
                old.spec.event = new.spec.event.clone();
                notes.push(format!("the event of {key} is not compared, which needs the right `consume`"));
            }
            (Definition::Settings(old), Definition::Settings(new)) if only_looks => {
                if let Some((old, new)) = old.webhook.as_mut().zip(new.webhook.as_ref())
                    && old.hidden_url() == new.hidden_url()
                {
                    old.url.clone_from(&new.url);
                    notes.push(format!("the path of the webhook of {key} is not compared, which needs the right `manage`"));
                }
            }
            _ => {}
        }
    }
    notes
}
