//! Encodes the results of `observe`: as literals for the response to an action, and as JSON for a query's progress.

use std::sync::Arc;

use andiron_codecs::json::{JsonWriteOptions, JsonWriter};
use andiron_codecs::options::json_write;
use andiron_plan::connect::data_type_to_proto;
use andiron_plan::proto;
use andiron_plan::proto::execute_plan_response::ObservedMetrics;
use andiron_plan::proto::expression::Literal;
use andiron_plan::proto::expression::literal::{self, LiteralType};
use andiron_planner::observe::Observation;
use andiron_values::conf::Conf;
use andiron_values::number::write_decimal;
use andiron_values::options::times;
use andiron_values::{Options, SparkError, types};
use arrow::array::{ArrayRef, RecordBatch, StructArray};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use datafusion::common::ScalarValue;

/// The message for a client.
pub fn to_message(observation: Observation) -> Result<ObservedMetrics, SparkError> {
    let (keys, values): (Vec<_>, Vec<_>) = observation.values?.into_iter().unzip();
    let values = values.iter().map(|value| literal(&in_client_type(value)?, 0)).collect::<Result<_, _>>()?;
    let plan_id = observation.plan_id.unwrap_or_default();
    Ok(ObservedMetrics { name: observation.name, keys, values, plan_id, ..Default::default() })
}

/// The message for a pickled result of a profiler of Python functions.
pub fn profile_message(profile: Vec<u8>) -> ObservedMetrics {
    let values = vec![Literal { literal_type: Some(LiteralType::Binary(profile.into())), data_type: None }];
    ObservedMetrics { name: "__python_accumulator__".to_owned(), values, ..Default::default() }
}

/// The name, and a JSON object with the metrics.
pub(crate) fn to_json(observation: Observation, conf: &Conf) -> Result<(String, String), SparkError> {
    let field = |(name, value): (String, ArrayRef)| (Field::new(name, value.data_type().clone(), true), value);
    let (fields, values): (Vec<_>, Vec<_>) = observation.values?.into_iter().map(field).unzip();
    let row: ArrayRef = Arc::new(StructArray::try_new_with_length(fields.into(), values, None, 1)?);

    let options = Options::new([
        (json_write::IGNORE_NULL_FIELDS.key, "false"),
        (times::TIMESTAMP_FORMAT.key, "yyyy-MM-dd HH:mm:ss"),
    ]);
    let json = JsonWriter::new(JsonWriteOptions::parse(&options, conf.time_settings()?)?).write(&row)?;
    Ok((observation.name, json.value(0).to_owned()))
}

/// The name, and the metrics as a row in Arrow's IPC format, in hexadecimal digits.
pub(crate) fn to_arrow_text(observation: &Observation) -> Result<(String, String), SparkError> {
    let mut columns = Vec::new();
    for (name, value) in observation.values.as_ref().map_err(SparkError::clone)? {
        columns.push((name, in_client_type(value)?, true));
    }
    let row = RecordBatch::try_from_iter_with_nullable(columns)?;
    let mut writer = StreamWriter::try_new(Vec::new(), &row.schema())?;
    writer.write(&row)?;
    let encoded = Bytes::from(writer.into_inner()?);
    Ok((observation.name.clone(), format!("{encoded:x}")))
}

/// The first value as a literal of an unresolved plan.
pub(crate) fn expression(values: &ArrayRef) -> Result<andiron_plan::spec::Expr, SparkError> {
    let expr_type = Some(proto::expression::ExprType::Literal(literal(&in_client_type(values)?, 0)?));
    Ok(andiron_plan::connect::expression(&proto::Expression { expr_type, common: None })?)
}

fn in_client_type(value: &ArrayRef) -> Result<ArrayRef, SparkError> {
    let schema = Schema::new(vec![Field::new("value", value.data_type().clone(), true)]);
    types::conform(value, types::client_schema(&schema, types::UTC).field(0))
}

fn literals(values: &ArrayRef) -> Result<Vec<Literal>, SparkError> {
    (0..values.len()).map(|row| literal(values, row)).collect()
}

#[allow(deprecated, reason = "PySpark reads the types of nested values from these fields")]
fn literal(values: &ArrayRef, row: usize) -> Result<Literal, SparkError> {
    use ScalarValue as S;
    let type_of = |data_type: &DataType| types::from_arrow_type(data_type).map(|own| data_type_to_proto(&own));

    let literal_type = match S::try_from_array(values, row)? {
        null if null.is_null() => LiteralType::Null(type_of(values.data_type())?),
        S::Boolean(Some(value)) => LiteralType::Boolean(value),
        S::Int8(Some(value)) => LiteralType::Byte(value.into()),
        S::Int16(Some(value)) => LiteralType::Short(value.into()),
        S::Int32(Some(value)) => LiteralType::Integer(value),
        S::Int64(Some(value)) => LiteralType::Long(value),
        S::Float32(Some(value)) => LiteralType::Float(value),
        S::Float64(Some(value)) => LiteralType::Double(value),
        S::Decimal128(Some(unscaled), precision, scale) => {
            let mut value = String::new();
            write_decimal(&mut value, unscaled, scale);
            LiteralType::Decimal(literal::Decimal {
                value,
                precision: Some(precision.into()),
                scale: Some(scale.into()),
            })
        }
        S::Utf8(Some(text)) => LiteralType::String(text),
        S::Binary(Some(bytes)) => LiteralType::Binary(bytes.into()),
        S::Date32(Some(days)) => LiteralType::Date(days),
        S::TimestampMicrosecond(Some(us), Some(_)) => LiteralType::Timestamp(us),
        S::TimestampMicrosecond(Some(us), None) => LiteralType::TimestampNtz(us),
        S::DurationMicrosecond(Some(us)) => LiteralType::DayTimeInterval(us),
        S::IntervalYearMonth(Some(months)) => LiteralType::YearMonthInterval(months),
        S::List(list) => {
            let element_type = Some(type_of(&list.value_type())?);
            LiteralType::Array(literal::Array { element_type, elements: literals(&list.value(0))? })
        }
        S::Map(map) => {
            let entries = map.value(0);
            LiteralType::Map(literal::Map {
                key_type: Some(type_of(map.key_type())?),
                value_type: Some(type_of(map.value_type())?),
                keys: literals(entries.column(0))?,
                values: literals(entries.column(1))?,
            })
        }
        S::Struct(fields) => {
            let elements = fields.columns().iter().map(|field| literal(field, 0)).collect::<Result<_, _>>()?;
            LiteralType::Struct(literal::Struct { struct_type: Some(type_of(values.data_type())?), elements })
        }
        other => {
            return Err(SparkError::unsupported(format!(
                "an observed metric or a parameter of the type {}",
                other.data_type()
            )));
        }
    };
    Ok(Literal { literal_type: Some(literal_type), data_type: None })
}
