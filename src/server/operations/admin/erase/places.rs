//! Finds the places that can have copies of a channel's events, and says which of them an erasure does not reach.

use aqueduct_client::unstable::results;

use crate::core::access::{Need, Principal};
use crate::core::erasure::{Destinations, Place, Role};
use crate::core::machine::{Channel, Command, Machine, UserData, is_of_bridge};
use crate::types::{Direction, Name, Right, SeqRanges};

/// What an erasure covers.
#[derive(Debug, Default)]
pub(super) struct Reach {
    pub has_schedules: bool,
    pub has_texts: bool,
    pub places: Vec<Place>,
    /// The channels in which the caller may not erase.
    pub barred: Vec<Name>,
    /// In words. What the caller may not see has no name.
    pub not_reached: Vec<String>,
}

impl Reach {
    /// Decides what becomes of each kind of data that commands store. A new kind does not compile without that.
    pub fn of(machine: &Machine, channel: &Name, caller: &Principal, is_by_key: bool) -> Reach {
        let mut survey = Survey { machine, caller, is_by_key, reach: Reach::default() };
        survey.reach.not_reached.push("backups that were made before".into());
        for (url, _) in machine.archives() {
            let archive = named("continuous archive", url, caller.meets(Need::Monitor));
            survey.reach.not_reached.push(format!("{archive}, until it is pruned"));
        }
        for kind in UserData::ALL {
            match kind {
                UserData::Events => survey.add(channel, Role::Own),
                UserData::Copies => survey.add_forwarded(),
                UserData::Template => {
                    survey.reach.has_schedules = machine.channel_by_name(channel).is_some();
                }
                UserData::FailureTexts => survey.reach.has_texts = true,
                // They go with their events or at their time, and keep ids and versions true until then.
                UserData::Hashes => {}
                // It is only in the log, which leaves the files together with the erased events.
                UserData::Selection => {}
                // No event goes into them.
                UserData::Credentials => {}
            }
        }
        // To the machine, a result is an event like any other.
        survey.add_results();
        survey.reach
    }

    /// Adds the channels that have got their first results since the survey.
    pub fn add_new_results(&mut self, machine: &Machine, caller: &Principal, is_by_key: bool) {
        let mut survey = Survey { machine, caller, is_by_key, reach: std::mem::take(self) };
        survey.add_results();
        *self = survey.reach;
    }

    /// The places with this role.
    pub fn with(&self, role: Role) -> impl Iterator<Item = &Place> {
        self.places.iter().filter(move |place| place.role == role)
    }

    /// The channels in which the erased events can be jobs. The first is the one that the erasure names.
    pub fn queues(&self) -> impl Iterator<Item = &Name> {
        let of_jobs = self.places.iter().filter(|place| place.has_jobs());
        of_jobs.filter(|place| place.name == place.base).map(|place| &place.name)
    }

    /// Adds a place that is not reached, unless it is listed.
    pub fn leave(&mut self, place: String) {
        if !self.not_reached.contains(&place) {
            self.not_reached.push(place);
        }
    }
}

struct Survey<'a> {
    machine: &'a Machine,
    caller: &'a Principal,
    is_by_key: bool,
    reach: Reach,
}

impl Survey<'_> {
    /// Adds a channel with its dead letters and attempts, and lists the ways by which its events leave the cluster.
    fn add(&mut self, name: &Name, role: Role) {
        self.reach.places.extend(Place::both(name, role));
        let machine = self.machine;
        if let Some(attempts) = machine.attempts_of(name) {
            let (name, base) = (attempts.name().clone(), name.clone());
            self.reach.places.push(Place { name, base, role: Role::Attempts });
        }
        for channel in [machine.channel_by_name(name), machine.channel_by_name(&name.dead_letter())]
        {
            channel.into_iter().for_each(|channel| self.list_exits(channel, role));
        }
    }

    /// Adds another channel if the caller may erase in it. `what` says what it has.
    fn add_other(&mut self, channel: &Channel, role: Role, what: &str) {
        let name = channel.name();
        if self.reach.places.iter().any(|place| place.name == *name) {
            return;
        }
        let (sequences, is_by_key) = (SeqRanges::new(), self.is_by_key);
        let command = Command::EraseEvents { channel: channel.id(), sequences, is_by_key };
        let why = if !self.caller.meets(Need::AnyOf(&[Right::Manage], name)) {
            "you lack the right `manage` on it".into()
        } else if let Err(refusal) = self.machine.check_protection(&command) {
            refusal.message
        } else {
            return self.add(name, role);
        };
        self.reach.barred.push(name.clone());
        let channel = named("channel", name, self.caller.meets(Need::View(name)));
        self.reach.leave(format!("{channel}, which {what}: {why}"));
    }

    /// Follows dead letters and move tasks from channel to channel.
    fn add_forwarded(&mut self) {
        let machine = self.machine;
        let destinations = Destinations::of(machine);
        let mut index = 0;
        while let Some(place) = self.reach.places.get(index).cloned() {
            index += 1;
            for target in destinations.from(&place.name) {
                self.add_other(target, Role::Forwarded, "gets dead letters or moved events");
            }
        }
    }

    fn add_results(&mut self) {
        let machine = self.machine;
        let queues = Vec::from_iter(self.reach.queues().cloned());
        for channel in machine.channels() {
            if queues.iter().any(|queue| may_have_results_of(channel, queue)) {
                self.add_other(channel, Role::Results, "may have the results of the jobs");
            }
        }
    }

    fn list_exits(&mut self, channel: &Channel, role: Role) {
        let (machine, name) = (self.machine, channel.name());
        let events = match role {
            Role::Own => "these events".into(),
            _ => format!("the events of channel '{name}'"),
        };
        let mut is_bridged = false;
        for bridge in machine.bridges() {
            for leg in bridge.spec().legs.iter().filter(|leg| leg.local == *name) {
                let how = if leg.way == Direction::Export { "gets" } else { "sends" };
                let bridge = named("bridge", bridge.name(), self.caller.meets(Need::Monitor));
                self.reach.leave(format!("the cluster that {how} {events} over {bridge}"));
                is_bridged = true;
            }
        }
        for proxy in machine.proxies(channel.id()) {
            let own = proxy.name();
            if machine.webhook(proxy.id()).is_some() {
                self.reach
                    .leave(format!("the receiver of the webhook '{own}' of channel '{name}'"));
            }
            if is_of_bridge(own) && !is_bridged {
                self.reach
                    .leave(format!("the cluster that imports {events} through proxy '{own}'"));
            }
        }
    }
}

/// A worker can be given any channel for its results, also one that is named after another queue.
fn may_have_results_of(channel: &Channel, queue: &Name) -> bool {
    let (name, queue) = (channel.name().as_str(), queue.as_str());
    let in_django = name.strip_suffix(results::DJANGO_SUFFIX).and_then(|of| queue.strip_prefix(of));
    if name.strip_suffix(results::SUFFIX) == Some(queue)
        || in_django.is_some_and(|rest| rest.starts_with('.'))
    {
        return true;
    }
    let kinds = [results::RESULT, results::FAILURE, results::PROGRESS];
    channel.keeps_last()
        && channel.offered_types().any(|(_, of, _)| kinds.contains(&of.kind.as_str()))
}

fn named(kind: &str, name: &dyn std::fmt::Display, is_visible: bool) -> String {
    if is_visible {
        format!("the {kind} '{name}'")
    } else {
        format!("a {kind} that you may not see")
    }
}
