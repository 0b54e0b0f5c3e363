//! Lowers the extension by which `DeltaTable` of delta-spark 4 talks to Spark Connect to the equivalent statements.

mod messages;

use prost_types::Any;

use self::messages::{ActionKind, CommandKind, DeltaCommand, DeltaRelation, RelationKind};
use super::{Lower, data_type_from_proto, decode, required};
use crate::{
    PlanError, proto,
    spec::{
        CatalogOperation, ChangedTable, Command, CreateTable, DataType, Expr, MergeAction, MergeActionKind,
        MergeIntoTable, NameParts, RelationNode, RestorePoint, SaveMode, Statement, StructField, StructType,
        TableChange, TableOperation, delta_path,
    },
    sql::{clustering_property, name_parts},
    types::schema_from_ddl,
};

pub(super) fn is_relation(any: &Any) -> bool {
    any.type_url.ends_with("/delta.connect.DeltaRelation")
}

pub(super) fn is_command(any: &Any) -> bool {
    any.type_url.ends_with("/delta.connect.DeltaCommand")
}

fn table_name(table: Option<messages::Table>) -> Result<NameParts, PlanError> {
    let messages::Table { path, name } = required(table.as_ref(), "a Delta table")?;
    path.as_ref().map_or_else(|| name_parts(name), |path| Ok(delta_path(&path.path)))
}

fn on_table(table: Option<messages::Table>, operation: TableOperation) -> Result<Statement, PlanError> {
    Ok(Statement::OnTable { table: table_name(table)?, operation })
}

impl Lower<'_> {
    pub(super) fn delta_relation(&mut self, any: &Any) -> Result<RelationNode, PlanError> {
        let report = |statement| Ok(RelationNode::Catalog(CatalogOperation::Report(Box::new(statement))));
        let DeltaRelation { kind } = decode(any.value.clone().into())?;
        let change = match kind.ok_or_else(|| PlanError::unsupported("this relation of Delta"))? {
            RelationKind::Scan(scan) => {
                let name = table_name(scan.table)?;
                return Ok(RelationNode::ReadTable { name, options: Vec::new(), is_streaming: false });
            }
            RelationKind::History(of) => return report(on_table(of.table, TableOperation::History { limit: None })?),
            RelationKind::Detail(of) => return report(on_table(of.table, TableOperation::Detail)?),
            RelationKind::IsDeltaTable(messages::Path { path }) => {
                return Ok(RelationNode::Catalog(CatalogOperation::IsDeltaTable { path }));
            }
            RelationKind::Convert(convert) => converted(convert)?,
            RelationKind::Restore(messages::Restore { table, version, timestamp }) => {
                let point = version.map_or(RestorePoint::Timestamp(timestamp), RestorePoint::Version);
                on_table(table, TableOperation::Restore(point))?
            }
            RelationKind::Optimize(messages::Optimize { table, filters, z_order }) => {
                let z_order = z_order.iter().map(|name| name_parts(name)).collect::<Result<_, _>>()?;
                on_table(table, TableOperation::Optimize { filters, z_order })?
            }
            RelationKind::Delete(delete) => Statement::Delete {
                target: self.changed_table(delete.target.as_ref())?,
                condition: self.condition(delete.condition.as_ref())?,
            },
            RelationKind::Update(update) => Statement::Update {
                target: self.changed_table(update.target.as_ref())?,
                assignments: self.delta_assignments(&update.assignments)?,
                condition: self.condition(update.condition.as_ref())?,
            },
            RelationKind::Merge(merge) => Statement::Merge(Box::new(MergeIntoTable {
                target: self.changed_table(merge.target.as_ref())?,
                source: self.relation(required(merge.source.as_ref(), "a merge's source")?)?,
                condition: self.expression(required(merge.condition.as_ref(), "a merge's condition")?)?,
                matched: self.delta_actions(&merge.matched)?,
                not_matched: self.delta_actions(&merge.not_matched)?,
                not_matched_by_source: self.delta_actions(&merge.not_matched_by_source)?,
                with_schema_evolution: merge.with_schema_evolution,
            })),
        };
        Ok(RelationNode::Change(Box::new(change)))
    }

    /// The table of a scan, with its last alias.
    fn changed_table(&mut self, target: Option<&proto::Relation>) -> Result<ChangedTable, PlanError> {
        let mut relation = self.relation(required(target, "the table to change")?)?;
        let mut table = ChangedTable::default();
        loop {
            table.plan_ids.extend(relation.plan_id);
            match relation.node {
                RelationNode::ReadTable { name, .. } => return Ok(ChangedTable { name, ..table }),
                RelationNode::SubqueryAlias { input, alias, .. } => {
                    table.alias.get_or_insert(alias);
                    relation = *input;
                }
                _ => return Err(PlanError::unsupported("changing anything but a table")),
            }
        }
    }

    fn condition(&mut self, condition: Option<&proto::Expression>) -> Result<Option<Expr>, PlanError> {
        condition.map(|condition| self.expression(condition)).transpose()
    }

    fn delta_assignments(&mut self, assignments: &[messages::Assignment]) -> Result<Vec<(Expr, Expr)>, PlanError> {
        let lower = |messages::Assignment { field, value }: &messages::Assignment| {
            let field = self.expression(required(field.as_ref(), "an assignment's column")?)?;
            Ok((field, self.expression(required(value.as_ref(), "an assignment's value")?)?))
        };
        assignments.iter().map(lower).collect()
    }

    fn delta_actions(&mut self, actions: &[messages::Action]) -> Result<Vec<MergeAction>, PlanError> {
        let lower = |messages::Action { condition, kind }: &messages::Action| {
            let kind = match required(kind.as_ref(), "a merge's action")? {
                ActionKind::Delete(_) => MergeActionKind::Delete,
                ActionKind::Update(set) => MergeActionKind::Update(self.delta_assignments(&set.all)?),
                ActionKind::UpdateStar(_) => MergeActionKind::UpdateStar,
                ActionKind::Insert(values) => MergeActionKind::Insert(self.delta_assignments(&values.all)?),
                ActionKind::InsertStar(_) => MergeActionKind::InsertStar,
            };
            Ok(MergeAction { condition: self.condition(condition.as_ref())?, kind })
        };
        actions.iter().map(lower).collect()
    }
}

