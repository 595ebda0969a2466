//! `pull`: fetches and handles one batch of events.

use std::time::Duration;

use super::filter_notes::{EarlierErrors, FilterNotes};
use super::handler::{Handler, Plan};
use super::notes::{self, NewConsumerNote, explain_empty_fetch};
use super::source::{Source, consumer_qos};
use crate::args::{Common, Pull, PullAck, SubAck};
use crate::client::{LeaseTerms, SubscribeOptions};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, expression};
use crate::types::Start;

/// Runs `pull`.
pub async fn pull(common: &Common, flags: &Pull) -> Result<Exit, Failure> {
    let options = SubscribeOptions {
        name: Some(flags.name.clone()),
        from: flags.from.unwrap_or(Start::All),
        admin: flags.settings.admin.clone(),
        qos: consumer_qos(&flags.settings)?,
        types: expression::subscription(&flags.types, flags.filter.as_deref())?,
        ..SubscribeOptions::default()
    };
    let wait = connect::seconds("--wait", flags.wait)?;
    let Pull { channel, handling, .. } = flags;
    let plan = Plan {
        channel,
        handling,
        cloud_events: flags.cloud_events,
        ack: flags.ack.map(|ack| match ack {
            PullAck::Auto => SubAck::Auto,
            PullAck::Manual => SubAck::Manual,
        }),
        tokens_in_json: true,
        single: flags.batch == 1,
    };
    plan.check()?;
    if flags.lease == Some(Duration::ZERO) && plan.ack != Some(SubAck::Manual) {
        let message = "--lease 0 ends the lease at once, before the event can be acknowledged";
        return Err(Failure::usage(message).hint("give a longer lease, or add --ack manual"));
    }
    let client = connect::client(common).await?;
    let mut handler = Handler::new(common, &client, plan).await?;
    let (note, earlier) = tokio::join!(
        NewConsumerNote::prepare(common, channel, &options, flags.from),
        EarlierErrors::lookup(common, channel, Some(&flags.name)),
    );
    let mut puller = client.puller(channel.clone(), options).await?;
    let settler = puller.settler();
    note.print(channel, settler.is_best_effort());
    let filter_notes = FilterNotes::start(common, channel, Some(&flags.name), &settler, earlier);
    handler.check_channel(common, &client).await?;

    let mut shutdown = handler.catch_signals()?;
    let terms = LeaseTerms::default().commit(flags.commit_lease);
    let terms = flags.lease.map_or(terms, |length| terms.length(length));
    let fetched = shutdown.allow(Duration::ZERO, puller.fetch_with(flags.batch, wait, terms)).await;
    let handled = match &fetched {
        None => Ok(()),
        Some(Err(rejection)) => Err(rejection.clone().into()),
        Some(Ok(batch)) if batch.is_empty() => {
            explain_empty_fetch(common, channel, &flags.name).await;
            Ok(())
        }
        Some(Ok(batch)) => handler.handle(batch, &settler, &mut shutdown).await,
    };
    let closed = Source::Pull(puller).close(common, &handler.unhandled, &mut shutdown).await;
    filter_notes.finish().await;
    handled.and(closed)?;
    if fetched.is_none() || !handler.unhandled.is_empty() {
        // Not a `Failure`: in JSON that goes to stdout, which may be full.
        notes::say("error: interrupted");
        return Ok(Exit::CheckFailed);
    }
    Ok(Exit::Ok)
}
