//! `dead`: lists, shows, replays and drops dead letters.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::jobs::add_identities;
use super::receive::{add_event, body_lines, rfc3339};
use crate::args::{Common, Dead, DeadLetterSelection};
use crate::server::reports::{IdentifiedLetter, IdentifiedLetters, find_letters, identify_letters};
use crate::support::connect::Admin;
use crate::support::exit::{Exit, Failure};
use crate::support::{confirm, connect, output};
use crate::types::{EventBytes, Name, Seq, SeqRange, SeqRanges, limits};
use crate::wire::admin::{
    Answer, DeadLetterDetail, DeadLetterFilter, DeadLetterOutcome, DeadLetterReport,
    DeadLetterResult, DeadLettersDone, DeadLettersFound, OverviewQuery,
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
        Dead::Replay { letters, to_all } => {
            let action = Action::Replay { to_all: *to_all };
            return apply(common, &admin, letters, Seq::MAX, action).await;
        }
        Dead::Drop { letters, yes } => {
            let through = if confirm::is_wanted(*yes) {
                confirm_drop(&admin, letters).await?
            } else {
                Seq::MAX
            };
            return apply(common, &admin, letters, through, Action::Drop).await;
        }
    }
    Ok(Exit::Ok)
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
    let matched = match answer.value.matched {
        all if all == ledger.kept => String::new(),
        some => format!(" ({} selected)", output::count(some)),
    };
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
    humantime::format_duration(Duration::from_secs(letter.age_ms / 1000)).to_string()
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

/// What to do with the selected dead letters.
#[derive(Clone, Copy)]
enum Action {
    Replay { to_all: bool },
    Drop,
}

async fn apply(
    common: &Common,
    admin: &Admin,
    selection: &DeadLetterSelection,
    through: Seq,
    action: Action,
) -> Result<Exit, Failure> {
    let channel = &selection.channel;
    let filter = selection.matching.filter();
    let is_whole = selection.all || !filter.is_empty();
    // Afterwards, some of them are letters already.
    let spent = if is_whole { spent_jobs(admin, channel).await } else { 0 };
    let done = if is_whole {
        apply_to_all(admin, channel, &filter, through, action).await?
    } else {
        apply_to_named(admin, channel, &selection.letters, action).await?
    };
    let readable = if done.outcomes.is_empty() && !filter.is_empty() {
        format!("no dead letter in {} matches", done.dead_channel)
    } else {
        done_text(&done)
    };
    output::result(common.output, &done, |_| readable);
    if spent > 0 {
        let message = format!(
            "jobs that were given up and waited for room are not included, and become dead letters next: {}",
            output::count(spent)
        );
        output::warn(&message, "run the command again until it finds no letter");
    }
    Ok(if done.refused + done.unknown > 0 { Exit::Refused } else { Exit::Ok })
}

/// How many jobs wait for room among a channel's dead letters. A failure here must not keep them from getting it.
async fn spent_jobs(admin: &Admin, channel: &Name) -> u64 {
    let mut totals_only = OverviewQuery::default();
    totals_only.max = 0;
    let Ok(overview) = admin.overview(&totals_only).await else { return 0 };
    let mut warnings = overview.value.letter_warnings.iter();
    let own = warnings.find(|of| of.channel == *channel || of.channel.dead_letter() == *channel);
    own.map_or(0, |warning| warning.spent)
}

/// Applies the action to the named dead letters, in batches of the largest allowed size.
async fn apply_to_named(
    admin: &Admin,
    channel: &Name,
    letters: &[SeqRange],
    action: Action,
) -> Result<DeadLettersDone, Failure> {
    let named: SeqRanges = letters.iter().copied().collect();
    if named.count() > limits::DEAD_LETTERS_CEILING {
        let message = format!("{} dead letters are more than a channel can hold", named.count());
        return Err(Failure::usage(message).hint("use --all to select every dead letter"));
    }
    let mut done: Option<DeadLettersDone> = None;
    let mut part = SeqRanges::new();
    for seq in named.iter().flat_map(|range| range.first..=range.last) {
        part.insert(seq);
        if part.count() == limits::DEAD_LETTERS_PER_COMMAND_MAX {
            add(
                &mut done,
                apply_to_batch(admin, channel, &std::mem::take(&mut part), action).await?,
            );
        }
    }
    if !part.is_empty() || done.is_none() {
        add(&mut done, apply_to_batch(admin, channel, &part, action).await?);
    }
    Ok(done.unwrap_or_else(|| DeadLettersDone::new(channel.clone())))
}

/// Applies the action to as many dead letters as exist now, and to none after `through`.
async fn apply_to_all(
    admin: &Admin,
    channel: &Name,
    filter: &DeadLetterFilter,
    through: Seq,
    action: Action,
) -> Result<DeadLettersDone, Failure> {
    let page = limits::DEAD_LETTERS_PER_COMMAND_MAX as u32;
    let first = find_letters(admin, channel, filter, 0, page).await?.value;
    let mut done = Some(DeadLettersDone::new(first.list.ledger.dead_channel));
    let (mut letters, mut left) = (first.list.letters, first.matched);
    while left > 0
        && let Some(last) =
            letters.iter().rfind(|letter| letter.seq <= through).map(|letter| letter.seq)
    {
        letters.retain(|letter| letter.seq <= through);
        letters.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        left -= letters.len() as u64;
        let part: SeqRanges = letters.iter().map(|letter| letter.seq).collect();
        let some = apply_to_batch(admin, channel, &part, action).await?;
        let full = some
            .outcomes
            .iter()
            .any(|outcome| outcome.error.as_ref().is_some_and(|error| error.code.retryable()));
        add(&mut done, some);
        if full {
            break;
        }
        letters = find_letters(admin, channel, filter, last.saturating_add(1), page)
            .await?
            .value
            .list
            .letters;
    }
    Ok(done.unwrap_or_else(|| DeadLettersDone::new(channel.clone())))
}

async fn apply_to_batch(
    admin: &Admin,
    channel: &Name,
    letters: &SeqRanges,
    action: Action,
) -> Result<DeadLettersDone, Failure> {
    Ok(match action {
        Action::Replay { to_all } => admin.replay_letters(channel, letters, to_all).await?.value,
        Action::Drop => admin.drop_letters(channel, letters).await?.value,
    })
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
