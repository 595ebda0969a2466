//! Random histories. Some are compared with the naive model after each entry. The others also reach level 19.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::batch;
use super::model::{ChannelModel, Model, ProxyModel};
use super::outcomes::assert_is_true;
use super::quotas::limit_bytes;
use super::random::{Op, op, released_op};
use super::random_jobs::{job_op, preparation};
use super::random_users::{TOKENS, token};
use crate::machine::{
    Batch, Channel, Command, DeadLetterEffect, DeadLetterRun, LiveRun, Machine, ProtocolLevel,
    Proxy, Reply,
};
use crate::types::{
    ChannelId, ClusterId, EventType, MoveState, Order, Outcome, PayloadKey, ProxyId, ProxyQos,
    QosKey, RedeliveryDelays, Rejection, SeqRange, Side, Tenure, Timestamp,
};

/// One entry of the log to come.
#[derive(Debug, Clone)]
pub struct Entry {
    pub ops: Vec<Op>,
    /// Proposed in a tenure that has ended.
    late: bool,
    /// Minutes since the last entry.
    pub minutes: u16,
    /// The machine goes through its snapshot first, as a node that restarts.
    pub restart: bool,
}

pub fn entry() -> impl Strategy<Value = Entry> {
    entry_of(op())
}

fn entry_of(op: impl Strategy<Value = Op>) -> impl Strategy<Value = Entry> {
    let minutes = prop_oneof![8 => Just(0u16), 2 => 0u16..3, 1 => Just(25 * 60)];
    let late = prop::bool::weighted(0.03);
    let parts = (prop::collection::vec(op, 1..5), late, minutes, prop::bool::weighted(0.15));
    parts.prop_map(|(ops, late, minutes, restart)| Entry { ops, late, minutes, restart })
}

/// A history in which subjects, transactions, schedules and move tasks often meet.
pub fn job_entries() -> impl Strategy<Value = Vec<Entry>> {
    let entry = entry_of(prop_oneof![3 => job_op().prop_map(Op::Job), 1 => op()]);
    let alone = |op| Entry { ops: vec![op], late: false, minutes: 1, restart: false };
    (0..1u64 << 32, prop::collection::vec(entry, 1..60)).prop_map(move |(seed, entries)| {
        preparation(seed).into_iter().map(alone).chain(entries).collect()
    })
}

/// A history that is not compared with the model.
#[derive(Debug, Clone)]
struct History {
    entries: Vec<Entry>,
    /// The entry before which level 19 begins. It may be beyond the last.
    upgrade: usize,
}

fn history() -> impl Strategy<Value = History> {
    let entries = prop_oneof![job_entries(), prop::collection::vec(entry(), 1..60)];
    (entries, any::<prop::sample::Index>()).prop_map(|(entries, at)| {
        let upgrade = at.index(entries.len() * 5 / 4 + 1);
        History { entries, upgrade }
    })
}

/// Shifts a command's lane sequence and revisions by as much as the machine differs from the model. Otherwise the
/// first difference would get all later commands of that lane or proxy refused.
fn adapt(command: &mut Command, model: &Model, machine: &Machine) {
    let shift = |number: &mut u64, from: u64, to: u64| {
        *number = number.wrapping_sub(from).wrapping_add(to);
    };
    let proxies = |id: ProxyId| model.proxies.get(&id).zip(machine.proxy(id));
    match command {
        Command::Publish(publish) => {
            let lanes = model.lanes.get(&publish.lane).zip(machine.lane(publish.lane));
            if let Some((modelled, real)) = lanes {
                shift(&mut publish.first_sequence, modelled.next, real.next_sequence());
            }
        }
        Command::Settle(settle) => {
            if let Some((modelled, real)) = proxies(settle.proxy) {
                shift(&mut settle.revision, modelled.revision(), real.revision());
            }
        }
        Command::SettleFiltered(results) => {
            if let Some((modelled, real)) = proxies(results.proxy)
                && let Some(filter) = real.content_filter()
            {
                shift(&mut results.revision, modelled.filter.revision, filter.revision);
            }
        }
        _ => {}
    }
}

