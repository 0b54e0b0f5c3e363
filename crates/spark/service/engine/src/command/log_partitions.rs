//! SHOW PARTITIONS, DROP PARTITION and TRUNCATE of a partition for a table with a transaction log, whose partitions are
//! the values that its rows have. Delta refuses them, but in Spark a table without a format has them.

use andiron_analyzer::ResolverSession;
use andiron_catalog::partitions::{self, PartitionValues};
use andiron_catalog::tables::TableEntry;
use andiron_connector_api::folders::NULL_PARTITION;
use andiron_plan::spec::{CastMode, DataType, Expr, Literal, NameParts, RelationNode};
use andiron_values::SparkError;

use super::table_command::{columns, details, dml_target, read, text_rows};

/// The table with its partition columns, if it has a log and is partitioned.
pub(super) async fn partitioned(
    session: &ResolverSession,
    table: &TableEntry,
) -> Result<Option<TableEntry>, SparkError> {
    if table.format(session).is_none() {
        return Ok(None);
    }
    let partition_by = details(session, table).await?.partition_by;
    Ok((!partition_by.is_empty()).then(|| TableEntry { partition_by, ..table.clone() }))
}

/// The condition for the rows in the partitions of any of these PARTITION clauses.
async fn condition(
    session: &ResolverSession,
    name: &NameParts,
    table: &TableEntry,
    clauses: &[PartitionValues],
) -> Result<Expr, SparkError> {
    let schema = columns(session, table).await?;
    let equal = |(column, value): (String, Option<String>)| {
        let field = schema.fields.iter().find(|field| field.name.eq_ignore_ascii_case(&column));
        let data_type = field.map_or(DataType::String, |field| field.data_type.clone());
        let value = value.filter(|value| !value.is_empty() && value != NULL_PARTITION);
        let expr = Box::new(Expr::Literal(value.map_or(Literal::Null(DataType::String), Literal::String)));
        Expr::function("<=>", vec![Expr::attribute([column]), Expr::Cast { expr, data_type, mode: CastMode::Ansi }])
    };
    let joined = |operator: &'static str, operands: Vec<Expr>| {
        let joined = operands.into_iter().reduce(|a, b| Expr::function(operator, vec![a, b]));
        joined.unwrap_or(Expr::Literal(Literal::Boolean(operator == "and")))
    };
    let of_clause = |values: &PartitionValues| {
        let values = partitions::normalized(session, name, table, values)?;
        Ok(joined("and", values.into_iter().map(equal).collect()))
    };
    Ok(joined("or", clauses.iter().map(of_clause).collect::<Result<_, SparkError>>()?))
}

/// The sorted names of the partitions that have these values.
pub(super) async fn names(
    session: &ResolverSession,
    name: &NameParts,
    table: &TableEntry,
    values: &PartitionValues,
) -> Result<Vec<String>, SparkError> {
    let condition = condition(session, name, table, std::slice::from_ref(values)).await?;
    let input = Box::new(RelationNode::Filter { input: Box::new(read(name)), condition }.into());
    let expressions = table.partition_by.iter().map(|column| Expr::attribute([column.clone()])).collect();
    let input = Box::new(RelationNode::Project { input, expressions }.into());
    let rows = text_rows(session, &session.resolve(&RelationNode::Distinct { input }.into()).await?).await?;

    let name_of = |row: Vec<_>| partitions::name_of(&Vec::from_iter(table.partition_by.iter().cloned().zip(row)));
    let mut names = Vec::from_iter(rows.into_iter().map(name_of));
    names.sort();
    Ok(names)
}

/// Deletes the rows of partitions in one commit.
pub(super) async fn delete(
    session: &ResolverSession,
    name: &NameParts,
    table: &TableEntry,
    clauses: &[PartitionValues],
    must_exist: bool,
) -> Result<(), SparkError> {
    for values in clauses.iter().filter(|_| must_exist) {
        if names(session, name, table, values).await?.is_empty() {
            return Err(partitions::not_found(session, name, values));
        }
    }
    let (format, target) = dml_target(session, &name.clone().into(), "DELETE").await?;
    format.delete(session, &target, Some(&condition(session, name, table, clauses).await?)).await?;
    super::cache_command::refresh_path(session, &target.path)
}
