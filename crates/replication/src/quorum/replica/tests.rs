//! The replica in a simulated quorum.
