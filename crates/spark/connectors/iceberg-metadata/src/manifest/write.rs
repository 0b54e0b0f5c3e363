//! Encodes manifests and manifest lists in the formats 1 to 3. Each schema is followed by the encoder of its records.

use std::collections::BTreeMap;

use andiron_codecs::avro::{BlockWriter, Codec, put_bytes, put_count, put_long};
use andiron_values::SparkError;
use serde_json::{Value as Json, json};

use super::{Content, DataFile, Entry, FieldSummary, Manifest, Status};
use crate::metadata::TableMetadata;
use crate::partition::PartitionSpec;
use crate::schema::{Schema, Type};
use crate::snapshot::Snapshot;
use crate::value::{Value, decimal_size};

/// The order of the counts in a manifest list.
const COUNTED: [(Status, &str); 3] =
    [(Status::Added, "added"), (Status::Existing, "existing"), (Status::Deleted, "deleted")];

/// Format 1 requires this field, which no reader uses.
const BLOCK_SIZE: i64 = 64 << 20;

fn required(id: i32, name: &str, of: impl Into<Json>) -> Json {
    json!({"name": name, "type": of.into(), "field-id": id})
}

fn optional(id: i32, name: &str, of: impl Into<Json>) -> Json {
    json!({"name": name, "type": ["null", of.into()], "default": null, "field-id": id})
}

fn record(name: &str, fields: Vec<Json>) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

fn list(id: i32, of: impl Into<Json>) -> Json {
    json!({"type": "array", "items": of.into(), "element-id": id})
}

fn by_id(key: i32, of: &str) -> Json {
    let pair =
        record(&format!("k{key}_v{}", key + 1), vec![required(key, "key", "int"), required(key + 1, "value", of)]);
    json!({"type": "array", "items": pair, "logicalType": "map"})
}

fn put_optional<T>(value: Option<T>, out: &mut Vec<u8>, put: impl FnOnce(T, &mut Vec<u8>)) {
    put_long(value.is_some().into(), out);
    if let Some(value) = value {
        put(value, out);
    }
}

fn unless_empty<I: ExactSizeIterator>(items: I) -> Option<I> {
    (items.len() > 0).then_some(items)
}

fn put_list<T>(items: Option<impl ExactSizeIterator<Item = T>>, out: &mut Vec<u8>, put: impl Fn(T, &mut Vec<u8>)) {
    put_optional(items, out, |items, out| {
        if items.len() > 0 {
            put_count(items.len(), out);
        }
        items.for_each(|item| put(item, out));
        out.push(0);
    });
}

fn put_by_id<T>(values: Option<&BTreeMap<i32, T>>, out: &mut Vec<u8>, put: fn(&T, &mut Vec<u8>)) {
    put_list(values.map(BTreeMap::iter), out, |(id, value), out| {
        put_long((*id).into(), out);
        put(value, out);
    });
}

fn container<T>(
    schema: &Json,
    header: &[(&str, &str)],
    items: &[T],
    put: &dyn Fn(&T, &mut Vec<u8>),
) -> Result<Vec<u8>, SparkError> {
    let (mut content, mut record) = (Vec::new(), Vec::new());
    let mut writer = BlockWriter::create(&mut content, &schema.to_string(), Codec::Deflate, header)?;
    for item in items {
        record.clear();
        put(item, &mut record);
        writer.push(&record)?;
    }
    writer.finish()?;
    Ok(content)
}

/// A name that Avro allows, as Iceberg makes it.
pub(super) fn avro_name(name: &str) -> String {
    let characters = name.chars().enumerate().map(|(index, c)| match c {
        '0'..='9' if index == 0 => format!("_{c}"),
        'a'..='z' | 'A'..='Z' | '0'..='9' | '_' => c.to_string(),
        _ => format!("_x{:X}", u32::from(c)),
    });
    characters.collect()
}

