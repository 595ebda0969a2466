//! The log of refusals and administrative changes, at a bounded rate.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aqueduct_client::unstable::shorten;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::connections::Client;
use super::record::{Record, add_identity};
use crate::core::system::{Announcer, Bucket, Kind};
use crate::support::log::{info, warn};
use crate::types::{Identity, Name, Rejection, limits};
use crate::wire::admin::{AdminServiceRequest as Request, ClusterChange};

/// The arguments of a request that its log line shows. Others may hold tokens or be very long. No erasure
/// reaches the log or `@system`, so they get no id, key, subject or filter by which a request names events.
const SHOWN: &[&str] = &[
    "channel",
    "name",
    "side",
    "target",
    "proxy",
    "seqs",
    "paused",
    "node",
    "to",
    "start",
    "suspended",
    "drained",
    "rights",
    "overlap_ms",
    "relay",
    "to_all",
    "sequences",
];
/// The longest description of a request, in bytes.
const SUMMARY_BYTES_MAX: usize = 400;
/// The lines about one user's changes that are written at once, and the time after which one more is.
const CHANGES_RATE: (u32, Duration) =
    (50_000, Duration::from_micros(1_000_000 / limits::CHANGES_LOGGED_MAX));

/// Writes to the log target `aqueduct::access`, and to `@system`. Clones share the limits.
#[derive(Debug, Clone, Default)]
pub struct AccessLog(Arc<Mutex<Lines>>, Announcer);

/// Refusals and each user's changes have limits of their own, so that a flood hides nobody else's change.
#[derive(Debug, Default)]
struct Lines {
    refusals: Limiter,
    /// By user and kind. Requests without a record, such as failed ones, have no kind.
    changes: BTreeMap<(String, Option<Kind>), ChangeLines>,
}

#[derive(Debug, Default)]
struct ChangeLines {
    bucket: Bucket,
    /// The lines that were left out since the last flush.
    omitted: u64,
}

impl Lines {
    fn allows_change(&mut self, user: &str, kind: Option<Kind>, now: Instant) -> bool {
        let lines = self.changes.entry((user.to_string(), kind)).or_default();
        let allows = lines.bucket.take(1, CHANGES_RATE, now);
        lines.omitted += u64::from(!allows);
        allows
    }
}

/// Counts the refusals of one second.
#[derive(Debug, Default)]
struct Limiter {
    since: Option<Instant>,
    written: u64,
    omitted: u64,
    total: u64,
}

impl Limiter {
    /// Whether another line may be written, if there may be `most` in a second.
    fn allows(&mut self, most: u64, now: Instant) -> bool {
        self.end_second(now);
        self.since.get_or_insert(now);
        self.total += 1;
        let allows = self.written < most;
        *(if allows { &mut self.written } else { &mut self.omitted }) += 1;
        allows
    }

    /// Reports the omitted lines once their second is over.
    fn end_second(&mut self, now: Instant) {
        if self.since.take_if(|since| now - *since >= Duration::from_secs(1)).is_none() {
            return;
        }
        self.written = 0;
        let omitted = std::mem::take(&mut self.omitted);
        if omitted > 0 {
            warn!(target: "aqueduct::access", omitted, "more refusals in one second were not logged");
        }
    }
}

impl AccessLog {
    pub(super) fn announcer(&self) -> &Announcer {
        &self.1
    }

    /// Logs a refusal. `user` is `None` if the client has not proved who it is.
    pub fn refused(&self, user: Option<&str>, addr: &str, what: &str, why: &dyn std::fmt::Display) {
        self.refused_as((user, None), addr, what, why);
    }

    /// Logs the refusal of a client that has proved who it is.
    pub fn refused_client(&self, client: &Client, what: &str, why: &dyn std::fmt::Display) {
        let user = client.principal.name();
        self.refused_as((Some(user.as_str()), client.identity()), &client.addr, what, why);
    }

    /// Like [`AccessLog::refused`], with the identity in the client's JWT.
    pub fn refused_as(
        &self,
        (user, identity): (Option<&str>, Option<&Identity>),
        addr: &str,
        what: &str,
        why: &dyn std::fmt::Display,
    ) {
        self.1.announce_with(Kind::AccessDenied, user.unwrap_or("unknown"), &|| {
            let reason = shorten(&why.to_string(), SUMMARY_BYTES_MAX).into_owned();
            let mut data = json!({ "user": user, "addr": addr, "action": what, "reason": reason });
            add_identity(&mut data, identity);
            data
        });
        let most = limits::REFUSALS_LOGGED_MAX;
        if self.0.lock().refusals.allows(most, Instant::now()) {
            // Debug formatting escapes a client's text.
            let (user, why) = (user.unwrap_or("unknown"), why.to_string());
            let [issuer, sub, name] = fields(identity);
            warn!(
                target: "aqueduct::access",
                user, addr, what, why,
                identity.issuer = issuer, identity.sub = sub, identity.name = name, "refused"
            );
        }
    }

