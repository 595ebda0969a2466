//! Changes the nodes' certificate files and sends SIGHUP. Records whether each node then serves
//! what it should, and whether the reload closed a connection or caused an election.

mod served;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::target::members;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::certificates::{self, Authority, Certificates};
use crate::testbed::{NodeInfo, Socket, Testbed};

/// How long a node may take to reload.
const RELOADED_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// A connection of this age is not that of a single request, so it is expected to stay.
const LASTING: Duration = Duration::from_millis(500);
/// How long connections and the leader are watched after the last reload.
const WATCHED_FOR: Duration = Duration::from_millis(500);

/// One step of a rotation, all of which happens in `begin`. The load must keep its connections.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rotation {
    pub step: Step,
}

/// What changes in the files. A change of CA is `TrustBoth`, `NewCa`, `Renew` and `DropOldCa`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Every node gets a new certificate and key.
    Renew,
    /// Every node gets a bundle of both CAs.
    TrustBoth,
    /// The other CA issues certificates from now on, and one follower gets the first.
    NewCa,
    /// Every node gets a set of files of which one is bad. The good ones are put back afterwards.
    BadFile,
    /// Every node gets a bundle of the issuing CA alone.
    DropOldCa,
}

impl Inject for Rotation {
    fn name(&self) -> String {
        let step = match self.step {
            Step::Renew => "renew",
            Step::TrustBoth => "trust_both",
            Step::NewCa => "new_ca",
            Step::BadFile => "bad_file",
            Step::DropOldCa => "drop_old_ca",
        };
        format!("rotation({step})")
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        (!testbed.options().tls).then(|| "a testbed under TLS".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let all = members(scene);
        scene.testbed.voters(all.len()).await?;
        let mut lasting = Vec::new();
        for id in &all {
            lasting.extend(scene.testbed.sockets(*id)?);
        }
        sleep(LASTING).await;
        let before = scene.testbed.until("there is a leader", |s| s.leader.is_some()).await?;
        lasting.retain(Socket::is_open);

        let mut targets = all.clone();
        if self.step == Step::NewCa {
            // A follower outlives the next kill, and then talks to nodes of the old CA.
            targets.retain(|id| before.leader.is_some_and(|leader| leader.0 != *id));
            targets.truncate(1);
        }
        let begun = scene.announce(self.name(), &targets, "");
        self.step.prepare(scene.testbed.certificates()?);
        let first_mistake = scene.rng.usize(..MISTAKES);
        for (nth, id) in targets.iter().enumerate() {
            let problem = self.step.reload(scene.testbed, *id, first_mistake + nth).await?;
            scene.record(What::Reloaded { node: *id, problem });
        }

        sleep(WATCHED_FOR).await;
        let closed = lasting.iter().filter(|socket| !socket.is_open());
        let closed = closed.map(|socket| (socket.node, socket.port)).collect();
        let after = scene.testbed.until("there is a leader", |s| s.leader.is_some()).await?;
        scene.record(What::AfterReload { closed, terms: [before.term, after.term] });
        let (key, count) = ("connections_watched".into(), lasting.len() as u64);
        scene.record(What::Note { key, count, text: String::new() });
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        Ok(String::new())
    }
}

impl Step {
    /// Changes which CA issues, or which are trusted.
    fn prepare(self, certificates: &mut Certificates) {
        match self {
            Step::TrustBoth => certificates.trusted = Authority::BOTH.into(),
            Step::NewCa => certificates.issuing = certificates.issuing.other(),
            Step::DropOldCa => certificates.trusted = vec![certificates.issuing],
            Step::Renew | Step::BadFile => {}
        }
    }

    /// Changes a node's files and lets it reload. Returns what the node then does wrong.
    async fn reload(
        self,
        testbed: &mut Testbed,
        id: u64,
        mistake: usize,
    ) -> Result<Option<String>> {
        let node = testbed.node(id)?;
        let logged = std::fs::read(&node.log)?.len();
        let (certificates, mut bad) = (testbed.certificates()?, None);
        match self {
            Step::Renew | Step::NewCa => certificates.renew(node.host, &node.addresses())?,
            Step::TrustBoth | Step::DropOldCa => certificates.write(node.host)?,
            Step::BadFile => bad = Some(write_badly(certificates, &node, mistake)?),
        }
        testbed.hang_up(id)?;
        let certificates = &*testbed.certificates()?;
        let problem = until_right(async || {
            if let Some(bad) = &bad {
                let log = std::fs::read(&node.log)?;
                let said = String::from_utf8_lossy(log.get(logged..).unwrap_or_default());
                let bad = bad.display().to_string();
                let named = said.split_once("ERROR").is_some_and(|(_, error)| error.contains(&bad));
                ensure!(named, "its log has no error that names the bad file {bad}");
            }
            served::check(certificates, &node).await
        })
        .await;
        // A node that is killed later must be able to start.
        certificates.write(node.host)?;
        Ok(problem.err().map(|problem| format!("{problem:#}")))
    }
}

/// The number of ways in which [`write_badly`] spoils a set of files.
const MISTAKES: usize = 3;

/// Writes a new certificate and key, and spoils one file of the set. Returns that file. The node
/// must not take the good part of such a set either.
fn write_badly(certificates: &Certificates, node: &NodeInfo, mistake: usize) -> Result<PathBuf> {
    let (files, old) = (certificates.files(node.host), certificates.identity(node.host)?);
    let new = certificates.issue(certificates.issuing, &node.addresses())?;
    let pem = new.certificate.pem();
    let good = [(files.cert.clone(), pem.clone()), (files.key.clone(), new.key.serialize_pem())];
    let (bad, text) = match mistake % MISTAKES {
        0 => (files.cert, pem[..pem.len() / 2].into()),
        1 => (files.key, old.key.serialize_pem()),
        _ => (files.ca, String::new()),
    };
    // The bad file first: a node notices changes by itself, and must never find a good new set.
    certificates::write(&bad, &text)?;
    for (file, text) in good.iter().filter(|(file, _)| *file != bad) {
        certificates::write(file, text)?;
    }
    Ok(bad)
}

/// Repeats a check until it passes. Returns its last failure after [`RELOADED_WITHIN`].
async fn until_right(check: impl AsyncFn() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + RELOADED_WITHIN;
    let mut last = anyhow!("it did not answer a handshake");
    while Instant::now() < deadline {
        match timeout_at(deadline, check()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(problem)) => last = problem,
            Err(_) => break,
        }
        sleep(LOOK_EVERY).await;
    }
    Err(last)
}
