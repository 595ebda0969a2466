//! `events give-up-lost`: finds the events that no member can read, and records them as lost.

use crate::args::{Common, EventsGiveUpLost};
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::{confirm, connect, output};
use crate::types::{Name, Seq, SeqRange};
use crate::wire::admin::EventsLost;

/// The most ranges that a sentence names.
const NAMED_MAX: usize = 10;

pub async fn give_up(common: &Common, flags: &EventsGiveUpLost) -> Result<(), Failure> {
    let channel = &flags.channel;
    let admin = connect::admin(common)?;
    let mut lost = EventsLost::default();
    search(&admin, channel, (1, None), true, &mut lost).await?;
    if !flags.dry_run && lost.events > 0 {
        if confirm::is_wanted(flags.yes) {
            let question = format!(
                "no member can read {}. Record that as lost, so that no consumer ever gets it?",
                describe(channel, &lost)
            );
            confirm::ask(&question, "no event was given up").await?;
        }
        // The leader reads them again, because a copy may have turned up.
        for range in std::mem::take(&mut lost).sequences.iter() {
            search(&admin, channel, (range.first, Some(range.last + 1)), false, &mut lost).await?;
        }
    }
    output::result(common.output, &lost, |lost| match lost.events {
        0 => format!("all retained events of channel {channel} can be read"),
        _ if flags.dry_run => {
            format!("no member can read {}; nothing was changed", describe(channel, lost))
        }
        _ => format!("gave up {}", describe(channel, lost)),
    });
    Ok(())
}

/// Adds the lost events of a range to `lost`.
async fn search(
    admin: &Admin,
    channel: &Name,
    range: (Seq, Option<Seq>),
    dry_run: bool,
    lost: &mut EventsLost,
) -> Result<(), Failure> {
    let mut next = Some(range);
    while let Some((from, end)) = next {
        let found = admin.give_up_lost(channel, from, end, dry_run).await?.value;
        lost.events += found.events;
        lost.given_up += found.given_up;
        lost.sequences.insert_all(&found.sequences);
        next = found.next.map(|(from, end)| (from, Some(end)));
    }
    Ok(())
}

fn describe(channel: &Name, lost: &EventsLost) -> String {
    let name = |SeqRange { first, last }| {
        if first == last { first.to_string() } else { format!("{first}..{last}") }
    };
    let named: Vec<String> = lost.sequences.iter().take(NAMED_MAX).map(name).collect();
    let more = if lost.sequences.range_count() > NAMED_MAX { " and others" } else { "" };
    format!("{} of channel {channel}: {}{more}", output::events(lost.events), named.join(", "))
}
