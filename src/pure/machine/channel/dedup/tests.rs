use std::collections::VecDeque;

use super::*;

const CHANNEL: ChannelId = ChannelId(2);
const WINDOW_MS: u64 = 1000;

fn key(number: u64) -> DedupKey {
    DedupKey::of("", &number.to_string())
}

fn at_most(keys_max: usize) -> Retention {
    Retention { window_ms: WINDOW_MS, keys_max, unswept: limits::DEDUP_KEYS_MAX }
}

/// Keys 1 to `count`, each at the sequence of its number.
fn filled(count: usize) -> Dedup {
    let mut dedup = Dedup::default();
    for seq in 1..=count as u64 {
        dedup.insert(CHANNEL, (key(seq), None), seq, (at_most(count), Timestamp(0)));
    }
    dedup
}

fn reloaded(dedup: &Dedup) -> Dedup {
    let mut loaded: Dedup = postcard::from_bytes(&postcard::to_stdvec(dedup).unwrap()).unwrap();
    loaded.contents = postcard::from_bytes(&postcard::to_stdvec(&dedup.contents).unwrap()).unwrap();
    if dedup.has_unusual_takers() {
        loaded.takers = postcard::from_bytes(&postcard::to_stdvec(&dedup.takers).unwrap()).unwrap();
    }
    assert!(loaded.is_sound(u64::MAX));
    loaded.resum(CHANNEL);
    assert_eq!(loaded.hash(), dedup.hash());
    loaded
}

/// The list is the state of protocol version 12, which has no clones to care for.
#[test]
fn it_answers_and_is_stored_as_a_plain_list_whatever_clones_exist() {
    for seed in 0..50 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut dedup, mut list) = (Dedup::default(), VecDeque::<Seen>::new());
        let (retention, mut now) = (at_most(rng.usize(1..60)), Timestamp(0));
        let (mut clone, mut early) = (None, 0);
        for seq in 1..1000 {
            now = now.plus_millis(if rng.u8(..100) == 0 { 700 } else { rng.u64(..10) });
            let key = key(rng.u64(..100));
            let first = list.iter().find(|seen| seen.key == key && retention.covers(seen, now));
            assert_eq!(
                dedup.find(key, WINDOW_MS, now),
                first.map(|seen| (seen.seq, None)),
                "seed {seed}"
            );
            if first.is_none() {
                list.retain(|seen| retention.covers(seen, now));
                list.push_back(Seen { key, seq, accepted: now });
                early += list.drain(..list.len().saturating_sub(retention.keys_max)).count();
                dedup.insert(CHANNEL, (key, None), seq, (retention, now));
            }
            if rng.u8(..20) == 0 {
                let next = rng.bool().then(|| (dedup.clone(), list.clone()));
                if let Some((dedup, list)) = std::mem::replace(&mut clone, next) {
                    assert_eq!(postcard::to_stdvec(&dedup), postcard::to_stdvec(&list));
                    let found = |seen: &Seen| dedup.find(seen.key, WINDOW_MS, seen.accepted);
                    assert!(
                        list.iter().all(|seen| found(seen) == Some((seen.seq, None))),
                        "seed {seed}"
                    );
                }
            }
        }
        assert_eq!(dedup.usage().forgotten_early, early as u64, "seed {seed}");
        assert_eq!(reloaded(&dedup).usage().keys, list.len() as u64);
    }
}

#[test]
fn many_keys_are_forgotten_in_small_steps() {
    const COUNT: usize = 60_000;
    let expired = (at_most(COUNT), Timestamp(0).plus_millis(WINDOW_MS));
    for ((retention, now), left, early) in
        [((at_most(100), Timestamp(0)), 100, COUNT + 1 - 100), (expired, 1, 0)]
    {
        let mut dedup = filled(COUNT);
        dedup.insert(CHANNEL, (key(0), None), COUNT as u64 + 1, (retention, now));
        assert_eq!(dedup.seen.len(), COUNT + 1 - FORGOTTEN_PER_KEY);
        dedup.sweep(CHANNEL, retention, now);
        assert_eq!(dedup.seen.len(), COUNT + 1 - FORGOTTEN_PER_KEY - FORGOTTEN_PER_SWEEP);
        dedup.sweep(CHANNEL, retention, now);
        assert!(!dedup.needs_sweep(retention, now));
        assert_eq!((dedup.seen.len(), dedup.forgotten_early), (left, early as u64));
        assert_eq!(reloaded(&dedup).find(key(0), WINDOW_MS, now), Some((COUNT as u64 + 1, None)));
    }
}

#[test]
fn the_default_number_of_keys_is_never_swept() {
    let mut dedup = filled(limits::DEDUP_KEYS_MAX);
    let before = dedup.hash();
    dedup.sweep(CHANNEL, at_most(limits::DEDUP_KEYS_MAX), Timestamp(0).plus_millis(WINDOW_MS));
    assert_eq!(dedup.hash(), before);
}

#[test]
fn the_span_is_from_the_oldest_key_to_the_newest() {
    let mut dedup = filled(1);
    dedup.insert(CHANNEL, (key(2), None), 2, (at_most(2), Timestamp(0).plus_millis(30)));
    assert_eq!(dedup.usage(), DedupUsage { keys: 2, span_ms: 30, forgotten_early: 0 });
}

#[test]
fn the_most_keys_are_stored_and_loaded() {
    let loaded = reloaded(&filled(limits::DEDUP_KEYS_CEILING));
    for seq in [1, 500_000, limits::DEDUP_KEYS_CEILING as u64] {
        assert_eq!(loaded.find(key(seq), WINDOW_MS, Timestamp(0)), Some((seq, None)));
    }
}

#[test]
fn contents_and_freed_keys_agree_with_a_plain_list_across_reloads() {
    for seed in 0..50 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut dedup, retention, now) = (Dedup::default(), at_most(40), Timestamp(1));
        // Each key with its event and its content. A freed one has no key.
        let mut list = VecDeque::<(Option<DedupKey>, Seq, Option<ContentHash>)>::new();
        let first_compared = rng.u64(1..80);
        for seq in 1..500 {
            let key = key(rng.u64(..60));
            let known = list.iter().find(|entry| entry.0 == Some(key));
            let known = known.map(|(_, seq, content)| (*seq, *content));
            assert_eq!(dedup.find(key, WINDOW_MS, now), known, "seed {seed}");
            if known.is_none() {
                let content = (seq >= first_compared).then(|| ContentHash([rng.u8(..); 4]));
                let details = content.map(|content| (content, Takers::new(rng.usize(..3))));
                dedup.insert(CHANNEL, (key, details), seq, (retention, now));
                while list.len() >= 40 || list.front().is_some_and(|entry| entry.0.is_none()) {
                    list.pop_front();
                }
                list.push_back((Some(key), seq, content));
            }
            if rng.u8(..10) == 0 {
                let first = seq.saturating_sub(rng.u64(..90));
                let freed = first..=first + rng.u64(..5);
                dedup.free(CHANNEL, SeqRange { first, last: *freed.end() });
                for entry in list.iter_mut().filter(|entry| freed.contains(&entry.1)) {
                    entry.0 = None;
                }
            }
            // Events that no proxy selects keep their keys.
            let last = rng.u64(..=seq);
            let change = if rng.bool() { TakerChange::Joins } else { TakerChange::Declines };
            dedup.change_takers(CHANNEL, SeqRange { first: last / 2, last }, change);
            if rng.u8(..20) == 0 {
                dedup = reloaded(&dedup);
            }
        }
    }
}