/// Applies an entry to the machine and to a replica, which has gone through its snapshot if it `restarts`.
fn apply_twice(machine: &mut Machine, index: u64, batch: &Batch, restarts: bool) {
    let mut replica =
        if restarts { Machine::decode(&machine.encode()).unwrap() } else { machine.clone() };
    assert_eq!(replica.hash(), machine.hash());
    let [replies, expected] = [&mut replica, &mut *machine]
        .map(|one| Vec::from_iter(one.apply_batch(index, batch).into_iter().map(plain)));
    assert_eq!(replies, expected, "{batch:?}");
    assert_eq!(replica.hash(), machine.hash(), "{batch:?}");
    assert_eq!(machine.hash(), machine.recompute_hash(), "{batch:?}");
    assert_eq!(machine.check_ledger(), Ok(()), "{batch:?}");
}

/// Checks what holds at every level. The model knows neither quotas nor the newest rules, and only helps to form
/// the commands.
fn run_without_model(history: &History, quota: Option<u64>) -> Machine {
    let (mut machine, mut model) = (Machine::new(), Model::new());
    if let Some(max) = quota {
        machine.apply_batch(0, &batch(Tenure(0), Timestamp(0), vec![limit_bytes("q", "*", max)]));
    }
    let (mut index, mut minutes) = (0, 0);
    for (number, entry) in history.entries.iter().enumerate() {
        if number == history.upgrade {
            index += 1;
            let begin = batch(machine.tenure(), machine.stamp(), vec![Command::BeginProtocol19]);
            apply_twice(&mut machine, index, &begin, true);
            assert_eq!(machine.level(), ProtocolLevel::V19);
        }
        index += 1;
        minutes += u64::from(entry.minutes);
        let formed = form(entry, &model, minutes);
        let mut adapted = formed.clone();
        adapted.commands.iter_mut().for_each(|command| adapt(command, &model, &machine));
        model.apply(index, &formed);
        apply_twice(&mut machine, index, &adapted, entry.restart);
        // From level 19 on, a quota trims no history whose limits were set.
        if let Some(max) = quota.filter(|_| number < history.upgrade) {
            let account = &machine.quota_accounts()[0];
            assert!(account.history <= max.saturating_sub(account.held), "{account:?}");
        }
    }
    let restarted = Machine::decode(&machine.encode()).unwrap();
    assert_eq!(restarted.hash(), machine.hash());
    assert_eq!(restarted.quota_accounts(), machine.quota_accounts());
    machine
}

fn wordless(rejection: Rejection) -> Rejection {
    Rejection { expected: rejection.expected, ..Rejection::new(rejection.code, "") }
}

/// What became of each letter.
fn singly(run: DeadLetterRun) -> Vec<DeadLetterRun> {
    let one = |seq: u64| {
        let fate = match &run.fate {
            DeadLetterEffect::Replayed { channel, first } => DeadLetterEffect::Replayed {
                channel: *channel,
                first: first + seq - run.letters.first,
            },
            DeadLetterEffect::Refused(rejection) => {
                DeadLetterEffect::Refused(wordless(rejection.clone()))
            }
            fate => fate.clone(),
        };
        DeadLetterRun { letters: SeqRange::one(seq), fate }
    };
    (run.letters.first..=run.letters.last).map(one).collect()
}

/// Without words, and with per-sequence answers: what the model can be compared by.
pub fn plain(reply: Reply) -> Reply {
    match reply {
        Reply::Rejected(rejection) => Reply::Rejected(wordless(rejection)),
        Reply::Published(mut published) => {
            published.refused = published.refused.map(wordless);
            Reply::Published(published)
        }
        Reply::Settled(mut settled) => {
            let singly = settled.already.into_iter().flat_map(|(range, winner)| {
                (range.first..=range.last).map(move |seq| (SeqRange::one(seq), winner))
            });
            settled.already = singly.collect();
            Reply::Settled(settled)
        }
        Reply::Transacted(Err(mut refused)) => {
            refused.rejection = wordless(refused.rejection);
            Reply::Transacted(Err(refused))
        }
        Reply::Letters(runs) => Reply::Letters(runs.into_iter().flat_map(singly).collect()),
        Reply::Checkpoint { index, .. } => Reply::Checkpoint { index, hash: 0 },
        other => other,
    }
}

