//! DELETE, UPDATE and MERGE: files with rows that change leave the table, and their rows are rewritten with the changes.

use std::sync::Arc;

use andiron_plan::spec::{Expr, Literal, Relation, RelationNode, SaveMode, StructType};
use deltalake::DeltaTable;
use deltalake::kernel::LogicalFileView;
use serde_json::{Value, json};

use super::assign::Assignment;
use super::choice::{ACTION, Choice};
use super::commit::{self, Operation, TableState};
use super::files::{Target, Written, write_files};
use super::plan::WritePlan;
use super::rules::Rules;
use super::write::{refuse_append_only, too_many_writers};
use super::{DeltaWrite, features, not_a_table, open, replace};
use crate::formats::TableWrite;
use crate::limits::DELTA_COMMIT_RETRIES_MAX;
use crate::resolved::BatchStream;
use crate::{Options, Session, SparkError};

/// A table that is changed, by its path and what expressions call it.
#[derive(Debug, Clone)]
pub struct TargetTable {
    /// Its folder.
    pub path: String,
    /// Its name or alias.
    pub alias: String,
}

/// A version of the table with what is needed to rewrite its rows.
pub(super) struct Version<'a> {
    pub(super) session: &'a Session,
    pub(super) table: DeltaTable,
    pub(super) alias: String,
    pub(super) plan: WritePlan,
    write: DeltaWrite,
}

/// What a change does to the files of a version.
#[derive(Default)]
pub(super) struct Rewritten {
    pub(super) removed: Vec<LogicalFileView>,
    pub(super) written: Written,
    /// Files of changes, where the table has a change feed.
    pub(super) changes: Written,
}

impl<'a> Version<'a> {
    async fn open(session: &'a Session, changed: &TargetTable) -> Result<Self, SparkError> {
        let options = Options::default();
        let table = open(&changed.path, &options).await?.ok_or_else(|| not_a_table(&changed.path))?;
        let state = TableState::of(&table)?;
        let (schema, partition_by) = (state.schema()?, state.partition_by());
        features::check_writable(&changed.path, &state.protocol, &schema)?;
        let plan = WritePlan { before: Some(state.clone()), after: state, schema, partition_by };
        refuse_append_only(&plan)?;
        let write = DeltaWrite {
            path: changed.path.clone(),
            mode: SaveMode::Overwrite,
            txn: None,
            partition_by: Vec::new(),
            merge_schema: false,
            overwrite_schema: false,
            dynamic_partitions: false,
            replaced: None,
            assignment: Assignment::Ansi,
            streaming: None,
            user_metadata: super::user_metadata(session, &options),
            table: TableWrite::default(),
            options,
        };
        Ok(Self { session, table, alias: changed.alias.clone(), plan, write })
    }

    /// Whether changes are recorded row by row.
    pub(super) fn has_feed(&self) -> bool {
        features::is_on(&self.plan.after.configuration(), "delta.enableChangeDataFeed")
    }

    /// Where rows go that are in the table already.
    pub(super) fn as_they_are(&self) -> Result<Arc<Target>, SparkError> {
        let rules = Rules::none(&self.plan.arrow_schema()?);
        Ok(Arc::new(self.plan.target(&self.table, rules, &self.write)?))
    }

    /// Where changed and new rows go; `given` are the columns that they bring.
    pub(super) async fn by_the_rules(&self, given: &[String]) -> Result<Arc<Target>, SparkError> {
        let arrow = self.plan.arrow_schema()?;
        let configuration = self.plan.after.configuration();
        let rules = Rules::new(self.session, &self.plan.schema, &arrow, &configuration, given, Vec::new()).await?;
        Ok(Arc::new(self.plan.target(&self.table, rules, &self.write)?))
    }

    /// The deleted rows for the change feed.
    async fn deletions(&self, files: &[LogicalFileView], condition: &Expr) -> Result<Written, SparkError> {
        let change = Expr::Literal(Literal::String("delete".to_owned())).alias(super::change_feed::CHANGE_TYPE);
        let make = |all: Relation| {
            let deleted = RelationNode::Filter { input: Box::new(all), condition: replace::holds(condition) };
            let all = Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() };
            let expressions = vec![all, change];
            Relation::new(RelationNode::Project { input: Box::new(Relation::new(deleted)), expressions })
        };
        let rows = replace::some_rows(self.session, &self.table, Some(&self.alias), files, make).await?;
        let target = super::change_feed::target(&*self.as_they_are()?)?;
        write_files(rows, Arc::new(target)).await
    }

    /// Commits a change; false if another writer was faster.
    async fn commit(
        &self,
        name: &'static str,
        parameters: Vec<(&'static str, String)>,
        changed: &Rewritten,
    ) -> Result<bool, SparkError> {
        let raw = replace::raw_paths(&self.table)?;
        let mut actions: Vec<Value> = Vec::new();
        for file in &changed.removed {
            actions.push(commit::remove(&file.remove_action(true), &raw)?);
        }
        for add in &changed.written.adds {
            actions.push(commit::add(add)?);
        }
        for change in &changed.changes.adds {
            actions.push(commit::change(change)?);
        }
        let metrics = vec![
            ("numRemovedFiles", changed.removed.len().to_string()),
            ("numAddedFiles", changed.written.adds.len().to_string()),
            ("numOutputRows", changed.written.rows.to_string()),
        ];
        let user_metadata = self.write.user_metadata.clone();
        let operation = Operation { name, parameters, metrics, is_blind_append: false, user_metadata };
        let Some(version) = commit::commit(&self.table, &operation, &actions).await? else { return Ok(false) };
        commit::tidy(self.table.clone(), version).await;
        Ok(true)
    }
}

