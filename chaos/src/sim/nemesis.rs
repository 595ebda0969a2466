//! Executes the fault schedule of a simulation.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::cluster::{Cluster, Slot};
use super::executor;
use super::link_profile::LinkProfile;
use super::net::Link;
use super::plan::{Cut, Left, Step, Timed};
use crate::history::{Stage, What};

/// A removal never leaves fewer voters than this.
const VOTERS_MIN: usize = 3;
/// A membership change asked for during faults is given up after this long.
const CHANGE_MAX: Duration = Duration::from_secs(6);
/// Power is cut after this time even if the disk has removed no file.
const REMOVAL_MAX_MS: u64 = 3_000;

/// Spawns a task for each fault of the schedule. Each fault undoes itself.
///
/// Returns the number of faults that have not ended. A cluster can have a leader while some go on.
pub fn schedule_faults(cluster: &Cluster, steps: &[Timed]) -> Arc<AtomicUsize> {
    let open_faults = Arc::new(AtomicUsize::new(0));
    // An edit must not be recorded as a fault, which would excuse duplicates.
    for timed in steps.iter().filter(|timed| !matches!(timed.step, Step::Edit { .. })).cloned() {
        let cluster = cluster.clone();
        let open_faults = open_faults.clone();
        open_faults.fetch_add(1, Ordering::Relaxed);
        executor::spawn(async move {
            executor::sleep(Duration::from_millis(timed.at_ms)).await;
            cluster.suffer(timed.step).await;
            open_faults.fetch_sub(1, Ordering::Relaxed);
        });
    }
    open_faults
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl Cluster {
    async fn suffer(&self, step: Step) {
        let name = step.name();
        let slots = self.targets(&step);
        self.fault(name, &slots, Stage::Begin, &format!("{step:?}"));
        match step {
            Step::Crash { left, silent, for_ms, .. } => {
                slots.iter().for_each(|slot| self.hold(*slot));
                slots.iter().for_each(|slot| self.kill(*slot, left, silent));
                self.revive(&slots, for_ms).await;
            }
            Step::CutPowerWithin { changes, for_ms, .. } => {
                slots.iter().for_each(|slot| {
                    self.disk(*slot, |disk| disk.cut_power_after(changes));
                });
                let moment = self.chance().draw(|chance| chance.u64(1..200));
                executor::sleep(ms(moment)).await;
                self.cut_power(&slots, for_ms).await;
            }
            Step::CutPowerAtRemoval { changes, for_ms, .. } => {
                slots.iter().for_each(|slot| {
                    self.disk(*slot, |disk| disk.cut_power_after_removal(changes));
                });
                let dark = |slot: &Slot| self.disk(*slot, |disk| !disk.has_power()) == Some(true);
                let mut waited = 0;
                while waited < REMOVAL_MAX_MS && !slots.iter().any(dark) {
                    executor::sleep(ms(1)).await;
                    waited += 1;
                }
                self.cut_power(&slots, for_ms).await;
            }
            Step::Restart { for_ms, .. } => {
                for slot in &slots {
                    self.hold(*slot);
                    self.stop(*slot).await;
                }
                self.revive(&slots, for_ms).await;
            }
            Step::Partition { cut, for_ms } => {
                let links = self.links(cut, &slots);
                self.fabric().block(links.clone());
                executor::sleep(ms(for_ms)).await;
                self.fabric().unblock(links);
            }
            Step::StallLarge { cut, for_ms } => {
                let links = self.links(cut, &slots);
                self.fabric().stall_large(&links);
                executor::sleep(ms(for_ms)).await;
                self.fabric().pass_large(&links);
            }
            Step::Storm { weather, for_ms } => {
                self.fabric().set_profile(weather);
                executor::sleep(ms(for_ms)).await;
                self.fabric().reset_profile();
            }
            Step::BadLink { weather, for_ms, .. } => {
                self.bad_links(&slots, weather, for_ms).await;
            }
            Step::SlowDisk { longest_ms, for_ms, .. } => {
                slots.iter().for_each(|slot| self.slow_disk(*slot, ms(longest_ms)));
                executor::sleep(ms(for_ms)).await;
                slots.iter().for_each(|slot| self.slow_disk(*slot, Duration::ZERO));
            }
            Step::FailingSync { for_ms, .. } => {
                slots.iter().for_each(|slot| self.fail_sync(*slot, true));
                executor::sleep(ms(for_ms)).await;
                slots.iter().for_each(|slot| self.fail_sync(*slot, false));
            }
            Step::FullDisk { for_ms, leave, .. } => {
                slots.iter().for_each(|slot| self.fill(*slot, Some(leave)));
                executor::sleep(ms(for_ms)).await;
                slots.iter().for_each(|slot| self.fill(*slot, None));
            }
            Step::FlipBit { choice, .. } => self.flip(&slots, choice).await,
            Step::LoseLog { .. } => self.lose_log(&slots).await,
            Step::Clock { ahead_ms, .. } => {
                slots.iter().for_each(|slot| self.set_clock(*slot, ahead_ms));
            }
            Step::Transfer => self.transfer().await,
            Step::Grow => {
                let joined = self.join(self.new_host(), self.allow(CHANGE_MAX, 10)).await;
                self.note(if joined { "joined" } else { "joins_given_up" }, "");
            }
            Step::Shrink { .. } => self.shrink(&slots).await,
            Step::Edit { .. } => {}
        }
        self.fault(name, &slots, Stage::End, "");
    }

    fn fault(&self, fault: &str, slots: &[Slot], stage: Stage, detail: &str) {
        let targets = slots.iter().map(|slot| self.id(*slot)).collect();
        let detail = detail.to_owned();
        self.record("nemesis", What::Fault { fault: fault.into(), targets, stage, detail });
    }

    fn targets(&self, step: &Step) -> Vec<Slot> {
        match step {
            Step::Crash { who, .. }
            | Step::CutPowerWithin { who, .. }
            | Step::CutPowerAtRemoval { who, .. }
            | Step::Restart { who, .. }
            | Step::BadLink { who, .. }
            | Step::SlowDisk { who, .. }
            | Step::FailingSync { who, .. }
            | Step::FullDisk { who, .. }
            | Step::FlipBit { who, .. }
            | Step::LoseLog { who }
            | Step::Clock { who, .. }
            | Step::Shrink { who } => self.find(*who),
            Step::Partition { cut, .. } | Step::StallLarge { cut, .. } => match cut {
                Cut::Around(who) | Cut::From(who) | Cut::To(who) | Cut::Clients(who) => {
                    self.find(*who)
                }
                Cut::BetweenFollowers | Cut::Bridge | Cut::Ring => self.slots(),
            },
            Step::Storm { .. } | Step::Transfer | Step::Grow | Step::Edit { .. } => Vec::new(),
        }
    }

    /// Cuts the power of nodes without resetting their connections.
    async fn cut_power(&self, slots: &[Slot], for_ms: u64) {
        slots.iter().for_each(|slot| self.hold(*slot));
        slots.iter().for_each(|slot| self.kill(*slot, Left::Some, true));
        self.revive(slots, for_ms).await;
    }

    async fn revive(&self, slots: &[Slot], after_ms: u64) {
        executor::sleep(ms(after_ms)).await;
        for slot in slots {
            self.release(*slot).await;
        }
    }

    /// The directed links between nodes, and to clients, that a cut blocks.
    pub(super) fn links(&self, cut: Cut, slots: &[Slot]) -> Vec<Link> {
        let all = self.slots();
        let leader = self.leader();
        let at = |slot: &Slot| all.iter().position(|other| other == slot).unwrap_or(0);
        let (count, middle) = (all.len(), all.len() / 2);
        let blocks = |from: &Slot, to: &Slot| match cut {
            Cut::Around(_) => slots.contains(from) != slots.contains(to),
            Cut::From(_) => slots.contains(from),
            Cut::To(_) => slots.contains(to),
            Cut::BetweenFollowers => Some(*from) != leader && Some(*to) != leader,
            Cut::Bridge => {
                (at(from) < middle && at(to) > middle) || (at(to) < middle && at(from) > middle)
            }
            Cut::Ring => {
                let apart = at(from).abs_diff(at(to));
                let apart = apart.min(count - apart);
                apart > count.div_ceil(2) / 2
            }
            Cut::Clients(_) => false,
        };
        let host = |slot: &Slot| self.site().node(*slot);
        let mut links = Vec::new();
        for from in &all {
            for to in all.iter().filter(|to| *to != from) {
                if blocks(from, to) {
                    links.push((host(from), host(to)));
                }
            }
        }
        if matches!(cut, Cut::Clients(_)) {
            links.extend(self.client_links(slots));
        }
        links
    }

    fn client_links(&self, slots: &[Slot]) -> Vec<Link> {
        let mut links = Vec::new();
        for client in self.fabric().clients() {
            for slot in slots {
                let host = self.site().node(*slot);
                links.push((client.clone(), host.clone()));
                links.push((host, client.clone()));
            }
        }
        links
    }

    async fn bad_links(&self, slots: &[Slot], weather: LinkProfile, for_ms: u64) {
        let host = |slot| self.site().node(slot);
        let links: Vec<Link> = (self.slots().into_iter())
            .flat_map(|other| slots.iter().map(move |slot| (other, *slot)))
            .filter(|(a, b)| a != b)
            .flat_map(|(a, b)| [(host(a), host(b)), (host(b), host(a))])
            .collect();
        links.iter().for_each(|link| self.fabric().set_link(link.clone(), Some(weather)));
        executor::sleep(ms(for_ms)).await;
        links.iter().for_each(|link| self.fabric().set_link(link.clone(), None));
    }

    async fn transfer(&self) {
        let Some(leader) = self.leader().and_then(|leader| self.replica(leader)) else { return };
        let moved = tokio::select! { biased;
            moved = leader.transfer(None) => moved.is_ok(),
            () = executor::sleep(self.allow(CHANGE_MAX, 10)) => false,
        };
        self.note(if moved { "transferred" } else { "transfers_given_up" }, "");
    }

    async fn shrink(&self, slots: &[Slot]) {
        let Some(slot) = slots.first().copied() else { return };
        if self.slots().len() <= VOTERS_MIN {
            return self.note("removals_left_out", "");
        }
        let left = self.leave(slot, self.allow(CHANGE_MAX, 10)).await;
        self.note(if left { "removed" } else { "removals_given_up" }, "");
    }
}
