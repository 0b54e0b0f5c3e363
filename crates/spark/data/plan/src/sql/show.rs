//! SHOW and DESCRIBE.

use super::Parser;
use crate::spec::{Describe, NameParts, Show, Statement};
use crate::syntax::Parsed;

const DATABASE: [&str; 3] = ["DATABASE", "SCHEMA", "NAMESPACE"];

const OPERATORS: [&str; 25] = [
    "=", "==", "<>", "!=", "<", "<=", "!>", ">", ">=", "!<", "<=>", "+", "-", "*", "/", "%", "~", "&", "|", "||", "^",
    "<<", ">>", ">>>", "!",
];

impl Parser<'_> {
    pub(super) fn show_statement(&mut self) -> Parsed<Option<Statement>> {
        let start = self.at;
        match self.eat_any(&["SHOW", "DESCRIBE", "DESC"]) {
            None => Ok(None),
            Some("SHOW") => self.show(start).map(Some),
            Some(_) if self.eat("PROCEDURE") => {
                self.dotted_name().map(|_| Some(Statement::Other { name: "DESCRIBE PROCEDURE".to_owned() }))
            }
            Some(_) => self.describe(start).map(|describe| Some(Statement::Describe(describe))),
        }
    }

    fn show(&mut self, start: usize) -> Parsed<Statement> {
        let other = |what: &str| Statement::Other { name: format!("SHOW {what}") };
        let show = if self.eat("TABLES") {
            Show::Tables { database: self.within()?, pattern: self.pattern()? }
        } else if self.eat("VIEWS") {
            Show::Views { database: self.within()?, pattern: self.pattern()? }
        } else if self.eat_any(&["DATABASES", "SCHEMAS", "NAMESPACES"]).is_some() {
            Show::Databases { parent: self.within()?, pattern: self.pattern()? }
        } else if self.eat("CATALOGS") {
            Show::Catalogs { pattern: self.pattern()? }
        } else if self.eat("TABLE EXTENDED") {
            let database = self.within()?;
            self.expect("LIKE")?;
            Show::TableExtended { database, pattern: self.string()?, partition: self.partition_values()? }
        } else if self.eat("TBLPROPERTIES") {
            let table = self.dotted_name()?;
            Show::Properties { table, key: self.is("(").then(|| self.enclosed(Self::property_key)).transpose()? }
        } else if self.eat("PARTITIONS") {
            Show::Partitions { table: self.dotted_name()?, partition: self.partition_values()? }
        } else if self.eat("CREATE TABLE") {
            Show::CreateTable { table: self.dotted_name()?, as_serde: self.eat("AS SERDE") }
        } else if self.eat("COLUMNS") {
            self.expect_any(&["FROM", "IN"])?;
            Show::Columns { table: self.dotted_name()?, database: self.within()? }
        } else if self.eat("COLLATIONS") {
            return self.pattern().map(|_| other("COLLATIONS"));
        } else if self.eat("PROCEDURES") {
            return self.within().map(|_| other("PROCEDURES"));
        } else if self.eat("CURRENT") {
            self.expect_any(&DATABASE).map(|_| Show::CurrentDatabase)?
        } else {
            self.show_functions(start)?
        };

        if matches!(show, Show::Tables { .. } | Show::TableExtended { .. } | Show::Partitions { .. })
            && self.eat("AS JSON")
        {
            self.refuse("SHOW with AS JSON");
        }
        Ok(Statement::Show(show))
    }

    fn show_functions(&mut self, start: usize) -> Parsed<Show> {
        let scope = if self.is("FUNCTIONS") { "all".to_owned() } else { self.name()?.to_lowercase() };
        self.expect("FUNCTIONS")?;
        if !["all", "user", "system"].contains(&scope.as_str()) {
            let message = format!("Invalid SQL syntax: SHOW `{scope}` FUNCTIONS not supported.");
            self.reject(start, "INVALID_SQL_SYNTAX.SHOW_FUNCTIONS_INVALID_SCOPE", "42000", &message);
        }

        let mut database = self.within()?;
        let pattern = if !self.eat("LIKE") && self.is_at_end() {
            None
        } else if self.is_string() {
            Some(self.string()?)
        } else {
            // An older form, whose last part is the pattern.
            let mut name = self.dotted_name()?;
            if database.is_some() {
                let message = "Invalid SQL syntax: Invalid pattern in SHOW FUNCTIONS. It must be a \"STRING\" literal.";
                self.reject(start, "INVALID_SQL_SYNTAX.SHOW_FUNCTIONS_INVALID_PATTERN", "42000", message);
            }
            let pattern = name.pop();
            database = Some(name).filter(|name| !name.is_empty());
            pattern
        };
        Ok(Show::Functions { database, pattern, user: scope != "system", system: scope != "user" })
    }

    fn describe(&mut self, start: usize) -> Parsed<Describe> {
        if self.eat("FUNCTION") {
            let extended = self.eat("EXTENDED");
            let is_one_token = self.is_string() || self.is_any(&OPERATORS);
            return Ok(Describe::Function {
                extended,
                name: if is_one_token { vec![self.take()] } else { self.dotted_name()? },
            });
        }
        if self.eat_any(&DATABASE).is_some() {
            return Ok(Describe::Database { extended: self.eat("EXTENDED"), name: self.dotted_name()? });
        }
        if self.eat("QUERY") || !self.is("TABLE") && (self.is("(") || self.is_query_at(0)) {
            return Ok(Describe::Query(Box::new(self.query()?)));
        }

        self.eat("TABLE");
        let extended = self.eat_any(&["EXTENDED", "FORMATTED"]).is_some();
        let (table, partition) = (self.dotted_name()?, self.partition_values()?);
        let has_column = self.peek(0).is_name() && !self.is("AS JSON");
        let column = has_column.then(|| self.dotted_name()).transpose()?;
        let as_json = self.eat("AS JSON");

        if as_json && !extended {
            let message = format!(
                "DESCRIBE TABLE ... AS JSON only supported when [EXTENDED|FORMATTED] is specified for {}.",
                table.join(".")
            );
            self.reject(start, "DESCRIBE_JSON_NOT_EXTENDED", "0A000", &message);
        } else if column.is_some() && as_json {
            let message = "The feature is not supported: DESC TABLE COLUMN AS JSON.";
            self.reject(start, "UNSUPPORTED_FEATURE.DESC_TABLE_COLUMN_JSON", "0A000", message);
        } else if column.is_some() && !partition.is_empty() {
            let message = "The feature is not supported: DESC TABLE COLUMN for a specific partition.";
            self.reject(start, "UNSUPPORTED_FEATURE.DESC_TABLE_COLUMN_PARTITION", "0A000", message);
        }
        Ok(match column {
            Some(column) => Describe::Column { table, column, extended },
            None if as_json => Describe::TableAsJson { table, partition },
            None => Describe::Table { table, partition, extended },
        })
    }

    fn within(&mut self) -> Parsed<Option<NameParts>> {
        self.eat_any(&["FROM", "IN"]).map(|_| self.dotted_name()).transpose()
    }

    fn pattern(&mut self) -> Parsed<Option<String>> {
        (self.eat("LIKE") || self.is_string()).then(|| self.string()).transpose()
    }
}
