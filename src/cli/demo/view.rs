//! The live view: a block that redraws itself on a terminal, a line a second elsewhere.

use std::io::{IsTerminal, Write};

use super::tally::Tally;
use crate::support::output;

/// The values shown besides the tally.
#[derive(Debug, Default, Clone)]
pub struct ViewState {
    pub elapsed_s: f64,
    pub leader: Option<u64>,
    pub term: u64,
    /// Acknowledged events per second since the last refresh.
    pub rate: f64,
    /// The last thing that happened.
    pub news: String,
}

/// Draws on stderr, so that stdout has nothing but the report.
pub struct View {
    terminal: bool,
    drawn: usize,
}

impl View {
    pub fn new() -> View {
        View { terminal: std::io::stderr().is_terminal(), drawn: 0 }
    }

    /// Draws the current state.
    pub fn show(&mut self, state: &ViewState, tally: &Tally) {
        let lines = if self.terminal { block(state, tally) } else { vec![line(state, tally)] };
        let mut err = std::io::stderr().lock();
        if self.terminal && self.drawn > 0 {
            // Move the cursor up over the previous block; each line then clears its remainder.
            let _ = write!(err, "\x1b[{}A", self.drawn);
        }
        for line in &lines {
            let clear = if self.terminal { "\x1b[K" } else { "" };
            let _ = writeln!(err, "{line}{clear}");
        }
        self.drawn = lines.len();
    }

    /// Prints a line that is not overwritten.
    pub fn say(&mut self, text: &str) {
        self.drawn = 0;
        eprintln!("{text}");
    }
}

fn leader(state: &ViewState) -> String {
    state.leader.map_or("electing".into(), |id| format!("node {id}"))
}

fn line(state: &ViewState, tally: &Tally) -> String {
    let delivered: Vec<_> = tally
        .received
        .iter()
        .map(|(n, r)| format!("{n} {}", output::count(r.distinct())))
        .collect();
    format!(
        "{:5.1} s  leader {}  term {}  acked {} ({:.0}/s)  {}  {}",
        state.elapsed_s,
        leader(state),
        state.term,
        output::count(tally.acked()),
        state.rate,
        delivered.join("  "),
        state.news
    )
}

fn block(state: &ViewState, tally: &Tally) -> Vec<String> {
    let mut lines = vec![
        String::new(),
        format!("  time       {:.1} s", state.elapsed_s),
        format!("  leader     {} (term {})", leader(state), state.term),
        format!("  accepted   {} events, {:.0}/s", output::count(tally.acked()), state.rate),
    ];
    for (name, received) in &tally.received {
        lines.push(format!("  {name:<10} {} events", output::count(received.distinct())));
    }
    lines.push(format!("  last step  {}", state.news));
    lines
}
