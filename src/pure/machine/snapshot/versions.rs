//! The versions of a snapshot. Each adds one section to the version before it.
//!
//! A snapshot has the lowest version that holds its state, so that older builds can read it until a newer
//! feature is used. New state gets a row at the end, and a sample in `tests/samples`.

use std::sync::Arc;

use super::allowances::AllowanceSection;
use super::duplicates::{DuplicateSection, TakerSection};
use super::extension::Extension;
use super::moves::MoveSection;
use super::pages::{LossSection, PageSection};
use super::sections::{
    BridgeSection, DatedSection, JobSection, LabelSection, LearnedSection, LeaseSection,
    PredecessorSection, RetrySection, ThinSection, UpdateSection, WebhookSection,
};
use super::spent_jobs::SpentSection;
use super::subjects::{OrderSection, SubjectSection};
use super::{SnapshotError, put, rates, take};
use crate::machine::channel::passed_over::PassedOver;
use crate::machine::{Channel, Machine, ProtocolLevel};
use crate::types::ChannelId;

/// The version without any section.
pub(super) const PLAIN: u8 = 5;
pub(super) const NEWEST: u8 = SECTIONS[SECTIONS.len() - 1].version;

pub(super) struct Section {
    /// The first version that has this section.
    pub version: u8,
    pub is_needed: fn(&Machine) -> bool,
    pub write: fn(&Machine, &mut Vec<u8>),
    pub read: fn(&mut Machine, &mut &[u8]) -> Result<(), SnapshotError>,
}

/// The sections that a snapshot of this version has, in their order.
pub(super) fn sections_of(version: u8) -> impl Iterator<Item = &'static Section> {
    SECTIONS.iter().take_while(move |section| section.version <= version)
}

