//! Writes random tables as other programs do: with truncated statistics, deletion vectors, column mapping and paths
//! outside the table.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use andiron_values::seeded::Random;
use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray, StructArray};
use arrow::datatypes::{DataType, Field, TimeUnit};
use parquet::arrow::ArrowWriter;
use parquet::file::properties::WriterProperties;
use serde_json::{Value, json};

const FILES: usize = 6;
pub(super) const ROWS_MAX: usize = 40;

/// A column, or a field of the struct `o`, with its type and its values in ascending order.
pub(super) struct Column(pub(super) &'static str, pub(super) &'static str, pub(super) &'static [&'static str]);

const TEXTS: &[&str] = &[
    "",
    "a",
    "ab",
    "mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm",
    "mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmma",
    "mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm😀",
    "ö",
];
const NUMBERS: &[&str] = &["-7", "0", "1", "2", "300", "2147483647"];
const TIMES: &[&str] = &[
    "1969-12-31T23:59:59.999500",
    "2024-01-01T00:00:00.000000",
    "2024-01-01T00:00:00.000999",
    "2024-01-01T00:00:00.001001",
    "2024-06-01T12:00:00.500000",
];

/// Some files lack `added`. The last two are the partition columns.
pub(super) const COLUMNS: [Column; 11] = [
    Column("n", "integer", NUMBERS),
    Column("added", "integer", NUMBERS),
    Column("s", "string", TEXTS),
    Column("f", "double", &["-Infinity", "-1.5", "0.1", "0.30000000000000004", "1e300", "NaN"]),
    Column("m", "decimal(38,2)", &["-0.01", "0.10", "7.25", "100000000000000000000.01", "100000000000000000000.02"]),
    Column("t", "timestamp", TIMES),
    Column("d", "date", &["1500-01-01", "1970-01-01", "2024-02-29", "9999-12-31"]),
    Column("o.n", "integer", NUMBERS),
    Column("o.s", "string", TEXTS),
    Column("p", "integer", &["-1", "0", "5"]),
    Column("q", "string", &["a", "b c", "z"]),
];

pub(super) struct Writer<'a> {
    pub(super) random: &'a mut Random,
    pub(super) root: &'a Path,
    pub(super) is_mapped: bool,
}

