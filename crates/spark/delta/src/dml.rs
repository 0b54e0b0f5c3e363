//! DELETE, and the parts that it shares with UPDATE and MERGE. Files with affected rows are removed and rewritten.

use std::sync::Arc;

use andiron_connectors::connector::{ConnectorSession, RowCounts, TargetTable};
use andiron_plan::spec::{Expr, Literal, MergeIntoTable};
use andiron_values::{Options, SparkError};
use deltalake::kernel::LogicalFileView;
use serde_json::json;

use super::clause::extended;
use super::commit::{Operation, TableState};
use super::files::{Written, write_files};
use super::log::{self, Table};
use super::plan::WritePlan;
use super::properties::Properties;
use super::reads::{Predicate, ReadFiles};
use super::rules::Rules;
use super::target::Target;
use super::transaction::{FileChanges, Transaction};
use super::{features, not_a_table, options, replace};

/// A table version and the transaction that rewrites its rows.
pub(super) struct DmlTransaction<'a> {
    pub(super) session: &'a dyn ConnectorSession,
    pub(super) table: Table,
    pub(super) alias: String,
    pub(super) plan: WritePlan,
    transaction: Transaction<'a>,
}

/// The files that a statement removes and writes.
#[derive(Default)]
pub(super) struct Rewritten {
    pub(super) removed: Vec<LogicalFileView>,
    pub(super) written: Written,
    /// Change data files, if the table has a change feed.
    pub(super) changes: Written,
    pub(super) counts: RowCounts,
}

/// Opens the newest version, with a plan that leaves its metadata as it is.
pub(super) async fn open(
    session: &dyn ConnectorSession,
    target: &TargetTable,
) -> Result<(Table, WritePlan), SparkError> {
    super::test_hook::pause().await;
    let table = log::open(&target.path, session.conf()).await?.ok_or_else(|| not_a_table(&target.path))?;
    let state = TableState::of(&table)?;
    let (schema, partition_by) = (state.schema()?, state.partition_by());
    features::check_writable(&target.path, &state.protocol, &schema)?;
    Ok((table, WritePlan { before: Some(state.clone()), after: state, schema, partition_by }))
}

impl<'a> DmlTransaction<'a> {
    /// Begins a transaction; none if the session's `txnAppId` and `txnVersion` are committed already.
    pub(super) async fn begin(
        session: &'a dyn ConnectorSession,
        target: &TargetTable,
        table: Table,
        plan: WritePlan,
    ) -> Result<Option<Self>, SparkError> {
        let txn = options::txn(session, &Options::default())?;
        let Some(transaction) = Transaction::begin(session, &table, txn).await? else {
            options::reset_txn_version(session, &Options::default());
            return Ok(None);
        };
        Ok(Some(Self { session, table, alias: target.alias.clone(), plan, transaction }))
    }

    /// Whether changes are recorded row by row.
    pub(super) fn has_feed(&self) -> bool {
        features::is_on(&self.plan.after.configuration(), "delta.enableChangeDataFeed")
    }

    /// The target for rows that already satisfy the table's constraints.
    pub(super) fn unchecked_target(&self) -> Result<Arc<Target>, SparkError> {
        let rules = Rules::none(&self.plan.arrow_schema()?);
        Ok(Arc::new(self.plan.target(self.transaction.files(), rules, &Options::default())?))
    }

    /// Writes the deleted rows to change data files.
    async fn deletions(&self, files: &[LogicalFileView], condition: &Expr) -> Result<Written, SparkError> {
        let change = Expr::Literal(Literal::String("delete".to_owned())).alias(super::change_feed::CHANGE_TYPE);
        let make = |all| extended(replace::filtered(all, replace::holds(condition)), [change]);
        let rows = replace::transform_rows(self.session, &self.table, Some(&self.alias), files, make).await?;
        let target = super::change_feed::target(&*self.unchecked_target()?)?;
        write_files(rows, None, Arc::new(target)).await
    }