pub(super) const SECTIONS: &[Section] = &[
    // Bridges, member clusters, their reports, and the dedup state of hops.
    Section {
        version: 7,
        is_needed: |machine| BridgeSection::of(machine).is_some(),
        write: |machine, out| put(out, &BridgeSection::of(machine).unwrap_or_default()),
        read: |machine, rest| take::<BridgeSection>(rest)?.restore(machine),
    },
    // Protocol 11: the histories of senders, and the dedup state of origins.
    Section {
        version: 8,
        is_needed: |machine| {
            !DatedSection::of(machine).is_empty() && BridgeSection::of(machine).is_some()
        },
        write: |machine, out| put(out, &DatedSection::of(machine)),
        read: |machine, rest| take::<DatedSection>(rest)?.restore(machine),
    },
    // Protocol 12: delays and import bindings.
    Section {
        version: 9,
        is_needed: |machine| RetrySection::of(machine).is_some(),
        write: |machine, out| put(out, &RetrySection::of(machine).unwrap_or_default()),
        read: |machine, rest| take(rest).map(|read: RetrySection| read.restore(machine)),
    },
    // Protocol 13: filters, seeks, outcomes and users.
    Section {
        version: 10,
        is_needed: |machine| machine.has_reached(ProtocolLevel::V13),
        write: |machine, out| put(out, &Extension::of(machine)),
        read: |machine, rest| take::<Extension>(rest)?.restore(machine),
    },
    // Webhooks.
    Section {
        version: 11,
        is_needed: |machine| !machine.webhooks.is_empty(),
        write: |machine, out| put(out, &WebhookSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: WebhookSection| read.restore(machine)),
    },
    // Hosts. From here on, the rights of users may name hosts.
    Section {
        version: 12,
        is_needed: Machine::uses_hosts,
        write: |machine, out| put(out, &*machine.hosts),
        read: |machine, rest| take(rest).map(|read| machine.hosts = Arc::new(read)),
    },
    // Protocol 14: lease records.
    Section {
        version: 13,
        is_needed: |machine| machine.has_reached(ProtocolLevel::V14),
        write: |machine, out| put(out, &LeaseSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: LeaseSection| read.restore(machine)),
    },
    // The addresses that bridges have learned.
    Section {
        version: 14,
        is_needed: |machine| !LearnedSection::of(machine).is_empty(),
        write: |machine, out| put(out, &LearnedSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: LearnedSection| read.restore(machine)),
    },
    // The shapes of thin chunks.
    Section {
        version: 15,
        is_needed: |machine| !ThinSection::of(machine).is_empty(),
        write: |machine, out| put(out, &ThinSection::of(machine)),
        read: |machine, rest| take::<ThinSection>(rest)?.restore(machine),
    },
    // Labels, what is left of start delays, and access keys.
    Section {
        version: 16,
        is_needed: |machine| !LabelSection::of(machine).is_empty(),
        write: |machine, out| put(out, &LabelSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: LabelSection| read.restore(machine)),
    },
    // Protocol 15: changes of bridges, and more about member clusters.
    Section {
        version: 17,
        is_needed: |machine| !UpdateSection::of(machine).is_empty(),
        write: |machine, out| put(out, &UpdateSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: UpdateSection| read.restore(machine)),
    },
    // The clusters that accepted the events of a restored channel.
    Section {
        version: 18,
        is_needed: Machine::has_predecessor,
        write: |machine, out| put(out, &PredecessorSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: PredecessorSection| read.restore(machine)),
    },
    // Whether the level is 15, and the allowances of replays.
    Section {
        version: 19,
        is_needed: |machine| machine.has_reached(ProtocolLevel::V15),
        write: |machine, out| put(out, &AllowanceSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: AllowanceSection| read.restore(machine)),
    },
    // Provenances and move tasks.
    Section {
        version: 20,
        is_needed: MoveSection::is_needed,
        write: |machine, out| put(out, &MoveSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: MoveSection| read.restore(machine)),
    },
    // Schedules.
    Section {
        version: 21,
        is_needed: Machine::has_schedules,
        write: |machine, out| put(out, &*machine.schedules),
        read: |machine, rest| take(rest).map(|read| machine.schedules = Arc::new(read)),
    },
    // The latest events of subjects, and cancelled events.
    Section {
        version: 22,
        is_needed: |machine| machine.channels().any(Channel::has_subjects),
        write: |machine, out| put(out, &SubjectSection::of(machine)),
        read: |machine, rest| take::<SubjectSection>(rest)?.restore(machine),
    },
    // The answers to recent transactions.
    Section {
        version: 23,
        is_needed: |machine| !machine.transaction_ids.is_empty(),
        write: |machine, out| put(out, &machine.transaction_ids),
        read: |machine, rest| take(rest).map(|read| machine.transaction_ids = read),
    },
    // Protocol 16: the offset between the log's time and the calendar.
    Section {
        version: 24,
        is_needed: Machine::was_time_set,
        write: |machine, out| put(out, &machine.time_offset),
        read: |machine, rest| take(rest).map(|read| machine.time_offset = read),
    },
    // Whether the level is 16.
    Section {
        version: 25,
        is_needed: |machine| machine.has_reached(ProtocolLevel::V16),
        write: |machine, out| put(out, &machine.has_reached(ProtocolLevel::V16)),
        read: |machine, rest| {
            if take::<bool>(rest)? {
                machine.level = ProtocolLevel::V16;
            }
            Ok(())
        },
    },
    // The order of each subject's events, and obsolete events.
    Section {
        version: 26,
        is_needed: |machine| !OrderSection::of(machine).is_empty(),
        write: |machine, out| put(out, &OrderSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: OrderSection| read.restore(machine)),
    },
    // The deadlines and runs of schedules.
    Section {
        version: 27,
        is_needed: |machine| !machine.schedule_extras().is_empty(),
        write: |machine, out| put(out, &machine.schedule_extras()),
        read: |machine, rest| take(rest).map(|read| machine.restore_schedule_extras(read)),
    },
    // The starts, workers and failures of jobs.
    Section {
        version: 28,
        is_needed: |machine| machine.all_proxies().any(|proxy| !proxy.jobs.is_empty()),
        write: |machine, out| put(out, &JobSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: JobSection| read.restore(machine)),
    },
    // The latest deliveries under low rate limits.
    Section {
        version: 29,
        is_needed: |machine| !rates::of(machine).is_empty(),
        write: |machine, out| put(out, &rates::of(machine)),
        read: |machine, rest| take(rest).map(|read| rates::restore(machine, read)),
    },
    // Quotas.
    Section {
        version: 30,
        is_needed: Machine::has_quotas,
        write: |machine, out| put(out, &*machine.quota_specs),
        read: |machine, rest| take(rest).map(|read| machine.quota_specs = Arc::new(read)),
    },
    // The rights of users may name proxies. They are stored with the users, so the section is empty.
    Section {
        version: 31,
        is_needed: |machine| machine.users().any(|user| !user.rights.consume_proxies.is_empty()),
        write: |_, _| {},
        read: |_, _| Ok(()),
    },
    // Protocol 17: the offsets of the times before the date was set back.
    Section {
        version: 32,
        is_needed: Machine::has_earlier_offsets,
        write: |machine, out| put(out, &machine.earlier_offsets.as_deref()),
        read: |machine, rest| {
            take(rest).map(|read: Option<_>| machine.earlier_offsets = read.map(Arc::new))
        },
    },
    // The level is 17. From here on, users may have the right `read`, and channels `loss_protection`
    // and `retention`.
    Section {
        version: 33,
        is_needed: |machine| machine.has_reached(ProtocolLevel::V17),
        write: |machine, out| put(out, &machine.has_reached(ProtocolLevel::V17)),
        read: |machine, rest| {
            if take::<bool>(rest)? {
                machine.level = ProtocolLevel::V17;
            }
            Ok(())
        },
    },
    // Sealed and loaded pages.
    Section {
        version: 34,
        is_needed: |machine| machine.pages().next().is_some(),
        write: |machine, out| put(out, &PageSection::of(machine)),
        read: |machine, rest| take::<PageSection>(rest)?.restore(machine),
    },
    // Protocol 18: whether the level is 18, lost events, and which pages store provenances. From here on,
    // users may have the right `append`.
    Section {
        version: 35,
        is_needed: |machine| machine.has_reached(ProtocolLevel::V18),
        write: |machine, out| put(out, &LossSection::of(machine)),
        read: |machine, rest| take::<LossSection>(rest)?.restore(machine),
    },
    // The stack traces of failed jobs.
    Section {
        version: 36,
        is_needed: |machine| !machine.stack_traces.is_empty(),
        write: |machine, out| put(out, &*machine.stack_traces),
        read: |machine, rest| take(rest).map(|read| machine.stack_traces = Arc::new(read)),
    },
    // The notes of cancelled jobs.
    Section {
        version: 37,
        is_needed: |machine| !machine.cancelled_jobs.is_empty(),
        write: |machine, out| {
            let notes = machine.cancelled_jobs.iter().map(|(owner, notes)| (owner, &**notes));
            put(out, &Vec::from_iter(notes));
        },
        read: |machine, rest| {
            let read = take::<Vec<_>>(rest)?.into_iter();
            machine.cancelled_jobs = read.map(|(owner, notes)| (owner, Arc::new(notes))).collect();
            Ok(())
        },
    },
    // Archives, and the lanes whose events go to one proxy.
    Section {
        version: 38,
        is_needed: |machine| !machine.archives.is_empty() || !machine.restricted_lanes.is_empty(),
        write: |machine, out| put(out, &(&machine.archives, &machine.restricted_lanes)),
        read: |machine, rest| {
            (machine.archives, machine.restricted_lanes) = take(rest)?;
            Ok(())
        },
    },
    // The numbers of erased events. From here on, a record may have the size 0.
    Section {
        version: 39,
        is_needed: |machine| machine.channels().any(|channel| channel.erased() > 0),
        write: |machine, out| {
            let counts = machine.channels().map(|channel| (channel.id(), channel.erased()));
            put(out, &Vec::from_iter(counts.filter(|(_, erased)| *erased > 0)));
        },
        read: |machine, rest| {
            for (id, erased) in take::<Vec<(ChannelId, u64)>>(rest)? {
                if let Some(channel) = machine.channels.get_mut(&id) {
                    Arc::make_mut(channel).erased = erased;
                }
            }
            Ok(())
        },
    },
    // The level is 19, which every later version needs too. Where the events begin that wait for a channel's
    // first proxy.
    Section {
        version: 40,
        is_needed: |machine| machine.has_reached(ProtocolLevel::V19),
        write: |machine, out| {
            let start = |channel: &Channel| Some((channel.id(), channel.slots.unclaimed_from()?));
            put(out, &Vec::from_iter(machine.channels().filter_map(start)));
        },
        read: |machine, rest| {
            machine.level = ProtocolLevel::V19;
            for (id, from) in take::<Vec<(ChannelId, u64)>>(rest)? {
                if let Some(channel) = machine.channels.get_mut(&id) {
                    Arc::make_mut(channel).slots.set_unclaimed_from(Some(from));
                }
            }
            Ok(())
        },
    },
    // The contents of ids, and the subjects that a proxy with a filter has freed.
    Section {
        version: 41,
        is_needed: DuplicateSection::is_needed,
        write: |machine, out| put(out, &DuplicateSection::of(machine)),
        read: |machine, rest| take::<DuplicateSection>(rest)?.restore(machine),
    },
    // Whether the cluster is held.
    Section {
        version: 42,
        is_needed: Machine::is_held,
        write: |machine, out| put(out, &machine.is_held),
        read: |machine, rest| take(rest).map(|read| machine.is_held = read),
    },
    // Spent jobs, and the dead letters that were acknowledged.
    Section {
        version: 43,
        is_needed: SpentSection::is_needed,
        write: |machine, out| put(out, &SpentSection::of(machine)),
        read: |machine, rest| take(rest).map(|read: SpentSection| read.restore(machine)),
    },
    // The events that the first proxies of a channel passed over, and the takers of ids.
    Section {
        version: 44,
        is_needed: |machine| {
            machine.channels().any(Channel::keeps_passed_over) || TakerSection::is_needed(machine)
        },
        write: |machine, out| {
            let passed = |channel: &Channel| Some((channel.id(), channel.slots.passed_over?));
            put(out, &Vec::from_iter(machine.channels().filter_map(passed)));
            put(out, &TakerSection::of(machine));
        },
        read: |machine, rest| {
            for (id, passed) in take::<Vec<(ChannelId, PassedOver)>>(rest)? {
                if let Some(channel) = machine.channels.get_mut(&id) {
                    Arc::make_mut(channel).slots.passed_over = Some(passed);
                }
            }
            take::<TakerSection>(rest)?.restore(machine)
        },
    },
    // What is wrong with archives.
    Section {
        version: 45,
        is_needed: |machine| !machine.archive_troubles.is_empty(),
        write: |machine, out| put(out, &machine.archive_troubles),
        read: |machine, rest| take(rest).map(|read| machine.archive_troubles = read),
    },
    // The checksums of erasures.
    Section {
        version: 46,
        is_needed: |machine| !machine.erasures.is_empty(),
        write: |machine, out| put(out, &machine.erasures),
        read: |machine, rest| take(rest).map(|read| machine.erasures = read),
    },
    // The lifetimes of tokens and access keys, and the users without a token.
    Section {
        version: 47,
        is_needed: |machine| !machine.lifetimes.is_empty(),
        write: |machine, out| put(out, &*machine.lifetimes),
        read: |machine, rest| take(rest).map(|read| machine.lifetimes = Arc::new(read)),
    },
];
