//! ALTER TABLE: a version with other properties, columns or constraints. No data file changes.

mod columns;
mod sync_identity;

use andiron_connector_api::connector::{ConnectorSession, TargetTable, count_rows};
use andiron_plan::spec::{DataType, StructType, TableChange};
use andiron_plan::sql;
use andiron_tables::relations::{fails, filtered, has_subquery, projected};
use andiron_values::SparkError;
use serde_json::{Map, Value, json};

use crate::commit::Operation;
use crate::data_file::FileChanges;
use crate::log::Table;
use crate::properties::{self, IN_COMMIT_TIMESTAMPS_TIMESTAMP, IN_COMMIT_TIMESTAMPS_VERSION, Properties};
use crate::reads::{Predicate, ReadFiles};
use crate::rules::CONSTRAINTS;
use crate::scan::Scan;
use crate::transaction::Transaction;
use crate::{dml, features, mapping, replace, schema};

/// The name and the parameters of the operation in the table's history.
type Described = (&'static str, Vec<(&'static str, String)>);

/// The metadata that is being changed.
struct Altered<'a> {
    session: &'a dyn ConnectorSession,
    table: &'a Table,
    /// The table in messages.
    name: &'a str,
    /// With the types CHAR and VARCHAR.
    schema: StructType,
    partition_by: Vec<String>,
    configuration: Map<String, Value>,
    description: Value,
}

pub(super) async fn alter(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    change: &TableChange,
) -> Result<(), SparkError> {
    let (table, mut plan) = dml::open(session, target).await?;
    let mut transaction = Transaction::begin_plain(session, &table).await?;
    let mut altered = Altered {
        session,
        table: &table,
        name: target.name.as_ref().unwrap_or(&target.path),
        schema: schema::with_lengths(plan.schema.clone()),
        partition_by: plan.partition_by.clone(),
        configuration: plan.after.configuration(),
        description: plan.after.metadata["description"].clone(),
    };

    let (name, parameters) = match change {
        TableChange::SetProperties(properties) => altered.set_properties(properties)?,
        TableChange::UnsetProperties { keys, if_exists } => altered.unset_properties(keys, *if_exists),
        TableChange::ClusterBy(names) => {
            plan.cluster_by(names)?;
            ("CLUSTER BY", vec![("newClusteringColumns", names.join(","))])
        }
        TableChange::AddColumns(columns) => altered.add_columns(columns)?,
        TableChange::DropColumns { names, if_exists } => match altered.drop_columns(names, *if_exists).await? {
            Some(described) => described,
            None => return Ok(()),
        },
        TableChange::RenameColumn { name, to } => altered.rename_column(name, to).await?,
        TableChange::ChangeColumns(changes) => {
            for (name, change) in changes {
                if change.syncs_identity {
                    transaction.record_read(Predicate::All, ReadFiles::Selected);
                    altered.sync_identity(name).await?;
                }
            }
            altered.change_columns(changes, &plan.after.protocol)?
        }
        TableChange::AddConstraint { name, condition } => {
            transaction.record_read(Predicate::All, ReadFiles::Selected);
            altered.add_constraint(name, condition).await?
        }
        TableChange::DropConstraint { name, if_exists } => altered.drop_constraint(name, *if_exists)?,
        TableChange::Layout(change) => {
            return Err(SparkError::unsupported(format!("{} of a Delta table", change.name())));
        }
    };

    let Altered { mut schema, partition_by, configuration, description, .. } = altered;
    mapping::change_mode(&mut schema, &plan.after.configuration(), &configuration)?;
    schema::check_changed_types(&plan.schema, &schema)?;
    plan.after.metadata["configuration"] = configuration.into();
    plan.after.metadata["description"] = description;
    plan.after.metadata["partitionColumns"] = partition_by.clone().into();
    plan.partition_by = partition_by;
    plan.set_schema(schema)?;
    Properties::of(&plan.after).check_stats_columns(&plan.schema, &plan.partition_by)?;
    features::check_writable(&target.path, &plan.after.protocol, &plan.schema)?;
    crate::manifest::check(&plan.after, table.files()?)?;
    transaction.commit(&plan, &Operation::new(name, parameters, []), &FileChanges::default()).await.map(drop)
}

