//! The text of the statements that create a table or view, as SHOW CREATE TABLE has it.

use std::collections::BTreeMap;

use andiron_plan::spec::{Options, StructField, StructType, Transform, View, clustering};
use andiron_plan::types::{quote_if_needed, to_ddl};

use super::tables::TableEntry;

fn string(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

fn comment(text: &str) -> String {
    format!("COMMENT {}", string(text))
}

fn joined(names: &[String], separator: &str) -> String {
    Vec::from_iter(names.iter().map(|name| quote_if_needed(name))).join(separator)
}

fn columns_clause(keyword: &str, names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| format!("{keyword} ({})", joined(names, ", ")))
}

/// A list in parentheses with a line for each item.
fn list(start: &str, items: impl IntoIterator<Item = String>) -> Option<String> {
    let items = Vec::from_iter(items);
    (!items.is_empty()).then(|| format!("{start} (\n  {})", items.join(",\n  ")))
}

fn pairs_clause(keyword: &str, pairs: &Options) -> Option<String> {
    let sorted = BTreeMap::from_iter(pairs.iter().map(|(key, value)| (key, value)));
    list(keyword, sorted.into_iter().map(|(key, value)| format!("{} = {}", string(key), string(value))))
}

fn lines(lines: impl IntoIterator<Item = Option<String>>) -> String {
    lines.into_iter().flatten().map(|line| line + "\n").collect()
}

/// The text of a column's DEFAULT.
pub fn default_of(field: &StructField) -> Option<&str> {
    field.metadata.get(StructField::DEFAULT)?.as_str()
}

pub fn comment_of(field: &StructField) -> Option<&str> {
    field.metadata.get("comment")?.as_str()
}

fn column(field: &StructField) -> String {
    let mut bare = field.clone();
    bare.metadata.remove("comment");
    let default = default_of(field).map(|default| format!("DEFAULT {default}"));
    let parts = [Some(to_ddl(&StructType::new([bare]))), default, comment_of(field).map(comment)];
    Vec::from_iter(parts.into_iter().flatten()).join(" ")
}

/// CREATE TABLE. `location` is that of an external table, and `transforms` are those of a plug-in's.
pub fn create_table(
    name: &[String],
    table: &TableEntry,
    schema: &StructType,
    location: Option<&str>,
    transforms: &[Transform],
) -> String {
    let (start, buckets) = (format!("CREATE TABLE {}", joined(name, ".")), table.buckets.as_ref());
    let is_of_clustering = |key: &str| key == clustering::PROPERTY || key == "delta.feature.clustering";
    let properties = table.properties.iter().filter(|(key, _)| !is_of_clustering(key)).cloned().collect();
    let path = |name: &String| match schema.field(name) {
        Some(_) => quote_if_needed(name),
        None => Vec::from_iter(name.split('.').map(quote_if_needed)).join("."),
    };
    let clusters = Vec::from_iter(clustering::columns(&table.properties).iter().map(path));
    let transforms = Vec::from_iter(transforms.iter().map(Transform::to_string));
    lines([
        list(&start, schema.fields.iter().map(column)).or(Some(start)),
        Some(format!("USING {}", table.provider)),
        pairs_clause("OPTIONS", &table.options),
        columns_clause("PARTITIONED BY", &table.partition_by),
        (!transforms.is_empty()).then(|| format!("PARTITIONED BY ({})", transforms.join(", "))),
        buckets.and_then(|buckets| columns_clause("CLUSTERED BY", &buckets.columns)),
        buckets.and_then(|buckets| columns_clause("SORTED BY", &buckets.order)),
        buckets.map(|buckets| format!("INTO {} BUCKETS", buckets.count)),
        (!clusters.is_empty()).then(|| format!("CLUSTER BY ({})", clusters.join(", "))),
        table.comment.as_deref().map(comment),
        table.collation.as_ref().map(|collation| format!("DEFAULT COLLATION {collation}")),
        location.map(|location| format!("LOCATION {}", string(location))),
        pairs_clause("TBLPROPERTIES", &properties),
    ])
}

/// CREATE VIEW. `quoted` writes a name.
pub fn create_view(name: &[String], view: &View, quoted: fn(&str) -> String) -> String {
    let start = format!("CREATE VIEW {}", Vec::from_iter(name.iter().map(|part| quoted(part))).join("."));
    let column = |(name, text): &(String, Option<String>)| match text {
        Some(text) => format!("{} {}", quoted(name), comment(text)),
        None => quoted(name),
    };
    lines([
        list(&start, view.aliases.iter().map(column)).or(Some(start)),
        view.comment.as_deref().map(comment),
        view.collation.as_ref().map(|collation| format!("DEFAULT COLLATION {}", quoted(collation))),
        pairs_clause("TBLPROPERTIES", &view.properties),
        view.schema_mode.map(|mode| format!("WITH SCHEMA {}", mode.sql())),
        Some(format!("AS {}", view.text)),
    ])
}
