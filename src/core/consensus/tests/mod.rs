mod cluster;
mod damage;
mod elections;
mod narrow;
mod reading;
pub mod rig;
mod snapshots;
mod suite;
