//! The schema registry's listener of a broker. It takes the steps that `crates/server` takes for one attempt at a request.
//! A request is the text `METHOD PATH BODY`, and a response `STATUS BODY`.

use andiron_broker::NodeStatus;
use andiron_registry::RegistryError;
use andiron_registry::rest::{self, HttpAnswer, HttpRequest, Media, Next};
use anyhow::{Context as _, Result};
use bytes::Bytes;

use super::Cluster;
use super::network::Outgoing;
use super::plan::CLUSTER_ID;

/// What a broker does next for a request.
pub(super) enum Step {
    CatchUp,
    /// Answers from the state, or makes the change.
    Route {
        is_current: bool,
    },
    /// Sends the request to the leader of `_schemas`.
    Forward(Media),
    Respond(Bytes),
}

fn respond(answer: Result<HttpAnswer, RegistryError>) -> Step {
    let answer = answer.unwrap_or_else(|error| Media::default().answer(Err(error)));
    Step::Respond(format!("{} {}", answer.status, answer.body).into())
}

fn parse(frame: &[u8]) -> Option<HttpRequest<'_>> {
    let (method, rest) = str::from_utf8(frame).ok()?.split_once(' ')?;
    let (path, body) = rest.split_once(' ')?;
    Some(HttpRequest { method, path, body: body.as_bytes(), ..HttpRequest::default() })
}

impl Cluster {
    pub(super) fn serves_registry(&self, id: i32) -> bool {
        self.machines[id as usize].node().is_some_and(|node| node.status() == NodeStatus::Ready)
    }

    pub(super) fn run_registry_step(&mut self, id: i32, call: u64, frame: &[u8], step: Step) -> Result<()> {
        let request = parse(frame).context("a malformed request to the registry")?;
        let (outbox, disk) = (self.network.outbox(), self.machine(id).disk.clone());
        let then = move |step| {
            if !disk.crashed() {
                let _ = outbox.send(Outgoing::Registry { call, step });
            }
        };
        let ran = self.run_on(id, |node, now| match step {
            Step::CatchUp => node.catch_up_schemas(now, move |is_current| then(Step::Route { is_current })),
            Step::Route { is_current } => match node.schemas().map(|state| rest::route(&request, &state, CLUSTER_ID)) {
                Ok(Next::Answer(answer)) if is_current || answer.status == 200 => then(respond(Ok(answer))),
                Ok(Next::Answer(_)) => then(respond(Err(RegistryError::UnknownLeader(String::new())))),
                Ok(Next::Change(change, media)) => node.change_schemas(now, change, move |result| match result {
                    Err(RegistryError::UnknownLeader(_)) => then(Step::Forward(media)),
                    result => then(respond(Ok(media.answer(result)))),
                }),
                Err(error) => then(respond(Err(error))),
            },
            Step::Forward(media) => node.forward_schema_request(&request, media, move |answer| then(respond(answer))),
            Step::Respond(_) => then(step),
        });
        ran.map(drop)
    }
}
