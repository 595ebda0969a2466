mod cluster;
mod damage;
mod elections;
mod reading;
pub mod rig;
mod snapshots;
mod suite;
