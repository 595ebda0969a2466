//! Questions before events are dropped, `deletion_protection`, `--if-missing`, and replays of a long history.

use std::process::{Output, Stdio};

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use crate::http::client::Http;
use crate::real_clients::tools;
use crate::support::{Cluster, binary, both, cluster};

async fn run(cluster: &Cluster, line: &str) -> Output {
    cluster.run(&line.split(' ').collect::<Vec<_>>()).await
}

async fn must(cluster: &Cluster, line: &str) -> Value {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await.pop().unwrap_or_default()
}

/// A channel `c` in which 7 events wait for the proxies `sqs` and `member`, and for a paused bridge.
async fn with_backlog() -> Cluster {
    let cluster = cluster(1, &[]).await;
    for line in [
        "channel create c",
        "admin create c group",
        "proxy create c sqs",
        "proxy create c member --admin group",
        &format!("bridge add b --to {} --export c --export default", cluster.servers()),
        "bridge pause b",
        "pub c x --count 7 --field n=0",
    ] {
        must(&cluster, line).await;
    }
    cluster
}

async fn backlogs(cluster: &Cluster) -> Vec<u64> {
    let report = must(cluster, "channel show c").await;
    report["proxies"]
        .as_array()
        .unwrap()
        .iter()
        .map(|proxy| proxy["pending"].as_u64().unwrap())
        .collect()
}

async fn at_terminal(cluster: &Cluster, line: &str, answer: &str) -> Output {
    let script =
        format!("echo {answer} | script -qec '\"$AQ\" {line} --servers $SERVERS' /dev/null");
    let mut shell = Command::new("sh");
    shell.args(["-c", &script]).env("AQ", binary()).env("SERVERS", cluster.servers());
    shell.output().await.unwrap()
}

#[tokio::test]
async fn a_terminal_is_asked_before_pending_events_are_dropped() {
    let Some(_) = tools::script() else { return };
    let cluster = with_backlog().await;
    for line in [
        "proxy rm c sqs",
        "admin rm c group",
        "bridge rm b",
        "bridge set b --remove-export c",
        "bridge set b --filter n=1",
        "filter set c n=1 --proxy sqs",
        "proxy subscribe c sqs other",
        "admin subscribe c group other",
        "qos set c --admin group max_events_per_consumer=6",
        "qos set c --proxy sqs timeout=1ms",
        "qos set c max_queue_length=2 reject_new_events=false",
    ] {
        let output = at_terminal(&cluster, line, "n").await;
        let text = both(&output);
        assert!(!output.status.success() && text.contains("7 events pending"), "{line}: {text}");
    }
    assert_eq!(backlogs(&cluster).await, [7, 7, 7]);
    must(&cluster, "proxy create c empty").await;
    for (line, answer) in [
        ("proxy rm c empty", "n"),
        ("qos set c max_queue_length=2 max_events_per_consumer=7", "n"),
        ("qos set c --proxy sqs max_events_per_consumer=6", "y"),
        ("proxy rm c sqs --yes", "n"),
        ("admin rm c group", "y"),
        ("bridge rm b", "y"),
    ] {
        let output = at_terminal(&cluster, line, answer).await;
        assert!(output.status.success(), "{line}: {}", both(&output));
    }
    assert!(backlogs(&cluster).await.is_empty());
}

#[tokio::test]
async fn a_terminal_is_asked_before_last_values_are_forgotten() {
    let Some(_) = tools::script() else { return };
    let cluster = cluster(1, &[]).await;
    must(&cluster, "channel create c --qos keep_last=true,keep_last_age=1d").await;
    for subject in ["a", "b", "a"] {
        must(&cluster, &format!("pub c x --subject {subject}")).await;
    }
    for line in ["channel rm c", "qos set c keep_last=inherit", "qos set c keep_last_age=1ms"] {
        let output = at_terminal(&cluster, line, "n").await;
        let text = both(&output);
        assert!(!output.status.success() && text.contains("2 last values"), "{line}: {text}");
    }
    let output = at_terminal(&cluster, "qos set c keep_last_age=0", "n").await;
    assert!(output.status.success(), "{}", both(&output));
    let text = both(&run(&cluster, "channel rm c --yes").await);
    assert!(text.contains("forgets 2 last values") && text.contains("removed channel"), "{text}");
}

