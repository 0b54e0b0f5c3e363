//! GetTelemetrySubscriptions and PushTelemetry (KIP-714). What clients push is shown at the next scrapes.

mod instances;
mod otlp;
mod push;
mod reports;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_context::response::Responder;
use andiron_broker_context::session::Session;
use andiron_metadata::config::{MetricsSelection, Subscriptions};
use andiron_metadata::image::{Image, ResourceKind};
use andiron_protocol::compression::Codec;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{
    ApiKey, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use andiron_protocol::{ErrorCode, KafkaUuid as _, Uuid};

use crate::call::Call;
use crate::limits::CLIENT_EXPIRY_MS_MIN;
use instances::{Instance, Instances};

pub use push::Push;
pub use reports::Reports;

/// In the order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// The clients that have asked this broker for their subscriptions, and their metrics.
#[derive(Default)]
pub struct Telemetry {
    subscriptions: Mutex<Arc<Subscriptions>>,
    instances: Mutex<Instances>,
    reports: Mutex<Reports>,
    /// By the name of the error.
    refused_pushes: Mutex<BTreeMap<&'static str, u64>>,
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

    fn subscriptions(&self, image: &Image) -> Arc<Subscriptions> {
        let mut current = self.subscriptions.lock();
        if let Some(changed) = current.changed(image) {
            for subscription in &changed.invalid {
                tracing::warn!(%subscription, "invalid pattern in a subscription to client metrics; it matches no client");
            }
            *current = Arc::new(changed);
        }
        Arc::clone(&current)
    }

    /// Lets `check` decide on a client's request, and returns what is requested of that client.
    fn admit(
        &self,
        call: &Call<'_>,
        id: Uuid,
        check: impl FnOnce(&mut Instance) -> Result<(), ErrorCode>,
    ) -> Result<MetricsSelection, ErrorCode> {
        // Patterns can be slow, so they are matched before the lock is taken.
        let subscriptions = self.subscriptions(&call.snapshot().image);
        let fresh = Instance::new(&subscriptions, select(&subscriptions, call, id));

        let mut instances = self.instances.lock();
        let instance = instances.renew(id, fresh, call.session, call.now);
        check(instance).map(|()| instance.selection.clone())
    }

    fn push(&self, call: &Call<'_>, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
        let (id, bytes_max) = (request.client_instance_id, bytes_max(call) as usize);
        // Kafka reserves the ids 0 and 1.
        if id.as_u128() <= 1 {
            return Err(ErrorCode::InvalidRequest);
        }
        let selection = self.admit(call, id, |instance| instance.check_push(request, bytes_max, call.now))?;

        let mut payload = Vec::new();
        if !request.metrics.is_empty() {
            Codec::from_id(request.compression_type.into())
                .and_then(|codec| codec.decompress(&request.metrics, &mut payload, bytes_max))
                .map_err(|_| ErrorCode::InvalidRecord)?;
        }
        let push = Push::read(&payload, &call.client_id, id, &selection).ok_or(ErrorCode::InvalidRecord)?;
        let lifetime_ms = if request.terminating { CLIENT_EXPIRY_MS_MIN } else { lifetime_ms(&selection) };
        self.reports.lock().add(id, push, call.now, lifetime_ms);
        Ok(())
    }
}

/// Whether ApiVersions leaves an API out. It is served all the same, for the clients that have seen it earlier.
pub(crate) fn is_hidden(key: ApiKey, image: &Image) -> bool {
    matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry)
        && image.resources(ResourceKind::CLIENT_METRICS).next().is_none()
}

fn lifetime_ms(selection: &MetricsSelection) -> i64 {
    CLIENT_EXPIRY_MS_MIN.max(3 * i64::from(selection.interval_ms))
}

fn bytes_max(call: &Call<'_>) -> i32 {
    call.config().settings.long("telemetry.max.bytes") as i32
}

fn select(subscriptions: &Subscriptions, call: &Call<'_>, id: Uuid) -> MetricsSelection {
    let unknown = StrBytes::from_static_str("unknown");
    let (software, version) = call.session.software().unwrap_or((unknown.clone(), unknown));
    // Java writes every group of an IPv6 address.
    let address = match call.session.ip {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    };
    let port = call.session.peer.rsplit(':').next().unwrap_or_default();
    subscriptions.select([&id.to_kafka(), &call.client_id, &software, &version, &address, port])
}

pub(crate) fn get_subscriptions(call: &Call<'_>, request: GetTelemetrySubscriptionsRequest, responder: Responder) {
    let (telemetry, response) = (&call.services.telemetry, GetTelemetrySubscriptionsResponse::default());
    let id = Some(request.client_instance_id).filter(|id| !id.is_nil()).unwrap_or_else(|| call.context().random.uuid());
    let selection = match telemetry.admit(call, id, |instance| instance.check_get(call.now)) {
        Ok(selection) => selection,
        Err(error) => return responder.send(&response.with_error_code(error.code())),
    };
    if selection.prefixes.is_empty() {
        telemetry.reports.lock().expire_by(id, call.now);
    }

    responder.send(
        &response
            .with_client_instance_id(id)
            .with_subscription_id(selection.subscription_id(id))
            .with_accepted_compression_types(CODECS.map(|codec| codec.id() as i8).to_vec())
            .with_push_interval_ms(selection.interval_ms)
            .with_telemetry_max_bytes(bytes_max(call))
            .with_delta_temporality(true)
            .with_requested_metrics(selection.prefixes.iter().map(|prefix| prefix.to_string().into()).collect()),
    );
}

pub(crate) fn push(call: &Call<'_>, request: PushTelemetryRequest, responder: Responder) {
    let (telemetry, mut response) = (&call.services.telemetry, PushTelemetryResponse::default());
    if let Err(error) = telemetry.push(call, &request) {
        *telemetry.refused_pushes.lock().entry(error.name()).or_default() += 1;
        response.error_code = error.code();
    }
    responder.send(&response);
}
