//! Handles received events: prints them or runs a command for each, then settles them.

use std::time::Duration;

use aqueduct_pure::filter::Origin;

use super::exec::{self, Outcome};
use super::format::OutputFormat;
use super::notes;
use super::stdout::Stdout;
use crate::args::{Common, Format, Handling, SubAck};
use crate::client::{Client, Delivery, Interruption, Settler};
use crate::support::connect;
use crate::support::exit::Failure;
use crate::support::interrupt::Shutdown;
use crate::types::{Code, Name, Rejection, Seq};

/// Handles the events of one run of `sub` or `pull`.
pub struct Handler {
    channel: Name,
    action: Action,
    /// Events that were taken from the client and not handled.
    pub unhandled: Vec<Seq>,
    /// How many jobs of the last batch were no longer this worker's, so that no command ran for them.
    pub skipped: u64,
}

enum Action {
    Print { stdout: Stdout, form: OutputFormat, ack: SubAck, tokens: bool },
    Exec(String, Duration),
}

/// The options from which a [`Handler`] is built.
pub struct Plan<'a> {
    pub channel: &'a Name,
    pub handling: &'a Handling,
    pub cloud_events: bool,
    /// `None` is like `Auto`, but waits until the events have left a pipe.
    pub ack: Option<SubAck>,
    /// Include tokens in JSON output even without `--ack manual`.
    pub tokens_in_json: bool,
    /// At most one event will be printed.
    pub single: bool,
}

impl Plan<'_> {
    /// Refuses flags that contradict each other.
    pub fn check(&self) -> Result<(), Failure> {
        exec::job_timeout(self.handling)?;
        let is_manual = self.ack == Some(SubAck::Manual);
        let message =
            if self.handling.exec.is_some() && self.ack.is_some_and(|ack| ack != SubAck::Auto) {
                "--exec settles each event by the command's exit status, so it takes no --ack"
            } else if is_manual && self.cloud_events {
                "--cloud-events cannot print the tokens of --ack manual"
            } else if is_manual && self.handling.raw {
                "--raw cannot print the tokens of --ack manual"
            } else {
                return Ok(());
            };
        Err(Failure::usage(message).hint("leave one of them out"))
    }
}

impl Handler {
    /// Call this before the consumer attaches, and [`Handler::check_channel`] afterwards.
    pub async fn new(common: &Common, client: &Client, plan: Plan<'_>) -> Result<Handler, Failure> {
        let Plan { channel, handling, .. } = plan;
        let ack = plan.ack.unwrap_or(SubAck::Auto);
        let form = match common.output {
            _ if handling.raw => OutputFormat::Raw { line_end: !plan.single },
            _ if plan.cloud_events => {
                OutputFormat::CloudEvents { origin: find_origin(common, client, channel).await? }
            }
            Format::Table => OutputFormat::Text,
            Format::Json | Format::Jsonl => OutputFormat::Json,
        };
        let tokens =
            ack == SubAck::Manual || (plan.tokens_in_json && matches!(form, OutputFormat::Json));
        let action = match &handling.exec {
            Some(script) => Action::Exec(script.clone(), exec::job_timeout(handling)?),
            None => Action::Print { stdout: Stdout::open(plan.ack.is_none())?, form, ack, tokens },
        };
        Ok(Handler { channel: channel.clone(), action, unhandled: Vec::new(), skipped: 0 })
    }

    /// Installs the signal handlers, with time for a running command.
    pub fn catch_signals(&self) -> Result<Shutdown, Failure> {
        match self.action {
            Action::Print { .. } => Shutdown::catch(),
            Action::Exec(..) => Shutdown::catch_for_work(exec::STOP_MAX),
        }
    }

    /// Makes sure that the CloudEvents source names the channel that was attached to.
    pub async fn check_channel(&self, common: &Common, client: &Client) -> Result<(), Failure> {
        if let Action::Print { form: OutputFormat::CloudEvents { origin }, .. } = &self.action
            && origin.source(Seq::MAX)
                != find_origin(common, client, &self.channel).await?.source(Seq::MAX)
        {
            let message = format!("channel '{}' was deleted and created again", self.channel);
            return Err(Rejection::new(Code::UnknownChannel, message)
                .hint("run this again")
                .into());
        }
        Ok(())
    }

