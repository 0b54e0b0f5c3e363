//! CACHE, UNCACHE, CLEAR CACHE and REFRESH.

use super::Parser;
use crate::spec::{CatalogOperation, Statement};
use crate::syntax::Parsed;

impl Parser<'_> {
    pub(super) fn cache_statement(&mut self) -> Parsed<Option<Statement>> {
        let start = self.at;
        let Some(verb) = self.eat_any(&["CLEAR CACHE", "CACHE", "UNCACHE", "REFRESH"]) else { return Ok(None) };
        Ok(Some(match verb {
            "CACHE" => self.cache(start)?,
            "UNCACHE" => {
                self.expect("TABLE")?;
                let if_exists = self.eat("IF EXISTS");
                Statement::Catalog(CatalogOperation::UncacheTable { if_exists, table: self.dotted_name()? })
            }
            "REFRESH" if self.eat("TABLE") => {
                Statement::Catalog(CatalogOperation::RefreshTable { table: self.dotted_name()? })
            }
            "REFRESH" if self.eat("FUNCTION") => Statement::RefreshFunction { name: self.dotted_name()? },
            "REFRESH" => Statement::RefreshPath { path: self.refreshed_path(start) },
            _ => Statement::Catalog(CatalogOperation::ClearCache),
        }))
    }

    fn cache(&mut self, start: usize) -> Parsed<Statement> {
        let is_eager = !self.eat("LAZY");
        self.expect("TABLE")?;
        let (table, options) = (self.dotted_name()?, self.after("OPTIONS", Self::properties)?.unwrap_or_default());
        let view = (self.eat("AS") || !self.is_at_end()).then(|| self.view_query().map(Box::new)).transpose()?;
        if view.is_some() && table.len() > 1 {
            let message = "The name in CACHE TABLE AS SELECT is that of a temporary view, and cannot have a database.";
            self.reject(start, "TEMP_VIEW_NAME_TOO_MANY_NAME_PARTS", "428EK", message);
        }
        Ok(Statement::Cache { table, view, options, is_eager })
    }

    fn refreshed_path(&mut self, start: usize) -> String {
        let first = self.at;
        if let Ok(path) = self.string()
            && self.is_at_end()
        {
            return path;
        }

        self.at = first;
        let path = self.rest();
        if path.is_empty() {
            let message =
                "Invalid SQL syntax: Resource paths cannot be empty in REFRESH statements. Use / to match everything.";
            self.reject(start, "INVALID_SQL_SYNTAX.EMPTY_REFRESH_RESOURCE_PATH", "42000", message);
        } else if path.contains(char::is_whitespace) {
            let message =
                "Invalid SQL syntax: REFRESH statements cannot contain white space inside unquoted resource paths.";
            self.reject(start, "INVALID_SQL_SYNTAX.INVALID_REFRESH_RESOURCE_PATH", "42000", message);
        }
        path.to_owned()
    }
}
