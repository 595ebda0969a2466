//! Compares forecasts with what the real machine and dispatcher lose. States and changes come from the table
//! of properties, so a new property that can lose events fails here until the forecast knows of it.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::{Leader, only};
use crate::dispatch::Dispatcher;
use crate::machine::tests::filters::World;
use crate::machine::tests::subjects::{CHANNEL, add_proxy, channel, event, publish};
use crate::machine::{
    Batch, Command, FilterResults, Proxy, Redefinition, Reply, Settle, SettlePart, Target, Trial,
};
use crate::types::{
    Domain, ExpectedLoss, Level, LossKind, Name, OnFilterError, Outcome, ProxyId, Qos, QosKey,
    QuotaSpec, Seq, SeqRanges, Side, Start, Subscription, Tenure,
};

const SEEDS: u64 = 1500;
const EVENTS: u64 = 12;
/// Around the counts, the bytes and the ages of the events.
const NUMBERS: [i64; 9] = [0, 1, 2, 5, 11, 120, 300, 2000, 1 << 30];
const FILTERS: [&str; 2] = ["even", "fails"];

/// The sequences that a channel has, of each kind.
struct Holdings {
    pending: [BTreeSet<Seq>; 2],
    history: BTreeSet<Seq>,
    last_values: BTreeSet<Seq>,
}

const PROXIES: [&str; 2] = ["p", "other"];

impl Leader {
    fn twin(&self) -> Leader {
        let world = World { machine: self.world.machine.clone() };
        Leader { world, dispatcher: Dispatcher::new(Tenure(0)), now: self.now }
    }

    fn proxy(&self, name: &str) -> Option<&Proxy> {
        self.world.machine.proxy(channel(&self.world).proxy(&name.parse().unwrap())?)
    }

    fn unsettled(&self, id: ProxyId) -> BTreeSet<Seq> {
        (1..=EVENTS).filter(|seq| self.world.machine.is_pending(id, *seq)).collect()
    }

    /// Lets the time pass, and does all that a leader does by itself.
    fn work_after(&mut self, ms: u64) {
        self.now = self.now.plus_millis(ms);
        let proxies = self.world.machine.all_proxies().map(Proxy::id).collect();
        let commands = vec![
            Command::TrimHistory { channels: vec![CHANNEL] },
            Command::ExpireProxies { proxies },
        ];
        let machine = &mut self.world.machine;
        machine.apply_batch(
            machine.applied() + 1,
            &Batch { tenure: Tenure(0), stamp: self.now, commands },
        );
        PROXIES.iter().for_each(|name| self.evaluate_filters(name));
        self.dispatcher = Dispatcher::new(Tenure(0));
        // Settlements by policy are collected for a moment.
        for _ in 0..4 {
            self.run();
            self.now = self.now.plus_millis(300);
        }
    }

    /// The filter `even` passes even sequences, and `fails` has an error at every third.
    fn evaluate_filters(&mut self, name: &str) {
        let Some(proxy) = self.proxy(name) else { return };
        let Some(filter) = proxy.content_filter() else { return };
        let interest = self.world.machine.interest(proxy);
        let has =
            |text: &str| [interest.own.filter(), interest.admin.filter()].contains(&Some(text));
        let is_strict = proxy.on_filter_error() != OnFilterError::Deliver;
        let is_unwanted = |seq: &Seq| {
            let found = channel(&self.world);
            let kind = found.slot(*seq).and_then(|slot| found.event_type(slot.kind));
            kind.is_some_and(|kind| !interest.wants(kind.borrow()))
                || (has("even") && !seq.is_multiple_of(2))
                || (has("fails") && is_strict && seq.is_multiple_of(3))
        };
        let end = channel(&self.world).next_seq();
        let results = FilterResults {
            proxy: proxy.id(),
            revision: filter.revision,
            filtered: self.unsettled(proxy.id()).into_iter().filter(is_unwanted).collect(),
            dead_letters: Vec::new(),
            errors: SeqRanges::new(),
            latest_error: None,
            evaluated: end,
            watermark: end,
        };
        self.world.apply(Command::SettleFiltered(results)).unwrap();
    }

    fn settle(&mut self, name: &str, outcome: Outcome, sequences: impl Iterator<Item = Seq>) {
        let Some(proxy) = self.proxy(name) else { return };
        let parts =
            vec![SettlePart { outcome, sequences: sequences.collect(), reason: String::new() }];
        let settle = Settle {
            proxy: proxy.id(),
            revision: proxy.revision(),
            fencing: proxy.fencing(),
            parts,
        };
        self.world.apply(Command::Settle(settle)).unwrap();
    }

