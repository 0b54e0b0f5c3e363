//! Iceberg's own check of the columns of a write, for those that Spark does not resolve: streams, and writes to a table
//! with `write.spark.accept-any-schema`. Optional fields may be missing, and types may only be promoted.

use andiron_iceberg_metadata::schema::{Field, Type};
use andiron_values::types::is_same_name;
use andiron_values::{SparkError, types};
use arrow::datatypes::{DataType, Fields, TimeUnit};

use crate::files::settings::Settings;
use crate::options::writing;

pub(super) fn check(settings: Settings<'_>, table: &str, given: &Fields) -> Result<(), SparkError> {
    let mut check = Check {
        is_case_sensitive: settings.conf.case_sensitive(),
        needs_order: settings.of_session(writing::CHECK_ORDERING).is_none_or(|text| text.eq_ignore_ascii_case("true")),
        problems: Vec::new(),
    };
    check.fields(given, &settings.metadata.schema().fields, "")?;
    if check.problems.is_empty() {
        Ok(())
    } else {
        Err(SparkError::illegal_argument(format!(
            "Cannot write incompatible dataset to table {table}.\nProblems:\n* {}",
            check.problems.join("\n* ")
        )))
    }
}

struct Check {
    is_case_sensitive: bool,
    needs_order: bool,
    problems: Vec<String>,
}

impl Check {
    fn fields(&mut self, given: &Fields, fields: &[Field], prefix: &str) -> Result<(), SparkError> {
        let is_exact = self.is_case_sensitive;
        let is_same = |given: &str, field: &Field| is_same_name(given, &field.name, is_exact);
        if let Some(extra) = given.iter().find(|it| !fields.iter().any(|field| is_same(it.name(), field))) {
            return Err(SparkError::illegal_argument(format!(
                "Field {prefix}{} not found in source schema",
                extra.name()
            )));
        }

        let mut last = None;
        for field in fields {
            let name = format!("{prefix}{}", field.name);
            let Some(position) = given.iter().position(|it| is_same(it.name(), field)) else {
                let is_needed = field.required && field.write_default.is_none();
                self.problems.extend(is_needed.then(|| format!("{name} is required, but is missing")));
                continue;
            };
            self.field(given[position].data_type(), &field.field_type, &name)?;
            if let Some(last) = last.replace(position).filter(|last| self.needs_order && *last > position) {
                self.problems.push(format!("{name} is out of order, before {}", given[last].name()));
            }
        }
        Ok(())
    }

    fn field(&mut self, given: &DataType, to: &Type, name: &str) -> Result<(), SparkError> {
        let is_promoted = match (given, to) {
            (_, Type::Struct(fields)) if let Some(given) = types::struct_fields(given) => {
                return self.fields(given, fields, &format!("{name}."));
            }
            (DataType::List(given), Type::List(element)) => {
                return self.field(given.data_type(), &element.field_type, name);
            }
            (DataType::Map(..), Type::Map(entry)) => {
                let (key, value) = andiron_functions::scalar::table::pair_of(given);
                self.field(&key, &entry[0].field_type, name)?;
                return self.field(&value, &entry[1].field_type, name);
            }
            (DataType::Decimal128(digits, after_point), Type::Decimal { precision, scale }) => {
                digits <= precision && after_point.unsigned_abs() == *scale
            }
            (DataType::Timestamp(TimeUnit::Microsecond, zone), Type::Timestamp | Type::TimestampTz) => {
                zone.is_some() == (*to == Type::TimestampTz)
            }
            (_, Type::String | Type::Uuid) if types::is_text(given) => true,
            (_, Type::Binary | Type::Fixed(_)) if types::is_bytes(given) => true,
            (_, Type::Variant) if types::is_variant(given) => true,
            (DataType::Null, _)
            | (DataType::Boolean, Type::Boolean)
            | (DataType::Int8 | DataType::Int16 | DataType::Int32, Type::Int | Type::Long)
            | (DataType::Int64, Type::Long)
            | (DataType::Float32, Type::Float | Type::Double)
            | (DataType::Float64, Type::Double)
            | (DataType::Date32, Type::Date) => true,
            _ => false,
        };
        if !is_promoted {
            let given =
                if *given == DataType::Int64 { "long".to_owned() } else { types::type_name(given).to_lowercase() };
            self.problems.push(format!("{name}: {given} cannot be promoted to {to}"));
        }
        Ok(())
    }
}
