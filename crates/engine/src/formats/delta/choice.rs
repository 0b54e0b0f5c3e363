//! Rows that take their columns from one of several places: as they were, or from the assignments of a clause. The values come
//! side by side and are put together here, so that fields of structs are found by name and each value is cast as it is stored.

use std::sync::Arc;

use andiron_plan::spec::{Expr, Literal, Relation, RelationNode};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Int32Type, SchemaRef};
use futures::StreamExt;

use super::assign::fitted;
use super::schema::same_name;
use crate::SparkError;
use crate::functions::cast::CastRules;
use crate::resolved::BatchStream;

/// The column that says where a row's values come from: 0 as they were, N the Nth clause, less than 0 nowhere: the row goes.
pub(super) const ACTION: &str = "__andiron_action";

/// The clauses of a statement with their assignments.
#[derive(Clone)]
pub(super) struct Choice {
    schema: SchemaRef,
    clauses: Vec<Vec<(String, Expr)>>,
    rules: CastRules,
}

fn value_name(clause: usize, column: usize) -> String {
    format!("__andiron_{clause}_{column}")
}

impl Choice {
    pub(super) fn new(schema: &SchemaRef, clauses: Vec<Vec<(String, Expr)>>, rules: CastRules) -> Self {
        Self { schema: Arc::clone(schema), clauses, rules }
    }

    /// The table's columns, the action, and behind them the values of each clause, which are only computed for its rows.
    pub(super) fn relation(&self, rows: Relation, target: &str, action: Expr) -> Relation {
        let own = self.schema.fields().iter().map(|field| Expr::attribute([target, field.name()]));
        let all = Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() };
        let with_action =
            Relation::new(RelationNode::Project { input: Box::new(rows), expressions: vec![all, action] });
        let mut expressions: Vec<Expr> = own.chain([Expr::attribute([ACTION])]).collect();
        for (i, clause) in self.clauses.iter().enumerate() {
            let number = Expr::Literal(Literal::Integer(i32::try_from(i + 1).unwrap_or(i32::MAX)));
            let is_own = Expr::function("==", vec![Expr::attribute([ACTION]), number]);
            expressions.extend(clause.iter().enumerate().map(|(j, (_, value))| {
                let branches = vec![(is_own.clone(), value.clone())];
                Expr::Case { operand: None, branches, otherwise: None }.alias(value_name(i, j))
            }));
        }
        Relation::new(RelationNode::Project { input: Box::new(with_action), expressions })
    }

    /// The rows of the relation with the values that are theirs.
    pub(super) fn chosen(&self, rows: BatchStream) -> BatchStream {
        let choice = self.clone();
        rows.map(move |batch| choice.batch(&batch?)).boxed()
    }

    fn batch(&self, batch: &RecordBatch) -> Result<RecordBatch, SparkError> {
        let columns = self.schema.fields().len();
        let action = arrow::compute::cast(batch.column(columns), &DataType::Int32)?;
        let action = action.as_primitive::<Int32Type>();
        let rows: Vec<usize> =
            (0..batch.num_rows()).filter(|&row| action.is_valid(row) && action.value(row) >= 0).collect();
        let fit = |column: &ArrayRef, i: usize| fitted(column, self.schema.field(i).data_type(), self.rules);
        let mut out = Vec::with_capacity(columns);
        for (i, field) in self.schema.fields().iter().enumerate() {
            let mut sources = vec![fit(batch.column(i), i)?];
            // Which source has the value of each clause; those that say nothing of the column leave it as it was.
            let mut source_of = vec![0];
            let mut at = columns + 1;
            for clause in &self.clauses {
                let place = clause.iter().position(|(name, _)| same_name(name, field.name()));
                source_of.push(match place {
                    Some(place) => {
                        sources.push(fit(batch.column(at + place), i)?);
                        sources.len() - 1
                    }
                    None => 0,
                });
                at += clause.len();
            }
            let sources: Vec<&dyn Array> = sources.iter().map(|source| source.as_ref()).collect();
            let from = |&row: &usize| {
                let clause = usize::try_from(action.value(row)).unwrap_or(0);
                (source_of.get(clause).copied().unwrap_or(0), row)
            };
            let picked: Vec<(usize, usize)> = rows.iter().map(from).collect();
            out.push(arrow::compute::interleave(&sources, &picked)?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), out, &options)?)
    }
}
