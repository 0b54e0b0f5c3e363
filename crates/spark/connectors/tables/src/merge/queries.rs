//! The joins of a MERGE: one finds the files with matched rows, one counts those rows, one computes the rows to write.

use std::collections::HashSet;

use andiron_connector_api::connector::{ConnectorSession, count_rows};
use andiron_plan::spec::{Aggregate, Expr, GroupKind, JoinCriteria, JoinKind, Relation, RelationNode};
use andiron_planner::Resolved;
use andiron_values::SparkError;
use arrow::array::AsArray;
use arrow::datatypes::{DataType, Int64Type};
use futures::TryStreamExt;

use super::analysis::{When, WhenClause};
use crate::assignments::{COPY, SKIP};
use crate::relations::{always, extended, joined, number, only_if, projected};
use crate::target::FILE_COLUMN;

/// Internal qualifiers of the two sides, independent of the user's aliases.
pub(super) const SOURCE: &str = "__andiron_source";
const TARGET: &str = "__andiron_target";
/// Columns that are null in rows that the outer join found only on the other side.
const IN_TARGET: &str = "__andiron_in_target";
const IN_SOURCE: &str = "__andiron_in_source";

fn is_present(mark: &str) -> Expr {
    Expr::function("isnotnull", vec![Expr::attribute([mark])])
}

fn qualified(mut rows: Resolved, qualifier: &str) -> Resolved {
    rows.columns.iter_mut().for_each(|column| column.qualifiers.push(qualifier.to_owned()));
    rows
}

/// The number of the first of these clauses whose condition is true, or null.
pub fn first_clause<'a>(clauses: impl Iterator<Item = (i32, &'a WhenClause)>) -> Expr {
    let branches = clauses.map(|(ordinal, clause)| (clause.condition.clone().unwrap_or_else(always), number(ordinal)));
    Expr::Case { operand: None, branches: branches.collect(), otherwise: None }
}

/// What the source matches in the table. Files are values of [`FILE_COLUMN`].
#[derive(Default)]
pub struct Matches {
    /// The files with a matched row.
    pub files: HashSet<String>,
    /// Those of them in which a matched row changes.
    pub changed: HashSet<String>,
    /// The number of matching pairs of rows.
    pub pairs: i64,
}

/// A MERGE into one version of a table. Each query gets a scan of some files of that version as `target`.
pub struct Queries<'a> {
    pub session: &'a dyn ConnectorSession,
    pub source: &'a Resolved,
    pub condition: Expr,
    /// The value of `current_timestamp()` in all queries.
    pub now_ms: i64,
}

impl Queries<'_> {
    fn source(&self) -> Resolved {
        qualified(self.source.clone(), SOURCE)
    }

    fn join(&self, sides: [Relation; 2], kind: JoinKind) -> Relation {
        joined(sides, kind, JoinCriteria::On(self.condition.clone()))
    }

    /// The pairs beyond one for each row of the table. `target` has the files with a matched row.
    pub async fn repeated_matches(&self, target: Resolved, pairs: i64) -> Result<u64, SparkError> {
        if pairs <= 1 {
            return Ok(0);
        }
        let rows = self.session.resolved_over(self.matched(target).await?, |rows| projected(rows, vec![number(1)]));
        let rows = count_rows(self.session, &rows.await?).await?;
        Ok(u64::try_from(pairs - rows).unwrap_or(0))
    }

    /// The rows that have a match, each once.
    pub async fn matched(&self, target: Resolved) -> Result<Resolved, SparkError> {
        let sides = [qualified(target, TARGET), self.source()];
        self.session.resolved_over_all(sides, |sides| self.join(sides, JoinKind::LeftSemi)).await?.at_time(self.now_ms)
    }

    /// These columns of each matching pair of rows.
    pub async fn pairs(&self, target: Resolved, columns: Vec<Expr>) -> Result<Resolved, SparkError> {
        let sides = [qualified(target, TARGET), self.source()];
        let pairs = |sides| projected(self.join(sides, JoinKind::Inner), columns);
        self.session.resolved_over_all(sides, pairs).await?.at_time(self.now_ms)
    }

    /// Finds the matches in rows that have [`FILE_COLUMN`]. A row changes if `changes` is not null for it.
    pub async fn matches(&self, target: Resolved, changes: Expr) -> Result<Matches, SparkError> {
        let sides = [qualified(target, TARGET), self.source()];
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

        let mut matches = Matches::default();
        for batch in &batches {
            let urls = arrow::compute::cast(batch.column(0), &DataType::Utf8View)?;
            let [all, changing] = [1, 2].map(|index| batch.column(index).as_primitive::<Int64Type>());
            for (row, url) in urls.as_string_view().iter().enumerate() {
                let url = url.unwrap_or_default();
                matches.pairs += all.value(row);
                if changing.value(row) > 0 {
                    matches.changed.insert(url.to_owned());
                }
                matches.files.insert(url.to_owned());
            }
        }
        Ok(matches)
    }

    /// The [query](crate::assignments) of INSERT clauses alone. There is no `target` if it is known that no source row
    /// has a match.
    pub async fn inserted(&self, clauses: &[WhenClause], target: Option<Resolved>) -> Result<Resolved, SparkError> {
        let mut rows = self.source();
        if let Some(target) = target {
            let sides = [rows, qualified(target, TARGET)];
            rows = self.session.resolved_over_all(sides, |sides| self.join(sides, JoinKind::LeftAnti)).await?;
        }
        self.with_clauses(rows, clauses, |_| always(), number(SKIP)).await
    }

    /// Like [`Self::inserted`], for all clauses and the rows of the files to rewrite.
    pub async fn merged(&self, clauses: &[WhenClause], target: Resolved) -> Result<Resolved, SparkError> {
        self.outer_join(clauses, target, true).await
    }

    /// Like [`Self::merged`], but it may leave out rows that do not change.
    pub async fn changed(&self, clauses: &[WhenClause], target: Resolved) -> Result<Resolved, SparkError> {
        self.outer_join(clauses, target, clauses.iter().any(|clause| clause.when == When::NotMatchedBySource)).await
    }

    async fn outer_join(
        &self,
        clauses: &[WhenClause],
        target: Resolved,
        keeps_target: bool,
    ) -> Result<Resolved, SparkError> {
        let inserts = clauses.iter().any(|clause| clause.when == When::NotMatched);
        let kind = match (keeps_target, inserts) {
            (true, true) => JoinKind::FullOuter,
            (true, false) => JoinKind::LeftOuter,
            (false, true) => JoinKind::RightOuter,
            (false, false) => JoinKind::Inner,
        };
        let sides = [qualified(target, TARGET), self.source()];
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
        let rows = self.session.resolved_over(rows, |rows| projected(rows, columns)).await?;
        self.session.without_collations(rows.at_time(self.now_ms)?)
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
