//! Tests that each fault has its stated effect on real nodes, and that the nodes react as the fault
//! expects.

mod support;

use std::path::Path;
use std::time::Duration;

use aqueduct::client::{Client, LaneChoice, Options, SubscribeOptions};
use aqueduct::types::{Event, Name};
use aqueduct_chaos::faults::damage::{Copies, Expect, Part};
use aqueduct_chaos::faults::membership::{Change, Membership};
use aqueduct_chaos::faults::partition::{Cut, Partition};
use aqueduct_chaos::faults::rollback::{Old, Rollback};
use aqueduct_chaos::faults::target::Target;
use aqueduct_chaos::faults::{
    Fault, FaultContext, clock::Clock, disk_full::DiskFull, failing_sync::FailingSync, flip,
    flip::Flip, flood::Flood, frames::Frames, kill::Kill, link::Link, newer_format::NewerFormat,
    pause::Pause, power_cut::PowerCut, rolling_restart::RollingRestart, slow_disk::SlowDisk,
    truncate,
};
use aqueduct_chaos::history::{Recorder, Stage, What};
use aqueduct_chaos::testbed::{self, DiskKind, NetworkKind, Shape, State, Testbed, TestbedOptions};
use parking_lot::Mutex;

/// What a history would have.
#[derive(Default)]
struct Seen(Mutex<Vec<What>>);

impl Recorder for Seen {
    fn record(&self, _: &str, what: What) {
        self.0.lock().push(what);
    }
}

impl Seen {
    /// Names of faults that began or ended.
    fn stages(&self, wanted: Stage) -> Vec<String> {
        let seen = self.0.lock();
        let names = seen.iter().filter_map(|what| match what {
            What::Fault { fault, stage, .. } if *stage == wanted => Some(fault.clone()),
            _ => None,
        });
        names.collect()
    }

    /// What the last fault that ended says of itself.
    fn last_end(&self) -> String {
        let seen = self.0.lock();
        let end = seen.iter().rev().find_map(|what| match what {
            What::Fault { stage: Stage::End, detail, .. } => Some(detail.clone()),
            _ => None,
        });
        end.expect("a fault has ended")
    }

    fn count(&self, wanted: impl Fn(&What) -> bool) -> usize {
        self.0.lock().iter().filter(|what| wanted(what)).count()
    }
}

fn options(nodes: usize, dir: &Path) -> TestbedOptions {
    let mut options = TestbedOptions::new(nodes, dir, testbed::binary::find_or_build().unwrap());
    (options.network, options.disks) = (NetworkKind::Proxies, DiskKind::Plain);
    options.node_config = "snapshot_log_bytes = \"1MiB\"\n".into();
    options
}

/// Publishes events that a consumer who never comes back keeps pending, so that snapshots and
/// segments are needed.
async fn try_publish(servers: Vec<String>, count: u64) -> anyhow::Result<()> {
    let client = Client::connect(Options::new(servers)).await?;
    let idle = SubscribeOptions::durable(Name::new("idle")?);
    drop(client.subscribe(Name::default_channel(), idle).await?);
    let publisher = client.publisher(Name::default_channel(), LaneChoice::Fresh).await?;
    let event = Event::of_body(vec![7; 1000]);
    for _ in 0..count / 100 {
        let sent = (0..100).map(|_| publisher.publish(&event));
        futures::future::try_join_all(sent).await?;
    }
    Ok(())
}

async fn publish(testbed: &Testbed, count: u64) {
    try_publish(testbed.servers(), count).await.unwrap();
}

/// Damages a stopped node's directory many times, each time from the same beginning.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_node_starts_or_refuses_as_expected() {
    let dir = tempfile::tempdir().unwrap();
    let mut testbed = Testbed::start(options(1, dir.path())).await.unwrap();
    for _ in 0..3 {
        publish(&testbed, 1500).await;
    }
    // Stopped in order, then killed, so that the end of the log is like after a crash.
    testbed.terminate(&[1]).await.unwrap();
    testbed.restart(1).await.unwrap();
    publish(&testbed, 300).await;
    testbed.kill(&[1]).await.unwrap();
    let data = testbed.node(1).unwrap().data_dir;
    let whole = data.with_extension("whole");
    copy(&data, &whole);

    let rng = &mut fastrand::Rng::with_seed(7);
    let rounds: usize = std::env::var("ROUNDS").ok().and_then(|n| n.parse().ok()).unwrap_or(2);
    let parts = [Part::Log, Part::Vote, Part::Snapshot, Part::Segment, Part::Manifest];
    let mut quarantined = 0;
    for round in 0..rounds {
        for part in parts {
            for copies in [Copies::One, Copies::All] {
                let is_cut = (round + usize::from(copies == Copies::All)) % 2 == 1;
                let damage = if is_cut { truncate::truncate } else { flip::flip };
                let done = damage(&data, part, copies, rng).unwrap();
                let state = testbed.restart(1).await.unwrap();
                let found = format!("{done:?}: {state:?}");
                println!("{found}");
                match done[0].2 {
                    Expect::Quarantine => {
                        assert!(matches!(state, State::Quarantined(_)), "{found}")
                    }
                    Expect::Repair | Expect::OnRead => assert_eq!(state, State::Ready, "{found}"),
                    _ => assert!(matches!(state, State::Ready | State::Quarantined(_)), "{found}"),
                }
                quarantined += usize::from(matches!(state, State::Quarantined(_)));
                testbed.kill(&[1]).await.unwrap();
                std::fs::remove_dir_all(&data).unwrap();
                copy(&whole, &data);
            }
        }
    }
    assert!(quarantined >= 4 * rounds, "{quarantined}");
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(std::fs::copy(entry.path(), to).unwrap()),
        }
    }
}

