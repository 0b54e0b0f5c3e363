//! The client against clusters of other versions and other makers, as scripts play them. Time is tokio's paused one: a minute
//! of waiting passes at once.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod admin;
mod broker;
mod login;
mod older;
mod reading;
mod writing;