    /// Records that the statement has read the rows for which a condition is true, or all.
    pub(super) fn record_read(&mut self, condition: Option<&Expr>, files: ReadFiles) {
        let predicate =
            |condition: &Expr| Predicate::Condition { alias: Some(self.alias.clone()), condition: condition.clone() };
        self.transaction.record_read(condition.map_or(Predicate::All, predicate), files);
    }

    /// Commits a MERGE even if it changes nothing, so that its `txnVersion` is recorded.
    pub(super) async fn commit_merge(mut self, merge: &MergeIntoTable, rewritten: Rewritten) -> Result<(), SparkError> {
        self.record_read(
            Some(&merge.condition).filter(|_| merge.not_matched_by_source.is_empty()),
            ReadFiles::Selected,
        );
        self.commit("MERGE", Some(&merge.condition), rewritten).await
    }

    pub(super) async fn commit(
        self,
        name: &'static str,
        condition: Option<&Expr>,
        rewritten: Rewritten,
    ) -> Result<(), SparkError> {
        let predicate =
            json!(condition.map(|condition| self.session.expression_text(condition)).into_iter().collect::<Vec<_>>());
        let RowCounts { updated, deleted, inserted } = rewritten.counts;
        let counts = match name {
            "MERGE" => vec![
                ("numTargetRowsUpdated", updated),
                ("numTargetRowsDeleted", deleted),
                ("numTargetRowsInserted", inserted),
            ],
            "UPDATE" => vec![("numUpdatedRows", updated)],
            _ => Vec::new(),
        };

        let mut operation = Operation {
            name,
            parameters: vec![("predicate", predicate.to_string())],
            metrics: vec![
                ("numRemovedFiles", rewritten.removed.len().to_string()),
                ("numAddedFiles", rewritten.written.adds.len().to_string()),
                ("numOutputRows", rewritten.written.rows.to_string()),
            ],
            is_definition: false,
            must_create: false,
            user_metadata: options::user_metadata(self.session, &Options::default()),
        };
        operation.metrics.extend(counts.into_iter().map(|(name, count)| (name, count.to_string())));

        let changes = FileChanges {
            removed: rewritten.removed.iter().map(|file| file.remove_action(true)).collect(),
            added: rewritten.written.adds,
            change_data: rewritten.changes.adds,
        };
        self.transaction.commit(&self.plan, &operation, &changes).await?;
        options::reset_txn_version(self.session, &Options::default());
        Ok(())
    }
}

/// Deletes the rows for which a condition is true, or all.
pub(super) async fn delete(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    condition: Option<&Expr>,
) -> Result<(), SparkError> {
    let (table, plan) = open(session, target).await?;
    if let Some(condition) = condition {
        // Delta reports an invalid condition before any error about the table.
        let columns = replace::no_rows(session, &table, &target.alias).await?;
        session.resolved_over(columns, |rows| replace::filtered(rows, condition.clone())).await?;
    }

    let Some(mut dml) = DmlTransaction::begin(session, target, table, plan).await? else { return Ok(()) };
    Properties::of(&dml.plan.after).check_removable()?;
    dml.record_read(condition, ReadFiles::Removed);

    let alias = Some(target.alias.as_str());
    let removed = match condition {
        None => replace::all_files(&dml.table)?,
        Some(condition) => replace::files_with(session, &dml.table, alias, condition).await?,
    };
    // Unlike UPDATE and MERGE, Delta's DELETE records no `txnVersion` if it changes nothing.
    if removed.is_empty() {
        return Ok(());
    }

    let mut rewritten = Rewritten { removed, ..Rewritten::default() };
    if let Some(condition) = condition {
        let rest = replace::remaining_rows(session, &dml.table, alias, &rewritten.removed, condition).await?;
        rewritten.written = write_files(rest, None, dml.unchecked_target()?).await?;
        if !rewritten.written.adds.is_empty() && dml.has_feed() {
            rewritten.changes = dml.deletions(&rewritten.removed, condition).await?;
        }
    }
    dml.commit("DELETE", condition, rewritten).await
}
