//! Bounds the recursion over plans, which are untrusted input, and grows the stack for it.

use crate::{
    PlanError,
    limits::{PLAN_DEPTH_MAX, STACK_RED_ZONE_BYTES, STACK_SEGMENT_BYTES},
};

/// The current depth of a recursive traversal.
#[derive(Debug, Default)]
pub(crate) struct Depth(usize);

impl Depth {
    /// Enters a level. Fails beyond [`PLAN_DEPTH_MAX`].
    pub(crate) fn enter(&mut self) -> Result<(), PlanError> {
        if self.0 >= PLAN_DEPTH_MAX {
            return Err(PlanError::TooDeep { depth_max: PLAN_DEPTH_MAX });
        }
        self.0 += 1;
        Ok(())
    }

    pub(crate) fn leave(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }
}

/// Runs one level of a recursion, on a new stack segment if the current one is nearly full.
pub fn with_stack<T>(level: impl FnOnce() -> T) -> T {
    stacker::maybe_grow(STACK_RED_ZONE_BYTES, STACK_SEGMENT_BYTES, level)
}
