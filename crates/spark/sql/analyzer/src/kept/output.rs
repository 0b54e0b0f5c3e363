//! What `frame.column` needs to know of a DataFrame.

use std::sync::Arc;

use andiron_planner::identity::Origin;

/// The columns of a DataFrame.
#[derive(Debug)]
pub struct FrameOutput {
    pub plan_id: i64,
    pub columns: Vec<(String, Option<Origin>)>,
    /// The inputs that can give it columns. The right side of a union or a semi join cannot.
    pub inputs: Vec<Arc<FrameOutput>>,
}

impl FrameOutput {
    pub fn is_built_on(&self, plan_id: i64) -> bool {
        let mut pending = vec![self];
        while let Some(frame) = pending.pop() {
            if frame.plan_id == plan_id {
                return true;
            }
            pending.extend(frame.inputs.iter().map(Arc::as_ref));
        }
        false
    }
}
