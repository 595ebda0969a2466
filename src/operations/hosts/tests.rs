//! A [`Watch`] with a real machine, on a clock that the test moves.

use std::time::{Duration, Instant};

use super::{LastKnown, View, Watch};
use crate::core::machine::{Batch, Command, Machine};
use crate::core::system::{Announcer, Kind};
use crate::types::{Code, HOST_FORGET_AFTER_MS, HostLoad, Name, NodeId, Timestamp};
use crate::wire::admin::{HostList, HostReport};

const NODES: &[NodeId] = &[NodeId(1), NodeId(2)];

struct World {
    machine: Machine,
    watch: Watch,
    announcer: Announcer,
    start: Instant,
    ms: u64,
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn view(machine: &Machine, start: Instant, ms: u64) -> View<'_> {
    let now = start + Duration::from_millis(ms);
    View { machine, nodes: NODES, now, stamp: Timestamp(ms * 1000) }
}

fn report(host: &str, cpu: u8) -> HostReport {
    let mut report = HostReport::new(name(host));
    (report.pool, report.load.cpu) = (Some(name("web")), Some(cpu));
    report
}

impl World {
    fn new() -> World {
        let (machine, announcer, start) = (Machine::new(), Announcer::default(), Instant::now());
        let watch = Watch::new(announcer.clone(), &LastKnown::default(), view(&machine, start, 0));
        World { machine, watch, announcer, start, ms: 0 }
    }

    fn view(&self) -> View<'_> {
        view(&self.machine, self.start, self.ms)
    }

    fn commit(&mut self, commands: Vec<Command>) {
        if !commands.is_empty() {
            let batch = Batch { tenure: self.machine.tenure(), stamp: self.view().stamp, commands };
            self.machine.apply(self.machine.applied() + 1, &batch);
        }
        self.watch.announce_changes(view(&self.machine, self.start, self.ms));
    }

    fn report(&mut self, report: &HostReport) -> Result<(), Code> {
        let command = self.watch.report(report, view(&self.machine, self.start, self.ms));
        self.commit(Vec::from_iter(command.map_err(|why| why.code)?));
        Ok(())
    }

    fn report_node(&mut self, node: u64) {
        let view = view(&self.machine, self.start, self.ms);
        self.watch.report_node(NodeId(node), HostLoad::default(), view);
    }

    /// Lets time pass, with a review every 100 ms.
    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.ms += 100;
            let commands = self.watch.review(view(&self.machine, self.start, self.ms));
            self.commit(commands);
        }
    }

    /// After `ms` without a leader, a node with a copy of the list takes over.
    fn fail_over(&mut self, ms: u64) {
        let mut last = LastKnown::default();
        last.keep_list(self.watch.list(self.view()), self.view().now);
        self.ms += ms;
        self.watch = Watch::new(self.announcer.clone(), &last, self.view());
    }

    fn drain(&mut self, host: &str, drained: bool) {
        self.commit(vec![Command::DrainHost { name: name(host), drained }]);
    }

    fn weights(&self) -> String {
        let hosts = self.watch.pool(&name("web"), self.view()).into_iter().flat_map(|p| p.hosts);
        let texts = hosts.map(|host| format!("{} {} {}", host.name, host.state, host.weight));
        texts.collect::<Vec<_>>().join(", ")
    }

    /// What was announced since the last call.
    fn events(&self) -> Vec<(Kind, String)> {
        let events = self.announcer.waiting();
        events.iter().for_each(|event| self.announcer.done(event.number));
        events.into_iter().map(|event| (event.kind, event.subject)).collect()
    }

    #[track_caller]
    fn expect(&self, weights: &str, events: &[(Kind, &str)]) {
        let events: Vec<_> = events.iter().map(|(kind, host)| (*kind, host.to_string())).collect();
        assert_eq!((self.weights().as_str(), self.events()), (weights, events));
    }
}

#[test]
fn a_host_joins_is_down_after_three_seconds_and_comes_back() {
    let mut world = World::new();
    world.report(&report("a", 20)).unwrap();
    world.expect("a up 80", &[(Kind::HostUp, "a")]);
    world.report(&report("a", 60)).unwrap();
    world.wait(2_900);
    world.expect("a up 60", &[]);
    assert_eq!(world.machine.applied(), 1, "a change of load is no fact");
    world.wait(100);
    world.expect("a down 0", &[(Kind::HostDown, "a")]);
    world.wait(5_000);
    world.report(&report("a", 40)).unwrap();
    world.expect("a up 60", &[(Kind::HostUp, "a")]);
    assert_eq!(world.machine.applied(), 3);
}

#[test]
fn a_failover_keeps_weights_and_announces_nothing_twice() {
    let mut world = World::new();
    world.report(&report("gone", 0)).unwrap();
    world.wait(3_000);
    world.report(&report("a", 70)).unwrap();
    world.report(&report("b", 10)).unwrap();
    world.drain("b", true);
    world.wait(2_000);
    assert_eq!(world.events().len(), 5);
    world.fail_over(10_000);
    world.wait(2_900);
    world.expect("a up 30, b draining 0, gone down 0", &[]);
    let ages =
        ["a", "gone"].map(|host| world.watch.host(&name(host), world.view()).unwrap().age_ms);
    assert_eq!(ages, [14_900, 17_900]);
    world.report(&report("a", 70)).unwrap();
    world.wait(100);
    world.expect("a up 30, b down 0, gone down 0", &[(Kind::HostDown, "b")]);
}

