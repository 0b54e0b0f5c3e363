//! Schemas from files: their encoding, language and references.

use std::io::Read;
use std::path::Path;

pub(crate) use andiron_inspect::serdes::language;
use andiron_registry::SchemaType;
use andiron_registry::limits::BODY_BYTES_MAX;
use andiron_registry_client::{Reference, Schema};
use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::Value;

pub(crate) const LATEST: i32 = -1;

/// The size limit of a file that is read whole, such as an export.
const FILE_BYTES_MAX: usize = 1 << 30;

/// What a schema file does not say itself.
#[derive(Debug, Args)]
pub(crate) struct FileOptions {
    /// avro, protobuf or json (default: by the file's extension and content)
    #[arg(long = "type", value_name = "TYPE", value_parser = language)]
    kind: Option<SchemaType>,
    /// A schema that this one uses; NAME is the Avro type, the imported path or the $ref
    #[arg(long, value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    reference: Vec<Reference>,
}

impl FileOptions {
    pub(crate) fn read(&self, path: &Path) -> anyhow::Result<Schema> {
        Ok(Schema { references: self.reference.clone(), ..read_schema(path, self.kind)? })
    }
}

pub(crate) fn read_schema(path: &Path, kind: Option<SchemaType>) -> anyhow::Result<Schema> {
    let text = read_limited(path, BODY_BYTES_MAX)?;
    // A registry would take an empty text for the subject's latest schema.
    ensure!(!text.trim().is_empty(), "{} is empty", path.display());
    let kind = kind.unwrap_or_else(|| match path.extension().and_then(|extension| extension.to_str()) {
        Some("avsc") => SchemaType::Avro,
        Some("proto") => SchemaType::Protobuf,
        _ => detect(&text),
    });
    Ok(Schema::new(kind.word(), text))
}

/// The text of a file in any of the usual encodings; `-` is standard input.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    read_limited(path, FILE_BYTES_MAX)
}

fn read_limited(path: &Path, limit: usize) -> anyhow::Result<String> {
    let read = || {
        let input: Box<dyn Read> =
            if path == "-" { Box::new(std::io::stdin()) } else { Box::new(std::fs::File::open(path)?) };
        let mut bytes = Vec::new();
        ensure!(
            input.take(limit as u64 + 1).read_to_end(&mut bytes)? <= limit,
            "it is larger than {} MiB",
            limit >> 20
        );
        Ok(andiron_text::decode(&bytes)?)
    };
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// Detects the schema type. A text that is valid both as Avro and as JSON Schema, such as `{"type": "string"}`, is
/// Avro.
pub(crate) fn detect(text: &str) -> SchemaType {
    if !text.trim_start().starts_with(['{', '[', '"']) {
        return SchemaType::Protobuf;
    }
    let json: Value = serde_json::from_str(text).unwrap_or_default();
    let mut innermost = &json;
    while innermost["type"] == "array" {
        innermost = &innermost["items"];
    }
    let has_json_type = innermost["type"].as_str().is_none_or(|name| matches!(name, "object" | "integer" | "number"));
    let is_json = innermost.is_object() && has_json_type && innermost.get("fields").is_none();
    if is_json || json.get("$schema").is_some() { SchemaType::Json } else { SchemaType::Avro }
}

pub(crate) fn version(text: &str) -> Result<i32, String> {
    let number = if text == "latest" { Some(LATEST) } else { text.parse().ok().filter(|number| *number > 0) };
    number.ok_or_else(|| "a version is a number from 1, or latest".to_owned())
}

fn reference(text: &str) -> Result<Reference, String> {
    let (name, target) =
        text.rsplit_once('=').ok_or("a reference looks like shop.Money=money or money.proto=money:2")?;
    let versioned =
        target.rsplit_once(':').and_then(|(subject, version)| Some((subject, self::version(version).ok()?)));
    let (subject, version) = versioned.unwrap_or((target, LATEST));
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version })
}
