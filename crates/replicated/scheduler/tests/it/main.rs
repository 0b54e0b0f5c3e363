//! The coordinator and the agents together: scenarios as text, the limits, the stored form, and a model with faults.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod endpoints;
mod limits;
mod model;
mod moves;
mod moves_model;
mod records;
mod scenarios;
mod schedules;
mod stage;
mod suspects;