fn partition_type(id: i32, of: &Type) -> Json {
    let fixed = |size| json!({"type": "fixed", "name": format!("fixed_{id}"), "size": size});
    match of {
        Type::Boolean | Type::Int | Type::Long | Type::Float | Type::Double | Type::String => of.to_string().into(),
        Type::Date => json!({"type": "int", "logicalType": "date"}),
        Type::Time => json!({"type": "long", "logicalType": "time-micros"}),
        Type::Timestamp | Type::TimestampTz => {
            json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": *of == Type::TimestampTz})
        }
        Type::TimestampNs | Type::TimestampTzNs => {
            json!({"type": "long", "logicalType": "timestamp-nanos", "adjust-to-utc": *of == Type::TimestampTzNs})
        }
        Type::Decimal { precision, scale } => json!({
            "type": "fixed", "name": format!("fixed_{id}"), "size": decimal_size(*precision),
            "logicalType": "decimal", "precision": precision, "scale": scale,
        }),
        Type::Uuid => json!({"type": "fixed", "name": format!("fixed_{id}"), "size": 16, "logicalType": "uuid"}),
        Type::Fixed(size) => fixed(*size),
        _ => "bytes".into(),
    }
}

fn put_value(value: &Value, of: &Type, out: &mut Vec<u8>) {
    match (value, of) {
        (Value::Int(value), _) => put_long((*value).into(), out),
        (Value::Long(value), _) => put_long(*value, out),
        (Value::Float(value), Type::Double) => out.extend(f64::from(*value).to_le_bytes()),
        (Value::Decimal(value), Type::Decimal { precision, .. }) => {
            out.extend(&value.to_be_bytes()[16 - decimal_size(*precision)..]);
        }
        (_, Type::String | Type::Binary) => put_bytes(&value.to_bytes(), out),
        _ => out.extend(value.to_bytes()),
    }
}

fn entry_schema(version: u8, spec: &PartitionSpec, types: &[Type]) -> Json {
    let is_first_format = version == 1;
    let partition = spec.fields.iter().zip(types).map(|(field, of)| {
        let mut schema = optional(field.field_id, &avro_name(&field.name), partition_type(field.field_id, of));
        if schema["name"] != field.name {
            schema["iceberg-field-name"] = field.name.as_str().into();
        }
        schema
    });
    let mut file = Vec::from_iter((!is_first_format).then(|| required(134, "content", "int")));
    file.extend([
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", partition.collect())),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
    ]);
    file.extend(is_first_format.then(|| required(105, "block_size_in_bytes", "long")));
    file.extend([
        optional(108, "column_sizes", by_id(117, "long")),
        optional(109, "value_counts", by_id(119, "long")),
        optional(110, "null_value_counts", by_id(121, "long")),
        optional(137, "nan_value_counts", by_id(138, "long")),
        optional(125, "lower_bounds", by_id(126, "bytes")),
        optional(128, "upper_bounds", by_id(129, "bytes")),
        optional(131, "key_metadata", "bytes"),
        optional(132, "split_offsets", list(133, "long")),
    ]);
    file.extend((!is_first_format).then(|| optional(135, "equality_ids", list(136, "int"))));
    file.push(optional(140, "sort_order_id", "int"));
    file.extend((version >= 3).then(|| optional(142, "first_row_id", "long")));
    file.extend((!is_first_format).then(|| optional(143, "referenced_data_file", "string")));
    if version >= 3 {
        file.extend([optional(144, "content_offset", "long"), optional(145, "content_size_in_bytes", "long")]);
    }

    let mut entry = vec![required(0, "status", "int")];
    match is_first_format {
        true => entry.push(required(1, "snapshot_id", "long")),
        false => entry.extend([
            optional(1, "snapshot_id", "long"),
            optional(3, "sequence_number", "long"),
            optional(4, "file_sequence_number", "long"),
        ]),
    }
    entry.push(required(2, "data_file", record("r2", file)));
    record("manifest_entry", entry)
}

