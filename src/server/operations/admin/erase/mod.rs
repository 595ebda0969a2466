//! The admin operation that erases events, by key or by filter, with their copies.
//!
//! `places` says where copies can be, `work` in which order they go, `search` reads them, and `core::erasure` decides
//! about each. A request takes steps for a bounded time, and the leader keeps the rest for the next one. A leader that lacks
//! that rest begins again.

mod places;
mod search;
mod work;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aqueduct_client::unstable::results;

use self::places::Reach;
pub(super) use self::work::PausedErasures;
use self::work::{Step, Work};
use super::context::AdminContext;
use super::keys::check_key;
use super::qos::find_channel;
use super::rejections::unexpected_reply;
use super::scan::off_runtime;
use crate::core::access::Principal;
use crate::core::attempts::job_of_note;
use crate::core::erasure::{Judge, KeptJobs, Pass, Place, Role, Selection};
use crate::core::filter::Origin;
use crate::core::machine::{Channel, Command, ErasureNote, Machine, Reply};
use crate::types::{
    ChannelId, Code, Name, PayloadKey, Rejection, Seq, SeqRange, SeqRanges, limits,
};
use crate::wire::admin::{Erased, Erasure, ErasureCursor, RetainedEvent};

/// A request ends with the step that passes this time.
const REQUEST_TIME_TARGET: Duration = Duration::from_secs(1);
/// An erasure ends pages. Beyond this many more records in memory, it waits for the leader to seal them anew.
const RECORDS_ADDED_MAX: u64 = 4 * limits::PAGE_EVENTS;
const SEAL_WAIT_MAX: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_millis(10);

impl AdminContext {
    pub(crate) async fn erase_events(
        &self,
        caller: &Principal,
        name: Name,
        erasure: Erasure,
        dry_run: bool,
        cursor: Option<ErasureCursor>,
    ) -> Result<Erased, Rejection> {
        let (selection, text) = match &erasure {
            Erasure::Key(key) => {
                check_key(key)?;
                (Selection::Key(key.clone()), key)
            }
            Erasure::Filter(filter) => (Selection::Filter(filter.trim().parse()?), filter),
            _ => return Err(Rejection::new(Code::BadRequest, "this node cannot erase by that")),
        };
        let is_by_key = matches!(selection, Selection::Key(_));
        // A request that finds nothing proposes nothing, and would not notice a newer leader.
        self.linearize().await?;
        let mut result = Erased::default();
        result.dry_run = dry_run;
        let work = self.replica().read(|machine| {
            // The dead letters and the results of a channel outlast its removal.
            let own = machine.channel_by_name(&name);
            let first = own.or_else(|| machine.channel_by_name(&name.dead_letter()));
            if let Some(first) = first {
                let (channel, sequences) = (first.id(), SeqRanges::new());
                machine.check_protection(&Command::EraseEvents {
                    channel,
                    sequences,
                    is_by_key,
                })?;
            }
            let channel = own.map_or(ChannelId::SYSTEM, Channel::id);
            if cursor.is_some_and(|cursor| work::is_of_other_channel(cursor, channel)) {
                let message = format!("channel '{name}' was replaced during the erasure");
                return Err(
                    Rejection::new(Code::UnknownChannel, message).hint("repeat the erasure")
                );
            }
            let mut request = DefaultHasher::new();
            (caller.name().as_str(), text, is_by_key, dry_run).hash(&mut request);
            let request = request.finish();
            let paused = cursor.and_then(|cursor| self.paused_erasures().resume(cursor, request));
            result.has_begun_again = cursor.is_some() && paused.is_none();
            Ok(paused.unwrap_or_else(|| {
                let reach = Reach::of(machine, &name, caller, is_by_key);
                let mut work = Work::new((channel, request), reach, is_by_key);
                work.note = (!dry_run).then(|| text.clone());
                let results = results::channel_of(&name);
                work.is_unknown = first.is_none()
                    && results.is_none_or(|results| machine.channel_by_name(&results).is_none());
                work
            }))
        })?;
        let records_max = self.records_in_memory().max(self.replica().records_max());
        let selection = Arc::new(selection);
        let (admin, caller) = (self.clone(), caller.clone());
        let request = Request { admin, caller, name, selection, records_max, work, result };
        // In a task of its own, so that delivery is told even if the caller disconnects.
        tokio::spawn(request.run()).await.unwrap_or_else(|_| {
            Err(Rejection::new(Code::TenureLost, "the node stopped during the erasure"))
        })
    }

