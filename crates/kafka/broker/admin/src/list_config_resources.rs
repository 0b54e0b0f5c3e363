//! ListConfigResources: lists the resources that have a configuration.

use std::collections::BTreeSet;

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::image::ResourceKind;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::list_config_resources_response::ConfigResource;
use andiron_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

const ALL: [ResourceKind; 5] = [
    ResourceKind::TOPIC,
    ResourceKind::BROKER,
    ResourceKind::BROKER_LOGGER,
    ResourceKind::CLIENT_METRICS,
    ResourceKind::GROUP,
];

pub(crate) fn handle(call: &Call<'_>, request: ListConfigResourcesRequest, responder: Responder) {
    let response = ListConfigResourcesResponse::default();
    // Version 0 lists only client metrics. Later, an empty list means all types.
    let kinds: BTreeSet<ResourceKind> = match call.version {
        0 => BTreeSet::from([ResourceKind::CLIENT_METRICS]),
        _ if request.resource_types.is_empty() => BTreeSet::from(ALL),
        _ => request.resource_types.iter().map(|kind| ResourceKind(*kind)).collect(),
    };
    if !kinds.iter().all(|kind| ALL.contains(kind)) {
        responder.send(&response.with_error_code(ErrorCode::UnsupportedVersion.code()));
        return;
    }
    let snapshot = call.snapshot();
    let image = &snapshot.image;
    let mut resources = Vec::new();
    for kind in kinds {
        let names: Vec<String> = match kind {
            ResourceKind::TOPIC => image.topics().map(|topic| topic.name.to_string()).collect(),
            ResourceKind::BROKER | ResourceKind::BROKER_LOGGER => {
                image.live_brokers().map(|broker| broker.id.to_string()).collect()
            }
            kind => image.resources(kind).map(|resource| resource.name.to_string()).collect(),
        };
        resources.extend(names.into_iter().map(|name| {
            let resource = ConfigResource::default().with_resource_name(StrBytes::from_string(name));
            if call.version >= 1 { resource.with_resource_type(kind.0) } else { resource }
        }));
    }
    responder.send(&response.with_config_resources(resources));
}
