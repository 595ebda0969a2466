//! Asks for confirmation before a command destroys something.

use std::io::IsTerminal;

use super::exit::Failure;

/// Whether to ask: there is a terminal to answer on, and `--yes` was not given.
pub fn is_wanted(yes: bool) -> bool {
    !yes && std::io::stdin().is_terminal()
}

/// Asks `question` on stderr. Any answer but yes fails with the message `declined`.
pub async fn ask(question: &str, declined: &str) -> Result<(), Failure> {
    eprint!("{question} [y/N] ");
    let read = tokio::task::spawn_blocking(|| std::io::stdin().lines().next().transpose());
    let answer = read.await.map_err(anyhow::Error::from)??.unwrap_or_default();
    if matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    Err(Failure::from(anyhow::anyhow!("{declined}")).hint("answer y, or pass --yes"))
}
