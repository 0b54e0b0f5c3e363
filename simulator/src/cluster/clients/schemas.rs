//! A client of the schema registry. It registers schemas and reads them again, each time through any broker.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::Phase;
use super::connection::Client;
use crate::cluster::invariants::{Observation, Registration};

const SUBJECTS: [&str; 2] = ["keys", "values"];

/// The name of a schema's only field, which the schema's number follows.
const FIELD: &str = "number";

pub(super) async fn run(mut client: Client) -> Result<()> {
    let mut registered = Vec::new();
    loop {
        // All clients choose among the same few schemas, so that they register some at the same time and some again.
        let (subject, schema) = (client.random.pick(&SUBJECTS), client.now() / 2_000 + client.random.between(0, 2));
        let path = format!("/subjects/{subject}/versions");
        let response = call(&mut client, "POST", &path, &body(schema)).await?.context("a registration got 404")?;
        let id = response["id"].as_i64().context("a registration without an id")?;
        let registration = Registration { subject, schema, id, version: response["version"].as_i64() };
        client.report(Observation::Schema(registration));
        registered.push(registration);

        if client.phase() == Phase::Finish {
            break;
        }
        let earlier = client.random.pick(&registered);
        for registration in [registration, earlier] {
            read(&mut client, registration).await?;
        }
        client.sleep(2_500).await;
    }

    for subject in SUBJECTS {
        let mut version = 1;
        while let Some(found) = call(&mut client, "GET", &format!("/subjects/{subject}/versions/{version}"), "").await?
        {
            client.report(Observation::Schema(parse(subject, &found)?));
            registered.retain(|known| (known.subject, Some(known.id)) != (subject, found["id"].as_i64()));
            version += 1;
        }
    }
    for registration in registered {
        read(&mut client, registration).await?;
    }
    Ok(())
}

/// Looks an acknowledged registration up by its id or by its schema.
async fn read(client: &mut Client, registration: Registration) -> Result<()> {
    let Registration { subject, schema, id, .. } = registration;
    let found = if client.random.one_in(2) {
        let found = call(client, "GET", &format!("/schemas/ids/{id}"), "").await?;
        found.map(|found| Ok(Registration { schema: number(&found)?, ..registration }))
    } else {
        let found = call(client, "POST", &format!("/subjects/{subject}"), &body(schema)).await?;
        found.map(|found| parse(subject, &found))
    };
    let (broker, sent_at) = client.last_request;
    client.report(found.transpose()?.map_or(Observation::SchemaMissing { id, broker, sent_at }, Observation::Schema));
    Ok(())
}

/// Repeats a request until it succeeds; `None` stands for the status 404.
async fn call(client: &mut Client, method: &str, path: &str, body: &str) -> Result<Option<Value>> {
    loop {
        let broker = client.any_broker();
        if let Some(response) = client.send_to_registry(broker, format!("{method} {path} {body}")).await {
            match str::from_utf8(&response)?.split_once(' ').context("a response without a status")? {
                ("200", body) => return Ok(Some(serde_json::from_str(body)?)),
                ("404", _) => return Ok(None),
                (status, body) => ensure!(status.starts_with('5'), "{method} {path} got {status} {body}"),
            }
        }
        client.sleep(400).await;
    }
}

/// Any two of these Avro schemas are compatible.
fn body(schema: i64) -> String {
    let field = json!({ "name": format!("{FIELD}{schema}"), "type": "int", "default": 0 });
    json!({ "schema": json!({ "type": "record", "name": "Event", "fields": [field] }).to_string() }).to_string()
}

fn number(response: &Value) -> Result<i64> {
    let number = || response["schema"].as_str()?.split_once(FIELD)?.1.split_once('"')?.0.parse().ok();
    number().with_context(|| format!("an unknown schema in {response}"))
}

fn parse(subject: &'static str, response: &Value) -> Result<Registration> {
    let id = response["id"].as_i64().with_context(|| format!("no id in {response}"))?;
    Ok(Registration { subject, schema: number(response)?, id, version: response["version"].as_i64() })
}
