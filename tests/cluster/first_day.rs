//! Runs the three programs with which `docs/guides/rust.md` begins, and the Rust examples of other guides.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::support::{Cluster, SOON, cluster, tls_cluster};

/// Names the program that this test's binary is to be.
const PROGRAM: &str = "FIRST_DAY_PROGRAM";
const TEST: &str = "first_day::the_programs_of_the_guide_publish_work_and_watch_through_a_hang";

const GUIDES: &str = concat!(
    include_str!("../../docs/guides/rust.md"),
    include_str!("../../docs/guides/work-queues.md"),
    include_str!("../../docs/guides/results.md"),
);

macro_rules! programs {
    ($($name:ident),*) => {
        $(mod $name {
            include!(concat!("first_day/", stringify!($name), ".rs"));
            pub const TEXT: &str = include_str!(concat!("first_day/", stringify!($name), ".rs"));
            pub fn run() {
                main().unwrap();
            }
        })*
        const PROGRAMS: [(&str, &str, fn()); 6] = [$((stringify!($name), $name::TEXT, $name::run)),*];
    };
}

programs!(publish, work, watch, queue, types, results);

struct Program(Child, Lines<BufReader<ChildStdout>>);

impl Program {
    fn start(name: &str, cluster: &Cluster) -> Program {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", TEST, "--nocapture"]).env(PROGRAM, name);
        command.env("AQUEDUCT_SERVERS", cluster.servers()).stdout(Stdio::piped());
        if cluster.path("certs").exists() {
            command.env("AQUEDUCT_CA_FILE", cluster.path("certs/ca.pem"));
            command.env("AQUEDUCT_TOKEN_FILE", cluster.path("client.token"));
        }
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Program(child, lines)
    }

    async fn until_it_prints(&mut self, wanted: impl Fn(&str) -> bool) {
        let printed =
            async { while !wanted(&self.1.next_line().await.unwrap().expect("a line")) {} };
        tokio::time::timeout(SOON, printed).await.expect("the line comes in time");
    }
}

#[test]
fn the_programs_of_the_guide_publish_work_and_watch_through_a_hang() {
    for (name, text, run) in PROGRAMS {
        assert!(GUIDES.contains(text), "the guides have another {name}");
        if std::env::var(PROGRAM).is_ok_and(|wanted| wanted == name) {
            return run();
        }
    }
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut cluster = cluster(3, &[]).await;
        cluster.lines(&["channel", "create", "orders"]).await;
        let [mut work, mut watch] = ["work", "watch"].map(|name| Program::start(name, &cluster));
        let leader = cluster.leader().await;
        let old = format!("the leader is Some({leader})");
        watch.until_it_prints(|line| line.ends_with(&old)).await;
        cluster.local.node(leader).unwrap().signal(Signal::STOP).unwrap();
        watch.until_it_prints(|line| line.contains("Some(") && line != old).await;

        let mut publish = Program::start("publish", &cluster);
        publish.until_it_prints(|line| line.ends_with("accepted as event 1")).await;
        work.until_it_prints(|line| line.ends_with("billing order 17")).await;
        kill_process(Pid::from_raw(work.0.id().unwrap() as i32).unwrap(), Signal::INT).unwrap();
        assert!(work.0.wait().await.unwrap().success());
        let billing = cluster.lines(&["proxy", "show", "orders", "billing"]).await.remove(0);
        assert_eq!((&billing["acked"], &billing["pending"]), (&1.into(), &0.into()), "{billing}");

        let words = ["sub", "orders", "--from", "all", "--max", "1", "--cloud-events"];
        let event = crate::support::json_lines(&cluster.run(&words).await).remove(0);
        let wanted = serde_json::json!({
            "specversion": "1.0", "id": "17", "source": "aqueduct-client", "type": "order.paid",
            "partitionkey": "ada", "datacontenttype": "application/json",
            "data": {"number": 17, "total": 42.5},
        });
        wanted
            .as_object()
            .unwrap()
            .iter()
            .for_each(|(name, value)| assert_eq!(event[name], *value));
    });
}

#[tokio::test]
async fn the_examples_of_queues_print_what_their_guides_say() {
    let cluster = cluster(1, &[]).await;
    for (name, text, _) in &PROGRAMS[3..] {
        let after = GUIDES.split_once(text).unwrap().1.split_once("```text\n").unwrap().1;
        let mut program = Program::start(name, &cluster);
        for wanted in after.lines().take_while(|line| *line != "```") {
            program.until_it_prints(|line| line.ends_with(wanted)).await;
        }
        assert!(program.0.wait().await.unwrap().success(), "{name}");
    }
}

#[tokio::test]
async fn the_program_that_watches_works_with_tls_and_a_token() {
    let cluster = tls_cluster(1, "").await;
    let mut watch = Program::start("watch", &cluster);
    watch.until_it_prints(|line| line.ends_with("the leader is Some(1)")).await;
}
