//! `DataFrame.to`: matches columns and nested fields with those of a schema by name, and casts them as an INSERT does.

use andiron_functions::scalar::cast_rules::is_store_assignment;
use andiron_plan::spec::{DataType as SparkType, Expr, Literal, StructField, StructType};
use andiron_plan::types::sql_string;
use andiron_planner::Resolved;
use andiron_planner::resolved::udt_of;
use andiron_values::error::quote_name;
use andiron_values::{SparkError, types};

use super::Resolver;
use super::items::Item;

impl Resolver<'_> {
    pub(super) fn to_schema(&self, input: Resolved, schema: &SparkType) -> Result<Resolved, SparkError> {
        let SparkType::Struct(schema) = schema else {
            return Err(SparkError::unsupported("to(schema) with a schema that is not a struct"));
        };
        let (scope, columns) = (self.scope(&input), input.schema()?);

        let mut items = Vec::new();
        for field in &schema.fields {
            let value = self.matched_field(&columns, field, "", |name| Expr::attribute([name]))?;
            let value = scope.cast_with_mode(scope.expr(&value)?, &types::to_arrow(&field.data_type)?, true)?;

            let source = columns.fields.iter().find(|column| self.same_name(&column.name, &field.name));
            let mut metadata = source.map(|source| source.metadata.clone()).unwrap_or_default();
            metadata.extend(field.metadata.clone());
            let kept = input.columns.iter().find(|column| self.same_name(&column.name, &field.name));
            // A column that is cast is another column.
            let kept = kept.filter(|column| value.expr == super::scope::column(&column.internal));
            let identity = kept.map(|column| column.identity.clone()).unwrap_or_default();
            items.push(Item {
                metadata: metadata.into(),
                identity,
                udt: udt_of(&field.data_type),
                ..Item::new(&field.name, value)
            });
        }
        self.projection(input.plan.clone(), items)
    }

    /// The value for `target` among the fields of the struct at `parent`, which is empty or ends with a dot.
    fn matched_field(
        &self,
        fields: &StructType,
        target: &StructField,
        parent: &str,
        read: impl Fn(&str) -> Expr,
    ) -> Result<Expr, SparkError> {
        let path = format!("{parent}{}", target.name);
        match fields.fields.iter().find(|field| self.same_name(&field.name, &target.name)) {
            Some(field) if field.nullable && !target.nullable => {
                let name = quote_name(&path);
                let message = format!("Column or field {name} is nullable while it's required to be non-nullable.");
                Err(SparkError::analysis("NULLABLE_COLUMN_OR_FIELD", "42000", message).with("name", name))
            }
            Some(field) => {
                self.reordered(read(&field.name), field.nullable, &field.data_type, &target.data_type, &path)
            }
            None if target.nullable => Ok(Expr::Literal(Literal::Null(target.data_type.clone()))),
            None => {
                Err(SparkError::unresolved_column(&path, &Vec::from_iter(fields.fields.iter().map(|f| f.name.clone()))))
            }
        }
    }

    /// Gives the structs within a value the fields of `to`, in their order. The types of the fields stay.
    pub(super) fn reordered(
        &self,
        value: Expr,
        nullable: bool,
        from: &SparkType,
        to: &SparkType,
        path: &str,
    ) -> Result<Expr, SparkError> {
        let each = |list: Expr, nullable: bool, from: &SparkType, to: &SparkType, part: &str| {
            let name = self.ids.alias();
            let element = Expr::LambdaVariable { name: name.clone() };
            let body = Box::new(self.reordered(element, nullable, from, to, &format!("{path}.{part}"))?);
            Ok::<_, SparkError>(Expr::function("transform", vec![list, Expr::Lambda { body, arguments: vec![name] }]))
        };

        match (from, to) {
            _ if from == to => Ok(value),
            (SparkType::Struct(from), SparkType::Struct(to)) => {
                let read = |name: &str| Expr::ExtractValue {
                    child: Box::new(value.clone()),
                    extraction: Box::new(Expr::Literal(Literal::String(name.to_owned()))),
                };
                let member =
                    |to: &StructField| Ok(self.matched_field(from, to, &format!("{path}."), read)?.alias(&to.name));
                let built = Expr::function("struct", to.fields.iter().map(member).collect::<Result<_, SparkError>>()?);
                Ok(if nullable {
                    Expr::function("when", vec![Expr::function("isnotnull", vec![value]), built])
                } else {
                    built
                })
            }
            (SparkType::Array { element: from, contains_null }, SparkType::Array { element: to, .. }) => {
                each(value, *contains_null, from, to, "element")
            }
            (SparkType::Map { key, value: element, .. }, SparkType::Map { key: to_key, value: to_element, .. }) => {
                let keys = each(Expr::function("map_keys", vec![value.clone()]), true, key, to_key, "key")?;
                let values = each(Expr::function("map_values", vec![value]), true, element, to_element, "value")?;
                Ok(Expr::function("map_from_arrays", vec![keys, values]))
            }
            _ if is_store_assignment(&types::to_arrow(from)?, &types::to_arrow(to)?) => Ok(value),
            _ => {
                let (name, [from, to]) = (quote_name(path), [from, to].map(|own| format!("\"{}\"", sql_string(own))));
                let message = format!("Column or field {name} is of type {from} while it's required to be {to}.");
                let error = SparkError::analysis("INVALID_COLUMN_OR_FIELD_DATA_TYPE", "42000", message);
                Err(error.with("name", name).with("type", from).with("expectedType", to))
            }
        }
    }
}
