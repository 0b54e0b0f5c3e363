//! The entry of a table in Glue, as Iceberg and Spark write it.

use std::collections::{BTreeSet, HashMap, HashSet};

use serde_json::{Value, json};

use crate::catalogs::limits::{GLUE_COMMENT_BYTES_MAX, GLUE_DESCRIPTION_BYTES_MAX};
use crate::catalogs::properties::FOLDERS;
use crate::metadata::TableMetadata;
use crate::schema::{Field, Type};

const PARAMETERS: &str = "Parameters";
const STORAGE: &str = "StorageDescriptor";
const METADATA_LOCATION: &str = "metadata_location";
const PROVIDER: &str = "spark.sql.sources.provider";
const EXTERNAL: &str = "EXTERNAL_TABLE";
const MANAGED: &str = "MANAGED_TABLE";
/// The fields of a table that a request can set. Glue refuses the others.
const INPUT_FIELDS: [&str; 7] =
    ["Description", "Owner", "Retention", "TableType", "PartitionKeys", PARAMETERS, STORAGE];

/// Glue's `Table` or `TableInput`.
pub struct Entry(pub(super) Value);

/// A copy in which fields can be set, whatever Glue has sent.
fn object(value: &Value) -> Value {
    value.as_object().cloned().unwrap_or_default().into()
}

impl Entry {
    pub fn name(&self) -> &str {
        self.0["Name"].as_str().unwrap_or_default()
    }

    pub(super) fn version(&self) -> Option<&str> {
        self.0["VersionId"].as_str()
    }

    fn parameter(&self, key: &str) -> Option<&str> {
        self.0[PARAMETERS][key].as_str()
    }

    /// In lower case: `iceberg`, `delta`, another provider of Spark, `view` or `hive`.
    pub fn format(&self) -> String {
        if self.0["TableType"] == "VIRTUAL_VIEW" {
            return "view".to_owned();
        }
        // Users also give this parameter meanings of their own.
        let is_format = |kind: &&str| ["iceberg", "delta"].iter().any(|format| kind.eq_ignore_ascii_case(format));
        self.parameter("table_type").filter(is_format).or(self.parameter(PROVIDER)).unwrap_or("hive").to_lowercase()
    }

    pub(super) fn is_iceberg(&self) -> bool {
        self.format() == "iceberg"
    }

    pub(super) fn metadata_file(&self) -> Option<&str> {
        self.parameter(METADATA_LOCATION).filter(|_| self.is_iceberg())
    }

    /// Spark keeps the folder among the parameters of the SerDe, and may leave a placeholder as the location.
    pub fn folder(&self) -> Option<&str> {
        let storage = &self.0[STORAGE];
        let mut parameters = storage["SerdeInfo"][PARAMETERS].as_object().into_iter().flatten();
        let path = parameters.find(|(key, _)| key.eq_ignore_ascii_case("path")).map(|(_, path)| path);
        path.unwrap_or(&storage["Location"]).as_str().filter(|folder| !folder.is_empty())
    }

