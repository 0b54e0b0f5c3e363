//! The option `mergeSchema`: the fields of all files, matched by name at every depth.

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_plan::types::sql_string;
use andiron_values::{Exception, SparkError, types};

/// The fields of `left`, then those that only `right` has. All fields must be nullable.
pub(super) fn merge_schemas(
    left: &StructType,
    right: &StructType,
    case_sensitive: bool,
) -> Result<StructType, SparkError> {
    if left == right {
        return Ok(left.clone());
    }

    merge_fields(left, right, case_sensitive).map_err(|cause| {
        let [left, right] = [left, right].map(|schema| sql_string(&SparkType::Struct(schema.clone())));
        let message = format!(
            "Failed merging schemas:\nInitial schema:\n{left}\nSchema that cannot be merged with the initial schema:\n{right}. {}",
            cause.message()
        );
        SparkError::new(Exception::Spark, "CANNOT_MERGE_SCHEMAS", "42KD9", message).with("left", left).with("right", right)
    })
}

fn merge_fields(left: &StructType, right: &StructType, case_sensitive: bool) -> Result<StructType, SparkError> {
    let mut fields = left.fields.clone();
    for field in &right.fields {
        let names = left.fields.iter().map(|known| known.name.as_str());
        match types::position_by_name(names, &field.name, case_sensitive)? {
            Some(index) => fields[index].data_type = merge(&fields[index].data_type, &field.data_type, case_sensitive)?,
            None => fields.push(field.clone()),
        }
    }
    Ok(StructType { fields })
}

fn merge(left: &SparkType, right: &SparkType, case_sensitive: bool) -> Result<SparkType, SparkError> {
    let inner = |left, right| merge(left, right, case_sensitive);
    Ok(match (left, right) {
        (SparkType::Struct(left), SparkType::Struct(right)) => {
            SparkType::Struct(merge_fields(left, right, case_sensitive)?)
        }
        (SparkType::Array { element: left, .. }, SparkType::Array { element: right, .. }) => {
            SparkType::array(inner(left, right)?, true)
        }
        (SparkType::Map { key, value, .. }, SparkType::Map { key: right_key, value: right_value, .. }) => {
            SparkType::map(inner(key, right_key)?, inner(value, right_value)?, true)
        }
        (SparkType::Decimal { precision, scale }, SparkType::Decimal { precision: other, scale: other_scale })
            if scale == other_scale =>
        {
            SparkType::Decimal { precision: *precision.max(other), scale: *scale }
        }
        (SparkType::Null, only) | (only, SparkType::Null) => only.clone(),
        _ if left == right => left.clone(),
        _ => {
            let (left, right) = (sql_string(left), sql_string(right));
            let message = format!("Failed to merge incompatible data types \"{left}\" and \"{right}\".");
            return Err(SparkError::plain(Exception::Spark, message));
        }
    })
}
