//! Variants as JSON text.

use base64::Engine as _;

use super::{Variant, stripped};
use crate::SparkError;
use crate::datetime::{Zone, write_date, write_local_timestamp};
use crate::json_text;
use crate::limits::RESULT_BYTES_MAX;
use crate::number::{write_decimal, write_double, write_float, write_integer};

impl Variant<'_> {
    pub fn to_json(&self, zone: Zone) -> Result<String, SparkError> {
        let mut out = String::new();
        self.write_json(&mut out, zone).map(|()| out)
    }

    /// The JSON text, but without the quotes and escapes of a value that JSON has as a string.
    pub fn to_text(&self, zone: Zone) -> Result<String, SparkError> {
        let mut out = String::new();
        self.write_text(&mut out, zone).map(|()| out)
    }

    fn write_json(&self, out: &mut String, zone: Zone) -> Result<(), SparkError> {
        // A key is stored once, however many objects have it.
        if out.len() > RESULT_BYTES_MAX {
            return Err(SparkError::unsupported(format!("a variant of more than {RESULT_BYTES_MAX} bytes as JSON")));
        }
        let is_quoted = match self {
            Self::Text(text) => {
                json_text::write_text(out, text);
                return Ok(());
            }
            Self::Float(value) => !value.is_finite(),
            Self::Double(value) => !value.is_finite(),
            Self::Date(_) | Self::Timestamp(_) | Self::TimestampNtz(_) | Self::Binary(_) | Self::Uuid(_) => true,
            _ => false,
        };
        out.extend(is_quoted.then_some('"'));
        self.write_text(out, zone)?;
        out.extend(is_quoted.then_some('"'));
        Ok(())
    }

    /// Appends what [`Self::to_text`] returns.
    pub fn write_text(&self, out: &mut String, zone: Zone) -> Result<(), SparkError> {
        match self {
            Self::Null => out.push_str("null"),
            Self::Boolean(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Long(value) => write_integer(out, *value),
            Self::Float(value) => write_float(out, *value),
            Self::Double(value) => write_double(out, *value),
            Self::Decimal(unscaled, scale) => {
                let (unscaled, scale) = stripped(*unscaled, *scale);
                write_decimal(out, unscaled, scale);
            }
            Self::Date(days) => write_date(out, (*days).into()),
            Self::Timestamp(us) => {
                write_local_timestamp(out, zone.to_local(*us));
                let minutes = zone.offset_at(*us) / 60;
                let sign = if minutes < 0 { '-' } else { '+' };
                out.push_str(&format!("{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60));
            }
            Self::TimestampNtz(us) => write_local_timestamp(out, *us),
            Self::Text(text) => out.push_str(text),
            Self::Binary(bytes) => base64::engine::general_purpose::STANDARD.encode_string(bytes, out),
            Self::Uuid(bytes) => out.push_str(&uuid::Uuid::from_bytes(*bytes).to_string()),
            Self::Array(elements) => {
                out.push('[');
                for (index, element) in elements.iter().enumerate() {
                    out.extend((index > 0).then_some(','));
                    element.write_json(out, zone)?;
                }
                out.push(']');
            }
            Self::Object(fields) => {
                out.push('{');
                for (index, (key, value)) in fields.iter().enumerate() {
                    out.extend((index > 0).then_some(','));
                    json_text::write_text(out, key);
                    out.push(':');
                    value.write_json(out, zone)?;
                }
                out.push('}');
            }
        }
        Ok(())
    }
}
