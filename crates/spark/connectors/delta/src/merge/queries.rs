//! The joins of a MERGE: one finds the files with matched rows, one counts those rows, one computes the rows to write.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_connectors::connector::{ConnectorSession, TargetTable, count_rows};
use andiron_connectors::folders::unescaped;
use andiron_plan::spec::{Aggregate, Expr, GroupKind, Join, JoinCriteria, JoinKind, Literal, Relation, RelationNode};
use andiron_planner::Resolved;
use andiron_values::{Exception, SparkError};
use arrow::array::AsArray;
use arrow::datatypes::{DataType, Int64Type};
use futures::TryStreamExt;

use super::super::clause::{Action, COPY, SKIP, extended, number, only_if, projected};
use super::super::replace;
use super::super::scan::{FILE_COLUMN, Scan};
use super::analysis::{When, WhenClause};
use crate::data_file::DataFile;
use crate::log::Table;

/// Internal qualifiers of the two sides, independent of the user's aliases.
pub(super) const SOURCE: &str = "__andiron_source";
const TARGET: &str = "__andiron_target";
/// Columns that are null in rows that the outer join found only on the other side.
const IN_TARGET: &str = "__andiron_in_target";
const IN_SOURCE: &str = "__andiron_in_source";

pub(super) fn joined([left, right]: [Relation; 2], kind: JoinKind, criteria: JoinCriteria) -> Relation {
    let (left, right) = (Box::new(left), Box::new(right));
    Relation::new(RelationNode::Join(Join { left, right, kind, criteria, is_lateral: false }))
}

fn always() -> Expr {
    Expr::Literal(Literal::Boolean(true))
}

fn is_present(mark: &str) -> Expr {
    Expr::function("isnotnull", vec![Expr::attribute([mark])])
}

fn qualified(mut rows: Resolved, qualifier: &str) -> Resolved {
    rows.columns.iter_mut().for_each(|column| column.qualifiers.push(qualifier.to_owned()));
    rows
}

/// The number of the first of these clauses whose condition is true, or null.
fn first_clause<'a>(clauses: impl Iterator<Item = (i32, &'a WhenClause)>) -> Expr {
    let branches = clauses.map(|(ordinal, clause)| (clause.condition.clone().unwrap_or_else(always), number(ordinal)));
    Expr::Case { operand: None, branches: branches.collect(), otherwise: None }
}

/// The files that a MERGE rewrites.
#[derive(Default)]
pub(super) struct Touched {
    pub(super) files: Vec<Arc<DataFile>>,
    /// Pairs of matching rows beyond one for each row of the table.
    pub(super) repeated_matches: u64,
}

/// A MERGE into one version of a table.
pub(super) struct Queries<'a> {
    pub(super) session: &'a dyn ConnectorSession,
    pub(super) table: &'a Table,
    pub(super) target: &'a TargetTable,
    pub(super) source: &'a Resolved,
    pub(super) condition: Expr,
    /// The value of `current_timestamp()` in all queries.
    pub(super) now_ms: i64,
}

