//! `andiron cluster balance` and `drain`. They show the balancer's plan, ask the controller for a run, and follow it. The run
//! goes on if the command ends.

mod balance;
mod disks;
mod drain;
mod preview;
mod progress;
mod run;
mod survey;

pub use balance::Balance;
pub use drain::Drain;
