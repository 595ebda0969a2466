//! Applies the decisions of `access` to a session's messages, and keeps the lanes and consumers of
//! different principals apart. The rules for a member cluster's single events are in `publishing.rs`
//! (`check_sender`).

use std::sync::Arc;

use super::protocol::{Pending, Session};
use super::refusals::{permissions_changed_error, unknown_member_cluster};
use super::view::View;
use crate::core::access::{
    AccessLog, Change, Client, Need, Principal, Record, Registration, Values,
};
use crate::core::machine::{Command, reserved_name, system_is_read_only};
use crate::types::EventBytes;
use crate::types::unstable::read_subject;
use crate::types::{
    ChannelId, Code, MemberCluster, Name, ProxyId, Qos, Rejection, Right, Side, Subscription,
    TokenDigest,
};
use crate::wire::EventsBlock;
use crate::wire::{Attach, AttachTarget, ClientMessage, LaneTarget, OpenLane, SettleReported};

/// The authenticated client of a session, and the log of its refusals.
#[derive(Debug)]
pub struct Caller {
    pub registration: Registration,
    pub log: AccessLog,
}

impl Caller {
    /// Logs a refusal of a message of the kind `what`.
    pub(super) fn log_refusal(&self, what: &str, refusal: &Rejection) {
        self.log.refused_client(self.registration.client(), what, refusal);
    }

    /// Its user as of now; `None` if it has lost its token, or is no user.
    fn latest_user(&self, view: &impl View) -> Option<Principal> {
        match &self.registration.client().sign_in {
            Some(sign_in) => view.user_of(&sign_in.internal),
            None => view.principal(&self.user_token()?),
        }
    }

    /// The digest of its token, if it is a user.
    pub(super) fn user_token(&self) -> Option<TokenDigest> {
        let client = self.registration.client();
        client.token.filter(|_| matches!(client.principal, Principal::User(_)))
    }
}

pub(super) fn has_subject(event: &EventBytes) -> bool {
    read_subject(event.as_bytes()).is_some()
}

/// The record of a consumer's new proxy. It outlives the session, because the proposal does too.
pub(super) struct CreationRecord {
    log: AccessLog,
    client: Client,
    record: Record,
}

impl CreationRecord {
    pub(super) fn write(&self) {
        self.log.record(&self.client, &self.record);
    }
}

impl Session {
    /// The principal under which a message with this need is handled now. An error ends the session.
    pub(super) fn principal(
        &mut self,
        need: Need,
        view: &impl View,
    ) -> Result<Principal, Rejection> {
        if let Some(token) = self.params.member {
            let member = view.member_cluster(&token).ok_or_else(unknown_member_cluster)?;
            if self.permissions_changed(&member) {
                return Err(permissions_changed_error(&member));
            }
            return Ok(Principal::Cluster(member));
        }
        let Some(caller) = &self.caller else { return Ok(Principal::Root) };
        let client = caller.registration.client();
        let Some(token) = caller.user_token().filter(|_| need != Need::Nothing) else {
            return Ok(client.principal.clone());
        };
        let refusal = || view.expired(&token).unwrap_or_else(|| client.unknown_user());
        let principal = caller.latest_user(view).ok_or_else(refusal)?;
        caller.registration.note(&principal);
        Ok(principal)
    }

    /// Whether the member cluster's permissions have changed since the session's first message.
    fn permissions_changed(&mut self, member: &Arc<MemberCluster>) -> bool {
        let before = self.member_at_start.get_or_insert_with(|| member.clone());
        let rights = |member: &MemberCluster| (member.publish.clone(), member.consume.clone());
        !Arc::ptr_eq(before, member) && rights(before) != rights(member)
    }

    /// Whether the principal may send this message. If not, the refusal is sent.
    pub(super) fn authorize(
        &mut self,
        principal: &Principal,
        message: &ClientMessage,
        view: &impl View,
    ) -> bool {
        let Err(refusal) = decide(principal, message, view) else { return true };
        if matches!(message, ClientMessage::Claim(_)) {
            // It has no answer. The attach that follows is refused for the same reason.
            return false;
        }
        if let Principal::Cluster(member) = principal {
            self.refusals.count(member.token, &refusal);
        }
        match message {
            ClientMessage::OpenLane(open) => {
                self.log_refusal("OpenLane", &refusal);
                self.fail(open.request, refusal);
            }
            ClientMessage::Attach(attach) => {
                self.log_refusal("Attach", &refusal);
                self.fail(attach.request, refusal);
            }
            ClientMessage::SettleReported(SettleReported { settle, .. }) => {
                // The writer logs `not_allowed`, with which delivery refuses settlements too.
                if refusal.code != Code::NotAllowed {
                    self.log_refusal("Settle", &refusal);
                }
                self.refuse_settle(settle, refusal);
            }
            _ => self.close(refusal),
        }
        false
    }

    /// Checks that a user may publish events that claim to come over a bridge. Such events could
    /// make the channel drop those of a real bridge as repeats.
    pub(super) fn authorize_routes(
        &mut self,
        channel: ChannelId,
        view: &impl View,
    ) -> Result<(), Rejection> {
        let is_user = self.caller.as_ref().is_some_and(|caller| caller.user_token().is_some());
        let Some(name) = is_user.then(|| view.channel_name(channel)).flatten() else {
            return Ok(());
        };
        let need = Need::Bridge(Right::Publish, &name);
        let decided = self.principal(need, view)?.decide(need);
        decided.inspect_err(|refusal| self.log_refusal("Publish", refusal))
    }