fn predicate(condition: Option<&Expr>) -> Vec<(&'static str, String)> {
    vec![("predicate", json!(condition.map(crate::resolve::pretty).into_iter().collect::<Vec<_>>()).to_string())]
}

/// Deletes the rows for which a condition is true, or all.
pub async fn delete(session: &Session, changed: &TargetTable, condition: Option<&Expr>) -> Result<(), SparkError> {
    for _ in 0..=DELTA_COMMIT_RETRIES_MAX {
        let version = Version::open(session, changed).await?;
        let mut rewritten = Rewritten::default();
        match condition {
            None => rewritten.removed = replace::all_files(&version.table)?,
            Some(condition) => {
                let alias = Some(version.alias.as_str());
                rewritten.removed = replace::files_with(session, &version.table, alias, condition).await?;
                if !rewritten.removed.is_empty() {
                    let rest = replace::rest(session, &version.table, alias, &rewritten.removed, condition).await?;
                    rewritten.written = write_files(rest, version.as_they_are()?).await?;
                }
                if !rewritten.written.adds.is_empty() && version.has_feed() {
                    rewritten.changes = version.deletions(&rewritten.removed, condition).await?;
                }
            }
        }
        if rewritten.removed.is_empty() || version.commit("DELETE", predicate(condition), &rewritten).await? {
            return Ok(());
        }
    }
    Err(too_many_writers())
}

/// The column that an assignment names, in the spelling of the table.
pub(super) fn assigned_column(schema: &StructType, alias: &str, target: &Expr) -> Result<String, SparkError> {
    let Expr::Attribute { name, .. } = target else {
        return Err(SparkError::unsupported("an assignment to no column"));
    };
    let own: &[String] = match name.as_slice() {
        [first, rest @ ..] if !rest.is_empty() && super::schema::field(schema, first).is_none() => {
            if !first.eq_ignore_ascii_case(alias) && !["target", "t"].contains(&first.as_str()) {
                return Err(SparkError::unresolved_column(&name.join("."), &[]));
            }
            rest
        }
        all => all,
    };
    match own {
        [column] => super::schema::field(schema, column).map(|field| field.name.clone()).ok_or_else(|| {
            let known: Vec<_> = schema.fields.iter().map(|field| field.name.clone()).collect();
            SparkError::unresolved_column(column, &known)
        }),
        _ => Err(SparkError::unsupported(format!("an assignment to the field {}", name.join(".")))),
    }
}

/// Columns that changed rows bring: generated ones only if they are assigned, or else they are recomputed.
pub(super) fn given_columns(schema: &StructType, assigned: &[String]) -> Vec<String> {
    let is_given = |name: &String, generated: bool| !generated || assigned.contains(name);
    let columns = schema.fields.iter().map(|field| (&field.name, super::rules::generated(field).is_some()));
    columns.filter(|(name, generated)| is_given(name, *generated)).map(|(name, _)| name.clone()).collect()
}

/// Gives columns new values in the rows for which a condition is true, or in all.
pub async fn update(
    session: &Session,
    changed: &TargetTable,
    assignments: &[(Expr, Expr)],
    condition: Option<&Expr>,
) -> Result<(), SparkError> {
    let all = Expr::Literal(Literal::Boolean(true));
    let chosen = condition.unwrap_or(&all);
    for _ in 0..=DELTA_COMMIT_RETRIES_MAX {
        let version = Version::open(session, changed).await?;
        if version.has_feed() {
            return Err(SparkError::unsupported("UPDATE of a table with delta.enableChangeDataFeed"));
        }
        let schema = &version.plan.schema;
        let mut values = Vec::new();
        for (target, value) in assignments {
            values.push((assigned_column(schema, &version.alias, target)?, value.clone()));
        }
        let names: Vec<String> = values.iter().map(|(name, _)| name.clone()).collect();
        let target = version.by_the_rules(&given_columns(schema, &names)).await?;
        let alias = Some(version.alias.as_str());
        let files = replace::files_with(session, &version.table, alias, chosen).await?;
        if files.is_empty() {
            return Ok(());
        }
        let choice = Choice::new(&target.schema, vec![values], target.rules.casts());
        let action = Expr::Case {
            operand: None,
            branches: vec![(replace::holds(chosen), Expr::Literal(Literal::Integer(1)))],
            otherwise: Some(Box::new(Expr::Literal(Literal::Integer(0)))),
        };
        let make = |rows: Relation| choice.relation(rows, &version.alias, action.alias(ACTION));
        let rows = replace::some_rows(session, &version.table, alias, &files, make).await?;
        let rows: Vec<BatchStream> = rows.into_iter().map(|rows| choice.chosen(rows)).collect();
        let written = write_files(rows, target).await?;
        let rewritten = Rewritten { removed: files, written, changes: Written::default() };
        if version.commit("UPDATE", predicate(condition), &rewritten).await? {
            return Ok(());
        }
    }
    Err(too_many_writers())
}

pub(super) async fn open_version<'a>(session: &'a Session, changed: &TargetTable) -> Result<Version<'a>, SparkError> {
    Version::open(session, changed).await
}

pub(super) async fn commit_merge(
    version: &Version<'_>,
    condition: &Expr,
    rewritten: &Rewritten,
) -> Result<bool, SparkError> {
    version.commit("MERGE", predicate(Some(condition)), rewritten).await
}