    fn holdings(&self) -> Holdings {
        let found = channel(&self.world);
        let pending =
            |name| self.proxy(name).map(|proxy| self.unsettled(proxy.id())).unwrap_or_default();
        Holdings {
            pending: PROXIES.map(pending),
            history: (found.history_start()..found.next_seq()).collect(),
            last_values: (1..=EVENTS).filter(|seq| found.is_last_of_subject(*seq)).collect(),
        }
    }

    /// The dead letters that are left of the present ones after one more, if one more can be made.
    fn letters_after_another(mut self) -> Option<u64> {
        let create = Command::CreateProxy {
            channel: CHANNEL,
            name: "late".parse().unwrap(),
            start: Start::All,
            admin: None,
            qos: Qos::default(),
            types: Subscription::default(),
        };
        let Ok(Reply::ProxyReady { proxy, .. }) = self.world.apply(create) else { return None };
        let first = self.world.machine.next_unsettled(proxy, 0)?;
        self.settle("late", Outcome::DeadLettered, first..=first);
        let letters =
            self.world.machine.channel_by_name(&channel(&self.world).name().dead_letter())?;
        Some(letters.dead_letter_count() - 1)
    }
}

fn draw_setting(rng: &mut Rng, level: Level) -> (QosKey, Option<i64>) {
    let key = rng.choice(Vec::from_iter(QosKey::at(level))).unwrap();
    let value = match key.definition().domain {
        Domain::Number { min, max, .. } => rng.choice(NUMBERS).unwrap().clamp(min, max),
        Domain::Word(words) => rng.i64(0..words.len() as i64),
        Domain::Flag => rng.i64(0..=1),
        Domain::KeyRate => key.parse_value("30/m").unwrap().unwrap(),
        Domain::Backoff => key.definition().default,
    };
    (key, (rng.u8(..5) > 0).then_some(value))
}

fn draw_change(rng: &mut Rng, leader: &Leader) -> Command {
    let proxy = leader.proxy(rng.choice(PROXIES).unwrap()).map_or(ProxyId(0), Proxy::id);
    let consumers = [
        (Level::Admin, Target::Admin(CHANNEL, Side::Consumer, Name::default_admin())),
        (Level::Proxy, Target::Proxy(proxy)),
    ];
    let (level, target) = rng.choice(consumers).unwrap();
    match rng.u8(..24) {
        0 => Command::DeleteProxy { proxy },
        1 => Command::Seek { proxy, start: Start::Seq(rng.u64(1..=EVENTS)) },
        2 => Command::SetFilter { target, filter: rng.choice(FILTERS).map(String::from) },
        3 => {
            let patterns = Vec::from_iter(only(rng.choice(["a", "b"]).unwrap()).iter().cloned());
            let (add, remove) =
                if rng.bool() { (patterns, Vec::new()) } else { (Vec::new(), patterns) };
            Command::Subscribe { target, add, remove }
        }
        4 => {
            let mut spec = QuotaSpec::new("c".parse().unwrap());
            spec.max_bytes = rng.choice(NUMBERS).map(i64::unsigned_abs);
            Command::SetQuota { name: "q".parse().unwrap(), spec }
        }
        5..12 => Command::ChangeQos { target, settings: vec![draw_setting(rng, level)] },
        _ => {
            let settings = (0..rng.u8(1..5)).map(|_| draw_setting(rng, Level::Channel)).collect();
            Command::ChangeQos { target: Target::Channel(CHANNEL), settings }
        }
    }
}

