//! The conditions that a scan evaluates. They are pure, so they run in the order that has removed rows at least cost.

use std::sync::Arc;

use andiron_codecs::parquet_keys::passing_rows;
use arrow::array::{Array as _, ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::buffer::{BooleanBuffer, Buffer};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion_common::Result;
use datafusion_common::cast::as_boolean_array;
use datafusion_physical_expr::expressions::DynamicFilterPhysicalExpr;
use datafusion_physical_expr::utils::{collect_columns, reassign_expr_columns};
use datafusion_physical_expr::{conjunction, split_conjunction};

use super::chunk::Values;
use super::pages::widened;
use super::{Expression, may_change};

/// A dictionary is tested when a row group has had a row to test for this many of its values.
const VALUES_PER_TESTED_ROW: usize = 4;

/// The time to test a value of a fixed size and any other, where testing a key takes 1.
const FIXED_COST: f64 = 2.0;
const VARIABLE_COST: f64 = 10.0;

/// Expressions over some columns of a file.
pub(super) struct Computation {
    /// Ascending indices in the file's schema.
    pub(super) columns: Vec<usize>,
    schema: SchemaRef,
    exprs: Vec<Expression>,
}

fn columns_of(exprs: &[Expression]) -> Vec<usize> {
    let mut columns = Vec::from_iter(exprs.iter().flat_map(collect_columns).map(|column| column.index()));
    columns.sort_unstable();
    columns.dedup();
    columns
}

impl Computation {
    pub(super) fn new(exprs: Vec<Expression>, file: &Schema) -> Result<Self> {
        let columns = columns_of(&exprs);
        let schema = Arc::new(file.project(&columns)?);
        let exprs = exprs.into_iter().map(|expr| reassign_expr_columns(expr, &schema)).collect::<Result<_>>()?;
        Ok(Self { columns, schema, exprs })
    }

    pub(super) fn evaluate(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<Vec<ArrayRef>> {
        let batch = batch_of(&self.schema, columns, rows)?;
        self.exprs.iter().map(|expr| expr.evaluate(&batch)?.into_array(rows)).collect()
    }
}

pub(super) fn batch_of(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

/// All conjuncts over the same columns.
pub(super) struct Condition {
    pub(super) test: Computation,
    tested: usize,
    passed: usize,
    by_key: ByKey,
}

/// The results for the dictionary of the current row group.
enum ByKey {
    Unknown {
        tested: usize,
    },
    Known(Buffer),
    /// A value cannot be converted to the table's type. It may be in no row that is read.
    Failed,
}

/// A dynamic filter is left out while it may change: the operator that owns it tests the rows itself.
pub(super) fn conditions(filter: &Expression, file: &Schema) -> Result<Vec<Condition>> {
    let mut groups: Vec<(Vec<usize>, Vec<Expression>)> = Vec::new();
    for conjunct in split_conjunction(filter) {
        let conjunct = match conjunct.downcast_ref::<DynamicFilterPhysicalExpr>() {
            Some(_) if may_change(conjunct) => continue,
            Some(dynamic) => dynamic.current()?,
            None => Arc::clone(conjunct),
        };
        let columns = columns_of(std::slice::from_ref(&conjunct));
        match groups.iter_mut().find(|(others, _)| *others == columns) {
            Some((_, conjuncts)) => conjuncts.push(conjunct),
            None => groups.push((columns, vec![conjunct])),
        }
    }
    let condition = |(_, conjuncts)| {
        let test = Computation::new(vec![conjunction(conjuncts)], file)?;
        Ok(Condition { test, tested: 0, passed: 0, by_key: ByKey::Unknown { tested: 0 } })
    };
    groups.into_iter().map(condition).collect()
}

impl Condition {
    pub(super) fn start_row_group(&mut self) {
        self.by_key = ByKey::Unknown { tested: 0 };
    }

    /// The cost of each row that it removes.
    pub(super) fn rank(&self) -> f64 {
        let costs = self.test.schema.fields().iter().map(|field| match self.by_key {
            ByKey::Known(_) => 1.0,
            _ if field.data_type().is_primitive() => FIXED_COST,
            _ => VARIABLE_COST,
        });
        costs.sum::<f64>() * (self.tested + 2) as f64 / (self.tested - self.passed + 1) as f64
    }

    /// The rows that pass, of the `candidates` or of all `rows` of a batch.
    pub(super) fn passing(
        &mut self,
        columns: &[&Values],
        candidates: Option<&UInt32Array>,
        rows: usize,
    ) -> Result<Vec<u32>> {
        let (count, indices) = (candidates.map_or(rows, UInt32Array::len), candidates.map(|rows| &rows.values()[..]));
        let passing = if let [Values::Keys { keys, dictionary, .. }] = columns
            && let Some(passes) = self.results_by_key(dictionary, count)
        {
            passing_rows(keys.values(), passes, indices)
        } else {
            let columns = columns.iter().map(|values| values.at(candidates)).collect::<Result<_, _>>()?;
            let passes = self.evaluate(columns, count)?;
            let mut passing = Vec::with_capacity(count);
            passing.extend(passes.set_indices_u32().map(|at| indices.map_or(at, |rows| rows[at as usize])));
            passing
        };
        self.tested += count;
        self.passed += passing.len();
        Ok(passing)
    }

    fn results_by_key(&mut self, dictionary: &ArrayRef, rows: usize) -> Option<&[u8]> {
        if let ByKey::Unknown { tested } = &mut self.by_key {
            *tested += rows;
            if *tested * VALUES_PER_TESTED_ROW >= dictionary.len() {
                let passes = self.evaluate(vec![widened(Arc::clone(dictionary))], dictionary.len());
                self.by_key = passes.map_or(ByKey::Failed, |passes| ByKey::Known(passes.sliced()));
            }
        }
        if let ByKey::Known(passes) = &self.by_key { Some(passes) } else { None }
    }

    fn evaluate(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<BooleanBuffer> {
        let results = self.test.evaluate(columns, rows)?;
        let passes = as_boolean_array(&results[0])?;
        Ok(passes.nulls().map_or_else(|| passes.values().clone(), |valid| passes.values() & valid.inner()))
    }
}
