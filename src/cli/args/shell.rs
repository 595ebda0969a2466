//! Arguments of `completions` and `manual`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  aqueduct completions bash > ~/.local/share/bash-completion/completions/aqueduct
  aqueduct completions zsh > ~/.zfunc/_aqueduct       # a directory in $fpath
  aqueduct completions fish > ~/.config/fish/completions/aqueduct.fish")]
pub struct Completions {
    /// The shell to complete commands and flags in.
    #[arg(value_enum, ignore_case = true)]
    pub shell: Shell,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:
  aqueduct manual ~/.local/share/man/man1")]
pub struct Manual {
    /// Directory for the pages; it is created if it is missing. Pages that are there are replaced.
    pub dir: PathBuf,
}
