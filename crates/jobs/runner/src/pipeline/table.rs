//! A streaming table or materialized view: which columns its flows give it, and how it is created or brought up to its
//! statement.

mod declaration;
mod in_catalog;

use andiron_catalog::{PlannedTable, catalogs, databases, plugins, tables, views};
use andiron_connector_api::connector::{TableDetails, TableFormat as _, TableWrite};
use andiron_connector_api::options::table_write;
use andiron_delta::{Assignment, DeltaWrite};
use andiron_engine::Session;
use andiron_plan::spec::{
    Command, CreateTable, DataType, Expr, Literal, LocalRelation, NamedExpr, ReadSource, Relation, RelationNode,
    SaveMode, Statement, StructField, StructType, TableChange, TableOperation, Write, WriteStreamStart, WriteTarget,
    clustering,
};
use andiron_plan::types::{catalog_string, simple_string, to_ddl};
use andiron_store::{Location, catalog};
use andiron_tables::auto_cdc;
use andiron_tables::mirror::DELETED_KEYS;
use andiron_tables::schema_merge::{Leaves, SchemaMerge};
use andiron_tables::widening::{Growth, grown_fields};
use andiron_values::lengths::as_strings;
use andiron_values::types::nullable_schema;
use andiron_values::{Options, SparkError};
use futures::TryStreamExt as _;

const OTHER_TYPE: &str = "DELTA_FAILED_TO_MERGE_FIELDS";
const OTHER_LAYOUT: &str = "CANNOT_UPDATE_PARTITION_COLUMNS";

pub(super) struct Table<'a> {
    create: &'a CreateTable,
    is_materialized: bool,
    provider: &'static str,
    /// Its folder, or its full name in a catalog of its format.
    pub location: String,
    /// None if no table is there.
    existing: Option<StructType>,
    has_entry: bool,
}

/// What [`Table::store`] makes of a table.
#[derive(Default)]
pub(super) struct Change {
    pub columns: StructType,
    properties: Vec<(String, String)>,
    /// Whether the table gives way to an empty one.
    replaces: bool,
    /// Whether it then also forgets the events of AUTO CDC.
    starts_over: bool,
    /// Whether the next refresh of a materialized view gives it other columns.
    overwrites_schema: bool,
}

/// When an existing table gives way to that of the statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replace {
    Never,
    /// For other types or partitions, while it has no rows.
    IfEmpty,
    Always,
}

impl<'a> Table<'a> {
    /// A table at a LOCATION may exist although this node's catalog lacks it.
    pub async fn find(session: &Session, create: &'a CreateTable, is_materialized: bool) -> Result<Self, SparkError> {
        if create.name.len() > 2 {
            let plugged = plugins::table(session, &create.name)?;
            let plugged = plugged.ok_or_else(|| catalogs::nested_namespace(&create.name))?;
            return Self::find_in_catalog(session, create, is_materialized, plugged).await;
        }
        plugins::require_warehouse(session, &create.name, "a table of a pipeline")?;
        let name = &create.name;
        let entry = tables::find(session, &create.name).await?;
        if views::is_stored(session, name).await? {
            return Err(tables::exists(name).with_note("It is a view."));
        }
        let normal = |path: &str| {
            let location = Location::parse_catalog(path, session.conf())?;
            Ok::<_, SparkError>(location.absolute().plain().trim_end_matches('/').to_owned())
        };
        let location = match (&entry, &create.location) {
            (Some(entry), _) if !entry.provider.eq_ignore_ascii_case(andiron_delta::NAME) => {
                return Err(tables::exists(name).with_note(&format!("It has the format {}.", entry.provider)));
            }
            (Some(entry), Some(given)) if normal(&entry.location)? != normal(given)? => {
                return Err(tables::exists(name).with_note(&format!("It is at {}, not at {given}.", entry.location)));
            }
            (Some(entry), _) => entry.location.clone(),
            (None, Some(given)) => given.clone(),
            (None, None) => tables::managed_location(session, name).await?.plain(),
        };
        let existing = andiron_delta::Delta.schema(&location, session.conf()).await?;
        Ok(Self {
            create,
            is_materialized,
            provider: andiron_delta::NAME,
            location,
            existing,
            has_entry: entry.is_some(),
        })
    }

    pub fn is_delta(&self) -> bool {
        self.provider == andiron_delta::NAME
    }

    pub fn exists(&self) -> bool {
        self.existing.is_some()
    }

    pub fn has_columns(&self) -> bool {
        self.create.schema.is_some()
    }

