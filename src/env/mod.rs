//! The world, behind traits: time and tasks here, files in [`disk`]. A simulation brings its own.

mod busy_poll;
pub mod disk;
pub mod private;
mod runtime;
mod steal;
#[cfg(test)]
pub mod testing;
mod watch;

pub use busy_poll::BusyPoll;
pub use runtime::{Runtime, TokioRuntime};
pub use steal::Ticks;
pub use watch::{Publisher, Watch, watch};
