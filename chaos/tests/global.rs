//! A short run of three clusters, two of them behind gateways that allow one outbound port.

mod support;

use aqueduct_chaos::global::{self, GlobalFault, Scenario, Scope};
use aqueduct_chaos::scenarios::Options;
use aqueduct_chaos::testbed::binary;
use aqueduct_chaos::verdict::RunResult;

static SHORT: Scenario = Scenario {
    name: "global-short",
    guards: "events cross between private networks, while the link is cut, a bridge changes and every node dies",
    seconds: 8,
    faults: &[
        GlobalFault::Cut { ms: 1_500 },
        GlobalFault::Change,
        GlobalFault::Kill(Scope::Everywhere),
    ],
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: scripts/nightly runs it"]
async fn events_cross_between_private_networks_and_nothing_else_does() {
    let binary = tokio::task::spawn_blocking(binary::find_or_build).await.unwrap().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let options = Options { nodes: Some(1), binary: Some(binary), ..Options::new(7, dir.path()) };
    let verdict = global::run(&SHORT, &options, std::future::pending()).await.unwrap();
    if let Some(why) = verdict.error.as_ref().filter(|_| !rustix::process::geteuid().is_root()) {
        support::skip(&format!("private networks: {why}"));
        return;
    }
    assert_eq!(verdict.verdict, RunResult::Pass, "{verdict:#?}");
}