fn put_file(file: &DataFile, version: u8, types: &[Type], out: &mut Vec<u8>) {
    let is_first_format = version == 1;
    if !is_first_format {
        put_long(file.content as i64, out);
    }
    put_bytes(file.path.as_bytes(), out);
    put_bytes(file.format.as_bytes(), out);
    for (value, of) in file.partition.iter().zip(types) {
        put_optional(value.as_ref(), out, |value, out| put_value(value, of, out));
    }
    put_long(file.record_count.cast_signed(), out);
    put_long(file.size.cast_signed(), out);
    if is_first_format {
        put_long(BLOCK_SIZE, out);
    }
    for counts in [&file.column_sizes, &file.value_counts, &file.null_value_counts, &file.nan_value_counts] {
        put_by_id(file.stored_counts(counts), out, |count, out| put_long(*count, out));
    }
    for bounds in [&file.lower_bounds, &file.upper_bounds] {
        put_by_id(file.stored_bounds(bounds), out, |bound, out| put_bytes(bound, out));
    }
    put_optional(file.key_metadata.as_deref(), out, put_bytes);
    put_list(unless_empty(file.split_offsets.iter().copied()), out, put_long);
    if !is_first_format {
        put_list(unless_empty(file.equality_ids.iter().map(|id| i64::from(*id))), out, put_long);
    }
    put_optional(file.sort_order_id.map(i64::from), out, put_long);
    if version >= 3 {
        put_optional(file.first_row_id, out, put_long);
    }
    if !is_first_format {
        put_optional(file.referenced_data_file.as_ref().map(String::as_bytes), out, put_bytes);
    }
    if version >= 3 {
        put_optional(file.content_offset.map(u64::cast_signed), out, put_long);
        put_optional(file.content_size.map(u64::cast_signed), out, put_long);
    }
}

/// A manifest that `snapshot` adds, and its content. The entries have one spec, and are all of data files or all of
/// delete files.
pub(crate) fn encode_manifest(
    metadata: &TableMetadata,
    snapshot: &Snapshot,
    path: String,
    entries: &[Entry],
) -> Result<(Manifest, Vec<u8>), SparkError> {
    let spec = entries.first().and_then(|entry| metadata.spec_by_id(entry.file.spec_id));
    let spec = spec.filter(|spec| entries.iter().all(|entry| entry.file.partition.len() == spec.fields.len()));
    let spec = spec.ok_or_else(|| SparkError::internal(format!("The files of {path} have no partition spec.")))?;
    let (types, is_first_format) = (metadata.partition_types(spec), metadata.format_version == 1);
    entries.iter().try_for_each(|entry| check_decimals(&entry.file, &types))?;
    let has_deletes = entries.iter().any(|entry| entry.file.content != Content::Data);

    // Readers bind the spec to this schema, so it must have the spec's columns.
    let has_sources = |schema: &&Schema| spec.fields.iter().all(|it| schema.field(it.source_id).is_some());
    let schema = [metadata.schema()].into_iter().chain(metadata.schemas.iter().rev()).find(has_sources);
    let schema = schema.unwrap_or(metadata.schema());
    let header = [
        ("schema", &*json!(schema).to_string()),
        ("schema-id", &schema.schema_id.to_string()),
        ("partition-spec", &json!(spec.fields).to_string()),
        ("partition-spec-id", &spec.spec_id.to_string()),
        ("format-version", &metadata.format_version.to_string()),
        ("content", if has_deletes { "deletes" } else { "data" }),
    ];
    let content = container(&entry_schema(metadata.format_version, spec, &types), &header, entries, &|entry, out| {
        put_long(entry.status as i64, out);
        if is_first_format {
            put_long(entry.snapshot_id, out);
        } else {
            let unless_inherited = |number| entry.status != Status::Added || number != snapshot.sequence_number;
            put_optional(Some(entry.snapshot_id), out, put_long);
            for number in [Some(entry.sequence_number), entry.file_sequence_number] {
                put_optional(number.filter(|number| unless_inherited(*number)), out, put_long);
            }
        }
        put_file(&entry.file, metadata.format_version, &types, out);
    })?;

    let with = |status| entries.iter().filter(move |entry| entry.status as usize == status);
    let live = entries.iter().filter(|entry| entry.is_live());
    let manifest = Manifest {
        path,
        length: content.len() as u64,
        spec_id: spec.spec_id,
        has_deletes,
        sequence_number: snapshot.sequence_number,
        min_sequence_number: live.map(|entry| entry.sequence_number).min().unwrap_or(snapshot.sequence_number),
        added_snapshot_id: snapshot.snapshot_id,
        file_counts: [0, 1, 2].map(|status| Some(with(status).count() as i64)),
        row_counts: [0, 1, 2].map(|status| Some(with(status).map(|entry| entry.file.record_count as i64).sum())),
        partitions: (0..types.len()).map(|index| summary(entries, index)).collect(),
        ..Manifest::default()
    };
    Ok((manifest, content))
}

