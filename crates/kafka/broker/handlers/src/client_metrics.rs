//! GetTelemetrySubscriptions and PushTelemetry (KIP-714).

use std::net::IpAddr;

use andiron_broker_context::response::Responder;
use andiron_metadata::config::{MetricsSelection, Subscriptions};
use andiron_protocol::compression::Codec;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};
use andiron_protocol::{ErrorCode, KafkaUuid as _, Uuid};

use crate::call::Call;
use crate::limits::CLIENT_EXPIRY_MS_MIN;
use crate::telemetry::instances::Instance;
use crate::telemetry::{Push, lifetime_ms};

/// In the order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

/// Lets `check` decide on a client's request, and returns what is requested of that client.
fn admit(
    call: &Call<'_>,
    id: Uuid,
    check: impl FnOnce(&mut Instance) -> Result<(), ErrorCode>,
) -> Result<MetricsSelection, ErrorCode> {
    // Patterns can be slow, so they are matched before the lock is taken.
    let subscriptions = call.services.telemetry.subscriptions(&call.snapshot().image);
    let fresh = Instance::new(&subscriptions, select(&subscriptions, call, id));

    let mut instances = call.services.telemetry.instances.lock();
    let instance = instances.renew(id, fresh, call.session, call.now);
    check(instance).map(|()| instance.selection.clone())
}

fn receive(call: &Call<'_>, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
    let (id, bytes_max) = (request.client_instance_id, bytes_max(call) as usize);
    // Kafka reserves the ids 0 and 1.
    if id.as_u128() <= 1 {
        return Err(ErrorCode::InvalidRequest);
    }
    let selection = admit(call, id, |instance| instance.check_push(request, bytes_max, call.now))?;

    let mut payload = Vec::new();
    if !request.metrics.is_empty() {
        Codec::from_id(request.compression_type.into())
            .and_then(|codec| codec.decompress(&request.metrics, &mut payload, bytes_max))
            .map_err(|_| ErrorCode::InvalidRecord)?;
    }
    let push = Push::read(&payload, &call.client_id, id, &selection).ok_or(ErrorCode::InvalidRecord)?;
    let lifetime_ms = if request.terminating { CLIENT_EXPIRY_MS_MIN } else { lifetime_ms(&selection) };
    call.services.telemetry.reports.lock().add(id, push, call.now, lifetime_ms);
    Ok(())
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
    let selection = match admit(call, id, |instance| instance.check_get(call.now)) {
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
    if let Err(error) = receive(call, &request) {
        *telemetry.refused_pushes.lock().entry(error.name()).or_default() += 1;
        response.error_code = error.code();
    }
    responder.send(&response);
}
