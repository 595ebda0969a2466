//! The search for a node that takes a connection, as the data client, the admin client and the agent
//! share it: servers take turns, and a hung one is left quickly. `greet` has the attempt itself.

use std::time::Duration;

/// A position in a list of servers, and the attempts that have failed in a row.
#[derive(Debug, Clone, Copy)]
pub struct Search {
    servers: usize,
    turn: usize,
    failures: usize,
}

impl Search {
    /// A search among this many servers, beginning with the one whose turn it is.
    pub fn new(servers: usize, turn: usize) -> Search {
        Search { servers: servers.max(1), turn, failures: 0 }
    }

    /// The index of the server whose turn it is.
    pub fn server(&self) -> usize {
        self.turn % self.servers
    }

    /// Which of the addresses behind that server's name comes first. A client that returns to a name
    /// wants another node.
    pub fn address(&self) -> usize {
        self.turn / self.servers
    }

    /// Moves on to the next server, and returns the position before that.
    pub fn advance(&mut self) -> Search {
        std::mem::replace(self, Search { turn: self.turn.wrapping_add(1), ..*self })
    }

    /// Counts an attempt that led to no lasting connection.
    pub fn failed(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// Makes time limits and pauses short again.
    pub fn succeeded(&mut self) {
        self.failures = 0;
    }

    /// How often all servers have failed since the last success.
    pub fn rounds(&self) -> u32 {
        (self.failures / self.servers).try_into().unwrap_or(u32::MAX)
    }

    /// The time limit of an attempt. With several servers it starts at `first`, because a hung server
    /// still accepts connections, and doubles with each round.
    pub fn time_limit(&self, first: Duration, most: Duration) -> Duration {
        if self.servers == 1 { most } else { most.min(first * (1 << self.rounds().min(8))) }
    }
}
