//! The commands of an archive against a store that misbehaves by a seed. Nothing that is needed may be deleted,
//! and a restore is whole or fails with the true cause. An endpoint without faults judges what is left.
//!
//! Each test runs itself again in a network namespace that has only loopback.

mod support;

use std::fs::File;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use aqueduct_chaos::testbed::bucket::{Bucket, ERROR_TEXT, Endpoint, StoreFault};
use aqueduct_chaos::testbed::{DiskKind, NetworkKind, Testbed, TestbedOptions, binary};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures::{StreamExt, stream};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// Set inside the namespace.
const INSIDE: &str = "STORE_TEST_IS_ISOLATED";
const URL: &str = "s3://backups/site";
/// Long enough for anything that is to happen.
const SOON: Duration = Duration::from_secs(120);
/// The events that are published at once.
const BATCH: u64 = 20;
/// What the program says about faults of the store, and about an archive that lacks something.
const STORE_CAUSES: [&str; 3] = [ERROR_TEXT, "does not answer", "connection"];
const ARCHIVE_CAUSES: [&str; 6] =
    ["missing", "damaged", "no archive", "no complete base", "cut short", "another object"];

/// Whether this is the run inside the namespace. Otherwise it makes that run.
async fn is_isolated() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let name = std::thread::current().name().unwrap().to_string();
    tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let isolated = || {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-current-user", "--keep-caps", "--net", "sh", "-ec"]);
        unshare.args(["ip link set lo up; exec \"$@\"", "sh"]).kill_on_drop(true);
        unshare
    };
    if !isolated().arg("true").output().await.is_ok_and(|output| output.status.success()) {
        support::skip("a faulty store: it needs unshare, ip, and the right to create namespaces");
        return false;
    }
    let mut test = isolated();
    test.arg(std::env::current_exe().unwrap()).args([
        "--include-ignored",
        "--exact",
        name.as_str(),
    ]);
    let output = test.env(INSIDE, "1").output().await.unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && said.contains(" 1 passed"), "{said}");
    false
}

/// How a command has ended.
struct Ended {
    is_ok: bool,
    /// Its last line of JSON.
    answer: Value,
    said: String,
}

impl Ended {
    fn answer(self) -> Result<Value> {
        ensure!(self.is_ok, "{}", self.said);
        Ok(self.answer)
    }

    /// For a command on a whole archive: it has found no fault in that, and any failure names the store's.
    fn blames_only_the_store(&self) -> Result<()> {
        let verdicts = Vec::from_iter(self.said.lines().filter(|line| !line.contains("ing again")));
        let names = |causes: &[&str]| {
            verdicts.iter().any(|line| causes.iter().any(|cause| line.contains(cause)))
        };
        ensure!(!names(&ARCHIVE_CAUSES), "it blames a whole archive: {}", self.said);
        ensure!(self.is_ok || names(&STORE_CAUSES), "it names no true cause: {}", self.said);
        Ok(())
    }
}

/// A moment of the archive.
#[derive(Debug, Clone, Copy)]
struct Moment {
    index: u64,
    date_ms: u64,
    events: u64,
}

/// A node with the channel `orders`.
struct Site {
    testbed: Testbed,
    key_file: Option<PathBuf>,
    events: u64,
    dir: TempDir,
}

impl Site {
    async fn start(is_encrypted: bool) -> Result<Site> {
        let dir = tempfile::tempdir()?;
        let mut options = TestbedOptions::new(1, dir.path(), binary::find(None)?);
        (options.network, options.disks) = (NetworkKind::Proxies, DiskKind::Plain);
        let testbed = Testbed::start(options).await?;
        testbed.command(&["channel", "create", "orders", "--retention", "7d"]).await?;
        let key_file = is_encrypted.then(|| dir.path().join("key"));
        if let Some(file) = &key_file {
            testbed.command(&["archive", "keygen", file.to_str().unwrap()]).await?;
        }
        Ok(Site { testbed, key_file, events: 0, dir })
    }

    /// With a store, the command is one on the archive.
    fn command(&self, store: Option<&Endpoint>, line: &str) -> Command {
        let mut command = Command::new(&self.testbed.options().binary);
        command.args(line.split(' ')).args(["--output", "jsonl"]);
        command.env("AQUEDUCT_SERVERS", self.testbed.servers().join(","));
        command.stdin(Stdio::null()).kill_on_drop(true);
        if let Some(store) = store {
            store.direct(&mut command);
            if let Some(file) = &self.key_file {
                command.arg("--key-file").arg(file);
            }
        }
        command
    }