    pub async fn has_rows(&self, session: &Session) -> Result<bool, SparkError> {
        if self.existing.is_none() {
            return Ok(false);
        }
        let format = Some(self.provider.to_owned());
        let read = RelationNode::ReadSource(ReadSource {
            format,
            paths: vec![self.location.clone()],
            ..ReadSource::default()
        });
        let first = RelationNode::Limit { input: Box::new(read.into()), limit: Expr::Literal(Literal::Integer(1)) };
        let batches: Vec<_> = session.execute(&first.into()).await?.batches.try_collect().await?;
        Ok(batches.iter().any(|batch| batch.num_rows() > 0))
    }

    /// The columns that the table needs so far, with those of one more flow.
    pub fn with_flow(&self, needed: Option<StructType>, of_flow: &StructType) -> Result<StructType, SparkError> {
        let mut of_flow = nullable_schema(&of_flow.without_udts());
        of_flow.fields.iter_mut().for_each(|field| field.metadata.retain(|key, _| key == "comment"));
        let Some(mut needed) = needed.or_else(|| self.create.schema.clone()) else { return Ok(of_flow) };
        declaration::add_columns_of_auto_cdc(&mut needed, &of_flow)?;
        let table = self.create.name.join(".");
        let undeclared =
            |message| SparkError::analysis("USER_SPECIFIED_AND_INFERRED_SCHEMA_NOT_COMPATIBLE", "42000", message);
        let all = merged(&needed, &of_flow).map_err(|conflict| {
            let message = format!("The query does not fit the other columns of {table}: {conflict}. Add a CAST.");
            if self.has_columns() {
                undeclared(message)
            } else {
                SparkError::analysis("UNABLE_TO_INFER_PIPELINE_TABLE_SCHEMA", "42KD9", message)
            }
        })?;
        if self.has_columns() && all != needed {
            let declared = to_ddl(&needed);
            let found = to_ddl(&of_flow);
            let message =
                format!("The query has columns that {table} does not declare.\nDeclared: {declared}\nQuery: {found}");
            return Err(undeclared(message));
        }
        Ok(all)
    }

    /// Checks that the table can get the columns and clauses, without changing it. `needed` is None if no flow has told.
    pub async fn plan(
        &self,
        session: &Session,
        needed: Option<StructType>,
        replace: Replace,
    ) -> Result<Change, SparkError> {
        let needed = needed.or_else(|| self.create.schema.clone()).unwrap_or_default();
        if replace == Replace::Always {
            return Ok(Change { starts_over: true, ..self.plan_from(session, None, needed).await? });
        }
        let planned = self.plan_from(session, self.existing.as_ref(), needed.clone()).await;
        let class = planned.as_ref().err().and_then(SparkError::class);
        if replace == Replace::IfEmpty
            && self.is_delta()
            && matches!(class, Some(OTHER_TYPE | OTHER_LAYOUT | declaration::OTHER_DECLARATION))
            && !self.has_rows(session).await?
        {
            return self.plan_from(session, None, needed).await;
        }
        planned
    }

    /// `kept` has the columns that stay.
    async fn plan_from(
        &self,
        session: &Session,
        kept: Option<&StructType>,
        needed: StructType,
    ) -> Result<Change, SparkError> {
        if !self.is_delta() {
            return self.plan_in_catalog(session, kept, needed).await;
        }
        let CreateTable { partitioning, properties, .. } = self.create;
        let mut write = DeltaWrite {
            path: self.location.clone(),
            mode: SaveMode::Append,
            txn: None,
            partition_by: Vec::new(),
            merge_schema: true,
            overwrite_schema: false,
            dynamic_partitions: false,
            replaced: None,
            assignment: Assignment::Lossless,
            streaming: None,
            user_metadata: None,
            table: TableWrite { by_name: true, ..TableWrite::default() },
            options: Options::default(),
        };
        let Some(existing) = kept else {
            if !self.has_entry {
                tables::check_database_can_exist(session, &self.create.name).await?;
            }
            let replaces = self.existing.is_some();
            if replaces {
                write.mode = SaveMode::Overwrite;
                write.overwrite_schema = true;
                write.table.replaces = true;
            }
            write.partition_by = partitioning.clone();
            write.table.declared = Some(needed.clone());
            write.table.properties = properties.clone();
            andiron_delta::prepare(session.for_connectors(), &needed, &write).await?;
            return Ok(Change { columns: needed, replaces, ..Change::default() });
        };

        let details = andiron_delta::Delta.details(&self.location, session.conf()).await?;
        let wanted = layout(partitioning, properties);
        let found = layout(&details.partition_by, &details.properties);
        if !wanted.eq_ignore_ascii_case(&found) {
            let message =
                format!("The statement has {wanted}, but the table has {found}. Use another table, or drop this one.");
            return Err(SparkError::analysis(OTHER_LAYOUT, "42000", message));
        }
        let properties = self.new_properties(&details);
        let overwrites_schema = self.is_materialized && names_and_types(existing) != names_and_types(&needed);
        self.check_declaration(existing, overwrites_schema)?;
        if overwrites_schema {
            return Ok(Change { columns: needed, properties, overwrites_schema, ..Change::default() });
        }
        let advice = "A column of a streaming table keeps its type. Add a CAST, or give the column another name.";
        andiron_delta::prepare(session.for_connectors(), &without_identities(&needed), &write)
            .await
            .map_err(|error| if error.class() == Some(OTHER_TYPE) { error.with_note(advice) } else { error })?;
        let columns = grown_fields(existing, &nullable_schema(&needed), Growth::Fields);
        Ok(Change { columns, properties, ..Change::default() })
    }

