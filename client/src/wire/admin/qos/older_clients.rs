//! Answers for an older client, which would fail to parse the name of a newer QoS property.

use crate::types::Qos;
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::{AdminServiceResponse as Response, ChannelReport};

impl Response {
    /// Removes the QoS properties that a client of protocol `version` does not know.
    pub(crate) fn retain_known_properties(&mut self, version: u16) {
        if version < PROTOCOL_VERSION {
            self.visit_qos(&mut |qos| qos.retain_known(version));
        }
    }

    fn visit_qos(&mut self, visit: &mut dyn FnMut(&mut Qos)) {
        match self {
            Response::Status(Ok(answer)) => {
                answer.value.channels.iter_mut().for_each(|channel| visit_channel(channel, visit));
                answer.value.bridges.iter_mut().for_each(|bridge| visit(&mut bridge.qos));
            }
            Response::Channel(Ok(answer))
            | Response::CreateChannel(Ok(answer))
            | Response::RemoveChannel(Ok(answer))
            | Response::RemoveProxy(Ok(answer)) => visit_channel(&mut answer.value, visit),
            Response::Qos(Ok(answer)) => visit(&mut answer.value.qos),
            Response::SetQos(Ok(answer)) => visit(&mut answer.value.report.qos),
            Response::Admins(Ok(answer)) => {
                answer.value.admins.iter_mut().for_each(|admin| visit(&mut admin.qos));
            }
            Response::CreateAdmin(Ok(answer)) | Response::RemoveAdmin(Ok(answer)) => {
                visit(&mut answer.value.admin.qos);
            }
            Response::CreateProxy(Ok(answer)) => visit(&mut answer.value.proxy.qos),
            Response::CreateWebhook(Ok(answer)) => visit(&mut answer.value.proxy.proxy.qos),
            Response::Seek(Ok(answer)) => {
                visit(&mut answer.value.before.qos);
                visit(&mut answer.value.proxy.qos);
            }
            Response::DefineBridge(Ok(answer)) | Response::ChangeBridge(Ok(answer)) => {
                visit(&mut answer.value.qos);
            }
            Response::Bridges(Ok(answer)) => {
                answer.value.bridges.iter_mut().for_each(|bridge| visit(&mut bridge.qos));
            }
            _ => {}
        }
    }
}

fn visit_channel(channel: &mut ChannelReport, visit: &mut dyn FnMut(&mut Qos)) {
    visit(&mut channel.qos);
    channel.admins.iter_mut().for_each(|admin| visit(&mut admin.qos));
    channel.proxies.iter_mut().for_each(|proxy| visit(&mut proxy.qos));
    channel.suppliers.lanes.iter_mut().for_each(|lane| visit(&mut lane.qos));
}