    async fn run(&self, store: Option<&Endpoint>, line: &str) -> Result<Ended> {
        let output = tokio::time::timeout(SOON, self.command(store, line).output()).await;
        let output = output.with_context(|| format!("{line} does not end"))??;
        let printed = String::from_utf8_lossy(&output.stdout);
        let answer: Option<Value> =
            printed.lines().rev().find_map(|line| serde_json::from_str(line).ok());
        let mut said = String::from_utf8_lossy(&output.stderr).into_owned();
        if !output.status.success() {
            said += &printed;
        }
        Ok(Ended { is_ok: output.status.success(), answer: answer.unwrap_or_default(), said })
    }

    /// Publishes a batch, whose bodies have its number.
    async fn publish(&mut self) -> Result<()> {
        let line = format!("pub orders batch-{} --count {BATCH}", self.events / BATCH);
        self.run(None, &line).await?.answer()?;
        self.events += BATCH;
        Ok(())
    }

    fn start_archiver(&self, store: &Endpoint, flags: &str) -> Result<Child> {
        let mut command = self.command(Some(store), &format!("archive run {URL} {flags}"));
        let log = File::create(self.dir.path().join("archiver.log"))?;
        Ok(command.stdout(Stdio::null()).stderr(log).spawn()?)
    }

    /// Sends SIGTERM, and waits for the end.
    async fn stop_archiver(&self, mut archiver: Child) -> Result<Ended> {
        let pid = archiver.id().and_then(|id| Pid::from_raw(id as i32));
        kill_process(pid.context("the archiver has ended")?, Signal::TERM)?;
        let status = tokio::time::timeout(SOON, archiver.wait()).await??;
        Ok(Ended { is_ok: status.success(), answer: Value::Null, said: self.archiver_log() })
    }

    fn archiver_log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("archiver.log")).unwrap_or_default()
    }

    /// Waits until the node's present state can be restored.
    async fn until_archived(&self, sound: &Endpoint) -> Result<Moment> {
        let applied = self.run(None, "channel show orders").await?.answer()?["applied"].as_u64();
        ensure!(applied.is_some(), "the node names no log index");
        let deadline = Instant::now() + SOON;
        while Instant::now() < deadline {
            let shown = self.run(Some(sound), &format!("archive show {URL}")).await?.answer;
            let period = shown["periods"].as_array().and_then(|periods| periods.last());
            let end = period.and_then(|it| it["last_index"].as_u64().zip(it["until_ms"].as_u64()));
            if let Some((index, date_ms)) = end.filter(|(index, _)| Some(*index) >= applied) {
                return Ok(Moment { index, date_ms, events: self.events });
            }
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
        bail!("the archive does not catch up: {}", self.archiver_log())
    }

    async fn until_ms(&self, sound: &Endpoint) -> Result<u64> {
        let shown = self.run(Some(sound), &format!("archive show {URL}")).await?.answer()?;
        shown["periods"][0]["until_ms"].as_u64().context("the archive has no period")
    }

    /// Runs a restore. One that succeeds must have exactly `events`, in a directory without damage.
    async fn restore(&self, store: &Endpoint, until: Option<u64>, events: u64) -> Result<Ended> {
        let dir = tempfile::tempdir_in(&self.dir)?;
        let data = dir.path().join("data");
        let until = until.map(|index| format!(" --until index:{index}")).unwrap_or_default();
        let line = format!("restore {URL} --yes --data-dir {}{until}", data.display());
        let ended = self.run(Some(store), &line).await?;
        if ended.is_ok {
            let channels = self.testbed.state_in(&data).await?.channels;
            let orders = channels.iter().find(|channel| channel.name == "orders");
            let found = orders.map_or(0, |channel| channel.retained);
            ensure!(found == events, "a restore succeeds with {found} of {events} events");
        }
        Ok(ended)
    }

    /// Requires that the bucket has a whole archive without a gap, and returns the number of its bases.
    async fn bases_in(&self, sound: &Endpoint) -> Result<u64> {
        let verified = self.run(Some(sound), &format!("archive verify {URL} --full")).await?;
        let verified = verified.answer().context("the archive is no longer whole")?;
        let periods = verified["periods"].as_array().map(Vec::len);
        ensure!(periods == Some(1), "the archive has a gap: {verified}");
        verified["bases"].as_u64().context("verify counts no bases")
    }
}

