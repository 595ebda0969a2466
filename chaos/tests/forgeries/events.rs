//! Forgeries of what suppliers and consumers saw.

use aqueduct_chaos::history::What::*;
use aqueduct_chaos::history::{
    Definition, DropReason, Once, Outcome, PUNCTUAL, Phase, Record, Verdict, What,
};

use crate::Forgery;
use crate::history::{History, SECOND, last};

/// The only consumer whose records are kept of `leader-kills`.
const WORKER: &str = "worker";

pub const FORGERIES: &[Forgery] = &[
    Forgery {
        invariant: "acknowledged-kept",
        run: "leader-kills",
        says: "never got 1 acknowledged",
        forge: |run| run.remove(|record| seq_for(WORKER, &record.what) == Some(1)),
    },
    Forgery {
        invariant: "drops-explained",
        run: "leader-kills",
        says: "skipped 1 events",
        forge: |run| {
            let ledger = run.ledger(WORKER)?;
            ledger.acked -= 1;
            ledger.skipped += 1;
            Some(())
        },
    },
    Forgery {
        invariant: "ledger-exact",
        run: "leader-kills",
        says: "its ledger adds up to",
        forge: |run| run.ledger(WORKER).map(|ledger| ledger.acked -= 1),
    },
    Forgery {
        invariant: "status-linearizable",
        run: "leader-kills",
        says: "linearizable status",
        forge: |run| {
            let ledger = run.ledger(WORKER)?;
            ledger.acked -= 1;
            ledger.pending += 1;
            Some(())
        },
    },
    Forgery {
        invariant: "nothing-invented",
        run: "leader-kills",
        says: "with other bytes",
        forge: |run| last!(run, Delivered { digest, .. } => *digest = !*digest),
    },
    Forgery {
        invariant: "one-sequence",
        run: "leader-kills",
        says: ", and seq",
        forge: |run| last!(run, Delivered { seq, .. } => *seq += 1),
    },
    Forgery {
        invariant: "lane-once",
        run: "leader-kills",
        says: ", and seq",
        forge: |run| last!(run, Published { outcome: Outcome::Ok(place), .. } => place.seq += 1),
    },
    Forgery {
        invariant: "explicit-outcome",
        run: "leader-kills",
        says: "1 publishes never came to an end",
        forge: |run| {
            let answer = last!(run, answer @ Published { .. } => answer.clone())?;
            run.remove(|record| record.what == answer)
        },
    },
    Forgery {
        invariant: "ack-stays-settled",
        run: "leader-kills",
        says: "after it was confirmed as settled",
        forge: repeat_after_the_ack,
    },
    Forgery {
        invariant: "duplicates-justified",
        run: "lone-supplier",
        says: "(repeat 1;",
        forge: deliver_everything_four_times,
    },
    Forgery {
        invariant: "duplicates-justified",
        run: "leader-kills",
        says: "(repeat 1;",
        forge: deliver_everything_four_times,
    },
    Forgery {
        invariant: "duplicates-justified",
        run: "lone-supplier",
        says: "(repeat 1;",
        forge: |run| {
            run.insert(repeat(&run.next(0, |what| seq_for(PUNCTUAL, what).is_some())?));
            Some(())
        },
    },
    Forgery {
        invariant: "duplicates-justified",
        run: "leader-kills",
        says: "(repeat 1;",
        forge: repeat_between_two_kills,
    },
    Forgery {
        invariant: "duplicates-justified",
        run: "leader-kills",
        says: "(repeat 3;",
        forge: repeat_an_event_from_a_backlog,
    },
    Forgery {
        invariant: "duplicates-justified",
        run: "lone-supplier",
        says: "neither is marked",
        forge: |run| {
            run.insert(run.next(0, |what| matches!(what, Delivered { marked: false, .. }))?);
            Some(())
        },
    },
    Forgery {
        invariant: "order-at-dequeue",
        run: "leader-kills",
        says: "goes before it by fifo",
        forge: swap_two_deliveries,
    },
    Forgery {
        invariant: "not-stuck",
        run: "leader-kills",
        says: "worker got nothing",
        forge: stop_the_worker,
    },
    Forgery {
        invariant: "not-stuck",
        run: "leader-kills",
        says: "worker got nothing",
        forge: stop_the_worker_while_a_client_comes_and_goes,
    },
    Forgery {
        invariant: "not-stuck",
        run: "leader-kills",
        says: "worker got nothing",
        forge: stop_the_worker_behind_an_overdue_event,
    },
    Forgery {
        invariant: "no-client-starves",
        run: "leader-kills",
        says: "worker/1 got nothing",
        forge: starve_one_client,
    },
    Forgery {
        invariant: "stamps-true",
        run: "lone-supplier",
        says: "before it was sent",
        forge: |run| last!(run, Delivered { accepted_us, .. } => *accepted_us -= 3 * SECOND / 2),
    },
    Forgery {
        invariant: "due-on-time",
        run: "lone-supplier",
        says: "ms early",
        forge: |run| last!(run, Publish { asks, .. } => asks.start_ms += 1_500),
    },
    Forgery {
        invariant: "due-on-time",
        run: "lone-supplier",
        says: "after it was due",
        forge: |run| last!(run, Publish { asks, .. } => asks.start_ms -= 1_100),
    },
    Forgery {
        invariant: "within-its-time",
        run: "lone-supplier",
        says: "after its end",
        forge: |run| last!(run, Publish { asks, .. } => asks.stop_ms = asks.start_ms - 11_000),
    },
    Forgery {
        invariant: "within-its-time",
        run: "leader-kills",
        says: "before its start",
        forge: deliver_before_the_start,
    },
    Forgery {
        invariant: "lease-kept",
        run: "sim-qos",
        says: "has held since",
        forge: start_a_job_twice,
    },
    Forgery {
        invariant: "key-rate-kept",
        run: "sim-rates",
        says: "apart",
        forge: deliver_two_jobs_of_a_key_at_once,
    },
    Forgery {
        invariant: "key-rate-kept",
        run: "sim-rates",
        says: "held back",
        forge: answer_all_pulls_with_nothing,
    },
    Forgery {
        invariant: "key-rules-kept",
        run: "sim-keys",
        says: "is done",
        forge: skip_the_end_of_an_ordered_job,
    },
    Forgery {
        invariant: "one-holder",
        run: "sim-keys",
        says: "under token",
        forge: deliver_to_a_standby,
    },
    Forgery {
        invariant: "suspended-silent",
        run: "sim-qos",
        says: "which was suspended",
        forge: deliver_without_a_resume,
    },
    Forgery {
        invariant: "judged-rightly",
        run: "sim-qos",
        says: "expired before its end",
        forge: expire_a_second_early,
    },
    Forgery {
        invariant: "filter-exact",
        run: "sim-qos",
        says: "which does not pass",
        forge: deliver_an_excluded_event,
    },
    Forgery {
        invariant: "filter-exact",
        run: "sim-qos",
        says: "as no filter in force allows",
        forge: exclude_a_matching_event,
    },
    Forgery {
        invariant: "quota-kept",
        run: "sim-quota",
        says: "pending under a quota",
        forge: |run| last!(run, Quota { max_bytes: Some(max), .. } => *max /= 2),
    },
    Forgery {
        invariant: "quota-kept",
        run: "sim-qos",
        says: "at a quota of",
        forge: |run| last!(run, Quota { max_events_per_s: Some(max), .. } => *max /= 2),
    },
    Forgery {
        invariant: "pipeline-once",
        run: "sim-once",
        says: "has a second result",
        forge: |run| {
            run.insert(run.next(0, |what| matches!(what, What::Once(Once::Output { .. })))?);
            Some(())
        },
    },
    Forgery {
        invariant: "pipeline-once",
        run: "sim-once",
        says: "input 1 has no result",
        forge: |run| run.remove(|record| record.what == What::Once(Once::Output { input: 1 })),
    },
    Forgery {
        invariant: "schedule-once",
        run: "sim-once",
        says: "is fired after",
        forge: |run| {
            run.insert(run.next(0, |what| matches!(what, What::Once(Once::Fired { .. })))?);
            Some(())
        },
    },
    Forgery {
        invariant: "misses-explained",
        run: "sim-once",
        says: "although the cluster worked",
        forge: miss_a_second,
    },
    Forgery {
        invariant: "subject-linearizable",
        run: "sim-once",
        says: "had event",
        forge: |run| last!(run, What::Once(Once::Found { last: last @ Some(_) }) => *last = None),
    },
];

