//! Common steps of the damage faults: stop a node, damage its files and restart it. A quarantined
//! node is then replaced as an operator would replace it, or rejoins by itself.

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use aqueduct::wire::admin::ClusterStatus;
use serde::{Deserialize, Serialize};

use super::target::Target;
use super::{FaultContext, FaultState};
use crate::history::What;
use crate::testbed::{State, Testbed};

/// Note key. The count is the milliseconds from starting a damaged node to its refusal to serve.
pub const REFUSED: &str = "refused_after_ms";
/// Note key. The count is the milliseconds from starting a damaged node until it has rejoined as a
/// voter under a new id.
pub const REJOINED: &str = "rejoined_after_ms";
/// Note key: a node was killed while rejoining.
const KILLED_MIDWAY: &str = "killed_while_rejoining";
/// The longest delay before that kill.
const MIDWAY_MS: u64 = 400;

/// The kind of file to damage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    Log,
    Vote,
    Snapshot,
    Segment,
    Manifest,
}

/// How many redundant copies (register slots, retained snapshots) to damage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Copies {
    #[default]
    One,
    All,
}

/// The required reaction of a node to damage when it starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Expect {
    /// Acknowledged data is lost, so the node must not vote, lead or serve.
    Quarantine,
    /// Another copy exists, so the node must start without loss.
    Repair,
    /// The node starts; the damage is detected if the event is read.
    OnRead,
    /// Both reactions are valid, because the fault cannot tell whether the damaged data was live.
    Either,
    /// No live data has changed.
    Nothing,
    /// The directory is a consistent older state. A node cannot detect that, so nothing is
    /// required.
    Unnoticed,
}

/// Damage that was done to one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub node: u64,
    /// Path below the data directory.
    pub file: String,
    pub how: String,
    pub expect: Expect,
}

/// How a damaged node behaved after its restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observed {
    pub node: u64,
    pub state: State,
    /// When the node was started, and how long it took to report a state.
    pub start: Instant,
    pub after_ms: u64,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Part::Log => "log",
            Part::Vote => "vote",
            Part::Snapshot => "snapshot",
            Part::Segment => "segment",
            Part::Manifest => "manifest",
        })
    }
}

impl fmt::Display for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Copies::One => "one copy",
            Copies::All => "all copies",
        })
    }
}

/// The result of damaging a directory: the file, a description, and the expected reaction.
pub type Done = Vec<(String, String, Expect)>;

/// Kills the chosen nodes, damages their directories with `work`, records the damage, and restarts
/// them.
pub(super) async fn damage_nodes(
    scene: &mut FaultContext<'_>,
    name: String,
    whom: &Target,
    work: impl Fn(&Path, &mut fastrand::Rng) -> Result<Done>,
) -> Result<FaultState> {
    let targets = whom.choose(scene).await?;
    let mut begun = scene.announce(name, &targets, "");
    scene.testbed.kill(&targets).await?;
    for node in &targets {
        let dir = scene.testbed.node(*node)?.data_dir;
        let done = work(&dir, scene.rng)?;
        note(scene, &mut begun, *node, done);
    }
    observe(scene, &mut begun).await?;
    Ok(begun)
}

/// Records the damage done to a stopped node.
pub(super) fn note(scene: &FaultContext<'_>, begun: &mut FaultState, node: u64, done: Done) {
    for (file, how, expect) in done {
        let damage = Damage { node, file, how, expect };
        scene.record(match expect {
            Expect::Quarantine => {
                What::Damaged { node, file: damage.file.clone(), how: damage.how.clone() }
            }
            _ => What::Touched {
                node,
                file: damage.file.clone(),
                how: format!("{}: {expect:?}", damage.how),
                harmless: matches!(expect, Expect::Repair | Expect::Nothing),
            },
        });
        begun.damage.push(damage);
    }
}