impl Queries<'_> {
    async fn target(&self, files: Option<&[Arc<DataFile>]>, with_file: bool) -> Result<Resolved, SparkError> {
        let only = files.map(<[_]>::to_vec);
        let rows = replace::rows(self.session, self.table, Some(self.target), Scan { only, with_file }).await?;
        Ok(qualified(rows, TARGET))
    }

    fn source(&self) -> Resolved {
        qualified(self.source.clone(), SOURCE)
    }

    fn join(&self, sides: [Relation; 2], kind: JoinKind) -> Relation {
        joined(sides, kind, JoinCriteria::On(self.condition.clone()))
    }

    /// The files whose rows may change. As in Delta, several source rows may match one row of the table only if the
    /// MERGE just inserts, or deletes all matched rows; the conditions of the clauses do not matter for that.
    pub(super) async fn touched(&self, clauses: &[WhenClause]) -> Result<Touched, SparkError> {
        let has = |when: When| clauses.iter().any(|clause| clause.when == when);
        if !has(When::Matched) && !has(When::NotMatchedBySource) {
            return Ok(Touched::default());
        }

        // Without INSERT a file whose matched rows meet no condition can stay.
        let is_matched_only = !has(When::NotMatched) && !has(When::NotMatchedBySource);
        let changes = if is_matched_only { first_clause((1..).zip(clauses)) } else { number(1) };
        let (matched, changed, pairs) = self.matches(changes).await?;

        let mut repeated_matches = 0;
        if pairs > 1 {
            let rows =
                self.session.resolved_over(self.matched(&matched).await?, |rows| projected(rows, vec![number(1)]));
            let rows = count_rows(self.session, &rows.await?).await?;
            repeated_matches = u64::try_from(pairs - rows).unwrap_or(0);
        }
        let deletes_all = clauses.first().is_some_and(|first| {
            first.when == When::Matched && first.action == Action::Delete && first.condition.is_none()
        });
        if repeated_matches > 0 && !deletes_all {
            return Err(multiple_matches());
        }

        let files = if has(When::NotMatchedBySource) { self.table.files()?.to_vec() } else { changed };
        Ok(Touched { files, repeated_matches })
    }

    /// The rows of these files that have a match, each once.
    pub(super) async fn matched(&self, files: &[Arc<DataFile>]) -> Result<Resolved, SparkError> {
        let sides = [self.target(Some(files), false).await?, self.source()];
        self.session.resolved_over_all(sides, |sides| self.join(sides, JoinKind::LeftSemi)).await?.at_time(self.now_ms)
    }

    /// The files with a matched row, those in which `changes` is not null for one, and the number of matching pairs.
    async fn matches(&self, changes: Expr) -> Result<(Vec<Arc<DataFile>>, Vec<Arc<DataFile>>, i64), SparkError> {
        let sides = [self.target(None, true).await?, self.source()];
        let by_file = self.session.resolved_over_all(sides, |sides| {
            Relation::new(RelationNode::Aggregate(Box::new(Aggregate {
                input: Box::new(self.join(sides, JoinKind::Inner)),
                kind: GroupKind::GroupBy,
                grouping: vec![Expr::attribute([FILE_COLUMN])],
                aggregates: [number(1), changes].map(|counted| Expr::function("count", vec![counted])).into(),
                is_select_list: false,
                having: None,
            })))
        });
        let batches: Vec<_> = self.session.run(&by_file.await?.at_time(self.now_ms)?).await?.try_collect().await?;

        let (mut matched, mut changed, mut pairs) = (HashSet::new(), HashSet::new(), 0);
        for batch in &batches {
            let urls = arrow::compute::cast(batch.column(0), &DataType::Utf8View)?;
            let [all, changing] = [1, 2].map(|index| batch.column(index).as_primitive::<Int64Type>());
            for (row, url) in urls.as_string_view().iter().enumerate() {
                let url = unescaped(url.unwrap_or_default());
                pairs += all.value(row);
                if changing.value(row) > 0 {
                    changed.insert(url.clone());
                }
                matched.insert(url);
            }
        }
        Ok((replace::files_at(self.table, &matched)?, replace::files_at(self.table, &changed)?, pairs))
    }

    /// The input of [`super::super::clause::Clauses::apply`] for INSERT clauses alone. `may_match` is false if it is
    /// known that no source row has a match.
    pub(super) async fn inserted(&self, clauses: &[WhenClause], may_match: bool) -> Result<Resolved, SparkError> {
        let mut rows = self.source();
        if may_match {
            let sides = [rows, self.target(None, false).await?];
            rows = self.session.resolved_over_all(sides, |sides| self.join(sides, JoinKind::LeftAnti)).await?;
        }
        self.with_clauses(rows, clauses, |_| always(), number(SKIP)).await
    }

    /// Like [`Self::inserted`], for all clauses and the rows of the given files.
    pub(super) async fn merged(&self, clauses: &[WhenClause], files: &[Arc<DataFile>]) -> Result<Resolved, SparkError> {
        let inserts = clauses.iter().any(|clause| clause.when == When::NotMatched);
        let kind = if inserts { JoinKind::FullOuter } else { JoinKind::LeftOuter };
        let sides = [self.target(Some(files), false).await?, self.source()];
        let rows = self.session.resolved_over_all(sides, |[target, source]| {
            self.join(
                [extended(target, [always().alias(IN_TARGET)]), extended(source, [always().alias(IN_SOURCE)])],
                kind,
            )
        });

        let is_for = |when: When| match when {
            When::Matched => Expr::function("and", vec![is_present(IN_TARGET), is_present(IN_SOURCE)]),
            When::NotMatched => Expr::function("not", vec![is_present(IN_TARGET)]),
            When::NotMatchedBySource => Expr::function("not", vec![is_present(IN_SOURCE)]),
        };
        let otherwise = Expr::function("if", vec![is_present(IN_TARGET), number(COPY), number(SKIP)]);
        self.with_clauses(rows.await?, clauses, is_for, otherwise).await
    }

    /// Selects the number of each row's clause, the values of all clauses, and the table's columns. A condition is
    /// evaluated only for rows that no earlier clause matched, and a value only for the rows of its clause.
    async fn with_clauses(
        &self,
        mut rows: Resolved,
        clauses: &[WhenClause],
        is_for: impl Fn(When) -> Expr,
        otherwise: Expr,
    ) -> Result<Resolved, SparkError> {
        let old = rows.columns.iter().filter(|column| column.qualifiers.iter().any(|qualifier| qualifier == TARGET));
        let old: Vec<Expr> = old.map(|column| Expr::attribute([TARGET, &column.name])).collect();

        let (mut numbers, mut values) = (Vec::new(), Vec::new());
        for when in When::ALL {
            let of_kind = || (1..).zip(clauses).filter(|(_, clause)| clause.when == when);
            if of_kind().next().is_none() {
                continue;
            }
            let chosen = format!("__andiron_clause_{}", numbers.len());
            rows = self.extend(rows, when, vec![only_if(is_for(when), first_clause(of_kind())).alias(&chosen)]).await?;

            let mut columns = Vec::new();
            for (ordinal, clause) in of_kind() {
                let is_chosen = Expr::function("==", vec![Expr::attribute([&chosen]), number(ordinal)]);
                for item in &clause.items {
                    let name = format!("__andiron_value_{}", values.len());
                    columns.push(only_if(is_chosen.clone(), item.value.clone()).alias(&name));
                    values.push(Expr::attribute([name]));
                }
            }
            rows = self.extend(rows, when, columns).await?;
            numbers.push(Expr::attribute([chosen]));
        }

        numbers.push(otherwise);
        let columns = [Expr::function("coalesce", numbers)].into_iter().chain(values).chain(old).collect();
        self.session.resolved_over(rows, |rows| projected(rows, columns)).await?.at_time(self.now_ms)
    }

    /// Appends columns whose expressions cannot see the side that this kind of clause lacks.
    async fn extend(&self, mut rows: Resolved, when: When, columns: Vec<Expr>) -> Result<Resolved, SparkError> {
        let hidden = match when {
            When::Matched => None,
            When::NotMatched => Some(TARGET),
            When::NotMatchedBySource => Some(SOURCE),
        };
        let before = rows.columns.clone();
        for (index, column) in rows.columns.iter_mut().enumerate() {
            if column.qualifiers.iter().any(|qualifier| Some(qualifier.as_str()) == hidden) {
                (column.name, column.qualifiers) = (format!("__andiron_hidden_{index}"), Vec::new());
            }
        }

        let mut rows = self.session.resolved_over(rows, |rows| extended(rows, columns)).await?;
        for (column, before) in rows.columns.iter_mut().zip(before) {
            (column.name, column.qualifiers) = (before.name, before.qualifiers);
        }
        Ok(rows)
    }
}

fn multiple_matches() -> SparkError {
    SparkError::new(
        Exception::Unsupported,
        "DELTA_MULTIPLE_SOURCE_ROW_MATCHING_TARGET_ROW_IN_MERGE",
        "21506",
        "Cannot perform Merge as multiple source rows matched and attempted to modify the same target row in the Delta \
         table in possibly conflicting ways. Remove the duplicates from the source first.",
    )
}
