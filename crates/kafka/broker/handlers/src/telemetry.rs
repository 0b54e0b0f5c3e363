//! The state of client metrics (KIP-714). What clients push is shown at the next scrapes.

pub(crate) mod instances;
mod otlp;
mod push;
mod reports;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_context::session::Session;
use andiron_metadata::config::{MetricsSelection, Subscriptions};
use andiron_metadata::image::{Image, ResourceKind};
use andiron_protocol::messages::ApiKey;

use crate::limits::CLIENT_EXPIRY_MS_MIN;
use instances::Instances;

pub use push::Push;
pub use reports::Reports;

/// The clients that have asked this broker for their subscriptions, and their metrics.
#[derive(Default)]
pub struct Telemetry {
    subscriptions: Mutex<Arc<Subscriptions>>,
    pub(crate) instances: Mutex<Instances>,
    pub(crate) reports: Mutex<Reports>,
    /// By the name of the error.
    pub(crate) refused_pushes: Mutex<BTreeMap<&'static str, u64>>,
}

impl Telemetry {
    pub fn disconnected(&self, session: &Session, now: i64) {
        let id = self.instances.lock().disconnect(session);
        if let Some(id) = id {
            self.reports.lock().expire_by(id, now + CLIENT_EXPIRY_MS_MIN);
        }
    }

    pub fn write_metrics(&self, out: &mut Exposition, now: i64) {
        out.gauge("andiron_client_metrics_instances", "Clients that have asked for their subscriptions.")
            .value(self.instances.lock().count(now));
        out.counter("andiron_client_metrics_refused_pushes_total", "Pushes that were answered with an error.")
            .series(self.refused_pushes.lock().iter().map(|(error, count)| (Labels::of("error", error), count)));
        self.reports.lock().write(out, now);
    }

    pub(crate) fn subscriptions(&self, image: &Image) -> Arc<Subscriptions> {
        let mut current = self.subscriptions.lock();
        if let Some(changed) = current.changed(image) {
            for subscription in &changed.invalid {
                tracing::warn!(%subscription, "invalid pattern in a subscription to client metrics; it matches no client");
            }
            *current = Arc::new(changed);
        }
        Arc::clone(&current)
    }
}

/// Whether ApiVersions leaves an API out. It is served all the same, for the clients that have seen it earlier.
pub(crate) fn is_hidden(key: ApiKey, image: &Image) -> bool {
    matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry)
        && image.resources(ResourceKind::CLIENT_METRICS).next().is_none()
}

pub(crate) fn lifetime_ms(selection: &MetricsSelection) -> i64 {
    CLIENT_EXPIRY_MS_MIN.max(3 * i64::from(selection.interval_ms))
}
