//! The figures of a query that `andiron queries`, the console and the metrics show.

use serde_json::Value;

use super::v1::Query;

/// `running`, `failed` or `stopped`.
pub fn state(query: &Query) -> &'static str {
    match (query.is_active, &query.error) {
        (true, _) => "running",
        (false, Some(_)) => "failed",
        (false, None) => "stopped",
    }
}

/// The last progress report, or null.
pub fn progress(query: &Query) -> Value {
    query.last_progress_json.as_deref().and_then(|json| serde_json::from_str(json).ok()).unwrap_or(Value::Null)
}

/// How many records lay behind the last batch when its sources were asked; none for sources that do not count by partition.
pub fn lag(progress: &Value) -> Option<i64> {
    let behind = |source: &Value| {
        let (end, latest) = (source["endOffset"].as_object()?, source["latestOffset"].as_object()?);
        let of_topic = |(topic, partitions): (&String, &Value)| {
            let done = end.get(topic);
            let of_partition = |(partition, latest): (&String, &Value)| {
                let done = done.and_then(|done| done.get(partition)).and_then(Value::as_i64).unwrap_or(0);
                Some(latest.as_i64()?.saturating_sub(done).max(0))
            };
            partitions.as_object()?.iter().map(of_partition).sum::<Option<i64>>()
        };
        latest.iter().map(of_topic).sum::<Option<i64>>()
    };
    progress["sources"].as_array().filter(|sources| !sources.is_empty())?.iter().map(behind).sum()
}

/// The rows in the state of all operators; none for a query without state.
pub fn state_rows(progress: &Value) -> Option<i64> {
    state_total(progress, "numRowsTotal")
}

/// The sum of a field over the stateful operators.
pub fn state_total(progress: &Value, field: &str) -> Option<i64> {
    let operators = progress["stateOperators"].as_array().filter(|operators| !operators.is_empty())?;
    operators.iter().map(|operator| operator[field].as_i64()).sum()
}

/// The watermark as a UTC timestamp.
pub fn watermark(progress: &Value) -> Option<&str> {
    progress["eventTime"]["watermark"].as_str()
}

/// None for the epoch itself, which is the watermark before the first row.
pub fn epoch_ms(timestamp: &str) -> Option<i64> {
    Some(chrono::DateTime::parse_from_rfc3339(timestamp).ok()?.timestamp_millis()).filter(|ms| *ms != 0)
}

/// The number of a batch and how many records it has read. None for a trigger without records.
pub fn batch_summary(progress: &Value) -> Option<(i64, String)> {
    let records = progress["numInputRows"].as_u64().filter(|records| *records > 0)?;
    let mut line = format!("{records} record{}", if records == 1 { "" } else { "s" });
    for source in progress["sources"].as_array()? {
        let metric = |name: &str| source["metrics"][name].as_str();
        if let Some(letters) = metric("numDeadLetters").filter(|letters| *letters != "0") {
            line += &format!(", {letters} of them to {}", metric("deadLetterTopics")?);
        }
    }
    Some((progress["batchId"].as_i64()?, line))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lag_is_what_lies_behind_the_last_batch_over_all_sources() {
        let source = |end: Value, latest: Value| json!({"endOffset": end, "latestOffset": latest});
        let kafka = source(json!({"a": {"0": 5, "1": 7}}), json!({"a": {"0": 9, "1": 7}, "b": {"0": 2}}));
        assert_eq!(lag(&json!({"sources": [kafka.clone()]})), Some(6));
        assert_eq!(lag(&json!({"sources": [kafka, source(json!(3), json!(4))]})), None);
        assert_eq!((lag(&Value::Null), lag(&json!({"sources": []}))), (None, None));
    }

    #[test]
    fn state_rows_are_summed_over_the_operators() {
        assert_eq!(state_rows(&json!({"stateOperators": [{"numRowsTotal": 2}, {"numRowsTotal": 5}]})), Some(7));
        assert_eq!((state_rows(&Value::Null), state_rows(&json!({"stateOperators": []}))), (None, None));
    }
}