impl Writer<'_> {
    /// Returns the ids of the rows that are not deleted, in the order of the log.
    pub(super) fn write(mut self) -> Vec<usize> {
        fs::create_dir_all(self.root.join("_delta_log")).unwrap();
        let features = ["deletionVectors", "columnMapping"];
        let protocol = json!({"minReaderVersion": 3, "minWriterVersion": 7, "readerFeatures": features, "writerFeatures": features});
        let metadata = json!({
            "id": "t",
            "format": {"provider": "parquet", "options": {}},
            "schemaString": self.schema().to_string(),
            "partitionColumns": ["p", "q"],
            "configuration": {"delta.columnMapping.mode": if self.is_mapped { "name" } else { "none" }},
        });
        let (mut log, mut ids) = (vec![json!({"protocol": protocol}), json!({"metaData": metadata})], Vec::new());
        log.extend((0..FILES).map(|number| json!({"add": self.file(number, &mut ids)})));

        let lines: String = log.iter().map(|action| format!("{action}\n")).collect();
        fs::write(self.root.join(format!("_delta_log/{:020}.json", 0)), lines).unwrap();
        ids
    }

    /// Two columns have each other's names, as after renames.
    fn physical(&self, name: &str) -> String {
        match name {
            _ if !self.is_mapped => name.to_owned(),
            "n" => "added".to_owned(),
            "added" => "n".to_owned(),
            _ => format!("col-{name}"),
        }
    }

    fn schema(&self) -> Value {
        let mut last_id = 0;
        let mut field = |name: &str, data_type: Value| {
            last_id += 1;
            let mapping =
                json!({"delta.columnMapping.id": last_id, "delta.columnMapping.physicalName": self.physical(name)});
            let metadata = if self.is_mapped { mapping } else { json!({}) };
            json!({"name": name, "type": data_type, "nullable": true, "metadata": metadata})
        };
        let (mut columns, mut inner) = (vec![field("id", "long".into())], Vec::new());
        for Column(name, data_type, _) in &COLUMNS {
            match name.strip_prefix("o.") {
                Some(name) => inner.push(field(name, (*data_type).into())),
                None => columns.push(field(name, (*data_type).into())),
            }
        }
        columns.push(field("o", json!({"type": "struct", "fields": inner})));
        json!({"type": "struct", "fields": columns})
    }

    /// Writes a file and returns its action.
    fn file(&mut self, number: usize, ids: &mut Vec<usize>) -> Value {
        let (first, count) = (number * ROWS_MAX, 1 + self.random.below(ROWS_MAX));
        let (batch, mut stats) = self.rows(first, count);
        let name = format!("{number}.parquet");
        let outside = self.root.with_file_name(&name);
        let (path, file) = match self.random.below(5) {
            0 => (format!("file://{}", outside.display()), outside),
            1 => (format!("../{name}"), outside),
            _ => (name.clone(), self.root.join(&name)),
        };

        let layout = WriterProperties::builder().set_max_row_group_row_count(Some(4 + self.random.below(20)));
        let layout = layout.set_write_batch_size(3).set_data_page_row_count_limit(3).build();
        let mut writer = ArrowWriter::try_new(fs::File::create(&file).unwrap(), batch.schema(), Some(layout)).unwrap();
        writer.write(&batch).unwrap();
        writer.close().unwrap();

        let size = fs::metadata(file).unwrap().len();
        let mut add = json!({"path": path, "size": size, "modificationTime": 0, "dataChange": true});
        for Column(name, _, values) in &COLUMNS[COLUMNS.len() - 2..] {
            add["partitionValues"][self.physical(name)] = json!(values.get(self.random.below(values.len() + 1)));
        }

        let percent = [0, 0, 10, 50, 100][self.random.below(5)];
        let deleted: Vec<usize> = (0..count).filter(|_| self.random.below(100) < percent).collect();
        ids.extend((0..count).filter(|row| !deleted.contains(row)).map(|row| first + row));
        if !deleted.is_empty() {
            (add["deletionVector"], stats["tightBounds"]) = (self.vector(number, &deleted), false.into());
        }
        if !self.random.one_in(8) {
            add["stats"] = stats.to_string().into();
        }
        add
    }

    /// Random rows and their statistics.
    fn rows(&mut self, first: usize, count: usize) -> (RecordBatch, Value) {
        let (id, last) = (self.physical("id"), first + count - 1);
        let mut stats = json!({"numRecords": count, "minValues": {&id: first}, "maxValues": {&id: last}});
        let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(first as i64..=last as i64));
        let (mut columns, mut inner) = (vec![(id, ids)], Vec::new());
        let has_struct: Vec<bool> = (0..count).map(|_| !self.random.one_in(10)).collect();

        for Column(name, data_type, values) in &COLUMNS[..COLUMNS.len() - 2] {
            if *name == "added" && self.random.one_in(2) {
                continue;
            }
            let path: Vec<String> = name.split('.').map(|part| self.physical(part)).collect();
            let (low, null_percent) = (self.random.below(values.len()), [0, 0, 30, 100][self.random.below(4)]);
            let width = 1 + self.random.below(3.min(values.len() - low));
            let mut pick = |row: usize| {
                let is_null = self.random.below(100) < null_percent || path.len() > 1 && !has_struct[row];
                (!is_null).then(|| low + self.random.below(width))
            };
            let picked: Vec<Option<usize>> = (0..count).map(&mut pick).collect();

            let ordered = picked.iter().flatten().filter(|index| values[**index] != "NaN");
            let marker = ["", "\u{fffd}"][self.random.below(2)];
            let min = ordered.clone().min().map(|index| bound(values[*index], data_type, ""));
            let max = ordered.max().map(|index| bound(values[*index], data_type, marker));
            let nulls = Some(picked.iter().filter(|index| index.is_none()).count().into());
            for (kind, value) in [("minValues", min), ("maxValues", max), ("nullCount", nulls)] {
                if let Some(value) = value.filter(|_| !self.random.one_in(10)) {
                    *path.iter().fold(&mut stats[kind], |parent, name| &mut parent[name]) = value;
                }
            }

            let texts: StringArray = picked.iter().map(|index| index.map(|index| values[index])).collect();
            let array = arrow::compute::cast(&texts, &arrow_type(data_type)).unwrap();
            match &path[..] {
                [_, field] => inner.push((Field::new(field, array.data_type().clone(), true), array)),
                _ => columns.push((path.concat(), array)),
            }
        }

        let (fields, arrays): (Vec<_>, Vec<_>) = inner.into_iter().unzip();
        columns.push((self.physical("o"), Arc::new(StructArray::new(fields.into(), arrays, Some(has_struct.into())))));
        (RecordBatch::try_from_iter(columns).unwrap(), stats)
    }

    /// Stores a deletion vector in one of the three ways.
    fn vector(&mut self, number: usize, deleted: &[usize]) -> Value {
        let mut data = 1_681_511_377u32.to_le_bytes().to_vec();
        roaring::RoaringTreemap::from_iter(deleted.iter().map(|row| *row as u64)).serialize_into(&mut data).unwrap();
        let mut vector = json!({"sizeInBytes": data.len(), "cardinality": deleted.len()});

        let uuid = uuid::Uuid::from_u128(number as u128);
        let file = self.root.join(format!("deletion_vector_{uuid}.bin"));
        let (storage, text) = match self.random.below(3) {
            0 => ("i", z85::encode([&data[..], &[0; 3][..data.len().wrapping_neg() % 4]].concat())),
            1 => ("u", z85::encode(uuid.as_bytes())),
            _ => ("p", format!("file://{}", file.display())),
        };
        if storage != "i" {
            let (size, checksum) = ((data.len() as u32).to_be_bytes(), crc32fast::hash(&data).to_be_bytes());
            fs::write(file, [&[1], &size[..], &data, &checksum].concat()).unwrap();
            vector["offset"] = 1.into();
        }
        (vector["storageType"], vector["pathOrInlineDv"]) = (storage.into(), text.into());
        vector
    }
}

fn arrow_type(name: &str) -> DataType {
    match name {
        "integer" => DataType::Int32,
        "string" => DataType::Utf8,
        "double" => DataType::Float64,
        "timestamp" => DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())),
        "date" => DataType::Date32,
        _ => DataType::Decimal128(38, 2),
    }
}

/// A value as imprecise as a writer may keep it. `marker` ends a truncated string.
fn bound(value: &str, data_type: &str, marker: &str) -> Value {
    match data_type {
        "integer" => value.parse::<i64>().unwrap().into(),
        "string" if value.chars().count() > 32 => format!("{}{marker}", &value[..32]).into(),
        "string" | "date" => value.into(),
        "timestamp" => format!("{}Z", &value[..value.len() - 3]).into(),
        _ => serde_json::Number::from_f64(value.parse().unwrap()).map_or(value.into(), Value::Number),
    }
}
