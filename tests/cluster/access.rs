//! What users learn and can do beyond the table of permissions: isolation, changes of rights, the
//! access log and secrets.

mod changes;
pub mod connections;
mod isolation;
mod proxies;
pub mod records;
