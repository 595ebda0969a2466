//! Completions in the real shells, and manual pages in the real formatter.

use std::path::{Path, PathBuf};

use aqueduct::unstable::cli::args::Cli;
use clap::CommandFactory;
use tokio::process::Command;

use super::stdout;
use crate::real_clients::tools::on_path;
use crate::support::{binary, both};

/// What is typed before the tab key, and a word that must be offered.
const CASES: [(&str, &str); 4] = [
    ("aqueduct chann", "channel"),
    ("aqueduct channel cre", "create"),
    ("aqueduct channel create --max-b", "--max-bytes"),
    ("aqueduct status --output jsonl --sta", "--stale"),
];

async fn script(dir: &Path, shell: &str) -> PathBuf {
    let file = dir.join("_aqueduct");
    let text = stdout(Command::new(binary()).args(["completions", shell])).await;
    std::fs::write(&file, text).unwrap();
    file
}

/// Runs `program` in a shell, with the path of the completions in `SCRIPT` and the text in `TYPED`.
async fn completes(shell: &str, flags: &[&str], program: &str) {
    let Some(path) = on_path(shell) else { return };
    let dir = tempfile::tempdir().unwrap();
    let script = script(dir.path(), shell).await;
    for (typed, wanted) in CASES {
        let mut command = Command::new(&path);
        command.env_clear().env("HOME", dir.path()).env("SCRIPT", &script).env("TYPED", typed);
        let offered = stdout(command.args(flags).args(["-c", program])).await;
        assert!(offered.split_whitespace().any(|word| word == wanted), "{typed}: {offered}");
    }
}

#[tokio::test]
async fn bash_completes() {
    let program = r#"source "$SCRIPT"; COMP_WORDS=($TYPED); COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        _aqueduct aqueduct "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[@]}""#;
    completes("bash", &["--norc"], program).await;
}

#[tokio::test]
async fn fish_completes() {
    completes("fish", &["--no-config"], "source $SCRIPT; complete --do-complete $TYPED").await;
}

#[tokio::test]
async fn zsh_reads_its_completions() {
    let Some(zsh) = on_path("zsh") else { return };
    let dir = tempfile::tempdir().unwrap();
    let script = script(dir.path(), "zsh").await;
    stdout(Command::new(zsh).args(["-f", "-n"]).arg(&script)).await;
    let text = std::fs::read_to_string(script).unwrap();
    assert!(text.starts_with("#compdef aqueduct\n"));
    assert!(text.contains(r"]:HOST\:PORT:") && !text.contains("]:HOST:PORT"));
}

/// The name of the page of `command` and of each command below it, with their flags.
fn pages(command: &clap::Command, name: String) -> Vec<(String, Vec<String>)> {
    let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let flags = shown.filter_map(|arg| Some(format!("--{}", arg.get_long()?))).collect();
    let inner = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    let inner = inner.flat_map(|inner| pages(inner, format!("{name}-{}", inner.get_name())));
    inner.chain([(name.clone(), flags)]).collect()
}

#[tokio::test]
async fn every_command_has_a_manual_page_with_its_flags() {
    let dir = tempfile::tempdir().unwrap();
    let man1 = dir.path().join("man/man1");
    stdout(Command::new(binary()).arg("manual").arg(&man1)).await;
    let pages = pages(&Cli::command(), "aqueduct".into());
    assert_eq!(std::fs::read_dir(&man1).unwrap().count(), pages.len());
    let file = |name: &str| man1.join(format!("{name}.1"));
    for (name, flags) in &pages {
        let text = std::fs::read_to_string(file(name)).unwrap().replace(r"\-", "-");
        assert!(flags.iter().all(|flag| text.contains(flag)), "{name}: {flags:?}");
    }

    let refused =
        Command::new(binary()).arg("manual").arg(file("aqueduct")).output().await.unwrap();
    assert_eq!(refused.status.code(), Some(1));
    assert!(both(&refused).contains("cannot write manual pages to"), "{}", both(&refused));

    let Some(groff) = on_path("groff") else { return };
    let mut format = Command::new(groff);
    format.args(["-k", "-man", "-Tutf8", "-P-cbu", "-ww", "-Wbreak"]);
    let output = format.args(pages.iter().map(|(name, _)| file(name))).output().await.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("AQUEDUCT_SERVERS") && text.contains("Aqueduct Manual"));
}
