//! Turns a request that changes a definition into its command. Handlers, forecasts and lists of changes all
//! do it here, so a forecast is about the command that is later proposed.

use super::context::AdminContext;
use crate::core::access::Principal;
use crate::core::machine::{Command, Machine, Reply};
use crate::transport::Net;
use crate::types::Rejection;
use crate::wire::admin::AdminServiceRequest as Request;

/// A checked request whose names have yet to be looked up, in the state or in a copy of it.
pub(super) type Draft = Box<dyn FnOnce(&Machine) -> Result<Command, Rejection> + Send>;

/// The draft of a command that has no ids.
pub(super) fn finished(command: Command) -> Draft {
    Box::new(|_| Ok(command))
}

impl<N: Net> AdminContext<N> {
    /// Proposes the command of a draft.
    pub(super) async fn commit(&self, draft: Draft) -> Result<Reply, Rejection> {
        let command = self.replica().read(draft)?;
        self.execute(command).await
    }

    /// The draft of a request, if that can lose something, or creates what another request may name. A new
    /// webhook counts as its proxy alone: who may only look must not be able to try out its URL or secret.
    pub(super) fn draft(
        &self,
        caller: &Principal,
        request: Request,
    ) -> Result<Option<Draft>, Rejection> {
        Ok(Some(match request {
            Request::CreateChannel { name, qos } => self.draft_channel(&name, &qos)?,
            Request::RemoveChannel { name } => super::channels::draft_channel_removal(name),
            Request::CreateAdmin { channel, side, name, qos, types } => {
                self.draft_admin(channel, side, name, &qos, types)?
            }
            Request::RemoveAdmin { channel, side, name } => {
                super::qos::draft_admin_removal(channel, side, name)
            }
            Request::CreateProxy { channel, wish }
            | Request::CreateWebhook { channel, wish, .. } => {
                self.draft_proxy(channel, wish, None)?
            }
            Request::RemoveProxy { channel, proxy }
            | Request::DeleteProxy { channel, proxy }
            | Request::RemoveImport { channel, proxy } => {
                super::channels::draft_proxy_removal(channel, proxy)
            }
            Request::UpdateImport { channel, proxy, update, known_as } => {
                super::imports::draft_import_update(
                    caller.clone(),
                    (channel, proxy),
                    update,
                    known_as,
                )
            }
            Request::SetQos { target, wish } => self.draft_qos(target, &wish)?,
            Request::Subscribe { target, add, remove } => {
                super::qos::draft_types(target, add, remove)
            }
            Request::SetFilter { target, filter } => {
                self.draft_filter(target, filter.as_deref())?
            }
            Request::Seek { channel, proxy, start } => self.draft_seek(channel, proxy, start)?,
            Request::RemoveWebhook { channel, proxy } => {
                super::webhooks::draft_webhook_removal(channel, proxy)
            }
            Request::SetQuota { name, spec } => super::quotas::draft_quota(name, spec)?,
            Request::RemoveQuota { name } => finished(Command::RemoveQuota { name }),
            Request::ChangeUser { name, change } => super::users::draft_user_change(name, change),
            Request::RemoveUser { name } => finished(Command::RemoveUser { name }),
            Request::DefineBridge { name, wish } => self.draft_bridge(name, wish)?,
            Request::UpdateBridge { name, update } => self.draft_bridge_update(name, update)?,
            Request::RemoveBridge { name } => super::bridges::draft_bridge_removal(name),
            _ => return Ok(None),
        }))
    }
}