pub fn compare(machine: &Machine, model: &Model) {
    assert_eq!(machine.check_ledger(), Ok(()));
    assert_eq!(machine.hash(), machine.recompute_hash());
    assert_eq!((machine.stamp(), machine.tenure()), (model.stamp, model.tenure));
    let ids: Vec<ChannelId> = machine.channels().map(Channel::id).collect();
    assert_eq!(ids, model.channels.keys().copied().collect::<Vec<_>>());
    ids.into_iter().for_each(|id| compare_channel(machine, model, id));
    assert_eq!(machine.proxies.len(), model.proxies.len());
    compare_proxies(machine, model);
    let lanes: Vec<_> = machine.lanes().map(|l| (l.id(), l.epoch(), l.next_sequence())).collect();
    let expected: Vec<_> = model.lanes.iter().map(|(id, l)| (*id, l.epoch(), l.next)).collect();
    assert_eq!(lanes, expected);
    for (id, expected) in &model.lanes {
        let lane = machine.lane(*id).unwrap();
        assert_eq!((lane.admin(), lane.qos()), (&expected.admin, &expected.qos));
        assert_eq!(lane.is_suspended(), expected.suspended);
        assert_eq!(lane.owner(), expected.owner.as_ref());
        let admin = (Side::Supplier, expected.admin.clone());
        let types = model.channels[&expected.channel].admin_types.get(&admin);
        assert_eq!(machine.supplier_filter(*id), types.and_then(|types| types.filter()));
        assert!(machine.lanes_of(expected.channel).any(|lane| lane.id() == *id));
    }
    let clusters = machine.member_clusters();
    let clusters = clusters.map(|member| (member.name.clone(), (member.token, member.cluster)));
    assert_eq!(clusters.collect::<BTreeMap<_, _>>(), model.clusters);
    compare_users(machine, model);
    assert_eq!(*machine.schedules, model.schedules);
    let mut moves = machine.move_tasks.to_vec();
    for task in &mut moves {
        if let MoveState::Failed(why) = &mut task.state {
            why.clear();
        }
    }
    assert_eq!(moves, model.moves);
    assert_eq!(*machine.hosts, model.hosts);
    let webhooks: Vec<_> = machine.webhooks.iter().map(|(id, webhook)| (*id, &**webhook)).collect();
    let expected =
        model.proxies.iter().filter_map(|(id, proxy)| Some((*id, proxy.webhook.as_ref()?)));
    assert_eq!(webhooks, expected.collect::<Vec<_>>());
    let mut keys = BTreeMap::new();
    model.channels.values().for_each(|channel| keys.extend(channel.retained().into_values()));
    let mut held = live_keys(machine);
    for (id, page) in machine.pages() {
        let slots = machine.channel(id).unwrap().slots_from(page.range.first);
        held.extend(
            slots.take_while(|(seq, _)| *seq <= page.range.last).map(|(_, slot)| slot.key()),
        );
    }
    assert_eq!(held, keys.into_keys().collect());
}

fn compare_users(machine: &Machine, model: &Model) {
    let users: Vec<_> = machine.users().map(|user| &**user).collect();
    assert_eq!(users, model.users.values().collect::<Vec<_>>());
    for token in (0..TOKENS).map(token) {
        let user = machine.user_by_token(&token).map(|user| &**user);
        assert_eq!(user, model.user_by_token(&token));
        assert!(user.is_none() || machine.member_cluster(&token).is_none());
    }
}

fn live_keys(machine: &Machine) -> BTreeSet<PayloadKey> {
    machine.live_runs().flat_map(LiveRun::keys).collect()
}

