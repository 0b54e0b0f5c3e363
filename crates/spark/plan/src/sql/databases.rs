//! The statements about databases and catalogs.

use super::Parser;
use crate::spec::{CatalogOperation, DropKind, Statement};
use crate::syntax::Parsed;

pub(super) const DATABASE: [&str; 3] = ["DATABASE", "SCHEMA", "NAMESPACE"];

impl Parser<'_> {
    pub(super) fn database_statement(&mut self) -> Parsed<Option<Statement>> {
        Ok(Some(if self.eat("USE CATALOG") {
            Statement::Catalog(CatalogOperation::SetCurrentCatalog { catalog: self.dotted_name()?.join(".") })
        } else if self.eat("USE") {
            self.eat_any(&DATABASE);
            Statement::Use { name: self.dotted_name()? }
        } else if self.on_database("CREATE") {
            let (if_not_exists, name) = (self.eat("IF NOT EXISTS"), self.dotted_name()?);
            if !self.rest().is_empty() {
                self.refuse("CREATE DATABASE with LOCATION, COMMENT or properties");
            }
            Statement::CreateDatabase { name, if_not_exists }
        } else if self.on_database("DROP") {
            self.dropped(DropKind::Database)?
        } else {
            return Ok(None);
        }))
    }

    fn on_database(&mut self, verb: &str) -> bool {
        DATABASE.iter().any(|word| self.eat(&format!("{verb} {word}")))
    }

    /// What follows DROP and the kind of object.
    pub(super) fn dropped(&mut self, kind: DropKind) -> Parsed<Statement> {
        let (if_exists, name) = (self.eat("IF EXISTS"), self.dotted_name()?);
        let cascade = self.eat("CASCADE");
        self.eat_any(&["PURGE", "RESTRICT"]);
        Ok(Statement::Drop { kind, name, if_exists, cascade })
    }
}