    /// Logs and announces a change that this client has made.
    pub(crate) fn record(&self, client: &Client, record: &Record) {
        let Record { change, old, new, dropped, events, error, .. } = record;
        let user = client.principal.name();
        let user = user.as_str();
        // Programs take `definition.changed` for a fact.
        let kind = if error.is_some() { Kind::OperationPerformed } else { change.kind };
        if !change.is_private() {
            let subject = change.channel.as_ref().map_or(change.name.as_str(), Name::as_str);
            self.1.announce_change(kind, user, subject, record.data(client));
        }
        if !self.0.lock().allows_change(user, Some(kind), Instant::now()) {
            return;
        }
        let addr = client.addr.as_str();
        let what = change.request.as_str();
        let code = error.map(|code| code.as_str());
        let still_dropping = record.is_still_dropping.then_some(true);
        let message = if code.is_some() { "change failed" } else { "changed" };
        let [issuer, sub, name] = fields(client.identity());
        info!(
            target: "aqueduct::access",
            user, addr, what, code, %old, %new, dropped, still_dropping, events,
            identity.issuer = issuer, identity.sub = sub, identity.name = name, "{message}"
        );
    }

    /// Logs an administrative request that has no record, for example because it failed.
    pub fn changed(&self, client: &Client, what: &str, failure: Option<&Rejection>) {
        let user = client.principal.name();
        let (user, addr) = (user.as_str(), client.addr.as_str());
        if !self.0.lock().allows_change(user, None, Instant::now()) {
            return;
        }
        let code = failure.map(|rejection| rejection.code.as_str());
        let message = if code.is_some() { "change failed" } else { "changed" };
        let [issuer, sub, name] = fields(client.identity());
        info!(
            target: "aqueduct::access",
            user, addr, what, code,
            identity.issuer = issuer, identity.sub = sub, identity.name = name, "{message}"
        );
    }

    /// Reports omitted lines. Call it regularly.
    pub fn flush(&self) {
        let (mut lines, now) = (self.0.lock(), Instant::now());
        lines.refusals.end_second(now);
        lines.changes.retain(|(user, _), changes| {
            let omitted = std::mem::take(&mut changes.omitted);
            if omitted > 0 {
                warn!(target: "aqueduct::access", user, omitted, "more changes were not logged");
            }
            !changes.bucket.is_full(now)
        });
    }

    /// The number of refusals so far, logged or not.
    pub fn refusals(&self) -> u64 {
        self.0.lock().refusals.total
    }
}

/// The issuer, subject and name for a log line. It escapes texts, and leaves out `None`.
fn fields(identity: Option<&Identity>) -> [Option<&str>; 3] {
    identity.map_or([None; 3], |of| [&of.issuer, &of.sub, &of.name].map(|text| Some(text.as_str())))
}

/// A request for the log: its operation and the names of its objects.
pub fn summary(request: &Request) -> String {
    let json = serde_json::to_value(request).unwrap_or_default();
    let Some((operation, arguments)) = json.as_object().and_then(|map| map.iter().next()) else {
        return String::new();
    };
    let mut text = operation.clone();
    // A new proxy's name is inside its settings.
    let named = arguments.get("wish").and_then(|spec| spec.get("name"));
    let shown = SHOWN.iter().filter_map(|key| Some((*key, arguments.get(key)?)));
    let mut shown: Vec<(&str, Value)> = shown.map(|(key, value)| (key, value.clone())).collect();
    shown.extend(named.map(|name| ("proxy", name.clone())));
    match request {
        // The change has the digest of the new token.
        Request::ChangeClusters { change: ClusterChange::Add(member) } => {
            shown.push(("add", member.name.as_str().into()));
        }
        Request::AddAccessKey { key, expires_in_ms, .. } => {
            shown.extend([
                ("id", json!(key.access_key_id)),
                ("expires_in_ms", json!(expires_in_ms)),
            ]);
        }
        Request::RemoveAccessKey { id, .. } => shown.push(("id", id.as_str().into())),
        Request::Purge { filter: Some(_), .. } => shown.push(("filter", "(not shown)".into())),
        Request::StartMove { spec } => {
            shown.extend([("source", json!(spec.source)), ("to", json!(spec.destination))]);
        }
        Request::CancelMove { source, id } => {
            shown.extend([("id", json!(id)), ("source", json!(source))]);
        }
        // The rest of a URL can be a credential.
        Request::CreateWebhook { webhook, .. } => shown.push(("to", webhook.url.origin().into())),
        Request::SetWebhook { webhook, .. } => {
            shown.extend(webhook.url.as_ref().map(|url| ("to", url.origin().into())));
        }
        _ => shown.extend(arguments.get("change").map(|change| ("change", change.clone()))),
    }
    for (key, value) in shown.into_iter().filter(|(_, value)| !value.is_null()) {
        text.push_str(&format!(" {key}={}", value.to_string().replace('"', "")));
    }
    shorten(&text, SUMMARY_BYTES_MAX).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_has_a_limited_number_of_lines() {
        let (mut limiter, start) = (Limiter::default(), Instant::now());
        let mut allows = |ms| limiter.allows(2, start + Duration::from_millis(ms));
        assert_eq!(
            [0, 1, 2, 999, 1000, 1001, 1002].map(&mut allows),
            [true, true, false, false, true, true, false]
        );
        assert_eq!((limiter.total, limiter.omitted), (7, 1));
    }

    #[test]
    fn a_users_flood_of_changes_takes_no_line_from_another() {
        let mut lines = Lines::default();
        let now = Instant::now();
        let mut written =
            |user, at| (0..50_010).filter(|_| lines.allows_change(user, None, at)).count();
        assert_eq!(written("loop", now), 50_000);
        assert_eq!(written("ann", now), 50_000);
        assert_eq!(written("loop", now + Duration::from_secs(1)), 200);
        assert_eq!(lines.changes[&("ann".to_string(), None)].omitted, 10);
    }
}
