//! ALTER TABLE, and COMMENT ON a table or column.

use super::Parser;
use super::columns::{ColumnStatement, Constraint, NOT_ALLOWED};
use crate::spec::{
    ColumnChange, ColumnPosition, NameParts, NewColumn, PartitionChange, PartitionValues, Statement, StorageChange,
    TableChange, TableOperation,
};
use crate::syntax::Parsed;

/// Hive's actions, which Spark recognises by their first words in order to refuse them.
const HIVE_ACTIONS: [&str; 14] = [
    "NOT CLUSTERED",
    "CLUSTERED BY",
    "NOT SORTED",
    "SKEWED BY",
    "NOT SKEWED",
    "NOT STORED AS DIRECTORIES",
    "SET SKEWED LOCATION",
    "EXCHANGE PARTITION",
    "ARCHIVE PARTITION",
    "UNARCHIVE PARTITION",
    "TOUCH",
    "COMPACT",
    "CONCATENATE",
    "SET FILEFORMAT",
];

const RESERVED_PROPERTIES: [&str; 4] = ["location", "provider", "owner", "external"];

fn altered(table: NameParts, change: TableChange) -> Statement {
    Statement::OnTable { table, operation: TableOperation::Alter(change) }
}

impl Parser<'_> {
    pub(super) fn alter_statement(&mut self) -> Parsed<Option<Statement>> {
        Ok(Some(if self.eat("ALTER TABLE") {
            self.alter_table()?
        } else if self.eat("COMMENT ON TABLE") {
            let table = self.dotted_name()?;
            let change = match self.after("COLUMN", |parser| parser.enclosed_list(Self::column_comment))? {
                Some(changes) => TableChange::ChangeColumns(changes),
                None => {
                    TableChange::SetProperties(vec![("comment".to_owned(), self.new_comment()?.unwrap_or_default())])
                }
            };
            altered(table, change)
        } else if self.eat("COMMENT ON COLUMN") {
            let (start, (mut table, change)) = (self.at, self.column_comment()?);
            let column = Vec::from_iter(table.pop());
            if table.is_empty() {
                self.reject(start, NOT_ALLOWED, "42601", "Operation not allowed: COMMENT ON COLUMN without a table.");
            }
            altered(table, TableChange::ChangeColumns(vec![(column, change)]))
        } else {
            return Ok(None);
        }))
    }

    /// `IS 'text'` or `IS NULL`.
    pub(super) fn new_comment(&mut self) -> Parsed<Option<String>> {
        self.expect("IS")?;
        (!self.eat("NULL")).then(|| self.text_constant()).transpose()
    }

    fn column_comment(&mut self) -> Parsed<(NameParts, ColumnChange)> {
        Ok((self.dotted_name()?, ColumnChange { comment: Some(self.new_comment()?), ..ColumnChange::default() }))
    }

    fn alter_table(&mut self) -> Parsed<Statement> {
        let (table, start) = (self.dotted_name()?, self.at);
        if let Some(action) = self.branch_action() {
            return Ok(self.refused(&format!("ALTER TABLE with {action}: Iceberg's branches and tags")));
        }
        if let Some(change) = self.layout_change()? {
            return Ok(altered(table, TableChange::Layout(change)));
        }
        let partition = self.after("PARTITION", Self::partition_list)?;
        if let Some(action) = self.eat_any(&HIVE_ACTIONS) {
            self.rest();
            let message = format!("The statement or clause: ALTER TABLE {action} is not valid.");
            self.reject(start, "INVALID_STATEMENT_OR_CLAUSE", "42601", &message);
            return Ok(self.refused(action));
        }
        if let Some(action) = self.refused_action(partition.is_some())? {
            return Ok(self.refused(&format!("ALTER TABLE with {action}")));
        }
        match self.storage_change(partition)? {
            Some(change) => Ok(Statement::AlterTable { table, change }),
            None => Ok(altered(table, self.table_change()?)),
        }
    }

    /// Parses an action that no table has here, and returns its name.
    fn refused_action(&mut self, is_of_partition: bool) -> Parsed<Option<&'static str>> {
        Ok(Some(if self.eat("REPLACE COLUMNS") {
            self.enclosed_list(Self::new_column)?;
            "REPLACE COLUMNS"
        } else if self.after("SET SERDE", Self::text_constant)?.is_some() {
            self.after("WITH SERDEPROPERTIES", Self::properties)?;
            "SET SERDE"
        } else if is_of_partition && self.after("SET SERDEPROPERTIES", Self::properties)?.is_some() {
            "SET SERDEPROPERTIES of a partition"
        } else if is_of_partition && self.eat("CHANGE") {
            self.eat("COLUMN");
            let name = self.dotted_name()?;
            self.redefinition(&name)?;
            "CHANGE COLUMN of a partition"
        } else if is_of_partition {
            return Ok(None);
        } else if self.eat("DROP FEATURE") {
            if self.is_string() { self.string() } else { self.name() }?;
            self.eat("TRUNCATE HISTORY");
            "DROP FEATURE"
        } else if self.refused_collation()? {
            "DEFAULT COLLATION"
        } else {
            return Ok(None);
        }))
    }

    fn storage_change(&mut self, partition: Option<PartitionValues>) -> Parsed<Option<StorageChange>> {
        if let Some(partition) = partition {
            let change = if let Some(location) = self.after("SET LOCATION", Self::location)? {
                PartitionChange::SetLocation { partition, location }
            } else {
                self.expect("RENAME TO PARTITION")?;
                PartitionChange::Rename { from: partition, to: self.partition_list()? }
            };
            return Ok(Some(StorageChange::Partitions(change)));
        }
        Ok(Some(if self.eat("RENAME TO") {
            StorageChange::Rename(self.dotted_name()?)
        } else if self.eat("SET LOCATION") {
            StorageChange::SetLocation(self.location()?)
        } else if self.eat("SET SERDEPROPERTIES") {
            StorageChange::SetOptions(self.properties()?)
        } else if self.eat("RECOVER PARTITIONS") {
            StorageChange::RECOVER
        } else {
            return Ok(self.partition_change()?.map(StorageChange::Partitions));
        }))
    }

    fn table_change(&mut self) -> Parsed<TableChange> {
        Ok(if self.eat("SET TBLPROPERTIES") {
            let (start, properties) = (self.at, self.properties()?);
            if let Some((key, _)) = properties.iter().find(|(key, _)| RESERVED_PROPERTIES.contains(&key.as_str())) {
                let message = format!("The feature is not supported: {key} is a reserved table property.");
                self.reject(start, "UNSUPPORTED_FEATURE.SET_TABLE_PROPERTY", "0A000", &message);
            }
            TableChange::SetProperties(properties)
        } else if self.eat("UNSET TBLPROPERTIES") {
            TableChange::UnsetProperties { if_exists: self.eat("IF EXISTS"), keys: self.property_keys()? }
        } else if self.eat("CLUSTER BY") {
            let names = if self.eat("NONE") { Vec::new() } else { self.lenient_list(Self::dotted_name)? };
            TableChange::ClusterBy(names.iter().map(|name| name.join(".")).collect())
        } else if self.eat_any(&["ADD COLUMN", "ADD COLUMNS"]).is_some() {
            TableChange::AddColumns(self.loose_list(Self::new_column)?)
        } else if self.eat_any(&["DROP COLUMN", "DROP COLUMNS"]).is_some() {
            TableChange::DropColumns { if_exists: self.eat("IF EXISTS"), names: self.loose_list(Self::dotted_name)? }
        } else if self.eat("RENAME COLUMN") {
            let name = self.dotted_name()?;
            self.expect("TO")?;
            TableChange::RenameColumn { name, to: self.identifier()? }
        } else if let Some(verb) = self.eat_any(&["ALTER", "CHANGE"]) {
            self.eat("COLUMN");
            TableChange::ChangeColumns(self.list(|parser| parser.column_change(verb))?)
        } else if self.eat("DROP CONSTRAINT") {
            let change = TableChange::DropConstraint { if_exists: self.eat("IF EXISTS"), name: self.name()? };
            self.eat_any(&["CASCADE", "RESTRICT"]);
            change
        } else if self.eat("ADD")
            && let Some(Constraint { name, condition, .. }) = self.constraint(true)?
        {
            if name.is_none() || condition.is_none() {
                self.refuse("a constraint other than an enforced CHECK with a name");
            }
            TableChange::AddConstraint { name: name.unwrap_or_default(), condition: condition.unwrap_or_default() }
        } else {
            return self.error();
        })
    }

    fn position(&mut self) -> Parsed<Option<ColumnPosition>> {
        let after = self.after("AFTER", Self::identifier)?.map(ColumnPosition::After);
        Ok(after.or_else(|| self.eat("FIRST").then_some(ColumnPosition::First)))
    }

    fn new_column(&mut self) -> Parsed<NewColumn> {
        let mut parent = self.dotted_name()?;
        let name = parent.pop().unwrap_or_default();
        let statement = ColumnStatement::AlterTable;
        let mut field = self.before_default_collation(|parser| parser.column_definition(name, statement))?;
        let position = self.position()?;
        self.column_options(&mut field, statement)?;
        self.refuse_identity(&field);
        Ok(NewColumn { parent, field, position })
    }

    fn column_change(&mut self, verb: &str) -> Parsed<(NameParts, ColumnChange)> {
        let (start, name) = (self.at, self.dotted_name()?);
        let mut change = ColumnChange::default();
        if let Some(action) = self.eat_any(&["SET NOT NULL", "DROP NOT NULL"]) {
            change.nullable = Some(action == "DROP NOT NULL");
        } else if self.eat("SET DEFAULT") {
            change.default = Some(Some(self.expression_text()?));
        } else if self.eat("DROP DEFAULT") {
            change.default = Some(None);
        } else if self.eat("COMMENT") {
            change.comment = Some(Some(self.text_constant()?));
        } else if self.eat("TYPE") {
            change.data_type = Some(self.data_type()?);
        } else if self.eat("SYNC IDENTITY") {
            change.syncs_identity = true;
        } else if self.is_at_end() || self.is(",") {
            let message = format!(
                "Operation not allowed: ALTER TABLE table {verb} COLUMN requires a TYPE, a SET/DROP, a COMMENT, or a FIRST/AFTER."
            );
            self.reject(start, NOT_ALLOWED, "42601", &message);
        } else if let Some(position) = self.position()? {
            change.position = Some(position);
        } else if verb == "CHANGE" {
            change = self.redefinition(&name)?;
        } else {
            return self.error();
        }
        Ok((name, change))
    }

    /// Hive's form of CHANGE COLUMN, which repeats the name where the standard one has TYPE.
    fn redefinition(&mut self, name: &[String]) -> Parsed<ColumnChange> {
        let (start, repeated) = (self.at, self.identifier()?);
        if !name.last().is_some_and(|name| repeated.eq_ignore_ascii_case(name)) {
            let message =
                "Renaming column is not supported in Hive-style ALTER COLUMN, please run RENAME COLUMN instead.";
            self.reject(start, "_LEGACY_ERROR_TEMP_0034", "0A000", message);
        }
        let field = self.column_definition(repeated, ColumnStatement::AlterTable)?;
        self.refuse_identity(&field);
        let comment = field.metadata.get("comment").map(|comment| comment.as_str().map(str::to_owned));
        let position = self.position()?;
        Ok(ColumnChange { data_type: Some(field.data_type), comment, position, ..ColumnChange::default() })
    }
}
