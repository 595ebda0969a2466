//! The calls through which administration reads and changes the jobs of proxies.

use std::collections::BTreeMap;

use tokio::sync::oneshot;

use super::MachinePair;
use super::handle::{BACKLOGS_AT_ONCE, Handle, QueuedInput};
use crate::core::dispatch::Dispatcher;
use crate::types::{ProxyActivity, ProxyId, Timestamp};

pub(super) type DispatcherCall = Box<dyn FnOnce(&mut Dispatcher, &MachinePair, Timestamp) + Send>;

impl Handle {
    /// Runs `call` in the delivery task, which waits for it. `None` on a node that does not serve.
    pub(crate) async fn with_dispatcher<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Dispatcher, &MachinePair, Timestamp) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, result) = oneshot::channel();
        let call: DispatcherCall = Box::new(move |dispatcher, state, now| {
            // The caller may have gone.
            let _ = answer.send(call(dispatcher, state, now));
        });
        self.enqueue(QueuedInput::Call(call)).await;
        result.await.ok()
    }

    /// The activities of those of these proxies that exist. `None` on a node that does not serve.
    pub(crate) async fn activities(
        &self,
        proxies: &[ProxyId],
    ) -> Option<BTreeMap<ProxyId, ProxyActivity>> {
        let mut all = BTreeMap::new();
        for page in proxies.chunks(BACKLOGS_AT_ONCE) {
            let page = page.to_vec();
            let found = self.with_dispatcher(move |dispatcher, state, now| {
                let activity = |id| Some((id, dispatcher.activity(state, id, now)?));
                page.into_iter().filter_map(activity).collect::<Vec<_>>()
            });
            all.extend(found.await?);
        }
        Some(all)
    }
}
