//! Changes several definitions in one step.

use super::step::{Answer, LogPosition};
use crate::machine::{Channel, Command, Machine, ProtocolLevel, Reply};
use crate::types::limits::ATOMIC_CHANGES_MAX;
use crate::types::{Code, Rejection};

crate::machine::commands! { |machine, place|
    // Each part is checked as it runs, and says itself what it removes and stores.
    Redefine(parts) => {
        run: machine.redefine(place, &parts.0),
        since: parts.0.iter().map(Command::since_as_part).fold(17, u16::max), size: Encoded,
        page: page_if(true, move |machine| parts.0.iter().find_map(|part| machine.page_needed_by(part))),
        protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

/// Marks the position of a command inside a list. No entry has that many commands.
const INSIDE_LIST: u32 = 1 << 31;

impl Machine {
    /// Runs the commands on a clone, which replaces the machine only if all succeed.
    pub(super) fn redefine(&mut self, place: LogPosition, commands: &[Command]) -> Answer {
        if commands.len() > ATOMIC_CHANGES_MAX || !commands.iter().all(Command::is_redefinition) {
            let message =
                format!("one step has only changes of definitions, at most {ATOMIC_CHANGES_MAX}");
            return Err(Rejection::new(Code::BadRequest, message));
        }
        let mut changed = self.clone();
        changed.raise_level(ProtocolLevel::V17);
        changed.is_redefining = true;
        // A new schedule is known by its position, so each command needs one of its own.
        let first = INSIDE_LIST | place.command.wrapping_mul(ATOMIC_CHANGES_MAX as u32);
        for (offset, command) in (0..).zip(commands) {
            changed.run(LogPosition { command: first | offset, ..place }, command)?;
        }
        if !self.is_redefining {
            changed.end_redefining();
        }
        *self = changed;
        Ok(Reply::Done)
    }

    /// Ends the wait of the events whose channels have got their first proxies.
    pub(in crate::machine) fn end_redefining(&mut self) {
        self.is_redefining = false;
        let claimed = self.channels().filter(|channel| channel.has_got_first_proxy());
        for id in Vec::from_iter(claimed.map(Channel::id)) {
            self.end_first_proxy_wait(id);
            self.count_bytes(id);
        }
    }

    /// Runs one command outside the log, on a copy of the state. History is not trimmed to the quotas.
    pub(in crate::machine) fn try_command(&mut self, command: &Command) -> Answer {
        self.run(LogPosition { index: self.applied, command: INSIDE_LIST, event: 0 }, command)
    }
}
