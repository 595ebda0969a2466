//! `events erase`: erases the events of a key, or those that pass a filter.

use crate::args::{Common, EventsErase};
use crate::support::exit::Failure;
use crate::support::{confirm, connect, expression, output};
use crate::types::Name;
use crate::wire::admin::{Erased, Erasure};

pub async fn run(common: &Common, flags: &EventsErase) -> Result<(), Failure> {
    let channel = &flags.channel;
    expression::check(flags.filter.as_deref())?;
    let (erasure, which) = match &flags.key {
        Some(key) => (Erasure::Key(key.clone()), format!("with the key '{}'", output::escape(key))),
        None => (
            Erasure::Filter(flags.filter.clone().unwrap_or_default()),
            "that pass the filter".into(),
        ),
    };
    let admin = connect::admin(common)?;
    if !flags.dry_run && confirm::is_wanted(flags.yes) {
        let found = admin.erase_events(channel, &erasure, true).await?.value;
        if found.erased + found.dead_letters > 0 {
            let question = format!(
                "Erase {} {which} for good, even if they were not delivered yet?",
                describe(channel, &found)
            );
            confirm::ask(&question, "nothing was erased").await?;
        }
    }
    let answer = admin.erase_events(channel, &erasure, flags.dry_run).await?;
    output::result(common.output, &answer, |answer| report(channel, &answer.value));
    Ok(answer.value.check()?)
}

fn describe(channel: &Name, erased: &Erased) -> String {
    let letters = match erased.dead_letters {
        0 => String::new(),
        1 => " and 1 dead letter".into(),
        count => format!(" and {} dead letters", output::count(count)),
    };
    format!("{}{letters} of channel '{channel}'", output::events(erased.erased))
}

fn report(channel: &Name, erased: &Erased) -> String {
    let events = describe(channel, erased);
    let head = if erased.dry_run {
        format!("this would erase {events}; nothing was changed")
    } else {
        format!("erased {events}; the bytes leave each running node within its erase_within")
    };
    let places = erased.not_reached.iter().map(|place| format!("\n  {}", output::escape(place)));
    format!("{head}\ncopies may remain with consumers, and in:{}", places.collect::<String>())
}
