//! What DESCRIBE, SHOW TBLPROPERTIES and SHOW CREATE TABLE say of a table.

use andiron_connector_api::connector::TableDetails;
use andiron_iceberg_metadata::evolution::FORMAT_VERSION;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::partition::{Direction, NullOrder, PartitionField, SortField};
use andiron_iceberg_metadata::schema::Schema;
use andiron_iceberg_metadata::transform::Transform;
use andiron_plan::spec::{self, TransformKind};
use andiron_values::SparkError;

use crate::types::COMMENT;

/// The stored properties, and those that stand for other parts of the metadata.
pub(crate) fn details(metadata: &TableMetadata) -> Result<TableDetails, SparkError> {
    let (schema, mut properties) = (metadata.schema(), metadata.properties.clone());
    let format = properties.get("write.format.default").map_or("parquet", String::as_str);
    let order = Vec::from_iter(metadata.sort_order().fields.iter().map(|field| sort_key(schema, field)));
    let keys = Vec::from_iter(schema.identifier_field_ids.iter().filter_map(|id| schema.name_of(*id)));
    let derived = [
        ("format", Some(format!("iceberg/{format}"))),
        (FORMAT_VERSION, Some(metadata.format_version.to_string())),
        ("current-snapshot-id", Some(metadata.current_snapshot_id.map_or("none".to_owned(), |id| id.to_string()))),
        ("sort-order", (!order.is_empty()).then(|| order.join(", "))),
        (
            "identifier-fields",
            (!keys.is_empty()).then(|| format!("[{}]", andiron_java::hash::in_hash_order(keys).join(","))),
        ),
        ("provider", None),
        ("location", None),
    ];
    for (key, value) in derived {
        properties.remove(key);
        properties.extend(value.map(|value| (key.to_owned(), value)));
    }

    let fields = metadata.spec().fields.iter().filter(|field| field.transform != Transform::Void);
    Ok(TableDetails {
        partition_by: Vec::new(),
        transforms: fields.map(|field| transform(schema, field)).collect::<Result<_, _>>()?,
        location: Some(metadata.location.clone()),
        comment: properties.remove(COMMENT),
        properties: properties.into_iter().collect(),
    })
}

fn transform(schema: &Schema, field: &PartitionField) -> Result<spec::Transform, SparkError> {
    let kind = match &field.transform {
        Transform::Identity => TransformKind::Identity,
        Transform::Bucket(count) => TransformKind::Bucket(*count),
        Transform::Truncate(width) => TransformKind::Truncate(*width),
        Transform::Year => TransformKind::Year,
        Transform::Month => TransformKind::Month,
        Transform::Day => TransformKind::Day,
        Transform::Hour => TransformKind::Hour,
        other => return Err(SparkError::unsupported(format!("Iceberg's partition transform {other}"))),
    };
    let column = schema.path(field.source_id).into_iter().flatten().map(|field| field.name.clone()).collect();
    Ok(spec::Transform { kind, column })
}

fn sort_key(schema: &Schema, field: &SortField) -> String {
    let name = schema.name_of(field.source_id).unwrap_or_default();
    let key = match &field.transform {
        Transform::Identity => name,
        Transform::Bucket(count) => format!("bucket({count}, {name})"),
        Transform::Truncate(width) => format!("truncate({name}, {width})"),
        other @ (Transform::Void | Transform::Unknown(_)) => format!("{other}({name})"),
        unit => format!("{unit}s({name})"),
    };
    let direction = if field.direction == Direction::Asc { "ASC" } else { "DESC" };
    format!("{key} {direction} NULLS {}", if field.null_order == NullOrder::NullsFirst { "FIRST" } else { "LAST" })
}
