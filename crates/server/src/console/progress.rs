//! Reads what the console shows of a query from its progress reports.

use std::collections::BTreeSet;

use serde_json::Value;

use andiron_console::Exact;
use andiron_console::host::{Batch, Dataset, Query};
use andiron_jobs::api::job_of_user;

use andiron_connect_client::{summary, v1};

pub(super) fn query(query: v1::Query) -> Query {
    let (report, state) = (summary::progress(&query), summary::state(&query));
    let sources = || query.sources.iter().enumerate().map(|(index, text)| (text, &report["sources"][index]));
    let letters = sources().filter_map(|(_, source)| source["metrics"]["deadLetterTopics"].as_str());
    let letters: BTreeSet<&str> = letters.flat_map(|topics| topics.split(',')).collect();
    let sink = Dataset::of_sink(&query.sink, query.sink_topic.as_deref());

    Query {
        sources: sources().flat_map(|(description, source)| inputs(description, source)).collect(),
        sinks: vec![Dataset { rows_per_second: output_rate(&report), ..sink }],
        dead_letter_topics: letters.into_iter().map(str::to_owned).collect(),
        last: batch(&report),
        state,
        job: job_of_user(&query.user).map(str::to_owned),
        id: query.id,
        run_id: query.run_id,
        name: query.name,
        user: query.user,
        message: query.message,
        error: query.error,
        started: query.started_ms,
        last_progress: query.last_progress_json,
    }
}

pub(super) fn batch(report: &Value) -> Option<Batch> {
    Some(Batch {
        batch_id: Exact(report["batchId"].as_i64()?),
        time: summary::epoch_ms(report["timestamp"].as_str()?)?,
        input_rows: Exact(report["numInputRows"].as_i64()?),
        input_rows_per_second: report["inputRowsPerSecond"].as_f64(),
        processed_rows_per_second: report["processedRowsPerSecond"].as_f64(),
        duration_ms: report["batchDuration"].as_i64()?,
        durations: report["durationMs"].clone(),
        watermark: summary::watermark(report).and_then(summary::epoch_ms),
        state_rows: summary::state_rows(report).map(Exact),
        state_bytes: summary::state_total(report, "memoryUsedBytes").map(Exact),
        late_rows: summary::state_total(report, "numRowsDroppedByWatermark").map(Exact),
        lag: summary::lag(report).map(Exact),
    })
}

/// A sink that does not count its rows reports -1.
fn output_rate(report: &Value) -> Option<f64> {
    let written = report["sink"]["numOutputRows"].as_f64().filter(|rows| *rows >= 0.0)?;
    Some(report["inputRowsPerSecond"].as_f64()? * written / report["numInputRows"].as_f64()?.max(1.0))
}

/// The topics of a Kafka source, or else the source itself.
fn inputs(description: &str, source: &Value) -> Vec<Dataset> {
    let ends = source["endOffset"].as_object().filter(|_| description.starts_with("KafkaV2["));
    let mut inputs = match ends {
        Some(ends) => ends.iter().map(|(name, offsets)| topic(name, offsets)).collect(),
        None => Dataset::of_source(description),
    };
    if let [only] = &mut inputs[..] {
        only.rows_per_second = source["inputRowsPerSecond"].as_f64();
    }
    inputs
}

fn topic(name: &str, offsets: &Value) -> Dataset {
    let offsets = offsets.as_object().into_iter().flatten();
    Dataset::topic(name, offsets.filter_map(|(number, offset)| Some((number.parse().ok()?, offset.as_i64()?))))
}
