//! Principals, and the decision whether one meets a [`Need`].

use std::fmt;
use std::sync::Arc;

use aqueduct_client::unstable::Room;

use super::Need;
use super::need::dead_letter_route;
use crate::core::machine::Machine;
use crate::types::{
    ChannelSet, Code, MemberCluster, Name, Rejection, Right, Rights, Timestamp, TokenDigest, User,
    UserRole, advice,
};
use crate::wire::admin::AdminServiceRequest;

/// The identity under which a client acts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Principal {
    /// A client with the node's client token, or without any token if the node has none.
    Root,
    /// A node of this cluster, with the cluster token.
    Node,
    User(Arc<User>),
    /// Another cluster, whose bridges connect here.
    Cluster(Arc<MemberCluster>),
}

impl Principal {
    /// The user or member cluster whose token has this digest at the time `now`.
    pub fn of_token(machine: &Machine, token: &TokenDigest, now: Timestamp) -> Option<Principal> {
        let user = machine.user_of_valid_token(token, now);
        let member = || machine.member_by_token(token, now).cloned().map(Principal::Cluster);
        user.cloned().map(Principal::User).or_else(member)
    }

    /// Its share of a node's memory for requests. As with connections, root and the nodes may take all.
    pub fn share_of(&self, room: &Room) -> Room {
        match self {
            Principal::Root | Principal::Node => room.clone(),
            Principal::User(user) => room.of_user(user.name.as_str()),
            Principal::Cluster(_) => room.of_user(self.name().as_str()),
        }
    }

    /// The name in listings and logs. A member cluster has that of its admins, which no user can have.
    pub fn name(&self) -> Name {
        match self {
            Principal::Root => Name::made(User::ROOT.into()),
            Principal::Node => Name::made("node".into()),
            Principal::User(user) => user.name.clone(),
            Principal::Cluster(member) => member.admin(),
        }
    }

