//! `frame.column`. It means the column with that identity, and never another one of the same name.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_planner::resolved::OutputColumn;
use andiron_values::{SparkError, settings};
use parking_lot::Mutex;

use super::file_properties::is_metadata_column;
use super::scope::{Scope, Typed, is_visible};
use crate::kept::FrameOutput;

/// The DataFrames of a plan that are resolved already, by their plan ids.
pub type Frames = Mutex<HashMap<i64, Arc<FrameOutput>>>;

/// Stands for a plan id that the client has not sent. PySpark 3.5 gives the node of `observe` the id of its input, but
/// refers to the node's columns by the real one.
pub const UNSENT_ID: i64 = -1;

/// Spark Connect's error for `df.column` or `df["*"]` in a DataFrame that does not have that column.
pub fn not_in_frame(name: &str) -> SparkError {
    let name = format!("\"{name}\"");
    let message = format!("Cannot resolve dataframe column {name}: it is not a column of this DataFrame.");
    SparkError::analysis("CANNOT_RESOLVE_DATAFRAME_COLUMN", "42704", message).with("name", name)
}

impl Scope<'_> {
    /// The columns of a DataFrame of this plan, or of one that `andiron run` has had analyzed.
    pub(super) fn frame_output(&self, frame: i64) -> Option<Arc<FrameOutput>> {
        let in_plan = self.frames.lock().get(&frame).cloned();
        in_plan.or_else(|| Some(self.session.kept().analyzed(frame)?.output))
    }

    /// Whether a DataFrame is one of a local Spark, as opposed to one of Spark Connect.
    pub(crate) fn is_local_frame(&self, frame: i64) -> bool {
        self.session.kept().get(Some(frame)).is_some()
    }

    /// Whether a column is one of a DataFrame's.
    pub(crate) fn is_of_frame(&self, column: &OutputColumn, frame: i64) -> bool {
        // `_metadata` is added to the input of the node that names it.
        let is_added = !is_visible(column) && is_metadata_column(&column.name);
        if is_added || column.identity.distance_from(frame).is_some() {
            return true;
        }
        let Some(output) = self.frame_output(frame) else {
            return column.identity.has_passed(frame) || column.identity.has_passed(UNSENT_ID);
        };

        // Another DataFrame may pass on the same column, as a filter of the input does. But if that DataFrame is an
        // input itself, this column has come through the other side of a self-join.
        let has_origin = output.columns.iter().any(|(_, origin)| *origin == column.identity.origin());
        has_origin && !self.reads_frame(frame)
    }

    /// Whether a DataFrame is below the columns of this scope, or has a column of the outer query.
    fn reads_frame(&self, frame: i64) -> bool {
        let mut inputs = Vec::from_iter(self.columns.iter().filter_map(|column| column.identity.last_frame()));
        inputs.dedup();
        let is_below = |input: i64| self.frame_output(input).is_some_and(|input| input.is_built_on(frame));
        let is_outer = self.outer.columns().any(|column| column.identity.distance_from(frame).is_some());
        is_outer || inputs.into_iter().any(is_below)
    }

    /// Resolves a DataFrame's column that the input lacks.
    pub(super) fn beyond_input(
        &self,
        name: &[String],
        frame: i64,
    ) -> Result<(Typed, Option<&OutputColumn>), SparkError> {
        let mut outer = self.outer.clone();
        outer.columns.retain(|(column, _)| column.identity.has_passed(frame));
        let of_frame = Scope { outer: &outer, ..*self };
        if of_frame.outer_column(name).is_some()
            && let Some(value) = of_frame.outer_attribute(name)
        {
            return Ok((value?, None));
        }

        // A client of Spark Connect can ask for the column of that name instead.
        let takes_name = !self.is_local_frame(frame) && !self.session.conf().value(settings::STRICT_COLUMN_RESOLUTION);
        if takes_name && self.frame_output(frame).is_some() {
            return self.attribute(name, None);
        }
        Err(self.missing_from_input(name, frame))
    }

    /// The error for a column that the input lacks: it was renamed, replaced or dropped, is one of an unrelated
    /// DataFrame, or never existed.
    pub(super) fn missing_from_input(&self, name: &[String], frame: i64) -> SparkError {
        let written = name.join(".");
        let Some(output) = self.frame_output(frame) else { return not_in_frame(&written) };
        let mut names = output.columns.iter().map(|(name, _)| name);
        let Some(column) = names.find(|column| name.iter().any(|part| self.same_name(part, column))) else {
            return SparkError::unresolved_column(&written, &self.suggestions(&written));
        };
        if self.settings().spark_4 && !self.is_local_frame(frame) {
            return not_in_frame(&written);
        }

        let visible = self.columns.iter().filter(|input| is_visible(input));
        let input = Vec::from_iter(visible.map(|input| format!("\"{}\"", input.name))).join(", ");
        let missing = format!("\"{column}\"");
        let summary = format!("Resolved attribute(s) {missing} missing from {input}.");
        let error = if self.is_column(std::slice::from_ref(column)) {
            let message = format!(
                "{summary} The input has another column of this name: the DataFrame's own was replaced, or that \
                 DataFrame is not an input. To use the input's column, write col({missing})."
            );
            SparkError::analysis("MISSING_ATTRIBUTES.RESOLVED_ATTRIBUTE_APPEAR_IN_OPERATION", "XX000", message)
                .with("operation", missing.clone())
        } else {
            let message = format!("{summary} The column was renamed or dropped, or its DataFrame is not an input.");
            SparkError::analysis("MISSING_ATTRIBUTES.RESOLVED_ATTRIBUTE_MISSING_FROM_INPUT", "XX000", message)
        };
        error.with("missingAttributes", missing).with("input", input).with("operator", "")
    }
}
