//! A pipeline's table in a catalog of its format, such as Iceberg's.

use andiron_catalog::plugins::Plugged;
use andiron_connector_api::connector::TableFormat;
use andiron_engine::Session;
use andiron_plan::spec::{
    CreateTable, DataType, DropKind, NewColumn, SaveMode, Statement, StructType, TableChange, TableOperation,
};
use andiron_plan::types::to_ddl;
use andiron_tables::schema_merge::{Leaves, SchemaMerge};
use andiron_values::SparkError;
use andiron_values::lengths::as_strings;

use super::{Change, OTHER_LAYOUT, Table, run};

impl<'a> Table<'a> {
    pub(super) async fn find_in_catalog(
        session: &Session,
        create: &'a CreateTable,
        is_materialized: bool,
        plugged: Plugged,
    ) -> Result<Self, SparkError> {
        let provider = plugged.provider;
        if let Some(other) = create.provider.as_ref().filter(|it| !it.eq_ignore_ascii_case(provider)) {
            return Err(SparkError::unsupported(format!("a table USING {other} in a catalog of {provider}")));
        }
        let location = plugged.entry().location;
        let existing = format_of(session, provider)?.schema(&location, session.conf()).await?;
        Ok(Self { create, is_materialized, provider, location, has_entry: existing.is_some(), existing })
    }

    /// Tells it from the earlier tables of its name.
    pub async fn id(&self, session: &Session) -> Result<Option<String>, SparkError> {
        let Some(format) = format_of(session, self.provider)?.rewindable() else { return Ok(None) };
        Ok(format.find(session.for_connectors(), &self.location).await?.map(|table| table.id))
    }

    /// The table can gain columns and fields of structs, and nothing else.
    pub(super) async fn plan_in_catalog(
        &self,
        session: &Session,
        kept: Option<&StructType>,
        needed: StructType,
    ) -> Result<Change, SparkError> {
        let Some(existing) = kept else {
            return Ok(Change { columns: needed, replaces: self.existing.is_some(), ..Change::default() });
        };
        let details = format_of(session, self.provider)?.details(&self.location, session.conf()).await?;
        if details.transforms != self.create.partition_transforms() {
            let message = "The table has other partitions than its statement. Change them with ALTER TABLE first.";
            return Err(SparkError::analysis(OTHER_LAYOUT, "42000", message));
        }
        self.check_declaration_in_catalog(existing)?;

        let leaf = |Leaves { held, incoming, .. }: Leaves<'_>| {
            let is_widened = matches!((held, incoming), (DataType::Integer, DataType::Byte | DataType::Short));
            if is_widened || *held == as_strings(incoming) { Ok(held.clone()) } else { Err(()) }
        };
        let merged =
            SchemaMerge { leaf: &leaf, add: &|all, new| all.fields.push(new.clone()) }.fields(existing, &needed);
        let fits = |all: &StructType| {
            added_fields(existing, all, &[]).is_some()
                && (!self.is_materialized || all.fields.len() == needed.fields.len())
        };
        let Some(columns) = merged.ok().filter(fits) else {
            let what = format!(
                "changing the columns ({}) of an {} table to ({})",
                to_ddl(existing),
                self.provider,
                to_ddl(&needed)
            );
            return Err(SparkError::unsupported(what).with_note("Change them with ALTER TABLE first."));
        };
        Ok(Change { columns, properties: self.new_properties(&details), ..Change::default() })
    }

    pub(super) async fn store_in_catalog(&self, session: &Session, change: Change) -> Result<(), SparkError> {
        let name = &self.create.name;
        let create = |mode| {
            let provider = Some(self.provider.to_owned());
            let create = CreateTable { schema: Some(change.columns.clone()), provider, mode, ..self.create.clone() };
            run(session, Statement::CreateTable(Box::new(create)))
        };
        if change.replaces {
            // This fails for a wrong definition while the table is still there. Only the DROP makes it forget its batches.
            create(SaveMode::Overwrite).await?;
            let name = name.clone();
            let statement =
                Statement::Drop { kind: DropKind::Table, name, if_exists: true, cascade: false, purge: false };
            run(session, statement).await?;
        }
        let Some(existing) = self.existing.as_ref().filter(|_| !change.replaces) else {
            let name = name[..name.len() - 1].to_vec();
            run(session, Statement::CreateDatabase { name, clauses: Vec::new(), if_not_exists: true }).await?;
            return create(SaveMode::Ignore).await;
        };

        let added = added_fields(existing, &change.columns, &[]).unwrap_or_default();
        if !added.is_empty() {
            let operation = TableOperation::Alter(TableChange::AddColumns(added));
            run(session, Statement::OnTable { table: name.clone(), operation }).await?;
        }
        self.set_properties(session, change.properties).await
    }
}

/// `grown` begins with the fields of `held`. None if it has grown within an array or a map.
fn added_fields(held: &StructType, grown: &StructType, parent: &[String]) -> Option<Vec<NewColumn>> {
    let mut added = Vec::new();
    for (at, field) in grown.fields.iter().enumerate() {
        match (held.fields.get(at).map(|held| &held.data_type), &field.data_type) {
            (None, _) => added.push(NewColumn { parent: parent.to_vec(), field: field.clone(), position: None }),
            (Some(DataType::Struct(held)), DataType::Struct(grown)) => {
                added.extend(added_fields(held, grown, &[parent, std::slice::from_ref(&field.name)].concat())?);
            }
            (Some(held), grown) if held == grown => {}
            _ => return None,
        }
    }
    Some(added)
}

fn format_of(session: &Session, provider: &str) -> Result<&'static dyn TableFormat, SparkError> {
    session.connectors().table_format(provider).ok_or_else(|| SparkError::data_source_not_found(provider))
}
