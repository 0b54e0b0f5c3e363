//! The series of all clients, within the broker's limits, until they expire.

use std::collections::{BTreeMap, BTreeSet};

use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_protocol::Uuid;

use super::push::{COUNTER_SUFFIX, Dropped, Push, Series};
use crate::limits::{CLIENT_SERIES_BYTES_MAX, CLIENT_SERIES_MAX, SERIES_PER_CLIENT_MAX};

struct Reading {
    value: f64,
    /// When a sum of deltas was last added to.
    summed_at: Option<i64>,
}

/// The series of one client.
#[derive(Default)]
struct Report {
    readings: BTreeMap<Series, Reading>,
    bytes: usize,
    expires_at: i64,
}

/// What the clients of a broker have pushed.
#[derive(Default)]
pub struct Reports {
    by_client: BTreeMap<Uuid, Report>,
    by_expiry: BTreeSet<(i64, Uuid)>,
    series: usize,
    bytes: usize,
    /// By [`Dropped`].
    dropped: [u64; Dropped::NAMES.len()],
}

impl Reports {
    /// Replaces the series of a client. A sum of deltas that the push leaves out stays for `lifetime_ms`, because a client
    /// need not send a delta of 0.
    pub fn add(&mut self, client: Uuid, push: Push, now: i64, lifetime_ms: i64) {
        self.expire(now);
        self.dropped.iter_mut().zip(push.dropped).for_each(|(total, count)| *total += count);

        let mut earlier = self.remove(client).unwrap_or_default().readings;
        earlier.retain(|_, reading| reading.summed_at.is_some_and(|at| now - at < lifetime_ms));
        let mut report = Report { expires_at: now + lifetime_ms, ..Report::default() };
        for (series, sample) in push.samples {
            let sum = earlier.remove(&series).filter(|_| sample.is_delta).map_or(0.0, |reading| reading.value);
            let reading = Reading { value: sum + sample.value, summed_at: sample.is_delta.then_some(now) };
            self.keep(&mut report, series, reading);
        }
        for (series, reading) in earlier {
            self.keep(&mut report, series, reading);
        }
        self.insert(client, report);
    }

    fn keep(&mut self, report: &mut Report, series: Series, reading: Reading) {
        let (count, bytes) = (report.readings.len() + 1, report.bytes + series.bytes());
        if count > SERIES_PER_CLIENT_MAX {
            self.dropped[Dropped::ClientLimit as usize] += 1;
        } else if self.series + count > CLIENT_SERIES_MAX || self.bytes + bytes > CLIENT_SERIES_BYTES_MAX {
            self.dropped[Dropped::BrokerLimit as usize] += 1;
        } else {
            report.readings.insert(series, reading);
            report.bytes = bytes;
        }
    }

    /// Ends the series of a client at this time, unless they end sooner.
    pub(crate) fn expire_by(&mut self, client: Uuid, at: i64) {
        if let Some(report) = self.remove(client) {
            self.insert(client, Report { expires_at: at.min(report.expires_at), ..report });
        }
    }

    pub fn write(&mut self, out: &mut Exposition, now: i64) {
        self.expire(now);
        out.gauge("andiron_client_metrics_series", "Series that clients have pushed.").value(self.series);
        out.counter("andiron_client_metrics_dropped_points_total", "Pushed data points that were not kept.")
            .series(Dropped::NAMES.map(|reason| Labels::of("reason", reason)).into_iter().zip(self.dropped));

        let mut families: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (series, reading) in self.by_client.values().flat_map(|report| &report.readings) {
            families.entry(&series.name).or_default().push((&series.labels, reading.value));
        }
        for (name, all) in families {
            // The type follows from the name, so clients cannot disagree about it.
            let begin = if name.ends_with(COUNTER_SUFFIX) { Exposition::counter } else { Exposition::gauge };
            // `Debug` writes an exponent where `Display` writes up to 300 zeros.
            begin(out, name, "Pushed by clients.")
                .series(all.into_iter().map(|(labels, value)| (labels, format!("{value:?}"))));
        }
    }

    fn expire(&mut self, now: i64) {
        while let Some(&(_, client)) = self.by_expiry.first().filter(|(at, _)| *at <= now) {
            self.remove(client);
        }
    }

    fn insert(&mut self, client: Uuid, report: Report) {
        if !report.readings.is_empty() {
            (self.series, self.bytes) = (self.series + report.readings.len(), self.bytes + report.bytes);
            self.by_expiry.insert((report.expires_at, client));
            self.by_client.insert(client, report);
        }
    }

    fn remove(&mut self, client: Uuid) -> Option<Report> {
        let report = self.by_client.remove(&client)?;
        (self.series, self.bytes) = (self.series - report.readings.len(), self.bytes - report.bytes);
        self.by_expiry.remove(&(report.expires_at, client));
        Some(report)
    }
}
