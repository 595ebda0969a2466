//! `pub --expect`: publishes one event as a transaction, if its key has the expected version.

use serde_json::json;

use super::records::Records;
use super::{Supply, as_usage};
use crate::args::{Common, Format, Publish};
use crate::client::{Transaction, TransactionError};
use crate::server::qos_warnings;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::unstable::read_key;
use crate::types::{EventBytes, Seq, limits};

pub(super) async fn publish(
    common: &Common,
    flags: &Publish,
    supply: Supply,
    version: Seq,
) -> Result<Exit, Failure> {
    let event = only_event(supply)?;
    if read_key(event.as_bytes()).is_none_or(|key| key.is_empty()) {
        return Err(Failure::usage("--expect is about the event's key, and it has none")
            .hint("give --key, or the attribute partitionkey in a CloudEvent"));
    }
    let client = connect::client(common).await?;
    let mut transaction = Transaction::new();
    transaction.publish_expecting(flags.channel.clone(), event, version);
    transaction.deadline(connect::timeout(common)?).wait_for_room();
    let committed = match client.transact(&transaction).await {
        Ok(committed) => committed,
        Err(error) => return Ok(report_failure(common.output, error)),
    };
    for placed in committed.accepted.iter().filter(|_| !flags.quiet) {
        let note =
            if placed.duplicate { " (duplicate)" } else { ", which is the key's version now" };
        match common.output {
            Format::Table => output::say(format_args!("accepted as {}{note}", placed.seq)),
            _ => output::say(json!({"seq": placed.seq, "duplicate": placed.duplicate})),
        }
    }
    if common.output != Format::Table {
        output::say(json!({"acked": 1, "refused": 0, "unknown": 0, "reliability": "persistent"}));
    }
    for (message, hint) in qos_warnings::of_versions(&connect::admin(common)?, &flags.channel).await
    {
        output::warn(&message, &hint);
    }
    Ok(Exit::Ok)
}

fn only_event(supply: Supply) -> Result<EventBytes, Failure> {
    let (input, form) = match supply {
        Supply::Repeat { event, .. } => return Ok(event),
        Supply::Stream { input, form } => (input, form),
    };
    let max = limits::EVENT_BYTES_CEILING;
    let mut records = Records::new(input, form.framing(), max);
    let (Some(record), None) = (records.next(), records.next()) else {
        return Err(Failure::usage(
            "--expect needs exactly one event, and the input has none or several",
        )
        .hint("give it as BODY, or with --file"));
    };
    Ok(record.and_then(|record| form.item(record, max)).map_err(as_usage)?.event)
}

fn report_failure(format: Format, error: TransactionError) -> Exit {
    let mut failure = Failure::from(error.rejection.without_item());
    if error.is_unknown {
        failure.exit = Exit::Unknown;
        failure.message =
            format!("the event may or may not have been published: {}", failure.message);
        failure.hint = "with --id, it is safe to repeat the command".into();
    }
    if error.conflict.is_some() {
        failure.code = "version_conflict".into();
        failure.retryable = false;
    }
    match error.conflict.filter(|_| format != Format::Table) {
        Some(version) => {
            let mut document = failure.to_json();
            document["error"]["version"] = version.into();
            output::say(document);
        }
        None => failure.print(format),
    }
    failure.exit
}
