//! Decides whether an erasure means an event: by the event itself, or by its link to one that was found.
//!
//! The leader asks it about the events of the cluster, and a restore about those that had left the cluster.

use std::collections::BTreeSet;

use aqueduct_client::unstable::results;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::core::attempts::job_of_note;
use crate::core::filter::{Filter, Names, Origin, Subject};
use crate::core::machine::{Channel, Machine, SubjectKey};
use crate::types::unstable::read_key;
use crate::types::{Event, EventBytes, FilterErrors, Name, PayloadKey, Seq, SeqRanges, Value};
use crate::wire::admin::RetainedEvent;

/// Why a channel is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The erasure names it.
    Own,
    /// It has the dead letters of that channel.
    Letters,
    /// Dead letters were forwarded to it, or a task has moved events there.
    Forwarded,
    /// Workers store results in it.
    Results,
    /// It has the attempts of the jobs of one of the others.
    Attempts,
}

/// A channel that an erasure searches. One of dead letters may come to exist meanwhile, so it has no id.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub name: Name,
    /// The channel itself, or the one whose dead letters or attempts it has.
    pub base: Name,
    pub role: Role,
}

impl Place {
    /// A channel and its dead letters.
    pub fn both(name: &Name, role: Role) -> [Place; 2] {
        let of_letters = if role == Role::Own { Role::Letters } else { role };
        [
            Place { name: name.clone(), base: name.clone(), role },
            Place { name: name.dead_letter(), base: name.clone(), role: of_letters },
        ]
    }

    /// Whether its events can be jobs, and not only say something about them.
    pub fn has_jobs(&self) -> bool {
        !matches!(self.role, Role::Results | Role::Attempts)
    }

    /// Whether Django keeps the records of its tasks in it.
    pub fn has_records(&self) -> bool {
        self.base.as_str().ends_with(results::DJANGO_SUFFIX)
    }
}

/// The channels to which dead letters are forwarded, or tasks move events.
pub(crate) struct Destinations<'a> {
    machine: &'a Machine,
    /// Origins with their destinations. A proxy may have had another `dead_letter_channel` before.
    earlier: BTreeSet<(&'a Name, &'a Name)>,
}

impl<'a> Destinations<'a> {
    pub fn of(machine: &'a Machine) -> Destinations<'a> {
        let mut earlier = BTreeSet::new();
        for channel in machine.channels() {
            let origins = channel.provenances().filter_map(|(_, past)| past.failed_in.as_ref());
            earlier.extend(origins.map(|origin| (&origin.channel, channel.name())));
        }
        Destinations { machine, earlier }
    }

    /// Those that get events directly from this channel.
    pub fn from(&self, name: &Name) -> Vec<&'a Channel> {
        let machine = self.machine;
        let known = self.earlier.iter().filter(|(origin, _)| *origin == name);
        let mut targets = Vec::from_iter(known.map(|(_, target)| (*target).clone()));
        let source = machine.channel_by_name(name);
        for proxy in source.into_iter().flat_map(|source| machine.proxies(source.id())) {
            targets.extend(proxy.qos().dead_letter_channel().cloned());
            let tasks = machine.move_tasks_of(proxy.channel(), proxy.name()).into_iter();
            targets.extend(tasks.filter_map(|task| Some(task.spec.destination?.channel)));
        }
        targets.iter().filter_map(|name| machine.channel_by_name(name)).collect()
    }
}

/// What a search of a channel looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pass {
    /// The events that have the key, or pass the filter.
    Selected,
    /// Django's records whose tasks pass the filter. They outlast the tasks, and lead to their results.
    Tasks,
    /// Forwarded copies of found events. A copy lacks the default id of its original, so a filter can miss it.
    Copies,
    /// The results, failures and progress of found jobs, or with the key.
    Results,
    /// Django's records of them. They go after the results, which may be found only through them.
    Records,
    /// The attempts of found jobs, and of those that are gone, because nothing shows whether they are meant.
    Attempts,
}

/// The key or the filter of an erasure.
pub(crate) enum Selection {
    Key(String),
    Filter(Filter),
}

/// What leads from found events to their copies and results. It has only hashes and positions.
#[derive(Debug, Clone, Default)]
pub(crate) struct Links {
    jobs: BTreeSet<SubjectKey>,
    payloads: BTreeSet<PayloadKey>,
    /// The jobs by their first sequences.
    sequences: BTreeSet<SubjectKey>,
}

impl Links {
    pub fn count(&self) -> usize {
        self.jobs.len().max(self.payloads.len())
    }

    /// Links the found events of a channel to their attempts. Only its record has a dead letter's first sequence.
    pub fn add_attempts(&mut self, place: &Place, channel: &Channel, events: &SeqRanges) {
        for seq in events.iter().flat_map(|range| range.first..=range.last) {
            let first = channel.slot(seq).map_or(seq, |slot| channel.first_seq_of_job(seq, &slot));
            self.sequences.insert(job(place.base.as_str(), &first.to_string()));
        }
    }

    pub fn add(&mut self, more: Links) {
        self.jobs.extend(more.jobs);
        self.payloads.extend(more.payloads);
        self.sequences.extend(more.sequences);
    }
}

