//! What `sub` and `pull` say on stderr.

use std::fmt::Display;
use std::io::Write;
use std::time::Duration;

use crate::cli::args::Common;
use crate::cli::commands::proxies::state;
use crate::cli::support::connect;
use crate::client::SubscribeOptions;
use crate::types::{Name, Start};

/// How long the cluster may take to answer a question that only serves a note.
const LOOK_MAX: Duration = Duration::from_secs(1);

/// Writes a line to stderr. `eprintln!` panics if stderr is closed, and events would not be given back.
pub fn say(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Says why a consumer got nothing, as far as the cluster knows at once.
pub async fn say_why_nothing(common: &Common, channel: &Name, name: &Name) {
    let Ok(admin) = connect::admin(common) else { return };
    let Ok(Ok(answer)) = tokio::time::timeout(LOOK_MAX, admin.channel(channel)).await else {
        return;
    };
    let channel = answer.value;
    let proxy = channel.proxies.iter().find(|proxy| proxy.name == *name);
    let rests = proxy.map(|proxy| state(&channel, proxy)).filter(|state| *state != "active");
    let why = match proxy.map(|proxy| {
        // Whoever stands by is not the holder.
        let holder = proxy.holder.clone().filter(|_| !proxy.standby.is_empty());
        (holder, proxy.in_flight, proxy.pending)
    }) {
        Some((Some(holder), ..)) => format!("the consumer is exclusive, and {holder} holds it"),
        Some((_, 1.., _)) => "pending events are in flight to its clients, unacknowledged".into(),
        Some((_, _, 1..)) => "pending events are not due for delivery yet".into(),
        _ => "no events are pending".into(),
    };
    let why = rests.map_or(why, |rests| format!("it is {rests}"));
    say(format_args!("note: no events for '{name}': {why}"));
}

/// A durable consumer that is about to be made, perhaps because its name was mistyped; and where it starts.
pub struct Newcomer(Option<Name>, Start);

impl Newcomer {
    /// Looks whether there is one already, which does not begin where it is `asked` to. If nobody says,
    /// there is nothing to tell.
    pub async fn look(
        common: &Common,
        channel: &Name,
        options: &SubscribeOptions,
        asked: Option<Start>,
    ) -> Newcomer {
        let start = options.from;
        let Some(name) = &options.name else { return Newcomer(None, start) };
        let Ok(admin) = connect::admin(common) else { return Newcomer(None, start) };
        let Ok(Ok(answer)) = tokio::time::timeout(LOOK_MAX, admin.channel(channel)).await else {
            return Newcomer(None, start);
        };
        let is_new = answer.value.proxies.iter().all(|proxy| proxy.name != *name);
        if !is_new && asked.is_some() {
            say(format_args!(
                "note: '{name}' already exists and keeps its position; --from is for new consumers"
            ));
        }
        Newcomer(is_new.then(|| name.clone()), start)
    }

    pub fn tell(self, channel: &Name, best_effort: bool) {
        if let Some(name) = self.0 {
            let begins = match self.1 {
                Start::New => "starting with new events",
                Start::All => "starting with the oldest retained event",
                Start::Seq(_) | Start::Time(_) => {
                    "starting with the first event at or after --from"
                }
            };
            let kept = if best_effort { "kept in its leader's memory" } else { "kept" };
            say(format_args!(
                "note: '{name}' is a new durable consumer of channel '{channel}', {begins}; events are {kept} \
                 for it until `aqueduct proxy rm {channel} {name}`"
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
