//! An acknowledged schema id is never lost and never changes its schema, and a subject's versions and schemas correspond one
//! to one. A leader of `_schemas` that has a successor and does not know it yet still answers from its own state.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

/// A schema of a subject, as a response shows it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Registration {
    pub(crate) subject: &'static str,
    /// The number from which clients make the schema's text.
    pub(crate) schema: i64,
    pub(crate) id: i64,
    pub(crate) version: Option<i64>,
}

#[derive(Default)]
pub(super) struct RegisteredSchemas {
    schemas_by_id: BTreeMap<i64, i64>,
    ids_by_schema: BTreeMap<i64, i64>,
    schemas_by_version: BTreeMap<(&'static str, i64), i64>,
    versions_by_schema: BTreeMap<(&'static str, i64), i64>,
    /// When a broker last acted as a leader of `_schemas` that had a successor.
    deposed_at: i64,
}

impl RegisteredSchemas {
    pub(super) fn note_deposed(&mut self, now: i64) {
        self.deposed_at = now;
    }

    pub(super) fn check(&mut self, Registration { subject, schema, id, version }: Registration) -> Result<()> {
        let first = *self.schemas_by_id.entry(id).or_insert(schema);
        ensure!(first == schema, "id {id} stands for schemas {first} and {schema}");
        let first = *self.ids_by_schema.entry(schema).or_insert(id);
        ensure!(first == id, "schema {schema} has the ids {first} and {id}");

        let Some(version) = version else { return Ok(()) };
        let first = *self.schemas_by_version.entry((subject, version)).or_insert(schema);
        ensure!(first == schema, "version {version} of {subject} stands for schemas {first} and {schema}");
        let first = *self.versions_by_schema.entry((subject, schema)).or_insert(version);
        ensure!(first == version, "schema {schema} has the versions {first} and {version} of {subject}");
        Ok(())
    }

    pub(super) fn check_missing(&self, id: i64, broker: i32, sent_at: i64) -> Result<()> {
        ensure!(self.deposed_at >= sent_at, "node{broker} does not know the acknowledged schema with id {id}");
        Ok(())
    }
}
