//! Spark's rules and errors for UPDATE and MERGE on the tables of a catalog plugin.

use std::collections::HashSet;

use andiron_connector_api::connector::ConnectorSession;
use andiron_iceberg_metadata::evolution::full_names;
use andiron_iceberg_metadata::schema::{Field, Schema};
use andiron_plan::spec::{Expr, walk};
use andiron_planner::Resolved;
use andiron_tables::assignments::SetItem;
use andiron_tables::merge::Forbidden;
use andiron_tables::relations::null;
use andiron_tables::{Dialect, same_name};
use andiron_values::SparkError;

use crate::{defaults, types};

pub(super) struct V2Dialect<'a>(&'a Schema);

impl<'a> V2Dialect<'a> {
    /// Assignments find their fields without regard to case, so one would reach both of two such fields.
    pub(super) fn new(schema: &'a Schema) -> Result<Self, SparkError> {
        for fields in
            [schema.fields.as_slice()].into_iter().chain(schema.all_fields().map(|it| it.field_type.children()))
        {
            let mut names = HashSet::new();
            if let Some(Field { name, .. }) = fields.iter().find(|field| !names.insert(field.name.to_lowercase())) {
                return Err(SparkError::unsupported(format!(
                    "UPDATE or MERGE of a table with fields whose names differ only in case, such as `{name}`"
                )));
            }
        }
        Ok(Self(schema))
    }

    /// Replaces DEFAULT by its value, unless `sides` have a column of that name, and refuses window functions, which would see
    /// only the files that are rewritten.
    pub(super) fn prepare(
        &self,
        session: &dyn ConnectorSession,
        assignments: &mut [(Expr, Expr)],
        sides: &[&Resolved],
    ) -> Result<(), SparkError> {
        let is_default = |name: &String| same_name(name, "default");
        let is_column = sides.iter().flat_map(|rows| &rows.columns).any(|column| is_default(&column.name));
        for (target, value) in assignments {
            if has_window(value) {
                let message = format!(
                    "A query operator contains one or more unsupported expressions. Invalid expressions: [\"{}\"]",
                    session.expression_text(value)
                );
                return Err(SparkError::analysis("UNSUPPORTED_EXPR_FOR_OPERATOR", "42K0E", message));
            }
            if is_column || !matches!(value, Expr::Attribute { name, .. } if name.len() == 1 && is_default(&name[0])) {
                continue;
            }
            if let Expr::Attribute { name, .. } = target
                && let Some(default) = self.assigned(name).map(defaults::expression).transpose()?.flatten()
            {
                *value = default;
                continue;
            }
            if let Expr::Attribute { name, .. } = target
                && let [name] = name.as_slice()
                && self.required().any(|column| same_name(&column.name, name))
            {
                let message = format!(
                    "Can't determine the default value for `{name}` since it is not nullable and it has no default value."
                );
                return Err(SparkError::analysis("NO_DEFAULT_COLUMN_VALUE_AVAILABLE", "42608", message));
            }
            *value = null();
        }
        Ok(())
    }

    /// The field of a name that may begin with the table's.
    fn assigned(&self, name: &[String]) -> Option<&Field> {
        let fields = full_names(&self.0.fields);
        let mut paths = (0..name.len()).map(|start| name[start..].join("."));
        paths.find_map(|path| fields.iter().find(|(known, _)| same_name(known, &path)).map(|(_, field)| *field))
    }

    fn required(&self) -> impl Iterator<Item = &Field> {
        self.0.fields.iter().filter(|column| column.required)
    }
}

fn has_window(expr: &Expr) -> bool {
    matches!(expr, Expr::Window(_)) || walk::parts(expr).into_iter().any(has_window)
}

fn invalid_assignments(reason: &str) -> SparkError {
    let message = format!("Cannot resolve the assignments due to data type mismatch:\n- {reason}");
    SparkError::analysis("DATATYPE_MISMATCH.INVALID_ROW_LEVEL_OPERATION_ASSIGNMENTS", "42K09", message)
}

impl Dialect for V2Dialect<'_> {
    fn not_a_struct(&self, name: &str) -> SparkError {
        invalid_assignments(&format!("Updating nested fields is only supported for StructType but '{name}' is none"))
    }

    fn conflict(&self, items: &[&SetItem]) -> SparkError {
        let outer = items.iter().map(|item| item.path.as_slice()).min_by_key(|path| path.len()).unwrap_or_default();
        let is_repeated = items.iter().filter(|item| item.path.len() == outer.len()).count() > 1;
        let kind = if is_repeated { "Multiple" } else { "Conflicting" };
        invalid_assignments(&format!("{kind} assignments for '{}'", outer.join(".")))
    }

    fn in_clause(&self, error: SparkError, _part: &str, _scope: &Resolved) -> SparkError {
        error
    }

    fn refusal(&self, found: Forbidden, name: &str, condition: &str) -> Option<SparkError> {
        let (class, kind) = match found {
            Forbidden::Aggregate => ("AGGREGATE", "Aggregates"),
            Forbidden::NonDeterministic => ("NON_DETERMINISTIC", "Non-deterministic expressions"),
            Forbidden::Subquery => ("SUBQUERY", "Subqueries"),
        };
        let name = name.to_uppercase();
        let message =
            format!("MERGE operation contains unsupported {name} condition. {kind} are not allowed: \"{condition}\".");
        Some(SparkError::analysis(&format!("UNSUPPORTED_MERGE_CONDITION.{class}"), "42K0E", message))
    }

    fn insert_items(&self, mut items: Vec<SetItem>) -> Result<Vec<SetItem>, SparkError> {
        if let Some(nested) = items.iter().find(|item| item.path.len() > 1) {
            let path = nested.path.join(".");
            return Err(invalid_assignments(&format!("INSERT assignment keys cannot be nested fields: {path}")));
        }
        for column in &self.0.fields {
            if !items.iter().any(|item| same_name(&item.path[0], &column.name))
                && let Some(value) = defaults::expression(column)?
            {
                items.push(SetItem {
                    path: vec![column.name.clone()],
                    value,
                    data_type: types::arrow_type(&column.field_type)?,
                });
            }
        }
        match self.required().find(|column| !items.iter().any(|item| same_name(&item.path[0], &column.name))) {
            Some(missing) => Err(invalid_assignments(&format!("No assignment for '{}'", missing.name))),
            None => Ok(items),
        }
    }
}
