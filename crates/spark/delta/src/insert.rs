//! The rows of an INSERT in the types of a Delta table.

use andiron_connectors::connector::ConnectorSession;
use andiron_execution::Resolved;
use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::conversion::Conversion;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_values::datetime::Zone;
use andiron_values::{SparkError, types};
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};

use super::conversion::{by_position, too_few_columns};
use super::schema;

/// The rows with their first columns renamed to `names`, and cast to the table's types. Further columns are left to schema
/// evolution. As in Delta, fields of structs are matched by name only if no column needs a new name or a cast.
pub(super) fn inserted_rows(
    session: &dyn ConnectorSession,
    rows: Resolved,
    table: &StructType,
    names: &[String],
) -> Result<Resolved, SparkError> {
    if rows.columns.len() < names.len() {
        return Err(too_few_columns("data columns", names.len(), rows.columns.len()));
    }

    let given = rows.schema()?;
    let fits = given.fields.iter().zip(names).all(|(column, name)| {
        &column.name == name && table.field(name).is_some_and(|own| has_all_fields(&column.data_type, &own.data_type))
    });
    if fits {
        return Ok(rows);
    }

    let rules = CastRules { ansi: true, zone: Zone::of_session(&session.conf().time_zone_name())? };
    let ids = andiron_execution::column_ids::ColumnIds::default();
    let mut rows = ids.import(rows)?;
    let mut expressions = Vec::with_capacity(rows.columns.len());
    for (at, (column, field)) in rows.columns.iter_mut().zip(rows.plan.schema().fields()).enumerate() {
        let value = Expr::Column(Column::new_unqualified(&column.internal));
        let Some(name) = names.get(at) else {
            expressions.push(value);
            continue;
        };
        let own = schema::field(table, name).ok_or_else(|| {
            SparkError::unresolved_column(name, &table.fields.iter().map(|own| own.name.clone()).collect::<Vec<_>>())
        })?;

        let to = types::to_arrow(&types::nullable(&own.data_type))?;
        let cast = cast_for_insert(value, by_position(field.data_type(), &to, name)?, rules);

        column.name.clone_from(&own.name);
        column.interval_fields = None;
        column.internal = ids.column();
        expressions.push(cast.alias(&column.internal));
    }
    Ok(Resolved { plan: LogicalPlanBuilder::from(rows.plan).project(expressions)?.build()?, columns: rows.columns })
}

fn cast_for_insert(value: Expr, conversion: Conversion, rules: CastRules) -> Expr {
    let returns = conversion.data_type();
    SparkFunction::call("cast_for_insert", ScalarKernel::CastForInsert(conversion, rules), returns, vec![value])
}

/// Whether a type is the table's, apart from further fields and the order of fields.
fn has_all_fields(given: &SparkType, own: &SparkType) -> bool {
    match (given, own) {
        (SparkType::Struct(given), SparkType::Struct(own)) => own
            .fields
            .iter()
            .all(|own| given.field(&own.name).is_some_and(|given| has_all_fields(&given.data_type, &own.data_type))),
        (SparkType::Array { element: given, .. }, SparkType::Array { element: own, .. }) => has_all_fields(given, own),
        (SparkType::Map { key, value, .. }, SparkType::Map { key: own_key, value: own_value, .. }) => {
            has_all_fields(key, own_key) && has_all_fields(value, own_value)
        }
        _ => given == own,
    }
}
