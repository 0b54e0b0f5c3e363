//! Delta's rules and errors in the analysis of UPDATE and MERGE.

use andiron_planner::Resolved;
use andiron_tables::Dialect;
use andiron_tables::assignments::SetItem;
use andiron_tables::merge::Forbidden;
use andiron_values::SparkError;
use andiron_values::error::quote_name;

use super::schema::same_name;

pub(super) struct DeltaDialect;

impl Dialect for DeltaDialect {
    fn not_a_struct(&self, name: &str) -> SparkError {
        let message = format!(
            "Updating nested fields is only supported for StructType, but you are trying to update a field of `{name}`."
        );
        SparkError::analysis("DELTA_UNSUPPORTED_FIELD_UPDATE_NON_STRUCT", "0AKDC", message)
    }

    fn conflict(&self, items: &[&SetItem]) -> SparkError {
        let paths: Vec<_> = items.iter().map(|item| format!("`{}`", item.path.join("."))).collect();
        let message = format!("There is a conflict from these SET columns: [{}].", paths.join(", "));
        SparkError::analysis("DELTA_CONFLICT_SET_COLUMN", "42701", message)
    }

    /// Delta's error for a column that is not among those of `scope`; other errors are unchanged.
    fn in_clause(&self, error: SparkError, clause_name: &str, scope: &Resolved) -> SparkError {
        let is_column = error.class().is_some_and(|class| class.starts_with("UNRESOLVED_COLUMN"));
        let Some(name) = error.parameters().get("objectName").filter(|_| is_column) else { return error };

        let columns = scope.columns.iter().map(|column| match column.qualifiers.first() {
            Some(qualifier) => quote_name(&format!("{qualifier}.{}", column.name)),
            None => quote_name(&column.name),
        });
        let columns = format!("columns {}", columns.collect::<Vec<_>>().join(", "));
        let message = format!("Cannot resolve {name} in {clause_name} given {columns}");
        SparkError::analysis("DELTA_MERGE_UNRESOLVED_EXPRESSION", "42601", message)
            .with("sqlExpr", name)
            .with("clause", clause_name)
            .with("cols", columns)
    }

    fn refusal(&self, found: Forbidden, name: &str, condition: &str) -> Option<SparkError> {
        let (class, state, kind) = match found {
            Forbidden::Aggregate => ("DELTA_AGGREGATION_NOT_SUPPORTED", "42903", "Aggregate"),
            Forbidden::NonDeterministic => {
                ("DELTA_NON_DETERMINISTIC_FUNCTION_NOT_SUPPORTED", "0AKDC", "Non-deterministic")
            }
            Forbidden::Subquery => return None,
        };
        let message = format!(
            "{kind} functions are not supported in the {name} condition of MERGE operation (condition = {condition})."
        );
        Some(SparkError::analysis(class, state, message))
    }

    /// As in Delta, the first one wins if a column is listed in two spellings.
    fn insert_items(&self, items: Vec<SetItem>) -> Result<Vec<SetItem>, SparkError> {
        if let Some(nested) = items.iter().find(|item| item.path.len() > 1) {
            let field = quote_name(&nested.path.join("."));
            let message =
                format!("Nested field is not supported in the INSERT clause of MERGE operation (field = {field}).");
            return Err(SparkError::analysis("DELTA_UNSUPPORTED_NESTED_FIELD_IN_OPERATION", "0AKDC", message));
        }

        let mut distinct: Vec<SetItem> = Vec::with_capacity(items.len());
        for item in items {
            match distinct.iter().find(|other| same_name(&other.path[0], &item.path[0])) {
                None => distinct.push(item),
                Some(other) if other.path == item.path => {
                    let message = "Duplicate column names in INSERT clause";
                    return Err(SparkError::analysis("DELTA_DUPLICATE_COLUMNS_ON_INSERT", "42701", message));
                }
                Some(_) => {}
            }
        }
        Ok(distinct)
    }
}
