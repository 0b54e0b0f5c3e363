//! A request on the way to its handler. Its body and responder are private to this module, so a handler gets them only
//! through a method that states what the request requires.

use bytes::Bytes;

use andiron_broker_context::authorize::{Operation, Requirements, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_context::session::ListenerType;
use andiron_protocol::kafka::protocol::{Request, StrBytes};
use andiron_protocol::messages::ApiKey;
use andiron_protocol::{ErrorCode, frame};

use crate::call::{Call, Refusal};
use crate::error_response::ErrorResponse;
use crate::malformed;

/// Passes a request to the handler of its API.
pub type Route = fn(ApiKey, Incoming<'_, '_>) -> Result<(), Refusal>;

pub struct Incoming<'a, 'c> {
    key: ApiKey,
    call: &'a mut Call<'c>,
    body: Bytes,
    responder: Responder,
}

impl<'a, 'c> Incoming<'a, 'c> {
    pub(crate) fn new(key: ApiKey, call: &'a mut Call<'c>, body: Bytes, responder: Responder) -> Self {
        Incoming { key, call, body, responder }
    }

    pub fn listener_type(&self) -> ListenerType {
        self.call.session.listener_type
    }

    /// Every client may send the request.
    pub fn unrestricted<R: Request + 'static>(
        self,
        handler: impl FnOnce(&Call<'_>, R, Responder),
    ) -> Result<(), Refusal> {
        self.per_resource(&[], handler)
    }

    /// The handler runs only if the client may do `operation` on the cluster.
    pub fn on_cluster<R: ErrorResponse + 'static>(
        self,
        operation: Operation,
        handler: impl FnOnce(&Call<'_>, R, Responder),
    ) -> Result<(), Refusal> {
        let denial = self.cluster_denial(operation);
        self.per_resource(&[], |call, request: R, responder| match denial {
            None => handler(call, request, responder),
            Some((error, message)) => responder.send(&request.error_response(call.version, error, Some(message))),
        })
    }

    fn cluster_denial(&self, operation: Operation) -> Option<(ErrorCode, StrBytes)> {
        let error = self.call.permissions.check(operation, Resource::Cluster).err()?;
        Some((error, format!("Request {:?} needs {operation} permission.", self.key).into()))
    }

    /// The handler checks these operations, and can check no others, on each resource of the request or the response.
    pub fn per_resource<R: Request + 'static>(
        self,
        requirements: Requirements,
        handler: impl FnOnce(&Call<'_>, R, Responder),
    ) -> Result<(), Refusal> {
        let request = frame::decode::<R>(self.call.version, self.body)?;
        malformed::check(self.key, self.call.version, &request)?;
        self.call.permissions.limit_to(requirements);
        handler(self.call, request, self.responder);
        Ok(())
    }
}