/// No name has a slash, so different jobs give different texts.
fn job(queue: &str, id: &str) -> SubjectKey {
    SubjectKey::of(&format!("{queue}/{id}"))
}

/// What one step of a search has found.
#[derive(Default)]
pub(crate) struct Findings {
    pub events: SeqRanges,
    pub links: Links,
    pub errors: FilterErrors,
    /// The names in the filter that no event had, unless there was none.
    pub unseen_names: Option<Vec<String>>,
    /// The oldest job with a result that only the job itself could show to be meant.
    pub oldest_unlinked: Option<Seq>,
    /// Whether a selected event stays, because it may be another channel's.
    pub has_doubtful: bool,
}

/// Judges the events of one step.
pub(crate) struct Judge<'a> {
    pub selection: &'a Selection,
    pub links: &'a Links,
    /// The channel that the erasure names.
    pub queue: &'a Name,
    pub origin: &'a Origin,
    pub place: &'a Place,
    /// The events that are meant only if they share their payload with one that was found.
    pub of_unknown_origin: &'a BTreeSet<Seq>,
    /// The notes about attempts whose jobs are erased, or have left the cluster.
    pub of_gone_jobs: &'a BTreeSet<Seq>,
}

impl Judge<'_> {
    pub fn judge(&self, pass: Pass, events: &[(RetainedEvent, PayloadKey)]) -> Findings {
        let mut found = Findings::default();
        let names = match self.selection {
            Selection::Key(_) => Names::default(),
            Selection::Filter(filter) => Names::read_by(filter),
        };
        for (event, payload) in events {
            let is_meant = match pass {
                Pass::Selected => self.is_selected(event, &names, &mut found.errors),
                Pass::Tasks => {
                    found.links.jobs.extend(self.selected_task(&event.event, &names));
                    false
                }
                Pass::Copies => self.links.payloads.contains(payload),
                Pass::Results | Pass::Records => self.is_of_job(pass, &event.event, &mut found),
                Pass::Attempts => job_of_note(&event.event).is_none_or(|first| {
                    let own = job(self.place.base.as_str(), &first.to_string());
                    self.links.sequences.contains(&own) || self.of_gone_jobs.contains(&event.seq)
                }),
            };
            if is_meant
                && self.of_unknown_origin.contains(&event.seq)
                && !self.links.payloads.contains(payload)
            {
                found.has_doubtful = true;
                continue;
            }
            if is_meant {
                found.events.insert(event.seq);
            }
            if is_meant && pass == Pass::Selected {
                self.link(event, *payload, &mut found.links);
            }
        }
        if names.searched() > 0 {
            found.unseen_names = Some(names.unseen().map(String::from).collect());
        }
        found
    }

    fn is_selected(&self, event: &RetainedEvent, names: &Names, errors: &mut FilterErrors) -> bool {
        let filter = match self.selection {
            Selection::Key(key) => return has_key(&event.event, key),
            Selection::Filter(filter) => filter,
        };
        // A copy is judged as its original, because a default id or sequence would name another event.
        let seq = match self.place.role {
            Role::Own => event.seq,
            Role::Letters => event.dead_letter.as_ref().map_or(event.seq, |letter| letter.seq),
            Role::Forwarded | Role::Results | Role::Attempts => 0,
        };
        let subject = Subject::new(&event.event, self.origin, seq);
        names.search(&subject);
        let evaluation = filter.evaluate(&subject);
        let passes = evaluation.passes();
        // An event that lacks the value is not among those that are meant.
        if let Some(error) = evaluation.error.filter(|error| !error.is_unknown()) {
            error.count_in(errors, if seq == 0 { event.seq } else { seq });
            if let Some(error) = errors.latest.as_mut().filter(|_| seq == 0) {
                // The caller may lack the right to read that channel.
                error.message = format!("{}, in channel '{}'", error.kind, self.place.name);
            }
        }
        passes
    }

    fn link(&self, event: &RetainedEvent, payload: PayloadKey, links: &mut Links) {
        let id = event.job_id();
        links.payloads.insert(payload);
        links.jobs.insert(job(self.place.base.as_str(), &id));
        // A forwarded job has kept its own id, and may have left a failure where it came from.
        if self.place.role == Role::Forwarded
            && event.event.decode().is_ok_and(|event| event.id().is_some())
        {
            links.jobs.insert(job(self.queue.as_str(), &id));
        }
    }

    /// The job of one of Django's records, if its task passes the filter.
    fn selected_task(&self, record: &EventBytes, names: &Names) -> Option<SubjectKey> {
        let Selection::Filter(filter) = self.selection else { return None };
        let record = record.decode().ok()?;
        let task = Task::of(&record).filter(|task| self.queue_of(task) == self.queue.as_str())?;
        let event = task.event(&record)?;
        let subject = Subject::new(&event, self.origin, 0);
        names.search(&subject);
        let own = Names::read_by(filter);
        own.search(&subject);
        // The task may have had attributes that its record lacks, so their absence proves nothing.
        let is_sure = own.unseen().all(|name| name.starts_with("data"));
        (is_sure && filter.evaluate(&subject).passes()).then(|| job(self.queue.as_str(), &task.id))
    }

    fn queue_of(&self, task: &Task<'_>) -> String {
        let prefix = self.place.base.as_str().strip_suffix(results::DJANGO_SUFFIX);
        format!("{}.{}", prefix.unwrap_or_default(), task.queue)
    }

    /// Whether an event in a channel of results belongs to a job that is meant.
    fn is_of_job(&self, pass: Pass, bytes: &EventBytes, found: &mut Findings) -> bool {
        let Ok(event) = bytes.decode() else { return false };
        let task = Task::of(&event);
        if task.is_some() != (pass == Pass::Records) {
            return false;
        }
        let base = self.place.base.as_str();
        let named = results::named_job(&event);
        let queue = match (&task, named) {
            (Some(task), _) => self.queue_of(task),
            (None, Some((queue, _))) => queue.into(),
            (None, None) => {
                base.strip_suffix(results::SUFFIX).unwrap_or(self.queue.as_str()).into()
            }
        };
        let is_own = queue == self.queue.as_str();
        let id =
            task.as_ref().map_or_else(|| results::id_of_job(&event), |task| Some(task.id.as_str()));
        let is_linked = id.is_some_and(|id| self.links.jobs.contains(&job(&queue, id)));
        // The key decides, because a job of another key may have had the same id.
        if let (Selection::Key(key), Some(own)) = (self.selection, read_key(bytes.as_bytes())) {
            return own == key.as_str() && (is_own || is_linked);
        }
        let has_records = self.place.has_records();
        if let Some((_, seq)) = named.filter(|_| is_own && !is_linked && !has_records) {
            found.oldest_unlinked = Some(found.oldest_unlinked.map_or(seq, |known| known.min(seq)));
        }
        is_linked
    }
}