    fn new_properties(&self, details: &TableDetails) -> Vec<(String, String)> {
        let CreateTable { properties, comment, .. } = self.create;
        // Delta stores its own keys in its own spelling.
        let is_new = |(key, value): &&(String, String)| {
            let is_same = |held: &str| held == key || held.starts_with("delta.") && held.eq_ignore_ascii_case(key);
            key != clustering::PROPERTY && !details.properties.iter().any(|held| is_same(&held.0) && held.1 == *value)
        };
        let mut properties = Vec::from_iter(properties.iter().filter(is_new).cloned());
        if let Some(comment) = comment
            && details.comment.as_ref().is_none_or(|held| held != comment)
        {
            properties.push(("comment".to_owned(), comment.clone()));
        }
        properties
    }

    pub fn planned(&self, change: &Change) -> PlannedTable {
        PlannedTable { provider: self.provider, location: self.location.clone(), columns: change.columns.clone() }
    }

    /// Fits the query of a flow to the table.
    pub fn fit(&self, start: &mut WriteStreamStart, of_flow: &StructType, change: &Change) -> Result<(), SparkError> {
        start.format = self.provider.to_owned();
        let query = start.input.clone();
        start.input = if start.option(auto_cdc::OPTION).is_some() {
            self.as_stored(query, of_flow, &change.columns)?
        } else if !self.is_delta() || change.overwrites_schema && self.has_columns() {
            let schema = DataType::Struct(nullable_schema(&andiron_values::lengths::stored(&change.columns)));
            RelationNode::ToSchema { input: Box::new(query), schema }.into()
        } else {
            self.with_partitions(query, of_flow, change)
        };
        if change.overwrites_schema {
            start.options.push((table_write::OVERWRITE_SCHEMA.key.to_owned(), "true".to_owned()));
            start.partitioning_columns.clone_from(&self.create.partitioning);
        }
        Ok(())
    }

    /// Gives the rows of a flow the partition columns that they lack, which Delta would not fill with nulls.
    fn with_partitions(&self, query: Relation, of_flow: &StructType, change: &Change) -> Relation {
        let is_missing = |field: &&StructField| {
            self.create.partitioning.iter().any(|name| name.eq_ignore_ascii_case(&field.name))
                && of_flow.fields.iter().all(|own| !own.name.eq_ignore_ascii_case(&field.name))
                && !field.metadata.contains_key(StructField::GENERATED)
        };
        let null = |field: &StructField| {
            let expr = Expr::Literal(Literal::Null(as_strings(&field.data_type)));
            NamedExpr { name: field.name.clone(), expr, metadata: None }
        };
        let columns = Vec::from_iter(change.columns.fields.iter().filter(is_missing).map(null));
        with_columns(query, columns)
    }

