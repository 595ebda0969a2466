//! Code that commands share: global options, value parsers, connections, output, exit codes and
//! signals.

pub mod connect;
pub mod exit;
pub mod interrupt;
pub mod options;
pub mod output;
pub mod parent;
pub mod values;