/// The sequence, if this is a delivery to the named consumer.
fn seq_for(name: &str, what: &What) -> Option<u64> {
    match what {
        Delivered { consumer, seq, .. } if consumer == name => Some(*seq),
        _ => None,
    }
}

/// The next delivery of the same event, properly marked.
fn repeat(record: &Record) -> Record {
    let mut repeat = record.clone();
    if let Delivered { delivery, marked, .. } = &mut repeat.what {
        *delivery += 1;
        *marked = true;
    }
    repeat
}

/// The worker's first delivery of the first event that was published from this time on.
fn delivery_of_next_publish(run: &History, from: u64) -> Option<Record> {
    let is_new = |record: &&Record| record.at >= from && record.by == "supplier-1";
    let id = run.records.iter().filter(is_new).find_map(|record| match record.what {
        Publish { event, .. } => Some(event),
        _ => None,
    })?;
    let has_id = |what: &What| matches!(what, Delivered { event, .. } if *event == Some(id));
    run.next(from, |what| has_id(what) && seq_for(WORKER, what).is_some())
}

fn swap_two_deliveries(run: &mut History) -> Option<()> {
    let is_first = |record: &Record| matches!(record.what, Delivered { marked: false, .. });
    let is_batch = |pair: &[Record]| pair.iter().all(is_first) && pair[0].by == pair[1].by;
    let index = run.records.windows(2).position(is_batch)?;
    run.records[index].at = run.records[index + 1].at;
    run.records.swap(index, index + 1);
    Some(())
}

