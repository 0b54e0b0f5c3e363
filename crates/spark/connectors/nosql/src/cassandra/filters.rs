//! Turns filters on the primary key into a WHERE clause. The engine applies all filters again, so the clause may select
//! more rows than they do.

use std::collections::BTreeSet;

use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use scylla::frame::response::result::{ColumnType, NativeType};

use super::encode::{Cells, encode};
use super::table::{Column, Role, Table, quoted};
use crate::limits::PARTITION_KEYS_MAX;
use crate::value::Value;

/// The conditions of a SELECT, which runs once for each list of values.
pub(super) struct Selection {
    pub(super) conditions: Vec<String>,
    pub(super) values: Vec<Cells>,
}

impl Selection {
    pub(super) fn all() -> Self {
        Self { conditions: Vec::new(), values: vec![Cells::default()] }
    }

    /// Returns none unless the filters name the values of the whole partition key.
    pub(super) fn of_keys(table: &Table, filters: &[Expr]) -> Option<Self> {
        let mut selection = Self::all();
        for column in table.columns_of(Role::PartitionKey) {
            selection.restrict(column, Operator::Eq, filters)?;
        }
        for column in table.columns_of(Role::Clustering) {
            if selection.restrict(column, Operator::Eq, filters).is_none() {
                // CQL takes one bound for each side, and no condition on a later column.
                for [strict, inclusive] in [[Operator::Gt, Operator::GtEq], [Operator::Lt, Operator::LtEq]] {
                    selection
                        .restrict(column, strict, filters)
                        .or_else(|| selection.restrict(column, inclusive, filters));
                }
                break;
            }
        }
        Some(selection)
    }

    /// Divides the tokens of the Murmur3 partitioner evenly.
    pub(super) fn of_token_ranges(table: &Table, ranges: usize) -> Self {
        let key: Vec<_> = table.columns_of(Role::PartitionKey).map(|column| quoted(&column.name)).collect();
        let start = |range: usize| i128::from(i64::MIN) + ((range as i128) << 64) / ranges as i128;
        let values = (0..ranges).map(|range| {
            let mut cells = Cells::default();
            for token in [start(range), start(range + 1) - 1] {
                cells.push_bytes(&(token as i64).to_be_bytes());
            }
            cells
        });
        let conditions = [">=", "<="].map(|operator| format!("token({}) {operator} ?", key.join(", ")));
        Self { conditions: conditions.into(), values: values.collect() }
    }

    /// Adds the first filter that compares the column by this operator.
    fn restrict(&mut self, column: &Column, operator: Operator, filters: &[Expr]) -> Option<()> {
        let operands = filters.iter().find_map(|filter| operands(filter, column, operator))?;
        (self.values.len() * operands.len() <= PARTITION_KEYS_MAX).then_some(())?;

        self.conditions.push(format!("{} {operator} ?", quoted(&column.name)));
        for cells in std::mem::take(&mut self.values) {
            for operand in &operands {
                let mut cells = cells.clone();
                cells.push_bytes(operand);
                self.values.push(cells);
            }
        }
        Some(())
    }
}

/// The encoded constants that a filter compares the column with: several for IN, and for the OR that a short IN becomes.
fn operands(filter: &Expr, column: &Column, operator: Operator) -> Option<BTreeSet<Vec<u8>>> {
    let is_column = |expr: &Expr| expr.try_as_col().is_some_and(|own| own.name == column.name);
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if *op == operator && is_column(left) => {
            Some([constant(right, column, operator)?].into())
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) if operator == Operator::Eq => {
            Some(&operands(left, column, operator)? | &operands(right, column, operator)?)
        }
        Expr::InList(list) if operator == Operator::Eq && !list.negated && is_column(&list.expr) => {
            list.list.iter().map(|item| constant(item, column, operator)).collect()
        }
        _ => None,
    }
}

/// Returns none if Cassandra would refuse the constant, or compare it otherwise than Spark.
fn constant(expr: &Expr, column: &Column, operator: Operator) -> Option<Vec<u8>> {
    use NativeType::{BigInt, Date, Int, SmallInt, Text, Timestamp, Timeuuid, TinyInt, Uuid};

    let (array, mut bytes) = (expr.as_literal()?.to_array().ok()?, Vec::new());
    let (value, ColumnType::Native(cql_type)) = (Value::at(array.as_ref(), 0), &column.cql_type) else { return None };
    encode(value, &column.cql_type, &mut bytes)?;
    let is_exact = match cql_type {
        TinyInt | SmallInt | Int | BigInt | Date => true,
        Text => (1..=usize::from(u16::MAX)).contains(&bytes.len()),
        Timestamp => matches!(value, Value::Timestamp(us) if us % 1000 == 0),
        Uuid => operator == Operator::Eq,
        Timeuuid => operator == Operator::Eq && uuid::Uuid::from_slice(&bytes).ok()?.get_version_num() == 1,
        _ => false,
    };
    is_exact.then_some(bytes)
}
