//! The stored samples of snapshot versions 10 to 13 and 28, and of log entries with the commands of
//! protocol versions 13 to 16.
//!
//! `UPDATE_GOLDENFILES=1 cargo test machine::tests::stored` writes a sample that is missing. An
//! existing one never changes, because data directories hold its format.

use std::path::Path;

use super::batch;
use super::filters::{PROXY, World};
use super::random_users::token;
use super::random_webhooks::{create, secret, url};
use crate::leases::{
    Attempt, FailedAttempts, Failure, FailureRecord, Holder, JobRecords, LeaseRecord, LeaseTable,
};
use crate::machine::{
    Batch, Command, FilterResults, HostHealth, LaneTarget, Machine, RecordedOutcome, ReplayTo,
    Reply, RightsChange, Target, WebhookUpdate,
};
use crate::types::{
    ChannelId, ConsumerIdentity, FilterError, Lease, Name, OnFilterError, Opener, Outcome, ProxyId,
    Qos, Rights, SeqRange, SeqRanges, Side, Start, Subscription, Tenure, Timestamp, User, UserRole,
    Webhook, WebhookMode,
};

/// The id of the proxy after its seek.
const MOVED: ProxyId = ProxyId(4);

fn entry() -> Batch {
    let error = FilterError { seq: 5, kind: "cast".into(), message: "not a number".into() };
    let mut commands = vec![
        Command::CreateAdmin {
            channel: ChannelId(2),
            side: Side::Supplier,
            name: Name::new("shop").unwrap(),
            qos: Qos::default(),
            types: Subscription::default().with_filter(Some("EXISTS region")),
        },
        Command::Seek { proxy: PROXY, start: Start::Seq(2) },
        Command::SetFilter { target: Target::Proxy(MOVED), filter: Some("total > 9".into()) },
        Command::ChangeQos {
            target: Target::Proxy(MOVED),
            settings: vec![OnFilterError::DeadLetter.setting()],
        },
        Command::SettleFiltered(FilterResults {
            proxy: MOVED,
            revision: 3,
            filtered: SeqRanges::from_iter([2, 6]),
            dead_letters: vec![(5, error.message.clone())],
            errors: SeqRanges::from_iter([5]),
            latest_error: Some(error),
            evaluated: 8,
            watermark: 7,
        }),
        Command::Purge { proxy: MOVED, sequences: SeqRanges::from_iter([3]) },
    ];
    commands.extend(user_commands());
    batch(Tenure(0), Timestamp(7), commands)
}

/// The user that [`user_commands`] leave.
fn user() -> User {
    let mut rights = Rights::default();
    [rights.publish, rights.consume, rights.manage] =
        ["c", "d*", "e"].map(|set| set.parse().unwrap());
    (rights.role, rights.max_connections) = (Some(UserRole::Monitor), Some(3));
    let mut user = User::new(Name::new("ann").unwrap(), rights, token(2));
    user.previous = Some((token(1), Timestamp(9_007)));
    user
}

fn user_commands() -> Vec<Command> {
    let (User { name, rights, .. }, removed) = (user(), Name::new("bob").unwrap());
    let change = RightsChange {
        publish: Some(rights.publish.clone()),
        consume: Some(rights.consume.clone()),
        manage: Some(rights.manage.clone()),
        role: Some(rights.role),
        max_connections: Some(rights.max_connections),
    };
    vec![
        Command::AddUser { name: name.clone(), rights: Rights::default(), token: token(1) },
        Command::ChangeUser { name: name.clone(), change },
        Command::RotateUser { name: name.clone(), token: token(2), overlap_ms: 9 },
        Command::AddUser { name: removed.clone(), rights, token: token(3) },
        Command::RemoveUser { name: removed },
        Command::OpenOwnedLane {
            channel: ChannelId(2),
            target: LaneTarget::Fresh,
            opener: Opener { client: 2, attempt: 1 },
            admin: None,
            owner: name,
            limit_checked: true,
            takes_over: false,
        },
    ]
}