    /// Checks that a user with only the right `append` takes no event away with this block.
    pub(super) fn authorize_append(
        &self,
        channel: ChannelId,
        block: &EventsBlock,
        view: &impl View,
    ) -> Result<(), Rejection> {
        // A user that loses `publish` is disconnected, and opens its lanes again.
        let Some(name) = self.has_appended.then(|| view.channel_name(channel)).flatten() else {
            return Ok(());
        };
        let latest = self.caller.as_ref().and_then(|caller| caller.latest_user(view));
        if latest.is_some_and(|user| user.meets(Need::Data(Right::Publish, &name))) {
            return Ok(());
        }
        view.check_append(channel, block.events().any(|event| has_subject(&event)))
    }

    /// Logs a refusal of a message of the kind `what`.
    pub(super) fn log_refusal(&self, what: &str, refusal: &Rejection) {
        self.caller.iter().for_each(|caller| caller.log_refusal(what, refusal));
    }

    /// What to record if this proposal creates a proxy.
    pub(super) fn creation_record(&self, pending: &Pending) -> Option<Box<CreationRecord>> {
        let Pending::Attach { attach, .. } = pending else { return None };
        let AttachTarget::Durable { name, admin, qos, types, .. } = &attach.target else {
            return None;
        };
        let caller = self.caller.as_ref().filter(|_| !name.is_own())?;
        let admin = admin.clone().unwrap_or_else(Name::default_admin);
        let new = Values::of_new_proxy(&admin, qos, types);
        Some(Box::new(CreationRecord {
            log: caller.log.clone(),
            client: caller.registration.client().clone(),
            record: Record::new(Change::of_attach(&attach.channel, name), None, Some(&new)),
        }))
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

/// Decides about a message, with what the state says about its proxy.
fn decide(
    principal: &Principal,
    message: &ClientMessage,
    view: &impl View,
) -> Result<(), Rejection> {
    check_system(message)?;
    let need = Need::of_message(message);
    let proxy = match (need, message) {
        // `transactions::admit` decides, and names the item at fault.
        (_, ClientMessage::Transact(_) | ClientMessage::TransactIf(_)) => return Ok(()),
        (Need::Proxy(_), _) if principal.meets(need) => return Ok(()),
        (Need::Proxy(proxy), _) => proxy,
        (_, ClientMessage::Attach(attach)) => {
            principal.decide(need)?;
            principal.decide_attempts(view.attempts_origin(&attach.channel))?;
            let Some(proxy) = proxy_of(attach, view) else { return Ok(()) };
            proxy
        }
        _ => return principal.decide(need),
    };
    // Whoever may consume from a proxy may hear that a seek has moved it.
    let proxy = view.moved_to(proxy).unwrap_or(proxy);
    let place = view.place_of(proxy).zip(view.proxy_name(proxy));
    let may_know = |channel: &Name| {
        principal.meets(Need::View(channel)) || principal.meets(Need::Data(Right::Consume, channel))
    };
    if place.is_none() && matches!(principal, Principal::Cluster(_)) {
        // Delivery tells the bridge that its proxy is gone.
        return Ok(());
    }
    let Some(((channel, admin), name)) = place.filter(|((channel, _), _)| may_know(channel)) else {
        return hidden_proxy(principal, need, message);
    };
    principal.decide(Need::of_proxy(&channel, &name, Some(&admin)))?;
    match principal {
        Principal::Cluster(member) if admin != member.admin() => Err(foreign(member, &channel)),
        _ => Ok(()),
    }
}

/// Refuses a lane of `@system`, and that name for anything but a channel.
fn check_system(message: &ClientMessage) -> Result<(), Rejection> {
    let (name, admin) = match message {
        ClientMessage::OpenLane(open) if open.channel.is_system() => {
            return Err(system_is_read_only());
        }
        ClientMessage::OpenLane(OpenLane { target: LaneTarget::Named(name), admin, .. })
        | ClientMessage::Attach(Attach {
            target: AttachTarget::Durable { name, admin, .. }, ..
        }) => (Some(name), admin),
        ClientMessage::OpenLane(open) => (None, &open.admin),
        _ => return Ok(()),
    };
    if name.into_iter().chain(admin).any(Name::is_system) { Err(reserved_name()) } else { Ok(()) }
}

/// The decision about a proxy that does not exist, or whose channel the client may not know of. Both get
/// the same answer.
pub(super) fn hidden_proxy(
    principal: &Principal,
    need: Need,
    message: &ClientMessage,
) -> Result<(), Rejection> {
    match (principal, message) {
        // A running consumer takes this code for the removal of its proxy.
        (Principal::User(_), ClientMessage::SettleReported(SettleReported { lease: None, .. })) => {
            principal
                .decide(need)
                .map_err(|refusal| Rejection { code: Code::UnknownProxy, ..refusal })
        }
        _ => principal.decide(need),
    }
}

/// The durable proxy that is to be attached to, if it exists.
fn proxy_of(attach: &Attach, view: &impl View) -> Option<ProxyId> {
    let AttachTarget::Durable { name, .. } = &attach.target else { return None };
    Some(view.proxy(view.channel(&attach.channel)?.id, name)?.id)
}

fn foreign(member: &MemberCluster, channel: &Name) -> Rejection {
    let message =
        format!("this proxy of channel '{channel}' is not one of member cluster '{}'", member.name);
    Rejection::new(Code::NotAllowed, message)
        .hint("a member uses only proxies that it made with its own token")
}
