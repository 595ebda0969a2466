//! Tests the testbed with real processes. Tests that need missing privileges are skipped with a
//! message.

mod support;

use std::time::{Duration, Instant};

use anyhow::Result;
use aqueduct_chaos::testbed::{
    self, DiskKind, Host, NetworkKind, Shape, State, Testbed, TestbedOptions,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Long enough for anything that is to happen.
const SOON: Duration = Duration::from_secs(20);
/// Long enough to say that something does not happen.
const A_WHILE: Duration = Duration::from_millis(600);

async fn testbed(
    nodes: usize,
    change: impl FnOnce(&mut TestbedOptions),
) -> (tempfile::TempDir, Result<Testbed>) {
    let dir = tempfile::tempdir().unwrap();
    let binary =
        tokio::task::spawn_blocking(testbed::binary::find_or_build).await.unwrap().unwrap();
    let mut options = TestbedOptions::new(nodes, dir.path(), binary);
    (options.network, options.disks) = (NetworkKind::Proxies, DiskKind::Plain);
    change(&mut options);
    (dir, Testbed::start(options).await)
}

/// The testbed, or the reason why there cannot be one here.
fn permitted(what: &str, testbed: Result<Testbed>) -> Option<Testbed> {
    match testbed {
        Ok(testbed) => Some(testbed),
        Err(error) if !is_root() => {
            support::skip(&format!("{what}: {error:#}"));
            None
        }
        Err(error) => panic!("{what}: {error:#}"),
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_start_die_and_come_back() {
    let (_dir, testbed) = testbed(3, |_| {}).await;
    let mut testbed = testbed.unwrap();
    testbed.voters(3).await.unwrap();
    let leader = testbed.leader().await.unwrap();
    testbed.kill(&[leader]).await.unwrap();
    assert!(matches!(testbed.node(leader).unwrap().state, State::Exited { signal: Some(9), .. }));
    let next = testbed.until("another leads", |s| s.leader.is_some_and(|l| l.0 != leader)).await;
    assert_ne!(next.unwrap().leader.unwrap().0, leader);
    assert_eq!(testbed.restart(leader).await.unwrap(), State::Ready);
    assert_eq!(testbed.node(leader).unwrap().life, 2);
    testbed.voters(3).await.unwrap();

    testbed.terminate(&[leader]).await.unwrap();
    assert_eq!(testbed.node(leader).unwrap().state, State::Exited { code: Some(0), signal: None });
    testbed.remove(leader).await.unwrap();
    let new = testbed.replace(leader).await.unwrap();
    assert!(new > 3, "a wiped node is another node");
    testbed.voters(3).await.unwrap();
    let pids: Vec<u32> = testbed.nodes().iter().filter_map(|node| node.pid).collect();
    assert_eq!(pids.len(), 3);
    drop(testbed);
    for pid in pids {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        assert!(stat.is_empty() || stat.contains(") Z "), "{stat}");
    }
}

/// Whether a byte goes from one host to another and back, and in what time.
async fn echo(testbed: &Testbed, from: Host, to: Host, within: Duration) -> Option<Duration> {
    let listen = testbed.nodes().into_iter().find(|node| node.host == to)?.client_addr;
    let ip = listen.rsplit_once(':')?.0.to_string();
    let listener =
        testbed.network().inside(to, || std::net::TcpListener::bind((ip, 0))).ok()?.ok()?;
    listener.set_nonblocking(true).ok()?;
    let addr = listener.local_addr().ok()?;
    let runtime = tokio::runtime::Handle::current();
    let listener = TcpListener::from_std(listener).ok()?;
    let socket = testbed
        .network()
        .inside(from, || {
            let _context = runtime.enter();
            tokio::net::TcpSocket::new_v4()
        })
        .ok()?
        .ok()?;
    let trip = async {
        let answer = async {
            let (mut stream, _) = listener.accept().await?;
            let byte = stream.read_u8().await?;
            stream.write_u8(byte).await
        };
        let ask = async {
            let mut stream: TcpStream = socket.connect(addr).await?;
            let begun = Instant::now();
            stream.write_u8(7).await?;
            stream.read_u8().await.map(|_| begun.elapsed())
        };
        let (_, took) = tokio::join!(answer, ask);
        took.ok()
    };
    tokio::time::timeout(within, trip).await.ok().flatten()
}

#[tokio::test(flavor = "multi_thread")]
async fn packets_obey_the_rules_of_their_link() {
    let (_dir, testbed) = testbed(2, |options| options.network = NetworkKind::Namespaces).await;
    let Some(testbed) = permitted("network namespaces", testbed) else { return };
    let (a, b) = (Host(1), Host(2));
    let network = testbed.network();
    assert!(echo(&testbed, a, b, SOON).await.is_some(), "a whole network carries bytes");

    for (from, to) in [(a, b), (b, a)] {
        network.block(from, to);
        assert!(echo(&testbed, a, b, A_WHILE).await.is_none(), "{from:?} does not reach {to:?}");
        assert!(network.links().count(from, to).lost > 0);
        network.heal_all();
        assert!(echo(&testbed, a, b, SOON).await.is_some(), "healed");
    }

    network.shape(a, b, Shape { delay_ms: 80, ..Shape::default() });
    let one_way = echo(&testbed, a, b, SOON).await.unwrap();
    assert!(one_way >= Duration::from_millis(80), "{one_way:?}");
    network.shape(b, a, Shape { delay_ms: 80, ..Shape::default() });
    let both_ways = echo(&testbed, a, b, SOON).await.unwrap();
    assert!(both_ways >= Duration::from_millis(160), "{both_ways:?}");
    network.heal_all();
    // A busy machine has delays of its own, but not always.
    let deadline = Instant::now() + SOON;
    while echo(&testbed, a, b, SOON).await.unwrap() >= Duration::from_millis(80) {
        assert!(Instant::now() < deadline, "healed links are as slow as before");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_direction_can_be_blocked_alone() {
    let (_dir, testbed) = testbed(2, |options| options.network = NetworkKind::Namespaces).await;
    let Some(testbed) = permitted("network namespaces", testbed) else { return };
    let nodes = testbed.nodes();
    let addr = |host: Host| {
        let node = nodes.iter().find(|node| node.host == host).unwrap();
        format!("{}:9999", node.client_addr.rsplit_once(':').unwrap().0)
    };
    // Datagrams need no answer, so they show one direction alone.
    let socket = |host| {
        let addr = addr(host);
        let socket = testbed.network().inside(host, || std::net::UdpSocket::bind(addr)).unwrap();
        let socket = socket.unwrap();
        socket.set_nonblocking(true).unwrap();
        tokio::net::UdpSocket::from_std(socket).unwrap()
    };
    let (one, two) = (socket(Host(1)), socket(Host(2)));
    testbed.network().block(Host(1), Host(2));
    let mut buffer = [0; 16];
    one.send_to(b"lost", addr(Host(2))).await.unwrap();
    two.send_to(b"there", addr(Host(1))).await.unwrap();
    let received = tokio::time::timeout(SOON, one.recv(&mut buffer)).await.unwrap().unwrap();
    assert_eq!(&buffer[..received], b"there");
    assert!(tokio::time::timeout(A_WHILE, two.recv(&mut buffer)).await.is_err());
    testbed.network().heal_all();
    one.send_to(b"now", addr(Host(2))).await.unwrap();
    let received = tokio::time::timeout(SOON, two.recv(&mut buffer)).await.unwrap().unwrap();
    assert_eq!(&buffer[..received], b"now");
}

/// Isolates the leader from its peers; another must lead, and after healing all must vote.
async fn a_leader_can_be_isolated(testbed: &Testbed) {
    testbed.voters(3).await.unwrap();
    let leader = testbed.leader().await.unwrap();
    let host = testbed.node(leader).unwrap().host;
    let others: Vec<_> = testbed.nodes().into_iter().filter(|node| node.id != leader).collect();
    for other in &others {
        testbed.network().block(host, other.host);
        testbed.network().block(other.host, host);
    }
    let deadline = Instant::now() + SOON;
    loop {
        // Asked of those who can know.
        let asked = testbed.admin_at(others[0].id).unwrap().status(false).await;
        match asked.ok().and_then(|answer| answer.value.leader) {
            Some(next) if next.0 != leader => break,
            _ => assert!(Instant::now() < deadline, "nobody else leads"),
        }
    }
    testbed.network().heal_all();
    testbed.voters(3).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn proxies_partition_by_pairs_of_nodes() {
    let (_dir, testbed) = testbed(3, |_| {}).await;
    a_leader_can_be_isolated(&testbed.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn namespaces_partition_a_cluster() {
    let (_dir, testbed) = testbed(3, |options| options.network = NetworkKind::Namespaces).await;
    let Some(testbed) = permitted("network namespaces", testbed) else { return };
    a_leader_can_be_isolated(&testbed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_takes_what_was_not_synced() {
    let (_dir, testbed) = testbed(1, |options| options.disks = DiskKind::Ext4Images).await;
    let Some(mut testbed) = permitted("ext4 images", testbed) else { return };
    let dir = testbed.node(1).unwrap().data_dir;
    let (synced, written) = (dir.join("synced"), dir.join("written"));
    for path in [&synced, &written] {
        std::fs::write(path, vec![7; 100_000]).unwrap();
    }
    std::fs::File::open(&synced).unwrap().sync_all().unwrap();
    std::fs::File::open(&dir).unwrap().sync_all().unwrap();
    std::fs::write(dir.join("later"), vec![7; 100_000]).unwrap();
    testbed.power_cut(&[1]).await.unwrap();
    let len = |name: &str| std::fs::metadata(dir.join(name)).map_or(0, |found| found.len());
    assert_eq!(len("synced"), 100_000);
    assert_eq!(len("later"), 0, "it was written and never synced");
    assert_eq!(std::fs::read(&synced).unwrap(), vec![7; 100_000]);
    assert_eq!(testbed.restart(1).await.unwrap(), State::Ready);
    assert_eq!(testbed.leader().await.unwrap(), 1);

    testbed.disk(1).unwrap().fill(1 << 20).unwrap();
    assert!(testbed.disk(1).unwrap().free_bytes().unwrap() <= 1 << 20);
    assert!(std::fs::write(dir.join("too much"), vec![7; 2 << 20]).is_err());
    std::fs::remove_file(dir.join("too much")).unwrap();
    testbed.disk(1).unwrap().unfill().unwrap();
    assert!(testbed.disk(1).unwrap().free_bytes().unwrap() > 1 << 28);
    let root = dir.parent().unwrap().display().to_string();
    drop(testbed);
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    assert!(!mounts.contains(&root), "unmounted with the bed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_works_after_a_power_cut_during_which_another_namespace_had_it_mounted() {
    let (_dir, testbed) = testbed(1, |options| options.disks = DiskKind::Ext4Images).await;
    let Some(mut testbed) = permitted("ext4 images", testbed) else { return };
    let mut other = tokio::process::Command::new("unshare")
        .args(["--mount", "sh", "-c", "echo; sleep 1"])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    other.stdout.take().unwrap().read_u8().await.unwrap();
    testbed.power_cut(&[1]).await.unwrap();
    assert_eq!(testbed.restart(1).await.unwrap(), State::Ready);
    other.wait().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shim_fails_syncs_and_shifts_the_clock() {
    let (_dir, testbed) = testbed(1, |options| options.shim = true).await;
    let mut testbed = testbed.unwrap();
    let before = testbed.shim(1).unwrap().counts().unwrap();
    assert!(before.syncs > 0, "the shim is in the node: {before:?}");
    assert_eq!((before.failed_syncs, before.shifted_reads), (0, 0));

    let shim = testbed.shim(1).unwrap();
    shim.shift_clock(3_600_000).unwrap();
    shim.slow_syncs(5).unwrap();
    testbed.admin().checkpoint().await.unwrap();
    let counts = shim.counts().unwrap();
    assert!(counts.shifted_reads > 0 && counts.slowed_syncs > 0, "{counts:?}");

    shim.fail_syncs(1).unwrap();
    provoke(&testbed, "the node ends", |state| !state.is_running()).await;
    let counts = testbed.shim(1).unwrap().counts().unwrap();
    assert_eq!(counts.failed_syncs, 1, "a node that cannot sync ends: {counts:?}");
    testbed.shim(1).unwrap().reset().unwrap();
    assert_eq!(testbed.restart(1).await.unwrap(), State::Ready);

    let pid = testbed.nodes()[0].pid;
    testbed.shim(1).unwrap().fill_disk(true).unwrap();
    provoke(&testbed, "the node waits for room", |state| matches!(state, State::Full(_))).await;
    assert!(testbed.shim(1).unwrap().counts().unwrap().refused_writes > 0);
    testbed.shim(1).unwrap().fill_disk(false).unwrap();
    provoke(&testbed, "the node is back", |state| *state == State::Ready).await;
    assert_eq!(testbed.nodes()[0].pid, pid, "in the same process");
}

/// Gives the only node something to write; waits for what becomes of it.
async fn provoke(testbed: &Testbed, what: &str, wanted: impl Fn(&State) -> bool) {
    let (admin, registry) = (testbed.admin(), testbed.registry());
    let seen = registry.until(what, SOON, |nodes| wanted(&nodes[0].state));
    tokio::select! {
        seen = seen => drop(seen.unwrap()),
        _ = async { admin.checkpoint().await.ok(); std::future::pending().await } => {}
    }
}