/// A machine with state in every part of the section of version 10.
pub fn machine() -> Machine {
    let mut world = World::new(None);
    world.publish(8);
    let replies = world.machine.apply_batch(5, &entry());
    assert!(!replies.iter().any(|reply| matches!(reply, Reply::Rejected(_))), "{replies:?}");
    world.machine
}

/// The stored bytes of a sample, which must be what this build writes.
#[allow(clippy::disallowed_methods, reason = "samples are files")]
pub fn sample(name: &str, written: &[u8]) -> Vec<u8> {
    let path = Path::new("../../tests/samples").join(name);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() && !path.exists() {
        std::fs::write(&path, written).unwrap();
    }
    let stored = std::fs::read(path).unwrap();
    assert_eq!(stored, written, "the format of {name} has changed");
    stored
}

#[test]
fn the_stored_entry_is_read() {
    let stored = sample("entry-protocol-13", &entry().encode());
    assert_eq!(Batch::decode(stored.into()), Ok(entry()));
}

#[test]
fn the_stored_entry_that_ends_delays_is_read() {
    let command = Command::EndDelays { proxy: ProxyId(3), sequences: (5..=7_u64).collect() };
    let entry = batch(Tenure(0), Timestamp(0), vec![command]);
    let stored = sample("entry-end-delays", &entry.encode());
    assert_eq!(Batch::decode(stored.into()), Ok(entry));
}

