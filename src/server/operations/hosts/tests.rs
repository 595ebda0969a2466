//! A [`Watch`] with a real machine, on a clock that the test moves.

use std::time::{Duration, Instant};

use super::{LastKnown, View, Watch};
use crate::core::machine::{Batch, Command, Machine};
use crate::core::system::{Announcer, Kind};
use crate::types::{Code, HOST_FORGET_AFTER_MS, HostLoad, HostState, Name, NodeId, Timestamp};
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
            self.machine.apply_batch(self.machine.applied() + 1, &batch);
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
        let hosts =
            self.watch.list(self.view()).hosts.into_iter().filter(|host| host.pool.is_some());
        let texts = hosts.map(|host| format!("{} {} {}", host.name, host.state, host.weight));
        texts.collect::<Vec<_>>().join(", ")
    }

    /// The hosts to which a load balancer sends requests.
    fn served(&self) -> String {
        let hosts = self.watch.pool(&name("web"), self.view()).into_iter().flat_map(|p| p.hosts);
        let texts = hosts.filter(|host| host.state == HostState::Up).map(|host| {
            format!("{} {}{}", host.name, host.weight, if host.held { " held" } else { "" })
        });
        texts.collect::<Vec<_>>().join(", ")
    }

    fn warnings(&self) -> Vec<String> {
        self.watch.list(self.view()).warnings.into_iter().map(|warning| warning.message).collect()
    }

    /// Lets seconds pass, in each of which these hosts report.
    fn run(&mut self, seconds: u64, reports: &[&HostReport]) {
        for _ in 0..seconds {
            reports.iter().for_each(|report| self.report(report).unwrap());
            self.wait(1_000);
        }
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
fn hosts_that_fall_silent_together_keep_their_weights_until_most_are_back() {
    let mut world = World::new();
    let [a, b, c, dead, mut failing] =
        ["a", "b", "c", "dead", "failing"].map(|host| report(host, 20));
    failing.problem = Some("HTTP 500".into());
    world.run(1, &[&a, &b, &c, &dead, &failing]);
    world.run(10, &[&a, &b, &c, &failing]);
    assert_eq!(world.served(), "a 80, b 80, c 80", "no hold begins while a host is up");
    world.run(1, &[&c]);
    world.wait(3_000);
    let held = "a 80 held, b 80 held, c 80 held";
    assert_eq!(world.served(), held);
    assert!(world.weights().starts_with("a down 0") && world.warnings()[0].contains("is held: 3"));
    world.fail_over(10_000);
    assert_eq!(world.served(), held);
    world.run(2, &[&a]);
    assert_eq!(world.served(), "a 80, b 80 held, c 80 held");
    world.run(1, &[&a, &b]);
    assert_eq!((world.served().as_str(), world.warnings().len()), ("a 80, b 80", 0));
}

#[test]
fn a_hold_outlives_a_restart_of_all_nodes_and_ends_by_a_drain_or_by_forgetting() {
    let mut world = World::new();
    for host in ["a", "b", "c"] {
        let mut stopped = report(host, 0);
        world.report(&stopped).unwrap();
        stopped.problem = Some(HostReport::STOPPED.into());
        world.report(&stopped).unwrap();
    }
    world.watch = Watch::new(world.announcer.clone(), &LastKnown::default(), world.view());
    assert_eq!(world.served(), "a 100 held, b 100 held, c 100 held");
    world.drain("a", true);
    world.commit(vec![Command::ForgetHost { name: name("b") }]);
    assert_eq!(world.served(), "c 100 held");
    world.wait(HOST_FORGET_AFTER_MS + 100);
    assert_eq!(
        (world.served(), world.warnings()),
        ("".into(), vec!["pool 'web' has no host that is up".into()])
    );
}

#[test]
fn a_failed_check_takes_the_last_host_out_also_when_its_agent_falls_silent() {
    let (mut world, mut a) = (World::new(), report("a", 0));
    world.run(1, &[&a]);
    a.problem = Some("HTTP 500".into());
    world.run(1, &[&a]);
    world.wait(5_000);
    assert_eq!(world.served(), "");
}

#[test]
fn an_agent_that_reports_keeps_its_name_and_gets_it_back_after_a_restart() {
    let mut world = World::new();
    let (refused, stops) = (Err(Code::Fenced), Some(HostReport::STOPPED));
    // The wait before it (`None`: a failover), and the report's instance, service and problem.
    for (wait, instance, service, problem, outcome) in [
        (Some(0), 1, "own:80", None, Ok(())),
        (Some(0), 2, "clone:80", None, refused),
        (Some(2_900), 3, "own:80", None, refused),
        (Some(100), 2, "clone:80", None, refused),
        (Some(0), 3, "own:80", None, Ok(())),
        (Some(0), 2, "clone:80", stops, Ok(())),
        (Some(0), 4, "own:80", None, refused),
        (Some(0), 3, "own:80", stops, Ok(())),
        (Some(0), 2, "clone:80", None, refused),
        (Some(0), 5, "own:80", Some("a clone without a service"), Ok(())),
        (Some(0), 4, "own:80", None, Ok(())),
        (Some(0), 5, "own:80", Some("a clone without a service"), refused),
        (None, 2, "clone:80", None, refused),
        (Some(0), 4, "own:80", None, Ok(())),
        (Some(10_000), 2, "clone:80", None, Ok(())),
    ] {
        let mut report = report("a", 0);
        (report.instance, report.service) = (instance, Some(service.into()));
        report.problem = problem.map(String::from);
        match wait {
            Some(ms) => world.wait(ms),
            None => world.fail_over(60_000),
        }
        assert_eq!(world.report(&report), outcome, "{instance} at {} ms", world.ms);
        let is_shown = world.warnings().iter().any(|warning| warning.contains("several agents"));
        assert!(is_shown || outcome.is_ok());
    }
}

#[test]
fn the_host_that_has_been_silent_longest_makes_room_and_a_drained_one_last() {
    let mut world = World::new();
    let set = |host: String| Command::SetHost {
        name: name(&host),
        pool: None,
        service: None,
        healthy: true,
    };
    world.commit((0..crate::types::HOSTS_MAX).map(|number| set(format!("h{number}"))).collect());
    assert_eq!(world.machine.host_in_the_way(&name("new")), None);
    assert_eq!(world.report(&report("new", 0)), Err(Code::Overloaded));
    for (host, in_the_way) in [("h1", "h1"), ("h3", "h3"), ("h2", "h3")] {
        world.ms += 100;
        world.commit(vec![Command::SilenceHosts { names: vec![name(host)] }]);
        world.drain("h1", true);
        assert_eq!(world.machine.host_in_the_way(&name("new")), Some(&name(in_the_way)));
    }
    assert_eq!(world.machine.host_in_the_way(&name("h7")), None);
}

#[test]
fn a_balancer_that_stops_reading_weights_is_reported_unless_it_said_so() {
    let mut world = World::new();
    for (balancer, stops) in [("lb1", false), ("lb2", false), ("lb2", true)] {
        let view = view(&world.machine, world.start, world.ms);
        world.watch.report_balancer(name(balancer), name("web"), stops, view);
    }
    world.wait(10_000);
    world.fail_over(60_000);
    assert_eq!(world.warnings(), [""; 0]);
    world.wait(1_000);
    assert_eq!(world.warnings(), ["the balancer lb1 has had no weights of pool 'web' for 11 s"]);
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
