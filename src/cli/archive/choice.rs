//! Chooses one of the clusters that an archive has.

use std::collections::BTreeSet;

use super::failure;
use super::object::BASES;
use super::progress::Progress;
use super::reader::Reader;
use super::store::{Fault, Folder, Store, Top};
use crate::support::exit::Failure;
use crate::support::output;
use crate::types::{ClusterId, advice};

/// The events after a cluster's newest base are counted if the log since then is at most this large.
const COUNTED_LOG_BYTES_MAX: u64 = 256 << 20;

impl Store {
    /// The folder of that cluster, or else the only one.
    pub async fn choose(&self, cluster: Option<ClusterId>) -> Result<Folder, Failure> {
        let Top { clusters, foreign } = self.top().await?;
        let url = &self.url;
        match (cluster, &clusters[..]) {
            (_, []) if foreign.iter().any(|name| name == BASES) => Err(failure(
                format!("{url} is the folder of one cluster inside an archive"),
                "leave out the last part of the URL",
            )),
            (_, []) => {
                let other =
                    foreign.first().map(|name| format!(", but other files such as '{name}'"));
                let message = format!("{url} has no archive{}", other.unwrap_or_default());
                Err(failure(
                    message,
                    concat!("check the URL; ", advice!(archive_run), " begins an archive"),
                ))
            }
            (None, [only]) => Ok(self.folder(*only)),
            (Some(cluster), _) if clusters.contains(&cluster) => Ok(self.folder(cluster)),
            _ => {
                let message = match cluster {
                    Some(cluster) => format!("{url} has no archive of cluster {cluster}"),
                    None => format!("{url} has the archives of {} clusters", clusters.len()),
                };
                let mut described = Vec::new();
                for cluster in clusters {
                    let text = describe(self.folder(cluster)).await;
                    let (until_ms, text) = text.unwrap_or_else(|failure| (None, failure.message));
                    described.push((until_ms, format!("--cluster {cluster}  {text}")));
                }
                described.sort();
                let order = if described.iter().all(|(until_ms, _)| until_ms.is_some()) {
                    "the latest is last"
                } else {
                    "any that cannot be read to its end may be the latest"
                };
                let mut lines = vec![format!(
                    "choose one; each restore makes a cluster with a new id, and {order}:"
                )];
                lines.extend(described.into_iter().map(|(_, text)| text));
                Err(Failure::usage(message).hint(lines.join("\n")))
            }
        }
    }
}

/// The newest date that a cluster's folder reaches, unless a missing key hides it, and what it holds, in words.
async fn describe(folder: Folder) -> Result<(Option<u64>, String), Failure> {
    let mut reader = Reader::of(folder).await?;
    reader.set_accepts_loss(true).await?;
    let content = reader.despite_damage(async |reader| reader.content().await).await?;
    let (Some(first), Some(last)) = (reader.periods.first(), reader.periods.last()) else {
        return Ok((Some(0), "has no complete base, so nothing can be restored".into()));
    };
    let [from, until] = [first.from_ms, last.until_ms].map(output::time);
    let gaps = if reader.periods.len() > 1 { " with gaps" } else { "" };
    let damage = if reader.damage().is_empty() { "" } else { "; objects are missing or damaged" };
    let index = last.last_index;
    let text =
        format!("from {from} until {until}{gaps}, last index {index}\n    {content}{damage}");
    if reader.require_newest_key().is_err() {
        return Ok((None, format!("{text}; its later moments need another key")));
    }
    Ok((Some(last.until_ms), text))
}

impl Reader {
    /// The events of the newest moment, and where the cluster comes from.
    async fn content(&self) -> Result<String, Fault> {
        let route = self.periods.last().and_then(|period| self.route(period.last_index));
        let Some((base, mut pieces)) = route else { return Ok(String::new()) };
        let mut state = self.state_of(base).await?;
        let is_counted = self.bytes_of(&pieces) <= COUNTED_LOG_BYTES_MAX;
        pieces.retain(|_| is_counted);
        let mut progress = Progress::new(self.bytes_of(&pieces));
        self.replay(&pieces, &mut progress, &mut |log| state.apply(log, u64::MAX, &mut |_, _| {}))
            .await?;
        let channels = || state.machine().channels();
        let events: u64 =
            channels().filter(|channel| !channel.is_system()).map(|it| it.accepted()).sum();
        // A channel lists the earlier clusters that gave it events, the oldest first.
        let (mut latest, mut earlier) = (BTreeSet::new(), BTreeSet::new());
        for channel in channels() {
            let mut ids = channel.predecessors().iter().rev().map(|(_, id)| id.to_string());
            latest.extend(ids.next());
            earlier.extend(ids);
        }
        let origin = match Vec::from_iter(latest.difference(&earlier).cloned()).join(" and ") {
            ids if ids.is_empty() => ids,
            ids => format!("; restored from {ids}"),
        };
        let bound = if is_counted { "" } else { "at least " };
        Ok(format!("{bound}{} accepted{origin}", output::events(events)))
    }
}