fn compare_channel(machine: &Machine, model: &Model, id: ChannelId) {
    let (channel, expected) = (machine.channel(id).unwrap(), &model.channels[&id]);
    assert_eq!(machine.channel_by_name(&expected.name).map(Channel::id), Some(id));
    let retained = expected.retained();
    assert_eq!(channel.accepted(), expected.events.len() as u64);
    assert_eq!(channel.no_interest(), expected.no_interest);
    assert_eq!(channel.expired_proxies(), expected.expired_proxies);
    assert_eq!(channel.history_start(), expected.history_start());
    assert_eq!(channel.pending(), model.pending(id));
    assert_eq!(channel.queued(), model.queued(id));
    compare_subjects(channel, expected);
    assert_eq!(channel.retained().events, retained.len() as u64);
    assert_eq!(channel.dead_letter_counts(), &expected.counts);
    let offered = channel.offered_types().map(|(_, name, count)| ((**name).clone(), count));
    assert_eq!(offered.collect::<BTreeMap<_, _>>(), expected.offered());
    let first = retained.keys().next().copied().unwrap_or(expected.next_seq());
    assert_eq!(channel.first_retained(), first);
    for seq in 0..expected.next_seq() + 2 {
        let slot = channel.slot(seq).map(|slot| (slot.key(), slot.size));
        assert_eq!(slot, retained.get(&seq).copied(), "slot {seq} of channel {id}");
        if let (Some(slot), Some(mark)) = (channel.slot(seq), expected.marks.get(&seq)) {
            assert_eq!((slot.mark.priority, slot.mark.stop), *mark, "event {seq} of channel {id}");
        }
        assert_eq!(channel.dead_letter(seq), expected.letters.get(&seq));
        if slot.is_some() {
            let failed_in = channel.provenance(seq).and_then(|past| past.failed_in.as_ref());
            assert_eq!(failed_in, expected.failed_in.get(&seq));
        }
        let kind = channel.slot(seq).and_then(|slot| channel.event_type(slot.kind));
        let known = retained.get(&seq).map(|_| &expected.types[seq as usize - 1]);
        assert_eq!(kind.map(|kind| &**kind), known.filter(|kind| **kind != EventType::default()));
    }
}

fn compare_subjects(channel: &Channel, expected: &ChannelModel) {
    let subjects = &expected.subjects;
    let latest = channel.slots.subjects.entries().map(|entry| (entry.seq, entry.subject));
    assert_eq!(latest.collect::<BTreeMap<_, _>>(), subjects.latest);
    let earlier = channel
        .slots
        .subjects
        .order
        .records()
        .filter_map(|(seq, record)| Some((seq, record.subject()?)));
    assert_eq!(earlier.collect::<BTreeMap<_, _>>(), subjects.earlier);
    for seq in expected.retained().into_keys() {
        assert_eq!(channel.is_last_of_subject(seq), subjects.kept.contains(&seq), "event {seq}");
        assert_eq!(channel.is_cancelled(seq), subjects.cancelled.contains(&seq), "event {seq}");
    }
}

