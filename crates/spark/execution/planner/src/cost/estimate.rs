//! Estimates the rows of an operator from those of its inputs. Values are assumed to be uniform and independent, and
//! join keys to be foreign keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_values::limits::BROADCAST_BYTES_MAX;
use datafusion::common::DFSchemaRef;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Aggregate, Expr, FetchType, Join, JoinType, LogicalPlan};

/// The assumed size of a string or a nested value.
const VARIABLE_VALUE_BYTES: usize = 24;

/// The assumed length of an exploded array.
const ARRAY_LENGTH: f64 = 4.0;

/// An anti join is assumed to pass at least this share of its rows.
const UNMATCHED_SHARE_MIN: f64 = 0.2;

#[derive(Debug, Clone)]
pub(super) struct Estimate {
    pub(super) schema: DFSchemaRef,
    /// At least 1.
    pub(super) rows: f64,
    /// The rows if no filter, join or grouping removes any. It does not depend on a guessed selectivity.
    unfiltered_rows: f64,
    /// One for each column of the schema.
    pub(super) columns: Vec<Values>,
}

/// The estimate of a column.
#[derive(Debug, Clone, Copy)]
pub(super) struct Values {
    pub(super) distinct: f64,
    pub(super) bounds: Option<(f64, f64)>,
    /// False if the numbers of distinct values are only upper bounds.
    pub(super) is_counted: bool,
    /// The distinct values before any filter.
    pub(super) domain: f64,
    /// The distance between the bounds before any filter.
    span: Option<f64>,
    /// The rows of the table or aggregation from which the column comes. It also serves to tell tables apart.
    source_rows: u64,
}

impl Values {
    pub(super) fn counted(distinct: f64, bounds: Option<(f64, f64)>, rows: f64) -> Self {
        let (distinct, span) = (distinct.min(rows).max(1.0), bounds.map(|(min, max)| max - min + 1.0));
        Self { distinct, bounds, is_counted: true, domain: distinct, span, source_rows: rows as u64 }
    }

    fn unknown(rows: f64) -> Self {
        Self { is_counted: false, ..Self::counted(rows, None, rows) }
    }

    /// The domain of a key, which has no more values within a range than the key that it is joined with.
    fn domain_beside(self, other: Self) -> f64 {
        let ranges = self.span.zip(other.span).map_or(1.0, |(own, other)| (own / other).max(1.0));
        self.domain.min(other.domain * ranges)
    }

    /// The number of values over which two join keys are spread.
    fn shared_domain(self, other: Self) -> f64 {
        let (left, right) = (self.domain_beside(other), other.domain_beside(self));
        left.min(right).max(left.min(self.distinct)).max(right.min(other.distinct))
    }
}

/// The combinations of columns, each given by its number of values and the rows of its source. The columns of one
/// source have no more combinations than it has rows.
fn combinations(columns: impl Iterator<Item = (f64, u64)>) -> f64 {
    let mut by_source = BTreeMap::new();
    for (values, rows) in columns {
        let count: &mut f64 = by_source.entry(rows).or_insert(1.0);
        *count = (*count * values).min(rows as f64).max(values).max(*count);
    }
    by_source.values().product()
}

/// The share of all pairs of rows in which these keys are equal.
pub(super) fn key_selectivity(keys: &[[Values; 2]]) -> f64 {
    let domain = |[left, right]: &[Values; 2]| (left.shared_domain(*right), left.source_rows.min(right.source_rows));
    1.0 / combinations(keys.iter().map(domain))
}

/// The pairs of rows whose keys are equal.
pub(super) fn matching_pairs(join: &Join, left: &Estimate, right: &Estimate) -> f64 {
    let keys: Vec<_> = join.on.iter().map(|(a, b)| [left.values(a), right.values(b)]).collect();
    left.rows * right.rows * key_selectivity(&keys)
}

impl Estimate {
    /// So many rows with unknown values.
    pub(super) fn of_rows(schema: &DFSchemaRef, rows: f64) -> Self {
        let rows = rows.max(1.0);
        let columns = vec![Values::unknown(rows); schema.fields().len()];
        Self { schema: Arc::clone(schema), rows, unfiltered_rows: rows, columns }
    }

    pub(super) fn of(node: &LogicalPlan, inputs: &[Self]) -> Self {
        let schema = node.schema();
        match (node, inputs) {
            (LogicalPlan::Values(values), _) => Self::of_rows(schema, values.values.len() as f64),
            (LogicalPlan::Filter(filter), [input]) => input.clone().filtered([&filter.predicate]),
            (LogicalPlan::Projection(projection), [input]) => {
                input.with_columns(schema, projection.expr.iter().map(|expr| input.values(expr)))
            }
            (LogicalPlan::Aggregate(aggregate), [input]) => input.grouped(aggregate),
            (LogicalPlan::Join(join), [left, right]) => Self::joined(join, left, right),
            (LogicalPlan::Limit(limit), [input]) if let Ok(FetchType::Literal(rows)) = limit.get_fetch_type() => {
                input.limited(rows)
            }
            (LogicalPlan::Sort(sort), [input]) => input.limited(sort.fetch),
            (LogicalPlan::Unnest(_), [input]) => Self {
                unfiltered_rows: input.unfiltered_rows * ARRAY_LENGTH,
                ..Self::of_rows(schema, input.rows * ARRAY_LENGTH)
            },
            _ => match inputs.iter().max_by(|a, b| a.rows.total_cmp(&b.rows)) {
                Some(largest) => Self {
                    rows: inputs.iter().map(|input| input.rows).sum(),
                    unfiltered_rows: inputs.iter().map(|input| input.unfiltered_rows).sum(),
                    ..largest.with_columns(schema, largest.columns.iter().copied())
                },
                None => Self::of_rows(schema, 1.0),
            },
        }
    }

