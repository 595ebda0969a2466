//! `dead`: lists, shows, replays and drops dead letters.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::jobs::add_identities;
use super::receive::{add_event, body_lines, rfc3339};
use crate::args::{Common, Dead, DeadLetterSelection};
use crate::server::reports::{
    IdentifiedLetter, IdentifiedLetters, LetterAction, LettersTaken, find_letters,
    identify_letters, replay_warnings,
};
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::{confirm, connect, output};
use crate::types::{EventBytes, Name, Seq, SeqRange, SeqRanges, advice, limits, parse};
use crate::wire::admin::{
    Answer, DeadLetterDetail, DeadLetterFilter, DeadLetterOutcome, DeadLetterReport,
    DeadLetterResult, DeadLettersDone, DeadLettersFound,
};

/// Runs a `dead` command.
pub async fn run(common: &Common, command: &Dead) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    match command {
        Dead::Ls { channel, limit, from, matching } => {
            let answer = list(&admin, channel, &matching.filter(), *from, *limit).await?;
            output::result(common.output, &identify_letters(&admin, answer).await?, table);
        }
        Dead::Show { channel, seq } => {
            let answer = admin.dead_letter(channel, *seq).await?;
            let (shown, readable) = show(&answer.value)?;
            output::result(common.output, &shown, |_| readable);
        }
        Dead::Replay { letters, to_all, yes } => {
            confirm_replay(&admin, letters, *to_all, *yes).await?;
            let action = LetterAction::Replay { to_all: *to_all, through: Seq::MAX };
            return apply(common, &admin, letters, action).await;
        }
        Dead::Drop { letters, yes } => {
            let through = if confirm::is_wanted(*yes) {
                confirm_drop(&admin, letters).await?
            } else {
                Seq::MAX
            };
            return apply(common, &admin, letters, LetterAction::Drop { through }).await;
        }
    }
    Ok(Exit::Ok)
}

/// Warns of what the replay may lose, and then asks at a terminal.
async fn confirm_replay(
    admin: &Admin,
    selection: &DeadLetterSelection,
    to_all: bool,
    yes: bool,
) -> Result<(), Failure> {
    let named: SeqRanges = selection.letters.iter().copied().collect();
    let which = (&selection.matching.filter(), Some(named.count()).filter(|count| *count > 0));
    let warnings = replay_warnings(admin, &selection.channel, which, to_all).await?;
    warnings.iter().for_each(|(message, hint)| output::warn(message, hint));
    if !warnings.is_empty() && confirm::is_wanted(yes) {
        confirm::ask("Replay the dead letters all the same?", "nothing was replayed").await?;
    }
    Ok(())
}

/// Asks, and returns the highest sequence that the question has counted.
async fn confirm_drop(admin: &Admin, selection: &DeadLetterSelection) -> Result<Seq, Failure> {
    let ledger = admin.dead_letters(&selection.channel, 0, 1).await?.value.ledger;
    if ledger.kept == 0 {
        return Ok(0);
    }
    // Read before the count, so that the count includes every letter up to it.
    let through = admin.channel(&ledger.dead_channel).await?.value.last_seq;
    let filter = selection.matching.filter();
    let found = find_letters(admin, &selection.channel, &filter, 0, 1).await?.value;
    let ledger = found.list.ledger;
    if found.matched == 0 {
        return Ok(0);
    }
    let named: SeqRanges = selection.letters.iter().copied().collect();
    let which = if !filter.is_empty() {
        output::count(found.matched)
    } else if selection.all {
        format!("all {}", output::count(found.matched))
    } else {
        format!("up to {}", output::count(named.count().min(ledger.kept)))
    };
    let kept = output::count(ledger.kept);
    let question = format!(
        "dead letters in {}: {kept}. A dropped one can never be replayed. Drop {which} of them?",
        ledger.dead_channel
    );
    confirm::ask(&question, "nothing was dropped").await?;
    Ok(through)
}

/// Fetches up to `limit` dead letters, page by page.
async fn list(
    admin: &Admin,
    channel: &Name,
    filter: &DeadLetterFilter,
    from: Seq,
    limit: u64,
) -> Result<Answer<DeadLettersFound>, Failure> {
    let page = |left: u64| left.min(limits::DEAD_LETTERS_PER_COMMAND_MAX) as u32;
    let mut answer = find_letters(admin, channel, filter, from, page(limit)).await?;
    let filter = &filter.without_count();
    loop {
        let letters = &mut answer.value.list.letters;
        let left = limit.saturating_sub(letters.len() as u64);
        let Some(last) = letters.last().map(|letter| letter.seq).filter(|_| left > 0) else {
            return Ok(answer);
        };
        let more = find_letters(admin, channel, filter, last.saturating_add(1), page(left)).await?;
        if more.value.list.letters.is_empty() {
            return Ok(answer);
        }
        letters.extend(more.value.list.letters);
    }
}

