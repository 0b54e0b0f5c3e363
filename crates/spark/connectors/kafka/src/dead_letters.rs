//! Dead letters. Before a query reads some offsets, a plan of its own finds the records that the query's decoders
//! reject. They are copied to their topic, and the query's scan skips them. So it does not matter how often, how far or
//! where the query's plan runs.

mod checks;
mod replayed;
mod topic;

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use andiron_client::dead_letter::{BYTES_MAX, DeadLetter, HEADERS};
use andiron_client::{Client, ConsumerRecord, Header, Producer, ProducerRecord};
use andiron_connector_api::connector::{BoundedRows, ConnectorSession, RunStart, StreamingSource};
use andiron_connector_api::kafka_access::config_error;
pub use andiron_functions::scalar::dead_letters::OPTION;
use andiron_streaming::kafka::{Mode, TopicPartition};
use andiron_values::SparkError;
use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{Int32Type, Int64Type, TimestampMicrosecondType};
use datafusion::datasource::ViewTable;
use futures::TryStreamExt as _;

pub(crate) use self::checks::Check;
pub(crate) use self::replayed::Replayed;
use self::topic::failed;
pub use self::topic::read_dead_letters;
use crate::scan::{KafkaTable, Skipped};

/// How long a query that stops waits for the letters that it has sent, so that its next run finds them.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How much earlier than its batch a letter's timestamp may be, because of another clock.
const CLOCK_SKEW_MS_MAX: i64 = 3_600_000;

/// The dead letters of one source of a running query.
pub(crate) struct DeadLetters {
    client: Client,
    producer: Producer,
    /// The query, and the source's position in it. Both are known once the run has started.
    query_id: String,
    source: usize,
    checks: Vec<Check>,
    /// The records of the uncommitted batch whose letters an earlier run has written.
    written: Skipped,
    /// The latest batch, and the number of its letters.
    batch_id: i64,
    count: usize,
}

impl DeadLetters {
    /// Takes the checks of a source, and creates their topics. None if it has no checks.
    pub async fn open(session: &dyn ConnectorSession, leaf: &StreamingSource) -> Result<Option<Self>, SparkError> {
        let checks = Check::of(leaf);
        if checks.is_empty() {
            return Ok(None);
        }
        let options = crate::source::parse_options(&leaf.read, Mode::Stream)?;
        let mut properties = (*options.client).clone();
        properties.entry("max.request.size".to_owned()).or_insert_with(|| BYTES_MAX.to_string());
        let network = session.kafka().network_client(&properties);
        let client = network.ok_or_else(|| SparkError::internal("dead letters need a network client"))?.client;
        let producer = client.producer().map_err(|error| config_error(&error))?;

        let letters = Self {
            client,
            producer,
            query_id: String::new(),
            source: 0,
            checks,
            written: Skipped::new(),
            batch_id: -1,
            count: 0,
        };
        for name in letters.topics() {
            topic::refuse_loop(name, &options.subscription)?;
            topic::create(&letters.client, name).await?;
        }
        Ok(Some(letters))
    }

    /// Takes the source's checks after the query was resolved again.
    pub fn replace_checks(&mut self, leaf: &StreamingSource) {
        self.checks = Check::of(leaf);
    }

    pub fn topics(&self) -> BTreeSet<&str> {
        self.checks.iter().map(|check| check.topic.as_str()).collect()
    }

    /// Finds the letters that an earlier run has written for the uncommitted batch. Their records are skipped even if they
    /// can be decoded by now.
    pub async fn start_run(&mut self, start: &RunStart<'_>, source: usize) -> Result<(), SparkError> {
        self.query_id = start.query_id.to_owned();
        self.source = source;
        let Some(since_ms) = start.read_since_ms else { return Ok(()) };
        let mut written = Skipped::new();
        for name in self.topics() {
            let add = |letter: DeadLetter, _: &ConsumerRecord| {
                if letter.query_id == self.query_id && letter.source == self.source && letter.batch_id >= start.batch {
                    written
                        .entry(TopicPartition::new(letter.topic, letter.partition))
                        .or_default()
                        .insert(letter.offset);
                }
            };
            read_dead_letters(&self.client, name, since_ms - CLOCK_SKEW_MS_MAX, add).await?;
        }
        self.written = written;
        Ok(())
    }