fn converted(convert: messages::Convert) -> Result<Statement, PlanError> {
    let partition_columns = match (convert.partition_ddl, convert.partition_type.as_ref().map(data_type_from_proto)) {
        (Some(ddl), _) => schema_from_ddl(&ddl)?,
        (None, None) => StructType::default(),
        (None, Some(data_type)) => match data_type? {
            DataType::Struct(columns) => columns,
            _ => return Err(PlanError::invalid("a partition schema must be a struct")),
        },
    };
    Ok(Statement::OnTable {
        table: name_parts(&convert.name)?,
        operation: TableOperation::Convert { partition_columns },
    })
}

pub(super) fn command(any: &Any) -> Result<Command, PlanError> {
    let set = |table, properties| on_table(table, TableOperation::Alter(TableChange::SetProperties(properties)));
    let DeltaCommand { kind } = decode(any.value.clone().into())?;
    let statement = match kind.ok_or_else(|| PlanError::unsupported("this command of Delta"))? {
        CommandKind::Vacuum(messages::Vacuum { table, retain_hours }) => {
            on_table(table, TableOperation::Vacuum { retain_hours, is_dry_run: false })?
        }
        CommandKind::Generate(messages::WithName { table, name }) => {
            on_table(table, TableOperation::Generate { mode: name })?
        }
        CommandKind::UpgradeProtocol(messages::UpgradeProtocol { table, reader, writer }) => {
            let property = |(role, version): (&str, i32)| (format!("delta.min{role}Version"), version.to_string());
            set(table, [("Reader", reader), ("Writer", writer)].map(property).into())?
        }
        CommandKind::AddFeature(messages::WithName { table, name }) => {
            set(table, vec![(format!("delta.feature.{name}"), "supported".to_owned())])?
        }
        CommandKind::Create(create) => Statement::CreateTable(Box::new(created(create)?)),
        CommandKind::Clone(_) => return Err(PlanError::unsupported("DeltaTable.clone")),
        CommandKind::DropFeature(_) => return Err(PlanError::unsupported("DeltaTable.dropFeatureSupport")),
    };
    Ok(Command::Sql(Box::new(statement)))
}

fn created(create: messages::Create) -> Result<CreateTable, PlanError> {
    let messages::Create { mode, name, location, comment, columns, partitioning, properties, clustering } = create;

    let columns = columns.into_iter().map(column).collect::<Result<Vec<_>, _>>()?;
    Ok(CreateTable {
        bucket_by: None,
        sort_columns: Vec::new(),
        like: None,
        collation: None,
        name: match (name, &location) {
            (Some(name), _) => name_parts(&name)?,
            (None, location) => delta_path(required(location.as_ref(), "the name or location of the table")?),
        },
        schema: (!columns.is_empty()).then(|| StructType::new(columns)),
        provider: Some("delta".to_owned()),
        location,
        options: Vec::new(),
        properties: properties.into_iter().chain(clustering_property(&clustering)?).collect(),
        partitioning,
        transforms: Vec::new(),
        comment,
        query: None,
        mode: match mode {
            1 => SaveMode::ErrorIfExists,
            2 => SaveMode::Ignore,
            3 | 4 => SaveMode::Overwrite,
            _ => return Err(PlanError::invalid("an unknown mode of creating a table")),
        },
        must_exist: mode == 3,
    })
}

fn column(column: messages::Column) -> Result<StructField, PlanError> {
    let messages::Column { name, data_type, nullable, generated, comment, identity, metadata } = column;
    let data_type = data_type_from_proto(required(data_type.as_ref(), "a column's type")?)?;
    let mut field = StructField::new(name, data_type, nullable);
    field.metadata = super::types::parsed_metadata(metadata.as_deref())?;
    for (key, text) in [(StructField::GENERATED, generated), ("comment", comment)] {
        field.metadata.extend(text.map(|text| (key.to_owned(), text.into())));
    }
    if let Some(messages::Identity { start, step, allows_explicit_insert }) = identity {
        field.set_identity(start, step, allows_explicit_insert);
    }
    Ok(field)
}
