//! Admin operations on move tasks and provenances, and the loop in which the leader runs the tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;

use super::context::{AdminContext, after_change};
use super::qos::find_channel;
use super::rejections::find_proxy;
use crate::core::access::{Need, Principal};
use crate::core::machine::{Command, Machine};
use crate::types::{
    ChannelId, Code, MoveSpec, MoveTask, Name, Provenance, Provenances, ProxyId, QueueName,
    Rejection, Right, Seq, limits,
};

/// The pause between the steps of a task.
const STEP_PAUSE: Duration = Duration::from_millis(100);

impl AdminContext {
    pub(crate) fn provenances(&self, name: &Name, seqs: &[Seq]) -> Result<Provenances, Rejection> {
        if seqs.len() as u64 > limits::DEAD_LETTERS_PER_COMMAND_MAX {
            return Err(Rejection::new(Code::BadRequest, "the request names too many events")
                .hint(format!("name at most {}", limits::DEAD_LETTERS_PER_COMMAND_MAX)));
        }
        Ok(self.replica().read(|machine| {
            // A follower may not have the channel yet.
            let channel = machine.channel_by_name(name);
            let events = seqs.iter().filter_map(|seq| {
                let mut past = channel?.provenance(*seq)?.clone();
                past.sent = machine.calendar().date(past.sent);
                Some((*seq, past))
            });
            // A follower may not have their records yet.
            let lacks = |seq: &Seq| channel.is_some_and(|channel| channel.is_sealed(*seq));
            let known_before =
                if seqs.iter().any(lacks) { Default::default() } else { machine.date() };
            Provenances::new(known_before, events.collect())
        }))
    }

    /// Starts a task, if the caller may publish wherever it would move an event.
    pub(crate) async fn start_move(
        &self,
        caller: &Principal,
        spec: MoveSpec,
    ) -> Result<(), Rejection> {
        caller.decide(Need::of_proxy(&spec.source.channel, &spec.source.proxy, None))?;
        self.linearize().await?;
        let asked = spec.clone();
        let Scope { channel, proxy, end, mut destinations, pages } =
            self.read_copy(move |machines| scope(machines.replicated(), &asked)).await?;
        for first in pages {
            let Some((_, records)) = self.replica().read_page(channel, first).await? else {
                return Err(Rejection::new(Code::Overloaded, "the queue has changed meanwhile")
                    .hint("try again"));
            };
            let pasts = &mut records.provenances.iter().map(|(seq, past)| (*seq, past));
            destinations.extend(self.replica().read(|machine| origins(machine, proxy, pasts)));
        }
        for destination in &destinations {
            caller.decide(Need::Data(Right::Publish, destination))?;
        }
        self.execute(Command::StartMove { channel, end, spec: Box::new(spec) }).await.map(drop)
    }

    pub(crate) fn move_tasks(&self, source: &QueueName) -> Result<Vec<MoveTask>, Rejection> {
        self.replica().read(|machine| {
            let channel = find_channel(machine, &source.channel)?;
            find_proxy(machine, channel, &source.proxy)?;
            let mut tasks = machine.move_tasks_of(channel.id(), &source.proxy);
            for task in &mut tasks {
                task.started = machine.calendar().date(task.started);
                task.due = machine.calendar().date(task.due);
            }
            Ok(tasks)
        })
    }

    pub(crate) async fn cancel_move(
        &self,
        source: &QueueName,
        id: u64,
    ) -> Result<Option<MoveTask>, Rejection> {
        let find =
            || self.move_tasks(source).map(|all| all.into_iter().find(|task| task.spec.id == id));
        self.linearize().await?;
        let Some(task) = find()? else { return Ok(None) };
        self.execute(Command::CancelMove { channel: task.channel, id }).await?;
        find().map_err(after_change)
    }

    /// Proposes the steps of the running tasks while this node leads. Never completes.
    pub(crate) async fn run_move_tasks(self) {
        loop {
            tokio::time::sleep(STEP_PAUSE).await;
            if self.leadership().tenure.is_some() {
                let now = self.replica().now();
                let due = self.replica().read(|machine| machine.due_move_tasks(now));
                join_all(due.into_iter().map(|task| self.advance_move(task))).await;
            }
        }
    }

    async fn advance_move(&self, MoveTask { channel, spec, .. }: MoveTask) {
        // A step that fails stays due, for this leader or the next.
        let _ = self.execute(Command::AdvanceMove { channel, id: spec.id }).await;
        let source =
            self.replica().read(|machine| machine.channel(channel)?.proxy(&spec.source.proxy));
        if let Some(proxy) = source {
            self.delivery().purged(proxy).await;
        }
    }
}

/// What a new task would move.
struct Scope {
    channel: ChannelId,
    proxy: ProxyId,
    /// The channel's next sequence.
    end: Seq,
    /// The channels that would get events, and the sealed pages whose records may name others.
    destinations: BTreeSet<Name>,
    pages: Vec<Seq>,
}

fn scope(machine: &Machine, spec: &MoveSpec) -> Result<Scope, Rejection> {
    let channel = find_channel(machine, &spec.source.channel)?;
    let proxy = find_proxy(machine, channel, &spec.source.proxy)?.id();
    let destinations = match &spec.destination {
        Some(destination) => [destination.channel.clone()].into(),
        None => origins(machine, proxy, &mut channel.provenances()),
    };
    let pages = channel.sealed_from(0).filter(|sealed| {
        spec.destination.is_none() && sealed.page.has_provenances && sealed.pending().events > 0
    });
    let pages = pages.map(|sealed| sealed.page.range.first).collect();
    Ok(Scope { channel: channel.id(), proxy, end: channel.next_seq(), destinations, pages })
}

/// The channels in which the pending ones of these events have failed.
fn origins(
    machine: &Machine,
    proxy: ProxyId,
    pasts: &mut dyn Iterator<Item = (Seq, &Provenance)>,
) -> BTreeSet<Name> {
    let pending = pasts.filter(|(seq, _)| machine.is_pending(proxy, *seq));
    let names: BTreeSet<&Name> =
        pending.filter_map(|(_, past)| Some(&past.failed_in.as_ref()?.channel)).collect();
    names.into_iter().cloned().collect()
}
