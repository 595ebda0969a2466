//! The environment behind traits, so that a simulation can replace it: time and tasks in
//! [`Runtime`], files in [`disk`]. Also small helpers that depend on the host.

mod busy_poll;
pub mod disk;
pub mod load;
pub mod memory;
mod one_at_a_time;
pub mod private;
pub mod secret_files;
mod steal;
#[cfg(test)]
pub mod testing;
mod watch;

pub use aqueduct_client::runtime::{Runtime, TokioRuntime};
pub use busy_poll::BusyPoll;
pub(crate) use one_at_a_time::OneAtATime;
pub use steal::Ticks;
pub use watch::{Watch, WatchSender, watch};