    /// The kind of principal, as `whoami` reports it.
    pub fn kind(&self) -> &'static str {
        match self {
            Principal::Root => "root",
            Principal::Node => "node",
            Principal::User(_) => "user",
            Principal::Cluster(_) => "cluster",
        }
    }

    /// Its rights, in the terms of a user.
    pub fn rights(&self) -> Rights {
        let mut rights = Rights::default();
        match self {
            Principal::Root | Principal::Node => rights.role = Some(UserRole::Operator),
            Principal::User(user) => rights = user.rights.clone(),
            Principal::Cluster(member) => {
                (rights.publish, rights.consume) = (member.publish.clone(), member.consume.clone());
            }
        }
        rights
    }

    /// Whether it meets a need.
    pub fn meets(&self, need: Need) -> bool {
        match self {
            Principal::Node => true,
            Principal::Root => need != Need::Node,
            Principal::User(user) => user_meets(&user.rights, need),
            Principal::Cluster(member) => member_meets(member, need),
        }
    }

    /// Allows what has this need, or refuses it and names what is missing.
    pub fn decide(&self, need: Need) -> Result<(), Rejection> {
        if self.meets(need) { Ok(()) } else { Err(self.refusal(need)) }
    }

    /// Decides about reading the attempts of the jobs in `origin`, if a channel has any. Their errors can quote
    /// those jobs, and the pattern `x.*` matches `x.attempts` but not `x`.
    pub fn decide_attempts(&self, origin: Option<Name>) -> Result<(), Rejection> {
        origin.map_or(Ok(()), |origin| self.decide(Need::Data(Right::Consume, &origin)))
    }

    /// Like [`Principal::decide`], for everything that an admin request needs.
    pub(crate) fn decide_request(&self, request: &AdminServiceRequest) -> Result<(), Rejection> {
        self.decide(Need::of_request(request))?;
        match request {
            AdminServiceRequest::Forecast { requests } => {
                for part in requests {
                    self.decide(Need::to_forecast(part))?;
                    // Otherwise the answer would say whether that channel exists.
                    if let Some((_, target)) = dead_letter_route(part) {
                        self.decide(Need::View(&target))?;
                    }
                }
            }
            AdminServiceRequest::Redefine { requests, .. } => {
                requests.iter().try_for_each(|part| self.decide_request(part))?;
            }
            _ => {}
        }
        if let AdminServiceRequest::ValidateQos { target, wish } = request {
            let change = AdminServiceRequest::SetQos {
                target: target.clone(),
                wish: wish.clone(),
                accepted: None,
            };
            return dead_letter_route(&change)
                .map_or(Ok(()), |(_, to)| self.decide(Need::View(&to)));
        }
        let Some((source, target)) = dead_letter_route(request) else { return Ok(()) };
        let decided = self.decide(source);
        decided.and_then(|()| self.decide(Need::Data(Right::Publish, &target))).map_err(
            |mut why| {
                why.message.push_str(", which dead_letter_channel needs");
                why
            },
        )
    }

    /// The refusal for a user who may consume from some proxies of a channel, and asks for more.
    fn beyond_proxies(&self, need: Need) -> Option<Rejection> {
        let Principal::User(user) = self else { return None };
        let (channel, proxy) = match need {
            Need::Data(Right::Consume | Right::Read, channel)
            | Need::Read(channel)
            | Need::AnyOf([Right::Consume], channel) => (channel.clone(), None),
            Need::Consume(channel, proxy) | Need::OnProxy(_, channel, proxy) => {
                (channel.clone(), Some(proxy))
            }
            Need::Letters(_, channel, proxy) => (channel.without_dead_letter(), proxy),
            _ => return None,
        };
        let granted = &user.rights.consume_proxies;
        if !granted.has_any_of(&channel) {
            return None;
        }
        let (what, pattern) = match proxy.filter(|proxy| !proxy.is_own()) {
            Some(proxy) => (format!("proxy '{proxy}'"), format!("{channel}/{proxy}")),
            None => ("the whole".to_string(), channel.to_string()),
        };
        let message = format!(
            "{self} may consume from the proxies {granted}, but lacks the right `consume` on {what} of channel '{channel}'"
        );
        Some(self.not_allowed(message, &format!("--consume {pattern}")))
    }

    fn refusal(&self, need: Need) -> Rejection {
        if let Some(refusal) = self.beyond_proxies(need) {
            return refusal;
        }
        let lacks_right = |rights: &[Right], channel: &Name| {
            let names: Vec<String> = rights.iter().map(|right| format!("`{right}`")).collect();
            let message =
                format!("{self} lacks the right {} on channel '{channel}'", names.join(" or "));
            let right = rights.first().unwrap_or(&Right::Manage);
            self.not_allowed(message, &format!("--{right} {channel}"))
        };
        let lacks_proxy = |rights: &[Right], channel: &Name, proxy: &Name| {
            let refusal = lacks_right(rights, channel);
            if proxy.is_own() {
                return refusal;
            }
            self.not_allowed(refusal.message, &format!("--consume {channel}/{proxy}"))
        };
        let lacks_role = |role: UserRole| format!("{self} lacks the role `{role}`");
        match need {
            Need::Node => Rejection::new(Code::Unauthorized, "only nodes may do this")
                .hint("use the peer port, with the cluster token"),
            Need::Bridge(right, channel) if self.meets(Need::Data(right, channel)) => {
                let mut refusal = lacks_right(&[Right::Manage], channel);
                refusal.message.push_str(", which the lanes, proxies and events of bridges need");
                refusal
            }
            Need::Data(Right::Read, channel) => {
                self.lacks_read(lacks_right(&[Right::Consume], channel), channel)
            }
            Need::Data(Right::Append, channel) => {
                let mut refusal = lacks_right(&[Right::Publish], channel);
                if matches!(self, Principal::User(_)) {
                    refusal.hint.push_str(&format!(
                        "; `--append {channel}` is enough to add events, and cannot cancel any"
                    ));
                }
                refusal
            }
            Need::Data(right, channel) | Need::Bridge(right, channel) => {
                lacks_right(&[right], channel)
            }
            Need::Consume(channel, proxy) => lacks_proxy(&[Right::Consume], channel, proxy),
            Need::Proxy(_) => {
                let message = format!(
                    "{self} lacks the right `consume` on the channel of this delivery, or its proxy does not exist"
                );
                self.not_allowed(message, "--consume CHANNEL")
            }
            _ if matches!(self, Principal::Cluster(_)) => {
                let message = "a member cluster's token allows no administration here";
                Rejection::new(Code::Unauthorized, message)
                    .hint("it may report its own cluster; use a user's token for anything else")
            }
            Need::Read(channel) => {
                self.lacks_read(lacks_right(&[Right::Consume], channel), channel)
            }
            Need::OnProxy(rights, channel, proxy) => lacks_proxy(rights, channel, proxy),
            Need::AnyOf(rights, channel) | Need::Letters(rights, channel, _) => {
                lacks_right(rights, channel)
            }
            Need::Webhook(channel) => {
                let consumes = self.meets(Need::Data(Right::Consume, channel));
                let missing = if consumes { Right::Manage } else { Right::Consume };
                let mut refusal = lacks_right(&[missing], channel);
                refusal.message.push_str("; a webhook needs both `consume` and `manage`");
                refusal
            }
            Need::Schedule(channel) => {
                let publishes = self.meets(Need::Data(Right::Publish, channel));
                let missing = if publishes { Right::Manage } else { Right::Publish };
                let mut refusal = lacks_right(&[missing], channel);
                refusal.message.push_str("; a schedule needs both `publish` and `manage`");
                refusal
            }
            Need::View(channel) => {
                lacks_right(&[Right::Consume, Right::Publish, Right::Manage], channel)
            }
            Need::Host(host) => {
                let message = format!("{self} lacks the right `host` for host '{host}'");
                self.not_allowed(message, &format!("--host {host}"))
            }
            Need::Monitor => self.not_allowed(lacks_role(UserRole::Monitor), "--role monitor"),
            Need::Operator | Need::Report | Need::AnyUser | Need::Nothing => {
                Rejection::new(Code::NotAllowed, lacks_role(UserRole::Operator))
                    .hint("ask an operator to do this")
            }
        }
    }

    /// Adds to the refusal of `consume` that a smaller right would do.
    fn lacks_read(&self, mut refusal: Rejection, channel: &Name) -> Rejection {
        if matches!(self, Principal::User(_)) && channel.without_dead_letter() == *channel {
            refusal.hint.push_str(&format!(
                "; `--read {channel}` is enough for this, and cannot settle events"
            ));
        }
        refusal
    }

    /// A refusal whose hint is the command that grants what is missing.
    fn not_allowed(&self, message: String, flag: &str) -> Rejection {
        let is_for_members = flag.starts_with("--publish ") || flag.starts_with("--consume ");
        let hint = match self {
            Principal::Cluster(member) if is_for_members => format!(
                "an operator of this cluster can grant it with {}; a flag replaces what it was \
                 before, so repeat the patterns that {} shows",
                // A member's right is on a whole channel.
                advice!(clusters_set, member.name, flag.split_once('/').map_or(flag, |of| of.0)),
                advice!(clusters_ls)
            ),
            Principal::Cluster(_) => "a member cluster can only publish and consume".into(),
            _ => format!(
                "an operator can grant it with {}; a flag replaces what it was before, so repeat \
                 the patterns that are to stay",
                advice!(user_set, self.name(), flag)
            ),
        };
        Rejection::new(Code::NotAllowed, message).hint(hint)
    }
}

