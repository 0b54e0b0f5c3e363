//! ApiVersions: the supported API versions and the cluster's feature levels.

use andiron_broker_context::response::Responder;
use andiron_broker_context::session::ListenerType;
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::api::SupportedApi;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use andiron_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use crate::call::{Call, offered_apis};
use crate::telemetry;

/// Kafka's check of a client's software name and version.
fn is_valid_software_text(text: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    edge(text.chars().next()) && edge(text.chars().next_back()) && text.chars().all(inner)
}

fn keys(table: &'static [SupportedApi], image: &Image) -> Vec<ApiVersion> {
    let entry = |offered: &SupportedApi| {
        ApiVersion::default()
            .with_api_key(offered.key as i16)
            .with_min_version(offered.advertised_min())
            .with_max_version(offered.max)
    };
    table.iter().filter(|offered| !telemetry::is_hidden(offered.key, image)).map(entry).collect()
}

pub(crate) fn unsupported(table: &'static [SupportedApi], image: &Image, responder: Responder) {
    let response = ApiVersionsResponse::default()
        .with_error_code(ErrorCode::UnsupportedVersion.code())
        .with_api_keys(keys(table, image));
    responder.send(&response);
}

/// From version 5 on a client may say which cluster and broker it means to reach (KIP-1242).
fn check(call: &Call<'_>, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    let software = [&request.client_software_name, &request.client_software_version];
    if !software.iter().all(|text| is_valid_software_text(text))
        || request.cluster_id.is_some() != (request.node_id != -1)
    {
        return Err(ErrorCode::InvalidRequest);
    }

    let is_other = |cluster: &str| cluster != &*call.context().cluster_id || request.node_id != call.config().node_id;
    let is_misrouted =
        call.session.listener_type == ListenerType::Broker && request.cluster_id.as_deref().is_some_and(is_other);
    if is_misrouted { Err(ErrorCode::RebootstrapRequired) } else { Ok(()) }
}

pub(crate) fn handle(call: &Call<'_>, request: ApiVersionsRequest, responder: Responder) {
    if call.version >= 3 {
        if let Err(error) = check(call, &request) {
            return responder.send(&ApiVersionsResponse::default().with_error_code(error.code()));
        }
        let (name, version) = (request.client_software_name, request.client_software_version);
        call.services.quorum.note_software_version(&version);
        call.session.set_software(name, version);
    }

    let mut response =
        ApiVersionsResponse::default().with_api_keys(keys(offered_apis(call.session), &call.snapshot().image));
    if call.version >= 3 {
        let features = features(call);
        let supported = |f: &Feature| {
            // Before version 4 clients refuse a minimum of 0, so Kafka omits such features.
            (call.version >= 4 || f.supported_min > 0).then(|| {
                SupportedFeatureKey::default()
                    .with_name(StrBytes::from_static_str(f.name))
                    .with_min_version(f.supported_min)
                    .with_max_version(f.supported_max)
            })
        };
        let finalized = |f: &Feature| {
            (f.level > 0).then(|| {
                FinalizedFeatureKey::default()
                    .with_name(StrBytes::from_static_str(f.name))
                    .with_min_version_level(f.level)
                    .with_max_version_level(f.level)
            })
        };
        response = response
            .with_supported_features(features.iter().filter_map(supported).collect())
            .with_finalized_features(features.iter().filter_map(finalized).collect())
            .with_finalized_features_epoch(call.snapshot().image.offset().max(0))
            .with_unknown_tagged_fields(call.context().identity_for(&request.unknown_tagged_fields));
    }
    responder.send(&response);
}

/// A feature with the levels that this node supports and the finalized one.
struct Feature {
    name: &'static str,
    supported_min: i16,
    supported_max: i16,
    level: i16,
}

/// Returns the supported and finalized feature levels.
fn features(call: &Call<'_>) -> Vec<Feature> {
    let image = &call.snapshot().image;
    andiron_metadata::features::SUPPORTED
        .iter()
        .map(|supported| Feature {
            name: supported.name,
            supported_min: supported.min,
            supported_max: supported.max,
            // The level of `kraft.version` is in the quorum's control records, not in the image.
            level: if supported.name == andiron_metadata::features::KRAFT_VERSION {
                call.services.quorum.quorum_status().kraft_version
            } else {
                image.feature(supported.name)
            },
        })
        .collect()
}