/// Lets a fault happen and end; afterwards the cluster is whole, and whoever was published to
/// before can still be published to.
async fn survive(testbed: &mut Testbed, seen: &Seen, fault: Fault) {
    if let Some(lack) = fault.lacks(testbed) {
        support::skip(&format!("{}: it needs {lack}", fault.name()));
        return;
    }
    let started = std::time::Instant::now();
    let members = testbed.nodes().iter().filter(|node| node.member).count();
    let rng = &mut fastrand::Rng::with_seed(3);
    // A fault that nobody meets is none. What becomes of these events is not looked at here.
    let mut load = tokio::task::JoinSet::new();
    load.spawn(try_publish(testbed.servers(), 1_000_000));
    let running = fault.begin(&mut FaultContext { testbed, rng, recorder: seen }).await.unwrap();
    tokio::time::sleep(Duration::from_millis(1500)).await;
    load.shutdown().await;
    let scene = &mut FaultContext { testbed, rng, recorder: seen };
    running.end(scene).await.unwrap_or_else(|error| panic!("{error:#}"));
    testbed.voters(members).await.unwrap();
    publish(testbed, 100).await;
    let detail = seen.last_end();
    println!("{} was survived in {:?}: {detail}", fault.name(), started.elapsed());
    assert!(!detail.starts_with("0 "), "it did nothing: {detail}");
    assert_eq!(seen.stages(Stage::Begin).last(), Some(&fault.name()));
    assert_eq!(seen.stages(Stage::End).last(), Some(&fault.name()));
}

fn read(text: &str) -> Fault {
    serde_json::from_str(text).unwrap()
}

