//! An actor that changes the QoS of running durable consumers, suspends and resumes them, and
//! leaves all of them resumed at the end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::transport::Net;
use aqueduct::types::{Code, Level, QosSetting, Rejection};
use aqueduct::unstable::env::Runtime;
use aqueduct::wire::admin::QosValidation;

use super::actor::{Actor, LoadPhase};
use super::{ConsumerSpec, OperatorSpec};
use crate::history::{Cut, Definition, Outcome, QosProperties, What};

/// Pause before a change that did not certainly happen is asked for again.
const AGAIN: Duration = Duration::from_millis(100);

/// Reconfigures consumers: through the admin service for real nodes, directly in the simulation.
/// Every call completes in bounded time.
pub trait Control: Send + Sync + 'static {
    /// Changes the proxy of this name.
    fn redefine(
        &self,
        channel: &str,
        consumer: &str,
        to: &Definition,
    ) -> impl Future<Output = Outcome<Cut>> + Send;
}

/// Converts properties and values to QoS changes.
///
/// # Errors
/// There is no such property for a proxy, or it cannot have that value.
pub fn changes(properties: &QosProperties) -> Result<Vec<QosSetting>, Rejection> {
    let entries = QosValidation::entries(Level::Proxy, properties).map_err(|faults| {
        let faults: Vec<String> = faults.into_iter().map(|fault| fault.message).collect();
        Rejection::new(Code::InvalidQos, faults.join("; "))
    })?;
    Ok(entries.iter().flat_map(|entry| entry.settings()).collect())
}

/// The actor that reconfigures, suspends and resumes consumers.
pub struct Operator<N, E, H> {
    actor: Actor<N, E>,
    control: Arc<H>,
    spec: OperatorSpec,
    consumers: Vec<ConsumerSpec>,
    asks: u64,
    /// Indexes of the consumers that may be suspended.
    suspended: BTreeSet<usize>,
}

impl<N: Net, E: Runtime, H: Control> Operator<N, E, H> {
    pub fn new(
        actor: Actor<N, E>,
        control: Arc<H>,
        spec: OperatorSpec,
        consumers: Vec<ConsumerSpec>,
    ) -> Operator<N, E, H> {
        Operator { actor, control, spec, consumers, asks: 0, suspended: BTreeSet::new() }
    }

    /// Works until the load is quiet.
    pub async fn run(mut self) {
        loop {
            let wait = self.spec.every.draw_ms(&mut self.actor.rng);
            if !self.actor.pause(wait, LoadPhase::Quiet).await {
                break;
            }
            let whom = self.actor.rng.usize(..self.consumers.len().max(1));
            if self.actor.rng.u8(..6) == 0 {
                self.interrupt(whom).await;
            } else {
                let properties = draw(&mut self.actor.rng);
                self.redefine(whom, Definition::Qos(properties)).await;
            }
        }
        while let Some(whom) = self.suspended.first().copied() {
            self.resume(whom).await;
            if self.actor.reached(LoadPhase::Stop) {
                break;
            }
        }
    }

    /// Suspends a consumer for a while.
    async fn interrupt(&mut self, whom: usize) {
        self.suspended.insert(whom);
        if self.redefine(whom, Definition::Suspended(true)).await {
            let time = self.spec.suspended.draw_ms(&mut self.actor.rng);
            self.actor.pause(time, LoadPhase::Quiet).await;
        }
        self.resume(whom).await;
    }

    async fn resume(&mut self, whom: usize) {
        while !self.redefine(whom, Definition::Suspended(false)).await {
            if !self.actor.pause(AGAIN, LoadPhase::Stop).await {
                return;
            }
        }
        self.suspended.remove(&whom);
    }

    /// Requests and records a change. Returns whether it certainly took effect.
    async fn redefine(&mut self, whom: usize, to: Definition) -> bool {
        let Some(spec) = self.consumers.get(whom) else { return true };
        self.asks += 1;
        let (ask, consumer) = (self.asks, spec.name.clone());
        self.actor.record(What::Redefine { ask, consumer, to: to.clone() });
        let outcome = self.control.redefine(&spec.channel, &spec.name, &to).await;
        let done = matches!(outcome, Outcome::Ok(_));
        self.actor.record(What::Redefined { ask, outcome });
        if done {
            self.actor.note(
                if matches!(to, Definition::Qos(_)) { "redefined" } else { "suspensions" },
                "",
            );
        }
        done
    }
}

/// Draws a random QoS change.
fn draw(rng: &mut fastrand::Rng) -> QosProperties {
    let choices: &[(&str, &[&str])] = &[
        ("order_policy", &["fifo", "priority", "deadline", "fifo"]),
        ("order_policy", &["fifo", "priority", "deadline", "priority"]),
        ("order_policy", &["priority", "deadline", "priority", "deadline"]),
        ("max_events_per_consumer", &["inherit", "20", "60", "200"]),
        ("discard_policy", &["fifo", "lifo", "priority", "deadline"]),
        ("timeout", &["inherit", "300", "1000", "2500"]),
        ("pacing_interval", &["inherit", "5", "20", "80"]),
        ("maximum_batch_size", &["inherit", "4", "16", "64"]),
        ("rate_limit", &["inherit", "inherit", "500", "2000"]),
        ("redelivery_delay", &["inherit", "10/100/800", "50", "200/400"]),
    ];
    let mut properties = QosProperties::new();
    for _ in 0..rng.usize(1..3) {
        let (name, values) = choices[rng.usize(..choices.len())];
        let value = values[rng.usize(..values.len())];
        properties.insert(name.to_string(), value.to_string());
    }
    properties
}

/// Properties that a consumer of the load may begin with.
pub fn draw_beginning(rng: &mut fastrand::Rng) -> QosProperties {
    let mut properties = draw(rng);
    properties.retain(|_, value| value != "inherit");
    properties
}