    pub(super) fn row_bytes(&self) -> f64 {
        let widths = self.schema.fields().iter().map(|field| field.data_type().primitive_width());
        widths.map(|width| width.unwrap_or(VARIABLE_VALUE_BYTES)).sum::<usize>().max(1) as f64
    }

    pub(super) fn unfiltered_bytes(&self) -> f64 {
        self.unfiltered_rows * self.row_bytes()
    }

    /// Whether Spark would broadcast these rows. It does not estimate filters.
    pub(super) fn is_small(&self) -> bool {
        self.unfiltered_bytes() <= BROADCAST_BYTES_MAX as f64
    }

    /// The index of the column whose values an expression has, in any type.
    pub(super) fn index_of(&self, expr: &Expr) -> Option<usize> {
        match expr {
            Expr::Column(column) => self.schema.maybe_index_of_column(column),
            Expr::Alias(alias) => self.index_of(&alias.expr),
            Expr::Cast(cast) => self.index_of(&cast.expr),
            Expr::ScalarFunction(call) if matches!(call.name(), "cast" | "normalize" | "nullable" | "not_null") => {
                self.index_of(call.args.first()?)
            }
            _ => None,
        }
    }

    pub(super) fn values(&self, expr: &Expr) -> Values {
        if let Some(index) = self.index_of(expr) {
            return self.columns[index];
        }
        match Vec::from_iter(expr.column_refs())[..] {
            [] => Values { is_counted: false, ..Values::counted(1.0, None, self.rows) },
            [column] if let Some(index) = self.schema.maybe_index_of_column(column) => {
                Values { bounds: None, is_counted: false, ..self.columns[index] }
            }
            _ => Values::unknown(self.rows),
        }
    }

    pub(super) fn with_rows(mut self, rows: f64) -> Self {
        self.rows = rows.max(1.0);
        self.columns.iter_mut().for_each(|values| values.distinct = values.distinct.min(self.rows));
        self
    }

    /// The same rows with another schema, of whose first columns the values are known.
    fn with_columns(&self, schema: &DFSchemaRef, first: impl Iterator<Item = Values>) -> Self {
        let columns = first.chain(std::iter::repeat(Values::unknown(self.rows))).take(schema.fields().len());
        Self { schema: Arc::clone(schema), columns: columns.collect(), ..*self }
    }

    fn limited(&self, limit: Option<usize>) -> Self {
        let limit = limit.map_or(f64::MAX, |rows| rows as f64);
        Self { unfiltered_rows: self.unfiltered_rows.min(limit), ..self.clone() }.with_rows(self.rows.min(limit))
    }

    fn grouped(&self, aggregate: &Aggregate) -> Self {
        let keys = grouping_set_to_exprlist(&aggregate.group_expr).unwrap_or_default();
        let keys: Vec<Values> = keys.into_iter().map(|key| self.values(key)).collect();
        if keys.is_empty() {
            return Self::of_rows(&aggregate.schema, 1.0);
        }

        let rows = combinations(keys.iter().map(|key| (key.distinct, key.source_rows))).min(self.rows);
        let keys = keys.into_iter().map(|key| Values { source_rows: rows as u64, ..key });
        self.with_columns(&aggregate.schema, keys).with_rows(rows)
    }

    fn joined(join: &Join, left: &Self, right: &Self) -> Self {
        let pairs = matching_pairs(join, left, right);
        let matched = |side: &Self| pairs.min(side.rows);
        let unmatched = |side: &Self| (side.rows - pairs).max(side.rows * UNMATCHED_SHARE_MIN);
        let one = |side: &Self, rows| side.with_columns(&join.schema, side.columns.iter().copied()).with_rows(rows);

        let both = |rows_min: f64| {
            let columns = left.columns.iter().chain(&right.columns).copied();
            let inner = left.with_columns(&join.schema, columns).with_rows(pairs.max(rows_min));
            let rows = inner.clone().filtered(&join.filter).rows.max(rows_min);
            let unfiltered_rows = (left.unfiltered_rows + right.unfiltered_rows).max(pairs);
            Self { unfiltered_rows, ..inner }.with_rows(rows)
        };
        match join.join_type {
            JoinType::Inner => both(1.0),
            JoinType::Left => both(left.rows),
            JoinType::Right => both(right.rows),
            JoinType::Full => both(left.rows.max(right.rows)),
            JoinType::LeftSemi => one(left, matched(left)),
            JoinType::RightSemi => one(right, matched(right)),
            JoinType::LeftAnti => one(left, unmatched(left)),
            JoinType::RightAnti => one(right, unmatched(right)),
            JoinType::LeftMark => one(left, left.rows),
            JoinType::RightMark => one(right, right.rows),
        }
    }
}
