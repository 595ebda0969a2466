//! Authorization of clients that are member clusters. Each may use only the channels granted to it,
//! and its lanes and proxies live in an admin of its own. The rules for single events are in
//! `publishing.rs` (`check_sender`).

use std::sync::Arc;

use super::protocol::{Pending, Session};
use super::view::View;
use crate::machine::Command;
use crate::types::{Code, MemberCluster, Name, ProxyId, Qos, Rejection, Side, Subscription};
use crate::wire::{
    Attach, AttachTarget, ClientMessage, LaneTarget, OpenLane, SettleConfirmed, SettleDelivery,
};

impl Session {
    /// Whether the member cluster's permissions have changed since the session's first message.
    pub(super) fn permissions_changed(&mut self, member: &Arc<MemberCluster>) -> bool {
        let before = self.member_at_start.get_or_insert_with(|| member.clone());
        let rights = |member: &MemberCluster| (member.publish.clone(), member.consume.clone());
        !Arc::ptr_eq(before, member)
            && before.token == member.token
            && rights(before) != rights(member)
    }

    /// Whether the member cluster may send this message. If not, the refusal is sent. Publishes are
    /// checked later, event by event.
    pub(super) fn authorize(
        &mut self,
        member: &MemberCluster,
        message: &ClientMessage,
        view: &impl View,
    ) -> bool {
        let refusal = match message {
            ClientMessage::OpenLane(open) if !member.publish.has(&open.channel) => {
                forbidden(member, "publish to", &open.channel)
            }
            ClientMessage::Attach(attach) if !member.consume.has(&attach.channel) => {
                forbidden(member, "consume from", &attach.channel)
            }
            ClientMessage::Attach(attach) => match proxy_of(attach, view) {
                Some(proxy) if !is_own(member, proxy, view) => foreign(member, &attach.channel),
                _ => return true,
            },
            ClientMessage::Settle(settle)
            | ClientMessage::SettleDelivery(SettleDelivery { settle, .. }) => {
                match view.place_of(settle.proxy) {
                    Some((channel, _)) if !member.consume.has(&channel) => {
                        forbidden(member, "settle events of", &channel)
                    }
                    Some((channel, admin)) if admin != member.admin() => foreign(member, &channel),
                    _ => return true,
                }
            }
            _ => return true,
        };
        self.refusals.count(member.token, &refusal);
        match message {
            ClientMessage::OpenLane(open) => self.fail(open.request, refusal),
            ClientMessage::Attach(attach) => self.fail(attach.request, refusal),
            ClientMessage::Settle(settle)
            | ClientMessage::SettleDelivery(SettleDelivery { settle, .. }) => {
                self.send(SettleConfirmed {
                    batch: settle.batch,
                    proxy: settle.proxy,
                    settled: 0,
                    already: Vec::new(),
                    refused: Some(refusal),
                });
            }
            _ => {}
        }
        false
    }

    /// Puts a member cluster's proxy in its own consumer admin, which is created with the first
    /// one.
    pub(super) fn scope_attach(
        &mut self,
        member: &MemberCluster,
        attach: &mut Attach,
        view: &impl View,
    ) {
        let AttachTarget::Durable { admin, .. } = &mut attach.target else { return };
        *admin = Some(member.admin());
        if proxy_of(attach, view).is_none() {
            self.create_admin(member, Side::Consumer, &attach.channel, view);
        }
    }

    /// Puts a member cluster's lane in its own supplier admin and prefixes the lane's name, so that
    /// it cannot take over another client's lane.
    pub(super) fn scope_lane(
        &mut self,
        member: &MemberCluster,
        open: &mut OpenLane,
        view: &impl View,
    ) -> Result<(), Rejection> {
        open.admin = Some(member.admin());
        if let LaneTarget::Named(name) = &mut open.target {
            *name = Name::new(format!("{}.{name}", member.admin())).map_err(|error| {
                let message = format!("a lane of member cluster '{}': {error}", member.name);
                Rejection::new(Code::BadRequest, message).hint("give it a shorter name")
            })?;
        }
        self.create_admin(member, Side::Supplier, &open.channel, view);
        Ok(())
    }

    fn create_admin(&mut self, member: &MemberCluster, side: Side, at: &Name, view: &impl View) {
        let Some(channel) = view.channel(at).map(|channel| channel.id) else { return };
        let (name, qos, types) = (member.admin(), Qos::default(), Subscription::default());
        // If the admin exists the command is refused, which is harmless.
        let create = Command::CreateAdmin { channel, side, name, qos, types };
        self.propose(create, Pending::Bind);
    }
}

/// The durable proxy that is to be attached to, if it exists.
fn proxy_of(attach: &Attach, view: &impl View) -> Option<ProxyId> {
    let AttachTarget::Durable { name, .. } = &attach.target else { return None };
    Some(view.proxy(view.channel(&attach.channel)?.id, name)?.id)
}

fn is_own(member: &MemberCluster, proxy: ProxyId, view: &impl View) -> bool {
    view.place_of(proxy).is_some_and(|(_, admin)| admin == member.admin())
}

fn foreign(member: &MemberCluster, channel: &Name) -> Rejection {
    let message =
        format!("this proxy of channel '{channel}' is not one of member cluster '{}'", member.name);
    Rejection::new(Code::NotAllowed, message)
        .hint("a member uses only proxies that it made with its own token")
}

fn forbidden(member: &MemberCluster, what: &str, channel: &Name) -> Rejection {
    let message = format!("member cluster '{}' may not {what} channel '{channel}'", member.name);
    Rejection::new(Code::NotAllowed, message)
        .hint("an operator of this cluster sets its permissions: see `aqueduct clusters`")
}
