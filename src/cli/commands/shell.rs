//! `completions` and `manual`: shell completions and manual pages, made from the help texts.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{Arg, Command, CommandFactory};
use clap_mangen::Man;

use crate::args::{Cli, Common, Completions, Manual, Shell};
use crate::support::exit::{Exit, Failure};
use crate::support::output;

/// Runs `completions`.
pub fn completions(flags: &Completions) -> Result<Exit, Failure> {
    let (shell, mut command) = match flags.shell {
        Shell::Bash => (clap_complete::Shell::Bash, Cli::command()),
        Shell::Zsh => (clap_complete::Shell::Zsh, escape_value_names(Cli::command())),
        Shell::Fish => (clap_complete::Shell::Fish, Cli::command()),
    };
    // The generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "aqueduct", &mut script);
    output::is_still_read(io::stdout().write_all(&script))?;
    Ok(Exit::Ok)
}

/// zsh would end a name such as `HOST:PORT` at the colon, and run the rest as a command.
fn escape_value_names(command: Command) -> Command {
    let escape = |arg: Arg| match arg.get_value_names() {
        Some([name]) if name.contains(':') => {
            let escaped: &str = name.replace(':', "\\:").leak();
            arg.value_name(escaped)
        }
        _ => arg,
    };
    command.mut_args(escape).mut_subcommands(escape_value_names)
}

/// Runs `manual`.
pub fn manual(common: &Common, flags: &Manual) -> Result<Exit, Failure> {
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    let mut files = Vec::new();
    std::fs::create_dir_all(&flags.dir)
        .and_then(|()| write_pages(&command, &flags.dir, &mut files))
        .with_context(|| format!("cannot write manual pages to {}", flags.dir.display()))?;
    let files: Vec<_> = files.iter().map(|file| file.to_string_lossy()).collect();
    output::result(common.output, &serde_json::json!({ "files": files }), |_| {
        let dir = flags.dir.to_string_lossy();
        format!("wrote {} manual pages to {}", files.len(), output::escape(&dir))
    });
    Ok(Exit::Ok)
}

/// Writes the page of `command` and those of all commands below it, and adds them to `files`.
fn write_pages(command: &Command, dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    let name = command.get_display_name().unwrap_or(command.get_name());
    let man = Man::new(command.clone())
        .title(name.to_uppercase())
        // An empty date must still count as an argument of the title line.
        .date("\"\"")
        .source(concat!("Aqueduct ", env!("CARGO_PKG_VERSION")))
        .manual("Aqueduct Manual");
    let mut page = Vec::new();
    man.render(&mut page)?;
    let page = String::from_utf8_lossy(&page).replace("\n.SH EXTRA\n", "\n.SH NOTES\n");
    let file = dir.join(man.get_filename());
    std::fs::write(&file, page)?;
    files.push(file);
    let mut shown = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    shown.try_for_each(|inner| write_pages(inner, dir, files))
}
