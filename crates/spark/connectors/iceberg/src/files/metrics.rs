//! The counts and bounds of a data file. Most come from Parquet's footer, so that no value is read twice. Readers skip
//! files by these bounds: a wrong one hides rows, while a missing one is safe.

use std::collections::BTreeMap;

use andiron_iceberg_metadata::manifest::DataFile;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::schema::{Field, Type};
use andiron_iceberg_metadata::transform::Transform;
use andiron_iceberg_metadata::value::Value;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Float32Type, Float64Type};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::statistics::Statistics;
use serde::{Deserialize, Serialize};

use super::columns::field_id;

const DEFAULT_MODE: Mode = Mode::Bounds(16);

/// What is kept about a field, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Mode {
    Nothing,
    Counts,
    /// Of at most so many characters or bytes.
    Bounds(u32),
}

impl Mode {
    /// As in Iceberg, an invalid mode is ignored.
    fn parse(text: &str) -> Option<Self> {
        Some(match text.to_ascii_lowercase().as_str() {
            "none" => Self::Nothing,
            "counts" => Self::Counts,
            "full" => Self::Bounds(u32::MAX),
            text => Self::Bounds(text.strip_prefix("truncate(")?.strip_suffix(')')?.parse().ok().filter(|n| *n > 0)?),
        })
    }
}

/// The properties `write.metadata.metrics.*`, by the ids of fields without children.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Modes(BTreeMap<i32, Mode>);

impl Modes {
    pub(super) fn of(metadata: &TableMetadata) -> Result<Self, SparkError> {
        let (schema, order) = (metadata.schema(), metadata.sort_order());
        let property = |name: &str| metadata.properties.get(&format!("write.metadata.metrics.{name}"));
        let given = property("default").map(|text| Mode::parse(text).unwrap_or(DEFAULT_MODE));
        let inferred_max: i64 = metadata.property("write.metadata.metrics.max-inferred-column-defaults", 100)?;
        let inferred_max = usize::try_from(inferred_max).unwrap_or(100);

        let modes = leaves(&schema.fields).into_iter().enumerate().map(|(position, id)| {
            let is_sorted = order.fields.iter().any(|field| {
                field.source_id == id && !matches!(field.transform, Transform::Bucket(_) | Transform::Void)
            });
            let default = match given.unwrap_or(if position < inferred_max { DEFAULT_MODE } else { Mode::Nothing }) {
                Mode::Nothing | Mode::Counts if is_sorted => DEFAULT_MODE,
                mode => mode,
            };
            let own = schema.name_of(id).and_then(|name| Mode::parse(property(&format!("column.{name}"))?));
            (id, own.unwrap_or(default))
        });
        Ok(Self(modes.collect()))
    }

    /// The bytes of a bound in the footer from which every mode gets its own.
    pub(super) fn footer_bytes(&self) -> usize {
        let lengths = self.0.values().map(|mode| if let Mode::Bounds(length) = mode { *length as usize } else { 0 });
        (lengths.max().unwrap_or(0).max(16) + 1) * char::MAX.len_utf8()
    }
}

/// The fields without children. Those of a struct come before those of the structs in it.
fn leaves(fields: &[Field]) -> Vec<i32> {
    let own = fields.iter().filter(|field| !field.field_type.is_nested()).map(|field| field.id);
    own.chain(fields.iter().flat_map(|field| leaves(field.field_type.children()))).collect()
}

/// What is known about the values of one field.
#[derive(Debug, Default)]
pub(super) struct Summary {
    nulls: i64,
    nans: Option<i64>,
    bounds: Option<(Value, Value)>,
}

impl Summary {
    fn widen(&mut self, (lower, upper): (Value, Value)) {
        self.bounds = Some(match self.bounds.take() {
            Some((min, max)) => (min.min(lower), max.max(upper)),
            None => (lower, upper),
        });
    }

    fn add_numbers(&mut self, numbers: impl Iterator<Item = Option<f64>>, value: fn(f64) -> Value) {
        let (mut min, mut max, mut nans) = (f64::INFINITY, f64::NEG_INFINITY, 0);
        for number in numbers {
            match number {
                None => self.nulls += 1,
                Some(number) if number.is_nan() => nans += 1,
                // Unlike `min` and `max`, this order tells the two zeros apart.
                Some(number) => {
                    min = if number.total_cmp(&min).is_lt() { number } else { min };
                    max = if number.total_cmp(&max).is_gt() { number } else { max };
                }
            }
        }
        *self.nans.get_or_insert(0) += nans;
        if min <= max {
            self.widen((value(min), value(max)));
        }
    }

