//! The one client of a topic whose tier is turned off and on, also at once. It changes the cleanup policy and stops the copies,
//! and in between writes and reads.

use andiron_protocol::ErrorCode;
use anyhow::Result;

use super::Phase;
use super::archivist::{EARLIEST, fetch, list_offset, read_all};
use super::connection::{Client, Route};
use super::operator::{TIERED, TOPIC_RESOURCE, alter_configs, create_topic, write_once};
use super::producer::Producer;
use crate::cluster::invariants::Observation;
use crate::cluster::plan::LEDGER;

type Setting = (&'static str, Option<&'static str>);

const ROUTE: Route = Route::Leader((LEDGER, 0));
const ON: Setting = (TIERED.0, Some("true"));
const OFF: Setting = (TIERED.0, Some("false"));
const DELETES: Setting = ("remote.log.delete.on.disable", Some("true"));
const COMPACT: Setting = ("cleanup.policy", Some("compact"));
const DELETE: Setting = ("cleanup.policy", Some("delete"));
const COPIES: Setting = ("remote.log.copy.disable", None);
const KEEPS_ALL: Setting = ("local.retention.bytes", Some("-2"));
const KEEPS_NONE: Setting = ("local.retention.bytes", Some("1"));

/// The requests that follow each other at once, while the tier is on and while it is off. Some are refused.
const WHILE_ON: [&[&[Setting]]; 9] = [
    &[&[OFF, DELETES, COMPACT]],
    &[&[OFF, DELETES, COMPACT]],
    &[&[OFF, DELETES], &[COMPACT]],
    &[&[(TIERED.0, None), DELETES]],
    &[&[OFF, DELETES], &[ON, COPIES, KEEPS_NONE]],
    &[&[OFF, DELETES], &[ON]],
    &[&[(COPIES.0, Some("true")), KEEPS_ALL]],
    &[&[COPIES, KEEPS_NONE]],
    &[&[COMPACT], &[OFF]],
];
const WHILE_OFF: [&[&[Setting]]; 6] = [
    &[&[ON, DELETE, COPIES, KEEPS_NONE]],
    &[&[ON, DELETE, COPIES, KEEPS_NONE]],
    &[&[DELETE], &[ON, COPIES, KEEPS_ALL]],
    &[&[ON, DELETE]],
    &[&[(DELETES.0, None)]],
    &[&[COMPACT]],
];

pub(super) async fn run(mut client: Client) -> Result<()> {
    let settings = [TIERED, ("local.retention.bytes", client.random.pick(&["1", "600", "-2"])), ("segment.ms", "700")];
    while !create_topic(&mut client, LEDGER, 1, &settings).await? {
        client.sleep(500).await;
    }
    let mut producer = Producer::new(13);
    let mut is_on = true;
    while client.phase() < Phase::Finish {
        for _ in 0..client.random.between(5, 35) {
            if client.phase() < Phase::Finish && !step(&mut client, &mut producer).await? {
                client.back_off(&ROUTE).await;
            }
            client.sleep(200).await;
        }
        if client.phase() == Phase::Faults {
            is_on = change_settings(&mut client, is_on).await?;
        }
    }
    read_all(&mut client, LEDGER).await
}

/// Returns whether the tier is probably on.
async fn change_settings(client: &mut Client, mut is_on: bool) -> Result<bool> {
    for settings in client.random.pick(if is_on { &WHILE_ON[..] } else { &WHILE_OFF[..] }) {
        let error = alter_configs(client, (TOPIC_RESOURCE, LEDGER), settings, &[ErrorCode::InvalidConfig]).await?;
        if let Some(switch) = settings.iter().find(|(key, _)| *key == TIERED.0).filter(|_| error.is_none()) {
            is_on = *switch == ON;
            client.report(Observation::Operation("switches of a tier"));
        }
    }
    Ok(is_on)
}

/// Returns whether the leader has done all that was asked.
async fn step(client: &mut Client, producer: &mut Producer) -> Result<bool> {
    let Some(leader) = client.find(&ROUTE).await? else { return Ok(false) };
    let Some(end) = write_once(client, producer, LEDGER, leader).await? else { return Ok(false) };
    if !client.random.one_in(3) {
        return Ok(true);
    }
    let Some(start) = list_offset(client, LEDGER, leader, EARLIEST).await? else { return Ok(false) };
    let offset = if client.random.one_in(2) { start } else { client.random.between(start.min(end), end) };
    client.report(Observation::LedgerRequest { broker: leader });
    Ok(fetch(client, LEDGER, leader, offset).await?.is_some())
}