fn draw_state(rng: &mut Rng) -> Leader {
    // Some changes lose events only if `keep_last` is on or `reject_new_events` is off. The random changes
    // below would seldom set those, so each is drawn here.
    let mut leader = Leader::new(&[
        (QosKey::MAX_DEAD_LETTER_BYTES, 2000),
        (QosKey::KEEP_LAST, rng.i64(0..=1)),
        (QosKey::REJECT_NEW_EVENTS, rng.i64(0..=1)),
    ]);
    add_proxy(&mut leader.world, Subscription::default());
    for _ in 0..rng.u8(..8) {
        let change = draw_change(rng, &leader);
        let _refused = leader.world.apply(change);
    }
    let off = vec![(QosKey::LOSS_PROTECTION, None)];
    leader
        .world
        .apply(Command::ChangeQos { target: Target::Channel(CHANNEL), settings: off })
        .unwrap();
    for _ in 0..3 {
        let draw_event = |_| {
            let mut event = event(rng.choice(["s", "t", "u", "v"]).unwrap(), 0);
            event.header.kind = rng.choice(["a", "b"]).unwrap().into();
            event.timeout_ms = rng.choice([0, 0, 0, 0, 100, 20_000]).unwrap();
            event
        };
        publish(&mut leader.world, &Vec::from_iter((0..EVENTS / 3).map(draw_event)));
        leader.work_after(0);
    }
    leader.settle("p", Outcome::DeadLettered, 1..=rng.u64(1..6));
    leader.settle("other", Outcome::Acked, 1..=rng.u64(1..EVENTS));
    leader.work_after(0);
    leader
}

/// The least and the most that a forecast expects of one kind, for a proxy or else the channel.
fn expected(losses: &[ExpectedLoss], kind: LossKind, proxy: Option<&str>) -> (u64, u64) {
    let is_own = |loss: &&ExpectedLoss| {
        loss.kind == kind && loss.name.as_ref().is_none_or(|name| Some(name.as_str()) == proxy)
    };
    let events = |loss: &ExpectedLoss| loss.events.unwrap();
    let own = || losses.iter().filter(is_own);
    (own().filter(|loss| loss.exact).map(events).sum(), own().map(events).sum())
}

/// What the second has lost of the first, each with the kind and the proxy.
fn lost(kept: &Holdings, changed: &Holdings) -> Vec<(LossKind, Option<&'static str>, u64)> {
    let count = |kept: &BTreeSet<Seq>, changed| kept.difference(changed).count() as u64;
    let pending = (0..2).map(|index| {
        (
            LossKind::Pending,
            Some(PROXIES[index]),
            count(&kept.pending[index], &changed.pending[index]),
        )
    });
    let others = [
        (LossKind::History, None, count(&kept.history, &changed.history)),
        (LossKind::LastValues, None, count(&kept.last_values, &changed.last_values)),
    ];
    pending.chain(others).collect()
}

#[test]
fn a_change_loses_what_its_forecast_says() {
    let mut seen = BTreeSet::new();
    for seed in 0..SEEDS {
        let mut rng = Rng::with_seed(seed);
        let mut kept = draw_state(&mut rng);
        // Both twins and the forecast begin at one time.
        let machine = &mut kept.world.machine;
        let commands = vec![Command::TrimHistory { channels: vec![CHANNEL] }];
        machine.apply_batch(
            machine.applied() + 1,
            &Batch { tenure: Tenure(0), stamp: kept.now, commands },
        );
        let commands = Vec::from_iter((0..rng.u8(1..4)).map(|_| draw_change(&mut rng, &kept)));
        let mut trial = Trial::new(kept.world.machine.clone(), None, kept.now);
        let tried =
            commands.iter().enumerate().try_for_each(|(step, command)| trial.apply(step, command));
        let mut changed = kept.twin();
        let made = changed.world.apply(Command::Redefine(Redefinition(commands.clone())));
        assert_eq!(tried.as_ref().err().map(|refusal| refusal.code), made.err(), "seed {seed}");
        if tried.is_err() {
            continue;
        }
        let losses = trial.finish().forecast.losses;
        let context = format!("seed {seed}: {commands:?} with {losses:#?}");

        changed.world.apply(Command::TrimHistory { channels: vec![CHANNEL] }).unwrap();
        for (kind, proxy, events) in lost(&kept.holdings(), &changed.holdings()) {
            assert_eq!(events, expected(&losses, kind, proxy).0, "{kind:?} at once, {context}");
        }
        if let Some((all, left)) =
            kept.twin().letters_after_another().zip(changed.twin().letters_after_another())
        {
            let (exact, _) = expected(&losses, LossKind::DeadLetters, None);
            let extra = all.saturating_sub(left);
            // The new letter needs a place too.
            assert!(extra.abs_diff(exact) <= 1, "{extra} dead letters, {context}");
        }
        // Events that later reach the first age that somebody has chosen go by that choice.
        let is_first_age = !channel(&kept.world).has_chosen_history()
            && channel(&changed.world).admission().history.age_ms > 0
            && expected(&losses, LossKind::History, None).0 == 0;
        for ms in [0, 60_000] {
            kept.work_after(ms);
            changed.work_after(ms);
            for (kind, proxy, events) in lost(&kept.holdings(), &changed.holdings()) {
                let (_, most) = expected(&losses, kind, proxy);
                assert!(
                    events <= most || (is_first_age && kind == LossKind::History),
                    "{events} of {kind:?} at {proxy:?} after {ms} ms, {context}"
                );
            }
        }
        seen.extend(losses.iter().map(|loss| (loss.kind, loss.exact)));
    }
    let kinds = [LossKind::Pending, LossKind::History, LossKind::LastValues];
    assert!(
        kinds.iter().all(|kind| seen.contains(&(*kind, true)) && seen.contains(&(*kind, false))),
        "{seen:?}"
    );
    assert!(seen.contains(&(LossKind::DeadLetters, true)), "{seen:?}");
}

