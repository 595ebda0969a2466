//! Runs the `curl` commands of a document against a real node.
//!
//! The commands of a document run in one shell. The comments `# → TEXT` after a command are its
//! output, where `…` stands for any text. A command without them must not print an error.

use std::process::Stdio;

use tokio::process::Command;

use super::tools;
use crate::support::{SOON, both, cluster};

/// The address in the documents, which the test replaces by that of its own node.
const DOCUMENTED: &str = "http://127.0.0.1:7403";
const OUTPUT: &str = "# → ";
/// Separates the outputs of the commands.
pub const END: &str = "<end of a command>";

pub struct Step {
    pub command: String,
    pub expected: String,
}

/// The commands in the `sh` blocks of a document.
pub fn steps(document: &str) -> Vec<Step> {
    let blocks = document.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let mut steps: Vec<Step> = Vec::new();
    for line in blocks.flat_map(str::lines) {
        match (steps.last_mut(), line.strip_prefix(OUTPUT)) {
            (Some(step), Some(output)) => step.expected += &format!("{output}…"),
            (Some(step), None) if is_unfinished(&step.command) => {
                step.command += &format!("\n{line}");
            }
            _ if line.trim().is_empty() || line.trim().starts_with('#') => {}
            _ => steps.push(Step { command: line.into(), expected: String::new() }),
        }
    }
    steps
}

fn is_unfinished(command: &str) -> bool {
    let code = command.split(" # ").next().unwrap_or_default().trim_end();
    code.ends_with(['\\', '|']) || code.matches('\'').count() % 2 == 1
}

pub fn is_as_expected(output: &str, expected: &str) -> bool {
    let rest = expected.split('…').try_fold(output, |rest, part| Some(rest.split_once(part)?.1));
    rest.is_some() && output.contains(r#"{"error""#) == expected.contains(r#"{"error""#)
}

/// Runs the steps against a new node, and checks their outputs.
async fn run(steps: &[Step]) {
    let Some(_) = tools::on_path("curl").and(tools::on_path("jq")) else { return };
    let cluster = cluster(1, &[]).await;
    let commands = steps.iter().map(|step| format!("{}\necho '{END}'\n", step.command));
    let script: String = commands.collect();
    let others = script.replace(DOCUMENTED, "");
    assert!(!others.contains("://") && !others.contains(":7403"), "another address in:\n{script}");
    let url = format!("http://{}", cluster.local.nodes[0].ready.http_addr);
    let mut shell = Command::new("bash");
    shell.args(["-euo", "pipefail", "-c", &script.replace(DOCUMENTED, &url)]);
    shell.current_dir(cluster.path("")).env("no_proxy", "*").stdin(Stdio::null());
    let ended = tokio::time::timeout(SOON, shell.kill_on_drop(true).output()).await;
    let output = ended.expect("the commands end").expect("run bash");
    let printed = String::from_utf8_lossy(&output.stdout);
    for (Step { command, expected }, got) in steps.iter().zip(printed.split(END)) {
        assert!(is_as_expected(got, expected), "{command}\nprints {got}\nand not {expected}");
    }
    assert!(output.status.success(), "{}", both(&output));
}

#[tokio::test]
async fn the_commands_of_the_http_guide_print_what_it_says() {
    // The reference continues the commands of the guide.
    let steps = steps(concat!(
        include_str!("../../../docs/guides/http.md"),
        include_str!("../../../docs/reference/http.md")
    ));
    assert!(steps.iter().filter(|step| !step.expected.is_empty()).count() >= 10);
    run(&steps).await;
}

#[test]
fn an_output_that_differs_is_noticed() {
    for (output, expected, holds) in [
        (r#"{"a":1,"b":2}"#, r#"{"a":…,"b":2}…"#, true),
        (r#"{"a":1,"b":3}"#, r#"{"a":…,"b":2}…"#, false),
        ("two one", "one…two…", false),
        ("anything", "", true),
        (r#"{"error":{}}"#, "", false),
    ] {
        assert_eq!(is_as_expected(output, expected), holds, "{output}");
    }
}
