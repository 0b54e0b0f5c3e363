//! Widens the columns of a table for the sink's option `schemaEvolution`. All files are rewritten, because most readers
//! of Delta take only files that have the table's types.

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_plan::spec::StructType;
use andiron_tables::changes::retyped;
use andiron_tables::rewrite::with_rescued;
use andiron_tables::widening::{Growth, grown_fields};
use andiron_values::{Options, SparkError};

use crate::commit::Operation;
use crate::files::write_files;
use crate::log::Log;
use crate::plan::WritePlan;
use crate::reads::{Predicate, ReadFiles};
use crate::scan::Scan;
use crate::transaction::{FileChanges, Transaction};
use crate::{features, mapping, replace};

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
    transaction.record_read(Predicate::All, ReadFiles::Removed);

    let files = table.files()?;
    let rows = replace::rows(session, &table, None, Scan::of(files)).await?;
    let (rows, mut copies) = with_rescued(session, rows, &plan.schema, &wide).await?;
    mapping::strip_metadata(&mut copies, false);
    wide.fields.append(&mut copies.fields);

    plan.set_schema(wide)?;
    let target = plan.unchecked_target(transaction.files(), &Options::default())?;
    let added = write_files(WriteInput::new(session, &rows).await?, target).await?.adds;
    let changes = FileChanges { removed: files.to_vec(), added, change_data: Vec::new(), keeps_rows: true };
    transaction.commit(&plan, &Operation::new("CHANGE COLUMN", [], []), &changes).await.map(drop)
}
