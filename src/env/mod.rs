//! The world, behind traits: time and tasks here, files in [`disk`]. A simulation brings its own.

mod busy_poll;
pub mod disk;
pub mod private;
mod steal;
#[cfg(test)]
pub mod testing;
mod watch;

pub use aqueduct_client::runtime::{Runtime, TokioRuntime};
pub use busy_poll::BusyPoll;
pub use steal::Ticks;
pub use watch::{Watch, WatchSender, watch};

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::WatchSender as Publisher;
