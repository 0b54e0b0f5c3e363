//! A request on the way to its handler. Its body and responder are private to this module, so a handler gets them only
//! through a method that states what the request requires.

use bytes::Bytes;

use andiron_protocol::frame::{self, FrameError};
use andiron_protocol::kafka::protocol::Request;
use andiron_protocol::messages::ApiKey;

use super::error_response::ErrorResponse;
use super::{Call, Refusal, Responder, malformed};
use crate::authorize::{Operation, Requirements, Resource};

pub(super) struct Incoming<'a, 'c> {
    key: ApiKey,
    call: &'a mut Call<'c>,
    body: Bytes,
    responder: Responder,
}

impl<'a, 'c> Incoming<'a, 'c> {
    pub(super) fn new(key: ApiKey, call: &'a mut Call<'c>, body: Bytes, responder: Responder) -> Self {
        Incoming { key, call, body, responder }
    }

    /// Reads and answers newer versions as this one.
    pub(super) fn at_most(mut self, version: i16) -> Self {
        self.call.version = self.call.version.min(version);
        self.responder.version = self.call.version;
        self
    }

    /// Every client may send the request.
    pub(super) fn unrestricted<R: Request + 'static>(
        self,
        handler: impl FnOnce(&Call<'_>, R, Responder),
    ) -> Result<(), Refusal> {
        self.per_resource(&[], handler)
    }

    /// The handler runs only if the client may do `operation` on the cluster.
    pub(super) fn on_cluster<R: ErrorResponse + 'static>(
        self,
        operation: Operation,
        handler: impl FnOnce(&Call<'_>, R, Responder),
    ) -> Result<(), Refusal> {
        let Err(error) = self.call.permissions.check(operation, Resource::Cluster) else {
            return self.unrestricted(handler);
        };

        let message = format!("Request {:?} needs {operation} permission.", self.key);
        let response = self.decode::<R>()?.error_response(self.call.version, error, Some(message.into()));
        self.responder.send(&response);
        Ok(())
    }

    /// The handler checks these operations, and can check no others, on each resource of the request or the response.
    pub(super) fn per_resource<R: Request + 'static>(
        self,
        requirements: Requirements,
        handler: impl FnOnce(&Call<'_>, R, Responder),
    ) -> Result<(), Refusal> {
        let request = self.decode()?;
        self.call.permissions.limit_to(requirements);
        handler(self.call, request, self.responder);
        Ok(())
    }

    fn decode<R: Request + 'static>(&self) -> Result<R, FrameError> {
        let (key, version) = (self.key, self.call.version);
        let request = frame::decode::<R>(version, self.body.clone())?;
        match malformed::defect(&request, version) {
            Some(reason) => Err(FrameError::Body { key, version, reason: reason.to_owned() }),
            None => Ok(request),
        }
    }
}
