//! One write: files first, then one commit that names them all. A commit that another writer came before is tried again on what
//! the table has become; one whose application number the log has by then is dropped.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_plan::spec::{Expr, SaveMode, StructType};
use deltalake::DeltaTable;
use deltalake::kernel::{Add, LogicalFileView};
use serde_json::{Value, json};

use super::commit::{self, Operation, TableState};
use super::files::{Written, write_files};
use super::partition_values::partition_key;
use super::plan::WritePlan;
use super::rules::Rules;
use super::{DeltaOutcome, DeltaWrite, builder, failed, features, has_number, open, replace, schema};
use crate::datetime::Zone;
use crate::limits::DELTA_COMMIT_RETRIES_MAX;
use crate::resolved::BatchStream;
use crate::{Session, SparkError};

/// The modes that write nothing if there is a table: whether there is one.
pub(super) fn refuse_existing(write: &DeltaWrite) -> Result<Option<DeltaOutcome>, SparkError> {
    match write.mode {
        SaveMode::Ignore => Ok(Some(DeltaOutcome::Skipped)),
        SaveMode::ErrorIfExists => Err(SparkError::analysis(
            "DELTA_PATH_EXISTS",
            "42K04",
            format!("Cannot write to already existent path {} without setting OVERWRITE = 'true'.", write.path),
        )),
        SaveMode::Append | SaveMode::Overwrite => Ok(None),
    }
}

/// A write that has been checked: from here on, rows are computed.
pub(super) struct Prepared<'a> {
    session: &'a Session,
    write: &'a DeltaWrite,
    table: DeltaTable,
    plan: WritePlan,
    target: Arc<super::files::Target>,
}

/// Opens the table and decides what the write does to it; the outcome, if it does nothing.
pub(super) async fn prepare<'a>(
    session: &'a Session,
    incoming: &StructType,
    write: &'a DeltaWrite,
) -> Result<Result<Prepared<'a>, DeltaOutcome>, SparkError> {
    let found = open(&write.path, &write.options).await?;
    if let Some(table) = &found {
        if let Some(outcome) = refuse_existing(write)? {
            return Ok(Err(outcome));
        }
        if let Some(txn) = &write.txn
            && has_number(table, txn).await?
        {
            return Ok(Err(DeltaOutcome::Skipped));
        }
    }
    let plan = WritePlan::new(session, found.as_ref(), incoming, write)?;
    if write.mode == SaveMode::Overwrite && found.is_some() {
        refuse_append_only(&plan)?;
    }
    let conditions = write.replaced.iter().map(|replaced| (replaced.sql.clone(), replaced.condition.clone()));
    let given: Vec<String> = incoming.fields.iter().map(|field| field.name.clone()).collect();
    let arrow = plan.arrow_schema()?;
    let configuration = plan.after.configuration();
    let rules = Rules::new(session, &plan.schema, &arrow, &configuration, &given, conditions.collect()).await?;
    let table = match found {
        Some(table) => table,
        None => builder(&write.path, &write.options)?.build().map_err(failed)?,
    };
    let target = Arc::new(plan.target(&table, rules, write)?);
    Ok(Ok(Prepared { session, write, table, plan, target }))
}

/// Tables that only grow: what takes rows out of them is refused.
pub(super) fn refuse_append_only(plan: &WritePlan) -> Result<(), SparkError> {
    if plan.before.as_ref().is_some_and(|before| features::is_on(&before.configuration(), "delta.appendOnly")) {
        return Err(SparkError::new(
            crate::Exception::Unsupported,
            "DELTA_CANNOT_MODIFY_APPEND_ONLY",
            "42809",
            "This table is configured to only allow appends. If you would like to permit updates or deletes, use \
             'ALTER TABLE <table_name> SET TBLPROPERTIES (delta.appendOnly=false)'.",
        ));
    }
    Ok(())
}

