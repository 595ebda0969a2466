mod cluster;
mod damage;
mod elections;
mod narrow;
mod reading;
pub mod rig;
mod slow_disks;
mod snapshots;
mod suite;
