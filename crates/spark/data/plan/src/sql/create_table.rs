//! CREATE and DROP of tables and indexes.

use super::Parser;
use super::columns::{ColumnStatement, NOT_ALLOWED};
use crate::spec::{CreateTable, DropKind, SaveMode, Statement, StructType, Transform, clustering};
use crate::syntax::{Leniency, Parsed};

const CREATE: [&str; 4] = ["CREATE TABLE", "CREATE EXTERNAL TABLE", "CREATE OR REPLACE TABLE", "REPLACE TABLE"];

/// The name of a clause in Spark's messages.
fn clause_name(first_word: &str) -> &str {
    match first_word {
        "USING" => "PROVIDER",
        "PARTITIONED" => "PARTITIONED BY",
        "CLUSTER" => "CLUSTER BY",
        "CLUSTERED" => "CLUSTERED BY",
        "DEFAULT" => "DEFAULT COLLATION",
        other => other,
    }
}

impl Parser<'_> {
    pub(super) fn table_statement(&mut self) -> Parsed<Option<Statement>> {
        Ok(Some(if let Some(opening) = self.eat_any(&CREATE) {
            Statement::CreateTable(Box::new(self.create_table(opening)?))
        } else if let Some(opening) = self.eat_any(&["CREATE STREAMING TABLE", "CREATE MATERIALIZED VIEW"]) {
            match opening {
                "CREATE STREAMING TABLE" => {
                    self.outside_pipeline(opening, "UNSUPPORTED_FEATURE.CREATE_PIPELINE_DATASET_QUERY_EXECUTION")
                }
                _ => self.refuse(opening),
            }
            self.create_table(opening)?;
            self.after("FLOW", |parser| Ok(parser.rest()))?;
            self.refused(opening)
        } else if self.after("CREATE FLOW", Self::dotted_name)?.is_some() {
            self.outside_pipeline("CREATE FLOW", "UNSUPPORTED_FEATURE.CREATE_FLOW_QUERY_EXECUTION");
            self.after("COMMENT", Self::string)?;
            self.expect("AS")?;
            if self.is("INSERT") {
                self.query_or_change()?;
            } else {
                self.expect("AUTO CDC")?;
                self.rest();
            }
            self.refused("CREATE FLOW")
        } else if self.eat("DROP TABLE") {
            self.dropped(DropKind::Table)?
        } else if let Some(statement) = self.eat_any(&["CREATE INDEX", "DROP INDEX"]) {
            self.index(statement == "CREATE INDEX")?;
            self.refused(statement)
        } else {
            return Ok(None);
        }))
    }

    fn index(&mut self, is_new: bool) -> Parsed<()> {
        self.eat(if is_new { "IF NOT EXISTS" } else { "IF EXISTS" });
        self.name()?;
        self.expect("ON")?;
        self.eat("TABLE");
        self.dotted_name()?;
        if is_new {
            self.after("USING", Self::name)?;
            self.enclosed_list(|parser| parser.dotted_name().and_then(|_| parser.after("OPTIONS", Self::properties)))?;
            self.after("OPTIONS", Self::properties)?;
        }
        Ok(())
    }

    pub(super) fn create_table(&mut self, opening: &str) -> Parsed<CreateTable> {
        let replaces = opening.contains("REPLACE");
        let if_not_exists = !replaces && self.eat("IF NOT EXISTS");
        let mode = match (replaces, if_not_exists) {
            (true, _) => SaveMode::Overwrite,
            (_, true) => SaveMode::Ignore,
            _ => SaveMode::ErrorIfExists,
        };
        let mut table = CreateTable::new(self.dotted_name()?, mode);
        table.must_exist = opening == "REPLACE TABLE";

        if opening == "CREATE TABLE" && self.eat("LIKE") {
            table.like = Some(self.dotted_name()?);
        } else if self.eat_any(&["SHALLOW CLONE", "DEEP CLONE", "CLONE"]).is_some() {
            self.refuse("CREATE TABLE with CLONE");
            table.like = Some(self.dotted_name()?);
            self.time_travel()?;
        } else if self.is("(") && !self.is_subquery() {
            table.schema = Some(StructType::new(self.before_default_collation(Self::column_definitions)?));
        }

        let has_columns = table.schema.is_some();
        self.table_clauses(&mut table)?;
        if table.like.is_none() && (self.eat("AS") || self.is_query_at(0)) {
            // The table of a pipeline may declare the columns of its query.
            if table.schema.is_some() && CREATE.contains(&opening) {
                self.reject_columns_of_query(has_columns, replaces);
            }
            table.query = Some(Box::new(self.query()?));
        }
        if table.collation.is_some() && (table.schema.is_none() || table.query.is_some()) {
            self.refuse("DEFAULT COLLATION of a table whose columns are not declared");
        }
        for field in table.schema.iter_mut().flat_map(|schema| &mut schema.fields) {
            field.data_type =
                field.data_type.with_default_collation(table.collation.as_deref()).unwrap_or_else(|error| {
                    self.defer(error);
                    crate::spec::DataType::Null
                });
        }
        Ok(table)
    }

    /// The clauses between the columns and the query.
    fn table_clauses(&mut self, table: &mut CreateTable) -> Parsed<()> {
        let is_like = table.like.is_some();
        let mut start = self.at;
        let mut seen = Vec::new();
        loop {
            let first_word = self.peek(0).text.to_ascii_uppercase();
            let is_repeated = seen.contains(&first_word);
            let is_provider = first_word == "USING" && !is_like;
            if is_provider && is_repeated {
                return self.error();
            }
            if !(self.storage_clause(table)? || !is_like && self.layout_clause(table)?) {
                return Ok(());
            }

            if is_provider && seen.is_empty() {
                start = self.at;
            } else if is_provider {
                self.lenient(Leniency::ClauseOrder);
            }
            if is_repeated {
                self.reject_repeated_clause(if is_like { 0 } else { start }, clause_name(&first_word));
            } else {
                seen.push(first_word);
            }
        }
    }

    /// Without `has_columns`, only PARTITIONED BY has declared columns.
    fn reject_columns_of_query(&mut self, has_columns: bool, replaces: bool) {
        let statement = if replaces { "Replace Table As Select (RTAS)" } else { "Create Table As Select (CTAS)" };
        let message = match has_columns {
            true => format!("Operation not allowed: Schema may not be specified in a {statement} statement."),
            false => format!("Operation not allowed: Partition column types may not be specified in {statement}."),
        };
        self.reject(0, NOT_ALLOWED, "42601", &message);
    }

    /// Parses one of the clauses that may also follow LIKE; false if there is none.
    fn storage_clause(&mut self, table: &mut CreateTable) -> Parsed<bool> {
        if self.eat("USING") {
            table.provider = Some(self.dotted_name()?.join("."));
        } else if self.eat("TBLPROPERTIES") {
            table.properties.extend(self.properties()?);
        } else if self.eat("LOCATION") {
            table.location = Some(self.location()?);
        } else if self.row_format()? {
            self.refuse("CREATE TABLE with ROW FORMAT");
        } else if self.file_format()? {
            self.refuse("CREATE TABLE with STORED AS or STORED BY");
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Parses one of the other clauses; false if there is none.
    fn layout_clause(&mut self, table: &mut CreateTable) -> Parsed<bool> {
        if self.eat("OPTIONS") {
            table.options.extend(self.table_options()?);
        } else if self.eat("COMMENT") {
            table.comment = Some(self.text_constant()?);
        } else if self.eat("PARTITIONED BY") {
            let transforms = self.enclosed_list(|parser| parser.partition_column(&mut table.schema))?;
            table.set_partition_transforms(transforms);
        } else if self.state.expectations.is_some() && self.eat("CLUSTER BY AUTO") {
            self.refuse("CLUSTER BY AUTO; name the columns");
        } else if self.eat("CLUSTER BY") {
            table.properties.extend(clustering::property(&self.lenient_list(Self::dotted_name)?));
        } else if self.eat("CLUSTERED BY") {
            let columns = self.identifiers()?;
            table.sort_columns =
                self.after("SORTED BY", |parser| parser.enclosed_list(Self::sort_column))?.unwrap_or_default();
            self.expect("INTO")?;
            table.bucket_by = Some((columns, self.number()?));
            self.expect("BUCKETS")?;
        } else if self.after("SKEWED BY", Self::identifiers)?.is_some() {
            self.expect("ON")?;
            if self.is("( (") { self.enclosed_list(Self::constants).map(drop) } else { self.constants() }?;
            self.eat("STORED AS DIRECTORIES");
            self.refuse("CREATE TABLE with SKEWED BY");
        } else if self.eat("DEFAULT COLLATION") {
            table.collation = self.collation()?.filter(|name| name != crate::types::collation::BINARY);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn sort_column(&mut self) -> Parsed<String> {
        let name = self.identifier()?;
        if self.eat_any(&["ASC", "DESC"]) == Some("DESC") {
            self.reject(
                self.at - 1,
                NOT_ALLOWED,
                "42601",
                "Operation not allowed: Column ordering must be ASC, was 'DESC'.",
            );
        }
        Ok(name)
    }

    fn constants(&mut self) -> Parsed<()> {
        self.enclosed_list(|parser| parser.constant()?.map_or_else(|| parser.error(), Ok)).map(drop)
    }

    /// A transform, or the definition of a column, which is then added to the schema.
    fn partition_column(&mut self, schema: &mut Option<StructType>) -> Parsed<Transform> {
        let name = self.dotted_name()?;
        if let [name] = &name[..]
            && !self.is_any(&["(", ",", ")"])
        {
            let statement = ColumnStatement::CreateTable;
            let field = self.before_default_collation(|parser| parser.column_definition(name.clone(), statement))?;
            schema.get_or_insert_default().fields.push(field);
            return Ok(Transform::identity(vec![name.clone()]));
        }
        self.transform_from(name)
    }
}
