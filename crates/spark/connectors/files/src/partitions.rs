//! Partition discovery: folders named `k=1` form a column `k`, whose type is inferred as in Spark.

use std::sync::LazyLock;

use andiron_codecs::csv::number;
use andiron_functions::scalar::cast::cast_array;
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_values::datetime::{ParserPolicy, Pattern, Purpose, TimeFormats, Zone};
use andiron_values::{Exception, Options, SparkError, settings, types};
use arrow::array::StringViewArray;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;

use super::paths::FoundFile;
use andiron_connector_api::connector::ConnectorSession;

/// The only form in which Spark infers a timestamp. With more digits of a second, a value is a string.
static TIMESTAMP: LazyLock<Pattern> = LazyLock::new(|| {
    let purpose = Purpose { policy: ParserPolicy::Corrected, is_parsing: true, is_ntz: false, is_option: false };
    Pattern::new("yyyy-MM-dd HH:mm:ss[.S]", purpose)
});

/// The partition columns of some files, with their inferred types.
pub fn columns(files: &[FoundFile], session: &dyn ConnectorSession) -> Result<StructType, SparkError> {
    let Some(first) = files.first() else { return Ok(StructType { fields: Vec::new() }) };

    let names = |file: &FoundFile| file.folders.iter().map(|f| f.name.clone()).collect::<Vec<_>>();
    let expected = names(first);
    if let Some(other) = files.iter().find(|file| names(file) != expected) {
        return Err(SparkError::plain(
            Exception::Spark,
            format!(
                "java.lang.AssertionError: assertion failed: Conflicting partition column names detected:\n\n\t\
                 Partition column name list #0: {}\n\tPartition column name list #1: {}\n\n\
                 For partitioned table directories, data files should only live in leaf directories.\n\
                 And directories at the same level should have the same partition column name.",
                expected.join(", "),
                names(other).join(", ")
            ),
        ));
    }

    let infer = session.conf().value(settings::INFER_PARTITION_TYPES);
    let times = TimeFormats::for_reading(&Options::default(), session.conf().time_settings()?)?;
    let fields = expected.iter().enumerate().map(|(i, name)| {
        let values = files.iter().filter_map(|file| file.folders[i].value.as_deref());
        let data_type = if infer {
            values.map(|value| type_of(value, &times)).reduce(common_type).unwrap_or(SparkType::String)
        } else {
            SparkType::String
        };
        StructField::new(name, data_type, true)
    });
    Ok(StructType { fields: fields.collect() })
}

fn type_of(value: &str, times: &TimeFormats) -> SparkType {
    if value.parse::<i32>().is_ok() {
        SparkType::Integer
    } else if value.parse::<i64>().is_ok() {
        SparkType::Long
    } else if let Some(precision) = whole_digits(value) {
        SparkType::Decimal { precision, scale: 0 }
    } else if number::double(value).is_some() {
        SparkType::Double
    } else if times.is_date(value) {
        SparkType::Date
    } else if matches!(TIMESTAMP.parse(value, times.zone), Ok(Some(_)))
        && let Some(timestamp) = times.timestamp_type(value)
    {
        timestamp
    } else {
        SparkType::String
    }
}

/// The digits of a number that is written without a fraction, such as `1.0E10`, if a decimal can hold them.
fn whole_digits(value: &str) -> Option<u8> {
    let (precision, scale) = number::precision_and_scale(value).filter(|(_, scale)| *scale <= 0)?;
    let digits = i64::from(precision).checked_sub(scale)?;
    u8::try_from(digits).ok().filter(|digits| *digits <= 38)
}

fn common_type(a: SparkType, b: SparkType) -> SparkType {
    use SparkType::{Date, Decimal, Double, Integer, Long, String, Timestamp, TimestampNtz};
    match (a, b) {
        (a, b) if a == b => a,
        (Integer, Long) | (Long, Integer) => Long,
        (Integer, Double) | (Double, Integer) => Double,
        (Decimal { precision, .. }, Integer) | (Integer, Decimal { precision, .. }) => {
            Decimal { precision: precision.max(10), scale: 0 }
        }
        (Decimal { precision, .. }, Long) | (Long, Decimal { precision, .. }) => {
            Decimal { precision: precision.max(20), scale: 0 }
        }
        (Decimal { precision: a, .. }, Decimal { precision: b, .. }) => Decimal { precision: a.max(b), scale: 0 },
        (Date | TimestampNtz, Date | TimestampNtz) => TimestampNtz,
        (Date | Timestamp | TimestampNtz, Date | Timestamp | TimestampNtz) => Timestamp,
        _ => String,
    }
}

/// The values of a file in the partition columns.
pub fn values(file: &FoundFile, columns: &StructType, zone: Zone) -> Result<Vec<ScalarValue>, SparkError> {
    let rules = andiron_functions::scalar::cast::CastRules { ansi: false, zone };
    columns
        .fields
        .iter()
        .map(|field| {
            let found = file.folders.iter().find(|folder| folder.name.eq_ignore_ascii_case(&field.name));
            let text = StringViewArray::from_iter([found.and_then(|folder| folder.value.as_deref())]);
            let data_type = types::to_arrow(&field.data_type)?;
            if data_type == DataType::Utf8View {
                return Ok(ScalarValue::Utf8View(found.and_then(|folder| folder.value.clone())));
            }
            let text: arrow::array::ArrayRef = std::sync::Arc::new(text);
            Ok(ScalarValue::try_from_array(&cast_array(&text, &data_type, rules)?, 0)?)
        })
        .collect()
}