fn compare_proxies(machine: &Machine, model: &Model) {
    for (id, expected) in &model.proxies {
        let proxy = machine.proxy(*id).unwrap();
        let channel = &model.channels[&expected.channel];
        let next = channel.next_seq();
        let (admin, rests) = &channel.admins[&(Side::Consumer, expected.admin.clone())];
        let defaults = super::model::old_defaults();
        let mut service = ProxyQos::with_defaults(&expected.qos, admin, &channel.qos, &defaults);
        let levels = [&expected.qos, admin, &channel.qos];
        if QosKey::ORDER_POLICY.resolve(&levels) == 0 {
            service.order = Order::Fifo;
        }
        if service.backoff == RedeliveryDelays::NONE {
            service.backoff = RedeliveryDelays::UNSET;
        }
        assert_eq!(*proxy.service(), service);
        assert_eq!(proxy.is_delivery_suspended(), *rests || expected.suspended);
        compare_filters(machine, proxy, expected);
        assert_eq!(proxy.revision(), expected.revision());
        assert_eq!((proxy.holder(), proxy.fencing()), (expected.holder, expected.fencing));
        assert_eq!(proxy.last_active(), expected.last_active);
        assert_eq!(proxy.rate_used, expected.rate_used);
        assert_eq!(machine.offered(proxy), next - expected.start);
        assert_eq!(proxy.counts().total(), expected.outcomes.len() as u64);
        for outcome in crate::types::Outcome::ALL {
            let count = expected.outcomes.values().filter(|o| **o == outcome).count();
            assert_eq!(proxy.counts().get(outcome), count as u64, "{outcome}");
        }
        let unsettled = |from: u64| {
            (from..next).find(|s| *s >= expected.start && !expected.outcomes.contains_key(s))
        };
        assert_eq!(
            machine.pending(proxy),
            (0..next).filter(|s| unsettled(*s) == Some(*s)).count() as u64
        );
        for seq in 0..next + 2 {
            assert_eq!(machine.next_unsettled(*id, seq), unsettled(seq), "from {seq}");
            assert_eq!(machine.is_pending(*id, seq), unsettled(seq) == Some(seq));
            let attempts = expected.attempts.get(&seq).copied().unwrap_or(0);
            assert_eq!(proxy.attempts(seq), attempts);
            let is_obsolete = expected.obsolete.contains(&seq) && expected.waits_for(seq);
            assert_eq!(proxy.obsolete.contains(seq), is_obsolete, "event {seq} of proxy {id}");
            let delay = expected.delays.get(&seq).filter(|_| !expected.outcomes.contains_key(&seq));
            assert_eq!(proxy.delay(seq), delay.copied());
            let changes = expected
                .jobs
                .iter()
                .rev()
                .filter(|(pending, _)| pending.contains(&seq) && expected.waits_for(seq));
            let attempt = changes.clone().find_map(|(_, jobs)| jobs.attempts.get(seq));
            assert_eq!(proxy.jobs.attempts.get(seq), attempt);
            let failures = changes.clone().find_map(|(_, jobs)| jobs.failures.get(seq));
            assert_eq!(proxy.jobs.failures.get(seq), failures);
        }
        let totals = expected.jobs.iter().rev().find_map(|(_, jobs)| jobs.totals.clone());
        assert_eq!(proxy.jobs.totals, totals);
    }
}

fn compare_filters(machine: &Machine, proxy: &Proxy, expected: &ProxyModel) {
    let filter = &expected.filter;
    let (interest, on_error) = filter.selection.clone().unwrap();
    assert_eq!(proxy.has_patterns(), interest.own.has_patterns() || interest.admin.has_patterns());
    assert_eq!((machine.interest(proxy), proxy.on_filter_error()), (interest, on_error));
    let found =
        proxy.content_filter().map(|filter| (filter.revision, filter.watermark, filter.on_error));
    assert_eq!(found, filter.is_set().then_some((filter.revision, filter.watermark, on_error)));
    assert_eq!(proxy.filter_errors(), &filter.errors);
    assert_eq!(proxy.first_id(), expected.former_ids.first().copied().unwrap_or(proxy.id()));
    for seq in 0..expected.start + machine.offered(proxy) + 2 {
        let outcome = expected.outcomes.get(&seq).copied();
        assert_is_true(machine.recorded_outcome(proxy, seq), outcome, seq >= filter.since);
    }
}

pub fn form(entry: &Entry, model: &Model, minutes: u64) -> Batch {
    let tenure = if entry.late { Tenure(model.tenure.0 + 1) } else { model.tenure };
    let commands = entry.ops.iter().map(|op| op.command(model)).collect();
    batch(tenure, Timestamp::default().plus_millis(minutes * 60_000), commands)
}