    /// The origin of a channel's events, and its first retained one. A removed channel has none.
    fn origin_and_first(&self, machine: &Machine, name: &Name) -> (Origin, Seq) {
        if let Some(own) = machine.channel_by_name(name) {
            return (self.origin(own), own.first_retained());
        }
        let letters = machine.channel_by_name(&name.dead_letter());
        let letter = letters.and_then(|letters| letters.dead_letters_from(0).next());
        let id = letter.map_or(ChannelId::SYSTEM, |(_, letter)| letter.channel);
        (Origin::new(self.cluster(), name, id), Seq::MAX)
    }

    /// The events that one command can erase. It needs all its pages in memory at once, and a search finds events of
    /// many sealed pages if those have copies of their records.
    fn first_to_erase(&self, channel: ChannelId, found: &SeqRanges) -> SeqRanges {
        let seqs = found.iter().flat_map(|range| range.first..=range.last);
        let first: SeqRanges = seqs.take(limits::PAGE_EVENTS as usize).collect();
        let last = self.replica().read(|machine| {
            let channel = machine.channel(channel)?;
            let mut seqs = first.iter().flat_map(|range| range.first..=range.last);
            seqs.find_map(|seq| Some(channel.sealed_at(seq)?.page.range.last))
        });
        first.within(SeqRange { first: 0, last: last.unwrap_or(Seq::MAX) })
    }

    /// Erases these events, and returns how many of them the channel still had.
    async fn erase(
        &self,
        channel: ChannelId,
        sequences: SeqRanges,
        is_by_key: bool,
    ) -> Result<u64, Rejection> {
        let command = Command::EraseEvents { channel, sequences, is_by_key };
        let replica = self.replica();
        if let Some(lack) = replica.lacks_room()
            && replica.read(|machine| machine.page_needed_by(&command)).is_some()
        {
            let message = format!(
                "erasing old events writes their page anew, and the disks are short: {lack}"
            );
            return Err(Rejection::new(Code::StorageFailed, message)
                .hint("free some space, and repeat the erasure; see docs/operate/disk-full.md"));
        }
        let count = match self.submit(command).await? {
            Reply::Settled(answer) => answer.settled,
            other => return Err(unexpected_reply(&other)),
        };
        self.delete_soft_texts(channel).await;
        Ok(count)
    }

    /// Has each part of the leader forget a channel's erased events, and the texts that may quote them.
    async fn delete_soft_texts(&self, channel: ChannelId) {
        let (name, proxies) = self.replica().read(|machine| {
            let proxies = Vec::from_iter(machine.proxies(channel).map(|of| of.id()));
            (machine.channel(channel).map(|channel| channel.name().clone()), proxies)
        });
        for proxy in &proxies {
            self.delivery().purged(*proxy).await;
        }
        let deleted = self.delivery().with_dispatcher(move |dispatcher, state, _| {
            dispatcher.delete_texts(state, channel, &proxies);
        });
        deleted.await;
        if let Some(name) = name {
            self.webhook_handle().delete_texts(&name);
        }
    }

    fn records_in_memory(&self) -> u64 {
        self.replica().read(|machine| machine.channels().map(Channel::records_in_memory).sum())
    }