/// Whether an event has come from one of the erasure's `queues`. In any other, the same key may mean somebody
/// else. `None` if that is not recorded.
pub(crate) fn is_copy<'a>(
    machine: &Machine,
    mut queues: impl Iterator<Item = &'a Name>,
    channel: &Channel,
    seq: Seq,
) -> Option<bool> {
    let (channel, seq) = match channel.dead_letter(seq) {
        Some(letter) => (machine.channel(letter.channel)?, letter.seq),
        None => (channel, seq),
    };
    let first = channel.first_seq_of_replay(seq).unwrap_or(seq);
    if channel.slot(first).is_some_and(|slot| !slot.mark.again) {
        return Some(false);
    }
    let origin = channel.provenance(first)?.failed_in.as_ref()?;
    Some(queues.any(|queue| *queue == origin.channel))
}

/// Tells whether a channel still has a job: as it was published, as a replay or as a dead letter.
pub(crate) struct KeptJobs {
    /// The first sequences of the replays and the dead letters.
    copies: BTreeSet<Seq>,
}

impl KeptJobs {
    /// `is_erased` names further events that do not count.
    pub fn of(
        machine: &Machine,
        queue: &Channel,
        is_erased: impl Fn(&Channel, Seq) -> bool,
    ) -> KeptJobs {
        let first_of = |channel: &Channel, seq: Seq| {
            let slot =
                channel.slot(seq).filter(|slot| !slot.is_erased() && !is_erased(channel, seq))?;
            Some(channel.first_seq_of_job(seq, &slot))
        };
        let replays = queue.replays_from(0).into_iter();
        let mut copies = BTreeSet::from_iter(replays.filter_map(|seq| first_of(queue, seq)));
        if let Some(dead) = machine.channel_by_name(&queue.name().dead_letter()) {
            let own = dead.dead_letters_from(0).filter(|(_, letter)| letter.channel == queue.id());
            copies.extend(own.filter_map(|(at, _)| first_of(dead, at)));
        }
        KeptJobs { copies }
    }

    /// Whether the job with this first sequence is kept.
    pub fn has(&self, queue: &Channel, first: Seq) -> bool {
        queue.has_payload(first) || self.copies.contains(&first)
    }
}

fn has_key(event: &EventBytes, key: &str) -> bool {
    read_key(event.as_bytes()).as_deref() == Some(key)
}

/// What one of Django's records says about its task.
#[derive(Deserialize)]
struct Task<'a> {
    id: String,
    path: String,
    queue: String,
    priority: i16,
    #[serde(borrow)]
    call: &'a RawValue,
}

impl<'a> Task<'a> {
    fn of(record: &'a Event) -> Option<Task<'a>> {
        let is_record = record.event_type() == Some(results::DJANGO_RECORD);
        is_record.then(|| serde_json::from_slice(&record.body).ok()).flatten()
    }

    /// The task's event, as far as its record tells.
    fn event(&self, record: &Event) -> Option<EventBytes> {
        let mut event = record.clone().with_type(self.path.as_str()).with_subject("");
        event.header.variable.retain(|(name, _)| name != "id" && name != "time");
        event.header.variable.push(("id".into(), Value::Text(self.id.clone())));
        event.body = bytes::Bytes::copy_from_slice(self.call.get().as_bytes());
        event.priority = self.priority;
        event.encode().ok()
    }
}
