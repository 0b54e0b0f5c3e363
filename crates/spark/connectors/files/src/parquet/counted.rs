//! Scans files without opening them: the table's metadata has their numbers of rows, and the values of all columns that
//! are read.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use andiron_operators::codec::Plan;
use andiron_operators::operator::{Exec, Operator, properties};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan as _;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;

use super::listed::ListedFiles;

/// For each file, its number of rows and its value of each column.
pub(super) struct Counted<T>(Vec<(usize, Vec<ScalarValue>)>, PhantomData<fn() -> T>);

impl<T: ListedFiles> Counted<T> {
    pub(super) fn plan(files: Vec<(usize, Vec<ScalarValue>)>, schema: SchemaRef) -> Plan {
        Self(files, PhantomData).into_plan(Vec::new(), properties(schema, 1))
    }
}

impl<T: ListedFiles> Operator for Counted<T> {
    const NAME: &'static str = T::COUNTED;

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ": files={}", self.0.len())
    }

    fn rows(&self) -> Option<usize> {
        Some(self.0.iter().map(|(rows, _)| rows).sum())
    }

    fn execute(node: &Exec<Self>, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (files, schema, size) = (Arc::clone(&node.operator), node.schema(), context.session_config().batch_size());
        let batches = (0..files.0.len()).flat_map(move |index| {
            let (rows, values) = &files.0[index];
            let (rows, full) = (*rows, repeated(&schema, values, size.min(*rows)).map_err(Arc::new));
            (0..rows).step_by(size).map(move |start| Ok(full.as_ref()?.slice(0, size.min(rows - start))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.schema(), futures::stream::iter(batches))))
    }
}

fn repeated(schema: &SchemaRef, values: &[ScalarValue], rows: usize) -> Result<RecordBatch> {
    let columns = values.iter().map(|value| value.to_array_of_size(rows)).collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}
