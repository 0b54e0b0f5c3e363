//! SHOW and DESCRIBE, and the statements about the cache.

use super::Parser;
use crate::spec::{CatalogOperation, NameParts, Statement};
use crate::syntax::Parsed;

impl Parser<'_> {
    pub(super) fn show_statement(&mut self) -> Parsed<Option<Statement>> {
        let verbs = ["SHOW", "DESCRIBE", "DESC", "CLEAR CACHE", "CACHE", "UNCACHE", "REFRESH", "MSCK", "REPAIR"];
        let Some(verb) = self.eat_any(&verbs) else { return Ok(None) };
        Ok(Some(match verb {
            "SHOW" => self.show()?,
            "DESCRIBE" | "DESC" => self.describe()?,
            "CLEAR CACHE" => Statement::Catalog(CatalogOperation::ClearCache),
            _ => {
                let is_eager = self.eat_any(&["LAZY", "REPAIR"]).is_none();
                self.eat("TABLE");
                let (if_exists, table) = (verb == "UNCACHE" && self.eat("IF EXISTS"), self.dotted_name()?);
                Statement::Catalog(match verb {
                    "CACHE" => CatalogOperation::CacheTable { table, level: None, is_eager },
                    "UNCACHE" => CatalogOperation::UncacheTable { table, if_exists },
                    _ => CatalogOperation::RefreshTable { table },
                })
            }
        }))
    }

    fn describe(&mut self) -> Parsed<Statement> {
        if self.eat("QUERY") || !self.is("TABLE") && self.is_query_at(0) {
            return Ok(Statement::DescribeQuery { query: Box::new(self.query()?) });
        }
        self.eat("TABLE");
        let extended = self.eat_any(&["EXTENDED", "FORMATTED"]).is_some();
        Ok(Statement::DescribeTable { table: self.dotted_name()?, extended })
    }

    fn show(&mut self) -> Parsed<Statement> {
        Ok(if self.eat("TABLES") {
            Statement::ShowTables { database: self.within()?, pattern: self.pattern()? }
        } else if self.eat("VIEWS") {
            Statement::ShowViews { database: self.within()?, pattern: self.pattern()? }
        } else if self.eat("TABLE EXTENDED") {
            let database = self.within()?;
            self.expect("LIKE")?;
            let pattern = self.string()?;
            if self.after("PARTITION", Self::partition)?.is_some() {
                self.refuse("SHOW TABLE EXTENDED with PARTITION");
            }
            Statement::Catalog(CatalogOperation::TableInformation { database, pattern })
        } else if self.eat("TBLPROPERTIES") {
            Statement::Catalog(CatalogOperation::TableProperties { table: self.dotted_name()? })
        } else if self.eat("PARTITIONS") {
            Statement::Catalog(CatalogOperation::ListPartitions { table: self.dotted_name()? })
        } else if self.eat("CREATE TABLE") {
            Statement::Catalog(CatalogOperation::CreateTableText { table: self.dotted_name()? })
        } else if self.eat_any(&["DATABASES", "SCHEMAS", "NAMESPACES"]).is_some() {
            Statement::ShowDatabases { pattern: self.pattern()? }
        } else if self.eat("COLUMNS") {
            self.eat_any(&["FROM", "IN"]);
            Statement::ShowColumns { table: self.dotted_name()? }
        } else {
            self.at -= 1;
            self.other_statement()
        })
    }

    fn within(&mut self) -> Parsed<Option<NameParts>> {
        self.eat_any(&["FROM", "IN"]).map(|_| self.dotted_name()).transpose()
    }

    fn pattern(&mut self) -> Parsed<Option<String>> {
        (self.eat("LIKE") || self.is_string()).then(|| self.string()).transpose()
    }
}
