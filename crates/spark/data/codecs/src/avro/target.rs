//! Which Spark types the values of an Avro file can be read as, by the rules of Spark's `AvroDeserializer`.

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_plan::types::sql_string;
use andiron_schemas::avro::{DataKind, DataSchema, Logical};
use andiron_values::{Exception, SparkError, types};

use super::plan::Matching;
use super::types::{described, value_branches};

/// Returns an error if values of the schema cannot be read as `target`. Struct fields match by name, and either side
/// may lack some.
pub fn check_target(schema: &DataSchema, target: &SparkType, matching: Matching) -> Result<(), SparkError> {
    Check { schema, matching, path: Vec::new() }.of(schema.root, target)
}

struct Check<'a> {
    schema: &'a DataSchema,
    matching: Matching,
    path: Vec<&'a str>,
}

impl<'a> Check<'a> {
    fn of(&mut self, id: usize, target: &'a SparkType) -> Result<(), SparkError> {
        let schema = self.schema;
        let of = schema.of(id);
        match (&of.kind, of.logical, target) {
            (DataKind::Union(branches), ..) => self.union(id, &value_branches(schema, branches), target),
            (DataKind::Array(inner), _, SparkType::Array { element, .. }) => self.within("element", *inner, element),
            (DataKind::Map(inner), _, SparkType::Map { key, value, .. }) if **key == SparkType::String => {
                self.within("value", *inner, value)
            }
            (DataKind::Record { fields, .. }, _, SparkType::Struct(wanted)) => {
                wanted.fields.iter().try_for_each(|column| {
                    let names = fields.iter().map(|field| field.name.as_str());
                    let found = types::position_by_name(names, &column.name, self.matching.case_sensitive)?;
                    found.map_or(Ok(()), |index| self.within(&column.name, fields[index].of, &column.data_type))
                })
            }
            (_, Some(Logical::Decimal { precision, scale }), SparkType::Decimal { precision: all, scale: after }) => {
                let fits = i64::from(precision) - i64::from(scale) <= i64::from(*all) - i64::from(*after);
                if fits { Ok(()) } else { Err(self.too_many_digits(id, target)) }
            }
            (kind, logical, _) if is_readable(kind, logical, target) => Ok(()),
            _ => Err(self.incompatible(id, target)),
        }
    }

    fn within(&mut self, name: &'a str, id: usize, target: &'a SparkType) -> Result<(), SparkError> {
        self.path.push(name);
        self.of(id, target)?;
        self.path.pop();
        Ok(())
    }

    /// `branches` are those other than null.
    fn union(&mut self, id: usize, branches: &[usize], target: &'a SparkType) -> Result<(), SparkError> {
        use DataKind::{Double, Float, Int, Long};
        let kinds: Vec<_> = branches.iter().map(|branch| &self.schema.of(*branch).kind).collect();
        match (kinds.as_slice(), target) {
            ([], _) | ([Int, Long] | [Long, Int], SparkType::Long) => Ok(()),
            ([Float, Double] | [Double, Float], SparkType::Double) => Ok(()),
            ([_], _) => self.of(branches[0], target),
            (_, SparkType::Struct(StructType { fields })) if fields.len() == branches.len() => {
                branches.iter().zip(fields).try_for_each(|(id, field)| self.within(&field.name, *id, &field.data_type))
            }
            // At the limit of recursion, a struct lacks the branches that are recursive.
            (_, SparkType::Struct(_)) if self.matching.shape.recursion_max > 0 => Ok(()),
            _ => Err(self.incompatible(id, target)),
        }
    }

    fn field(&self) -> String {
        if self.path.is_empty() { "top-level record".to_owned() } else { format!("field '{}'", self.path.join(".")) }
    }

    fn incompatible(&self, id: usize, target: &SparkType) -> SparkError {
        let (field, stored, wanted) = (self.field(), described(self.schema, id), sql_string(target));
        SparkError::plain(
            Exception::Spark,
            format!(
                "Cannot convert Avro {field} to SQL {field} because schema is incompatible (avroType = {stored}, sqlType = {wanted})"
            ),
        )
    }

    fn too_many_digits(&self, id: usize, target: &SparkType) -> SparkError {
        let (field, stored, wanted) = (self.field(), described(self.schema, id), sql_string(target).to_lowercase());
        SparkError::analysis(
            "AVRO_INCOMPATIBLE_READ_TYPE",
            "22KD3",
            format!(
                "Cannot convert Avro {field} to SQL {field} because the original encoded data type is {stored}, however you're trying to read the field as {wanted}, which would lead to an incorrect answer."
            ),
        )
        .with("avroPath", &field)
        .with("sqlPath", field)
        .with("avroType", stored)
        .with("sqlType", wanted)
    }
}

/// Checks a primitive type. The widenings are those of Spark 4. Spark rejects TINYINT and SMALLINT although it writes
/// them as int, and so cannot read its own table with such a column.
fn is_readable(kind: &DataKind, logical: Option<Logical>, target: &SparkType) -> bool {
    use Logical::{LocalTimestampMicros, LocalTimestampMillis, LocalTimestampNanos};
    use Logical::{TimestampMicros, TimestampMillis, TimestampNanos};
    match (kind, target) {
        (DataKind::Null, _)
        | (DataKind::Boolean, SparkType::Boolean)
        | (DataKind::Int, SparkType::Byte | SparkType::Short | SparkType::Integer)
        | (DataKind::Long, SparkType::Long)
        | (DataKind::Float, SparkType::Float | SparkType::Double)
        | (DataKind::Double, SparkType::Double)
        | (DataKind::String | DataKind::Enum { .. }, SparkType::String)
        | (DataKind::Bytes | DataKind::Fixed { .. }, SparkType::Binary) => true,
        // A BIGINT column may be that of `time-micros` in another file.
        (DataKind::Int, SparkType::Long | SparkType::Double) => logical != Some(Logical::TimeMillis),
        (DataKind::Int | DataKind::Long, SparkType::Date) => {
            !matches!(logical, Some(Logical::TimeMillis | Logical::TimeMicros))
        }
        (DataKind::Int, SparkType::TimestampNtz) => logical == Some(Logical::Date),
        (DataKind::Long, SparkType::Timestamp) => {
            matches!(logical, None | Some(TimestampMillis | TimestampMicros | TimestampNanos))
        }
        (DataKind::Long, SparkType::TimestampNtz) => {
            matches!(logical, None | Some(LocalTimestampMillis | LocalTimestampMicros | LocalTimestampNanos))
        }
        (DataKind::Int, SparkType::YearMonthInterval { .. }) | (DataKind::Long, SparkType::DayTimeInterval { .. }) => {
            logical.is_none()
        }
        _ => false,
    }
}
