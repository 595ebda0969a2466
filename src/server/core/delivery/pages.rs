//! Carries out the tasks of the pager.

use super::cluster::Cluster;
use crate::core::intake::SourceId;
use crate::core::machine::Reply;
use crate::core::pager::{PagePlace, PageTask, TaskEnd};
use crate::support::env::Runtime;
use crate::types::Code;

/// Begins a task, and calls `ended` when it is over.
pub(super) fn begin(
    cluster: &impl Cluster,
    env: &impl Runtime,
    task: PageTask,
    ended: impl FnOnce(PagePlace, TaskEnd) + Send + 'static,
) {
    match task {
        PageTask::Seal(place, command) => {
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
            env.spawn(async move {
                let end = match cluster.load_page(place.0, place.1).await {
                    Ok(()) => TaskEnd::Done,
                    Err(why) if why.code == Code::StorageFailed => TaskEnd::Unreadable,
                    Err(_) => TaskEnd::Refused,
                };
                ended(place, end);
            });
        }
    }
}