/// An endpoint with the faults of a seed. Every other seed has only those that take no time to get over, and
/// more of them.
async fn faulty(bucket: &Bucket, seed: u64) -> Result<Endpoint> {
    use StoreFault::{NotFound, ShortListing, StaleListing};
    let endpoint = Endpoint::start(bucket).await?;
    match seed % 2 {
        0 => endpoint.misbehave(seed, &StoreFault::ALL, 15),
        _ => endpoint.misbehave(seed, &[NotFound, ShortListing, StaleListing], 30),
    }
    Ok(endpoint)
}

/// An archive that is no longer written. Each of its four bases is followed by a batch, and the last by three.
struct Written {
    site: Site,
    bucket: Bucket,
    batches: Vec<Moment>,
}

/// What is done to a copy of that archive.
#[derive(Debug, Clone, Copy)]
enum Trial {
    PruneNothing,
    PruneOneBase,
    Restore,
    Verify,
    RestoreAfterLoss,
}

impl Written {
    async fn write(is_encrypted: bool) -> Result<Written> {
        let (mut site, bucket) = (Site::start(is_encrypted).await?, Bucket::default());
        let sound = Endpoint::start(&bucket).await?;
        let archiver = site.start_archiver(&sound, "--base-every 6h")?;
        site.until_archived(&sound).await?;
        let mut batches = Vec::new();
        for batch in 0..6 {
            site.publish().await?;
            batches.push(site.until_archived(&sound).await?);
            if batch < 3 {
                site.run(Some(&sound), &format!("archive run {URL} --once")).await?.answer()?;
            }
        }
        site.stop_archiver(archiver).await?.answer()?;
        Ok(Written { site, bucket, batches })
    }

    async fn try_seed(&self, trial: Trial, seed: u64) -> Result<()> {
        let bucket = self.bucket.copy();
        // Trials begin with the same requests, which should not meet the same faults.
        let store = faulty(&bucket, seed + 1_000_000 * trial as u64).await?;
        let result = self.judge(trial, &bucket, &store).await;
        result.with_context(|| format!("{trial:?}, seed {seed}, after {:#?}", store.behave()))
    }

    async fn judge(&self, trial: Trial, bucket: &Bucket, store: &Endpoint) -> Result<()> {
        let Written { site, batches, .. } = self;
        let sound = Endpoint::start(bucket).await?;
        match trial {
            Trial::PruneNothing => self.prune(store, &sound, "7d", batches[0], 4).await,
            Trial::PruneOneBase => {
                // The kept time begins between the second base and the third.
                let newest = site.until_ms(&sound).await?;
                let keep = format!("{}ms", newest - batches[1].date_ms);
                self.prune(store, &sound, &keep, batches[1], 3).await
            }
            Trial::Restore => site.restore(store, None, site.events).await?.blames_only_the_store(),
            Trial::Verify => {
                let ended = site.run(Some(store), &format!("archive verify {URL} --full")).await?;
                ensure!(!ended.is_ok || ended.answer["bases"] == 4, "it omits: {}", ended.answer);
                ended.blames_only_the_store()
            }
            Trial::RestoreAfterLoss => {
                let (lost, first) = self.piece_with(batches[4].index)?;
                bucket.delete(&lost);
                let ended = site.restore(store, None, site.events).await?;
                ensure!(!ended.is_ok, "a restore succeeds without {lost}");
                match ended.said.contains(first.as_str()) {
                    true => Ok(()),
                    false => ended.blames_only_the_store(),
                }
            }
        }
    }

    /// Whether or not it succeeds, `oldest` and all later moments must be left, and so many bases.
    async fn prune(
        &self,
        store: &Endpoint,
        sound: &Endpoint,
        keep: &str,
        oldest: Moment,
        bases: u64,
    ) -> Result<()> {
        let site = &self.site;
        let ended = site.run(Some(store), &format!("archive prune {URL} --keep {keep}")).await?;
        let left = site.bases_in(sound).await?;
        ensure!(left >= bases, "only {left} of {bases} bases are left");
        site.restore(sound, Some(oldest.index), oldest.events).await?.answer()?;
        site.restore(sound, None, site.events).await?.answer()?;
        ended.blames_only_the_store()
    }

    /// The key of the piece of the log that has this entry, and how the name of that piece begins.
    fn piece_with(&self, index: u64) -> Result<(String, String)> {
        let found = self.bucket.keys().into_iter().find_map(|key| {
            let (first, last) = key.split_once("/log/")?.1.split_once('-')?;
            let has_it = (first.parse::<u64>().ok()?..=last.parse().ok()?).contains(&index);
            has_it.then(|| (key.clone(), format!("log/{first}-")))
        });
        found.context("no piece has that entry")
    }
}

