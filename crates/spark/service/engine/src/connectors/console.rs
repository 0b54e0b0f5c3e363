//! The connector `console`, which prints a DataFrame or each batch of a stream as a table on the server's standard output,
//! or in the log of its job.

use andiron_connector_api::connector::{
    Batch, Capability, Connector, ConnectorSession, Endpoint, MicroBatchSink, Pending, SinkWrite, StreamWrite,
};
use andiron_planner::Resolved;
use andiron_planner::show::{cells_of, table_text};
use andiron_values::limits::CONSOLE_BYTES_MAX;
use andiron_values::{Options, SparkError, option_table};
use arrow::array::RecordBatch;
use futures::StreamExt;

option_table! {
    mod console_options {
        "numRows" as NUM_ROWS: Integer(20);
        "truncate" as TRUNCATE: Flag(true);
    }
}

#[derive(Debug)]
pub(crate) struct Console;

impl Connector for Console {
    fn name(&self) -> &'static str {
        "console"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Write, Capability::StreamWrite, Capability::TemporaryCheckpoint, Capability::Collations]
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            print(session, &ConsoleSink::new(&request.options)?.table(session, rows).await?.0);
            Ok(())
        })
    }

    fn micro_batch_sink<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move { Ok(Box::new(ConsoleSink::new(&request.options)?) as _) })
    }
}

fn print(session: &dyn ConnectorSession, text: &str) {
    match session.conf().job() {
        Some(job) => job.print(text),
        None => println!("{text}"),
    }
}

struct ConsoleSink {
    rows: usize,
    truncate: usize,
}

impl ConsoleSink {
    fn new(options: &Options) -> Result<Self, SparkError> {
        let rows = options.value(console_options::NUM_ROWS)?.max(0) as usize;
        // Cells are truncated to 20 characters; 0 disables truncation.
        let truncate = if options.value(console_options::TRUNCATE)? { 20 } else { 0 };
        Ok(Self { rows, truncate })
    }

    /// The first rows as text, and the number of all.
    async fn table(&self, session: &dyn ConnectorSession, rows: &Resolved) -> Result<(String, usize), SparkError> {
        let mut stream = session.run(rows).await?;
        let mut shown = Vec::<RecordBatch>::new();
        let mut total = 0usize;
        let mut bytes = 0usize;
        // Keep one extra row to detect that the output is cut off. The remaining rows are only counted.
        while let Some(batch) = stream.next().await {
            let batch = batch?;
            let previous_total = total;
            total += batch.num_rows();
            if previous_total <= self.rows && bytes < CONSOLE_BYTES_MAX {
                let part = batch.slice(0, batch.num_rows().min(self.rows + 1 - previous_total));
                bytes += part.get_array_memory_size();
                shown.push(part);
            }
        }

        let zone = session.conf().time_settings()?.zone;
        let cells = cells_of(&shown, &rows.columns, self.rows, self.truncate, zone)?;
        Ok((table_text(&cells, self.truncate), total))
    }
}

impl MicroBatchSink for ConsoleSink {
    fn description(&self) -> String {
        format!(
            "org.apache.spark.sql.execution.streaming.ConsoleTable$@console[numRows={}, truncate={}]",
            self.rows,
            self.truncate > 0
        )
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Other
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let (table, total) = self.table(batch.session, batch.rows).await?;
            let line = "-------------------------------------------";
            print(batch.session, &format!("{line}\nBatch: {}\n{line}\n{table}", batch.id));
            Ok(Some(total as i64))
        })
    }
}
