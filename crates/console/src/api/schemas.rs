//! The subjects of the schema registry.

use andiron_metadata::acl::Operation;
use andiron_registry::Version;
use andiron_registry::lines::{edits, indented};
use andiron_registry_client::{RegistryClient, Schema, escape};
use serde::Deserialize;
use serde_json::{Value, json};

use super::NoParameters;
use crate::ApiError;
use crate::call::Call;
use crate::registry::{Snapshot, guarding_topic, may_see};
use crate::reply::{Outcome, object};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfSubject {
    subject: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Diff {
    subject: String,
    from: i32,
    to: i32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Check {
    subject: String,
    schema: String,
}

async fn client_for(call: &Call<'_>, subject: &str) -> Result<RegistryClient, ApiError> {
    if subject.is_empty() {
        return Err(ApiError::invalid("the subject is empty"));
    }
    call.require(Operation::Read, guarding_topic(call, subject))?;
    Ok(Snapshot::take(call).await.client())
}

fn compatibility(client: &RegistryClient, subject: &str) -> Result<Value, ApiError> {
    Ok(client.get(&format!("/config/{}?defaultToGlobal=true", escape(subject)))?["compatibilityLevel"].clone())
}

pub(super) async fn list(call: &Call<'_>, _: NoParameters) -> Outcome {
    let snapshot = Snapshot::take(call).await;
    let (client, mut subjects) = (snapshot.client(), Vec::new());
    let versions: Vec<&Version> = snapshot.state()?.all_versions().filter(|version| !version.deleted).collect();

    for versions in versions.chunk_by(|a, b| a.subject == b.subject) {
        if let Some(latest) = versions.last()
            && may_see(call, &latest.subject)
        {
            subjects.push(json!({
                "name": *latest.subject,
                "type": latest.schema.kind.word(),
                "versions": versions.len(),
                "latestVersion": latest.number,
                "latestId": latest.id,
                "compatibility": compatibility(&client, &latest.subject).ok(),
            }));
        }
    }
    object! {"subjects": subjects}
}

pub(super) async fn describe(call: &Call<'_>, OfSubject { subject }: OfSubject) -> Outcome {
    let (client, mut versions) = (client_for(call, &subject).await?, Vec::new());
    for number in client.versions(&subject, false)? {
        let version = client.version(&subject, number)?;
        let references = version.schema.references.iter();
        let references = references
            .map(|of| json!({"name": of.name, "subject": of.qualified_subject(&subject), "version": of.version}));
        versions.push(json!({
            "version": number,
            "id": version.id,
            "type": version.schema.kind,
            "schema": indented(&version.schema.text),
            "references": references.collect::<Vec<_>>(),
        }));
    }
    object! {
        "name": subject,
        "compatibility": compatibility(&client, &subject)?,
        "mode": client.get(&format!("/mode/{}?defaultToGlobal=true", escape(&subject)))?["mode"],
        "versions": versions,
    }
}

pub(super) async fn diff(call: &Call<'_>, Diff { subject, from, to }: Diff) -> Outcome {
    let client = client_for(call, &subject).await?;
    let text = |number| {
        let schema = client.version(&subject, number)?.schema;
        andiron_inspect::serdes::comparable_text(&client, &subject, &schema).map_err(ApiError::invalid)
    };
    let (old, new) = (text(from)?, text(to)?);

    let edits = edits(&old.lines().collect::<Vec<_>>(), &new.lines().collect::<Vec<_>>());
    let lines = edits.into_iter().map(|(sign, text)| {
        let change = match sign {
            '-' => "removed",
            '+' => "added",
            _ => "same",
        };
        json!({"change": change, "text": text})
    });
    object! {"lines": lines.collect::<Vec<_>>()}
}

/// The text has the language and the references of the latest version.
pub(super) async fn check(call: &Call<'_>, Check { subject, schema: text }: Check) -> Outcome {
    let client = client_for(call, &subject).await?;
    let schema = Schema { text, ..client.version(&subject, -1)?.schema };
    let messages = client.incompatibilities(&subject, None, &schema, false)?;
    object! {"compatible": messages.is_empty(), "messages": messages}
}
