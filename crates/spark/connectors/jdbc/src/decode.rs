//! Parses the text of selected values into Arrow batches.

use std::sync::Arc;

use andiron_plan::types::catalog_string;
use andiron_values::datetime::{DAY_US, SECOND_US, Zone, first_of, parse_parts};
use andiron_values::limits::{BATCH_BYTES, BATCH_ROWS};
use andiron_values::number::parse_decimal;
use andiron_values::{Exception, SparkError, types};
use arrow::array::{
    ArrayBuilder, ArrayRef, ArrowPrimitiveType, BinaryViewBuilder, BooleanBuilder, ListArray, PrimitiveBuilder,
    RecordBatch, RecordBatchOptions, StringViewBuilder,
};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Field, FieldRef, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type,
    Int64Type, SchemaRef, TimestampMicrosecondType,
};
use datafusion::common::Result as DataFusionResult;
use tokio::sync::mpsc::Sender;

/// How much of an invalid value an error shows.
const SHOWN_BYTES_MAX: usize = 100;

/// The zones in which a database's local times stand for Spark's timestamps.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Zones {
    pub timestamp: Zone,
    pub timestamp_ntz: Zone,
}

/// Collects rows, and sends them on in batches.
pub(crate) struct RowSink {
    schema: SchemaRef,
    decoders: Vec<Box<dyn Decoder>>,
    rows: usize,
    bytes: usize,
    sender: Sender<DataFusionResult<RecordBatch>>,
}

impl RowSink {
    pub fn new(
        schema: SchemaRef,
        zones: Zones,
        sender: Sender<DataFusionResult<RecordBatch>>,
    ) -> Result<Self, SparkError> {
        let decoders =
            schema.fields().iter().map(|field| decoder(field.data_type(), zones)).collect::<Result<_, _>>()?;
        Ok(Self { schema, decoders, rows: 0, bytes: 0, sender })
    }

    pub fn width(&self) -> usize {
        self.decoders.len()
    }

    pub fn append(&mut self, column: usize, value: Option<&[u8]>) -> Result<(), SparkError> {
        self.bytes += value.map_or(0, <[u8]>::len);
        self.decoders[column]
            .append(value)
            .ok_or_else(|| bad_value(self.schema.field(column), value.unwrap_or_default()))
    }

    pub async fn end_row(&mut self) -> Result<(), SparkError> {
        self.rows += 1;
        if self.rows == BATCH_ROWS || self.bytes >= BATCH_BYTES { self.flush().await } else { Ok(()) }
    }

    pub async fn flush(&mut self) -> Result<(), SparkError> {
        if self.rows == 0 {
            return Ok(());
        }
        let columns = self.decoders.iter_mut().map(|decoder| decoder.finish()).collect::<Result<_, _>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        (self.rows, self.bytes) = (0, 0);
        self.sender.send(Ok(batch)).await.map_err(SparkError::internal)
    }
}

fn bad_value(field: &Field, value: &[u8]) -> SparkError {
    let (name, text) = (field.name(), String::from_utf8_lossy(&value[..value.len().min(SHOWN_BYTES_MAX)]));
    let data_type = types::from_arrow(field).map(|data_type| catalog_string(&data_type)).unwrap_or_default();
    let message = match text.starts_with("0000-00-00") {
        true => format!("Zero date value prohibited in the column `{name}`; zeroDateTimeBehavior can replace it."),
        false => format!(
            "Bad value for type {data_type} : {text} in the column `{name}`; customSchema can give it another type."
        ),
    };
    SparkError::plain(Exception::Spark, message)
}

trait Decoder: Send {
    /// Returns none for an invalid value.
    fn append(&mut self, value: Option<&[u8]>) -> Option<()>;

    fn finish(&mut self) -> Result<ArrayRef, SparkError>;
}

