//! Identity columns. A write takes the values after the column's high-water mark, and commits the new mark in the table's
//! metadata. So of two concurrent writes that generate values, only one can commit.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::{DataType, StructField, StructType};
use andiron_plan::types::simple_string;
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, Int64Array};
use parking_lot::Mutex;
use serde_json::Value;

use super::features;
use super::mapping::physical_name;
use super::schema::HIGH_WATER_MARK;

/// The definition of an identity column.
#[derive(Debug, Clone, Copy)]
pub struct Identity {
    start: i64,
    /// Not 0.
    step: i64,
    allows_explicit_insert: bool,
    high_water_mark: Option<i64>,
}

/// One of Delta's errors about identity columns.
pub fn error(class_suffix: &str, sql_state: &'static str, message: impl Into<String>) -> SparkError {
    SparkError::analysis(&format!("DELTA_IDENTITY_COLUMNS_{class_suffix}"), sql_state, message.into())
}

impl Identity {
    /// None for another kind of column.
    pub fn of(column: &StructField) -> Result<Option<Self>, SparkError> {
        if !column.is_identity() {
            return Ok(None);
        }
        let name = &column.name;
        let Some(identity) = Self::parse(column) else {
            let message = format!("The metadata of the IDENTITY column {name} is incomplete or invalid.");
            return Err(SparkError::analysis("DELTA_IDENTITY_COLUMN_INCONSISTENT_METADATA", "42000", message));
        };
        if identity.step == 0 {
            return Err(error("ILLEGAL_STEP", "42611", format!("The step of the IDENTITY column {name} cannot be 0.")));
        }
        if column.data_type != DataType::Long {
            let message =
                format!("The IDENTITY column {name} must be bigint, not {}.", simple_string(&column.data_type));
            let class = "DELTA_IDENTITY_COLUMNS_UNSUPPORTED_DATA_TYPE";
            return Err(SparkError::new(Exception::Unsupported, class, "428H2", message));
        }
        Ok(Some(identity))
    }

    fn parse(column: &StructField) -> Option<Self> {
        Some(Self {
            start: column.metadata.get(StructField::IDENTITY_START)?.as_i64()?,
            step: column.metadata.get(StructField::IDENTITY_STEP)?.as_i64()?,
            allows_explicit_insert: column.metadata.get(StructField::IDENTITY_EXPLICIT)?.as_bool()?,
            high_water_mark: match column.metadata.get(HIGH_WATER_MARK) {
                Some(mark) => Some(mark.as_i64()?),
                None => None,
            },
        })
    }

    pub fn ascends(self) -> bool {
        self.step > 0
    }

    /// How far a value is from the start, in the direction of the step.
    fn distance(self, value: i64) -> i128 {
        (i128::from(value) - i128::from(self.start)) * i128::from(self.step.signum())
    }

    /// The first value of the sequence that is at least so far from the start.
    fn value_from(self, distance: i128) -> Result<i64, SparkError> {
        let step = i128::from(self.step);
        let steps = (distance.max(0) + step.abs() - 1) / step.abs();
        i64::try_from(i128::from(self.start) + steps * step).map_err(|_| overflow())
    }

    /// Moves the column's mark so that `used` is never generated. It moves back only if `may_lower`.
    pub fn mark(self, column: &mut StructField, used: i64, may_lower: bool) -> Result<(), SparkError> {
        let distance = self.distance(used);
        let is_beyond = self.high_water_mark.is_none_or(|mark| self.distance(mark) < distance);
        if distance >= 0 && (is_beyond || may_lower) {
            column.metadata.insert(HIGH_WATER_MARK.to_owned(), self.value_from(distance)?.into());
        }
        Ok(())
    }
}

fn overflow() -> SparkError {
    let message = "long overflow: an IDENTITY column has no further values.";
    SparkError::new(Exception::Arithmetic, "ARITHMETIC_OVERFLOW", "22003", message)
}