/// Starts the targets and records the states that they report.
pub(super) async fn observe(scene: &mut FaultContext<'_>, begun: &mut FaultState) -> Result<()> {
    for node in begun.targets.clone() {
        let start = Instant::now();
        let reported = scene.testbed.restart(node).await?;
        let after_ms = start.elapsed().as_millis() as u64;
        let state = quarantine(node, scene.testbed).unwrap_or(reported);
        let key = match state {
            State::Quarantined(_) => "quarantined",
            State::Ready => "ready after damage",
            _ => "ended after damage",
        };
        if let State::Quarantined(_) = state {
            let (key, text) = (REFUSED.into(), format!("node {node}"));
            scene.record(What::Note { key, count: after_ms, text });
        }
        let text = format!("node {node} after {after_ms} ms: {state:?}");
        scene.record(What::Note { key: key.into(), count: 1, text });
        begun.observed.push(Observed { node, state, start, after_ms });
    }
    Ok(())
}

/// Restores nodes that are quarantined or do not start: by automatic rejoin if the testbed enables
/// it, otherwise by replacing them.
pub(super) async fn restore(begun: &FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
    let mut done = Vec::new();
    for Observed { node, state, start, .. } in &begun.observed {
        let may_be_found_later = |damage: &Damage| {
            damage.node == *node && matches!(damage.expect, Expect::Either | Expect::Unnoticed)
        };
        let state = if *state == State::Ready && begun.damage.iter().any(may_be_found_later) {
            state_after_replication(*node, scene.testbed).await?
        } else {
            state.clone()
        };
        done.extend(match state {
            State::Ready => None,
            State::Quarantined(_) if scene.testbed.options().rejoins => {
                Some(rejoin(*node, *start, scene).await?)
            }
            _ => Some(replace(*node, scene).await?),
        });
    }
    Ok(done.join(", "))
}

/// Waits until the node has applied what is committed now, or is quarantined. A node that has lost
/// entries above its high-water mark starts normally, and learns of the loss from the leader.
async fn state_after_replication(node: u64, testbed: &Testbed) -> Result<State> {
    let status = testbed.until("there is a leader", |status| status.leader.is_some()).await?;
    let committed = status.nodes.iter().map(|report| report.committed).max().unwrap_or(0);
    let is_decided = |status: &ClusterStatus| {
        let report = status.nodes.iter().find(|report| report.id.0 == node);
        report.is_some_and(|report| report.applied >= committed)
            || quarantine(node, testbed).is_some()
    };
    testbed.until(&format!("node {node} catches up or is quarantined"), is_decided).await?;
    Ok(quarantine(node, testbed).unwrap_or(State::Ready))
}

/// The state of a node that is quarantined, or was so before it cleared its data.
fn quarantine(node: u64, testbed: &Testbed) -> Option<State> {
    let successor = testbed.registry().successor(node).ok()?;
    if successor.cleared.last() == Some(&node) {
        return Some(State::Quarantined("it has given its data up since".into()));
    }
    Some(successor.state).filter(|state| matches!(state, State::Quarantined(_)))
}

/// Removes the node from the cluster, wipes it, and joins it under a new id.
pub(super) async fn replace(node: u64, scene: &mut FaultContext<'_>) -> Result<String> {
    scene.testbed.kill(&[node]).await?;
    scene.testbed.remove(node).await?;
    let new = scene.testbed.replace(node).await?;
    scene.record(What::Wiped { node });
    Ok(format!("node {node} was replaced by node {new}"))
}

/// Waits until the node votes under a new id. Sometimes kills it while it is rejoining.
async fn rejoin(node: u64, start: Instant, scene: &mut FaultContext<'_>) -> Result<String> {
    if scene.rng.bool() {
        let moment = Duration::from_millis(scene.rng.u64(..MIDWAY_MS));
        tokio::time::sleep(moment).await;
        if scene.testbed.start_over(node).await? {
            let text = format!("node {node}, {:?} after its start", start.elapsed());
            scene.record(What::Note { key: KILLED_MIDWAY.into(), count: 1, text });
        }
    }
    let (new, ready_at) = scene.testbed.rejoined(node).await?;
    let took = ready_at.saturating_duration_since(start).as_millis() as u64;
    let text = format!("node {node} is node {new}");
    scene.record(What::Note { key: REJOINED.into(), count: took, text });
    Ok(format!("node {node} has rejoined as node {new} after {took} ms"))
}
