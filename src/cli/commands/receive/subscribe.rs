//! `sub`: receives events until `--max`, `--until`, `--idle-exit` or a signal stops it.

use std::time::Duration;

use futures::FutureExt;
use futures::future::Fuse;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::filter_notes::{EarlierErrors, FilterNotes};
use super::handler::{Handler, Plan};
use super::notes::{self, NewConsumerNote};
use super::source::{DETACH_TIMEOUT, Source, consumer_qos};
use super::stdout;
use crate::args::{Common, SubAck, Subscribe};
use crate::client::{AdminError, Client, SubscribeOptions};
use crate::commands::events::pages::missing_events;
use crate::server::reports::{Until, find_damage, next_of_subscriber};
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::Shutdown;
use crate::support::output::escape;
use crate::support::{connect, expression};
use crate::types::parse::End;
use crate::types::{Name, Rejection, Seq, SeqRange, Start};

/// The idle timeout without `--idle-exit`: effectively infinite.
const NO_IDLE_EXIT: Duration = Duration::from_secs(u32::MAX as u64);

/// Events that are printed before they are acknowledged together.
const PRINT_BATCH: u32 = 64;

/// The silence after which the command asks once whether its next event is damaged.
const SILENCE_CHECKED: Duration = Duration::from_secs(5);

/// Runs `sub`.
pub async fn subscribe(common: &Common, flags: &Subscribe) -> Result<Exit, Failure> {
    let mut options = SubscribeOptions {
        name: flags.name.clone(),
        from: flags.from.unwrap_or(if flags.name.is_some() { Start::UNSET } else { Start::New }),
        admin: flags.settings.admin.clone(),
        qos: consumer_qos(&flags.settings)?,
        types: expression::subscription(&flags.types, flags.filter.as_deref())?,
        ..SubscribeOptions::default()
    };
    // Do not take more than --max events away from other clients of the consumer.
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
        // A plain subscriber acknowledges nothing, so it need not wait for a pipe.
        ack: flags.ack.or(flags.name.is_none().then_some(SubAck::Auto)),
        tokens_in_json: false,
        single: flags.max == Some(1),
    };
    plan.check()?;
    check_pipe(flags)?;
    let client = connect::client(common).await?;
    connect::note_reconnects(&client);
    let mut handler = Handler::new(common, &client, plan).await?;
    let (note, earlier) = tokio::join!(
        NewConsumerNote::prepare(common, channel, &options, flags.from),
        EarlierErrors::lookup(common, channel, flags.name.as_ref()),
    );
    let mut shutdown = handler.catch_signals()?;
    let left = flags.max.unwrap_or(u64::MAX);
    let mut run = Run {
        common,
        flags,
        client: &client,
        idle,
        options,
        left,
        until: None,
        lacks: None,
        damage: None,
    };
    let Some(mut source) = run.attach(&mut shutdown).await? else { return Ok(Exit::Ok) };
    let settler = source.settler();
    note.explain_empty_range(flags);
    note.print(channel, settler.is_best_effort());
    let filter_notes = FilterNotes::start(common, channel, flags.name.as_ref(), &settler, earlier);

    let mut received = run.receive(&mut source, &mut handler, &mut shutdown).await;
    if received.is_ok() && run.left > 0 && !shutdown.is_requested() && run.buffers_suspect(&source)
    {
        notes::say("warning: an event may have killed its worker; going on with --prefetch 1");
        // Credit cannot be taken back, but a detach returns the buffer without a failed attempt.
        source.close(common, &[], &mut shutdown).await?;
        run.options.credit_events = 1;
        run.options.takes_as_is = true;
        let Some(again) = run.attach(&mut shutdown).await? else { return Ok(Exit::Ok) };
        source = again;
        received = run.receive(&mut source, &mut handler, &mut shutdown).await;
    }
    let closed = source.close(common, &handler.unhandled, &mut shutdown).await;
    filter_notes.finish().await;
    if let Some(own) = settler.own_proxy() {
        let _ = tokio::time::timeout(DETACH_TIMEOUT, remove_private(common, channel, &own)).await;
    }
    received.and(closed)?;
    run.lacks.map_or(Ok(Exit::Ok), |gap| Err(missing_events(channel, gap)))
}

/// Refuses to feed a worker through a pipe, because `sub` cannot know when the worker has done a job.
fn check_pipe(flags: &Subscribe) -> Result<(), Failure> {
    let ends = flags.max.is_some() || flags.idle_exit.is_some() || flags.until.is_some();
    let acks_unasked = flags.name.is_some() && flags.ack.is_none() && flags.handling.exec.is_none();
    if ends || !acks_unasked || !stdout::is_pipe() {
        return Ok(());
    }
    let message = "`sub --name` into a pipe would acknowledge jobs before their work is done";
    Err(Failure::usage(message).hint(
        "use --exec to acknowledge each job when its command has succeeded, or add --ack auto to \
         acknowledge each once it is printed",
    ))
}

