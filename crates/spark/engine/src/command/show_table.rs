//! SHOW CREATE TABLE and SHOW PARTITIONS.

use std::collections::BTreeSet;

use andiron_catalog::{tables, views};
use andiron_plan::spec::{NameParts, Options, Relation, StructType, clustering};
use andiron_plan::types::{quote_if_needed, to_ddl};
use andiron_resolver::{ResolverSession, bindings};
use andiron_values::SparkError;
use andiron_values::options::redacted;

use super::catalog_command::{described, rows, text};
use super::table_command::{columns, read};

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

fn names(names: &[String]) -> String {
    Vec::from_iter(names.iter().map(|name| quote_if_needed(name))).join(", ")
}

fn pairs(clause: &str, pairs: &Options) -> Option<String> {
    let lines: BTreeSet<_> =
        pairs.iter().map(|(key, value)| format!("{} = {}", quoted(key), quoted(redacted(key, value)))).collect();
    (!lines.is_empty()).then(|| format!("{clause} (\n  {})", Vec::from_iter(lines).join(",\n  ")))
}

pub(super) async fn create_statement(session: &ResolverSession, name: &NameParts) -> Result<Relation, SparkError> {
    let mut entry =
        described(session, name).await?.ok_or_else(|| SparkError::unsupported("SHOW CREATE TABLE of a view"))?;
    if entry.buckets.is_some() {
        return Err(SparkError::unsupported("SHOW CREATE TABLE of a table with buckets"));
    }

    let (database, table) = tables::parts(session, name)?;
    let fields = columns(session, &entry).await?.fields.into_iter().map(|field| to_ddl(&StructType::new([field])));
    let (database, table, fields) =
        (quote_if_needed(&database), quote_if_needed(&table), Vec::from_iter(fields).join(",\n  "));
    let clusters = clustering::columns(&entry.properties);
    entry.properties.retain(|(key, _)| key != clustering::PROPERTY);
    let lines = [
        Some(format!("CREATE TABLE {}.{database}.{table} (\n  {fields})\nUSING {}", tables::CATALOG, entry.provider)),
        pairs("OPTIONS", &entry.options),
        (!entry.partition_by.is_empty()).then(|| format!("PARTITIONED BY ({})", names(&entry.partition_by))),
        (!clusters.is_empty()).then(|| format!("CLUSTER BY ({})", names(&clusters))),
        entry.comment.as_ref().map(|comment| format!("COMMENT {}", quoted(comment))),
        entry.external.then_some(format!("LOCATION {}", quoted(&entry.folder(session)?.to_string()))),
        pairs("TBLPROPERTIES", &entry.properties),
    ];
    rows("createtab_stmt string", [vec![text(lines.into_iter().flatten().map(|line| line + "\n").collect::<String>())]])
}

/// The directories of a table's files.
pub(super) async fn partitions(session: &ResolverSession, name: &NameParts) -> Result<Relation, SparkError> {
    let entry = described(session, name).await?.ok_or_else(|| views::not_a_table(name, "SHOW PARTITIONS"))?;
    let invalid = |class: &str, reason: &str| {
        let message = format!("The partition command is invalid. Table {} {reason}.", name.join("."));
        Err(SparkError::analysis(&format!("INVALID_PARTITION_OPERATION.{class}"), "42601", message))
    };
    if entry.format(session).is_some() {
        return invalid("PARTITION_MANAGEMENT_IS_UNSUPPORTED", "does not support partition management");
    }
    if entry.partition_by.is_empty() {
        return invalid("PARTITION_SCHEMA_IS_EMPTY", "is not partitioned");
    }

    let directory = |uri: String| {
        let mut parts: Vec<_> = uri.rsplit('/').skip(1).take(entry.partition_by.len()).collect();
        parts.reverse();
        percent_encoding::percent_decode_str(&parts.join("/")).decode_utf8_lossy().into_owned()
    };
    let files = bindings::input_files(session.connectors(), &session.resolve(&read(name)).await?.plan)?;
    rows(
        "partition string",
        BTreeSet::from_iter(files.into_iter().map(directory)).into_iter().map(|name| vec![text(name)]),
    )
}
