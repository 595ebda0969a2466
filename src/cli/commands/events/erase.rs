//! `events erase`: erases the events of a key, or those that pass a filter.

use crate::args::{Common, EventsErase};
use crate::commands::losses::Review;
use crate::server::actions::{self, ErasureMode};
use crate::support::exit::Failure;
use crate::support::{confirm, connect, expression, output};
use crate::types::Name;
use crate::wire::admin::{Erased, Erasure};

pub async fn run(common: &Common, flags: &EventsErase) -> Result<(), Failure> {
    let channel = &flags.channel;
    expression::check(flags.filter.as_deref())?;
    let erasure = match &flags.key {
        Some(key) => Erasure::Key(key.clone()),
        None => Erasure::Filter(flags.filter.clone().unwrap_or_default()),
    };
    let mode = match (flags.dry_run, confirm::is_wanted(flags.yes)) {
        (true, _) => ErasureMode::DryRun,
        (false, true) => ErasureMode::WithPreview,
        (false, false) => ErasureMode::Direct,
    };
    let admin = connect::admin(common)?;
    let action = actions::erase_events(&admin, channel, &erasure, (mode, flags.if_any)).await?;
    // The result of its dry run says more than a forecast.
    let review = Review { common, yes: flags.yes, dry_run: false };
    let Some(answer) = review.run(action).await? else { return Ok(()) };
    output::result(common.output, &answer, |answer| report(channel, &answer.value));
    Ok(answer.value.check()?)
}

fn report(channel: &Name, erased: &Erased) -> String {
    let letters = match erased.dead_letters {
        0 => String::new(),
        1 => " and 1 dead letter".into(),
        count => format!(" and {} dead letters", output::count(count)),
    };
    let events = format!("{}{letters} of channel '{channel}'", output::events(erased.erased));
    let head = if erased.dry_run {
        format!("this would erase {events}; nothing was changed")
    } else {
        format!("erased {events}; the bytes leave each running node within its erase_within")
    };
    let mut lines = vec![head];
    let verb = if erased.dry_run { "would also" } else { "also" };
    let (erases, removes) =
        if erased.dry_run { ("erase", "remove") } else { ("erased", "removed") };
    for (count, place) in [
        (erased.results, "in channels of results"),
        (erased.attempts, "about the attempts of its jobs"),
        (erased.forwarded, "in channels that get its dead letters or moved events"),
    ] {
        lines.extend(
            (count > 0).then(|| format!("{verb} {erases} {} {place}", output::events(count))),
        );
    }
    lines.extend(
        erased.schedules.iter().map(|name| format!("{verb} {removes} the schedule '{name}'")),
    );
    let head = lines.join("\n");
    let places = erased.not_reached.iter().map(|place| format!("\n  {}", output::escape(place)));
    format!("{head}\ncopies may remain with consumers, and in:{}", places.collect::<String>())
}
