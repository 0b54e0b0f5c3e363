//! Names the node for which a request is meant. An address can lead to another node, for example while DNS has the old
//! address of a pod. Most requests fail there by themselves; ApiVersions and ListOffsets would not. Apache Kafka
//! ignores the field.

use std::collections::BTreeMap;

use bytes::Bytes;

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use crate::context::Context;

/// In a request the cluster's id and the node's; in a response of ApiVersions one byte, which is 1 if they are right.
const ADDRESSEE_TAG: i32 = 32_004;

/// The first version of ApiVersions with tagged fields.
pub const IDENTIFY_VERSION: i16 = 3;

type TaggedFields = BTreeMap<i32, Bytes>;

impl Context {
    /// The tagged fields of a request that is meant for this node of the cluster.
    pub fn addressed_to(&self, node_id: i32) -> TaggedFields {
        [(ADDRESSEE_TAG, format!("{}/{node_id}", self.cluster_id).into())].into()
    }

    /// Whether a request is meant for this node; `None` if it does not say.
    pub fn is_addressee(&self, fields: &TaggedFields) -> Option<bool> {
        let named = fields.get(&ADDRESSEE_TAG)?;
        Some(self.addressed_to(self.config.node_id).get(&ADDRESSEE_TAG) == Some(named))
    }

    /// Asks the receiver whether it is this node of the cluster.
    pub fn identify(&self, node_id: i32) -> ApiVersionsRequest {
        ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("andiron"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
            .with_unknown_tagged_fields(self.addressed_to(node_id))
    }

    /// The tagged fields of the response to [`Context::identify`].
    pub fn identity_for(&self, request: &TaggedFields) -> TaggedFields {
        self.is_addressee(request).map(|is| (ADDRESSEE_TAG, vec![u8::from(is)].into())).into_iter().collect()
    }
}

/// Reads the response to [`Context::identify`]; `None` if the receiver does not say.
pub fn is_identified(response: &ApiVersionsResponse) -> Option<bool> {
    response.unknown_tagged_fields.get(&ADDRESSEE_TAG).map(|answer| **answer == [1])
}