fn run(entries: &[Entry]) -> Machine {
    let (mut machine, mut model) = (Machine::new(), Model::new());
    let mut minutes = 0;
    for (index, entry) in (1..).zip(entries) {
        minutes += u64::from(entry.minutes);
        let batch = form(entry, &model, minutes);
        assert_eq!(Batch::decode(batch.encode()).as_ref(), Ok(&batch));
        let before = machine.hash();
        let mut twin = if entry.restart {
            Machine::decode(&machine.encode()).unwrap()
        } else {
            machine.clone()
        };
        let replies: Vec<Reply> =
            machine.apply_batch(index, &batch).into_iter().map(plain).collect();
        let expected: Vec<Reply> = model.apply(index, &batch).into_iter().map(plain).collect();
        assert_eq!(replies, expected, "{batch:?}");
        compare(&machine, &model);
        assert_eq!(twin.hash(), before, "a clone changed with its origin");
        twin.apply_batch(index, &batch);
        assert_eq!(twin.hash(), machine.hash());
        assert_eq!(twin.touched(), machine.touched());
        if entry.restart {
            assert_eq!(twin.check_ledger(), Ok(()));
            machine = twin;
        }
    }
    machine
}

/// Gives up every `nth` live event, counted from `start`.
fn give_up(machine: &mut Machine, start: usize, nth: usize) {
    let lost: BTreeSet<_> = live_keys(machine).into_iter().skip(start).step_by(nth).collect();
    let settled = |machine: &Machine, outcome| -> u64 {
        machine.proxies.values().map(|proxy| proxy.counts().get(outcome)).sum()
    };
    let before = Outcome::ALL.map(|outcome| settled(machine, outcome));
    let losses = machine.give_up(&lost);
    let after = Outcome::ALL.map(|outcome| settled(machine, outcome));
    assert_eq!(machine.check_ledger(), Ok(()));
    assert_eq!(machine.hash(), machine.recompute_hash());
    assert_eq!(Machine::decode(&machine.encode()).unwrap().hash(), machine.hash());
    assert!(live_keys(machine).is_disjoint(&lost));
    let waited: u64 = losses.iter().flat_map(|loss| &loss.waited).map(|(_, count)| count).sum();
    for (outcome, (before, after)) in Outcome::ALL.into_iter().zip(before.into_iter().zip(after)) {
        let expected = if outcome == Outcome::Discarded { waited } else { 0 };
        assert_eq!(after - before, expected, "{outcome:?}");
    }
    assert_eq!(losses.is_empty(), lost.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, max_shrink_iters: 2000, ..Default::default() })]

    #[test]
    fn behaves_like_the_naive_model(entries in prop::collection::vec(entry(), 1..80)) {
        run(&entries);
    }

    #[test]
    fn jobs_behave_like_the_naive_model(entries in job_entries(), nth in 1usize..7) {
        give_up(&mut run(&entries), 0, nth);
    }

    #[test]
    fn released_commands_leave_a_snapshot_of_a_released_version(
        entries in prop::collection::vec(entry_of(released_op()), 1..30),
    ) {
        let machine = run(&entries);
        prop_assert!(machine.encode()[4] <= 9);
        prop_assert!(
            machine.all_proxies().all(|proxy| proxy.filter.is_empty() && proxy.first_id.is_none())
        );
    }

    #[test]
    fn the_sums_of_a_quota_follow_every_command(
        history in history(), max in 0..5000u64,
    ) {
        run_without_model(&history, Some(max));
    }

    #[test]
    fn renumbered_proxies_keep_their_state(history in history()) {
        let state = |machine: &Machine| {
            let of = |proxy: &Proxy| {
                let seeks = proxy.id().0 - proxy.first_id().0;
                (proxy.content_filter(), proxy.filter_errors().clone(), *proxy.counts(), seeks)
            };
            machine.all_proxies().map(of).collect::<Vec<_>>()
        };
        let mut machine = run_without_model(&history, None);
        let before = state(&machine);
        machine.renumber_proxies(ClusterId(7));
        prop_assert_eq!(state(&Machine::decode(&machine.encode()).unwrap()), before);
    }

    #[test]
    fn events_given_up_leave_the_ledgers_whole(
        history in history(), start in 0usize..20, nth in 1usize..7,
    ) {
        give_up(&mut run_without_model(&history, None), start, nth);
    }
}
