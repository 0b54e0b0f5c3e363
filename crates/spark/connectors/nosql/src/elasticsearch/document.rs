//! Converts rows to JSON as the original does. Unlike in `to_json`, dates and timestamps are milliseconds.

use andiron_values::json_text::write_text;
use andiron_values::{Options, SparkError};
use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::options::{es, flag};
use crate::destination::failure;
use crate::settings::Settings as _;
use crate::value::Value;

pub(super) struct Encoder {
    writes_nulls: bool,
    /// Patterns of dotted paths.
    included: Vec<String>,
    excluded: Vec<String>,
}

impl Encoder {
    pub(super) fn new(settings: &Options) -> Self {
        Self {
            writes_nulls: flag(settings, es::WRITE_NULL),
            included: settings.list(es::MAPPING_INCLUDE),
            excluded: settings.list(es::MAPPING_EXCLUDE),
        }
    }

    /// Appends a value. `path` is its dotted name in the row.
    pub(super) fn write(&self, value: Value<'_>, path: &mut String, out: &mut String) -> Result<(), SparkError> {
        match value {
            Value::Text(text) => write_text(out, text),
            Value::Binary(bytes) => write_text(out, &BASE64_STANDARD.encode(bytes)),
            Value::Float(number) if !number.is_finite() => write_text(out, &value.java_text()),
            Value::Double(number) if !number.is_finite() => write_text(out, &value.java_text()),
            Value::Null
            | Value::Boolean(_)
            | Value::Short(_)
            | Value::Int(_)
            | Value::Long(_)
            | Value::Float(_)
            | Value::Double(_) => {
                value.write_java_text(out);
            }
            Value::Date(_) | Value::Timestamp(_) => {
                let ms = value.epoch_ms().ok_or_else(|| failure(format!("The date in `{path}` is out of range")))?;
                Value::Long(ms).write_java_text(out);
            }
            Value::Decimal(..) => {
                return Err(failure(format!(
                    "Decimal types are not supported by Elasticsearch; cast `{path}` to DOUBLE or STRING"
                )));
            }
            Value::TimestampNtz(_) => {
                return Err(failure(format!(
                    "TIMESTAMP_NTZ is not supported by Elasticsearch; cast `{path}` to TIMESTAMP or STRING"
                )));
            }
            Value::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.extend((index > 0).then_some(','));
                    self.write(item, path, out)?;
                }
                out.push(']');
            }
            Value::Map(keys, values) => self.object(keys.iter().map(Value::java_text).zip(values.iter()), path, out)?,
            Value::Struct(row) => {
                self.object(row.iter().filter(|(_, value)| self.writes_nulls || !value.is_null()), path, out)?
            }
        }
        Ok(())
    }

    fn object<'a>(
        &self,
        fields: impl Iterator<Item = (impl AsRef<str>, Value<'a>)>,
        path: &mut String,
        out: &mut String,
    ) -> Result<(), SparkError> {
        out.push('{');
        let start = out.len();
        let parent = path.len();
        for (name, value) in fields {
            path.extend((parent > 0).then_some('.'));
            path.push_str(name.as_ref());
            if self.keeps(path) {
                out.extend((out.len() > start).then_some(','));
                write_text(out, name.as_ref());
                out.push(':');
                self.write(value, path, out)?;
            }
            path.truncate(parent);
        }
        out.push('}');
        Ok(())
    }

    fn keeps(&self, path: &str) -> bool {
        let is_parent = |pattern: &str| pattern.strip_prefix(path).is_some_and(|rest| rest.starts_with('.'));
        let is_included = self.included.is_empty()
            || self.included.iter().any(|pattern| matches(pattern, path) || is_parent(pattern));
        is_included && !self.excluded.iter().any(|pattern| matches(pattern, path))
    }
}

/// `*` matches any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    inner.and_then(|inner| middle.split('*').try_fold(inner, |text, part| Some(text.split_once(part)?.1))).is_some()
}
