//! `drill`: takes the leader of a deployed cluster away, under the demo's traffic on a channel of its own.

mod report;
mod shell;

use std::time::{Duration, Instant};

use futures::FutureExt;

use self::report::{Report, Round};
use super::traffic::{Outage, SharedTally, Traffic};
use crate::args::{self, Common};
use crate::support::connect::{self, Admin};
use crate::support::exit::{Exit, Failure};
use crate::support::interrupt::Interrupts;
use crate::support::{confirm, output};
use crate::types::advice;
use crate::types::{Name, NodeId, Qos, QosKey};
use crate::wire::admin::{Audit, ClusterStatus, NodeReport, Role};

/// The supplier's events per second.
const RATE: u64 = 200;
/// The events that are acknowledged before and after each fault.
const EVENTS_BETWEEN: u64 = RATE / 2;
/// The limits of the channel, which stays behind if the drill is killed.
const LIMITS: [(QosKey, Option<i64>); 3] = [
    (QosKey::MAX_QUEUE_BYTES, Some(8 << 20)),
    (QosKey::HISTORY_EVENTS, Some(0)),
    (QosKey::INACTIVITY_EXPIRY, Some(3_600_000)),
];
/// The longest wait for another leader after the fault, and for the last deliveries.
const EFFECT_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// Why a drill ends early, and the exit code for it.
type Problem = (Exit, String);

struct Drill<'a> {
    flags: &'a args::Drill,
    admin: Admin,
    tally: SharedTally,
    interrupts: Interrupts,
    /// The value of `--wait`.
    wait: Duration,
    report: Report,
}

/// Runs the drill.
pub async fn run(common: &Common, flags: &args::Drill) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    let status = admin.status(false).await?.value;
    if let Err(why) = spare_leader(&status) {
        let failure = Failure::from(anyhow::anyhow!("{why}"))
            .hint(concat!(advice!(status), " shows the nodes"));
        return Err(Failure { exit: Exit::Refused, code: "no_spare_node".into(), ..failure });
    }
    if confirm::is_wanted(flags.yes) {
        let (cluster, rounds) = (status.cluster_id, flags.rounds);
        let question = format!(
            "Take the leader of cluster {cluster} away {rounds} times? Its clients will pause."
        );
        confirm::ask(&question, "no drill was run").await?;
    }
    let wait = connect::seconds("--wait", flags.wait)?;
    let client = connect::client(common).await?;
    let channel =
        Name::new(format!("drill-{:08x}", fastrand::u32(..))).map_err(anyhow::Error::from)?;
    let interrupts = Interrupts::catch()?;
    let (tally, report) = (SharedTally::new(), Report::default());
    let mut drill = Drill { flags, admin, tally, interrupts, wait, report };
    drill.admin.create_channel_with(&channel, &Qos::from_iter(LIMITS)).await?;
    eprintln!("publishing {RATE} events a second to the channel {channel}");

    let outcome =
        match Traffic::start(&client, &channel, RATE, (&drill.tally, &Outage::default())).await {
            Ok(traffic) => Ok(drill.play(traffic).await),
            Err(failure) => Err(failure),
        };
    client.close();
    if let Err(error) = drill.admin.remove_channel(&channel).await {
        let hint = format!("run {}", advice!(channel_rm, channel));
        output::warn(&format!("the drill's channel was not removed: {error}"), &hint);
    }
    let exit = outcome?;
    output::result(common.output, &drill.report, Report::text);
    Ok(exit)
}

/// The leader, if the other voters are a healthy majority without it.
fn spare_leader(status: &ClusterStatus) -> Result<&NodeReport, String> {
    // A node that is down may be a voter.
    let voters = status.nodes.iter().filter(|node| node.role != Role::Learner).count();
    let is_healthy = |node: &&NodeReport| node.role == Role::Follower && node.state == "healthy";
    let followers = status.nodes.iter().filter(is_healthy).count();
    let leader = status.nodes.iter().find(|node| Some(node.id) == status.leader);
    leader.filter(|_| followers > voters / 2).ok_or_else(|| {
        let needed = voters / 2 + 1;
        format!("the cluster cannot spare a node: it needs {needed} healthy followers, and has {followers}")
    })
}