fn deliver_everything_four_times(run: &mut History) -> Option<()> {
    for record in std::mem::take(&mut run.records) {
        let is_delivery = matches!(record.what, Delivered { .. });
        let copies = std::iter::successors(Some(record), |before| Some(repeat(before)));
        run.records.extend(copies.take(if is_delivery { 4 } else { 1 }));
    }
    Some(())
}

fn repeat_between_two_kills(run: &mut History) -> Option<()> {
    let second_kill = *run.faults().get(1)?;
    run.insert(repeat(&delivery_of_next_publish(run, second_kill - SECOND / 3)?));
    Some(())
}

/// The first delivery to a client of the worker that has read three times its credit on one connection. Until
/// then, an event may have waited unread at the client while its leases ended.
fn delivery_on_an_old_connection(run: &History) -> Option<Record> {
    let subscribed = run.next(0, |what| matches!(what, Subscribed { .. }))?;
    let Subscribed { credit, .. } = subscribed.what else { return None };
    let mut reads = std::collections::BTreeMap::new();
    let found = run.records.iter().find(|record| {
        let count = reads.entry(&record.by).or_insert(0);
        match &record.what {
            Reconnected { .. } | Detached { .. } => *count = 0,
            what => *count += u32::from(seq_for(WORKER, what).is_some()),
        }
        *count > 3 * credit
    });
    found.cloned()
}

/// An event that was published ten seconds before its delivery arrives four times.
fn repeat_an_event_from_a_backlog(run: &mut History) -> Option<()> {
    let delivery = delivery_on_an_old_connection(run)?;
    let Delivered { event: Some(id), .. } = delivery.what else { return None };
    let publish = run.next(0, |what| matches!(what, Publish { event, .. } if *event == id))?;
    run.remove(|record| *record == publish)?;
    run.insert(Record { at: publish.at.checked_sub(10 * SECOND)?, ..publish });
    let repeats = std::iter::successors(Some(repeat(&delivery)), |before| Some(repeat(before)));
    repeats.take(3).for_each(|again| run.insert(again));
    Some(())
}

fn repeat_after_the_ack(run: &mut History) -> Option<()> {
    let ack = run.next(0, |what| matches!(what, Settled { verdict: Verdict::Ack, .. }))?;
    let Settled { seqs, .. } = ack.what else { return None };
    let settled = run.next(0, |what| seq_for(WORKER, what) == Some(seqs[0]))?;
    let later = delivery_of_next_publish(run, ack.at + SECOND / 100)?;
    run.insert(Record { what: repeat(&settled).what, ..later });
    Some(())
}

/// For four seconds after the healing, the worker gets nothing while an event waits for it.
fn stop_the_worker(run: &mut History) -> Option<()> {
    let healed = run.began(Phase::Heal)?;
    let time = healed..healed + 4 * SECOND;
    for record in run.records.iter_mut().filter(|record| time.contains(&record.at)) {
        let Status { outcome: Outcome::Ok(view), .. } = &mut record.what else { continue };
        let mut proxies = view.channels.iter_mut().flat_map(|channel| &mut channel.proxies);
        let ledger = proxies.find(|proxy| proxy.name == WORKER)?;
        ledger.acked -= 1;
        ledger.pending += 1;
    }
    run.delay(time, |record| record.by.starts_with(WORKER))
}

fn stop_the_worker_while_a_client_comes_and_goes(run: &mut History) -> Option<()> {
    stop_the_worker(run)?;
    let at = run.began(Phase::Heal)? + 2 * SECOND;
    let attached = Attached { consumer: WORKER.into() };
    for what in [attached, Detached { consumer: WORKER.into(), why: "it vanished".into() }] {
        run.insert(Record { at, by: "another".into(), what });
    }
    Some(())
}

/// The waiting event had a start time, which has passed, and no delivery shows the cluster's time.
fn stop_the_worker_behind_an_overdue_event(run: &mut History) -> Option<()> {
    stop_the_worker(run)?;
    let start_ms = last!(run, Date { unix_us } => *unix_us / 1000)?;
    let Publish { event: id, .. } = run.next(0, |what| matches!(what, Publish { .. }))?.what else {
        return None;
    };
    last!(run, Publish { event, asks, .. } if *event == id => asks.start_ms = start_ms)?;
    for record in &mut run.records {
        if let Delivered { accepted_us, .. } = &mut record.what {
            *accepted_us = 0;
        }
    }
    Some(())
}