#[test]
fn a_leader_that_was_paused_blames_no_host() {
    let mut world = World::new();
    world.report(&report("a", 0)).unwrap();
    world.ms += 10_000;
    world.wait(3_000);
    world.expect("a up 100", &[(Kind::HostUp, "a")]);
    world.wait(100);
    world.expect("a down 0", &[(Kind::HostDown, "a")]);
}

#[test]
fn a_drain_outlasts_a_failing_service_and_silence() {
    let (mut world, mut failing) = (World::new(), report("a", 0));
    failing.problem = Some("HTTP 500".into());
    world.report(&report("a", 0)).unwrap();
    world.drain("a", true);
    world.expect("a draining 0", &[(Kind::HostUp, "a"), (Kind::HostDraining, "a")]);
    world.report(&failing).unwrap();
    assert_eq!(world.announcer.waiting()[0].data["reason"], "HTTP 500");
    world.wait(HOST_FORGET_AFTER_MS + 10_000);
    world.expect("a down 0", &[(Kind::HostDown, "a")]);
    world.report(&report("a", 0)).unwrap();
    world.drain("a", false);
    world.expect("a up 100", &[(Kind::HostDraining, "a"), (Kind::HostUp, "a")]);
}

#[test]
fn a_silent_host_is_forgotten_after_an_hour_whoever_leads() {
    let mut world = World::new();
    world.report(&report("a", 0)).unwrap();
    world.wait(3_000);
    world.fail_over(HOST_FORGET_AFTER_MS - 100);
    world.wait(100);
    world.expect("a down 0", &[(Kind::HostUp, "a"), (Kind::HostDown, "a")]);
    world.wait(100);
    world.expect("", &[]);
    world.report(&report("a", 0)).unwrap();
    world.commit(vec![Command::ForgetHost { name: name("a") }]);
    world.expect("", &[(Kind::HostUp, "a"), (Kind::HostDown, "a")]);
}

#[test]
fn of_two_agents_with_one_name_the_earlier_is_refused_while_the_later_reports() {
    let mut world = World::new();
    for (wait, instance, outcome) in [
        (0, 1, Ok(())),
        (0, 2, Ok(())),
        (1_000, 1, Err(Code::NotAllowed)),
        (0, 2, Ok(())),
        (2_900, 1, Err(Code::NotAllowed)),
        (100, 1, Ok(())),
    ] {
        let mut report = report("a", 0);
        report.instance = instance;
        world.wait(wait);
        assert_eq!(world.report(&report), outcome, "at {} ms", world.ms);
    }
}

#[test]
fn nodes_are_listed_and_announced_but_never_enter_the_log() {
    let mut world = World::new();
    let states = |world: &World| {
        let hosts = world.watch.list(world.view()).hosts.into_iter();
        hosts.map(|host| format!("{} {}", host.name, host.state)).collect::<Vec<_>>()
    };
    [2, 9].into_iter().for_each(|node| world.report_node(node));
    world.wait(3_100);
    assert_eq!(states(&world), ["node.1 down", "node.2 down"]);
    world.expect("", &[(Kind::HostDown, "node.2")]);
    world.fail_over(0);
    world.wait(5_000);
    world.report_node(2);
    assert_eq!(states(&world), ["node.1 down", "node.2 up"]);
    world.expect("", &[(Kind::HostUp, "node.2")]);
    assert_eq!(world.report(&report("node.1", 0)), Err(Code::BadRequest));
    assert_eq!(world.machine.applied(), 0);
}

#[test]
fn the_next_leader_announces_a_dead_one_as_down_once() {
    let mut world = World::new();
    [1, 2].into_iter().for_each(|node| world.report_node(node));
    for expected in [&[(Kind::HostDown, "node.1")][..], &[]] {
        world.fail_over(100);
        for _ in 0..5 {
            world.report_node(2);
            world.wait(1_000);
        }
        world.expect("", expected);
    }
}

#[test]
fn a_node_keeps_the_newest_weights_that_it_has_seen() {
    let (mut world, mut last, web) = (World::new(), LastKnown::default(), name("web"));
    let weight = |last: &LastKnown| last.pool(&web).map(|(pool, _)| pool.hosts[0].weight);
    world.report(&report("a", 0)).unwrap();
    let (list, asked) = (world.watch.list(world.view()), world.view().now);
    last.keep_list(list.clone(), asked);
    assert_eq!(weight(&last), Some(100));
    world.wait(100);
    world.drain("a", true);
    last.keep_pool(world.watch.pool(&web, world.view()).unwrap(), world.view().now);
    last.keep_list(list, asked);
    assert_eq!(weight(&last), Some(0));
    last.keep_list(HostList::default(), world.view().now);
    assert_eq!(weight(&last), None);
}
