//! Replays dead letters, as `andiron dead-letters replay` does.

use std::sync::Arc;

use andiron_client::dead_letter::{DeadLetter, Reason};
use andiron_client::{AdminError, Client, ClientConfig, MetadataError, Transport};
use andiron_inspect::dead_letters::{
    Budget, Caller, Obstacle, Remedy, Replay, Report, Selection, group, transactional_id,
};
use andiron_metadata::acl::{Operation, Resource};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::call::Call;
use crate::host::Permissions;
use crate::limits::{REASON_BYTES_MAX, REPLAY_BLOCK_MS_MAX, REPLAY_BYTES_MAX, REPLAY_TIME_MAX};
use crate::reply::{Outcome, object};
use crate::{ApiError, Code, Exact, inventory};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    topic: String,
    reason: Option<String>,
    to: Option<String>,
    #[serde(default)]
    force: bool,
    #[serde(default)]
    execute: bool,
}

struct User {
    transport: Arc<dyn Transport>,
    acls: Permissions,
}

impl Caller for User {
    /// Unlike the console's other producer, this one is transactional, and so may send a request again.
    fn client(&self, mut config: ClientConfig) -> Client {
        (config.idempotence, config.retries, config.max_block_ms) = (true, i32::MAX, REPLAY_BLOCK_MS_MAX);
        Client::with_transport(config, Arc::clone(&self.transport))
    }

    fn may_write(&self, topic: &str) -> bool {
        (self.acls)(Operation::Write, Resource::Topic(topic))
    }
}

/// A dry run needs the same permissions, so that it shows what the replay will do.
async fn select(call: &Call<'_>, Parameters { topic, reason, to, .. }: &Parameters) -> Result<Selection, ApiError> {
    let partitions = inventory::select(&*call.topic(Operation::Read, topic).await?, &[])?;
    let selection = Selection { topic: topic.clone(), partitions, reason: reason.clone() };
    if selection.reasons().is_empty() {
        return Err(ApiError::invalid(format!("reason must be one of {}", Reason::ALL.map(Reason::name).join(", "))));
    }
    for reason in selection.reasons() {
        call.require(Operation::Read, Resource::Group(&group(topic, reason)))?;
    }
    call.require(Operation::Write, Resource::TransactionalId(&transactional_id(topic)))?;
    if let Some(to) = to {
        call.topic(Operation::Write, to).await?;
        if to == topic {
            return Err(ApiError::invalid(format!("{topic} is the dead-letter topic itself")));
        }
    }
    Ok(selection)
}

pub(super) async fn run(call: &Call<'_>, parameters: Parameters) -> Outcome {
    let budget = Some(Budget { deadline: Instant::now() + REPLAY_TIME_MAX, bytes_max: REPLAY_BYTES_MAX });
    if parameters.execute {
        call.require_writable()?;
    }
    let selection = select(call, &parameters).await?;
    let Parameters { topic, to, force, execute, .. } = parameters;
    let caller = Box::new(User { transport: Arc::clone(&call.transport), acls: Arc::clone(&call.rights.acls) });
    let (replay, admin) = (Replay { selection, to, is_dry_run: !execute, force, budget, caller }, call.client.admin());
    let permit = Arc::clone(&call.console.scans).acquire_owned().await.map_err(ApiError::unavailable)?;
    if execute {
        call.log_change("replay dead letters", &topic);
    }

    // A browser that disconnects must not leave a transaction open, which would hold up consumers.
    let task = tokio::spawn(async move {
        let (_permit, mut report) = (permit, Report::default());
        (replay.run(&admin, &mut report).await, report)
    });
    let (outcome, report) = task.await.map_err(ApiError::unavailable)?;
    outcome.map_err(|error| failure(&error, if execute { report.sent.values().sum() } else { 0 }))?;

    let count = |count: u64| Exact(count.cast_signed());
    let sent = report.sent.iter().map(|(topic, records)| json!({"topic": topic, "records": count(*records)}));
    object! {
        "executed": execute,
        "sent": sent.collect::<Vec<_>>(),
        "kept": count(report.kept()),
        "unsendable": report.unsendable.iter().map(|(letter, obstacle)| unsendable(letter, obstacle)).collect::<Vec<_>>(),
        "otherRecords": count(report.other_records),
        "partial": report.is_partial,
    }
}

fn failure(error: &anyhow::Error, sent: u64) -> ApiError {
    let code = match (error.downcast_ref(), error.downcast_ref()) {
        (Some(AdminError::Refused { code, .. }), _) | (_, Some(MetadataError::Refused { code, .. })) => {
            Code::of_kafka(*code)
        }
        _ => Code::Unavailable,
    };
    match sent {
        0 => code.with(format_args!("{error:#}")),
        _ => code.with(format_args!("{error:#}; records sent before that, which a new replay skips: {sent}")),
    }
}

fn unsendable(letter: &DeadLetter, Obstacle { reason, remedy }: &Obstacle) -> Value {
    let cut = |text: &str| text[..text.floor_char_boundary(REASON_BYTES_MAX)].to_owned();
    let remedy = remedy.map(|remedy| match remedy {
        Remedy::Force => "force",
        Remedy::AnyPartition => "to",
    });
    json!({"topic": cut(&letter.topic), "partition": letter.partition, "offset": Exact(letter.offset), "reason": cut(reason), "remedy": remedy})
}
