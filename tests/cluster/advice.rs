//! Each command that the product advises is valid in its situation, and ends no event unless the advice says so.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use aqueduct::unstable::types::unstable::{ADVICE, Advice};
use futures::StreamExt;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::{Cluster, SOON, binary, both, cluster, cluster_beside};

/// What an advice must not lower: the jobs that are still to be done, and the retained events. Then the counts
/// of ended jobs, which it must not change.
fn ledger(dir: &Path, file: &str) -> Option<([u64; 2], Value)> {
    let channel: Value = serde_json::from_slice(&fs::read(dir.join(file)).ok()?).ok()?;
    let proxy = channel["proxies"].as_array()?.iter().find(|proxy| proxy["name"] == "workers")?;
    let ended = ["acked", "skipped", "expired", "discarded", "filtered", "dead_lettered"];
    let kept = [proxy["pending"].as_u64()?, channel["retained"].as_u64()?];
    Some((kept, json!(ended.map(|outcome| proxy[outcome].as_u64().unwrap()))))
}

async fn follow(advice: &Advice, main: &Cluster, other: &Cluster) -> Result<(), String> {
    let dir = tempfile::tempdir().unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/advice/situation.sh");
    let mut command = Command::new("bash");
    command.arg(script).args([advice.name, advice.command]).current_dir(&dir);
    command.env("AQ", binary()).env("MAIN", main.servers()).env("OTHER", other.servers());
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(SOON * 5, output).await.expect(advice.name).unwrap();
    if !output.status.success() {
        return Err(format!("{} fails: {}", advice.text, both(&output)));
    }
    let (kept, ended) = ledger(dir.path(), "before.json").expect(advice.name);
    let is_untouched = ledger(dir.path(), "after.json").is_some_and(|(kept_after, ended_after)| {
        kept.iter().zip(kept_after).all(|(before, after)| *before <= after) && ended == ended_after
    });
    if is_untouched || advice.ends_events {
        return Ok(());
    }
    Err(format!("{} ends events, and does not say so", advice.text))
}

#[tokio::test]
async fn every_advice_works_and_leaves_the_ledger_alone_or_says_what_it_ends() {
    let main = cluster(1, &["--webhook-allow", "127.0.0.1"]).await;
    let other = cluster_beside(1).await;
    let followed = futures::stream::iter(ADVICE).map(|advice| follow(advice, &main, &other));
    let results: Vec<_> = followed.buffered(2).collect().await;
    let problems = Vec::from_iter(results.into_iter().filter_map(Result::err));
    assert!(problems.is_empty(), "{}", problems.join("\n\n"));

    let command = "sub CHANNEL --name PROXY --max 1";
    let unsaid = Advice { name: "unsaid", command, ends_events: false, text: command };
    assert!(follow(&unsaid, &main, &other).await.is_err_and(|why| why.contains("does not say so")));
}

/// The product's sources, without the help of the command line, the benchmarks and tests.
fn sources(dir: &Path) -> Vec<PathBuf> {
    let left_out = ["args", "args.rs", "bench", "tests", "tests.rs", "advice.rs"];
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.filter(|path| !left_out.iter().any(|name| path.ends_with(name)));
    paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

#[test]
fn all_advice_comes_from_the_table_and_each_row_is_used() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut code = String::new();
    for file in ["src", "client/src", "types/src"].iter().flat_map(|dir| sources(&root.join(dir))) {
        let text = fs::read_to_string(&file).unwrap_or_default();
        let lines = text.lines().take_while(|line| *line != "mod tests {");
        for line in lines.filter(|line| !line.trim_start().starts_with("//")) {
            let has_command = line.contains("`aqueduct ") || line.contains("code(\"aqueduct ");
            assert!(!has_command, "{}: use `advice!` for {line}", file.display());
            code.push_str(line.trim());
        }
    }
    for Advice { name, .. } in ADVICE {
        let uses = [format!("!({name})"), format!("!({name},"), format!("advice.{name})")];
        assert!(uses.iter().any(|text| code.contains(text)), "nothing advises {name}");
    }
}