    /// Each step is atomic, and the next start does those that are missing.
    pub async fn store(&self, session: &Session, change: Change) -> Result<(), SparkError> {
        if !self.is_delta() {
            return self.store_in_catalog(session, change).await;
        }
        let Change { columns, properties, replaces, starts_over, .. } = change;
        if starts_over {
            self.forget_events(session).await?;
        }
        let name = &self.create.name;
        let provider = andiron_delta::NAME.to_owned();
        let Some(existing) = &self.existing else {
            let location = (self.create.location.is_some() || self.has_entry).then(|| self.absolute_location(session));
            if self.has_entry {
                tables::forget(session, name).await?;
            }
            create_database(session, name).await?;
            let create = CreateTable { schema: Some(columns), location, mode: SaveMode::Ignore, ..self.create.clone() };
            return run(session, Statement::CreateTable(Box::new(create))).await;
        };
        if !self.has_entry {
            // The pipeline has found the table, and has not claimed its folder, so DROP TABLE must keep that.
            let entry = tables::TableEntry::new(provider.clone(), self.location.clone(), true);
            tables::remember(session, name, entry).await?;
        }
        if replaces {
            let create =
                CreateTable { schema: Some(columns), location: None, mode: SaveMode::Overwrite, ..self.create.clone() };
            return run(session, Statement::CreateTable(Box::new(create))).await;
        }
        // A materialized view loses columns and changes their types only with its rows.
        let columns = grown_fields(existing, &nullable_schema(&columns), Growth::Fields);
        if columns != *existing {
            if let Some(job) = session.job() {
                let added =
                    StructType::new(columns.fields.iter().filter(|field| !existing.fields.contains(field)).cloned());
                job.announce(format!("the columns {} of the table {}", to_ddl(&added), name.join("."))).await?;
            }
            let no_rows = Write {
                input: RelationNode::LocalRelation(LocalRelation {
                    data: None,
                    schema: Some(andiron_values::lengths::stored(&without_identities(&columns))),
                })
                .into(),
                source: Some(provider),
                target: WriteTarget::Path(self.location.clone()),
                mode: SaveMode::Append,
                sort_columns: Vec::new(),
                partitioning_columns: Vec::new(),
                bucket_by: None,
                options: vec![(table_write::MERGE_SCHEMA.key.to_owned(), "true".to_owned())],
                clustering_columns: Vec::new(),
            };
            session.command(&Command::Write(no_rows)).await?;
        }
        self.set_properties(session, properties).await
    }

    /// A relative LOCATION of a pipeline is in the working directory, whereas CREATE TABLE would look in the database's folder.
    fn absolute_location(&self, session: &Session) -> String {
        let entry = tables::TableEntry::new(self.provider, &self.location, true);
        entry.with_absolute_location(session.conf()).location
    }

    /// Removes the second table of AUTO CDC from a Delta table.
    pub async fn forget_events(&self, session: &Session) -> Result<(), SparkError> {
        let events = Location::parse_catalog(&self.location, session.conf())?.join(DELETED_KEYS);
        if catalog::is_directory(&events).await? {
            catalog::remove_directory(&events).await?;
        }
        Ok(())
    }

    async fn set_properties(&self, session: &Session, properties: Vec<(String, String)>) -> Result<(), SparkError> {
        if properties.is_empty() {
            return Ok(());
        }
        let operation = TableOperation::Alter(TableChange::SetProperties(properties));
        run(session, Statement::OnTable { table: self.create.name.clone(), operation }).await
    }
}

/// Creates the database of a table if it is missing, which CREATE TABLE does not.
async fn create_database(session: &Session, table: &[String]) -> Result<(), SparkError> {
    let (database, _) = tables::parts(session, table)?;
    let name = vec![database];
    if databases::exists(session, &name).await? {
        return Ok(());
    }
    run(session, Statement::CreateDatabase { name, clauses: Vec::new(), if_not_exists: true }).await
}

pub(super) async fn run(session: &Session, statement: Statement) -> Result<(), SparkError> {
    session.command(&Command::Sql(Box::new(statement))).await.map(drop)
}

fn with_columns(query: Relation, columns: Vec<NamedExpr>) -> Relation {
    if columns.is_empty() { query } else { RelationNode::WithColumns { input: Box::new(query), columns }.into() }
}

/// The columns that a write may have.
fn without_identities(columns: &StructType) -> StructType {
    StructType::new(columns.fields.iter().filter(|field| !field.is_identity()).cloned())
}

fn names_and_types(columns: &StructType) -> String {
    catalog_string(&as_strings(&DataType::Struct(columns.clone())))
}

fn layout(partitions: &[String], properties: &[(String, String)]) -> String {
    match clustering::columns(properties) {
        columns if !columns.is_empty() => format!("CLUSTER BY ({})", columns.join(", ")),
        _ if !partitions.is_empty() => format!("PARTITIONED BY ({})", partitions.join(", ")),
        _ => "neither PARTITIONED BY nor CLUSTER BY".to_owned(),
    }
}

/// The fields of both. As in Spark, their types must be the same. The error describes two that are not.
fn merged(held: &StructType, incoming: &StructType) -> Result<StructType, String> {
    let leaf = |Leaves { held, incoming, incoming_field, .. }: Leaves<'_>| match (held, incoming) {
        (DataType::Null, only) | (only, DataType::Null) => Ok(only.clone()),
        _ if as_strings(held) == as_strings(incoming) => Ok(held.clone()),
        _ => {
            let name = &incoming_field.name;
            Err(format!("`{name}` is {} here and {} there", simple_string(incoming), simple_string(held)))
        }
    };
    SchemaMerge { leaf: &leaf, add: &|all, new| all.fields.push(new.clone()) }.fields(held, incoming)
}