    pub fn has_files_of(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|entry| (entry.format(), entry.folder(), entry.metadata_file()));
        own == others
    }

    /// A resource link shows the definition of another table.
    pub(super) fn is_link(&self) -> bool {
        self.0["TargetTable"].is_object()
    }

    /// Whether the files stay when the table is dropped.
    pub fn is_external(&self) -> bool {
        self.is_link()
            || self.0["TableType"] != MANAGED
            || self.parameter("EXTERNAL").is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// The input that gives a table of this name the same definition.
    pub(super) fn copy(&self, name: &str) -> Self {
        let mut input = json!({"Name": name});
        for field in INPUT_FIELDS.into_iter().filter(|field| !self.0[field].is_null()) {
            input[field] = self.0[field].clone();
        }
        input[PARAMETERS] = object(&self.0[PARAMETERS]);
        input[STORAGE] = object(&self.0[STORAGE]);
        Self(input)
    }

    /// The input for a Delta table. As with Spark, the columns are only in the table's log.
    pub fn of_delta(name: &str, folder: &str, is_external: bool, old: Option<&Self>) -> Self {
        let new = Self(json!({
            PARAMETERS: {
                PROVIDER: "delta",
                "spark.sql.partitionProvider": "catalog",
                "spark.sql.sources.schema": r#"{"type":"struct","fields":[]}"#,
            },
            STORAGE: {
                "Columns": [{"Name": "col", "Type": "array<string>"}],
                "InputFormat": "org.apache.hadoop.mapred.SequenceFileInputFormat",
                "OutputFormat": "org.apache.hadoop.hive.ql.io.HiveSequenceFileOutputFormat",
                "Compressed": false,
                "NumberOfBuckets": -1,
                "StoredAsSubDirectories": false,
            },
            "PartitionKeys": [],
            "Retention": 0,
        }));
        let Self(mut input) = old.unwrap_or(&new).copy(name);
        input["TableType"] = if is_external { EXTERNAL } else { MANAGED }.into();
        if is_external {
            input[PARAMETERS]["EXTERNAL"] = "TRUE".into();
        }
        input[STORAGE]["Location"] = folder.into();
        input[STORAGE]["SerdeInfo"] = json!({
            "SerializationLibrary": "org.apache.hadoop.hive.serde2.lazy.LazySimpleSerDe",
            PARAMETERS: {"path": folder, "serialization.format": "1"},
        });
        Self(input)
    }

    /// The input for the version of an Iceberg table in `file`. It keeps the parameters and comments that others have set.
    pub(super) fn of_iceberg(name: &str, metadata: &TableMetadata, file: &str, old: Option<&Self>) -> Self {
        let none = Self(Value::Null);
        let old = old.unwrap_or(&none);
        let Self(mut input) = old.copy(name);
        input["TableType"] = EXTERNAL.into();
        input[PARAMETERS]["table_type"] = "ICEBERG".into();
        input[PARAMETERS][METADATA_LOCATION] = file.into();
        if let Some(previous) = old.metadata_file() {
            input[PARAMETERS]["previous_metadata_location"] = previous.into();
        }
        if let Some(comment) = metadata.properties.get("comment") {
            let is_rejected = |letter| is_unprintable(letter) && !matches!(letter, '\r' | '\n');
            input["Description"] = shortened(comment, GLUE_DESCRIPTION_BYTES_MAX).replace(is_rejected, " ").into();
        }
        let folders = BTreeSet::from_iter(FOLDERS.iter().filter_map(|key| metadata.properties.get(*key)));
        input[STORAGE] =
            json!({"Location": metadata.location, "AdditionalLocations": folders, "Columns": columns(metadata, old)});
        Self(input)
    }

    /// The comments by the names of their columns, in lower case as Glue stores them.
    fn comments(&self) -> HashMap<String, &str> {
        let columns = self.0[STORAGE]["Columns"].as_array().into_iter().flatten();
        // Of two columns with one name, the first is the current one.
        columns
            .rev()
            .filter_map(|column| Some((column["Name"].as_str()?.to_lowercase(), column["Comment"].as_str()?)))
            .collect()
    }
}

/// Whether Glue rejects the character in a text of one line.
fn is_unprintable(letter: char) -> bool {
    letter < ' ' && letter != '\t' || matches!(letter, '\u{FFFE}' | '\u{FFFF}')
}

/// The table's metadata file keeps the whole text.
fn shortened(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// The current columns, and then those that only earlier schemas have.
fn columns(metadata: &TableMetadata, old: &Entry) -> Vec<Value> {
    let old_comments = old.comments();
    let mut names = HashSet::new();
    let mut columns = Vec::new();
    for schema in std::iter::once(metadata.schema()).chain(&metadata.schemas) {
        for field in &schema.fields {
            // Glue folds names to lower case, and Iceberg's older writers erase the columns of an entry that has one twice.
            let stored_name = field.name.to_lowercase();
            if !names.insert(stored_name.clone()) {
                continue;
            }
            let parameters = json!({
                "iceberg.field.id": field.id.to_string(),
                "iceberg.field.optional": (!field.required).to_string(),
                "iceberg.field.current": (schema.schema_id == metadata.current_schema_id).to_string(),
            });
            let mut column = json!({"Name": field.name, "Type": hive_type(field), PARAMETERS: parameters});
            let own = field.doc.as_deref().filter(|doc| !doc.is_empty());
            let own = own.map(|doc| shortened(doc, GLUE_COMMENT_BYTES_MAX).replace(is_unprintable, " "));
            if let Some(comment) = own.as_deref().or(old_comments.get(&stored_name).copied()) {
                column["Comment"] = comment.into();
            }
            columns.push(column);
        }
    }
    columns
}

fn hive_type(field: &Field) -> String {
    match &field.field_type {
        Type::Long => "bigint".to_owned(),
        Type::Time | Type::Uuid => "string".to_owned(),
        Type::TimestampTz => "timestamp".to_owned(),
        Type::Fixed(_) => "binary".to_owned(),
        Type::Decimal { precision, scale } => format!("decimal({precision},{scale})"),
        Type::List(element) => format!("array<{}>", hive_type(element)),
        Type::Map(entry) => format!("map<{},{}>", hive_type(&entry[0]), hive_type(&entry[1])),
        Type::Struct(fields) => {
            let members = Vec::from_iter(fields.iter().map(|field| format!("{}:{}", field.name, hive_type(field))));
            format!("struct<{}>", members.join(","))
        }
        other => other.to_string(),
    }
}
