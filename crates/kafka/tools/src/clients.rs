//! Admin clients, producers, consumers and registry clients, configured from a tool's options.

pub(crate) mod consuming;
pub(crate) mod network_log;
pub(crate) mod pairs;
pub(crate) mod schema_records;
pub(crate) mod sending;
pub(crate) mod session;
pub(crate) mod throttle;
pub(crate) mod topic_filter;
