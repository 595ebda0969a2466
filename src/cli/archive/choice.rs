//! Chooses one of the clusters that an archive has.

use super::failure;
use super::object::BASES;
use super::store::{Folder, Store, Top};
use crate::support::exit::Failure;
use crate::types::{ClusterId, advice};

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
                let mut lines =
                    vec!["choose one; each restore makes a cluster with a new id:".to_string()];
                for cluster in clusters {
                    lines.push(format!(
                        "--cluster {cluster}  ({})",
                        self.folder(cluster).age().await?
                    ));
                }
                Err(Failure::usage(message).hint(lines.join("\n")))
            }
        }
    }
}