    pub fn begin_batch(&mut self, batch_id: i64) {
        self.batch_id = batch_id;
        self.count = 0;
    }

    /// Writes the letters for some rows of the source, and returns the other rows.
    pub async fn divert(
        &mut self,
        session: &dyn ConnectorSession,
        rows: BoundedRows,
    ) -> Result<BoundedRows, SparkError> {
        let table = table_of(&rows)?;
        // These letters may be of the deleted topic.
        self.written.retain(|at, _| !table.recreated.contains(&at.topic));
        if rows.rows_max == Some(0) {
            return Ok(rows);
        }

        let count = |skipped: &Skipped| skipped.values().map(BTreeSet::len).sum::<usize>();
        let mut skipped = table.skipped().clone();
        for range in table.ranges() {
            if let Some(offsets) = self.written.get_mut(&range.at) {
                skipped
                    .entry(range.at.clone())
                    .or_default()
                    .extend(offsets.extract_if(range.start..range.end, |_| true));
            }
        }
        for check in &self.checks {
            let plan = check.plan(Arc::new(table.skipping(skipped.clone()).with_headers()))?;
            let rejected = session.table(Arc::new(ViewTable::new(plan, None)), &[])?;
            let mut batches = session.run(&rejected).await?;
            while let Some(batch) = batches.try_next().await? {
                self.send(&check.topic, &batch, &mut skipped).await?;
            }
            self.producer.flush().await.map_err(|error| failed("write to", &check.topic, &error))?;
        }
        self.count += count(&skipped) - count(table.skipped());
        Ok(BoundedRows { table: Arc::new(table.skipping(skipped)), ..rows })
    }

    /// Sends the result of a check, and adds its records to `skipped`.
    async fn send(&self, name: &str, rejected: &RecordBatch, skipped: &mut Skipped) -> Result<(), SparkError> {
        let [topic, partition, offset, timestamp, key, value, headers, failure] = rejected.columns() else {
            return Err(SparkError::internal("unexpected columns of dead letters"));
        };
        for row in 0..rejected.num_rows() {
            let (reason, message) = failure.as_string_view().value(row).split_once(' ').unwrap_or_default();
            let letter = DeadLetter {
                topic: topic.as_string_view().value(row).to_owned(),
                partition: partition.as_primitive::<Int32Type>().value(row),
                offset: offset.as_primitive::<Int64Type>().value(row),
                timestamp: timestamp.as_primitive::<TimestampMicrosecondType>().value(row) / 1000,
                reason: reason.to_owned(),
                message: message.to_owned(),
                query_id: self.query_id.clone(),
                source: self.source,
                batch_id: self.batch_id,
            };
            skipped.entry(TopicPartition::new(&*letter.topic, letter.partition)).or_default().insert(letter.offset);

            let own = headers.as_list::<i32>().value(row);
            let added = letter.into_values();
            let names = own.as_struct().column(0).as_string_view();
            let values = own.as_struct().column(1).as_binary_view();
            let own = names.iter().zip(values).map(|(key, value)| Header { key: key.unwrap_or_default(), value });
            let added = HEADERS.iter().zip(&added).map(|(key, value)| Header { key, value: Some(value.as_bytes()) });
            let headers: Vec<_> = own.chain(added).collect();

            let [key, value] = [key, value].map(|bytes| bytes.is_valid(row).then(|| bytes.as_binary_view().value(row)));
            let record = ProducerRecord { topic: name, key, value, headers: &headers, ..ProducerRecord::default() };
            self.producer.send(&record).await.map_err(|error| failed("write to", name, &error))?;
        }
        Ok(())
    }

    /// For the source's part of a progress report.
    pub fn metrics(&self) -> [(String, String); 2] {
        let topics = Vec::from_iter(self.topics()).join(",");
        [("deadLetterTopics".to_owned(), topics), ("numDeadLetters".to_owned(), self.count.to_string())]
    }

    /// A letter that is lost here belongs to an uncommitted batch.
    pub async fn close(&self) {
        let _ = self.producer.close(CLOSE_TIMEOUT).await;
    }
}

fn table_of(rows: &BoundedRows) -> Result<&KafkaTable, SparkError> {
    let table = (&*rows.table as &dyn Any).downcast_ref::<KafkaTable>();
    table.ok_or_else(|| SparkError::internal("dead letters of another source than Kafka"))
}