/// Removes the private proxy of an unnamed consumer. If that cannot be done, it expires later.
async fn remove_private(common: &Common, channel: &Name, proxy: &Name) {
    if let Ok(admin) = connect::admin(common) {
        let _ = admin.remove_proxy(channel, proxy).await;
    }
}

/// The context of the receive loop.
struct Run<'a> {
    common: &'a Common,
    flags: &'a Subscribe,
    client: &'a Client,
    idle: Duration,
    options: SubscribeOptions,
    /// The events that `--max` still allows, or 0 at the end that `--until` gives.
    left: u64,
    /// That end, once the consumer has attached.
    until: Option<Until>,
    /// The first events that it should have got, and has missed.
    lacks: Option<SeqRange>,
    /// The last unreadable event of which it has warned.
    damage: Option<String>,
}

impl Run<'_> {
    /// `None` after a signal.
    async fn attach(&self, shutdown: &mut Shutdown) -> Result<Option<Source>, Failure> {
        let Run { flags, client, .. } = *self;
        let channel = flags.channel.clone();
        let options = self.options.clone();
        let attach = async {
            match flags.ack {
                Some(SubAck::Manual) => client.puller(channel, options).await.map(Source::Pull),
                _ => client.subscribe(channel, options).await.map(Source::Push),
            }
        };
        // Let the attach finish after a signal: events may have been sent, and must be released.
        let source = shutdown.allow(DETACH_TIMEOUT, attach).await.transpose()?;
        if let Some(source) = &source {
            self.limit_credit(source);
        }
        if let Some(Source::Push(subscriber)) = &source
            && flags.handling.exec.is_some()
        {
            // The next job is for a worker that is free.
            subscriber.withhold_credit();
        }
        Ok(source)
    }

    /// Takes no more events away from other clients than `--max` still allows.
    fn limit_credit(&self, source: &Source) {
        // Events beyond --until are taken too, and do not count towards --max.
        if let Source::Push(subscriber) = source
            && self.flags.max.is_some()
            && self.flags.until.is_none()
        {
            subscriber.stop_after(self.left);
        }
    }

    /// Whether a command may kill this process while it holds other events.
    fn buffers_suspect(&self, source: &Source) -> bool {
        self.flags.handling.exec.is_some()
            && self.options.name.is_some()
            && self.options.credit_events > 1
            && matches!(source, Source::Push(subscriber) if subscriber.has_received_suspect())
    }

    async fn receive(
        &mut self,
        source: &mut Source,
        handler: &mut Handler,
        shutdown: &mut Shutdown,
    ) -> Result<(), Failure> {
        let Run { common, flags, client, idle, .. } = *self;
        let mut connection = client.observe();
        let checked = shutdown.allow(Duration::ZERO, handler.check_channel(common, client)).await;
        checked.transpose()?;
        let settler = source.settler();
        let at_once = match flags.handling.exec {
            Some(_) => 1,
            None => PRINT_BATCH.min(flags.prefetch),
        };
        if let (Some(end), None) = (flags.until, &self.until) {
            let until = self.resolve(source, end);
            self.until = shutdown.allow(Duration::ZERO, until).await.transpose()?;
        }
        let mut idle_at = Instant::now() + idle;
        // With --until, the search for the end finds damage.
        let next_check = || flags.until.is_none().then(|| Instant::now() + SILENCE_CHECKED);
        let mut check_at = next_check();
        let mut check = Fuse::terminated();
        while self.left > 0 {
            let most = self.left.min(at_once.into()) as u32;
            let pause = self.until.as_ref().map(Until::pause);
            let batch = tokio::select! { biased;
                () = shutdown.requested() => break,
                // Restart the idle timer: time without a connection does not count.
                Some(_) = connection.recv() => {
                    idle_at = Instant::now() + idle;
                    continue;
                }
                batch = timeout_at(idle_at, source.next(most)) => Some(batch),
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => None,
                () = sleep_until(check_at.unwrap_or(idle_at)), if check_at.is_some() => {
                    check_at = None;
                    check = Box::pin(self.find_damage(source)).fuse();
                    continue;
                }
                damage = &mut check => {
                    self.note_damage(damage);
                    continue;
                }
            };
            self.note_gaps(source).await?;
            let Some(batch) = batch else {
                self.check_end(source, shutdown).await?;
                continue;
            };
            let Ok(batch) = batch else {
                let served = is_served(common, &flags.channel, client);
                match shutdown.allow(Duration::ZERO, served).await.transpose()? {
                    Some(false) => idle_at = Instant::now() + idle,
                    Some(true) => {
                        let damage = shutdown.allow(Duration::ZERO, self.find_damage(source)).await;
                        return damage.flatten().map_or(Ok(()), |damage| Err(damage.into()));
                    }
                    None => break,
                }
                continue;
            };
            let batch = batch?;
            check_at = next_check();
            check = Fuse::terminated();
            if self.buffers_suspect(source) {
                break;
            }
            let (batch, beyond): (Vec<_>, Vec<_>) = batch.into_iter().partition(|delivery| {
                self.until.as_mut().is_none_or(|until| until.admits(delivery))
            });
            let beyond: Vec<Seq> = beyond.iter().map(|delivery| delivery.seq).collect();
            let _leases = (!beyond.is_empty()).then(|| settler.keep_leased(&beyond));
            self.left -= batch.len() as u64;
            let mut handled = Ok(());
            if !batch.is_empty() {
                handled = handler.handle(&batch, &settler, shutdown).await;
                if handler.skipped > 0 {
                    self.left += handler.skipped;
                    self.limit_credit(source);
                }
            }
            if handled.is_ok()
                && self.left > 0
                && self.until.as_ref().is_some_and(Until::has_met_end)
            {
                handled = self.check_end(source, shutdown).await;
            }
            if handled.is_err() || self.left == 0 || shutdown.is_requested() {
                handler.unhandled.extend(beyond);
                return handled;
            }
            // Later events of a higher priority would otherwise keep the earlier ones back.
            let last = self.until.as_ref().map_or(Seq::MAX, Until::last_seq);
            for seq in beyond {
                settler.release_beyond(seq, last.min(seq.saturating_sub(1))).await?;
            }
            idle_at = Instant::now() + idle;
        }
        Ok(())
    }

    async fn resolve(&self, source: &Source, end: End) -> Result<Until, Failure> {
        let admin = connect::admin(self.common)?;
        Ok(Until::resolve(admin, &self.flags.channel, end, &self.options, self.proxy(source))
            .await?)
    }

    fn proxy(&self, source: &Source) -> Option<Name> {
        self.flags.name.clone().or_else(|| source.settler().own_proxy())
    }

    /// The error for an event that cannot be read, if that is why nothing arrives. The future does not borrow
    /// the source.
    fn find_damage(&self, source: &Source) -> impl Future<Output = Option<Rejection>> + use<> {
        let admin = connect::admin(self.common);
        let channel = self.flags.channel.clone();
        let end = self.until.as_ref().and_then(|until| until.last_seq().checked_add(1));
        let proxy = self.proxy(source);
        let next = next_of_subscriber(&self.options, source.position());
        async move {
            let admin = admin.ok()?;
            if let Some(proxy) = proxy {
                return notes::find_damage_of_proxy(&admin, &channel, &proxy).await;
            }
            let mut next = next?;
            next.end = end;
            find_damage(&admin, &channel, next).await
        }
    }

    /// Warns that the run waits for a damaged event, once for each.
    fn note_damage(&mut self, damage: Option<Rejection>) {
        if let Some(Rejection { message, .. }) = damage
            && self.damage.replace(message.clone()).as_ref() != Some(&message)
        {
            let cause = escape(&message);
            notes::say(format_args!(
                "warning: {cause}; waiting for a repair (docs/operate/damage.md)"
            ));
        }
    }

    /// Ends the run if it has reached `--until`.
    async fn check_end(&mut self, source: &Source, shutdown: &mut Shutdown) -> Result<(), Failure> {
        let Some(until) = &mut self.until else { return Ok(()) };
        let reached = shutdown.allow(Duration::ZERO, until.is_reached(source.position())).await;
        if reached.transpose()? == Some(true) {
            self.left = 0;
        }
        let damage = until.obstacle();
        self.note_damage(damage);
        self.note_gaps(source).await
    }

    async fn note_gaps(&mut self, source: &Source) -> Result<(), Failure> {
        for gap @ SeqRange { first, last } in source.missed() {
            notes::say(format_args!(
                "warning: missed events {first} to {last}: they are no longer retained, or cannot be read"
            ));
            if self.lacks.is_none() && self.is_loss(source, gap).await? {
                self.lacks = Some(gap);
            }
        }
        Ok(())
    }

    /// Whether a gap fails the run. Without `--until`, only one within the history does, which means damage.
    async fn is_loss(&self, source: &Source, gap: SeqRange) -> Result<bool, Failure> {
        if let Some(until) = &self.until {
            return Ok(until.is_loss(gap).await?);
        }
        if self.flags.max.is_none() && self.flags.idle_exit.is_none() {
            return Ok(false);
        }
        let Ok(present) = self.resolve(source, End::Now).await else { return Ok(false) };
        Ok(present.is_loss(gap).await.unwrap_or(false))
    }
}

/// Whether the client is connected to the leader, so that silence means there are no events.
/// Without a leader, this waits for one or fails.
async fn is_served(common: &Common, channel: &Name, client: &Client) -> Result<bool, Failure> {
    let leader = match connect::admin(common)?.channel(channel).await {
        Ok(answer) => answer.answered_by,
        // A permanent refusal (not authorised, channel deleted) is no outage.
        Err(AdminError::Refused(rejection)) if !rejection.code.retryable() => return Ok(true),
        Err(error) => return Err(error.into()),
    };
    Ok(client.server().is_some_and(|server| server.node == leader))
}
