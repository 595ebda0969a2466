//! Carries out the tasks of the pager.

use super::cluster::Cluster;
use crate::core::intake::SourceId;
use crate::core::machine::Reply;
use crate::core::pager::{PagePlace, PageTask, TaskEnd};
use crate::support::env::Runtime;

/// Begins a task, and calls `ended` when it is over.
pub(super) fn begin(
    cluster: &impl Cluster,
    env: &impl Runtime,
    task: PageTask,
    ended: impl FnOnce(PagePlace, TaskEnd) + Send + 'static,
) {
    match task {
        PageTask::Propose(place, command) => {
            let done = move |outcome| {
                ended(
                    place,
                    if outcome == Ok(Reply::Done) { TaskEnd::Done } else { TaskEnd::Refused },
                );
            };
            cluster.submit(SourceId::Pages.into(), *command, Box::new(done));
        }
        PageTask::Load(place) => {
            let cluster = cluster.clone();
            env.spawn(async move { ended(place, cluster.load_page(place.0, place.1).await) });
        }
        PageTask::Read(place) => {
            let cluster = cluster.clone();
            env.spawn(async move { ended(place, cluster.read_page(place.0, place.1).await) });
        }
    }
}