    async fn await_sealing(&self, records_max: u64) {
        let began = Instant::now();
        while self.records_in_memory() > records_max && began.elapsed() < SEAL_WAIT_MAX {
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

/// One request of an erasure.
struct Request {
    admin: AdminContext,
    caller: Principal,
    name: Name,
    selection: Arc<Selection>,
    /// The records that were in memory, or that may be, when it began.
    records_max: u64,
    work: Work,
    result: Erased,
}

impl Request {
    async fn run(mut self) -> Result<Erased, Rejection> {
        let began = Instant::now();
        while began.elapsed() < REQUEST_TIME_TARGET
            && let Some(step) = self.work.steps.pop_front()
        {
            match self.take(step.clone()).await {
                Ok(()) => {}
                // A refusal would say that nothing has changed. So what is done is reported, and the next request
                // meets the cause.
                Err(why) if why.code != Code::TenureLost && self.has_changed() => {
                    self.work.do_next([step]);
                    break;
                }
                Err(why) => return Err(why),
            }
        }
        let Request { admin, name, work, mut result, .. } = self;
        if work.is_unknown && work.steps.is_empty() {
            let found = admin.replica().read(|machine| find_channel(machine, &name).map(|_| ()));
            found.map_err(|why| {
                why.hint(
                    "nothing was erased: check the name. If you restore a removed channel, repeat the erasure then",
                )
            })?;
        }
        result.not_reached = work.reach.not_reached.clone();
        if !work.steps.is_empty() {
            result.next = Some(admin.paused_erasures().pause(work, admin.options().incarnation));
        }
        Ok(result)
    }

    /// A step that fails can be taken again.
    async fn take(&mut self, step: Step) -> Result<(), Rejection> {
        // An erasure in an unknown channel is refused, so a restore must not repeat it.
        if let Some(text) = self.work.note.clone().filter(|_| !self.work.is_unknown) {
            self.note(text).await?;
            self.work.note = None;
        }
        match step {
            Step::Schedules => self.remove_schedules().await?,
            Step::Round(done) => self.work.begin_round(done),
            Step::Search(place, pass) => self.begin_search(place, pass),
            Step::Read(place, pass, channel, range) => {
                self.read(place, pass, channel, range).await?;
            }
            Step::Release => self.work.release(),
            Step::EraseHeld => self.work.erase_held(),
            Step::Recheck => self.recheck(),
            Step::Unlink => self.work.links = Arc::default(),
            Step::Erase(role, channel, events) => self.erase(role, channel, events).await?,
            Step::Texts(place) => self.delete_texts(&place).await?,
        }
        Ok(())
    }

    fn has_changed(&self) -> bool {
        !self.result.dry_run && (self.result.total() > 0 || !self.result.schedules.is_empty())
    }

    fn is_by_key(&self) -> bool {
        matches!(*self.selection, Selection::Key(_))
    }

    async fn note(&self, text: String) -> Result<(), Rejection> {
        let names = |role| {
            let places = self.work.reach.with(role).filter(|place| place.name == place.base);
            Vec::from_iter(places.map(|place| place.name.clone()))
        };
        let command = Command::NoteErasure(Box::new(ErasureNote {
            channel: self.name.clone(),
            text,
            is_by_key: self.is_by_key(),
            forwarded: names(Role::Forwarded),
            results: names(Role::Results),
            barred: self.work.reach.barred.clone(),
        }));
        // Before an upgrade is finished, the command would end the way back.
        if command.since() <= self.admin.replica().cluster_protocol() {
            self.admin.execute_unchecked(command).await?;
        }
        Ok(())
    }

    async fn remove_schedules(&mut self) -> Result<(), Rejection> {
        let found = self.admin.judge_schedules(&self.name, self.selection.clone()).await?;
        self.note_unseen(found.unseen_names);
        for name in found.undecided {
            self.work
                .reach
                .leave(format!("the schedule '{name}', for whose event the filter fails"));
        }
        for name in found.selected {
            if !self.result.dry_run {
                // It may have been removed meanwhile.
                let Ok(removal) = self.admin.schedule_removal(&self.name, &name) else { continue };
                self.admin.execute(removal).await?;
            }
            self.result.schedules.push(name);
        }
        Ok(())
    }

    fn recheck(&mut self) {
        let is_by_key = self.is_by_key();
        let (reach, caller) = (&mut self.work.reach, &self.caller);
        self.admin.replica().read(|machine| reach.add_new_results(machine, caller, is_by_key));
        let searches = self.work.linked_searches();
        self.work.do_next(searches);
    }

    fn begin_search(&mut self, place: Place, pass: Pass) {
        let found = self.admin.replica().read(|machine| {
            machine.channel_by_name(&place.name).map(|channel| (channel.id(), channel.next_seq()))
        });
        let Some((channel, end)) = found else { return };
        self.work.kept_jobs = None;
        let from = self.work.searched.insert((channel, pass), end).unwrap_or(0);
        self.work.do_next((from < end).then_some(Step::Read(place, pass, channel, from..end)));
    }

    async fn read(
        &mut self,
        place: Place,
        pass: Pass,
        channel: ChannelId,
        range: Range<Seq>,
    ) -> Result<(), Rejection> {
        let (admin, role, end) = (&self.admin, place.role, range.end);
        let (origin, first_job) =
            admin.replica().read(|machine| admin.origin_and_first(machine, &self.name));
        let sought = (&*self.selection, &self.work.reach);
        let page = admin.read_erasable(sought, (role, pass), channel, range).await?;
        let of_gone_jobs = self.of_gone_jobs(&place, &page.events);
        let (selection, links) = (self.selection.clone(), self.work.links.clone());
        let (queue, judged, events) = (self.name.clone(), place.clone(), page.events);
        let of_unknown_origin = page.of_unknown_origin;
        let mut found = off_runtime(move || {
            let (selection, links) = (&*selection, &*links);
            let judge = Judge {
                selection,
                links,
                queue: &queue,
                origin: &origin,
                place: &judged,
                of_unknown_origin: &of_unknown_origin,
                of_gone_jobs: &of_gone_jobs,
            };
            judge.judge(pass, &events)
        })
        .await?;

        if pass == Pass::Selected && self.work.reach.with(Role::Attempts).next().is_some() {
            self.admin.replica().read(|machine| {
                if let Some(channel) = machine.channel(channel) {
                    found.links.add_attempts(&place, channel, &found.events);
                }
            });
        }
        // The other passes read the same events again.
        if matches!(pass, Pass::Selected | Pass::Results | Pass::Attempts) {
            for mut event in page.unreadable {
                if role != Role::Own {
                    event.reason = format!("{} (in channel '{}')", event.reason, place.name);
                }
                self.work.keeps_held |= pass != Pass::Selected;
                self.result.unreadable.push(event);
            }
        }
        let errors = &mut self.result.filter_errors;
        errors.count += found.errors.count;
        errors.latest = found.errors.latest.or(errors.latest.take());
        self.note_unseen(found.unseen_names);
        if found.oldest_unlinked.is_some_and(|seq| seq < first_job) {
            let which = if self.is_by_key() { "results without a key" } else { "results" };
            self.work.reach.leave(format!(
                "the {which} in channel '{}' whose jobs have left the history",
                place.name
            ));
        }
        if found.has_doubtful {
            self.work.reach.leave(format!(
                "the matching events of unknown origin in channel '{}', which may be another channel's",
                place.name
            ));
        }
        self.work.is_unknown &= found.events.is_empty() && !found.has_doubtful;
        let rest = Step::Read(place, pass, channel, page.next..end);
        self.work.do_next((page.next < end).then_some(rest));
        match pass {
            Pass::Selected | Pass::Tasks => {
                self.work.found(role, channel, found.events, found.links)
            }
            // Such a record may be all that leads to an unreadable result.
            Pass::Records if self.work.keeps_held => {}
            Pass::Copies | Pass::Results | Pass::Records | Pass::Attempts => {
                let is_any = !found.events.is_empty();
                self.work.do_next(is_any.then_some(Step::Erase(role, channel, found.events)));
            }
        }
        Ok(())
    }

    /// Those of the notes in a channel of attempts whose jobs are erased, or have left the cluster.
    fn of_gone_jobs(
        &mut self,
        place: &Place,
        notes: &[(RetainedEvent, PayloadKey)],
    ) -> BTreeSet<Seq> {
        let kept = &mut self.work.kept_jobs;
        self.admin.replica().read(|machine| {
            let queue =
                machine.channel_by_name(&place.base).filter(|_| place.role == Role::Attempts);
            let Some(queue) = queue else { return BTreeSet::new() };
            let mut is_gone = |first: Seq| {
                !queue.has_payload(first)
                    && !kept
                        .get_or_insert_with(|| KeptJobs::of(machine, queue, |_, _| false))
                        .has(queue, first)
            };
            let gone =
                notes.iter().filter(|(note, _)| job_of_note(&note.event).is_some_and(&mut is_gone));
            gone.map(|(note, _)| note.seq).collect()
        })
    }

    fn note_unseen(&mut self, unseen: Option<Vec<String>>) {
        if let Some(unseen) = unseen {
            let so_far = self.result.unseen_names.get_or_insert_with(|| unseen.clone());
            so_far.retain(|name| unseen.contains(name));
        }
    }

    async fn erase(
        &mut self,
        role: Role,
        channel: ChannelId,
        mut events: SeqRanges,
    ) -> Result<(), Rejection> {
        let count = if self.result.dry_run {
            if matches!(role, Role::Forwarded | Role::Results | Role::Attempts) {
                let counted = self.work.counted.entry(channel).or_default();
                events.remove_all(counted);
                counted.insert_all(&events);
            }
            events.count()
        } else {
            let first = self.admin.first_to_erase(channel, &events);
            events.remove_all(&first);
            let count = self.admin.erase(channel, first, self.is_by_key()).await?;
            self.admin.await_sealing(self.records_max.saturating_add(RECORDS_ADDED_MAX)).await;
            self.work.do_next((!events.is_empty()).then_some(Step::Erase(role, channel, events)));
            count
        };
        *match role {
            Role::Own => &mut self.result.erased,
            Role::Letters => &mut self.result.dead_letters,
            Role::Forwarded => &mut self.result.forwarded,
            Role::Results => &mut self.result.results,
            Role::Attempts => &mut self.result.attempts,
        } += count;
        Ok(())
    }

    async fn delete_texts(&mut self, place: &Place) -> Result<(), Rejection> {
        let is_by_key = self.is_by_key();
        let found = self.admin.replica().read(|machine| {
            let (channel, sequences) =
                (machine.channel_by_name(&place.name)?.id(), SeqRanges::new());
            let command = Command::EraseEvents { channel, sequences, is_by_key };
            let has_texts = place.role == Role::Own || machine.proxies(channel).next().is_some();
            Some((channel, has_texts && machine.check_protection(&command).is_ok()))
        });
        match found.filter(|_| !self.result.dry_run && !self.work.is_unknown) {
            Some((channel, true)) => {
                self.admin.erase(channel, SeqRanges::new(), is_by_key).await?;
            }
            Some((channel, false)) => self.admin.delete_soft_texts(channel).await,
            None => {}
        }
        Ok(())
    }
}
