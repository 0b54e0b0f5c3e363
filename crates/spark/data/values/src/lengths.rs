//! CHAR and VARCHAR. Only the columns of tables have these types. In a plan their values are strings, and the declared
//! type is in the column's metadata.

use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_plan::types::{Metadata, catalog_string, from_ddl};
use arrow::array::{Array as _, ArrayRef, AsArray as _, StringViewBuilder, make_array};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use serde::{Deserialize, Serialize};

use crate::nulls::masked;
use crate::types::is_text;
use crate::{Exception, SparkError};

/// The key of the declared type in the metadata of a column.
const KEY: &str = "__CHAR_VARCHAR_TYPE_STRING";

/// Replaces CHAR and VARCHAR with STRING, at any depth.
pub fn as_strings(data_type: &SparkType) -> SparkType {
    data_type.replaced(&|part| matches!(part, SparkType::Char(_) | SparkType::VarChar(_)).then_some(SparkType::String))
}

/// The metadata that notes a column's type, if that contains CHAR or VARCHAR.
pub fn note(data_type: &SparkType) -> Metadata {
    let has_length = Lengths::of(data_type) != Lengths::Any;
    has_length.then(|| (KEY.to_owned(), catalog_string(data_type).into())).into_iter().collect()
}

/// The type that [`note`] has put into the metadata.
pub fn noted(metadata: &Metadata) -> Option<SparkType> {
    from_ddl(metadata.get(KEY)?.as_str()?).ok()
}

/// The schema with STRING for CHAR and VARCHAR, and with notes of the declared types.
pub fn stored(schema: &StructType) -> StructType {
    StructType::new(schema.fields.iter().map(|field| {
        let metadata = field.metadata.clone().into_iter().chain(note(&field.data_type)).collect();
        StructField { data_type: as_strings(&field.data_type), metadata, ..field.clone() }
    }))
}

/// The inverse of [`stored`]. A note is ignored if the column has been cast to another type since.
pub fn declared(schema: &StructType) -> StructType {
    StructType::new(schema.fields.iter().map(|field| {
        let mut field = field.clone();
        let fits = |declared: &SparkType| catalog_string(&as_strings(declared)) == catalog_string(&field.data_type);
        if let Some(declared) = noted(&field.metadata).filter(fits) {
            field.data_type = declared;
        }
        field.metadata.retain(|key, _| key != KEY);
        field
    }))
}

/// Spark's error for a value that is too long for its column.
pub fn exceeded(_value: &str, limit: usize) -> SparkError {
    let message = format!("Exceeds char/varchar type length limitation: {limit}.");
    SparkError::new(Exception::Runtime, "EXCEED_LIMIT_LENGTH", "54006", message).with("limit", limit.to_string())
}

/// The declared lengths within a type, in characters.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Lengths {
    Any,
    Char(usize),
    VarChar(usize),
    /// Those of each child array: of the fields, the elements, or the entries of a map.
    Nested(Vec<Lengths>),
}

/// Makes the error for a value and the length that it exceeds.
pub type Exceeded = fn(&str, usize) -> SparkError;

impl Lengths {
    pub fn of(data_type: &SparkType) -> Self {
        let characters = |length: &i32| usize::try_from(*length).unwrap_or(0);
        match data_type {
            SparkType::Char(length) => Self::Char(characters(length)),
            SparkType::VarChar(length) => Self::VarChar(characters(length)),
            SparkType::Array { element, .. } => Self::nested([Self::of(element)]),
            SparkType::Map { key, value, .. } => Self::nested([Self::nested([Self::of(key), Self::of(value)])]),
            SparkType::Struct(schema) => Self::nested(schema.fields.iter().map(|field| Self::of(&field.data_type))),
            _ => Self::Any,
        }
    }

    fn nested(children: impl IntoIterator<Item = Self>) -> Self {
        let children = Vec::from_iter(children);
        if children.iter().all(|child| *child == Self::Any) { Self::Any } else { Self::Nested(children) }
    }

    /// The greater length wherever both are CHAR. Values are padded to it before they are compared.
    pub fn widest(&self, other: &Self) -> Self {
        match (self, other) {
            (Self::Char(a), Self::Char(b)) => Self::Char(*a.max(b)),
            (Self::Nested(a), Self::Nested(b)) if a.len() == b.len() => {
                Self::nested(a.iter().zip(b).map(|(a, b)| a.widest(b)))
            }
            _ => Self::Any,
        }
    }

    /// Only the lengths of CHAR.
    pub fn of_chars(&self) -> Self {
        self.widest(self)
    }

    /// Pads the values of CHAR with spaces. With `exceeded`, as for a write, it also cuts the spaces beyond a length
    /// and fails for other characters there.
    pub fn apply(&self, values: &ArrayRef, exceeded: Option<Exceeded>) -> Result<ArrayRef, SparkError> {
        match self {
            Self::Char(length) if is_text(values.data_type()) => fitted(values, *length, true, exceeded),
            Self::VarChar(length) if is_text(values.data_type()) => fitted(values, *length, false, exceeded),
            Self::Nested(lengths) => {
                let data = masked(values)?.to_data();
                let children = data.child_data().iter().enumerate().map(|(index, child)| {
                    let lengths = lengths.get(index).unwrap_or(&Self::Any);
                    Ok(lengths.apply(&make_array(child.clone()), exceeded)?.to_data())
                });
                let children = children.collect::<Result<_, SparkError>>()?;
                Ok(make_array(data.into_builder().child_data(children).build()?))
            }
            _ => Ok(Arc::clone(values)),
        }
    }
}

fn fitted(values: &ArrayRef, length: usize, pads: bool, exceeded: Option<Exceeded>) -> Result<ArrayRef, SparkError> {
    let texts = cast(values, &DataType::Utf8View)?;
    let (mut out, mut padded) = (StringViewBuilder::with_capacity(texts.len()), String::new());
    for value in texts.as_string_view() {
        let Some(value) = value else {
            out.append_null();
            continue;
        };

        // A string has at least as many bytes as characters.
        let characters = if value.len() <= length && !pads { 0 } else { value.chars().count() };
        match exceeded {
            Some(exceeded) if characters > length => {
                let (kept, excess) = value.split_at(value.char_indices().nth(length).map_or(0, |(end, _)| end));
                if excess.bytes().any(|byte| byte != b' ') {
                    return Err(exceeded(value, length));
                }
                out.append_value(kept);
            }
            _ if pads && characters < length => {
                value.clone_into(&mut padded);
                padded.extend(std::iter::repeat_n(' ', length - characters));
                out.append_value(&padded);
            }
            _ => out.append_value(value),
        }
    }
    Ok(cast(&out.finish(), values.data_type())?)
}
