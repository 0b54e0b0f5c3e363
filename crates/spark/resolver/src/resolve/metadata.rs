//! The metadata of columns and of nested fields, which aliases, `struct` and the access of a field pass on.

use andiron_plan::spec::{DataType, Expr, Literal, StructField};
use andiron_planner::resolved::udt_of;
use andiron_values::{SparkError, types};

use super::names::column_name;
use super::project::Item;
use super::scope::Scope;

impl Scope<'_> {
    /// Gives a computed item the metadata of the expression that it was resolved from.
    pub(super) fn set_metadata(&self, item: &mut Item, expr: &Expr) -> Result<(), SparkError> {
        let Some(declared) = self.declared_field(expr)? else { return Ok(()) };
        item.metadata = declared.metadata;
        if declared.data_type.has_refinement() {
            let known = item.udt.as_deref().into_iter().chain([&declared.data_type]);
            item.udt =
                udt_of(&known.fold(types::from_arrow_type(&item.value.data_type)?, |to, of| to.with_udts_of(of)));
        }
        Ok(())
    }

    /// A field with the metadata of an expression. Its type is only as complete as the nested metadata needs.
    fn declared_field(&self, expr: &Expr) -> Result<Option<StructField>, SparkError> {
        let nested = |parent: StructField, name: &String| match parent.data_type {
            DataType::Struct(of) => of.fields.into_iter().find(|field| self.same_name(&field.name, name)),
            _ => None,
        };
        Ok(match expr {
            Expr::Alias { expr: inner, metadata, .. } => {
                let mut field =
                    self.declared_field(inner)?.unwrap_or_else(|| StructField::new("", DataType::Null, true));
                if let Some(text) = metadata {
                    field.metadata = serde_json::from_str(text)
                        .map_err(|e| SparkError::illegal_argument(format!("Metadata is not a JSON object: {e}")))?;
                }
                Some(StructField { name: column_name(expr), ..field })
            }
            Expr::Attribute { name, plan_id, .. } => (1..=name.len()).rev().find_map(|end| {
                let column = self.attribute(&name[..end], *plan_id).ok()?.1?;
                let root = StructField::new("", column.udt.as_deref().cloned().unwrap_or(DataType::Null), true);
                let field =
                    name[end..].iter().try_fold(StructField { metadata: column.metadata.clone(), ..root }, nested)?;
                Some(StructField { name: column_name(expr), ..field })
            }),
            Expr::ExtractValue { child, extraction } if let Expr::Literal(Literal::String(name)) = &**extraction => {
                self.declared_field(child)?.and_then(|parent| nested(parent, name))
            }
            Expr::Function(call) if call.name == "struct" => {
                let mut fields = Vec::new();
                for argument in &call.arguments {
                    fields.extend(self.declared_field(argument)?);
                    fields.extend(self.star_items(argument)?.into_iter().map(
                        |Item { name, metadata, udt, .. }| {
                            let data_type = udt.as_deref().cloned().unwrap_or(DataType::Null);
                            StructField { metadata, ..StructField::new(name, data_type, true) }
                        },
                    ));
                }
                Some(StructField::new("", DataType::structure(fields), true))
            }
            _ => None,
        })
    }
}
