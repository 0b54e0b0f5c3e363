//! Widens the columns of a table for the sink's option `schemaEvolution`. All files are rewritten, because most readers
//! of Delta take only files that have the table's types.

use andiron_connectors::connector::{ConnectorSession, WriteInput};
use andiron_connectors::widening::{Growth, grown_fields};
use andiron_dml::relations::{extended, projected};
use andiron_plan::spec::{Expr, StructField, StructType};
use andiron_planner::Resolved;
use andiron_values::{Options, SparkError, types};
use arrow::compute::cast;
use futures::TryStreamExt as _;

use crate::commit::Operation;
use crate::files::write_files;
use crate::log::Log;
use crate::plan::WritePlan;
use crate::reads::{Predicate, ReadFiles};
use crate::scan::Scan;
use crate::transaction::{FileChanges, Transaction};
use crate::{features, mapping, replace, schema};

/// Gives each column a type that also holds the numbers of `incoming`, in one commit that changes no row.
pub(super) async fn widen(
    session: &dyn ConnectorSession,
    log: &Log,
    path: &str,
    incoming: &StructType,
) -> Result<(), SparkError> {
    let Some(table) = log.open().await? else { return Ok(()) };
    let mut plan = WritePlan::unchanged(table.state()?.clone())?;
    let mut wide = grown_fields(&plan.schema, incoming, Growth::Numbers);
    if wide == plan.schema {
        return Ok(());
    }
    features::check_writable(path, &plan.after.protocol, &plan.schema)?;
    let mut transaction = Transaction::begin_plain(session, &table).await?;
    transaction.record_read(Predicate::All, ReadFiles::Removed);

    let files = table.files()?;
    let rows = replace::rows(session, &table, None, Scan::of(files)).await?;
    let mut copies = Vec::new();
    for (old, new) in plan.schema.fields.iter().zip(wide.fields.clone()).filter(|(old, new)| *old != new) {
        if is_rounded(session, &rows, old, &new).await? {
            let mut name = old.name.clone();
            while schema::field(&wide, &name).is_some() {
                name.insert_str(0, "_rescued_");
            }
            let mut copy = StructType::new([StructField::new(&name, types::nullable(&old.data_type), true)]);
            mapping::strip_metadata(&mut copy, false);
            wide.fields.append(&mut copy.fields);
            copies.push(Expr::attribute([&old.name]).alias(name));
        }
    }
    let rows = session.resolved_over(rows, |rows| extended(rows, copies)).await?;

    plan.set_schema(wide)?;
    let target = plan.unchecked_target(transaction.files(), &Options::default())?;
    let added = write_files(WriteInput::new(session, &rows).await?, target).await?.adds;
    let changes = FileChanges { removed: files.to_vec(), added, change_data: Vec::new(), keeps_rows: true };
    transaction.commit(&plan, &Operation::new("CHANGE COLUMN", [], []), &changes).await.map(drop)
}

/// Whether a value of the column changes with its type, as a BIGINT beyond 2^53 does in a DOUBLE.
async fn is_rounded(
    session: &dyn ConnectorSession,
    rows: &Resolved,
    old: &StructField,
    new: &StructField,
) -> Result<bool, SparkError> {
    let arrow = |field: &StructField| types::to_arrow(&types::nullable(&field.data_type));
    let (narrow, wide) = (arrow(old)?, arrow(new)?);
    let only = |rows| projected(rows, vec![Expr::attribute([&old.name])]);
    let column = session.resolved_over(rows.clone(), only).await?;
    let mut batches = session.run(&column).await?;
    while let Some(batch) = batches.try_next().await? {
        let values = cast(batch.column(0), &narrow)?;
        if cast(&cast(&values, &wide)?, &narrow).ok().as_ref() != Some(&values) {
            return Ok(true);
        }
    }
    Ok(false)
}