#[test]
fn faults_are_data() {
    let kill = Fault::Kill(Kill { whom: Target::Leader });
    assert_eq!(read(r#"{"fault": "kill", "whom": "leader"}"#), kill);
    let cut = Fault::Partition(Partition { cut: Cut::MajorityRing });
    assert_eq!(read(r#"{"fault": "partition", "cut": "majority_ring"}"#), cut);
    let flip = Flip { whom: Target::Minority, part: Part::Log, copies: Copies::One };
    assert_eq!(read(r#"{"fault": "flip", "whom": "minority", "part": "log"}"#), Fault::Flip(flip));
    assert_eq!(kill.name(), "kill(leader)");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: scripts/nightly runs it"]
async fn processes_and_disks_fail_and_a_cluster_survives() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(3, dir.path());
    (options.disks, options.shim) = (DiskKind::Auto, true);
    options.disk_bytes = 1 << 30;
    let mut testbed = Testbed::start(options).await.unwrap();
    println!("left out: {:?}", testbed.left_out());
    let seen = Seen::default();
    publish(&testbed, 500).await;
    for fault in [
        Fault::Kill(Kill { whom: Target::All }),
        Fault::Pause(Pause { whom: Target::Leader }),
        Fault::PowerCut(PowerCut { whom: Target::Majority }),
        Fault::PowerCut(PowerCut { whom: Target::All }),
        Fault::DiskFull(DiskFull { whom: Target::Follower, leave: 0 }),
        Fault::FailingSync(FailingSync { whom: Target::Leader, count: 1, late: false }),
        Fault::NewerFormat(NewerFormat { whom: Target::Follower, register: "vote".into() }),
        Fault::SlowDisk(SlowDisk { whom: Target::Follower, sync_ms: 20 }),
        Fault::Clock(Clock { whom: Target::Leader, jump_ms: -3_600_000 }),
        Fault::RollingRestart(RollingRestart {}),
    ] {
        survive(&mut testbed, &seen, fault).await;
    }
    let refused = |what: &What| matches!(what, What::NewerMet { refusal: Some(_), kept: true, .. });
    assert_eq!(seen.count(refused), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_syncs_fail_is_restarted_and_reports_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(1, dir.path());
    options.shim = true;
    let testbed = &mut Testbed::start(options).await.unwrap();
    let (seen, rng) = (&Seen::default(), &mut fastrand::Rng::with_seed(3));
    // After a late failure sled syncs again as it closes, and panics.
    let fault = Fault::FailingSync(FailingSync { whom: Target::All, count: 0, late: true });
    // The first round ends the fault while the node is exiting, the second after it has exited.
    for ends_early in [true, false] {
        let failed = |testbed: &Testbed| testbed.shim(1).unwrap().counts().unwrap().failed_syncs;
        let before = failed(testbed);
        let running =
            fault.begin(&mut FaultContext { testbed, rng, recorder: seen }).await.unwrap();
        let load = tokio::spawn(try_publish(testbed.servers(), 100));
        let is_due = || match ends_early {
            true => failed(testbed) > before,
            false => !testbed.node(1).unwrap().state.is_running(),
        };
        let due = async {
            while !is_due() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), due).await.expect("the syncs fail");
        load.abort();
        running.end(&mut FaultContext { testbed, rng, recorder: seen }).await.unwrap();
        assert!(seen.last_end().ends_with("nodes [1] had ended"), "{}", seen.last_end());
        publish(testbed, 100).await;
    }
    let log = std::fs::read_to_string(dir.path().join("node1.log")).unwrap();
    assert!(log.contains("Input/output error") && !log.contains("is damaged"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: scripts/nightly runs it"]
async fn networks_and_members_change_and_a_cluster_survives() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(3, dir.path());
    options.network = NetworkKind::Auto;
    let mut testbed = Testbed::start(options).await.unwrap();
    println!("left out: {:?}", testbed.left_out());
    let seen = Seen::default();
    let spoilt = Shape { loss: 0.05, duplicate: 0.05, delay_ms: 5, jitter_ms: 5, rate: 0 };
    publish(&testbed, 500).await;
    for fault in [
        Fault::Partition(Partition { cut: Cut::IsolateLeader }),
        Fault::Partition(Partition { cut: Cut::DeafLeader }),
        Fault::Partition(Partition { cut: Cut::MuteLeader }),
        Fault::Partition(Partition { cut: Cut::Partial }),
        Fault::Partition(Partition { cut: Cut::MajorityRing }),
        Fault::Link(Link { whom: Target::All, shape: spoilt, clients: true }),
        Fault::Flood(Flood { whom: Target::All, connections: 100 }),
        Fault::Frames(Frames { whom: Target::All }),
        Fault::Membership(Membership { change: Change::Transfer }),
        Fault::Membership(Membership { change: Change::Grow }),
        Fault::Membership(Membership { change: Change::Leave(Target::Leader) }),
        Fault::Membership(Membership { change: Change::Remove(Target::Follower) }),
    ] {
        survive(&mut testbed, &seen, fault).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: scripts/nightly runs it"]
async fn damaged_nodes_are_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let mut testbed = Testbed::start(options(3, dir.path())).await.unwrap();
    let seen = Seen::default();
    publish(&testbed, 1500).await;
    let flip = Flip { whom: Target::Minority, part: Part::Log, copies: Copies::One };
    survive(&mut testbed, &seen, Fault::Flip(flip)).await;
    assert_eq!(seen.count(|what| matches!(what, What::Damaged { .. })), 1);
    assert_eq!(seen.count(|what| matches!(what, What::Wiped { .. })), 1);
    let old = |what, copies| Rollback { whom: Target::Follower, what, copies, age_ms: 500 };
    survive(&mut testbed, &seen, Fault::Rollback(old(Old::Vote, Copies::One))).await;
    survive(&mut testbed, &seen, Fault::Rollback(old(Old::Log, Copies::One))).await;
    survive(&mut testbed, &seen, Fault::Rollback(old(Old::Manifest, Copies::One))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_loss_only_the_leader_finds_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let mut testbed = Testbed::start(options(3, dir.path())).await.unwrap();
    let seen = Seen::default();
    // The high-water mark goes back with the log, so the node's own checks find nothing.
    let rollback = Rollback {
        whom: Target::Follower,
        what: Old::Everything,
        copies: Copies::All,
        age_ms: 5_000,
    };
    survive(&mut testbed, &seen, Fault::Rollback(rollback)).await;
    assert!(seen.last_end().ends_with("was replaced by node 4"), "{}", seen.last_end());
}
