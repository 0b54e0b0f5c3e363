//! The changes of type, other than to a wider number, for which a table of changes rewrites a column. They lose nothing.

use andiron_plan::spec::{DataType, StructType};
use andiron_plan::types::{quoted, sql_string};
use andiron_values::SparkError;

use super::has_source;
use crate::same_name;
use crate::schema_merge::{Leaves, SchemaMerge};
use crate::widening::{Growth, grown};

/// The columns of a table, with those types of `wanted` to which their values can be converted.
pub fn retyped(table: &StructType, wanted: &StructType) -> StructType {
    let mut columns = table.clone();
    if !has_source(table) {
        return columns;
    }
    for column in &mut columns.fields {
        if let Some(new) = wanted.fields.iter().find(|new| same_name(&new.name, &column.name))
            && conversion(&column.name, &column.data_type, &new.data_type).is_some()
        {
            column.data_type = new.data_type.clone();
        }
    }
    columns
}

/// Refuses a hint whose column will have neither its type nor a wider one. The first hint of a column counts.
pub fn check_hints(table: &StructType, hints: &StructType) -> Result<(), SparkError> {
    let leaf = |Leaves { held, incoming, held_field, incoming_field }: Leaves<'_>| {
        let wide = grown(held, incoming, Growth::Numbers);
        let is_text = matches!((held, incoming), (DataType::String, DataType::Char(_) | DataType::VarChar(_)));
        if is_text || grown(incoming, &wide, Growth::Numbers) == wide {
            return Ok(wide);
        }
        Err(SparkError::illegal_argument(format!(
            "the column {} has the type {}, which a hint cannot rewrite as {}; mirror the topic into a new table, \
             or give the column's type",
            held_field.name,
            sql_string(&held_field.data_type),
            sql_string(&incoming_field.data_type)
        )))
    };
    let columns = retyped(table, hints);
    let first_hints =
        columns.fields.iter().filter_map(|column| hints.fields.iter().find(|hint| same_name(&hint.name, &column.name)));
    SchemaMerge { leaf: &leaf, add: &|_, _| {} }.fields(&columns, &StructType::new(first_hints.cloned())).map(drop)
}

/// The SQL that converts a stored value as the decoder converts a new one. Local times are in UTC, whatever the session's zone.
pub(crate) fn conversion(column: &str, from: &DataType, to: &DataType) -> Option<String> {
    use DataType::{Boolean, Byte, Date, Decimal, Double, Float, Integer, Long, Short, Timestamp, TimestampNtz};
    let column = quoted(column);
    let iso_text = |local: &str| format!("replace(CAST(CAST({local} AS TIMESTAMP_NTZ) AS STRING), ' ', 'T')");
    Some(match (from, to) {
        (Boolean | Byte | Short | Integer | Long | Float | Double | Decimal { .. } | Date, DataType::String)
        | (Boolean, Byte | Short | Integer | Long)
        | (Date, TimestampNtz) => format!("CAST({column} AS {})", sql_string(to)),
        (Date | TimestampNtz, Timestamp) => format!("CAST({} || 'Z' AS TIMESTAMP)", iso_text(&column)),
        (TimestampNtz, DataType::String) => iso_text(&column),
        (Timestamp, DataType::String) => {
            let since_1970 = format!("INTERVAL '0.000001' SECOND * unix_micros({column})");
            format!("{} || 'Z'", iso_text(&format!("TIMESTAMP_NTZ'1970-01-01 00:00:00' + {since_1970}")))
        }
        _ => return None,
    })
}
