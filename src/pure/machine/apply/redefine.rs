//! Changes several definitions in one step.

use super::step::{Answer, LogPosition};
use crate::machine::{Command, Machine, ProtocolLevel, Reply};
use crate::types::limits::ATOMIC_CHANGES_MAX;
use crate::types::{Code, Rejection};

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
        // A new schedule is known by its position, so each command needs one of its own.
        let first = INSIDE_LIST | place.command.wrapping_mul(ATOMIC_CHANGES_MAX as u32);
        for (offset, command) in (0..).zip(commands) {
            changed.run(LogPosition { command: first | offset, ..place }, command)?;
        }
        *self = changed;
        Ok(Reply::Done)
    }

    /// Runs one command outside the log, on a copy of the state. History is not trimmed to the quotas.
    pub(in crate::machine) fn try_command(&mut self, command: &Command) -> Answer {
        self.run(LogPosition { index: self.applied, command: INSIDE_LIST, event: 0 }, command)
    }
}