fn decoder(data_type: &DataType, zones: Zones) -> Result<Box<dyn Decoder>, SparkError> {
    Ok(match *data_type {
        DataType::Boolean => scalars(BooleanBuilder::new(), |builder, value| {
            parsed(value, boolean).map(|value| builder.append_option(value))
        }),
        DataType::Int8 => primitives::<Int8Type>(data_type, integer),
        DataType::Int16 => primitives::<Int16Type>(data_type, integer),
        DataType::Int32 => primitives::<Int32Type>(data_type, integer),
        DataType::Int64 => primitives::<Int64Type>(data_type, integer),
        DataType::Float32 => primitives::<Float32Type>(data_type, |text| text.trim().parse().ok()),
        DataType::Float64 => primitives::<Float64Type>(data_type, |text| text.trim().parse().ok()),
        DataType::Decimal128(precision, scale) => {
            primitives::<Decimal128Type>(data_type, move |text| parse_decimal(text, precision, scale))
        }
        DataType::Date32 => {
            primitives::<Date32Type>(data_type, |text| local_time(text)?.0.div_euclid(DAY_US).try_into().ok())
        }
        DataType::Timestamp(_, None) => primitives::<TimestampMicrosecondType>(data_type, move |text| {
            Some(instant(local_time(text)?.0, zones.timestamp_ntz))
        }),
        DataType::Timestamp(..) => primitives::<TimestampMicrosecondType>(data_type, move |text| {
            local_time(text).map(|(local, zone)| instant(local, zone.unwrap_or(zones.timestamp)))
        }),
        DataType::Utf8View => scalars(StringViewBuilder::new(), |builder, value| {
            builder.append_option(value.map(String::from_utf8_lossy));
            Some(())
        }),
        DataType::BinaryView => scalars(BinaryViewBuilder::new(), |builder, value| {
            builder.append_option(value);
            Some(())
        }),
        DataType::List(ref field) => {
            let elements = match field.data_type() {
                DataType::BinaryView => scalars(BinaryViewBuilder::new(), |builder, value| {
                    parsed(value, bytea).map(|value| builder.append_option(value))
                }),
                other => decoder(other, zones)?,
            };
            Box::new(Arrays { field: Arc::clone(field), elements, lengths: Vec::new() })
        }
        _ => {
            return Err(SparkError::unsupported(format!(
                "reading {} from jdbc",
                catalog_string(&types::from_arrow_type(data_type)?)
            )));
        }
    })
}

struct Scalars<B, F>(B, F);

impl<B: ArrayBuilder, F: Fn(&mut B, Option<&[u8]>) -> Option<()> + Send> Decoder for Scalars<B, F> {
    fn append(&mut self, value: Option<&[u8]>) -> Option<()> {
        (self.1)(&mut self.0, value)
    }

    fn finish(&mut self) -> Result<ArrayRef, SparkError> {
        Ok(self.0.finish())
    }
}

fn scalars<B: ArrayBuilder>(
    builder: B,
    append: impl Fn(&mut B, Option<&[u8]>) -> Option<()> + Send + 'static,
) -> Box<dyn Decoder> {
    Box::new(Scalars(builder, append))
}

fn primitives<T: ArrowPrimitiveType>(
    data_type: &DataType,
    parse: impl Fn(&str) -> Option<T::Native> + Send + 'static,
) -> Box<dyn Decoder> {
    let builder = PrimitiveBuilder::<T>::new().with_data_type(data_type.clone());
    scalars(builder, move |builder, value| parsed(value, &parse).map(|value| builder.append_option(value)))
}

/// Returns none for an invalid value, and `Some(None)` for null.
fn parsed<T>(value: Option<&[u8]>, parse: impl Fn(&str) -> Option<T>) -> Option<Option<T>> {
    value.map_or(Some(None), |bytes| parse(std::str::from_utf8(bytes).ok()?).map(Some))
}

/// Like the JDBC drivers, this drops a fraction.
fn integer<T: std::str::FromStr>(text: &str) -> Option<T> {
    let (whole, fraction) = text.trim().split_once('.').unwrap_or((text.trim(), ""));
    whole.parse().ok().filter(|_| fraction.bytes().all(|byte| byte.is_ascii_digit()))
}

