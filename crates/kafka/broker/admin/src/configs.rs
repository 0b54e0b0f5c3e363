//! DescribeConfigs: the effective configuration of a topic, broker or group, with the source of each value.

use andiron_broker_context::authorize::{self, Operation};
use andiron_broker_context::loggers::Level;
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_partitions::topics::MetadataCache;
use andiron_metadata::config::{Effective, Entry, Kind, Source};
use andiron_metadata::image::{Resource, ResourceKind};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_configs_request::DescribeConfigsResource;
use andiron_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use andiron_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

/// A resource of any other kind fails the whole request.
const KINDS: [ResourceKind; 5] = [
    ResourceKind::TOPIC,
    ResourceKind::BROKER,
    ResourceKind::BROKER_LOGGER,
    ResourceKind::CLIENT_METRICS,
    ResourceKind::GROUP,
];

pub(crate) fn handle(call: &Call<'_>, request: DescribeConfigsRequest, responder: Responder) {
    let snapshot = call.snapshot();
    let all_known = request.resources.iter().all(|requested| KINDS.contains(&ResourceKind(requested.resource_type)));
    let results = request.resources.iter().map(|requested| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(requested.resource_type)
            .with_resource_name(requested.resource_name.clone());
        let entries = if all_known { entries(call, &snapshot, requested) } else { Err(unknown_kind()) };
        match entries {
            Ok(entries) => {
                let wanted = |entry: &Entry| match &requested.configuration_keys {
                    // An empty list means all keys, as null does.
                    Some(keys) if !keys.is_empty() => keys.iter().any(|key| key.as_str() == entry.name),
                    _ => true,
                };
                let configs = entries.into_iter().filter(wanted);
                result.with_configs(configs.map(|e| describe_entry(e, &request, call.version)).collect())
            }
            Err((error, message)) => {
                result.with_error_code(error.code()).with_error_message(message.map(StrBytes::from_string))
            }
        }
    });
    let results = results.collect();
    responder.send(&DescribeConfigsResponse::default().with_results(results));
}

type ApiError = (ErrorCode, Option<String>);

fn unknown_kind() -> ApiError {
    (ErrorCode::InvalidRequest, Some(ErrorCode::InvalidRequest.message()))
}

/// The resource whose ACLs apply to a configuration.
pub(crate) fn acl_resource(kind: ResourceKind, name: &str) -> authorize::Resource<'_> {
    match kind {
        ResourceKind::TOPIC => authorize::Resource::Topic(name),
        ResourceKind::GROUP => authorize::Resource::Group(name),
        _ => authorize::Resource::Cluster,
    }
}

fn entries(
    call: &Call<'_>,
    snapshot: &MetadataCache,
    requested: &DescribeConfigsResource,
) -> Result<Vec<Entry>, ApiError> {
    let name = requested.resource_name.as_str();
    let resource = Resource::new(ResourceKind(requested.resource_type), name);
    let authorized = call.permissions.check(Operation::DescribeConfigs, acl_resource(resource.kind, name));
    authorized.map_err(|error| (error, Some(error.message())))?;

    let config = call.config();
    match resource.kind {
        ResourceKind::TOPIC => {
            if let Some(reason) = andiron_metadata::controller::invalid_topic_name(name) {
                return Err((ErrorCode::InvalidTopicException, Some(reason)));
            }
            if snapshot.image.topic(name).is_none() {
                return Err((ErrorCode::UnknownTopicOrPartition, Some(String::new())));
            }
        }
        ResourceKind::BROKER if !name.is_empty() && name != config.node_id.to_string() => {
            let node = config.node_id;
            let message = if name.parse::<i32>().is_ok() {
                format!("Unexpected broker id, expected {node} or empty string, but received {name}")
            } else {
                format!("Broker id must be an integer, but it is: {name}")
            };
            return Err((ErrorCode::InvalidRequest, Some(message)));
        }
        ResourceKind::BROKER_LOGGER => return loggers(call, name),
        ResourceKind::CLIENT_METRICS if name.is_empty() => {
            return Err((ErrorCode::InvalidRequest, Some("Client metrics subscription name must not be empty".into())));
        }
        ResourceKind::GROUP if name.is_empty() => {
            return Err((ErrorCode::InvalidRequest, Some("Group name must not be empty".into())));
        }
        _ => {}
    }
    let effective = Effective::new(&config.settings, &snapshot.image);
    let mut described = effective.describe(&resource).ok_or_else(unknown_kind)?;
    if resource.kind == ResourceKind::BROKER && !name.is_empty() {
        let by_name = requested.configuration_keys.iter().flatten();
        described.extend(by_name.filter_map(|key| effective.describe_own(key)));
    }
    Ok(described)
}

/// The levels of this node's loggers.
fn loggers(call: &Call<'_>, name: &str) -> Result<Vec<Entry>, ApiError> {
    let node = call.config().node_id;
    if name.is_empty() {
        return Err((ErrorCode::InvalidRequest, Some("Broker id must not be empty".into())));
    }
    match name.parse::<i32>() {
        Ok(id) if id == node => {}
        Ok(id) => {
            let message = format!("Unexpected broker id, expected {node} but received {id}");
            return Err((ErrorCode::InvalidRequest, Some(message)));
        }
        Err(_) => {
            let message = format!("Broker id must be an integer, but it is: {name}");
            return Err((ErrorCode::InvalidRequest, Some(message)));
        }
    }
    let entry = |(logger, level): (&'static str, Level)| Entry {
        name: logger.into(),
        value: Some(level.name().to_owned()),
        source: Source::DynamicBrokerLogger,
        read_only: false,
        sensitive: false,
        synonyms: Vec::new(),
        kind: Kind::String,
        doc: "",
    };
    Ok(call.context().loggers.levels().into_iter().map(entry).collect())
}

fn describe_entry(entry: Entry, request: &DescribeConfigsRequest, version: i16) -> DescribeConfigsResourceResult {
    let synonym = |s: andiron_metadata::config::Synonym| {
        DescribeConfigsSynonym::default()
            .with_name(StrBytes::from_string(s.name))
            .with_value(s.value.map(StrBytes::from_string))
            .with_source(source(s.source))
    };
    let mut response = DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_string(entry.name.into_owned()))
        .with_value(entry.value.map(StrBytes::from_string))
        .with_read_only(entry.read_only)
        .with_config_source(source(entry.source))
        .with_is_sensitive(entry.sensitive);
    if request.include_synonyms {
        response = response.with_synonyms(entry.synonyms.into_iter().map(synonym).collect());
    }
    if version >= 3 {
        response = response.with_config_type(kind(entry.kind));
        response.documentation = request.include_documentation.then(|| StrBytes::from_static_str(entry.doc));
    }
    response
}

fn source(source: Source) -> i8 {
    source as i8
}

fn kind(kind: Kind) -> i8 {
    kind as i8
}