#[test]
fn an_excerpt_gives_the_forecast_of_the_whole_state() {
    let mut with_losses = 0;
    for seed in 0..SEEDS / 3 {
        let mut rng = Rng::with_seed(seed);
        let mut leader = draw_state(&mut rng);
        leader.world.apply(Command::BeginProtocol19).unwrap();
        let name = "unrelated".parse().unwrap();
        leader.world.apply(Command::CreateChannel { name, qos: Qos::default() }).unwrap();
        let (machine, command) = (&leader.world.machine, draw_change(&mut rng, &leader));
        let Some(concerned) = machine.channels_concerned(&command) else { continue };
        let [whole, excerpt] = [machine.clone(), machine.excerpt(&concerned)].map(|copy| {
            let mut trial = Trial::new(copy, None, leader.now.plus_millis(seed % 3 * 1000));
            trial.apply(0, &command).map(|()| trial.finish())
        });
        assert_eq!(format!("{excerpt:?}"), format!("{whole:?}"), "seed {seed}: {command:?}");
        with_losses += u64::from(whole.is_ok_and(|effects| !effects.forecast.losses.is_empty()));
    }
    assert!(with_losses > 0);
}

#[test]
fn setting_every_definition_to_what_it_is_forecasts_nothing() {
    for seed in 0..SEEDS / 5 {
        let leader = draw_state(&mut Rng::with_seed(seed));
        let machine = &leader.world.machine;
        let again = |target, qos: &Qos| {
            let settings = qos.entries().map(|(key, value)| (key, Some(value))).collect();
            Command::ChangeQos { target, settings }
        };
        let mut commands = vec![again(Target::Channel(CHANNEL), channel(&leader.world).qos())];
        for proxy in machine.all_proxies() {
            let filter = proxy.types().filter().map(String::from);
            commands.push(again(Target::Proxy(proxy.id()), proxy.qos()));
            commands.push(Command::SetFilter { target: Target::Proxy(proxy.id()), filter });
        }
        commands.extend(
            machine
                .quotas()
                .map(|(name, spec)| Command::SetQuota { name: name.clone(), spec: spec.clone() }),
        );
        let mut trial = Trial::new(machine.clone(), None, leader.now);
        commands.iter().enumerate().for_each(|(step, command)| trial.apply(step, command).unwrap());
        assert_eq!(trial.finish().forecast.losses, [], "seed {seed}");
    }
}

#[test]
fn a_first_history_age_loses_only_the_events_that_are_older() {
    let forecast = |chosen: &[(QosKey, i64)], after_ms: u64| {
        let mut leader = Leader::new(chosen);
        publish(&mut leader.world, &[event("s", 0), event("t", 0)]);
        leader.work_after(after_ms);
        let settings = vec![(QosKey::RETENTION, Some(3_600_000))];
        let mut trial = Trial::new(leader.world.machine.clone(), None, leader.now);
        trial.apply(0, &Command::ChangeQos { target: Target::Channel(CHANNEL), settings }).unwrap();
        expected(&trial.finish().forecast.losses, LossKind::History, None)
    };
    assert_eq!(forecast(&[], 0), (0, 0));
    assert_eq!(forecast(&[], 7_200_000), (2, 2));
    assert_eq!(forecast(&[(QosKey::RETENTION, 7_200_000)], 0), (0, 2));
    assert_eq!(forecast(&[(QosKey::HISTORY_EVENTS, 100)], 0), (0, 2));
}
