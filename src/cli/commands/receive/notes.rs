//! The notes that `sub` and `pull` print on stderr.

use std::fmt::Display;
use std::time::Duration;

use crate::args::{Common, Subscribe};
use crate::client::SubscribeOptions;
use crate::commands::losses;
use crate::commands::proxies::{earlier_events_note, state};
use crate::server::event_times::now_ms;
use crate::server::reports::{find_damage, next_of_proxy, start_warnings, unreadable_event};
use crate::support::connect::Admin;
use crate::support::{connect, output};
use crate::types::parse::End;
use crate::types::{Name, Rejection, Start, advice, limits};
use crate::wire::admin::{ProxySpec, UnreadableEvent};

/// Time limit for a lookup that only serves a note.
pub const LOOKUP_MAX: Duration = Duration::from_secs(1);
/// The same for the question whether an event is damaged, for which the leader may wait for other members.
const DAMAGE_LOOKUP_MAX: Duration =
    LOOKUP_MAX.saturating_add(Duration::from_millis(limits::REPAIR_WAIT_MS));

/// Writes a line to stderr.
pub fn say(line: impl Display) {
    eprintln!("{line}");
}

/// The error for one of a proxy's next events, if it cannot be read. A user with the right to only this proxy
/// may not list events, so the explanation of its oldest comes first.
pub async fn find_damage_of_proxy(
    admin: &Admin,
    channel: &Name,
    proxy: &Name,
) -> Option<Rejection> {
    let oldest = admin.explain(channel, None, Some(proxy)).await.ok()?.value.proxies.pop()?;
    if let Some(seq) = oldest.details.waits_for.filter(|_| oldest.cause == "unreadable") {
        let event = UnreadableEvent::new(seq, "the leader finds no intact copy".into());
        return Some(unreadable_event(channel, &event));
    }
    oldest.details.pending.filter(|pending| *pending > 1)?;
    find_damage(admin, channel, next_of_proxy(proxy.clone())).await
}

/// Explains why a fetch returned no events, if the cluster answers promptly.
pub async fn explain_empty_fetch(common: &Common, channel: &Name, name: &Name) {
    let Ok(admin) = connect::admin(common) else { return };
    let search = find_damage_of_proxy(&admin, channel, name);
    if let Ok(Some(damage)) = tokio::time::timeout(DAMAGE_LOOKUP_MAX, search).await {
        let hint = "see docs/operate/damage.md";
        return output::warn(&format!("no events for '{name}': {}", damage.message), hint);
    }
    let Ok(Ok(answer)) = tokio::time::timeout(LOOKUP_MAX, admin.channel(channel)).await else {
        return;
    };
    let channel = answer.value;
    let proxy = channel.proxies.iter().find(|proxy| proxy.name == *name);
    let suspension = proxy.map(|proxy| state(&channel, proxy)).filter(|state| *state != "active");
    let why = match proxy.map(|proxy| {
        // Name the holder only if some client is on standby.
        let holder = proxy.holder.clone().filter(|_| !proxy.standby.is_empty());
        (holder, proxy.in_flight, proxy.pending)
    }) {
        Some((Some(holder), ..)) => format!("the consumer is exclusive, and {holder} holds it"),
        Some((_, 1.., _)) => "pending events are in flight to its clients, unacknowledged".into(),
        Some((_, _, 1..)) => format!(
            "its pending events cannot be delivered now; {} says why",
            advice!(explain_proxy, channel.name, name)
        ),
        _ => "no events are pending".into(),
    };
    let why = suspension.map_or(why, |suspension| format!("it is {suspension}"));
    say(format_args!("note: no events for '{name}': {why}"));
}

/// The note that a durable consumer was created, which reveals a mistyped name. Holds its name, if
/// it is new, and its start position.
pub struct NewConsumerNote(Option<Name>, Start);

impl NewConsumerNote {
    /// Checks, before attaching, whether the consumer exists, and notes if `--from` (`asked`) is
    /// therefore ignored. Stays silent if a lookup fails.
    pub async fn prepare(
        common: &Common,
        channel: &Name,
        options: &SubscribeOptions,
        asked: Option<Start>,
    ) -> NewConsumerNote {
        let start = options.from;
        let Ok(admin) = connect::admin(common) else { return NewConsumerNote(None, start) };
        let Some(name) = &options.name else {
            losses::warn(&start_warnings(&admin, channel, start, None).await);
            return NewConsumerNote(None, start);
        };
        let Ok(Ok(answer)) = tokio::time::timeout(LOOKUP_MAX, admin.channel(channel)).await else {
            return NewConsumerNote(None, start);
        };
        let is_new = answer.value.proxies.iter().all(|proxy| proxy.name != *name);
        if is_new {
            let SubscribeOptions { admin: group, qos, types, .. } = options.clone();
            let spec =
                ProxySpec { name: name.clone(), start, admin: group, qos: qos.to_spec(), types };
            losses::warn(&start_warnings(&admin, channel, start, Some(&spec)).await);
            earlier_events_note(&admin, channel, &spec).await.into_iter().for_each(say);
        }
        let is_first = answer.value.proxies.iter().all(|proxy| proxy.name.is_own());
        let may_get_earlier = is_first && !answer.value.best_effort && answer.value.retained > 0;
        let start = if may_get_earlier { start } else { start.or_new() };
        if !is_new && asked.is_some() {
            say(format_args!(
                "note: '{name}' already exists and keeps its position; --from is for new consumers"
            ));
        }
        NewConsumerNote(is_new.then(|| name.clone()), start)
    }

    /// Notes that `--until` lies before the start. An existing consumer has a position of its own.
    pub fn explain_empty_range(&self, flags: &Subscribe) {
        const ONLY_NEW: &str =
            "the start is after the newest event; to read earlier ones, add --from all";
        const REVERSED: &str = "--from is later than --until";
        let Some(end) = flags.until.filter(|_| flags.name.is_none() || self.0.is_some()) else {
            return;
        };
        let why = match (self.1, end) {
            (Start::UNSET, _) => return,
            (Start::New, End::Now | End::Last(_)) => ONLY_NEW,
            (Start::New, End::Time(ms)) if ms < now_ms() => ONLY_NEW,
            (Start::Seq(first), End::Seq(last))
                if first > last && self.1.last_count().is_none() =>
            {
                REVERSED
            }
            (Start::Time(first), End::Time(last)) if first > last => REVERSED,
            _ => return,
        };
        say(format_args!("note: there is nothing to read: {why}"));
    }

    /// Prints the note after attaching, and a warning if the channel is best effort.
    pub fn print(self, channel: &Name, best_effort: bool) {
        if let Some(name) = self.0 {
            let begins = match self.1 {
                Start::New => "starting with new events",
                Start::UNSET => "starting with the events that have waited for a first proxy",
                Start::All => "starting with the oldest retained event",
                start if start.last_count().is_some() => "starting with the last events",
                Start::Seq(_) | Start::Time(_) => {
                    "starting with the first event at or after --from"
                }
            };
            let kept = if best_effort { "kept in its leader's memory" } else { "kept" };
            say(format_args!(
                "note: '{name}' is a new durable consumer of channel '{channel}', {begins}; \
                 events are {kept} for it until {}",
                advice!(proxy_rm, channel, name)
            ));
        }
        if best_effort {
            say(format_args!(
                "note: channel '{channel}' is best effort: undelivered events are lost if the leader \
            fails or changes"
            ));
        }
    }
}