fn table(answer: &Answer<IdentifiedLetters>) -> String {
    let IdentifiedLetters { ledger, letters, .. } = &answer.value;
    if ledger.kept == 0 {
        return format!("no dead letters in {}{}", ledger.dead_channel, removed_text(answer));
    }
    let mut table = output::table(&[
        "seq",
        "from",
        "origin seq",
        "consumer",
        "attempts",
        "size",
        "age",
        "reason",
    ]);
    for IdentifiedLetter { letter, .. } in letters {
        table.add_row(vec![
            letter.seq.to_string(),
            origin(letter),
            letter.origin_seq.to_string(),
            consumer(letter),
            letter.attempts.to_string(),
            output::bytes(letter.size.into()),
            age(letter),
            output::escape(&letter.reason).into_owned(),
        ]);
    }
    add_identities(&mut table, letters.iter().map(|letter| &letter.identity));
    let (shown, kept) = (output::count(letters.len() as u64), output::count(ledger.kept));
    let dead = &ledger.dead_channel;
    let selected = answer.value.matched.filter(|matched| *matched != ledger.kept);
    let matched =
        selected.map(|some| format!(" ({} selected)", output::count(some))).unwrap_or_default();
    format!("{table}\n{shown} of {kept} dead letters in {dead}{matched}{}", removed_text(answer))
}

/// The nonzero counts of dead letters that were replayed, dropped, pushed out or lost.
fn removed_text(answer: &Answer<IdentifiedLetters>) -> String {
    let ledger = &answer.value.ledger;
    let counts = [
        (ledger.replayed, "replayed"),
        (ledger.dropped, "dropped"),
        (ledger.pushed_out, "pushed out by later ones"),
        (ledger.lost, "lost"),
    ];
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    counts.map(|(count, what)| format!(", {} {what}", output::count(*count))).collect()
}

fn origin(letter: &DeadLetterReport) -> String {
    letter.channel.as_ref().map_or("(deleted)".into(), Name::to_string)
}

fn consumer(letter: &DeadLetterReport) -> String {
    let gone = if letter.proxy_gone { " (deleted)" } else { "" };
    format!("{}{gone}", letter.proxy)
}

fn age(letter: &DeadLetterReport) -> String {
    parse::format_duration(Duration::from_secs(letter.age_ms / 1000))
}

/// Formats a dead letter as JSON, in the shape of a received event, and as text.
fn show(shown: &DeadLetterDetail) -> Result<(Value, String), Failure> {
    let DeadLetterDetail { letter, lane, sequence, event_base64 } = shown;
    let bytes = BASE64_STANDARD.decode(event_base64).map_err(anyhow::Error::from)?;
    let event = EventBytes::check(bytes.into(), limits::EVENT_BYTES_CEILING);
    let event = event.map_err(anyhow::Error::from)?;
    let mut document = serde_json::to_value(letter).map_err(anyhow::Error::from)?;
    document["lane"] = json!(lane);
    document["sequence"] = json!(sequence);
    document["given_up"] = json!(rfc3339(letter.given_up_us));
    add_event(&mut document, &event);
    let mut readable = format!(
        "letter     {}\nfrom       {}, sequence {} (lane {lane}, sequence {sequence})\n\
         consumer   {}, after {} recorded deliveries\nreason     {}\ngiven up   {}, {} ago\n\
         size       {}\n",
        letter.seq,
        origin(letter),
        letter.origin_seq,
        consumer(letter),
        letter.attempts,
        output::escape(&letter.reason),
        rfc3339(letter.given_up_us),
        age(letter),
        output::bytes(letter.size.into()),
    );
    for key in ["domain", "type", "name", "header", "fields", "priority", "timeout_ms"] {
        if let Some(value) = document.get(key).filter(|value| !is_empty(value)) {
            readable.push_str(&format!("{key:<11}{}\n", output::escape(&value.to_string())));
        }
    }
    readable.push_str(&format!("\n{}", body_lines(&event)));
    Ok((document, readable))
}

fn is_empty(value: &Value) -> bool {
    value.as_str() == Some("") || value.as_object().is_some_and(serde_json::Map::is_empty)
}

