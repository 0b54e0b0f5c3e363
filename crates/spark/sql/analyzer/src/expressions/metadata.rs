//! The metadata of columns and of nested fields, which aliases, `struct` and the access of a field pass on.
//!
//! The types of plans have no metadata. Only the second resolution of [`super::udts`] has it in its Arrow fields, so that
//! every function which passes a type on passes its metadata on.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_functions::scalar::table::{has_nullable_values, map_with, pair_of};
use andiron_plan::spec::{DataType as SparkType, Expr, StructField};
use andiron_plan::types::Metadata;
use andiron_values::SparkError;
use andiron_values::types::{self, struct_fields};
use arrow::datatypes::{DataType, Field, FieldRef};

use super::python_calls::has_part;
use super::scope::{Scope, Typed};

/// The key under which an Arrow field has Spark's metadata as JSON. A schema has it if its fields may.
const KEY: &str = "#metadata";

/// The metadata of a schema whose fields have Spark's metadata.
pub(super) fn schema_marker() -> HashMap<String, String> {
    [(KEY.to_owned(), String::new())].into()
}

fn with_metadata(field: Field, metadata: &Metadata) -> Field {
    if metadata.is_empty() {
        return field;
    }
    field.with_metadata([(KEY.to_owned(), serde_json::Value::from(metadata.clone()).to_string())].into())
}

pub fn of_field(field: &Field) -> Metadata {
    field.metadata().get(KEY).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// [`types::to_arrow`] with the metadata of fields.
pub fn to_arrow(data_type: &SparkType) -> Result<DataType, SparkError> {
    let field =
        |it: &StructField| Ok(with_metadata(Field::new(&it.name, to_arrow(&it.data_type)?, it.nullable), &it.metadata));
    Ok(match data_type {
        SparkType::Array { element, contains_null } => {
            DataType::List(Arc::new(Field::new("element", to_arrow(element)?, *contains_null)))
        }
        SparkType::Map { key, value, value_contains_null } => {
            map_with(to_arrow(key)?, to_arrow(value)?, *value_contains_null)
        }
        SparkType::Struct(schema) => {
            DataType::Struct(schema.fields.iter().map(field).collect::<Result<_, SparkError>>()?)
        }
        other => types::to_arrow(other)?,
    })
}

/// The inverse of [`to_arrow`].
pub fn from_arrow(data_type: &DataType) -> Result<SparkType, SparkError> {
    let field = |it: &FieldRef| {
        Ok(StructField {
            metadata: of_field(it),
            ..StructField::new(it.name(), from_arrow(it.data_type())?, it.is_nullable())
        })
    };
    Ok(match data_type {
        DataType::List(element) => SparkType::array(from_arrow(element.data_type())?, element.is_nullable()),
        DataType::Map(..) => {
            let (key, value) = pair_of(data_type);
            SparkType::map(from_arrow(&key)?, from_arrow(&value)?, has_nullable_values(data_type))
        }
        _ if let Some(fields) = struct_fields(data_type) => {
            SparkType::structure(fields.iter().map(field).collect::<Result<Vec<_>, SparkError>>()?)
        }
        other => types::from_arrow_type(other)?,
    })
}

fn without_aliases(expr: &Expr) -> &Expr {
    if let Expr::Alias { expr, .. } = expr { without_aliases(expr) } else { expr }
}

impl Scope<'_> {
    /// Whether this is the second resolution.
    pub(super) fn has_field_metadata(&self) -> bool {
        self.schema.metadata().contains_key(KEY)
    }

    /// The metadata of a column or field with this expression.
    pub(super) fn metadata_of(&self, expr: &Expr) -> Result<Metadata, SparkError> {
        let field = |parent: Result<Typed, SparkError>, name: &str| {
            let parent = parent.ok()?;
            struct_fields(&parent.data_type)?
                .iter()
                .find(|field| self.same_name(field.name(), name))
                .map(|it| of_field(it))
        };
        Ok(match expr {
            Expr::Alias { metadata: Some(text), .. } => {
                let given: Metadata = serde_json::from_str(text)
                    .map_err(|e| SparkError::illegal_argument(format!("Metadata is not a JSON object: {e}")))?;
                // Spark 3 takes empty metadata for none given.
                if given.is_empty() && !self.settings().spark_4 {
                    self.metadata_of(without_aliases(expr))?
                } else {
                    given
                }
            }
            Expr::Alias { expr, .. } => self.metadata_of(expr)?,
            Expr::Attribute { name, plan_id, .. } => match (self.attribute(name, *plan_id), name.as_slice()) {
                (Ok((_, Some(column))), _) => column.metadata.as_ref().clone(),
                (_, [parent @ .., last]) if self.has_field_metadata() && !parent.is_empty() => {
                    field(self.attribute(parent, *plan_id).map(|(value, _)| value), last).unwrap_or_default()
                }
                _ => Metadata::new(),
            },
            Expr::ExtractValue { child, extraction } if self.has_field_metadata() => {
                self.expr(extraction)?.as_text().and_then(|name| field(self.expr(child), name)).unwrap_or_default()
            }
            _ => Metadata::new(),
        })
    }

    /// Gives the fields of a new struct the metadata of the expressions that they are made from.
    pub(super) fn with_field_metadata<'e>(
        &self,
        value: Typed,
        members: impl Iterator<Item = &'e Expr>,
    ) -> Result<Typed, SparkError> {
        let Some(fields) = struct_fields(&value.data_type).filter(|_| self.has_field_metadata()) else {
            return Ok(value);
        };
        let mut all = Vec::new();
        for member in members {
            match member {
                Expr::Star { .. } | Expr::Regex { .. } => {
                    all.extend(self.star_arguments(member)?.into_iter().map(|item| Arc::unwrap_or_clone(item.metadata)))
                }
                _ => all.push(self.metadata_of(member)?),
            }
        }
        let fields =
            fields.iter().zip(&all).map(|(field, metadata)| with_metadata(Field::clone(field), metadata)).collect();
        Ok(self.reinterpret(value, DataType::Struct(fields)))
    }

    /// Whether an expression may build a struct whose fields have metadata.
    pub(super) fn creates_field_metadata(&self, expr: &Expr) -> bool {
        let is_struct = |part: &Expr| matches!(part, Expr::Function(call) if ["struct", "named_struct"].iter().any(|it| call.name.eq_ignore_ascii_case(it)));
        has_part(expr, &is_struct)
            && (self.columns.iter().any(|column| !column.metadata.is_empty())
                || has_part(expr, &|part| matches!(part, Expr::Alias { metadata: Some(_), .. })))
    }
}
