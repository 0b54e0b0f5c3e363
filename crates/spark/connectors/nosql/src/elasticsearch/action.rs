//! The lines of a bulk request for one row: the action with its index and id, and the document.

use std::borrow::Cow;
use std::fmt::Write as _;

use andiron_values::datetime::{ParserPolicy, Pattern, Purpose, Temporal, parse_timestamp};
use andiron_values::json_text::write_text;
use andiron_values::{Options, SparkError};

use super::document::Encoder;
use super::options::es;
use crate::destination::{excerpt, failure};
use crate::settings::{Settings as _, invalid};
use crate::value::{MACHINE_ZONE, Row, Value};

#[derive(Clone, Copy)]
struct Operation {
    action: &'static str,
    /// The text before and after the document, if one is sent.
    document: Option<[&'static str; 2]>,
}

const OPERATIONS: [(&str, Operation); 5] = [
    ("index", Operation { action: "index", document: Some(["", "\n"]) }),
    ("create", Operation { action: "create", document: Some(["", "\n"]) }),
    ("update", Operation { action: "update", document: Some(["{\"doc\":", "}\n"]) }),
    ("upsert", Operation { action: "update", document: Some(["{\"doc_as_upsert\":true,\"doc\":", "}\n"]) }),
    ("delete", Operation { action: "delete", document: None }),
];

/// A part of a resource such as `logs-{level}-{time|yyyy.MM.dd}`.
enum Part {
    Text(String),
    Field(String),
    Date(String, Box<Pattern>),
}

pub(super) struct Actions {
    operation: Operation,
    index: Vec<Part>,
    /// The parameters of the action, each with the path of a field or a constant in angle brackets.
    parameters: Vec<(&'static str, String)>,
    encoder: Encoder,
}

impl Actions {
    pub(super) fn new(settings: &Options) -> Result<Self, SparkError> {
        let given = |key: &str| settings.get(key).map(str::trim).filter(|value| !value.is_empty());
        let resource = given(es::RESOURCE_WRITE.key).or(given(es::RESOURCE.key));
        let resource = resource
            .ok_or_else(|| SparkError::illegal_argument("resource must be specified for Elasticsearch resources."))?;
        let operation = settings.choice(es::WRITE_OPERATION, &OPERATIONS)?;
        if matches!(operation.action, "update" | "delete") && given(es::MAPPING_ID.key).is_none() {
            let name = given(es::WRITE_OPERATION.key).unwrap_or_default();
            return Err(SparkError::illegal_argument(format!(
                "Operation [{name}] requires an id but none (es.mapping.id) was specified"
            )));
        }

        let mapped =
            [("_id", es::MAPPING_ID.key), ("routing", es::MAPPING_ROUTING.key), ("version", es::MAPPING_VERSION.key)];
        let mut parameters: Vec<_> =
            mapped.iter().filter_map(|(name, key)| Some((*name, given(key)?.to_owned()))).collect();
        if given(es::MAPPING_VERSION.key).is_some() {
            let version_type = given(es::MAPPING_VERSION_TYPE.key).unwrap_or(es::MAPPING_VERSION_TYPE.default);
            parameters.push(("version_type", format!("<{version_type}>")));
        }
        if let Some(retries) = settings.optional_count(es::UPDATE_RETRY_ON_CONFLICT, 0)?
            && operation.action == "update"
        {
            parameters.push(("retry_on_conflict", format!("<{retries}>")));
        }
        let index = index_parts(resource)
            .ok_or_else(|| invalid(es::RESOURCE.key, resource, "the name of one index, or a pattern with {field}"))?;
        Ok(Self { operation, index, parameters, encoder: Encoder::new(settings) })
    }

    /// The index, unless it depends on the row.
    pub(super) fn fixed_index(&self) -> Option<&str> {
        if let [Part::Text(name)] = self.index.as_slice() { Some(name) } else { None }
    }

    pub(super) fn index(&self, row: Row<'_>) -> Result<Cow<'_, str>, SparkError> {
        if let Some(name) = self.fixed_index() {
            return Ok(name.into());
        }
        let mut name = String::new();
        for part in &self.index {
            let present = |path: &str| {
                let missing = || {
                    failure(format!("Cannot find match for {{{path}}} of es.resource: the field is null or missing"))
                };
                field(row, path).filter(|value| !value.is_null()).ok_or_else(missing)
            };
            match part {
                Part::Text(text) => name.push_str(text),
                Part::Field(path) => present(path)?.write_java_text(&mut name),
                Part::Date(path, pattern) => {
                    let text = present(path)?.java_text();
                    let no_date =
                        || failure(format!("The value {} of {{{path}}} in es.resource is no date", excerpt(&text)));
                    let us = parse_timestamp(&text, *MACHINE_ZONE).ok_or_else(no_date)?;
                    pattern.format(&mut name, Temporal::Instant(us, *MACHINE_ZONE))?;
                }
            }
        }
        Ok(name.into())
    }

    pub(super) fn write(&self, row: Row<'_>, index: &str, out: &mut String) -> Result<(), SparkError> {
        _ = write!(out, "{{\"{}\":{{\"_index\":", self.operation.action);
        write_text(out, index);
        for (name, path) in &self.parameters {
            let constant = path
                .strip_prefix('<')
                .and_then(|path| path.strip_suffix('>'))
                .map(|text| Value::Text(text.trim_matches('"')));
            let missing =
                || failure(format!("cannot extract value from entity: the rows have no field [{path}] for {name}"));
            _ = write!(out, ",\"{name}\":");
            match constant.or_else(|| field(row, path)).ok_or_else(missing)? {
                value @ Value::Decimal(..) => value.write_java_text(out),
                value => self.encoder.write(value, &mut String::new(), out)?,
            }
        }
        out.push_str("}}\n");

        if let Some([before, after]) = self.operation.document {
            out.push_str(before);
            self.encoder.write(Value::Struct(row), &mut String::new(), out)?;
            out.push_str(after);
        }
        Ok(())
    }
}

fn field<'a>(row: Row<'a>, path: &str) -> Option<Value<'a>> {
    path.split('.')
        .try_fold(Value::Struct(row), |parent, name| if let Value::Struct(row) = parent { row.get(name) } else { None })
}

/// The type in `index/type` is dropped: servers no longer have types.
fn index_parts(resource: &str) -> Option<Vec<Part>> {
    if resource.trim_matches('/').matches('/').count() > 1 {
        return None;
    }
    let mut rest = resource.trim_start_matches('/').split('/').next()?;
    // An overwrite of such a name would delete the documents of several indexes.
    if rest.is_empty() || rest.contains(['*', ',']) || rest.starts_with('_') {
        return None;
    }

    let mut parts = Vec::new();
    while let Some((text, tail)) = rest.split_once('{') {
        let (inner, tail) = tail.split_once('}')?;
        let purpose = Purpose { policy: ParserPolicy::Legacy, is_parsing: false, is_ntz: false, is_option: false };
        parts.push(Part::Text(text.to_owned()));
        parts.push(match inner.split_once('|') {
            Some((path, pattern)) => Part::Date(path.to_owned(), Box::new(Pattern::new(pattern, purpose))),
            None => Part::Field(inner.to_owned()),
        });
        rest = tail;
    }
    parts.push(Part::Text(rest.to_owned()));
    Some(parts)
}
