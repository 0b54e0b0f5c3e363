//! DescribeClientQuotas and AlterClientQuotas: quotas of users, client ids and IP addresses.

use std::collections::{BTreeMap, BTreeSet};

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{self, CLIENT_ID, IP, USER};
use andiron_metadata::image::QuotaEntity;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use andiron_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest, DescribeClientQuotasResponse};

use crate::forward::forward_whole;

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) fn describe(call: &Call<'_>, request: DescribeClientQuotasRequest, responder: Responder) {
    let response = DescribeClientQuotasResponse::default();
    let filter = match Filter::read(&request) {
        Ok(filter) => filter,
        Err((error, message)) => {
            let message = Some(StrBytes::from_string(message));
            responder.send(&response.with_error_code(error.code()).with_error_message(message).with_entries(None));
            return;
        }
    };
    let snapshot = call.snapshot();
    let found = snapshot.image.quotas().filter(|(entity, _)| filter.matches(entity));
    let entries = found.map(|(entity, values)| {
        let part = |(kind, name): (&String, &Option<String>)| {
            EntityData::default()
                .with_entity_type(StrBytes::from_string(kind.clone()))
                .with_entity_name(name.clone().map(StrBytes::from_string))
        };
        let value = |(key, value): (&String, &f64)| {
            ValueData::default().with_key(StrBytes::from_string(key.clone())).with_value(*value)
        };
        EntryData::default()
            .with_entity(entity.iter().map(part).collect())
            .with_values(values.iter().map(value).collect())
    });
    responder.send(&response.with_entries(Some(entries.collect())));
}

/// The entities that a request asks for.
struct Filter {
    /// Entity types with the name that they must have; `None` is the default entity.
    exact: BTreeMap<String, Option<String>>,
    /// Entity types that must be present with any name.
    any: BTreeSet<String>,
    /// Whether entities with further types are excluded.
    strict: bool,
}

impl Filter {
    fn read(request: &DescribeClientQuotasRequest) -> Result<Filter, (ErrorCode, String)> {
        let invalid = |message: String| Err((ErrorCode::InvalidRequest, message));
        let mut filter = Filter { exact: BTreeMap::new(), any: BTreeSet::new(), strict: request.strict };
        for component in &request.components {
            let kind = component.entity_type.to_string();
            if kind.is_empty() {
                return invalid("Invalid empty entity type.".into());
            }
            if filter.exact.contains_key(&kind) || filter.any.contains(&kind) {
                return invalid(format!("Entity type {kind} cannot appear more than once in the filter."));
            }
            if !matches!(kind.as_str(), USER | CLIENT_ID | IP) {
                return Err((ErrorCode::UnsupportedVersion, format!("Unsupported entity type {kind}")));
            }
            let unexpected_match =
                |what: &str| invalid(format!("Request specified {what}, but also specified a match string."));
            match (component.match_type, &component._match) {
                (EXACT, Some(name)) => _ = filter.exact.insert(kind, Some(name.to_string())),
                (EXACT, None) => {
                    return invalid("Request specified MATCH_TYPE_EXACT, but set match string to null.".into());
                }
                (DEFAULT, None) => _ = filter.exact.insert(kind, None),
                (DEFAULT, Some(_)) => return unexpected_match("MATCH_TYPE_DEFAULT"),
                (ANY, None) => _ = filter.any.insert(kind),
                (ANY, Some(_)) => return unexpected_match("MATCH_TYPE_SPECIFIED"),
                (other, _) => return invalid(format!("Unknown match type {other}")),
            }
        }

        let has = |kind: &str| filter.exact.contains_key(kind) || filter.any.contains(kind);
        if has(IP) && (has(USER) || has(CLIENT_ID)) {
            return invalid(
                "Invalid entity filter component combination. IP filter component should not be used with user or clientId filter component."
                    .into(),
            );
        }
        Ok(filter)
    }

    fn matches(&self, entity: &QuotaEntity) -> bool {
        let wanted = self.exact.len() + self.any.len();
        self.exact.iter().all(|(kind, name)| entity.get(kind) == Some(name))
            && self.any.iter().all(|kind| entity.contains_key(kind))
            && (!self.strict || entity.len() == wanted && wanted > 0)
    }
}

pub(crate) fn alter(call: &Call<'_>, request: AlterClientQuotasRequest, responder: Responder) {
    let convert = |result| match result {
        controller::Response::AlterClientQuotas(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, controller::Request::AlterClientQuotas, responder, convert);
}
