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
        Some((Some(holder), ..)) => format!("{holder} holds it, which is exclusive"),
        Some((_, 1.., _)) => "what waits is at its consumers, and not acknowledged yet".into(),
        Some((_, _, 1..)) => "what waits may not go yet".into(),
        _ => "nothing waits".into(),
    };
    let why = rests.map_or(why, |rests| format!("it is {rests}"));
    say(format_args!("note: nothing for '{name}' now: {why}"));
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
                "note: '{name}' is there already and goes on where it is: --from is for new consumers"
            ));
        }
        Newcomer(is_new.then(|| name.clone()), start)
    }

    pub fn tell(self, channel: &Name, best_effort: bool) {
        if let Some(name) = self.0 {
            let begins = match self.1 {
                Start::New => "from new events on",
                Start::All => "from the first event on",
                Start::Seq(_) | Start::Time(_) => "from the first event there is from there on",
            };
            let kept = if best_effort { "kept in its leader's memory" } else { "kept" };
            say(format_args!(
                "note: '{name}' is a new durable consumer of channel '{channel}', {begins}; events are {kept} \
                 for it until `aqueduct proxy rm {channel} {name}`"
            ));
        }
        if best_effort {
            say(format_args!(
                "note: channel '{channel}' is best effort: what its leader has not delivered is lost \
                 with it"
            ));
        }
    }
}