    /// Handles the events in order, until an error or a signal. Their leases are renewed meanwhile.
    pub async fn handle(
        &mut self,
        batch: &[Delivery],
        settler: &Settler,
        shutdown: &mut Shutdown,
    ) -> Result<(), Failure> {
        self.unhandled = batch.iter().map(|delivery| delivery.seq).collect();
        self.skipped = 0;
        let _leases = settler.keep_leased(&self.unhandled);
        if let Action::Print { form: OutputFormat::CloudEvents { origin }, .. } = &mut self.action {
            origin.set_predecessors(&settler.predecessors());
        }
        match &self.action {
            Action::Print { stdout, form, ack, tokens } => {
                let render = |delivery| {
                    let token = tokens.then(|| settler.token(delivery)).flatten();
                    form.render(&self.channel, delivery, token.map(|token| token.to_string()), None)
                };
                let records = batch.iter().map(render).collect::<Result<_, _>>()?;
                let (count, written) = stdout.write(records, shutdown).await;
                let shown: Vec<Seq> = self.unhandled.drain(..count).collect();
                match ack {
                    SubAck::Auto => settler.ack(&shown).await?,
                    SubAck::Nack => settler.nack(&shown, Duration::ZERO).await?,
                    SubAck::None | SubAck::Manual => {}
                }
                written.map_err(|error| failure("cannot write to stdout", &error))
            }
            Action::Exec(script, job_timeout) => {
                for delivery in batch {
                    let refused = tokio::select! { biased;
                        () = shutdown.requested() => break,
                        refused = settler.refused_start(delivery) => refused,
                    };
                    if refused.is_some() {
                        notes::say(format_args!(
                            "note: event {} was cancelled or lost its lease, so no command runs for it",
                            self.unhandled.remove(0)
                        ));
                        self.skipped += 1;
                        continue;
                    }
                    let proxy = settler.token(delivery).map(|token| token.proxy);
                    let reached = exec::interruption(settler, delivery, *job_timeout);
                    let outcome =
                        exec::run(script, &self.channel, delivery, reached, shutdown).await;
                    let outcome = outcome.map_err(|error| failure("cannot run `sh`", &error))?;
                    let Some(outcome) = outcome else { break };
                    let seq = self.unhandled.remove(0);
                    if proxy != settler.proxy() {
                        notes::say(format_args!(
                            "warning: a seek has moved the consumer while the command ran for event {seq}; \
                             the event comes again, unless the seek passed over it"
                        ));
                    }
                    let cause = match outcome {
                        Outcome::Exited(status) if status.success() => {
                            settler.ack(&[seq]).await?;
                            continue;
                        }
                        Outcome::Exited(status) => status.to_string(),
                        Outcome::Interrupted(Interruption::Timeout) => {
                            format!("timed out after {job_timeout:?}")
                        }
                        Outcome::Interrupted(Interruption::Cancelled) => {
                            notes::say(format_args!(
                                "note: event {seq} was cancelled, or another client has settled it, so its command was ended"
                            ));
                            continue;
                        }
                        Outcome::Interrupted(_) => {
                            notes::say(format_args!(
                                "warning: the lease of event {seq} was lost, so its command was ended"
                            ));
                            continue;
                        }
                    };
                    settler.back_off(delivery, &format!("the command failed ({cause})")).await?;
                    let consequence = match settler.proxy() {
                        Some(_) => "that counts as a failed delivery",
                        None => "without --name it is not redelivered",
                    };
                    notes::say(format_args!(
                        "warning: the command failed for event {seq} ({cause}); {consequence}"
                    ));
                }
                Ok(())
            }
        }
    }
}

fn failure(what: &str, error: &std::io::Error) -> Failure {
    anyhow::anyhow!("{what}: {error}").into()
}

/// Looks up the default `source` of the channel's events.
async fn find_origin(common: &Common, client: &Client, channel: &Name) -> Result<Origin, Failure> {
    let id = connect::admin(common)?.channel(channel).await?.value.id;
    let cluster = client.cluster().ok_or_else(|| Failure::unreachable("no server has answered"))?;
    Ok(Origin::new(cluster, channel, id))
}
