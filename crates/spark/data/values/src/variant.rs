//! The type VARIANT: semi-structured values in Parquet's variant encoding.
//!
//! A column is the Arrow struct that Spark exchanges with its clients, of the binary fields `value` and `metadata`. A
//! tag on `metadata` distinguishes it from a user's struct, so code that handles structs must test [`is_variant`] first.

mod columns;
mod decode;
mod encode;
#[cfg(test)]
mod tests;
mod text;

use std::borrow::Cow;
use std::cmp::Ordering;

pub use columns::{VariantBuilder, VariantColumn};
pub use decode::Encoded;
pub use encode::encode;

use crate::limits::{JSON_DEPTH_MAX, VARIANT_BYTES_MAX};
pub use crate::types::{has_variant, is_variant, variant_type};
use crate::{Exception, SparkError};

/// A decoded variant.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Variant<'a> {
    #[default]
    Null,
    Boolean(bool),
    Long(i64),
    Float(f32),
    Double(f64),
    /// The unscaled value and the scale.
    Decimal(i128, i8),
    Date(i32),
    Timestamp(i64),
    TimestampNtz(i64),
    Text(Cow<'a, str>),
    Binary(Cow<'a, [u8]>),
    Uuid([u8; 16]),
    Array(Vec<Self>),
    /// Encoding sorts the fields by [`key_order`].
    Object(Vec<(Cow<'a, str>, Self)>),
}

/// The two lowest bits of a value's first byte.
mod basic {
    pub const PRIMITIVE: u8 = 0;
    pub const SHORT_TEXT: u8 = 1;
    pub const OBJECT: u8 = 2;
    pub const ARRAY: u8 = 3;
}

/// The other bits of a primitive's first byte.
mod primitive {
    pub const NULL: u8 = 0;
    pub const TRUE: u8 = 1;
    pub const FALSE: u8 = 2;
    pub const INT8: u8 = 3;
    pub const INT64: u8 = 6;
    pub const DOUBLE: u8 = 7;
    pub const DECIMAL4: u8 = 8;
    pub const DECIMAL16: u8 = 10;
    pub const DATE: u8 = 11;
    pub const TIMESTAMP: u8 = 12;
    pub const TIMESTAMP_NTZ: u8 = 13;
    pub const FLOAT: u8 = 14;
    pub const BINARY: u8 = 15;
    pub const TEXT: u8 = 16;
    pub const UUID: u8 = 20;
}

const VERSION: u8 = 1;
/// The precisions of the decimals of 4, 8 and 16 bytes.
const DECIMAL_PRECISIONS: [u8; 3] = [9, 18, 38];

/// The order of an object's fields, which is that of Java's strings.
pub fn key_order(a: &str, b: &str) -> Ordering {
    a.encode_utf16().cmp(b.encode_utf16())
}

/// The least precision of a decimal type that holds the value.
pub fn precision_of(unscaled: i128, scale: i8) -> u8 {
    (unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) as u8 + 1).max(scale.cast_unsigned())
}

/// Removes the zeros at the end of a decimal's fraction, which Spark ignores in a variant.
pub fn stripped(mut unscaled: i128, mut scale: i8) -> (i128, i8) {
    while scale > 0 && unscaled % 10 == 0 {
        (unscaled, scale) = (unscaled / 10, scale - 1);
    }
    (unscaled, scale)
}

/// An error of one of the classes that Spark has for variant values.
pub fn variant_error(class: &str, message: impl Into<String>) -> SparkError {
    SparkError::new(Exception::Runtime, class, "22023", message)
}

pub fn malformed() -> SparkError {
    variant_error("MALFORMED_VARIANT", "Variant binary is malformed. Please check the data source is valid.")
}

pub fn duplicate_key(key: &str) -> SparkError {
    let message = format!("Failed to build variant because of a duplicate object key `{key}`.");
    variant_error("VARIANT_DUPLICATE_KEY", message).with("key", key)
}

pub fn check_size(bytes: usize) -> Result<(), SparkError> {
    if bytes <= VARIANT_BYTES_MAX {
        return Ok(());
    }
    let message = format!("Cannot build variant bigger than {} MiB.", VARIANT_BYTES_MAX >> 20);
    Err(variant_error("VARIANT_SIZE_LIMIT", message))
}

pub fn check_depth(depth: usize) -> Result<(), SparkError> {
    if depth <= JSON_DEPTH_MAX {
        return Ok(());
    }
    Err(SparkError::unsupported(format!("a variant with more than {JSON_DEPTH_MAX} levels")))
}
