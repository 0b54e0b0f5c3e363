//! A Python function as the kernel of an expression: each batch is a run in the current task.

use std::sync::Arc;

use andiron_codecs::kernel::BoundKernel;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, new_empty_array};
use arrow::compute::concat_batches;
use arrow::datatypes::{Field, Schema};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::{Mode, PythonFunction, Task};

impl PythonFunction {
    fn evaluate(&self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError> {
        let field = |arg: &ArrayRef| Field::new("argument", arg.data_type().clone(), true);
        let schema = Arc::new(Schema::new(args.iter().map(field).collect::<Vec<_>>()));
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let mut input = Some(RecordBatch::try_new_with_options(schema, args.to_vec(), &options)?);

        let output = Arc::new(Schema::new(vec![Field::new("result", self.returns().clone(), true)]));
        let mut results = Vec::new();
        let collect = |batch| {
            results.push(batch);
            Ok(())
        };
        Task::current().unwrap_or_else(|| Task::unguarded(0)).run(self, &output, || Ok(input.take()), collect)?;

        let results = concat_batches(&output, &results)?;
        if results.num_rows() != rows {
            return Err(SparkError::internal(format!(
                "{self:?} returned {} values for {rows} rows",
                results.num_rows()
            )));
        }
        Ok(Arc::clone(results.column(0)))
    }
}

impl BoundKernel for PythonFunction {
    fn name(&self) -> &'static str {
        "python_function"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError> {
        if self.mode().appends_column() && *self.mode() != Mode::Iterator {
            return Err(SparkError::unsupported(format!("the Python function {self:?} in this position")));
        }
        if rows == 0 {
            return Ok(new_empty_array(self.returns()));
        }

        // The function may block for a long time, so let other threads take over this thread's tasks.
        if Handle::try_current().is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread) {
            return tokio::task::block_in_place(|| self.evaluate(args, rows));
        }
        self.evaluate(args, rows)
    }

    fn is_per_row(&self) -> bool {
        true
    }

    fn is_deterministic(&self) -> bool {
        self.spec.deterministic
    }
}
