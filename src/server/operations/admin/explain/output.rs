//! Names the full channel in which a proxy's finished jobs wait for room.

use crate::core::access::{Need, Principal};
use crate::operations::admin::context::AdminContext;
use crate::types::{Name, Seq, advice};
use crate::wire::admin::ExplainReport;

/// The cause of such a wait.
pub(super) const OUTPUT_FULL: &str = "output_full";

impl AdminContext {
    /// Adds the channel to each proxy that it holds up, by name if `principal` may see it.
    pub(super) async fn name_full_outputs(
        &self,
        principal: &Principal,
        report: &mut ExplainReport,
    ) {
        for proxy in &mut report.proxies {
            let waiting = proxy.details.activity.map_or(0, |activity| activity.waiting_for_room);
            if waiting == 0 && proxy.cause != OUTPUT_FULL {
                continue;
            }
            let Some(full) = self.full_output(&report.channel, &proxy.name, report.seq).await
            else {
                continue;
            };
            if principal.meets(Need::View(&full)) {
                proxy.reason += &format!(
                    " The jobs publish to channel '{full}', which is full: see {}.",
                    advice!(explain_channel, full)
                );
                proxy.details.full_channel = Some(full);
            } else {
                proxy.reason += " The jobs publish to a full channel that you may not see.";
            }
        }
    }

    /// The channel that holds up the job `seq`, or else the proxy's oldest job that is held up.
    async fn full_output(&self, channel: &Name, proxy: &Name, seq: Option<Seq>) -> Option<Name> {
        let id = self.read_proxy(channel, proxy, |_, _, proxy| Ok(proxy.id())).ok()?;
        let found = self.delivery().with_dispatcher(move |dispatcher, state, now| {
            let own = seq.and_then(|seq| dispatcher.full_output(id, seq, now));
            let full = own.or_else(|| dispatcher.full_outputs(id, now).first().copied())?;
            Some(state.replicated().channel(full)?.name().clone())
        });
        found.await.flatten()
    }
}
