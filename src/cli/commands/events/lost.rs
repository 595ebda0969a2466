//! `events give-up-lost`: finds the events that no member can read, and records them as lost.

use crate::args::{Common, EventsGiveUpLost};
use crate::client::AdminError;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::{confirm, connect, output};
use crate::types::{Code, Name, Seq, SeqRange, Start, TypePattern};
use crate::wire::admin::{EventQuery, EventsLost};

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

/// Warns of the events from `from` on that were given up. A list of a proxy's pending events does not show them,
/// because they count as discarded.
pub async fn warn_of_holes(common: &Common, channel: &Name, from: Start) -> Result<(), Failure> {
    let admin = connect::admin(common)?;
    let mut first = EventQuery::default();
    first.from = from;
    // The node does not read events of other types, and any type will do.
    first.types.extend("aqueduct.none".parse::<TypePattern>().ok());
    let mut lost = EventsLost::default();
    let mut next = Some(first);
    while let Some(query) = next {
        let page = match admin.events(channel, &query).await {
            Ok(answer) => answer.value,
            // The right to one proxy's events is enough to save them.
            Err(AdminError::Refused(refusal)) if refusal.code == Code::NotAllowed => {
                output::warn("the history was not checked for lost events", &refusal.message);
                break;
            }
            Err(error) => return Err(error.into()),
        };
        lost.sequences.insert_all(&page.lost);
        next = query.after(&page);
    }
    lost.events = lost.sequences.count();
    if lost.events > 0 {
        let message =
            format!("the output lacks what was given up as lost, {}", describe(channel, &lost));
        output::warn(
            &message,
            "the proxy may have waited for those; if an intact copy exists, save from it",
        );
    }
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
