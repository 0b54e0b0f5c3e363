//! The metrics that a client pushes. An input is one uncompressed OTLP payload; its first bytes also serve as the client's
//! id. Two clients push it twice each.

use std::collections::BTreeSet;

use andiron_broker::metrics::Exposition;
use andiron_broker_handlers::telemetry::{Push, Reports};
use andiron_metadata::config::MetricsSelection;
use andiron_protocol::Uuid;

use crate::memory::{Allowance, within};

const CLIENT_ID_BYTES: usize = 8;
/// A data point of 11 bytes can become a series of 1 KiB for each client, which is held, pushed again and written.
const FACTOR: usize = 1_000;

/// Whatever is pushed, a scrape is valid and has each series once.
pub fn telemetry(data: &[u8]) {
    let bytes = FACTOR * data.len() + (64 << 10);
    let Some(mut text) = within(Allowance { single: bytes, total: bytes }, || scrape(data)) else { return };
    if cfg!(feature = "planted") {
        text = text.replace("\\\"", "\"");
    }

    let mut seen = BTreeSet::new();
    for line in text.split_terminator('\n') {
        if let Some(comment) = line.strip_prefix("# ") {
            assert!(seen.insert(comment.split(' ').take(2).collect::<String>()), "declared twice: {line}");
        } else if !line.starts_with("andiron_client_metrics_") {
            let series = client_series(line).unwrap_or_else(|| panic!("invalid: {line}"));
            assert!(seen.insert(series.to_owned()), "written twice: {line}");
        }
    }
}

fn scrape(payload: &[u8]) -> Option<String> {
    let client_id = String::from_utf8_lossy(&payload[..payload.len().min(CLIENT_ID_BYTES)]);
    let all = MetricsSelection { prefixes: vec!["*".into()], interval_ms: 100 };
    let (mut reports, mut out) = (Reports::default(), Exposition::default());
    for instance in [2, 3, 2, 3].map(Uuid::from_u128) {
        reports.add(instance, Push::read(payload, &client_id, instance, &all)?, 0, 1);
    }
    reports.write(&mut out, 0);
    Some(out.into_text())
}

/// The name and the labels of a valid line.
fn client_series(line: &str) -> Option<&str> {
    let is_word = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let (series, _) = line.rsplit_once(' ').filter(|(_, value)| value.parse::<f64>().is_ok())?;
    let (_, labels) = series.strip_prefix("kafka_client_")?.split_once('{').filter(|(name, _)| is_word(name))?;

    // Without the escapes, quotes only delimit values.
    let labels = labels.replace("\\\\", "_").replace("\\\"", "_").replace("\\n", "_");
    let (labels, mut names) = (format!(",{}", labels.strip_suffix("\"}")?), BTreeSet::new());
    let parts: Vec<&str> = labels.split('"').collect();
    for pair in parts.chunks(2) {
        let name = pair[0].strip_prefix(',')?.strip_suffix('=')?;
        let is_valid = name.starts_with(char::is_alphabetic) && is_word(name) && !pair.get(1)?.contains('\\');
        (is_valid && names.insert(name)).then_some(())?;
    }
    Some(series)
}
