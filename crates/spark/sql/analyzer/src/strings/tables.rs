//! Strings on their way from and to a connector, which knows only plain ones.

use std::sync::Arc;

use andiron_functions::scalar::string_types::{Strength, StringKernel};
use andiron_plan::spec::{DataType, StructField, StructType};
use andiron_plan::types::collation::SUPPORTED;
use andiron_planner::Resolved;
use andiron_planner::plans::{column, projected};
use andiron_planner::resolved::OutputColumn;
use andiron_values::lengths::{self, Lengths};
use andiron_values::{SparkError, collation, types};
use arrow::array::{Array as _, ArrayRef, RecordBatch, StringViewArray};
use datafusion::logical_expr::LogicalPlan;

use crate::strings::precedence::is_indeterminate;
use crate::strings::value::Value;

/// What a read does with the lengths of CHAR and VARCHAR.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    /// Not of a table: they are plain strings.
    Ignores,
    Notes,
    /// Also pads the values of CHAR, which another program may have written.
    Pads,
}

fn field_of<'s>(schema: &'s StructType, column: &OutputColumn) -> Option<&'s StructField> {
    schema.field(&column.name).or_else(|| schema.fields.iter().find(|it| it.name.eq_ignore_ascii_case(&column.name)))
}

/// Gives the strings of a projection over a scan their declared lengths and collations.
pub fn scanned(mut rows: Resolved, declared: &StructType, reading: Reading) -> Result<Resolved, SparkError> {
    let LogicalPlan::Projection(scan) = &rows.plan else { return Ok(rows) };
    let (declared, mut exprs) = (lengths::declared(declared), scan.expr.clone());
    for ((column, expr), field) in rows.columns.iter_mut().zip(&mut exprs).zip(scan.schema.fields()) {
        let Some(StructField { data_type, .. }) = field_of(&declared, column) else { continue };
        let mut value = Value { expr: expr.clone().unalias(), data_type: field.data_type().clone() };

        if reading != Reading::Ignores {
            Arc::make_mut(&mut column.metadata).extend(lengths::note(data_type));
        }
        let chars = Lengths::of(data_type).of_chars();
        if reading == Reading::Pads && chars != Lengths::Any {
            value = value.through(StringKernel::Pad(chars));
        }
        let target = types::to_arrow(data_type)?;
        if collation::occurs_in(&target) {
            if collation::all(&target).len() != collation::all(&value.data_type).len() {
                collation::refuse("a column whose files differ in its type", [&target])?;
            }
            value = value.collated(collation::all(&target), Strength::Implicit);
        }
        *expr = value.expr.alias(&column.internal);
    }
    if exprs != scan.expr {
        rows.plan = projected(scan.input.as_ref().clone(), exprs)?;
    }
    Ok(rows)
}

/// The rows of the table function `collations`.
pub fn collations() -> Result<RecordBatch, SparkError> {
    let column = |name, value: fn(&'static str) -> Option<&'static str>| {
        let values = StringViewArray::from_iter(SUPPORTED.map(value));
        let is_nullable = values.null_count() > 0;
        (name, Arc::new(values) as ArrayRef, is_nullable)
    };
    Ok(RecordBatch::try_from_iter_with_nullable([
        column("CATALOG", |_| Some("SYSTEM")),
        column("SCHEMA", |_| Some("BUILTIN")),
        column("NAME", Some),
        column("LANGUAGE", |_| None),
        column("COUNTRY", |_| None),
        column("ACCENT_SENSITIVITY", |_| Some("ACCENT_SENSITIVE")),
        column("CASE_SENSITIVITY", |name| {
            Some(if name.contains("_LCASE") { "CASE_INSENSITIVE" } else { "CASE_SENSITIVE" })
        }),
        column("PAD_ATTRIBUTE", |name| Some(if name.ends_with("_RTRIM") { "RTRIM" } else { "NO_PAD" })),
        column("ICU_VERSION", |_| None),
    ])?)
}

/// Replaces the columns for which `change` has a new value.
fn changed(
    mut rows: Resolved,
    mut change: impl FnMut(&mut OutputColumn, Value) -> Result<Option<Value>, SparkError>,
) -> Result<Resolved, SparkError> {
    let (mut exprs, mut is_changed) = (Vec::new(), false);
    for (output, field) in rows.columns.iter_mut().zip(rows.plan.schema().fields()) {
        let old = column(&output.internal);
        exprs.push(match change(output, Value { expr: old.clone(), data_type: field.data_type().clone() })? {
            Some(new) => {
                is_changed = true;
                output.internal.push('\'');
                new.expr.alias(&output.internal)
            }
            None => old,
        });
    }
    Ok(if is_changed { Resolved { plan: projected(rows.plan, exprs)?, columns: rows.columns } } else { rows })
}

/// Pads and checks the values that are written to the CHAR and VARCHAR columns of a table.
pub fn within_lengths(rows: Resolved, table: &StructType) -> Result<Resolved, SparkError> {
    changed(rows, |column, value| {
        let lengths = field_of(table, column).map_or(Lengths::Any, |field| Lengths::of(&field.data_type));
        Ok((lengths != Lengths::Any).then(|| value.plain().through(StringKernel::Store(lengths))))
    })
}

/// The rows with plain strings. Their schema keeps the collations, for the formats that store it.
pub fn for_files(rows: Resolved) -> Result<Resolved, SparkError> {
    let mut fields = rows.plan.schema().fields().to_vec().into_iter();
    changed(rows, |column, value| {
        let Some(field) = fields.next().filter(|field| collation::occurs_in(field.data_type())) else {
            return Ok(None);
        };
        if is_indeterminate(&value.data_type) {
            let message = format!(
                "Schema contains indeterminate collation at: [{}]. Use COLLATE clause to set the collation explicitly.",
                column.name
            );
            return Err(SparkError::analysis("INDETERMINATE_COLLATION_IN_SCHEMA", "42P22", message));
        }
        column.udt = Some(Arc::new(column.spark_type(&field)?));
        Ok(Some(value.plain()))
    })
}

/// The rows with plain strings, for a sink that keeps no collation.
pub fn without_collations(rows: Resolved) -> Result<Resolved, SparkError> {
    let plain = |part: &DataType| matches!(part, DataType::Collated(_)).then_some(DataType::String);
    changed(rows, |column, value| {
        column.udt = column.udt.take().map(|declared| Arc::new(declared.replaced(&plain)));
        Ok(collation::occurs_in(&value.data_type).then(|| value.plain()))
    })
}
