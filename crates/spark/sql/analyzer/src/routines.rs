//! Functions in SQL and session variables in a plan: which of them a name means, and what a call stands for. The
//! resolver resolves a function's body once, and puts the arguments of each call into it.

pub mod body;
mod bound;
pub mod calls;
pub mod limits;
pub mod lookup;
pub mod references;
pub mod variables;

pub use bound::Routines;
