//! CREATE, DROP and TRUNCATE of tables.

use super::Parser;
use crate::spec::{CreateTable, DropKind, SaveMode, Statement, StructType, clustering};
use crate::syntax::Parsed;

const CREATE: [&str; 5] = [
    "CREATE TABLE",
    "CREATE EXTERNAL TABLE",
    "CREATE OR REPLACE TABLE",
    "CREATE OR REPLACE EXTERNAL TABLE",
    "REPLACE TABLE",
];

impl Parser<'_> {
    pub(super) fn table_statement(&mut self) -> Parsed<Option<Statement>> {
        Ok(Some(if let Some(opening) = self.eat_any(&CREATE) {
            let table = self.create_table(opening.contains("REPLACE"))?;
            Statement::CreateTable(Box::new(CreateTable { must_exist: opening == "REPLACE TABLE", ..table }))
        } else if self.eat("DROP TABLE") {
            self.dropped(DropKind::Table)?
        } else if self.eat_any(&["TRUNCATE TABLE", "TRUNCATE"]).is_some() {
            Statement::Truncate { table: self.dotted_name()? }
        } else {
            return Ok(None);
        }))
    }

    fn create_table(&mut self, replace: bool) -> Parsed<CreateTable> {
        let if_not_exists = self.eat("IF NOT EXISTS");
        let mut table = CreateTable {
            name: self.dotted_name()?,
            schema: None,
            provider: None,
            location: None,
            options: Vec::new(),
            properties: Vec::new(),
            partitioning: Vec::new(),
            comment: None,
            query: None,
            mode: match (replace, if_not_exists) {
                (true, _) => SaveMode::Overwrite,
                (_, true) => SaveMode::Ignore,
                _ => SaveMode::ErrorIfExists,
            },
            must_exist: false,
        };

        if self.is("(") && !self.is_subquery() {
            table.schema = Some(StructType::new(self.column_definitions()?));
        }
        while self.table_clause(&mut table)? {}
        if self.eat("AS") || self.is_query_at(0) {
            table.query = Some(Box::new(self.query()?));
        }
        Ok(table)
    }

    /// Parses the next clause. Returns false if there is none.
    fn table_clause(&mut self, table: &mut CreateTable) -> Parsed<bool> {
        if self.eat("USING") {
            table.provider = Some(self.dotted_name()?.join("."));
        } else if self.eat("OPTIONS") {
            table.options.extend(self.properties()?);
        } else if self.eat("TBLPROPERTIES") {
            table.properties.extend(self.properties()?);
        } else if self.eat("CLUSTER BY") {
            table.properties.extend(clustering::property(&self.loose_list(Self::dotted_name)?));
        } else if self.eat("LOCATION") {
            table.location = Some(self.string()?);
        } else if self.eat("COMMENT") {
            table.comment = Some(self.string()?);
        } else if self.eat("PARTITIONED BY") {
            table.partitioning = self.enclosed_list(|parser| parser.partition_column(&mut table.schema))?;
        } else if let Some(clause) =
            self.eat_any(&["CLUSTERED", "SKEWED", "STORED", "ROW", "LIKE", "DEFAULT", "SHALLOW", "DEEP"])
        {
            self.rest();
            self.refuse(format!("CREATE TABLE with {clause}"));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// A column's name, or its definition, which is then added to the schema.
    fn partition_column(&mut self, schema: &mut Option<StructType>) -> Parsed<String> {
        let name = self.identifier()?;
        if self.is("(") {
            self.enclosed(Self::expressions)?;
            self.refuse(format!("PARTITIONED BY {name}(..)"));
        } else if !self.is_any(&[",", ")"]) {
            schema.get_or_insert_default().fields.push(self.column_definition(name.clone())?);
        }
        Ok(name)
    }
}
