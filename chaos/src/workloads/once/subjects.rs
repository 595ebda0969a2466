//! Writers and readers of a few subjects. The writers' events are also the pipeline's inputs.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use aqueduct::client::{Client, PublishOptions};
use aqueduct::transport::Net;
use aqueduct::types::{Event, Header, Name};
use aqueduct::unstable::env::Runtime;

use super::{AGAIN, INPUTS, OnceAdmin};
use crate::history::{Once, What};
use crate::workloads::Span;
use crate::workloads::actor::{Actor, LoadPhase};

const WRITE_EVERY: Span = Span::ms(0, 400);
const READ_EVERY: Span = Span::ms(0, 200);
const WRITE_WITHIN: Duration = Duration::from_secs(10);

/// Each subject comes half as often as the one before, so some events stay last through snapshots.
fn draw_subject(rng: &mut fastrand::Rng) -> String {
    format!("subject-{}", rng.u8(..).trailing_zeros())
}

/// Writes until the load is quiet.
pub async fn write<N: Net, E: Runtime>(mut actor: Actor<N, E>) {
    while let Some(client) = actor.client(LoadPhase::Quiet).await {
        let stop = actor.until(LoadPhase::Stop);
        let ended = tokio::select! { biased;
            () = stop => Ok(()),
            ended = write_with(&mut actor, &client) => ended,
        };
        if let Err(error) = ended {
            actor.note("subject_writes_failed", error.to_string());
        }
        client.close();
        actor.pause(AGAIN, LoadPhase::Quiet).await;
    }
}

async fn write_with<N: Net, E: Runtime>(actor: &mut Actor<N, E>, client: &Client) -> Result<()> {
    let options = PublishOptions { deadline: WRITE_WITHIN, ..PublishOptions::default() };
    let publisher = client.publisher(Name::new(INPUTS)?, options).await?;
    while !actor.reached(LoadPhase::Quiet) {
        let subject = draw_subject(&mut actor.rng);
        let value = format!("{:016x}", actor.rng.u64(..));
        let header = Header { name: subject.clone(), ..Header::default() };
        let event = Event { header, ..Event::of_body(value.clone()) };
        actor.record(What::Once(Once::Write { subject, value }));
        let seq = publisher.publish(&event).await?.seq;
        if seq > 0 {
            actor.record(What::Once(Once::Written { seq }));
        }
        let pause = WRITE_EVERY.draw_ms(&mut actor.rng);
        actor.pause(pause, LoadPhase::Quiet).await;
    }
    Ok(())
}

/// Reads at the node with this position among the members, whatever its role, until the load stops.
pub async fn read<N: Net, E: Runtime>(
    mut actor: Actor<N, E>,
    admin: Arc<impl OnceAdmin>,
    position: usize,
) {
    let Ok(channel) = Name::new(INPUTS) else { return };
    loop {
        let pause = READ_EVERY.draw_ms(&mut actor.rng);
        if !actor.pause(pause, LoadPhase::Stop).await {
            return;
        }
        let nodes = admin.nodes();
        let Some(&via) = nodes.get(position % nodes.len().max(1)) else { continue };
        let subject = draw_subject(&mut actor.rng);
        actor.record(What::Once(Once::Read { subject: subject.clone(), via }));
        if let Ok(last) = admin.last_event(via, &channel, &subject).await {
            let last =
                last.map(|(seq, event)| (seq, String::from_utf8_lossy(&event.body()).into_owned()));
            actor.record(What::Once(Once::Found { last }));
        }
    }
}
