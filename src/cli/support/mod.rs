//! Code that commands share: global options, value parsers, connections, output, exit codes and
//! signals.

pub mod backups;
pub mod confirm;
pub mod connect;
pub mod exit;
pub mod expression;
pub mod interrupt;
pub mod new_token;
pub mod options;
pub mod output;
pub mod own_token;
pub mod parent;
pub mod patterns;
pub mod secret_dir;
pub mod token;
pub mod token_command;
pub mod values;
