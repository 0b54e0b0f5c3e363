//! Widens the columns of a table for the sink's option `schemaEvolution`. All files are rewritten, unless the table
//! enables type widening and that covers the change.

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_plan::spec::StructType;
use andiron_tables::debezium::retyped;
use andiron_tables::rewrite::with_rescued;
use andiron_tables::widening::{Growth, grown_fields};
use andiron_values::{Options, SparkError};

use crate::commit::Operation;
use crate::data_file::FileChanges;
use crate::evolution::has_widened_fields_of;
use crate::files::write_files;
use crate::log::Log;
use crate::plan::WritePlan;
use crate::reads::{Predicate, ReadFiles};
use crate::scan::Scan;
use crate::transaction::Transaction;
use crate::{features, mapping, replace, widening};

/// Gives each column a type that also holds the numbers of `incoming`, in one commit that changes no row.
pub(super) async fn widen(
    session: &dyn ConnectorSession,
    log: &Log,
    path: &str,
    incoming: &StructType,
) -> Result<(), SparkError> {
    let Some(table) = log.open().await? else { return Ok(()) };
    let mut plan = WritePlan::unchanged(table.state()?.clone())?;
    let mut wide = grown_fields(&retyped(&plan.schema, incoming), incoming, Growth::Numbers);
    if wide == plan.schema {
        return Ok(());
    }
    features::check_writable(path, &plan.after.protocol, &plan.schema)?;
    let mut transaction = Transaction::begin_plain(session, &table).await?;
    let operation = Operation::new("CHANGE COLUMN", [], []);
    if widening::is_enabled(&plan.after)
        && has_widened_fields_of(&wide, &plan.schema)
        && let Ok(recorded) = widening::evolved(&plan.after, &plan.schema, wide.clone())
    {
        plan.set_schema(recorded)?;
        return transaction.commit(&plan, &operation, &FileChanges::default()).await.map(drop);
    }
    transaction.record_read(Predicate::All, ReadFiles::Removed);

    let files = table.files()?;
    let rows = replace::rows(session, &table, None, Scan::rewritten(files)).await?;
    let (rows, mut copies) = with_rescued(session, rows, &plan.schema, &wide).await?;
    mapping::strip_metadata(&mut copies, false);
    wide.fields.append(&mut copies.fields);

    plan.set_schema(wide)?;
    let target = plan.unchecked_target(transaction.files(), &Options::default())?;
    let added = write_files(WriteInput::new(session, &rows).await?, target).await?.adds;
    let changes = FileChanges { removed: files.to_vec(), added, change_data: Vec::new(), keeps_rows: true };
    transaction.commit(&plan, &operation, &changes).await.map(drop)
}
