//! `limit` of a stream in append mode. The state has one row: the number of rows that were emitted.

use std::sync::Arc;

use andiron_state::{NEVER, OperatorSpec, ShardKeys, TableSpec};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray as _, Int64Array};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::logical_expr::{FetchType, Limit, SkipType};
use futures::TryStreamExt as _;
use futures::future::BoxFuture;

use crate::operator::{Context, Input, NO_KEYS, Operator, Output, only};

pub(crate) struct GlobalLimit {
    rows_max: usize,
}

impl GlobalLimit {
    pub fn new(node: &Limit) -> Result<Self, SparkError> {
        match (node.get_skip_type()?, node.get_fetch_type()?) {
            (SkipType::Literal(0), FetchType::Literal(Some(rows_max))) => Ok(Self { rows_max }),
            _ => Err(SparkError::unsupported("an offset in a stream")),
        }
    }
}

impl Operator for GlobalLimit {
    fn spec(&self) -> Result<OperatorSpec, SparkError> {
        let table = TableSpec { name: "default", keys: Vec::new(), values: vec![DataType::Int64] };
        Ok(OperatorSpec { name: "globalLimit", signature: Vec::new(), tables: vec![table] })
    }

    fn column_names(&self) -> Vec<Vec<String>> {
        vec![vec!["value".to_owned()]]
    }

    fn shard_keys(&self) -> Result<ShardKeys, &'static str> {
        Err(NO_KEYS)
    }

    fn run<'a>(&'a self, inputs: &'a [Input<'a>], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>> {
        Box::pin(async move {
            let table = only(context.tables)?;
            let stored = only(table.value_codec().decode(table.get(&[])?.map(|entry| entry.value))?)?;
            let before = stored.as_primitive::<Int64Type>().values().first().map_or(0, |count| *count as usize);

            // All rows are read, so that the progress counts them and their event times.
            let (mut output, mut emitted) = (Output::default(), before);
            let mut rows = context.executor.stream(only(inputs)?).await?;
            while let Some(batch) = rows.try_next().await? {
                let count = batch.num_rows().min(self.rows_max.saturating_sub(emitted));
                if count > 0 {
                    context.executor.reserve(&batch)?;
                    output.batches.push(batch.slice(0, count));
                    emitted += count;
                }
            }

            if emitted > before {
                let count: ArrayRef = Arc::new(Int64Array::from(vec![emitted as i64]));
                let value = table.value_codec().encode(&[count], 1)?;
                table.put(&[], value.row(0), NEVER)?;
                output.progress.rows_updated = 1;
            }
            output.progress.rows_total = table.len() as i64;
            Ok(output)
        })
    }

    fn uses_watermark(&self) -> bool {
        false
    }
}
