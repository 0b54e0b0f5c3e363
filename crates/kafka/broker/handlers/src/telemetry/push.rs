//! Turns the data points of one push into series with Prometheus' names and labels.

use std::collections::BTreeMap;

use andiron_broker_context::metrics::Labels;
use andiron_metadata::config::MetricsSelection;
use andiron_protocol::{KafkaUuid as _, Uuid};

use super::otlp::{self, Kind, Point};
use crate::limits::{SERIES_ATTRIBUTES_MAX, SERIES_BYTES_MAX, SERIES_PER_CLIENT_MAX};

/// No series of the broker's own begins with this.
const NAME_PREFIX: &str = "kafka_client_";
const STANDARD_PREFIX: &str = "org.apache.kafka.";
pub(super) const COUNTER_SUFFIX: &str = "_total";

/// Labels that the broker or Prometheus sets, or that have a meaning in histograms and summaries.
const RESERVED_LABELS: [&str; 7] = ["client_id", "client_instance_id", "cluster", "instance", "job", "le", "quantile"];

/// Why a data point is not shown.
#[derive(Clone, Copy)]
pub(super) enum Dropped {
    Unsubscribed,
    Unsupported,
    Duplicate,
    TooLong,
    ClientLimit,
    BrokerLimit,
}

impl Dropped {
    pub(super) const NAMES: [&str; 6] =
        ["unsubscribed", "unsupported", "duplicate", "too_long", "client_limit", "broker_limit"];
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Series {
    pub(super) name: String,
    pub(super) labels: Labels,
}

impl Series {
    pub(super) fn bytes(&self) -> usize {
        self.name.len() + self.labels.bytes()
    }
}

pub(super) struct Sample {
    pub(super) value: f64,
    pub(super) is_delta: bool,
}

/// The series of one PushTelemetry request.
#[derive(Default)]
pub struct Push {
    pub(super) samples: BTreeMap<Series, Sample>,
    /// By [`Dropped`].
    pub(super) dropped: [u64; Dropped::NAMES.len()],
}

impl Push {
    /// Reads an uncompressed payload; `None` if it is invalid.
    pub fn read(payload: &[u8], client_id: &str, instance: Uuid, selection: &MetricsSelection) -> Option<Push> {
        let client = Labels::of("client_id", client_id).and("client_instance_id", instance.to_kafka());
        let (mut push, mut selected) = (Push::default(), 0);
        otlp::read(payload, &mut |point| {
            // An average of no samples is NaN.
            let outcome = match point.value.filter(|value| value.is_finite()) {
                _ if !selection.includes(point.name) => Err(Dropped::Unsubscribed),
                _ if point.kind == Kind::Distribution => Err(Dropped::Unsupported),
                None => Ok(()),
                Some(_) if selected == SERIES_PER_CLIENT_MAX => Err(Dropped::ClientLimit),
                Some(value) => {
                    selected += 1;
                    push.add(&client, &point, value)
                }
            };
            if let Err(reason) = outcome {
                push.dropped[reason as usize] += 1;
            }
        })?;
        Some(push)
    }

    fn add(&mut self, client: &Labels, point: &Point<'_>, value: f64) -> Result<(), Dropped> {
        let attributes = point.resource.iter().chain(&point.attributes);
        let bytes: usize = attributes.clone().map(|(key, value)| key.len() + value.len()).sum();
        if attributes.clone().count() > SERIES_ATTRIBUTES_MAX
            || client.bytes() + point.name.len() + bytes > SERIES_BYTES_MAX
        {
            return Err(Dropped::TooLong);
        }

        // Prometheus takes an empty label for a missing one. A point's attribute replaces its resource's.
        let attributes = attributes.filter(|(_, value)| !value.is_empty());
        let by_label: BTreeMap<_, _> = attributes.map(|(key, value)| (label_name(key), value)).collect();
        let labels = by_label.iter().fold(client.clone(), |labels, (name, value)| labels.and(name, value));
        let series = Series { name: series_name(point), labels };
        if series.bytes() > SERIES_BYTES_MAX {
            return Err(Dropped::TooLong);
        }

        let is_delta = matches!(point.kind, Kind::Sum { is_delta: true, .. });
        self.samples.insert(series, Sample { value, is_delta }).map_or(Ok(()), |_| Err(Dropped::Duplicate))
    }
}

fn sanitized(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' }).collect()
}

fn series_name(point: &Point<'_>) -> String {
    let name = NAME_PREFIX.to_owned() + &sanitized(point.name.strip_prefix(STANDARD_PREFIX).unwrap_or(point.name));
    let is_counter = matches!(point.kind, Kind::Sum { is_monotonic: true, .. });
    if is_counter && !name.ends_with(COUNTER_SUFFIX) { name + COUNTER_SUFFIX } else { name }
}

fn label_name(key: &str) -> String {
    let name = sanitized(key);
    let is_usable = name.starts_with(|c: char| c.is_ascii_alphabetic()) && !RESERVED_LABELS.contains(&&*name);
    if is_usable { name } else { format!("exported_{name}") }
}