impl Drill<'_> {
    /// Plays the rounds and makes the checks.
    async fn play(&mut self, mut traffic: Traffic) -> Exit {
        let mut played = Ok(());
        for number in 1..=self.flags.rounds {
            played = self.round(number).await;
            if played.is_err() {
                break;
            }
        }
        // Without a majority the last answers take until their deadline.
        let _ = tokio::time::timeout(self.wait.min(EFFECT_WITHIN), traffic.stop_supplier()).await;
        let checked = self.check().await;
        (self.report.problem_exit, self.report.problem) = played.and(checked).err().unzip();
        self.report.conclude(&self.tally.lock())
    }

    async fn round(&mut self, number: u32) -> Result<(), Problem> {
        self.until_acknowledged().await?;
        let before = self.status_before_fault().await?;
        let leader = spare_leader(&before).map_err(|why| (Exit::Refused, why))?;
        let node = leader.id;
        eprintln!("round {number}: taking the leader away, node {node}");
        self.tally.lock().take_gap();
        let successor = self.displace(leader, before.term).await;
        let resumed = match &successor {
            Ok(_) => self.until_acknowledged().await,
            Err(problem) => Err(problem.clone()),
        };
        if let Some(command) = &self.flags.heal {
            eprintln!("round {number}: healing node {node}");
            if let Err(error) = shell::run(command, leader, self.wait).await {
                output::warn(&format!("--heal failed: {error:#}"), "check that the node runs");
            }
        }
        let healed = match resumed {
            Ok(()) => self.until_healed(node).await,
            Err(problem) => Err(problem),
        };
        let gap_ms = self.tally.lock().take_gap().as_millis() as u64;
        self.report.rounds.push(Round { node, successor: successor.ok(), gap_ms });
        healed
    }

    /// The first status in which the leader can be spared, or the last one within `--wait`. A busy
    /// follower can be missing from a single status.
    async fn status_before_fault(&mut self) -> Result<ClusterStatus, Problem> {
        let began = Instant::now();
        let mut is_announced = false;
        loop {
            let answer =
                self.admin.status(false).await.map_err(|error| unknown(error.to_string()))?;
            if spare_leader(&answer.value).is_ok() || began.elapsed() >= self.wait {
                return Ok(answer.value);
            }
            if !is_announced {
                eprintln!("waiting until the cluster can spare a node");
                is_announced = true;
            }
            self.pause().await?;
        }
    }

    /// Makes the fault, and returns the next leader. With a supervisor that
    /// restarts nodes it may be the same node, in a later term.
    async fn displace(&mut self, leader: &NodeReport, term: u64) -> Result<NodeId, Problem> {
        let made = match &self.flags.fault {
            Some(command) => shell::run(command, leader, self.wait).await,
            None => self.admin.transfer(None).await.map(drop).map_err(anyhow::Error::from),
        };
        if let Err(error) = made {
            output::warn(&format!("the fault may not have been made: {error:#}"), "");
        }
        let admin = self.admin.clone();
        let successor = async || {
            let status = admin.status(false).await.ok()?.value;
            status.leader.filter(|_| status.term > term)
        };
        let missing = format!("the fault did not displace the leader, node {}", leader.id);
        self.until(self.wait.min(EFFECT_WITHIN), missing, successor).await
    }

    async fn until_healed(&mut self, node: NodeId) -> Result<(), Problem> {
        let admin = self.admin.clone();
        let healed = async || {
            let status = admin.status(false).await.ok()?.value;
            let report = status.nodes.iter().find(|report| report.id == node)?;
            let is_back = report.state == "healthy" && report.leader == status.leader;
            (is_back && spare_leader(&status).is_ok()).then_some(())
        };
        let missing = format!("node {node} is not healthy again after {:?}", self.wait);
        self.until(self.wait, missing, healed).await
    }

    async fn until_acknowledged(&mut self) -> Result<(), Problem> {
        let tally = self.tally.clone();
        let wanted = tally.lock().acked() + EVENTS_BETWEEN;
        let missing = format!("the cluster acknowledged too few events in {:?}", self.wait);
        self.until(self.wait, missing, async || (tally.lock().acked() >= wanted).then_some(()))
            .await
    }

    /// Waits for the last deliveries, and compares the nodes.
    async fn check(&mut self) -> Result<(), Problem> {
        let deadline = Instant::now() + self.wait.min(EFFECT_WITHIN);
        while self.tally.lock().missing() > 0 && Instant::now() < deadline {
            self.pause().await?;
        }
        let audit = self.admin.audit().await.map_err(|error| unknown(error.to_string()))?.value;
        self.report.audit_equal = agreement(&audit);
        // A node that was down before the drill is no reason to fail it.
        Ok(())
    }

    /// Polls until `found` has a value, or else fails with the message `missing`.
    async fn until<T>(
        &mut self,
        limit: Duration,
        missing: String,
        found: impl AsyncFn() -> Option<T>,
    ) -> Result<T, Problem> {
        let began = Instant::now();
        while began.elapsed() < limit {
            self.pause().await?;
            tokio::select! { biased;
                () = self.interrupts.any() => return Err(interrupted()),
                found = found() => if let Some(found) = found {
                    return Ok(found);
                },
            }
        }
        Err(unknown(missing))
    }

    async fn pause(&mut self) -> Result<(), Problem> {
        tokio::time::sleep(POLL_EVERY).await;
        self.interrupts.any().now_or_never().map_or(Ok(()), |()| Err(interrupted()))
    }
}

/// Whether the nodes agree. `None` if those that answered do, and others did not answer.
fn agreement(audit: &Audit) -> Option<bool> {
    let answers: Vec<_> = audit.nodes.iter().filter(|node| node.hash.is_some()).collect();
    let agree = answers.iter().all(|node| node.ledger_ok && node.hash == answers[0].hash);
    (audit.equal || !agree).then_some(audit.equal)
}

fn unknown(why: String) -> Problem {
    (Exit::Unknown, why)
}

fn interrupted() -> Problem {
    unknown("the drill was interrupted".into())
}