/// Makes identity columns plain ones if the protocol lacks their feature, as in a copy of another table.
pub fn apply_protocol(schema: &mut StructType, protocol: &Value) {
    for column in
        schema.fields.iter_mut().filter(|column| column.is_identity() && !features::has(protocol, features::IDENTITY))
    {
        column.metadata.retain(|key, _| !key.starts_with("delta.identity."));
    }
}

/// Checks the identity columns of a new definition.
pub fn check_columns(schema: &StructType, partition_by: &[String]) -> Result<(), SparkError> {
    for column in schema.fields.iter().filter(|column| column.is_identity()) {
        Identity::of(column)?;
        let name = &column.name;
        if partition_by.contains(name) {
            let message = format!("A table cannot be partitioned by the IDENTITY column {name}.");
            return Err(error("PARTITION_NOT_SUPPORTED", "42601", message));
        }
        if [StructField::GENERATED, StructField::DEFAULT].iter().any(|key| column.metadata.contains_key(*key)) {
            let message = format!("The IDENTITY column {name} cannot also have a default or an expression.");
            return Err(error("WITH_GENERATED_EXPRESSION", "42613", message));
        }
    }
    Ok(())
}

pub fn check_updatable(column: &StructField) -> Result<(), SparkError> {
    if !column.is_identity() {
        return Ok(());
    }
    let message = format!("The IDENTITY column {} cannot be updated.", column.name);
    Err(error("UPDATE_NOT_SUPPORTED", "42808", message).with("colName", &column.name))
}

/// The last value that one write has used in each column, by physical name. Its tasks and clauses share them.
#[derive(Debug, Clone, Default)]
pub struct UsedValues(Arc<Mutex<HashMap<String, i64>>>);

impl UsedValues {
    /// The marks of a version.
    pub fn of(schema: &StructType) -> Self {
        let mark = |column| Some((physical_name(column).to_owned(), Identity::parse(column)?.high_water_mark?));
        Self(Arc::new(Mutex::new(schema.fields.iter().filter_map(mark).collect())))
    }

    /// The generator for a column of new rows; none if it needs none. Fails if the rows must not provide the column.
    pub fn generator(&self, column: &StructField, is_provided: bool) -> Result<Option<Generator>, SparkError> {
        let Some(identity) = Identity::of(column)? else { return Ok(None) };
        if is_provided && !identity.allows_explicit_insert {
            let message = format!("The column {} is GENERATED ALWAYS AS IDENTITY, and takes no values.", column.name);
            return Err(error("EXPLICIT_INSERT_NOT_SUPPORTED", "42808", message).with("colName", &column.name));
        }
        Ok((!is_provided).then(|| Generator { identity, name: physical_name(column).to_owned(), used: self.clone() }))
    }

    /// Advances the marks of a schema to these values, and returns whether it has any of their columns.
    pub fn mark(&self, schema: &mut StructType) -> Result<bool, SparkError> {
        let all = self.0.lock();
        let mut has_any = false;
        for column in &mut schema.fields {
            if let Some(&used) = all.get(physical_name(column))
                && let Some(identity) = Identity::of(column)?
            {
                identity.mark(column, used, false)?;
                has_any = true;
            }
        }
        Ok(has_any)
    }
}

/// Generates the values of one column.
pub struct Generator {
    identity: Identity,
    name: String,
    used: UsedValues,
}

impl Generator {
    pub fn take(&self, count: usize) -> Result<ArrayRef, SparkError> {
        let identity = self.identity;
        let mut used = self.used.0.lock();
        let last = used.get(&self.name).copied().or(identity.high_water_mark);
        let first = identity.value_from(last.map_or(0, |last| identity.distance(last) + 1))?;
        let values = std::iter::successors(Some(first), |value| value.checked_add(identity.step));
        let values = Vec::from_iter(values.take(count));
        if values.len() < count {
            return Err(overflow());
        }
        used.extend(values.last().map(|&last| (self.name.clone(), last)));
        Ok(Arc::new(Int64Array::from(values)))
    }
}