fn user_meets(rights: &Rights, need: Need) -> bool {
    let any_of = |some: &[Right], channel| some.iter().any(|right| rights.allow(*right, channel));
    let is_operator = rights.role == Some(UserRole::Operator);
    let is_monitor = is_operator || rights.role == Some(UserRole::Monitor);
    let proxies = &rights.consume_proxies;
    match need {
        Need::Nothing | Need::AnyUser => true,
        Need::Data(Right::Read, channel) | Need::Read(channel) => {
            any_of(&[Right::Read, Right::Consume], channel)
        }
        Need::Data(Right::Append, channel) => any_of(&[Right::Publish, Right::Append], channel),
        Need::Data(right, channel) => rights.allow(right, channel),
        Need::Bridge(right, channel) => {
            rights.allow(right, channel) && rights.allow(Right::Manage, channel)
        }
        Need::Consume(channel, proxy) => rights.allow_proxy(channel, proxy),
        Need::View(channel) => {
            is_monitor
                || any_of(&[Right::Publish, Right::Append, Right::Consume, Right::Manage], channel)
                || proxies.has_any_of(channel)
                || proxies.has_any_of(&channel.without_dead_letter())
        }
        Need::AnyOf(some, channel) => any_of(some, channel),
        Need::OnProxy(some, channel, proxy) => any_of(some, channel) || proxies.has(channel, proxy),
        Need::Letters(some, channel, Some(proxy)) => {
            any_of(some, channel) || proxies.has(&channel.without_dead_letter(), proxy)
        }
        Need::Letters(some, channel, None) => {
            any_of(some, channel) || proxies.has_any_of(&channel.without_dead_letter())
        }
        Need::Webhook(channel) => {
            rights.allow(Right::Consume, channel) && rights.allow(Right::Manage, channel)
        }
        Need::Schedule(channel) => {
            rights.allow(Right::Publish, channel) && rights.allow(Right::Manage, channel)
        }
        Need::Host(host) => is_operator || rights.hosts.has(host),
        Need::Monitor => is_monitor,
        Need::Operator | Need::Report | Need::Proxy(_) => is_operator,
        Need::Node => false,
    }
}

fn member_meets(member: &MemberCluster, need: Need) -> bool {
    // As for a user, `shop.*` does not grant the dead letters of `shop`.
    let covers = |granted: &ChannelSet, channel: &Name| {
        let mut rights = Rights::default();
        rights.consume = granted.clone();
        granted.has(channel) && rights.allow(Right::Consume, channel)
    };
    match need {
        Need::Nothing | Need::Report => true,
        Need::Data(right, channel) | Need::Bridge(right, channel) => match right {
            Right::Publish | Right::Append => covers(&member.publish, channel),
            Right::Consume | Right::Read => covers(&member.consume, channel),
            _ => false,
        },
        Need::Consume(channel, _) => covers(&member.consume, channel),
        Need::Proxy(_)
        | Need::AnyUser
        | Need::Read(_)
        | Need::View(_)
        | Need::AnyOf(..)
        | Need::OnProxy(..)
        | Need::Letters(..)
        | Need::Webhook(_)
        | Need::Schedule(_)
        | Need::Host(_)
        | Need::Monitor
        | Need::Operator
        | Need::Node => false,
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Principal::Root => f.write_str("user 'root'"),
            Principal::Node => f.write_str("a node"),
            Principal::User(user) => write!(f, "user '{}'", user.name),
            Principal::Cluster(member) => write!(f, "member cluster '{}'", member.name),
        }
    }
}

/// The rejection for a token that belongs to no user.
pub fn unknown_user() -> Rejection {
    let message = "no user has this token: it is wrong, was replaced, or its user was removed";
    Rejection::new(Code::Unauthorized, message).hint(concat!(
        "an operator makes a new one with ",
        advice!(user_rotate),
        " or ",
        advice!(user_add)
    ))
}
