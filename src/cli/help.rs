//! The layout of `--help`: commands are grouped by task, and examples come before the options.
//!
//! The texts are in `args`. Completions and manual pages use them without this layout.

use clap::{Command, CommandFactory};

use crate::args::Cli;
use crate::types::advice;

/// Each heading with its commands, in the order of the help.
const GROUPS: &[(&str, &[&str])] = &[
    ("Get started", &["demo", "node", "status"]),
    ("Publish and receive", &["pub", "sub", "pull", "ack", "nack", "touch", "cron", "serve"]),
    ("Set up channels and proxies", &["channel", "proxy", "filter", "webhook", "qos", "admin"]),
    ("Keep definitions in a file", &["export", "apply"]),
    (
        "Inspect events and jobs",
        &["explain", "jobs", "dead", "events", "keys", "subjects", "scheduler"],
    ),
    ("Operate a cluster", &["cluster", "config", "health", "audit", "drill", "bench"]),
    ("Control access", &["user", "quota", "cert", "connections"]),
    ("Back up and repair", &["backup", "archive", "restore", "recover", "log", "snapshot"]),
    ("Connect clusters and hosts", &["bridge", "clusters", "agent", "hosts"]),
    ("Set up your shell", &["completions", "manual"]),
];

const HEAD: &str = "{about-with-newline}\n{usage-heading} {usage}";

/// The parser of the command line, with this layout.
pub fn command() -> Command {
    let root = Cli::command();
    let groups: Vec<_> =
        GROUPS.iter().map(|(heading, names)| group(&root, heading, names)).collect();
    // The line between groups has a space, because scripts read the list up to an empty line.
    let groups = groups.join(" \n");
    let more = concat!(advice!(help), " shows a command's examples and options.");
    // clap has no groups of commands. Hiding its own list also takes <COMMAND> out of the usage.
    root.mut_subcommands(|command| examples_first(command).hide(true))
        .override_usage("aqueduct [OPTIONS] <COMMAND>")
        .help_template(format!(
            "{HEAD}\n\nCommands:\n{groups}\n{more}\n\n{{all-args}}{{after-help}}"
        ))
}

/// Lists the commands of one group. clap aligns them, and wraps them to the terminal's width.
fn group(root: &Command, heading: &str, names: &[&str]) -> String {
    let commands = names.iter().filter_map(|name| root.find_subcommand(name));
    Command::new("group")
        .subcommands(commands.enumerate().map(|(at, command)| command.clone().display_order(at)))
        .disable_help_subcommand(true)
        .help_template(format!(" {heading}:\n{{subcommands}}"))
        .render_help()
        .to_string()
}

fn examples_first(command: Command) -> Command {
    command
        .help_template(format!("{HEAD}{{after-help}}\n\n{{all-args}}"))
        .mut_subcommands(examples_first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let root = Cli::command();
        let mut all: Vec<_> = root.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        all.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, all);
    }

    #[test]
    fn the_help_has_one_list_with_each_command_under_its_heading() {
        let text = command().render_help().to_string();
        assert_eq!(text.matches("\nCommands:\n").count(), 1, "{text}");
        let (_, rest) = text.split_once("\nCommands:\n").unwrap();
        let (list, _) = rest.split_once("\n\n").unwrap();
        let groups: Vec<_> = list.split("\n \n").collect();
        assert_eq!(groups.len(), GROUPS.len(), "{text}");
        for (group, (heading, names)) in groups.iter().zip(GROUPS) {
            assert!(group.starts_with(&format!(" {heading}:\n")), "{group}");
            let words = group.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
            let listed: Vec<_> = words.filter(|word| !word.is_empty()).collect();
            assert_eq!(listed, *names);
        }
    }

    #[test]
    fn the_usual_words_lead_to_their_commands() {
        for (words, rest, name) in [
            ("queue queues topic topics", "ls", "channel"),
            ("consumer consumers", "show orders billing", "proxy"),
            ("schedule schedules", "ls", "cron"),
            ("server", "--bootstrap", "node"),
            ("servers nodes", "ls", "cluster"),
        ] {
            for word in words.split(' ') {
                let line = format!("aqueduct {word} {rest}");
                let matches = command().try_get_matches_from(line.split(' ')).unwrap();
                assert_eq!(matches.subcommand_name(), Some(name), "{line}");
            }
        }
    }
}