#[test]
fn the_stored_entry_and_snapshot_with_a_used_rate_are_read() {
    let command = Command::RecordRate { proxy: MOVED, used: Timestamp(5) };
    let entry = batch(Tenure(0), Timestamp(8), vec![command]);
    let mut written = machine();
    assert_eq!(written.apply_batch(6, &entry), [Reply::Done]);
    assert_eq!(Batch::decode(sample("entry-record-rate", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-29", &written.encode());
    let machine = Machine::decode(&stored).unwrap();
    assert_eq!((stored[4], machine.proxy(MOVED).unwrap().rate_used), (29, Some(Timestamp(5))));
}

#[test]
fn the_stored_snapshot_is_read() {
    let stored = sample("machine-version-10", &machine().encode());
    let machine = Machine::decode(&stored).unwrap();
    let proxy = machine.proxy(MOVED).unwrap();
    let filter = proxy.content_filter().unwrap();
    assert_eq!((stored[4], proxy.first_id()), (10, PROXY));
    assert_eq!((proxy.types().filter(), proxy.filter_errors().count), (Some("total > 9"), 1));
    assert_eq!(
        (filter.revision, filter.watermark, filter.on_error),
        (3, 7, OnFilterError::DeadLetter)
    );
    let outcomes = [Outcome::Skipped, Outcome::Filtered, Outcome::Skipped];
    let recorded = [1, 2, 3].map(|seq| machine.recorded_outcome(proxy, seq));
    assert_eq!(recorded, outcomes.map(RecordedOutcome::Known));
    let user = user();
    assert_eq!(machine.user_by_token(&token(1)).map(|found| &**found), Some(&user));
    let owners: Vec<_> = machine.lanes().map(|lane| lane.owner()).collect();
    assert_eq!((machine.users().count(), owners), (1, vec![None, Some(&user.name)]));
}

/// Follows [`entry`]. It leaves one webhook, on the proxy [`MOVED`].
fn webhook_entry() -> Batch {
    let Webhook { url, secret, mode, owner, .. } = webhook();
    let update = WebhookUpdate { url: Some(url), secret: Some(secret), mode: Some(mode), owner };
    let commands = vec![
        create(ChannelId(2), Name::new("hook").unwrap(), webhook()),
        Command::RemoveWebhook { proxy: ProxyId(6) },
        Command::SetWebhook { proxy: MOVED, update: Box::new(update) },
    ];
    batch(Tenure(0), Timestamp(8), commands)
}

fn webhook() -> Webhook {
    let mut webhook = Webhook::new(url(1), secret(2), user().name);
    webhook.mode = WebhookMode::Binary;
    webhook
}

#[test]
fn the_stored_entry_and_snapshot_with_webhooks_are_read() {
    let entry = sample("entry-webhooks", &webhook_entry().encode());
    assert_eq!(Batch::decode(entry.into()), Ok(webhook_entry()));
    let mut written = machine();
    let replies = written.apply_batch(6, &webhook_entry());
    assert!(!replies.iter().any(|reply| matches!(reply, Reply::Rejected(_))), "{replies:?}");
    let stored = sample("machine-version-11", &written.encode());
    let machine = Machine::decode(&stored).unwrap();
    let webhooks: Vec<_> =
        machine.webhooks().map(|(proxy, webhook)| (proxy.id(), &**webhook)).collect();
    assert_eq!((stored[4], webhooks), (11, vec![(MOVED, &webhook())]));
}

/// Follows [`entry`]. It leaves a host of each health, and two users with hosts.
fn host_entry() -> Batch {
    let (name, set) = (|text| Name::new(text).unwrap(), super::hosts::set);
    let (mut rights, change) = (user().rights, RightsChange::default());
    rights.hosts = "web*".parse().unwrap();
    let commands = vec![
        set("a", true),
        set("b", false),
        set("c", true),
        set("d", true),
        Command::DrainHost { name: name("a"), drained: true },
        Command::SilenceHosts { names: vec![name("c")] },
        Command::ForgetHost { name: name("d") },
        Command::ExpireHosts { silent_before: Timestamp(3) },
        Command::AddUser { name: name("web"), rights, token: token(4) },
        Command::ChangeUserWithHosts { name: user().name, change, hosts: "a".parse().unwrap() },
    ];
    batch(Tenure(0), Timestamp(8), commands)
}

#[test]
fn the_stored_entry_and_snapshot_with_hosts_are_read() {
    let entry = sample("entry-hosts", &host_entry().encode());
    assert_eq!(Batch::decode(entry.into()), Ok(host_entry()));
    let mut written = machine();
    let replies = written.apply_batch(6, &host_entry());
    assert!(replies.iter().all(|reply| *reply == Reply::Done), "{replies:?}");
    let stored = sample("machine-version-12", &written.encode());
    let machine = Machine::decode(&stored).unwrap();
    let hosts: Vec<_> = machine.hosts().map(|(_, host)| (host.health, host.drained)).collect();
    let (silent, failing) = (HostHealth::Silent(Timestamp(8)), HostHealth::Failing);
    assert_eq!(hosts, [(HostHealth::Healthy, true), (failing, false), (silent, false)]);
    let rights =
        machine.users().map(|user| (user.rights.hosts.to_string(), user.rights.max_connections));
    assert_eq!(rights.collect::<Vec<_>>(), [("a".into(), Some(3)), ("web*".into(), Some(3))]);
    assert_eq!(stored[4], 12);
}

#[test]
fn the_stored_entry_and_snapshot_with_rights_on_proxies_are_read() {
    let mut rights = user().rights;
    rights.consume_proxies = "jobs/mail-*".parse().unwrap();
    let older = RightsChange { consume: Some("news".parse().unwrap()), ..RightsChange::default() };
    let commands = vec![
        Command::AddUser { name: Name::new("web").unwrap(), rights, token: token(4) },
        Command::ChangeUserWithProxies {
            name: user().name,
            change: RightsChange::default(),
            hosts: Some("a".parse().unwrap()),
            proxies: "orders/billing".parse().unwrap(),
        },
        // The change of a released client keeps the proxies.
        Command::ChangeUser { name: user().name, change: older },
    ];
    assert_eq!(commands.iter().map(Command::since).collect::<Vec<_>>(), [16, 16, 13]);
    let entry = batch(Tenure(0), Timestamp(8), commands);
    let mut written = machine();
    assert_eq!(written.apply_batch(6, &entry), [Reply::Done, Reply::Done, Reply::Done]);
    assert_eq!(Batch::decode(sample("entry-proxy-rights", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-31", &written.encode());
    let machine = Machine::decode(&stored).unwrap();
    let proxies = machine.users().map(|user| user.rights.consume_proxies.to_string());
    assert_eq!(proxies.collect::<Vec<_>>(), ["orders/billing", "jobs/mail-*"]);
    assert!(machine.users().eq(written.users()));
    assert_eq!(stored[4], 31);
}

/// The record of a second delivery, which is open if it has a holder.
fn lease_record(is_held: bool) -> LeaseRecord {
    let identity = ConsumerIdentity { client: 400, consumer: 9 };
    let (until, length_ms) = (Timestamp(60_000_008), Some(60_000));
    let holder = Holder { identity, pulled: true, fencing: 0, until, length_ms };
    let lease = Lease { tenure: Tenure(3), delivery: 2 };
    LeaseRecord { lease, failed: 1, holder: is_held.then_some(holder) }
}

/// Follows [`entry`], which leaves the events 4, 7 and 8 pending, and a dead letter of event 5.
fn lease_entry() -> Batch {
    let mut leases = LeaseTable::default();
    leases.set(SeqRange { first: 1, last: 7 }, lease_record(true));
    leases.set(SeqRange { first: 8, last: 20 }, lease_record(false));
    let (channel, sequences) = (ChannelId(5), SeqRanges::from_iter([1]));
    let commands = vec![
        Command::RecordLeases { proxy: MOVED, leases },
        Command::ReplayLettersWithIds { channel, sequences, to: ReplayTo::Proxy },
    ];
    batch(Tenure(0), Timestamp(8), commands)
}

#[test]
fn the_stored_entry_and_snapshot_with_leases_are_read() {
    let entry = sample("entry-protocol-14", &lease_entry().encode());
    assert_eq!(Batch::decode(entry.into()), Ok(lease_entry()));
    let mut written = machine();
    let replies = written.apply_batch(6, &lease_entry());
    assert!(!replies.iter().any(|reply| matches!(reply, Reply::Rejected(_))), "{replies:?}");
    let stored = sample("machine-version-13", &written.encode());
    let machine = Machine::decode(&stored).unwrap();
    let leases = machine.proxy(MOVED).unwrap().leases();
    let recorded: Vec<_> = (1..=20).filter_map(|seq| Some((seq, *leases.get(seq)?))).collect();
    let (held, ended) = (lease_record(true), lease_record(false));
    assert_eq!(recorded, [(4, held), (7, held), (8, ended)]);
    assert_eq!(machine.channel(ChannelId(2)).unwrap().first_seq_of_replay(9), Some(5));
    assert_eq!(stored[4], 13);
}

/// Running jobs that have failed before. `text` is their worker and their reason.
pub fn job_records(range: SeqRange, text: &str) -> JobRecords {
    let last = Failure::reported(text);
    let totals = FailedAttempts {
        count: 9,
        latest_at: Timestamp(6),
        latest: Failure::ConnectionLost,
        was_last: true,
        succeeded_at: Timestamp(5),
    };
    let mut jobs = JobRecords { totals: Some(totals), ..JobRecords::default() };
    let lease = lease_record(true).lease;
    jobs.attempts.set(range, Attempt { lease, since: Some(Timestamp(7)), worker: text.into() });
    jobs.failures.set(range, FailureRecord { last, silent_in_a_row: 0, was_silent: true });
    jobs
}

#[test]
fn the_stored_entry_and_snapshot_with_job_records_are_read() {
    let range = SeqRange { first: 5, last: 20 };
    let mut leases = LeaseTable::default();
    leases.set(range, lease_record(true));
    let jobs = Box::new(job_records(range, "mail"));
    let entry =
        batch(Tenure(0), Timestamp(8), vec![Command::RecordJobs { proxy: MOVED, leases, jobs }]);
    let mut written = machine();
    assert_eq!(written.apply_batch(6, &entry), [Reply::Done]);
    assert_eq!(Batch::decode(sample("entry-job-records", &entry.encode()).into()), Ok(entry));
    let stored = sample("machine-version-28", &written.encode());
    let machine = Machine::decode(&stored).unwrap();
    let pending = SeqRange { first: 7, last: 8 };
    assert_eq!(machine.proxy(MOVED).unwrap().jobs, job_records(pending, "mail"));
    assert_eq!(stored[4], 28);
}