fn assert_all_pass(results: Vec<Result<()>>) {
    let count = results.len();
    let failed = Vec::from_iter(results.into_iter().filter_map(Result::err));
    let texts = Vec::from_iter(failed.iter().map(|error| format!("{error:#}")));
    assert!(failed.is_empty(), "{} of {count} fail:\n\n{}", failed.len(), texts.join("\n\n"));
}

async fn try_written(seeds: Range<u64>, is_encrypted: bool) {
    use Trial::{PruneNothing, PruneOneBase, Restore, RestoreAfterLoss, Verify};
    let written = Written::write(is_encrypted).await.unwrap();
    let trials = [PruneNothing, PruneOneBase, Restore, Verify, RestoreAfterLoss];
    let all = seeds.flat_map(|seed| trials.map(|trial| (trial, seed)));
    // They wait for most of their time.
    let results = stream::iter(all).map(|(trial, seed)| written.try_seed(trial, seed));
    assert_all_pass(results.buffer_unordered(15).collect().await);
}

/// An archiver takes bases and prunes all the time, and is replaced once.
async fn keep_archive(
    site: &mut Site,
    bucket: &Bucket,
    store: &Endpoint,
    rounds: u64,
) -> Result<()> {
    const FLAGS: &str = "--base-every 1s --keep 1s";
    let sound = Endpoint::start(bucket).await?;
    let mut archiver = site.start_archiver(store, FLAGS)?;
    for round in 0..rounds {
        site.publish().await?;
        site.until_archived(&sound).await?;
        // The copy stands still.
        site.bases_in(&Endpoint::start(&bucket.copy()).await?).await?;
        if round == rounds / 2 {
            archiver.kill().await?;
            archiver = site.start_archiver(store, FLAGS)?;
        }
    }
    site.publish().await?;
    let ended = site.stop_archiver(archiver).await?;
    site.bases_in(&sound).await?;
    ended.blames_only_the_store()?;
    // An archiver that fails at its end has said that the last batch may be lacking.
    let least = if ended.is_ok { site.events } else { site.events - BATCH };

    site.testbed.kill(&[1]).await?;
    site.testbed.wipe(1).await?;
    let line =
        format!("restore {URL} --yes --data-dir {}", site.testbed.node(1)?.data_dir.display());
    site.run(Some(&sound), &line).await?.answer()?;
    site.testbed.restart(1).await?;
    site.testbed.leader().await?;
    let listed = site.command(None, "events ls orders --max 9999 --cloud-events").output().await?;
    let events = String::from_utf8(listed.stdout)?;
    for (at, line) in (0u64..).zip(events.lines()) {
        let event: Value = serde_json::from_str(line)?;
        let body = BASE64_STANDARD.encode(format!("batch-{}", at / BATCH));
        ensure!(event["data_base64"].as_str() == Some(&*body), "event {} is {event}", at + 1);
    }
    let found = events.lines().count() as u64;
    ensure!(found >= least, "{found} of {least} events are restored");
    Ok(())
}

async fn try_archivers(seeds: Range<u64>, rounds: u64, is_encrypted: bool) {
    let results = stream::iter(seeds).map(|seed| async move {
        let (mut site, bucket) = (Site::start(is_encrypted).await?, Bucket::default());
        let store = faulty(&bucket, seed).await?;
        let result = keep_archive(&mut site, &bucket, &store, rounds).await;
        result.with_context(|| format!("seed {seed}, after {:#?}", store.behave()))
    });
    assert_all_pass(results.buffered(4).collect().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answer_makes_prune_delete_too_much_or_a_restore_give_too_little() {
    if is_isolated().await {
        try_written(18..21, false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archiver_keeps_a_whole_archive_in_a_faulty_store() {
    if is_isolated().await {
        try_archivers(1..3, 4, false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: scripts/nightly runs it"]
async fn further_seeds_hold_for_a_clear_archive() {
    if is_isolated().await {
        try_written(1..18, false).await;
        try_archivers(3..7, 12, false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: scripts/nightly runs it"]
async fn further_seeds_hold_for_an_encrypted_archive() {
    if is_isolated().await {
        try_written(24..44, true).await;
        try_archivers(7..11, 12, true).await;
    }
}