fn constraint_key(name: &str) -> String {
    format!("{CONSTRAINTS}{}", name.to_lowercase())
}

impl Altered<'_> {
    fn set_properties(&mut self, properties: &[(String, String)]) -> Result<Described, SparkError> {
        let mut set = Map::new();
        for (key, value) in properties {
            let (key, value) = properties::validate(self.session, key, value)?;
            if key.starts_with(CONSTRAINTS) {
                let message = "Please use ALTER TABLE ADD CONSTRAINT to add CHECK constraints.";
                return Err(SparkError::analysis("DELTA_ADD_CONSTRAINTS", "0A000", message));
            }
            set.insert(key, value.into());
        }

        let parameters = vec![("properties", json!(set).to_string())];
        if let Some(comment) = set.remove("comment") {
            self.description = comment;
        }
        self.configuration.extend(set);
        Ok(("SET TBLPROPERTIES", parameters))
    }

    /// A key that is not set is no error. The highest column id stays, or a new column could read a dropped one.
    fn unset_properties(&mut self, keys: &[String], if_exists: bool) -> Described {
        let keys: Vec<&str> = keys.iter().map(|key| properties::stored_key(key)).collect();
        // These record the table's past, which readers need.
        let is_maintained =
            |key: &str| [mapping::MAX_ID, IN_COMMIT_TIMESTAMPS_VERSION, IN_COMMIT_TIMESTAMPS_TIMESTAMP].contains(&key);
        self.configuration.retain(|key, _| is_maintained(key) || !keys.contains(&properties::stored_key(key)));
        if keys.contains(&"comment") {
            self.description = Value::Null;
        }
        ("UNSET TBLPROPERTIES", vec![("properties", json!(keys).to_string()), ("ifExists", if_exists.to_string())])
    }

    async fn add_constraint(&mut self, name: &str, text: &str) -> Result<Described, SparkError> {
        if let Some(old) = self.configuration.get(&constraint_key(name)).and_then(Value::as_str) {
            let message = format!("Constraint '{name}' already exists. Drop it first. It is: {old}");
            return Err(SparkError::analysis("DELTA_CONSTRAINT_ALREADY_EXISTS", "42710", message));
        }

        let (session, condition) = (self.session, sql::expression(text)?);
        if has_subquery(&condition) {
            return Err(SparkError::unsupported("a subquery in a CHECK constraint"));
        }
        let rows = replace::rows(session, self.table, None, Scan::default()).await?;
        let value = session.resolved_over(rows.clone(), |rows| projected(rows, vec![condition.clone()]));
        if value.await?.schema()?.fields.iter().any(|field| field.data_type != DataType::Boolean) {
            let message = format!("CHECK constraint '{name}' ({text}) should be a boolean expression.");
            return Err(SparkError::analysis("DELTA_NON_BOOLEAN_CHECK_CONSTRAINT", "42621", message));
        }
        let violating = session.resolved_over(rows, |rows| filtered(rows, fails(&condition))).await?;
        let count = count_rows(session, &violating).await?;
        if count > 0 {
            let message = format!("{count} rows in {} violate the new CHECK constraint ({text})", self.name);
            return Err(SparkError::analysis("DELTA_NEW_CHECK_CONSTRAINT_VIOLATION", "23512", message));
        }

        self.configuration.insert(constraint_key(name), text.into());
        Ok(("ADD CONSTRAINT", vec![("name", name.to_owned()), ("expr", text.to_owned())]))
    }

    fn drop_constraint(&mut self, name: &str, if_exists: bool) -> Result<Described, SparkError> {
        let old = self.configuration.remove(&constraint_key(name));
        if old.is_none() && !if_exists {
            let message = format!("Cannot drop nonexistent constraint {name} from table {}. Use IF EXISTS.", self.name);
            return Err(SparkError::analysis("DELTA_CONSTRAINT_DOES_NOT_EXIST", "42704", message));
        }
        let mut parameters = vec![("name", name.to_owned()), ("existed", old.is_some().to_string())];
        parameters.extend(old.as_ref().and_then(Value::as_str).map(|text| ("expr", text.to_owned())));
        Ok(("DROP CONSTRAINT", parameters))
    }
}