/// `truncate` can round a negative decimal down to one that the bytes of its type do not hold.
fn check_decimals(file: &DataFile, types: &[Type]) -> Result<(), SparkError> {
    for pair in file.partition.iter().zip(types) {
        if let (Some(value @ Value::Decimal(_)), of @ Type::Decimal { precision, .. }) = pair
            && value.to_bytes().len() > decimal_size(*precision)
        {
            return Err(SparkError::illegal_argument(format!("A partition value of {} does not fit {of}", file.path)));
        }
    }
    Ok(())
}

fn summary(entries: &[Entry], index: usize) -> FieldSummary {
    let values = || entries.iter().map(|entry| entry.file.partition[index].as_ref());
    let numbers = || values().flatten().filter(|value| !value.is_nan());
    FieldSummary {
        contains_null: values().any(|value| value.is_none()),
        contains_nan: Some(values().flatten().any(Value::is_nan)),
        lower_bound: numbers().min().map(Value::to_bytes),
        upper_bound: numbers().max().map(Value::to_bytes),
    }
}

fn list_schema(version: u8) -> Json {
    let is_first_format = version == 1;
    let mut fields = vec![
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
    ];
    if !is_first_format {
        let numbers = [required(515, "sequence_number", "long"), required(516, "min_sequence_number", "long")];
        fields.extend([required(517, "content", "int")].into_iter().chain(numbers));
    }
    fields.push(required(503, "added_snapshot_id", "long"));
    for (first_id, unit, of) in [(504, "files", "int"), (512, "rows", "long")] {
        let field = if is_first_format { optional } else { required };
        fields.extend((first_id..).zip(COUNTED).map(|(id, (_, name))| field(id, &format!("{name}_{unit}_count"), of)));
    }
    let summary = vec![
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    fields.push(optional(507, "partitions", list(508, record("r508", summary))));
    fields.push(optional(519, "key_metadata", "bytes"));
    fields.extend((version >= 3).then(|| optional(520, "first_row_id", "long")));
    record("manifest_file", fields)
}

/// The manifest list of a snapshot. From format 2 on all counts must be known.
pub(crate) fn encode_list(
    metadata: &TableMetadata,
    snapshot: &Snapshot,
    manifests: &[Manifest],
) -> Result<Vec<u8>, SparkError> {
    let is_first_format = metadata.format_version == 1;
    let header = [
        ("snapshot-id", &*snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", &json!(snapshot.parent_snapshot_id).to_string()),
        ("format-version", &metadata.format_version.to_string()),
        ("sequence-number", &snapshot.sequence_number.to_string()),
    ];
    let first_row_id = snapshot.first_row_id.map(|id| id.to_string());
    let header = Vec::from_iter(header.into_iter().chain(first_row_id.as_deref().map(|id| ("first-row-id", id))));
    container(&list_schema(metadata.format_version), &header, manifests, &|manifest, out| {
        put_bytes(manifest.path.as_bytes(), out);
        put_long(manifest.length.cast_signed(), out);
        put_long(manifest.spec_id.into(), out);
        if !is_first_format {
            for number in [manifest.has_deletes.into(), manifest.sequence_number, manifest.min_sequence_number] {
                put_long(number, out);
            }
        }
        put_long(manifest.added_snapshot_id, out);
        for counts in [manifest.file_counts, manifest.row_counts] {
            for count in COUNTED.map(|(status, _)| counts[status as usize]) {
                if is_first_format { put_optional(count, out, put_long) } else { put_long(count.unwrap_or(0), out) }
            }
        }
        // Null means unknown, so a spec without fields has an empty list.
        let is_known =
            metadata.spec_by_id(manifest.spec_id).is_some_and(|it| it.fields.len() == manifest.partitions.len());
        put_list(is_known.then(|| manifest.partitions.iter()), out, |field, out| {
            out.push(field.contains_null.into());
            put_optional(field.contains_nan, out, |value, out| out.push(value.into()));
            put_optional(field.lower_bound.as_deref(), out, put_bytes);
            put_optional(field.upper_bound.as_deref(), out, put_bytes);
        });
        put_optional(manifest.key_metadata.as_deref(), out, put_bytes);
        if metadata.has_row_lineage() {
            put_optional(manifest.first_row_id, out, put_long);
        }
    })
}