fn starve_one_client(run: &mut History) -> Option<()> {
    let healed = run.began(Phase::Heal)?;
    let mut later =
        run.records.iter().filter(|record| record.at > healed && record.by == "worker/1");
    let idle = later.find(|record| matches!(record.what, Settled { .. }))?.at + 1;
    run.delay(idle..idle + 7 * SECOND / 2, |record| record.by == "worker/1")
}

/// Gives an event a start time that is half a second after its acceptance.
fn deliver_before_the_start(run: &mut History) -> Option<()> {
    let delivery = delivery_of_next_publish(run, run.began(Phase::Heal)?)?;
    let Delivered { event: Some(id), accepted_us, .. } = delivery.what else { return None };
    let start_ms = accepted_us / 1000 + 500;
    last!(run, Publish { event, asks, .. } if *event == id => asks.start_ms = start_ms)
}

fn start_a_job_twice(run: &mut History) -> Option<()> {
    let mut job = run.next(0, |what| matches!(what, Leased { .. }))?;
    let Leased { delivery, .. } = &mut job.what else { return None };
    *delivery += 1;
    run.insert(Record { by: "another".into(), ..job });
    Some(())
}

fn deliver_two_jobs_of_a_key_at_once(run: &mut History) -> Option<()> {
    last!(run, RatedPull { jobs, took_us, interval_us, .. } if !jobs.is_empty() && *took_us < *interval_us / 2 => {
        jobs.push((jobs[0].0.clone(), jobs[0].1 + 1));
    })
}

fn answer_all_pulls_with_nothing(run: &mut History) -> Option<()> {
    for record in &mut run.records {
        if let RatedPull { jobs, took_us, interval_us, .. } = &mut record.what {
            jobs.clear();
            *took_us = 2 * *interval_us;
        }
    }
    Some(())
}

fn skip_the_end_of_an_ordered_job(run: &mut History) -> Option<()> {
    let taken = run.next(
        0,
        |what| matches!(what, KeysTaken { is_ordered: true, jobs, .. } if !jobs.is_empty()),
    )?;
    let KeysTaken { consumer, jobs, .. } = taken.what else { return None };
    let end = KeyJobEnded { consumer, seq: jobs[0].1, is_done: true };
    run.remove(|record| record.what == end)
}

fn deliver_to_a_standby(run: &mut History) -> Option<()> {
    let held = run.next(0, |what| matches!(what, Delivered { fencing: 1.., .. }))?;
    run.insert(Record { by: "standby".into(), ..repeat(&held) });
    Some(())
}

fn deliver_without_a_resume(run: &mut History) -> Option<()> {
    let resume =
        run.next(0, |what| matches!(what, Redefine { to: Definition::Suspended(false), .. }))?;
    run.remove(|record| *record == resume)
}

fn expire_a_second_early(run: &mut History) -> Option<()> {
    last!(run, Judged { judgement: DropReason::Expired, stamp_us, .. } => *stamp_us -= SECOND)
}

fn deliver_an_excluded_event(run: &mut History) -> Option<()> {
    let name = last!(run, Excluded { consumer, .. } => consumer.clone())?;
    let excluded = last!(run, Excluded { seqs, .. } => seqs[0])?;
    let id = last!(run, Stored { event, seq, .. } if *seq == excluded => *event)?;
    let mut what = last!(run, what if seq_for(&name, what).is_some() => what.clone())?;
    let Delivered { event, seq, tenure, .. } = &mut what else { return None };
    *event = id;
    *seq = excluded;
    *tenure = last!(run, Node { view, .. } if view.tenure.is_some() => view.tenure)??;
    run.insert(Record { at: run.began(Phase::End)?, by: format!("{name}/1"), what });
    Some(())
}

/// The leader's last exclusion also names an event that the consumer acknowledged in the real run.
fn exclude_a_matching_event(run: &mut History) -> Option<()> {
    let name = last!(run, Excluded { consumer, .. } => consumer.clone())?;
    let seq = last!(run, Settle { consumer, seqs, .. } if *consumer == name => seqs.pop())??;
    last!(run, Excluded { seqs, .. } => seqs.push(seq))?;
    run.remove(|record| seq_for(&name, &record.what) == Some(seq))
}

/// The schedule does not fire in its eighth second.
fn miss_a_second(run: &mut History) -> Option<()> {
    let is_fired = |record: &&Record| matches!(record.what, What::Once(Once::Fired { .. }));
    let missed = run.records.iter().filter(is_fired).nth(7)?.clone();
    run.remove(|record| *record == missed)
}
