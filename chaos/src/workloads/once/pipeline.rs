//! The workers of a pipeline. Each job is one transaction, which acknowledges the job and publishes
//! the sequence of the pipeline's input to the next channel.

use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, Transaction};
use aqueduct::transport::Net;
use aqueduct::types::{Code, Event, Name};
use aqueduct::unstable::env::Runtime;

use super::{AGAIN, INPUTS, PIPELINE};
use crate::history::What;
use crate::workloads::actor::{Actor, LoadPhase};
use crate::workloads::attachment::Attachment;
use crate::workloads::{ConsumerSpec, Mode};

const LEASE_MS: u64 = 1_000;
/// One job in this many outlasts its lease, so that two workers have it.
const SLOW_ONE_IN: u8 = 10;

/// The consumer of each stage, and the channel of its results.
pub fn stages() -> [(ConsumerSpec, &'static str); 3] {
    std::array::from_fn(|stage| {
        let spec = ConsumerSpec {
            channel: PIPELINE[stage].into(),
            mode: if stage == 1 { Mode::Pull } else { Mode::Push },
            ack_wait_ms: LEASE_MS,
            ..ConsumerSpec::new(&format!("stage-{stage}"))
        };
        (spec, PIPELINE[stage + 1])
    })
}

/// Works for a stage until the load stops.
pub async fn work<N: Net, E: Runtime>(mut actor: Actor<N, E>, spec: ConsumerSpec, to: &str) {
    while let Some(client) = actor.client(LoadPhase::Stop).await {
        let stop = actor.until(LoadPhase::Stop);
        tokio::select! { biased;
            () = stop => {}
            Err(error) = take_jobs(&mut actor, &client, &spec, to) => {
                actor.note("stages_detached", error.to_string());
            }
        }
        client.close();
        actor.pause(AGAIN, LoadPhase::Stop).await;
    }
}

async fn take_jobs<N: Net, E: Runtime>(
    actor: &mut Actor<N, E>,
    client: &Client,
    spec: &ConsumerSpec,
    to: &str,
) -> Result<()> {
    let mut attachment = Attachment::open(client, spec).await?;
    loop {
        for job in attachment.next().await? {
            let settler = attachment.settler();
            let input =
                if spec.channel == INPUTS { job.seq.to_string().into() } else { job.event.body() };
            let mut transaction = Transaction::new();
            transaction.ack(settler.token(&job).context("a job has no token")?);
            transaction.publish(Name::new(to)?, Event::of_body(input).encode()?);
            let is_slow = actor.rng.u8(..SLOW_ONE_IN) == 0 && !actor.reached(LoadPhase::Quiet);
            let work_ms = if is_slow { actor.rng.u64(LEASE_MS..2 * LEASE_MS) } else { 0 };
            let client = client.clone();
            let world = actor.world.clone();
            let by = actor.by.clone();
            actor.world.env.spawn(async move {
                world.env.sleep(Duration::from_millis(work_ms)).await;
                // The job of a failed transaction comes again when its lease ends.
                let outcome = client.transact(&transaction).await;
                let key = match &outcome {
                    Ok(committed) if committed.repeated => "transactions_repeated",
                    Ok(_) => "transactions",
                    Err(error) if error.rejection.code == Code::AlreadySettled => {
                        "transactions_too_late"
                    }
                    Err(_) => "transactions_failed",
                };
                let text = format!("job {}: {outcome:?}", job.seq);
                world.recorder.record(&by, What::Note { key: key.into(), count: 1, text });
            });
        }
    }
}
