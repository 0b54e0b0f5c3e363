//! Tests on simulated disks, clocks and networks.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod arbitrary_cleaning;
mod cleaning;
mod cleaning_crash;
mod cleaning_seeds;
mod cluster;
mod deletion_crash;
mod full_disk;
mod journal_crash;
mod power_loss;
mod stop;
mod storage_crash;