fn boolean(text: &str) -> Option<bool> {
    let is_any = |words: [&str; 4]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_any(["t", "true", "y", "yes"]) {
        Some(true)
    } else if is_any(["f", "false", "n", "no"]) {
        Some(false)
    } else {
        // Connector/J takes -1 for true, and other negative numbers for false.
        integer(text).map(|number: i64| number > 0 || number == -1)
    }
}

/// An element of an array of `bytea`, or of `bit`, whose digits are its bytes.
fn bytea(text: &str) -> Option<Vec<u8>> {
    let Some(digits) = text.strip_prefix("\\x") else { return Some(text.into()) };
    (0..digits.len()).step_by(2).map(|start| u8::from_str_radix(digits.get(start..start + 2)?, 16).ok()).collect()
}

/// Parses a date or timestamp into microseconds of local time and its offset, if it has one.
fn local_time(text: &str) -> Option<(i64, Option<Zone>)> {
    match (text, text.strip_suffix(" BC")) {
        ("infinity", _) => Some((first_of(10_000, 1) * DAY_US - 1000, Some(Zone::UTC))),
        ("-infinity", _) => Some((first_of(1, 1) * DAY_US, Some(Zone::UTC))),
        (_, Some(before_christ)) => {
            let (year, rest) = before_christ.split_once('-')?;
            parse_parts(&format!("-{:04}-{rest}", year.parse::<u16>().ok()?.checked_sub(1)?))
        }
        _ => parse_parts(text),
    }
}

/// The JDBC drivers take a repeated local time for its second occurrence.
fn instant(local_us: i64, zone: Zone) -> i64 {
    let second = local_us.saturating_sub(i64::from(zone.offset_at(local_us.saturating_add(DAY_US))) * SECOND_US);
    if zone.to_local(second) == local_us { second } else { zone.to_utc(local_us) }
}

/// PostgreSQL's arrays, such as `{1,NULL,"a \"b\""}`.
struct Arrays {
    field: FieldRef,
    elements: Box<dyn Decoder>,
    lengths: Vec<Option<usize>>,
}

impl Arrays {
    /// Appends the elements and returns their number.
    fn append_elements(&mut self, text: &[u8]) -> Option<usize> {
        // Bounds such as `[0:1]=` may come first.
        let mut rest = text[text.iter().position(|byte| *byte == b'{')? + 1..].strip_suffix(b"}")?;
        let mut count = 0;
        while !rest.is_empty() {
            let (element, after) = rest.split_at(element_length(rest));
            match element {
                [b'{', ..] if !self.field.data_type().is_nested() => return None,
                b"NULL" => self.elements.append(None)?,
                [b'"', quoted @ .., b'"'] => self.elements.append(Some(&unescaped(quoted)))?,
                _ => self.elements.append(Some(element))?,
            }
            (rest, count) = (after.get(1..).unwrap_or_default(), count + 1);
        }
        Some(count)
    }
}

impl Decoder for Arrays {
    fn append(&mut self, value: Option<&[u8]>) -> Option<()> {
        let length = value.map_or(Some(None), |text| self.append_elements(text).map(Some))?;
        self.lengths.push(length);
        Some(())
    }

    fn finish(&mut self) -> Result<ArrayRef, SparkError> {
        let offsets = OffsetBuffer::from_lengths(self.lengths.iter().map(|length| length.unwrap_or(0)));
        let nulls = self.lengths.drain(..).map(|length| length.is_some()).collect();
        Ok(Arc::new(ListArray::try_new(Arc::clone(&self.field), offsets, self.elements.finish()?, Some(nulls))?))
    }
}

/// The bytes before the first comma outside quotes and braces.
fn element_length(text: &[u8]) -> usize {
    let (mut depth, mut is_quoted, mut is_escaped) = (0, false, false);
    for (index, byte) in text.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'{' => depth += 1,
            b'}' => depth -= 1,
            b',' if depth == 0 => return index,
            _ => {}
        }
    }
    text.len()
}

fn unescaped(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied();
    std::iter::from_fn(|| bytes.next().and_then(|byte| if byte == b'\\' { bytes.next() } else { Some(byte) })).collect()
}