impl Prepared<'_> {
    /// Writes the rows and commits them.
    pub(super) async fn run(mut self, rows: Vec<BatchStream>) -> Result<DeltaOutcome, SparkError> {
        let written = write_files(rows, Arc::clone(&self.target)).await?;
        for _ in 0..=DELTA_COMMIT_RETRIES_MAX {
            if let Some(outcome) = self.still_due().await? {
                return Ok(outcome);
            }
            let mut actions = self.plan.actions();
            if let Some(txn) = &self.write.txn {
                let now = chrono::Utc::now().timestamp_millis();
                actions.push(json!({"txn": {"appId": txn.app_id, "version": txn.version, "lastUpdated": now}}));
            }
            actions.extend(self.replaced_rows(&written).await?);
            for add in &written.adds {
                actions.push(commit::add(add)?);
            }
            if let Some(version) = commit::commit(&self.table, &self.operation(&written), &actions).await? {
                commit::tidy(self.table, version).await;
                let version = i64::try_from(version).unwrap_or(i64::MAX);
                return Ok(DeltaOutcome::Committed { version, rows: written.rows });
            }
            self.table.update_state().await.map_err(failed)?;
        }
        Err(too_many_writers())
    }

    /// Looks at what other writers have done meanwhile: an outcome if nothing is left to do, an error if the files do not fit
    /// the table any more.
    async fn still_due(&mut self) -> Result<Option<DeltaOutcome>, SparkError> {
        if self.table.version().is_none() {
            return Ok(None);
        }
        if let Some(txn) = &self.write.txn
            && has_number(&self.table, txn).await?
        {
            // The files stay behind, as those of any writer that came second; vacuum takes them.
            return Ok(Some(DeltaOutcome::Skipped));
        }
        let now = TableState::of(&self.table)?;
        if self.plan.before.as_ref() == Some(&now) {
            return Ok(None);
        }
        if self.plan.before.is_none()
            && let Some(outcome) = refuse_existing(self.write)?
        {
            return Ok(Some(outcome));
        }
        if !self.plan.holds_for(&now) && !self.plan.same_table(&now) {
            return Err(changed_meanwhile(&self.write.path));
        }
        self.plan.before = Some(now.clone());
        self.plan.after = now;
        Ok(None)
    }

    /// The actions by which old rows leave the table, or come into files that readers can read under the new schema.
    async fn replaced_rows(&self, written: &Written) -> Result<Vec<Value>, SparkError> {
        let Some(before) = &self.plan.before else { return Ok(Vec::new()) };
        if schema::changes_maps(&before.schema()?, &self.plan.schema) && !self.write.overwrite_schema {
            if self.write.mode == SaveMode::Overwrite
                && (self.write.replaced.is_some() || self.write.dynamic_partitions)
            {
                return Err(SparkError::unsupported("mergeSchema of a struct within a map with a partial overwrite"));
            }
            if self.write.mode != SaveMode::Overwrite {
                return self.rewritten().await;
            }
        }
        if self.write.mode != SaveMode::Overwrite {
            return Ok(Vec::new());
        }
        let mut actions = Vec::new();
        let files = match self.write.replaced.as_ref().map(|replaced| &replaced.condition) {
            Some(condition) => {
                let files = replace::files_with(self.session, &self.table, None, condition).await?;
                let rest = self.rest_of(&files, condition).await?;
                if !rest.adds.is_empty()
                    && features::is_on(&self.plan.after.configuration(), "delta.enableChangeDataFeed")
                {
                    return Err(SparkError::unsupported(
                        "replaceWhere on a part of a file of a table with delta.enableChangeDataFeed",
                    ));
                }
                for add in &rest.adds {
                    actions.push(commit::add(add)?);
                }
                files
            }
            None if self.write.dynamic_partitions && !self.plan.partition_by.is_empty() => {
                self.same_partitions(written)?
            }
            None => replace::all_files(&self.table)?,
        };
        let raw = replace::raw_paths(&self.table)?;
        for file in &files {
            actions.push(commit::remove(&file.remove_action(true), &raw)?);
        }
        Ok(actions)
    }

    /// Every row in new files, unchanged but for fields that it now has.
    async fn rewritten(&self) -> Result<Vec<Value>, SparkError> {
        let files = replace::all_files(&self.table)?;
        let rows = replace::some_rows(self.session, &self.table, None, &files, |rows| rows).await?;
        let rules = Rules::none(&self.target.schema);
        let written = write_files(rows, Arc::new(self.plan.target(&self.table, rules, self.write)?)).await?;
        let raw = replace::raw_paths(&self.table)?;
        let mut actions = Vec::new();
        for file in &files {
            actions.push(commit::remove(&file.remove_action(false), &raw)?);
        }
        for add in written.adds {
            actions.push(commit::add(&Add { data_change: false, ..add })?);
        }
        Ok(actions)
    }

    async fn rest_of(&self, files: &[LogicalFileView], condition: &Expr) -> Result<Written, SparkError> {
        if files.is_empty() {
            return Ok(Written::default());
        }
        let rest = replace::rest(self.session, &self.table, None, files, condition).await?;
        let rules = Rules::none(&self.target.schema);
        write_files(rest, Arc::new(self.plan.target(&self.table, rules, self.write)?)).await
    }

    /// The table's files in partitions that were written.
    fn same_partitions(&self, written: &Written) -> Result<Vec<LogicalFileView>, SparkError> {
        let zone = Zone::of_session(&self.session.conf().time_zone_name())?;
        let key =
            |path: &str, values: &_| partition_key(path, values, &self.plan.schema, &self.plan.partition_by, zone);
        let partitions: HashSet<_> = written.adds.iter().map(|add| key(&add.path, &add.partition_values)).collect();
        let files = replace::all_files(&self.table)?.into_iter();
        Ok(files.filter(|file| partitions.contains(&key(&file.path(), &file.partition_values_map()))).collect())
    }

    fn operation(&self, written: &Written) -> Operation {
        let write = self.write;
        // Spark writes its metrics as text.
        let metrics = vec![
            ("numFiles", written.adds.len().to_string()),
            ("numOutputRows", written.rows.to_string()),
            ("numOutputBytes", written.bytes().to_string()),
        ];
        let (name, parameters) = match &write.streaming {
            Some((query_id, epoch_id)) => (
                "STREAMING UPDATE",
                vec![
                    ("outputMode", "Append".to_owned()),
                    ("queryId", query_id.clone()),
                    ("epochId", epoch_id.to_string()),
                ],
            ),
            None => {
                let mode = match write.mode {
                    SaveMode::Append => "Append",
                    SaveMode::Overwrite => "Overwrite",
                    SaveMode::ErrorIfExists => "ErrorIfExists",
                    SaveMode::Ignore => "Ignore",
                };
                let mut parameters =
                    vec![("mode", mode.to_owned()), ("partitionBy", json!(write.partition_by).to_string())];
                parameters.extend(write.replaced.iter().map(|replaced| ("predicate", replaced.sql.clone())));
                (write.table.operation.unwrap_or("WRITE"), parameters)
            }
        };
        let is_blind_append = write.mode != SaveMode::Overwrite;
        let user_metadata = write.user_metadata.clone();
        Operation { name, parameters, metrics, is_blind_append, user_metadata }
    }
}

pub(super) fn changed_meanwhile(path: &str) -> SparkError {
    SparkError::new(
        crate::Exception::Spark,
        "DELTA_METADATA_CHANGED",
        "2D521",
        format!(
            "MetadataChangedException: The metadata of the Delta table {path} has been changed by a concurrent update. \
             Please try the operation again."
        ),
    )
}

pub(super) fn too_many_writers() -> SparkError {
    SparkError::new(
        crate::Exception::Spark,
        "DELTA_MAX_COMMIT_RETRIES_EXCEEDED",
        "40000",
        format!(
            "This commit has failed as it has been tried {} times but did not succeed. This can be caused by the Delta table \
             being committed continuously by many concurrent commits.",
            DELTA_COMMIT_RETRIES_MAX + 1
        ),
    )
}