    /// None if the footer lacks statistics.
    fn of_chunks(chunks: &[&ColumnChunkMetaData], of: &Type) -> Option<Self> {
        let mut summary = Self::default();
        for chunk in chunks {
            let statistics = chunk.statistics()?;
            let nulls = statistics.null_count_opt()?.cast_signed();
            summary.nulls += nulls;
            if nulls < chunk.num_values() {
                let bound = |bytes| bound(bytes?, statistics, of);
                summary.widen((bound(statistics.min_bytes_opt())?, bound(statistics.max_bytes_opt())?));
            }
        }
        Some(summary)
    }
}

/// The footer's bytes are Iceberg's, except for decimals that are stored as integers.
fn bound(bytes: &[u8], statistics: &Statistics, of: &Type) -> Option<Value> {
    match (of, statistics) {
        (Type::Decimal { .. }, Statistics::Int32(_) | Statistics::Int64(_)) => {
            Value::from_bytes(&Vec::from_iter(bytes.iter().rev().copied()), of)
        }
        _ => Value::from_bytes(bytes, of),
    }
}

/// The summaries of floating-point fields, which have no statistics in the footer.
pub(super) type Floats = BTreeMap<i32, Summary>;

/// Adds the values of some rows, which have nothing below their nulls.
pub(super) fn observe(floats: &mut Floats, fields: &[Field], columns: &[ArrayRef]) {
    for (field, column) in fields.iter().zip(columns) {
        match &field.field_type {
            Type::Struct(fields) => observe(floats, fields, column.as_struct().columns()),
            Type::Float => {
                let numbers = column.as_primitive::<Float32Type>().iter().map(|number| number.map(f64::from));
                floats.entry(field.id).or_default().add_numbers(numbers, |number| Value::Float(number as f32));
            }
            Type::Double => {
                let numbers = column.as_primitive::<Float64Type>().iter();
                floats.entry(field.id).or_default().add_numbers(numbers, Value::Double);
            }
            _ => {}
        }
    }
}

/// A file with only its metrics. `leaves` are the types of the footer's columns.
pub(super) fn of(
    footer: &ParquetMetaData,
    leaves: &BTreeMap<i32, Type>,
    modes: &Modes,
    mut floats: Floats,
) -> DataFile {
    let groups = footer.row_groups();
    let mut file = DataFile {
        record_count: footer.file_metadata().num_rows().cast_unsigned(),
        split_offsets: groups
            .iter()
            .filter_map(|it| Some(it.columns().first()?.byte_range().0.cast_signed()))
            .collect(),
        ..DataFile::default()
    };
    for (index, column) in footer.file_metadata().schema_descr().columns().iter().enumerate() {
        let Some((&id, of)) = field_id(column).and_then(|id| leaves.get_key_value(&id)) else { continue };
        let Some(mode) = modes.0.get(&id).filter(|mode| **mode != Mode::Nothing) else { continue };
        let chunks = Vec::from_iter(groups.iter().map(|group| group.column(index)));
        file.column_sizes.insert(id, chunks.iter().map(|chunk| chunk.compressed_size()).sum());
        if column.max_rep_level() > 0 {
            continue;
        }

        let Some(summary) = floats.remove(&id).or_else(|| Summary::of_chunks(&chunks, of)) else { continue };
        file.value_counts.insert(id, file.record_count.cast_signed());
        file.null_value_counts.insert(id, summary.nulls);
        file.nan_value_counts.extend(summary.nans.map(|nans| (id, nans)));
        if let (Mode::Bounds(length), Some((lower, upper))) = (mode, summary.bounds) {
            let (lower, upper) = shortened(lower, upper, of, *length as usize);
            file.lower_bounds.insert(id, lower.to_bytes());
            file.upper_bounds.extend(upper.map(|upper| (id, upper.to_bytes())));
        }
    }
    file
}

/// A prefix is a lower bound, and an upper bound once it is incremented.
fn shortened(lower: Value, upper: Value, of: &Type, length: usize) -> (Value, Option<Value>) {
    match (lower, upper) {
        (Value::String(lower), Value::String(upper)) => {
            let upper = above(upper.chars().take(length + 1).collect(), length, |c| (c..=char::MAX).nth(1));
            (Value::String(lower.chars().take(length).collect()), upper.map(String::from_iter).map(Value::String))
        }
        (Value::Bytes(mut lower), Value::Bytes(upper)) if *of == Type::Binary => {
            lower.truncate(length);
            (Value::Bytes(lower), above(upper, length, |byte| byte.checked_add(1)).map(Value::Bytes))
        }
        (lower, upper) => (lower, Some(upper)),
    }
}

/// The least sequence of at most `length` units that is not below `units`.
fn above<T>(mut units: Vec<T>, length: usize, next: fn(T) -> Option<T>) -> Option<Vec<T>> {
    if units.len() > length {
        units.truncate(length);
        let last = std::iter::from_fn(|| units.pop()).find_map(next)?;
        units.push(last);
    }
    Some(units)
}
