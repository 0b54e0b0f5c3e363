//! Casts the rows of an INSERT to the types of a Delta table.

use andiron_connector_api::connector::{ConnectorSession, path_missing};
use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::conversion::Conversion;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_planner::Resolved;
use andiron_values::datetime::Zone;
use andiron_values::options::location;
use andiron_values::{Options, SparkError, types};
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};

use super::conversion::{by_position, too_few_columns};
use super::schema::type_changes::Widening;
use super::{log, options, schema};

/// Widens the types to which the rows are cast, so that schema evolution then finds them in the rows.
pub(super) async fn widen(
    session: &dyn ConnectorSession,
    options: &Options,
    rows: &Resolved,
    table: &mut StructType,
    names: &[String],
) -> Result<(), SparkError> {
    let source = rows.schema()?.without_udts().without_collations();
    if fits(&source, table, names) || !options::merge_schema(session, options)? {
        return Ok(());
    }
    let path = options.value(location::PATH).ok_or_else(path_missing)?;
    let Some(opened) = log::open(path, session.conf()).await? else { return Ok(()) };
    let widening = Widening::automatic(session, opened.state()?);
    for (column, name) in source.fields.iter().zip(names) {
        if let Some(held) = table.fields.iter_mut().find(|held| schema::same_name(&held.name, name)) {
            widening.of_column(held).by_position(&mut held.data_type, &column.data_type);
        }
    }
    Ok(())
}

/// Renames the first columns to `names` and casts them to the table's types. Extra columns are left to schema
/// evolution. As in Delta, struct fields are matched by name only if no column needs a new name or a cast.
pub(super) fn inserted_rows(
    session: &dyn ConnectorSession,
    rows: Resolved,
    table: &StructType,
    names: &[String],
) -> Result<Resolved, SparkError> {
    if rows.columns.len() < names.len() {
        return Err(too_few_columns("data columns", names.len(), rows.columns.len()));
    }

    let rows = session.without_collations(rows)?;
    let source = rows.schema()?.without_udts();
    if fits(&source, table, names) {
        return Ok(rows);
    }

    let zone = Zone::of_session(&session.conf().time_zone_name())?;
    let rules = CastRules { ansi: !session.conf().has_legacy_assignment(), zone };
    let ids = andiron_planner::column_ids::ColumnIds::default();
    let mut rows = ids.import(rows)?;
    let mut expressions = Vec::with_capacity(rows.columns.len());
    for (index, (column, field)) in rows.columns.iter_mut().zip(rows.plan.schema().fields()).enumerate() {
        let value = Expr::Column(Column::new_unqualified(&column.internal));
        let Some(name) = names.get(index) else {
            expressions.push(value);
            continue;
        };
        let target = schema::field(table, name).ok_or_else(|| {
            SparkError::unresolved_column(
                name,
                &table.fields.iter().map(|field| field.name.clone()).collect::<Vec<_>>(),
            )
        })?;

        let to = types::to_arrow(&types::nullable(&target.data_type.without_udts()))?;
        let cast = cast_for_insert(value, by_position(field.data_type(), &to, name)?, rules);

        column.name.clone_from(&target.name);
        column.interval_fields = None;
        column.internal = ids.column();
        expressions.push(cast.alias(&column.internal));
    }
    Ok(Resolved { plan: LogicalPlanBuilder::from(rows.plan).project(expressions)?.build()?, columns: rows.columns })
}

/// Whether no column needs a new name or a cast.
fn fits(source: &StructType, table: &StructType, names: &[String]) -> bool {
    source.fields.iter().zip(names).all(|(column, name)| {
        &column.name == name
            && table.field(name).is_some_and(|target| has_all_fields(&column.data_type, &target.data_type))
    })
}

fn cast_for_insert(value: Expr, conversion: Conversion, rules: CastRules) -> Expr {
    let returns = conversion.data_type();
    SparkFunction::call("cast_for_insert", ScalarKernel::CastForInsert(conversion, rules), returns, vec![value])
}

/// Whether a type equals the table's, apart from extra fields and the order of fields.
fn has_all_fields(source: &SparkType, target: &SparkType) -> bool {
    match (source, target) {
        (SparkType::Struct(source), SparkType::Struct(target)) => target.fields.iter().all(|target| {
            source.field(&target.name).is_some_and(|source| has_all_fields(&source.data_type, &target.data_type))
        }),
        (SparkType::Array { element: source, .. }, SparkType::Array { element: target, .. }) => {
            has_all_fields(source, target)
        }
        (SparkType::Map { key, value, .. }, SparkType::Map { key: target_key, value: target_value, .. }) => {
            has_all_fields(key, target_key) && has_all_fields(value, target_value)
        }
        _ => source == target,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use andiron_functions::scalar::udf::ScalarKernel;
    use arrow::array::{ArrayRef, AsArray, Int32Array, Int64Array, StructArray};
    use arrow::datatypes::{DataType, Field, Fields, Int32Type};

    use super::{CastRules, Zone, by_position};

    #[test]
    fn the_kernel_of_an_insert_is_rebuilt_from_json_and_ignores_the_fields_of_null_structs() {
        let fields = |name: &str, data_type| Fields::from(vec![Field::new(name, data_type, true)]);
        let values: ArrayRef = Arc::new(Int64Array::from(vec![1, i64::MAX]));
        let nulls = Some(vec![true, false].into());
        let input: ArrayRef = Arc::new(StructArray::new(fields("a", DataType::Int64), vec![values], nulls));
        let conversion = by_position(input.data_type(), &DataType::Struct(fields("b", DataType::Int32)), "s").unwrap();
        let rules = CastRules { ansi: true, zone: Zone::UTC };

        let output = conversion.apply(&input, rules).unwrap();
        assert_eq!(output.as_struct().column(0).as_primitive::<Int32Type>(), &Int32Array::from(vec![Some(1), None]));

        let kernel = ScalarKernel::CastForInsert(conversion, rules);
        let encoded = serde_json::to_vec(&kernel).unwrap();
        assert_eq!(serde_json::from_slice::<ScalarKernel>(&encoded).unwrap(), kernel);
    }
}
