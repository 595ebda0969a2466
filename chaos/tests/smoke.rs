//! Short scenarios on real processes, run as `aqueduct-chaos run` does. They need no root.

use std::path::Path;
use std::process::Command;

use aqueduct_chaos::scenarios::{self, Options, Scenario, StartError, TestbedNeeds};
use aqueduct_chaos::testbed::{NetworkKind, binary};
use aqueduct_chaos::verdict::RunResult;

/// Held by the scenarios that need most of two processors. Beside each other they would cause elections,
/// which count against a reload.
static BUSY: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A second run in its directory is refused, and does not disturb the first, which is then told to
/// end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_run_is_unknown_and_leaves_no_testbed() {
    let dir = tempfile::tempdir().unwrap();
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let options = Options { seconds: Some(8), binary: Some(binary), ..Options::new(3, dir.path()) };
    let scenario = scenarios::find("leader-kills").unwrap();
    let stale = dir.path().join("bed/of-an-earlier-run");
    std::fs::create_dir_all(&stale).unwrap();
    let interrupted = async {
        assert!(!stale.exists(), "its data would be that of this run's nodes");
        let second = scenarios::run(scenario, &options, std::future::pending()).await;
        let refusal = second.unwrap_err().downcast::<StartError>().unwrap();
        assert!(matches!(refusal, StartError::InUse(_)), "{refusal}");
        "a test"
    };
    let verdict = scenarios::run(scenario, &options, interrupted).await.unwrap();
    assert_eq!(verdict.verdict, RunResult::Unknown);
    assert_eq!(verdict.doubts(), ["interrupted by a test"]);
    assert!(!dir.path().join("bed").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_die_and_nothing_acknowledged_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let options = Options { seconds: Some(8), binary: Some(binary), ..Options::new(3, dir.path()) };
    let scenario = scenarios::find("leader-kills").unwrap();
    let verdict = scenarios::run(scenario, &options, std::future::pending()).await.unwrap();
    assert_eq!(verdict.verdict, RunResult::Pass, "{verdict:#?}");
    assert_eq!(verdict.lost, 0);
    assert!(verdict.acked > 200, "{verdict:#?}");
    assert!(verdict.coverage["fault:kill(leader)"] >= 2, "{verdict:#?}");
    assert_eq!(verdict.worker_threads, Some(8));
    assert!(!verdict.failover_ms.is_empty(), "{verdict:#?}");

    // The history alone is enough for the same verdict, and a lost event would be seen.
    assert_eq!(scenarios::judge_again(dir.path()).unwrap(), verdict);
    let path = dir.path().join("history.jsonl");
    let history = std::fs::read_to_string(&path).unwrap();
    let unread = |line: &&str| {
        !(line.contains(r#""what":"delivered","consumer":"worker""#)
            && line.contains(r#""seq":40,"#))
    };
    let forged: String = history.lines().filter(unread).flat_map(|line| [line, "\n"]).collect();
    assert!(forged.len() < history.len());
    std::fs::write(&path, forged).unwrap();
    let forged = scenarios::judge_again(dir.path()).unwrap();
    assert_eq!((forged.verdict, forged.lost), (RunResult::Fail, 1), "{forged:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_die_under_http_clients_and_a_webhook() {
    let dir = tempfile::tempdir().unwrap();
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let options = Options { seconds: Some(8), binary: Some(binary), ..Options::new(3, dir.path()) };
    let scenario = scenarios::find("http-leader-kills").unwrap();
    let verdict = scenarios::run(scenario, &options, std::future::pending()).await.unwrap();
    assert_eq!((verdict.verdict, verdict.lost), (RunResult::Pass, 0), "{verdict:#?}");

    // An event that the pulling clients and the webhook never got would be seen.
    let path = dir.path().join("history.jsonl");
    let history = std::fs::read_to_string(&path).unwrap();
    let read = |line: &&str| !line.contains(r#""seq":40,"lane":0,"#);
    let forged: String = history.lines().filter(read).flat_map(|line| [line, "\n"]).collect();
    std::fs::write(&path, forged).unwrap();
    let forged = scenarios::judge_again(dir.path()).unwrap();
    assert_eq!((forged.verdict, forged.lost), (RunResult::Fail, 2), "{forged:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_die_under_clients_of_sqs() {
    let dir = tempfile::tempdir().unwrap();
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let options = Options { seconds: Some(8), binary: Some(binary), ..Options::new(3, dir.path()) };
    let scenario = scenarios::find("sqs-leader-kills").unwrap();
    let verdict = scenarios::run(scenario, &options, std::future::pending()).await.unwrap();
    assert_eq!((verdict.verdict, verdict.lost), (RunResult::Pass, 0), "{verdict:#?}");
}

/// Each round is played once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_schedules_and_subjects_hold_through_failovers() {
    let dir = tempfile::tempdir().unwrap();
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let options = Options { seconds: Some(1), binary: Some(binary), ..Options::new(3, dir.path()) };
    let scenario = scenarios::find("once-through-failovers").unwrap();
    let verdict = scenarios::run(scenario, &options, std::future::pending()).await.unwrap();
    assert_eq!(verdict.verdict, RunResult::Pass, "{verdict:#?}");
    assert_eq!(scenarios::judge_again(dir.path()).unwrap(), verdict);
}

/// Each round is played once, however short the run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: scripts/nightly runs it"]
async fn certificates_and_their_ca_change_under_load() {
    let _turn = BUSY.lock().await;
    let dir = tempfile::tempdir().unwrap();
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let options = Options { seconds: Some(1), binary: Some(binary), ..Options::new(3, dir.path()) };
    let listed = scenarios::find("certificate-rotation").unwrap();
    let testbed = TestbedNeeds { network: NetworkKind::Proxies, ..listed.testbed.clone() };
    let scenario = Scenario { testbed, ..*listed };
    let verdict = scenarios::run(&scenario, &options, std::future::pending()).await.unwrap();
    assert_eq!((verdict.verdict, verdict.lost), (RunResult::Pass, 0), "{verdict:#?}");
    assert!(!verdict.nothing_to_judge.iter().any(|name| name.starts_with("reload-")));
}

/// Each round is played once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: scripts/nightly runs it"]
async fn an_orchestrator_wipes_moves_and_restarts_nodes() {
    let _turn = BUSY.lock().await;
    let dir = tempfile::tempdir().unwrap();
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let options = Options { seconds: Some(1), binary: Some(binary), ..Options::new(3, dir.path()) };
    let listed = scenarios::find("orchestrator").unwrap();
    let testbed = TestbedNeeds { network: NetworkKind::Proxies, ..listed.testbed.clone() };
    let scenario = Scenario { testbed, ..*listed };
    let verdict = scenarios::run(&scenario, &options, std::future::pending()).await.unwrap();
    assert_eq!((verdict.verdict, verdict.lost), (RunResult::Pass, 0), "{verdict:#?}");
    let idle = |name: &str| verdict.nothing_to_judge.iter().any(|idle| idle == name);
    assert!(!idle("one-cluster") && !idle("voters-match"), "{verdict:#?}");
}

/// The exit code of the program in `dir`, when nobody reads its stdout and stderr.
fn exit_code_at_a_closed_pipe(dir: &Path, args: &[&str]) -> Option<i32> {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_aqueduct-chaos"));
    command.args(args).current_dir(dir).env_remove("RUST_LOG");
    command.stdout(writer.try_clone().unwrap()).stderr(writer).status().unwrap().code()
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_code() {
    let dir = tempfile::tempdir().unwrap();
    let code = |args: &[&str]| exit_code_at_a_closed_pipe(dir.path(), args);
    assert_eq!(code(&["list"]), Some(0));
    assert_eq!(code(&["list", "--output", "json"]), Some(0));
    assert_eq!(code(&["sim", "--seed", "1", "--show"]), Some(0));
    assert_eq!(code(&["report", "missing"]), Some(64));
}

#[test]
fn a_run_at_a_closed_pipe_cleans_up_and_exits_with_its_verdict() {
    let _turn = BUSY.blocking_lock();
    let dir = tempfile::tempdir().unwrap();
    let code = |args: &[&str]| exit_code_at_a_closed_pipe(dir.path(), args);
    let binary = binary::find_or_build().unwrap();
    let (out, binary) = (dir.path().to_str().unwrap(), binary.to_str().unwrap());
    let run = ["run", "leader-kills", "--seconds", "8", "--seed", "3"];
    let ended = code(&[&run[..], &["--out", out, "--binary", binary]].concat());
    assert_eq!(ended, Some(0), "{:#?}", scenarios::judge_again(dir.path()));
    assert!(!dir.path().join("bed").exists());

    let path = dir.path().join("history.jsonl");
    let history = std::fs::read_to_string(&path).unwrap();
    let read = |line: &&str| {
        !(line.contains(r#""what":"delivered","consumer":"worker""#)
            && line.contains(r#""seq":40,"#))
    };
    let forged: String = history.lines().filter(read).flat_map(|line| [line, "\n"]).collect();
    std::fs::write(&path, forged).unwrap();
    assert_eq!(code(&["report", out]), Some(1));
}
