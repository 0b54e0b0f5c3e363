//! SHOW CREATE TABLE, SHOW TABLE EXTENDED and SHOW PARTITIONS.

use std::collections::BTreeSet;

use andiron_catalog::bindings;
use andiron_catalog::{tables, views};
use andiron_plan::spec::{NameParts, Options, Relation, StructType, clustering};
use andiron_plan::types::{quote_if_needed, to_ddl, tree_string};
use andiron_resolver::ResolverSession;
use andiron_values::SparkError;
use andiron_values::options::redacted;

use super::catalog_command::{described, is_topic, listed_entry, rows, text};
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

/// The column `information` of SHOW TABLE EXTENDED. A table or view that cannot be read has no line `Schema`.
pub(super) async fn information(session: &ResolverSession, name: &NameParts) -> Result<String, SparkError> {
    let (database, table) = name.split_at(name.len() - 1);
    let mut lines = Vec::new();
    if views::temporary(session, name).is_none() {
        lines.push(("Catalog", tables::CATALOG.to_owned()));
    }
    lines.extend(database.first().map(|database| ("Database", database.clone())));
    lines.extend([("Table", table.concat()), ("Last Access", "UNKNOWN".to_owned())]);

    let schema = if let Some(entry) = listed_entry(session, name).await? {
        lines.extend(table_lines(session, &entry)?.into_iter().filter(|(_, value)| !value.is_empty()));
        if entry.format(session).is_some() { None } else { columns(session, &entry).await.ok() }
    } else if is_topic(session, name).await? {
        lines.extend([("Type", "EXTERNAL".to_owned()), ("Provider", "kafka".to_owned())]);
        None
    } else {
        lines.push(("Type", "VIEW".to_owned()));
        session.analyze_schema(&read(name)).await.ok()
    };
    lines.extend(schema.map(|schema| ("Schema", tree_string(&schema, None))));
    Ok(lines.into_iter().map(|(label, value)| format!("{label}: {value}\n")).collect())
}

/// The labels and values that describe a table; a value that it lacks is empty. As in Spark, the properties and
/// partition columns of a table with a transaction log are left out.
fn table_lines(
    session: &ResolverSession,
    entry: &tables::TableEntry,
) -> Result<[(&'static str, String); 11], SparkError> {
    let has_log = entry.format(session).is_some();
    let list = |items: Vec<String>| {
        if items.is_empty() || has_log { String::new() } else { format!("[{}]", items.join(", ")) }
    };
    let names = |names: &[String]| list(names.iter().map(|name| format!("`{}`", name.replace('`', "``"))).collect());
    let pairs = |pairs: &Options| {
        let sorted = BTreeSet::from_iter(pairs.iter().map(|(key, value)| format!("{key}={}", redacted(key, value))));
        list(Vec::from_iter(sorted))
    };

    let (folder, buckets) = (entry.folder(session)?.absolute(), entry.buckets.as_ref());
    Ok([
        ("Type", if entry.external { "EXTERNAL" } else { "MANAGED" }.to_owned()),
        ("Provider", entry.provider.clone()),
        ("Num Buckets", buckets.map(|it| it.count.to_string()).unwrap_or_default()),
        ("Bucket Columns", buckets.map(|it| names(&it.columns)).unwrap_or_default()),
        ("Sort Columns", buckets.map(|it| names(&it.order)).unwrap_or_default()),
        ("Comment", entry.comment.clone().unwrap_or_default()),
        ("Table Properties", pairs(&entry.properties)),
        ("Location", folder.to_string().trim_end_matches('/').to_owned()),
        ("Storage Properties", pairs(&entry.options)),
        ("Partition Provider", if has_log || !entry.partition_by.is_empty() { "Catalog" } else { "" }.to_owned()),
        ("Partition Columns", names(&entry.partition_by)),
    ])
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