/// Publishes an event that becomes the dead letter with this number.
async fn add_dead_letter(cluster: &Cluster, number: u64) {
    must(cluster, "pub default x").await;
    let has_it = |status: &Value| {
        let channels = status["channels"].as_array().unwrap();
        channels.iter().any(|channel| channel["proxies"][0]["dead_lettered"] == number)
    };
    cluster.until("the event is a dead letter", has_it).await;
}

/// A command at a terminal, whose questions are answered one by one.
struct Terminal {
    child: Child,
    screen: BufReader<ChildStdout>,
}

impl Terminal {
    fn run(cluster: &Cluster, line: &str) -> Terminal {
        let mut script = Command::new("script");
        script.args(["-qec", &format!("\"$AQ\" {line} --servers $SERVERS"), "/dev/null"]);
        script.env("AQ", binary()).env("SERVERS", cluster.servers()).kill_on_drop(true);
        script.current_dir(cluster.path("")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = script.spawn().unwrap();
        Terminal { screen: BufReader::new(child.stdout.take().unwrap()), child }
    }

    /// The screen up to the end of the next question.
    async fn question(&mut self) -> String {
        let mut question = Vec::new();
        self.screen.read_until(b'?', &mut question).await.unwrap();
        String::from_utf8_lossy(&question).into()
    }

    async fn answer(&mut self, text: &str) {
        let keyboard = self.child.stdin.as_mut().unwrap();
        keyboard.write_all(format!("{text}\n").as_bytes()).await.unwrap();
    }

    async fn succeeds(mut self) -> bool {
        self.child.wait().await.unwrap().success()
    }
}

#[tokio::test]
async fn a_terminal_is_asked_again_if_the_loss_has_grown_during_the_question() {
    let Some(_) = tools::script() else { return };
    let cluster = cluster(1, &[]).await;
    for line in ["channel create c", "proxy create c p", "pub c x --field n=0"] {
        must(&cluster, line).await;
    }
    std::fs::write(cluster.path("c.toml"), "[channels.c]\n").unwrap();
    let lines = [
        "filter set c n=1 --proxy p",
        "apply c.toml --prune --channels c",
        "proxy rm c p",
        "events erase c --filter n=0",
    ];
    for (line, pending) in lines.into_iter().zip(2..) {
        let mut terminal = Terminal::run(&cluster, line);
        terminal.question().await;
        must(&cluster, "pub c x --field n=0").await;
        terminal.answer("y").await;
        let second = terminal.question().await;
        let has_grown = second.contains("has grown");
        assert!(has_grown && second.contains(&format!("s {pending} events")), "{line}: {second}");
        terminal.answer("n").await;
        assert!(!terminal.succeeds().await, "{line}");
        assert_eq!(backlogs(&cluster).await, [pending], "{line}");
    }
}

#[tokio::test]
async fn a_dead_letter_that_arrives_during_the_question_is_not_dropped() {
    let Some(_) = tools::script() else { return };
    let cluster = cluster(1, &[]).await;
    must(&cluster, "proxy create default p --filter missing=1 --qos on_filter_error=dead_letter")
        .await;
    add_dead_letter(&cluster, 1).await;
    let mut terminal = Terminal::run(&cluster, "dead drop default --all");
    let question = terminal.question().await;
    assert!(question.contains("Drop all 1 of them?"), "{question}");
    add_dead_letter(&cluster, 2).await;
    terminal.answer("y").await;
    assert!(terminal.succeeds().await);
    assert_eq!(must(&cluster, "dead ls default").await["letters"][0]["seq"], 2);

    let mut terminal = Terminal::run(&cluster, "dead drop default 2..3");
    let question = terminal.question().await;
    assert!(question.contains("Drop up to 1 of them?"), "{question}");
    add_dead_letter(&cluster, 3).await;
    terminal.answer("y").await;
    assert!(!terminal.succeeds().await, "a letter that it names is left");
    assert_eq!(must(&cluster, "dead ls default").await["letters"][0]["seq"], 3);
}

#[tokio::test]
async fn setting_a_schedule_again_names_what_it_loses() {
    let Some(_) = tools::script() else { return };
    let cluster = cluster(1, &[]).await;
    must(&cluster, "cron set default s @yearly build --type due --zone Asia/Tokyo").await;
    let whole = "cron set default s @monthly other --type late --zone Europe/Berlin";
    let screen = both(&at_terminal(&cluster, whole, "n").await);
    assert!(!screen.contains("given again") && screen.contains("@monthly"), "{screen}");

    let (bare, lost) = ("cron set default s @yearly", ["its data", "its type", "Europe/Berlin"]);
    let screen = both(&at_terminal(&cluster, bare, "n").await);
    assert!(screen.contains("[y/N]") && lost.iter().all(|part| screen.contains(part)), "{screen}");
    assert_eq!(must(&cluster, "cron show default s").await["schedule"], "@monthly");

    let said = String::from_utf8(run(&cluster, bare).await.stderr).unwrap();
    assert!(lost.iter().all(|part| said.contains(part)), "{said}");
    assert_eq!(must(&cluster, "cron show default s").await["zone"], "UTC");
    let screen = both(&at_terminal(&cluster, "cron set default s @monthly", "n").await);
    assert!(!screen.contains("given again") && screen.contains("@monthly"), "{screen}");
}

#[tokio::test]
async fn a_replay_names_the_limits_and_filters_that_may_drop_events() {
    let Some(_) = tools::script() else { return };
    let cluster = cluster(1, &[]).await;
    must(&cluster, "proxy create default p --filter missing=1 --qos on_filter_error=dead_letter")
        .await;
    add_dead_letter(&cluster, 1).await;
    must(&cluster, "pub default x --count 2 --field missing=1").await;
    must(&cluster, "qos set default max_events_per_consumer=2").await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let dry_run = json!({"all": true, "dry_run": true});
    let answer = http.json("POST", "/v1/channels/default/dead-letters/replay", dry_run).await;
    let output = at_terminal(&cluster, "dead replay default --all", "n").await;
    assert!(!output.status.success());
    for text in [answer.json(200).to_string(), both(&output)] {
        assert!(
            text.contains("discard up to 1 of its") && text.contains("present filter"),
            "{text}"
        );
    }
    assert_eq!(must(&cluster, "dead ls default").await["letters"][0]["seq"], 1);
}

#[tokio::test]
async fn a_replay_whose_letters_cannot_be_counted_is_an_error_and_not_free_of_warnings() {
    let cluster = cluster(1, &[]).await;
    must(&cluster, "proxy create default p --qos max_events_per_consumer=2").await;
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    let dry_run = json!({"proxy": "nobody", "to_all": true, "dry_run": true});
    let answer = http.json("POST", "/v1/channels/default/dead-letters/replay", dry_run).await;
    assert!(answer.json(404).to_string().contains("unknown_proxy"));
}

#[tokio::test]
async fn the_removal_of_a_channel_names_the_bridge_that_imports_into_it() {
    let cluster = cluster(1, &[]).await;
    must(&cluster, "channel create c").await;
    must(&cluster, &format!("bridge add b --to {} --import c", cluster.servers())).await;
    let answer = must(&cluster, "channel rm c --dry-run").await;
    assert_eq!(answer["warnings"][0]["message"], "bridge 'b' still imports into channel 'c'");
}

#[tokio::test]
async fn every_question_names_its_object_and_its_consequence() {
    let Some(_) = tools::script() else { return };
    let cluster = cluster(1, &[]).await;
    for line in ["channel create c", "proxy create c sqs", "pub c x --count 7 --field n=0"] {
        must(&cluster, line).await;
    }
    for (line, consequence) in [
        ("proxy purge c sqs", "never delivered"),
        ("proxy seek c sqs --from all", "delivered again"),
        ("proxy rm c sqs", "never delivered"),
        ("filter set c n=1 --proxy sqs", "drop the pending events"),
        ("channel rm c", "delete its events"),
    ] {
        let screen = both(&at_terminal(&cluster, line, "n").await);
        let question = screen.lines().find(|line| line.contains("[y/N]")).unwrap_or_default();
        assert!(question.contains("channel 'c'") && question.contains(consequence), "{screen}");
    }
}

#[tokio::test]
async fn deletion_protection_holds_for_the_command_line_http_and_sqs() {
    let cluster = with_backlog().await;
    must(&cluster, "qos set c deletion_protection=true").await;
    let removals = [
        "proxy seek c sqs --from 2",
        "proxy purge c sqs",
        "proxy rm c sqs",
        "admin rm c group",
        "bridge set b --remove-export c",
        "bridge rm b",
        "channel rm c",
    ];
    for line in removals {
        let output = run(&cluster, line).await;
        assert_eq!(output.status.code(), Some(3), "{line}: {}", both(&output));
        assert!(both(&output).contains("deletion_protection=false"), "{line}: {}", both(&output));
    }
    let http = Http::new(&cluster.local.nodes[0].ready.http_addr);
    for (method, path) in
        [("DELETE", "c"), ("DELETE", "c/proxies/sqs"), ("POST", "c/proxies/sqs/purge")]
    {
        let answer = http.json(method, &format!("/v1/channels/{path}"), json!({})).await;
        assert!(format!("{answer:?}").contains("deletion_protection"), "{path}: {answer:?}");
    }
    for action in ["AmazonSQS.PurgeQueue", "AmazonSQS.DeleteQueue"] {
        let answer =
            http.header("x-amz-target", action).json("POST", "/", json!({"QueueUrl": "c"})).await;
        assert!(format!("{answer:?}").contains("deletion_protection"), "{action}: {answer:?}");
    }
    must(&cluster, "proxy seek c sqs --from all").await;
    assert_eq!(backlogs(&cluster).await, [7, 7, 7]);
    must(&cluster, "qos set c deletion_protection=false").await;
    for line in removals {
        must(&cluster, &format!("{line} --yes")).await;
    }
}

#[tokio::test]
async fn if_missing_accepts_an_equal_definition_and_refuses_another() {
    let cluster = cluster(1, &[]).await;
    let user = format!("user add u --publish c --token-out {}", cluster.path("u.token").display());
    let bridge = format!("bridge add b --to {} --export c --filter n=1", cluster.servers());
    for (line, other) in [
        ("channel create c --qos ack_wait=1s", "--history-events 1"),
        ("admin create c a --type t --filter n=1", "--type u"),
        ("admin create c a --supplier", "--qos timeout=1s"),
        ("proxy create c p", "--max-deliveries 2"),
        (user.as_str(), "--consume c"),
        ("clusters add eu --publish c", "--relay"),
        (bridge.as_str(), "--import default"),
    ] {
        must(&cluster, &format!("{line} --if-missing")).await;
        let again = must(&cluster, &format!("{line} --if-missing")).await;
        assert!(again["existed"] == true || again["created"] == false, "{line}: {again}");
        let output = run(&cluster, &format!("{line} --if-missing {other}")).await;
        assert_eq!(output.status.code(), Some(3), "{line}: {}", both(&output));
        assert!(both(&output).contains("exists with other"), "{line}: {}", both(&output));
    }
    assert!(!run(&cluster, "channel create c").await.status.success());
}

#[tokio::test]
async fn suppliers_go_on_during_a_replay_also_under_the_next_leader() {
    let mut cluster = cluster(3, &[]).await;
    must(&cluster, "channel create c --qos max_queue_length=10,retention=1d").await;
    must(&cluster, "pub c x --count 50").await;
    must(&cluster, "proxy create c rebuild --from all").await;
    must(&cluster, "pub c x --count 5").await;
    cluster.replace_leader().await;
    must(&cluster, "pub c x --count 5").await;
    assert_eq!(backlogs(&cluster).await, [60]);
    cluster.audit().await;
}
