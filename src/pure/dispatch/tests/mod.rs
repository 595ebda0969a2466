//! Scenario scripts, and a property test against the rules of the module head.

mod bulk;
mod discards;
mod failures;
mod fake;
mod history;
mod key_rates;
mod key_rig;
mod keys;
mod model;
mod property;
mod scripts;
mod steps;
