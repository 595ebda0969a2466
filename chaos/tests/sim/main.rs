//! The tests are in a module so that `scripts/check` can run them alongside all other tests.

mod defaults;
mod histories;
mod jobs;
mod simulation;
mod versions;
