//! Connects each variant of [`Command`] with its row in a `commands!` table, which stands in the file of its
//! handler. A variant without a row, or a row that lacks a part, does not compile.
//!
//! | part of a row | meaning |
//! |---|---|
//! | `run` | the call of its handler |
//! | `since`, `size`, `page`, `removes`, `best_effort` | the fields of [`Facts`] |
//! | `protection` | an error if `deletion_protection` or the rules of `@system` forbid it |
//! | `stores` | each kind of [`UserData`] that it stores, with the fields that [`Command::hide`] overwrites. Every [`Publish`] must be among them |
//!
//! `run` and `protection` can use the machine, and `run` also the command's position in the log. A table gives
//! both their names in its first line.

use super::facts::{Facts, UserData};
use super::{Command, Publish};
use crate::machine::Machine;
use crate::machine::apply::step::{Answer, LogPosition};
use crate::types::Rejection;

/// One row. Its methods get only commands of its own variant.
#[diagnostic::on_unimplemented(message = "the command `{Self}` has no row in a `commands!` table")]
pub(in crate::machine) trait Handler {
    fn name(&self) -> &'static str;
    fn run(&self, command: &Command, machine: &mut Machine, place: LogPosition) -> Answer;
    fn protection(&self, command: &Command, machine: &Machine) -> Result<(), Rejection>;
    fn facts<'a>(&self, command: &'a Command) -> Facts<'a>;
    fn stores(&self) -> &'static [UserData];
    fn blocks<'a>(&self, command: &'a Command) -> &'a [Publish];
    fn hide(&self, command: &mut Command, kinds: &[UserData]);
}

impl Command {
    /// The name of its variant.
    pub fn name(&self) -> &'static str {
        self.handler().name()
    }

    /// What its row says about it.
    pub fn facts(&self) -> Facts<'_> {
        self.handler().facts(self)
    }

    /// The kinds of users' data that such a command can store. Each of its [parts](Command::parts) has its own.
    pub fn stores(&self) -> &'static [UserData] {
        self.handler().stores()
    }

    /// The events or records that it carries. They have payload positions in the entry, accepted or not.
    pub fn publishes(&self) -> std::slice::Iter<'_, Publish> {
        self.handler().blocks(self).iter()
    }

    /// Overwrites the fields that its row names for these kinds of data.
    pub fn hide(&mut self, kinds: &[UserData]) {
        if let Command::Redefine(parts) = self {
            parts.0.iter_mut().for_each(|part| part.hide(kinds));
        }
        self.handler().hide(self, kinds);
    }
}

/// Declares the enum of commands, and for each variant a type that must implement [`Handler`].
macro_rules! with_handlers {
    (
        $(#[$attribute:meta])*
        pub enum Command {
            $($(#[$doc:meta])* $variant:ident $({ $($named:tt)* })? $(( $($unnamed:tt)* ))?,)*
        }
    ) => {
        $(#[$attribute])*
        pub enum Command {
            $($(#[$doc])* $variant $({ $($named)* })? $(( $($unnamed)* ))?,)*
        }

        pub(in crate::machine) mod rows {
            $(pub struct $variant;)*
        }

        impl Command {
            pub(in crate::machine) fn handler(&self) -> &'static dyn handler::Handler {
                match self {
                    $(Command::$variant { .. } => &rows::$variant,)*
                }
            }
        }
    };
}

/// A table of commands. The head of this file describes its rows.
macro_rules! commands {
    (|$machine:ident, $place:ident| $(
        $variant:ident $fields:tt => {
            run: $run:expr,
            since: $since:expr, size: $size:expr, page: $page:expr, protection: $protection:expr,
            removes: $removes:expr, stores: [$($kind:ident $(($($field:expr),+))?),*], best_effort: $best_effort:expr,
        }
    )*) => {
        #[allow(unused, reason = "most parts of a row use few of the fields and of these names")]
        const _: () = {
            use $crate::machine::apply::step::{Answer, LogPosition};
            use $crate::machine::command::facts::{DataField, Size::*, page_if};
            use $crate::machine::command::{handler::Handler, rows};
            use $crate::machine::{Command, Facts, Machine, Publish, Removed, Target, UserData};
            use $crate::types::Rejection;

            $(impl Handler for rows::$variant {
                fn name(&self) -> &'static str {
                    stringify!($variant)
                }

                fn run(&self, command: &Command, $machine: &mut Machine, $place: LogPosition) -> Answer {
                    let Command::$variant $fields = command else { unreachable!() };
                    $run
                }

                fn protection(&self, command: &Command, $machine: &Machine) -> Result<(), Rejection> {
                    let Command::$variant $fields = command else { unreachable!() };
                    $protection
                }

                fn facts<'a>(&self, command: &'a Command) -> Facts<'a> {
                    let Command::$variant $fields = command else { unreachable!() };
                    Facts { since: $since, size: $size, page: $page, removes: $removes, best_effort: $best_effort }
                }

                fn stores(&self) -> &'static [UserData] {
                    &[$(UserData::$kind),*]
                }

                fn blocks<'a>(&self, command: &'a Command) -> &'a [Publish] {
                    let Command::$variant $fields = command else { unreachable!() };
                    $($($(if let blocks @ [_, ..] = DataField::blocks(&$field) {
                        return blocks;
                    })+)?)*
                    &[]
                }

                fn hide(&self, command: &mut Command, kinds: &[UserData]) {
                    let Command::$variant $fields = command else { unreachable!() };
                    $($(if kinds.contains(&UserData::$kind) {
                        $(DataField::hide(&mut $field);)+
                    })?)*
                }
            })*
        };
    };
}

pub(in crate::machine) use {commands, with_handlers};
