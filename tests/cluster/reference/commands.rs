//! The page of commands. It comes from clap's tree, because the printed help depends on the
//! terminal's width and shows the values of environment variables.

use aqueduct::unstable::cli::args::Cli;
use clap::{Arg, Command, CommandFactory};

use super::page::{check, escape, table};

#[test]
fn the_page_of_commands_is_current() {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let mut commands: Vec<_> = subcommands(&root).collect();
    commands.sort_by_key(|command| command.get_name().to_string());
    let index = commands.iter().map(|command| {
        let name = command.get_name();
        [format!("[`{name}`](#aqueduct-{name})"), command.get_about().unwrap().to_string()]
    });
    let mut text = table(["command", "what it does"], index);
    let global = root.get_arguments().filter(|arg| arg.is_global_set());
    text += "## Global options\n\n";
    text += &table(["option", "meaning"], global.map(argument));
    for command in commands {
        text += &section(command, "aqueduct");
    }
    check("docs/reference/commands.md", &text);
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|inner| !inner.is_hide_set())
}

fn section(command: &Command, parent: &str) -> String {
    let path = format!("{parent} {}", command.get_name());
    let mut text = format!("{} {path}\n\n", "#".repeat(path.split(' ').count()));
    text += &blocks(&command.get_long_about().or(command.get_about()).unwrap().to_string());
    let aliases: Vec<_> = command.get_visible_aliases().collect();
    if !aliases.is_empty() {
        text += &format!("It is also called `{}`.\n\n", aliases.join("` or `"));
    }
    text += &format!("```text\n{}\n```\n\n", command.clone().render_usage());
    let before = command.get_before_long_help().or(command.get_before_help());
    let after = command.get_after_long_help().or(command.get_after_help());
    for help in before.into_iter().chain(after) {
        text += &blocks(&help.to_string());
    }
    let own = command
        .get_arguments()
        .filter(|arg| !arg.is_global_set() && !arg.is_hide_set() && arg.get_long() != Some("help"));
    text += &table(["argument", "meaning"], own.map(argument));
    for inner in subcommands(command) {
        text += &section(inner, &path);
    }
    text
}

/// Turns a help text into paragraphs, and its indented lines into blocks of code.
fn blocks(help: &str) -> String {
    let mut text = String::new();
    for paragraph in help.split("\n\n") {
        let lines: Vec<_> = paragraph.lines().collect();
        for run in lines.chunk_by(|a, b| a.starts_with("  ") == b.starts_with("  ")) {
            let block = run.join("\n");
            text += &match block.strip_prefix("  ") {
                Some(code) => format!("```text\n{}\n```", code.replace("\n  ", "\n")),
                None => escape(&block),
            };
            text += "\n\n";
        }
    }
    text
}

fn argument(arg: &Arg) -> [String; 2] {
    let short = arg.get_short().filter(|_| arg.get_long().is_some());
    let short = short.map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
    let mut meaning = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
    let mut note = |name: &str, values: Vec<String>| {
        if !values.is_empty() {
            meaning += &format!(" [{name}: {}]", values.join(", "));
        }
    };
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
        let values = values.map(|value| match value.get_help() {
            Some(help) => format!("`{}` ({help})", value.get_name()),
            None => format!("`{}`", value.get_name()),
        });
        note("values", values.collect());
        let defaults = arg.get_default_values().iter().filter(|value| !value.is_empty());
        if !arg.is_hide_default_value_set() {
            note("default", defaults.map(|value| value.to_string_lossy().into_owned()).collect());
        }
    }
    note("env", arg.get_env().iter().map(|name| format!("`{}`", name.display())).collect());
    [format!("{short}`{arg}`"), meaning]
}