async fn apply(
    common: &Common,
    admin: &Admin,
    selection: &DeadLetterSelection,
    action: LetterAction,
) -> Result<Exit, Failure> {
    let channel = &selection.channel;
    let filter = selection.matching.filter();
    let taken = if selection.all || !filter.is_empty() {
        action.apply_to_all(admin, channel, &filter).await.map_err(|(error, _)| error)?.value
    } else {
        apply_to_named(admin, channel, &selection.letters, action).await?.into()
    };
    let LettersTaken { done, new_letters, spent } = &taken;
    let readable = if done.outcomes.is_empty() && !filter.is_empty() {
        format!("no dead letter in {} matches", done.dead_channel)
    } else {
        done_text(done)
    };
    output::result(common.output, &taken, |_| readable);
    if let Some(count @ 1..) = *new_letters {
        let message = format!(
            "jobs that waited for room, or have failed meanwhile, are now dead letters: {}",
            output::count(count)
        );
        output::warn(&message, &format!("list them with {}", advice!(dead_ls, channel)));
    }
    if let Some(count @ 1..) = *spent {
        let message = format!(
            "jobs that were given up still wait for room among the dead letters: {}",
            output::count(count)
        );
        output::warn(&message, "replay or drop more letters");
    }
    Ok(if done.refused + done.unknown > 0 { Exit::Refused } else { Exit::Ok })
}

/// Applies the action to the named dead letters, in batches of the largest allowed size.
async fn apply_to_named(
    admin: &Admin,
    channel: &Name,
    letters: &[SeqRange],
    action: LetterAction,
) -> Result<DeadLettersDone, Failure> {
    let named: SeqRanges = letters.iter().copied().collect();
    if named.count() > limits::DEAD_LETTERS_CEILING {
        let message = format!("{} dead letters are more than a channel can hold", named.count());
        return Err(Failure::usage(message).hint("use --all to select every dead letter"));
    }
    let mut done: Option<DeadLettersDone> = None;
    let mut part = SeqRanges::new();
    let seqs = named.iter().flat_map(|range| range.first..=range.last);
    for seq in seqs.filter(|seq| action.includes(*seq)) {
        part.insert(seq);
        if part.count() == limits::DEAD_LETTERS_PER_COMMAND_MAX {
            add(
                &mut done,
                action.apply_to(admin, channel, &std::mem::take(&mut part)).await?.value,
            );
        }
    }
    if !part.is_empty() || done.is_none() {
        add(&mut done, action.apply_to(admin, channel, &part).await?.value);
    }
    let mut done = done.unwrap_or_else(|| DeadLettersDone::new(channel.clone()));
    if let LetterAction::Drop { through } = action {
        // These did not exist when the question was asked.
        for later in named.iter().filter(|range| range.last > through) {
            let letters = SeqRange { first: later.first.max(through + 1), last: later.last };
            let result = DeadLetterResult::Unknown;
            done.add(DeadLetterOutcome {
                result,
                letters,
                channel: None,
                first_seq: None,
                error: None,
            });
        }
    }
    Ok(done)
}

fn add(done: &mut Option<DeadLettersDone>, more: DeadLettersDone) {
    match done {
        None => *done = Some(more),
        Some(done) => more.outcomes.into_iter().for_each(|outcome| done.add(outcome)),
    }
}

fn done_text(done: &DeadLettersDone) -> String {
    let mut text = String::new();
    for outcome in &done.outcomes {
        text.push_str(&format!("{}\n", line(outcome)));
    }
    let counts = [
        (done.replayed, "replayed"),
        (done.dropped, "dropped"),
        (done.unknown, "not found"),
        (done.refused, "refused"),
    ];
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    let counts: Vec<_> =
        counts.map(|(count, what)| format!("{} {what}", output::count(*count))).collect();
    match counts.as_slice() {
        [] => format!("no dead letters in {}", done.dead_channel),
        counts => format!("{text}{}", counts.join(", ")),
    }
}

fn line(outcome: &DeadLetterOutcome) -> String {
    let text = |first: Seq, last: Seq| match first == last {
        true => first.to_string(),
        false => format!("{first}..{last}"),
    };
    let letters = text(outcome.letters.first, outcome.letters.last);
    match (outcome.result, &outcome.error) {
        (DeadLetterResult::Replayed, _) => {
            let first = outcome.first_seq.unwrap_or_default();
            let seqs = text(first, first.saturating_add(outcome.letters.len().saturating_sub(1)));
            let channel = outcome.channel.as_ref().map_or(String::new(), |c| format!(" of {c}"));
            format!("{letters}: replayed as {seqs}{channel}")
        }
        (DeadLetterResult::Dropped, _) => format!("{letters}: dropped"),
        (DeadLetterResult::Unknown, _) => format!("{letters}: not found"),
        (DeadLetterResult::Refused, None) => format!("{letters}: refused"),
        (DeadLetterResult::Refused, Some(error)) if error.hint.is_empty() => {
            format!("{letters}: refused: {error}")
        }
        (DeadLetterResult::Refused, Some(error)) => {
            format!("{letters}: refused: {error}; try: {}", error.hint)
        }
    }
}
