//! [`Cause`]: the facts behind a rejection that its code does not tell, and the words for each.

use serde::Serialize;

use super::{Code, Rejection};
use crate::{Name, QuotaResource, fill_advice};

/// Why a request was refused, where the [`Code`] has several reasons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// The quota `name` has reached `max`, its limit on `resource`.
    Quota { name: Name, resource: QuotaResource, max: u64 },
    /// The channel `name` has reached its own limit on pending events or bytes.
    QueueFull { name: Name },
    /// The leader is building a channel's index of keys, which lacks `behind` events.
    IndexBuilding { behind: u64 },
    /// The event has the id of event `seq`, which was accepted with other content.
    IdConflict { seq: u64 },
    /// An operator has closed the connection.
    ClosedByOperator,
    /// The cluster was restored or recovered, and no operator has released it yet.
    Held,
    /// The user `name` does not exist.
    UnknownUser { name: Name },
    /// The user `name` already exists.
    UserExists { name: Name },
    /// The channel has no schedule `name`.
    UnknownSchedule { name: Name },
    /// The proxy `name` has no webhook.
    UnknownWebhook { name: Name },
    /// No host is in the pool `name`.
    UnknownPool { name: Name },
    /// The setting `webhook_allow` lacks `host`, which is a name or an IP address, with its port.
    WebhookNotAllowed { host: String },
    /// The change would lose events as a side effect, and the request does not accept that.
    NeedsConsent,
}

impl Cause {
    /// The rejection with this cause, in the cause's own words.
    ///
    /// Protocol 18 carries a cause only as these words, so they must not change while it is spoken.
    pub fn rejection(self) -> Rejection {
        let (code, message, hint) = self.words();
        Rejection { code, message, hint, expected: None, cause: Some(Box::new(self)) }
    }

    /// The same, with `details` at the end of the message.
    pub fn rejection_with(self, details: &str) -> Rejection {
        let mut rejection = self.rejection();
        rejection.message.push_str(details);
        rejection
    }

    /// The code, the beginning of the message, and the hint.
    pub(super) fn words(&self) -> (Code, String, String) {
        match self {
            Cause::Quota { name, resource, max } => {
                let (code, advice) = match resource {
                    QuotaResource::Bytes => (
                        Code::ChannelFull,
                        "consume or purge pending events, drop dead letters, cancel last values",
                    ),
                    QuotaResource::EventsPerS => (Code::Overloaded, "publish more slowly"),
                    _ => (Code::NotAllowed, "remove some that nobody uses"),
                };
                let list = advice_text!(quota_ls);
                let of_history = match resource {
                    QuotaResource::Bytes => concat!(
                        ". It includes events that wait for a first proxy, and a history whose limits were set: \
                         create the proxy, or keep less with ",
                        advice_text!(limit_history_bytes)
                    ),
                    _ => "",
                };
                (
                    code,
                    format!("quota '{name}' has reached its max_{resource} of {max}"),
                    format!(
                        "{advice}, or ask an operator for more; {list} shows the use{of_history}"
                    ),
                )
            }
            Cause::QueueFull { name } => (
                Code::ChannelFull,
                format!("channel '{name}' is full: "),
                format!(
                    "resend when its consumers have caught up, or raise the limit; if nobody uses \
                     one of its proxies, run {}; if {} says that its dead letters have no room, \
                     replay or drop them",
                    advice_text!(proxy_rm),
                    advice_text!(status)
                ),
            ),
            Cause::IndexBuilding { .. } => (
                Code::Overloaded,
                "the index of keys is being built, and ".into(),
                format!("try again; {} shows the progress", advice_text!(status)),
            ),
            Cause::IdConflict { seq } => (
                Code::BadRequest,
                format!("the id belongs to event {seq}, which was accepted with other content"),
                "give each event an id of its own, and send the same data in a repeat".into(),
            ),
            Cause::ClosedByOperator => {
                (Code::ShuttingDown, "an operator closed this connection".into(), String::new())
            }
            Cause::NeedsConsent => (
                Code::NotAllowed,
                "the change needs consent: ".into(),
                "if you mean it, pass --yes; over HTTP and in a client package, set accept_losses"
                    .into(),
            ),
            // Clients keep trying after this code, and so get through after the release. One that gives
            // up shows only the message.
            Cause::Held => (
                Code::NoLeader,
                format!(
                    "the cluster is held after a restore or a recovery, until an operator runs {}",
                    advice_text!(cluster_release)
                ),
                "that command needs the nodes' client token".into(),
            ),
            Cause::UnknownUser { name } => (
                Code::BadRequest,
                format!("there is no user '{name}'"),
                format!(
                    "look at {}; `root` is the nodes' client token, and cannot be changed here",
                    advice_text!(user_ls)
                ),
            ),
            Cause::UserExists { name } => (
                Code::BadRequest,
                format!("user '{name}' already exists"),
                format!(
                    "{} changes its rights, and {} its token",
                    fill_advice(advice_text!(user_set), &[name]),
                    fill_advice(advice_text!(user_rotate), &[name])
                ),
            ),
            Cause::UnknownSchedule { name } => (
                Code::BadRequest,
                format!("the channel has no schedule '{name}'"),
                format!("{} lists the schedules", advice_text!(cron_ls)),
            ),
            Cause::UnknownWebhook { name } => (
                Code::BadRequest,
                format!("proxy '{name}' has no webhook"),
                format!("{} gives it one", advice_text!(webhook_url)),
            ),
            Cause::UnknownPool { name } => (
                Code::BadRequest,
                format!("no host is in pool '{name}'"),
                format!("a host joins it with {}", fill_advice(advice_text!(agent), &[name])),
            ),
            Cause::WebhookNotAllowed { host } => (
                Code::NotAllowed,
                String::new(),
                format!(
                    "add \"{host}\" to the setting webhook_allow of every node, and send each SIGHUP"
                ),
            ),
        }
    }
}
