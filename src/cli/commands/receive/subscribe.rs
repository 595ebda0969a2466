//! `sub`: receives until a count, silence or a signal ends it.

use std::time::Duration;

use super::handler::{Handler, Plan};
use super::notes::{self, Newcomer};
use super::source::{GOODBYE_MAX, Source, consumer_qos};
use crate::cli::args::{Common, SubAck, Subscribe};
use crate::cli::support::connect;
use crate::cli::support::exit::{Exit, Failure};
use crate::cli::support::interrupt::Shutdown;
use crate::client::{AdminError, Client, SubscribeOptions};
use crate::types::{Name, SeqRange, Start};

/// Without --idle-exit: as good as for ever.
const NO_IDLE_EXIT: Duration = Duration::from_secs(u32::MAX as u64);

/// Events that are printed before they are acknowledged together.
const SHOWN_AT_ONCE: u32 = 64;

/// Runs `sub`.
pub async fn subscribe(common: &Common, flags: &Subscribe) -> Result<Exit, Failure> {
    let mut options = SubscribeOptions {
        name: flags.name.clone(),
        from: flags.from.unwrap_or(Start::New),
        admin: flags.settings.admin.clone(),
        qos: consumer_qos(&flags.settings)?,
        types: flags.types.iter().cloned().collect(),
        ..SubscribeOptions::default()
    };
    // No more than asked for is taken from others who share the consumer.
    let wanted = flags.max.and_then(|max| u32::try_from(max).ok()).unwrap_or(u32::MAX);
    options.credit_events = flags.prefetch.min(wanted.max(1));
    let idle = match flags.idle_exit {
        Some(value) => connect::seconds("--idle-exit", value)?,
        None => NO_IDLE_EXIT,
    };
    let Subscribe { channel, handling, .. } = flags;
    let plan = Plan {
        channel,
        handling,
        cloud_events: flags.cloud_events,
        ack: flags.ack,
        tokens_in_json: false,
        single: flags.max == Some(1),
    };
    plan.check()?;
    let client = connect::client(common).await?;
    connect::mind_losses(&client);
    let mut handler = Handler::new(common, &client, plan).await?;
    let news = Newcomer::look(common, channel, &options, flags.from).await;
    let mut shutdown = Shutdown::catch()?;
    let attach = async {
        match flags.ack {
            SubAck::Manual => client.puller(channel.clone(), options).await.map(Source::Pull),
            _ => client.subscribe(channel.clone(), options).await.map(Source::Push),
        }
    };
    // The server may have sent events already, and those are to be given back.
    let Some(source) = shutdown.allow(GOODBYE_MAX, attach).await else { return Ok(Exit::Ok) };
    let mut source = source?;
    let settler = source.settler();
    news.tell(channel, settler.is_best_effort());

    let run = Run { common, flags, client: &client, idle };
    let received = run.receive(&mut source, &mut handler, &mut shutdown).await;
    let closed = source.close(common, &handler.unhandled, &mut shutdown).await;
    if let (Some(own), Ok(admin)) = (settler.own_proxy(), connect::admin(common)) {
        // Else it expires.
        let _ = tokio::time::timeout(GOODBYE_MAX, admin.remove_proxy(channel, &own)).await;
    }
    received.and(closed).map(|()| Exit::Ok)
}

/// What stays the same while events are received.
struct Run<'a> {
    common: &'a Common,
    flags: &'a Subscribe,
    client: &'a Client,
    idle: Duration,
}

impl Run<'_> {
    async fn receive(
        &self,
        source: &mut Source,
        handler: &mut Handler,
        shutdown: &mut Shutdown,
    ) -> Result<(), Failure> {
        let Run { common, flags, client, idle } = *self;
        let mut connection = client.observe();
        let checked = shutdown.allow(Duration::ZERO, handler.check_channel(common, client)).await;
        checked.transpose()?;
        let settler = source.settler();
        let at_once = match flags.handling.exec {
            Some(_) => 1,
            None => SHOWN_AT_ONCE.min(flags.prefetch),
        };
        let mut left = flags.max.unwrap_or(u64::MAX);
        while left > 0 {
            let most = left.min(at_once.into()) as u32;
            let batch = tokio::select! { biased;
                () = shutdown.requested() => break,
                // Nothing can come without a connection: what that took is no silence.
                Some(_) = connection.recv() => continue,
                batch = tokio::time::timeout(idle, source.next(most)) => batch,
            };
            for SeqRange { first, last } in source.missed() {
                notes::say(format_args!(
                    "warning: missed events {first} to {last}: they are no longer retained"
                ));
            }
            let Ok(batch) = batch else {
                let served = is_served(common, &flags.channel, client);
                match shutdown.allow(Duration::ZERO, served).await.transpose()? {
                    Some(false) => continue,
                    Some(true) | None => break,
                }
            };
            let batch = batch?;
            left -= batch.len() as u64;
            handler.handle(&batch, &settler, shutdown).await?;
        }
        Ok(())
    }
}

/// Whether the client is connected to the leader, so that silence means that there is nothing. Without a
/// leader an answer takes until there is one, or fails.
async fn is_served(common: &Common, channel: &Name, client: &Client) -> Result<bool, Failure> {
    let leader = match connect::admin(common)?.channel(channel).await {
        Ok(answer) => answer.answered_by,
        // Whoever may not ask, or asks for what is gone, is served all the same.
        Err(AdminError::Refused(rejection)) if !rejection.code.retryable() => return Ok(true),
        Err(error) => return Err(error.into()),
    };
    Ok(client.server().is_some_and(|server| server.node == leader))
}
