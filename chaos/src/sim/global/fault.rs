//! Injects faults between simulated clusters, and passes cluster-local faults to each cluster's
//! nemesis.

use std::time::Duration;

use super::plan::{Direction, GlobalFault, Place, Plan, Timed};
use super::world::World;
use crate::global::gaps::{Flow, longest_gap};
use crate::history::{Recorder, Stage, What};
use crate::sim::executor;
use crate::sim::nemesis;
use crate::sim::net::Link;
use crate::sim::plan;
use crate::sim::recorder::SimRecorder;

/// How long a leader hangs.
const HANG_FOR: Duration = Duration::from_secs(6);
/// The longest time without a crossing while leaders hang, which may be on both sides.
const GAP_MAX: Duration = Duration::from_secs(4);

/// Makes leaders look hung: their connections stay open and carry nothing. Checks that events keep
/// crossing. A cluster of one node is spared.
pub async fn hang(world: &World, plan: &Plan, place: Place, flows: &[Flow], scribe: &SimRecorder) {
    let fabric = world.clusters[0].fabric();
    let mut hosts = Vec::new();
    for cluster in &world.clusters {
        hosts.extend(cluster.slots().into_iter().map(|slot| cluster.site().node(slot)));
        hosts.extend(["c-reader", "c-supplier"].map(|client| cluster.site().host(client)));
    }
    let hit = plan.at(place).into_iter().map(|number| &world.clusters[number]);
    let hit = hit.filter(|cluster| cluster.slots().len() > 1);
    let leaders: Vec<_> =
        hit.filter_map(|cluster| Some(cluster.site().node(cluster.leader()?))).collect();
    if leaders.is_empty() {
        return;
    }
    let mut links = Vec::new();
    for leader in &leaders {
        for other in hosts.iter().filter(|host| *host != leader) {
            links.extend([(leader.clone(), other.clone()), (other.clone(), leader.clone())]);
        }
    }
    say(scribe, "leader-hung", Stage::Begin, format!("{leaders:?}"));
    fabric.block(links.clone());
    let gap = longest_gap(&world.env(), flows, HANG_FOR).await;
    fabric.unblock(links);
    say(scribe, "leader-hung", Stage::End, format!("{gap:?}"));
    gap.judge(GAP_MAX).into_iter().for_each(|broken| scribe.report_violation(broken));
}

/// Schedules all faults of the plan. Each undoes itself.
pub fn inject(world: &World, plan: &Plan, scribe: &SimRecorder) {
    for Timed { at_ms, trouble } in plan.steps.iter().cloned() {
        match trouble {
            GlobalFault::Within { place, step } => {
                let step = [plan::Timed { at_ms, step }];
                let hit = plan.at(place).into_iter().map(|number| &world.clusters[number]);
                for cluster in hit {
                    nemesis::schedule_faults(cluster, &step);
                }
            }
            GlobalFault::Cut { place, way, for_ms, late_ms } => {
                let (world, hit, scribe) = (world.clone(), plan.at(place), scribe.clone());
                executor::spawn(async move {
                    pass(at_ms).await;
                    let links = world.links(&hit, way);
                    say(&scribe, "link-cut", Stage::Begin, format!("{hit:?} {way:?}"));
                    world.clusters[0].fabric().block(links.clone());
                    pass(for_ms).await;
                    let late = Duration::from_millis(late_ms);
                    world.clusters[0].fabric().hold_up(&links, late);
                    world.clusters[0].fabric().unblock(links);
                    say(&scribe, "link-cut", Stage::End, format!("{hit:?}"));
                });
            }
            GlobalFault::LoseProxy { place } => {
                for number in plan.at(place) {
                    executor::spawn(lose_proxy(world.clone(), number, at_ms, scribe.clone()));
                }
            }
            GlobalFault::Narrow { place, rate, for_ms } => {
                let (world, hit, scribe) = (world.clone(), plan.at(place), scribe.clone());
                executor::spawn(async move {
                    pass(at_ms).await;
                    let links = world.links(&hit, Direction::Both);
                    say(&scribe, "link-narrow", Stage::Begin, format!("{hit:?} {rate}"));
                    world.clusters[0].fabric().narrow(&links, Some(rate));
                    pass(for_ms).await;
                    world.clusters[0].fabric().narrow(&links, None);
                    say(&scribe, "link-narrow", Stage::End, format!("{hit:?}"));
                });
            }
            GlobalFault::Change { place } => {
                for number in plan.at(place) {
                    let (world, scribe) = (world.clone(), scribe.clone());
                    executor::spawn(async move {
                        pass(at_ms).await;
                        if world.change_bridge(number, at_ms).await {
                            for stage in [Stage::Begin, Stage::End] {
                                say(&scribe, "bridge-changed", stage, format!("{number}"));
                            }
                        }
                    });
                }
            }
            GlobalFault::Pause { place, for_ms } => {
                for number in plan.at(place) {
                    let (world, scribe) = (world.clone(), scribe.clone());
                    executor::spawn(async move {
                        pass(at_ms).await;
                        say(&scribe, "bridge-paused", Stage::Begin, format!("{number}"));
                        world.pause(number, true).await;
                        pass(for_ms).await;
                        world.pause(number, false).await;
                        say(&scribe, "bridge-paused", Stage::End, format!("{number}"));
                    });
                }
            }
        }
    }
}

async fn lose_proxy(world: World, number: usize, at_ms: u64, scribe: SimRecorder) {
    pass(at_ms).await;
    if world.remove_import_proxy(number).await {
        for stage in [Stage::Begin, Stage::End] {
            say(&scribe, "proxy-lost", stage, format!("{number}"));
        }
    }
}

async fn pass(ms: u64) {
    executor::sleep(Duration::from_millis(ms)).await;
}

fn say(scribe: &SimRecorder, fault: &str, stage: Stage, detail: String) {
    let what = What::Fault { fault: fault.into(), targets: Vec::new(), stage, detail };
    scribe.record("nemesis", what);
}

impl World {
    /// The links between the nodes of members and those of the global cluster.
    fn links(&self, members: &[usize], way: Direction) -> Vec<Link> {
        let hosts = |number: usize| {
            let cluster = &self.clusters[number];
            cluster.slots().into_iter().map(|slot| cluster.site().node(slot)).collect::<Vec<_>>()
        };
        let mut links = Vec::new();
        for here in members.iter().flat_map(|number| hosts(*number)) {
            for there in hosts(0) {
                if way != Direction::In {
                    links.push((here.clone(), there.clone()));
                }
                if way != Direction::Out {
                    links.push((there, here.clone()));
                }
            }
        }
        links
    }
}
