//! The statements about databases and catalogs.

use super::Parser;
use crate::spec::{CatalogOperation, DatabaseChange, DropKind, Statement};
use crate::syntax::{Leniency, Parsed};

pub(super) const DATABASE: [&str; 3] = ["DATABASE", "SCHEMA", "NAMESPACE"];
const PROPERTIES: [&str; 2] = ["DBPROPERTIES", "PROPERTIES"];

fn commented(comment: String) -> DatabaseChange {
    DatabaseChange::SetProperties(vec![("comment".to_owned(), comment)])
}

impl Parser<'_> {
    pub(super) fn database_statement(&mut self) -> Parsed<Option<Statement>> {
        Ok(Some(if self.eat("SET CATALOG") || self.eat_lenient("USE CATALOG", Leniency::UseCatalog) {
            let catalog = if self.peek(0).is_name() { self.dotted_name()?.join(".") } else { self.text_constant()? };
            Statement::Catalog(CatalogOperation::SetCurrentCatalog { catalog })
        } else if self.eat("USE") {
            self.eat_any(&DATABASE);
            Statement::Use { name: self.dotted_name()? }
        } else if self.on_database("CREATE") {
            let (if_not_exists, name) = (self.eat("IF NOT EXISTS"), self.dotted_name()?);
            Statement::CreateDatabase { name, clauses: self.database_clauses()?, if_not_exists }
        } else if self.on_database("ALTER") {
            Statement::AlterDatabase { name: self.dotted_name()?, change: self.database_change()? }
        } else if self.on_database("COMMENT ON") {
            Statement::AlterDatabase {
                name: self.dotted_name()?,
                change: commented(self.new_comment()?.unwrap_or_default()),
            }
        } else if self.on_database("DROP") {
            self.dropped(DropKind::Database)?
        } else {
            return Ok(None);
        }))
    }

    fn database_clauses(&mut self) -> Parsed<Vec<DatabaseChange>> {
        let (mut clauses, mut seen) = (Vec::new(), Vec::new());
        while let Some(clause) = self.eat_any(&["COMMENT", "LOCATION", "WITH"]) {
            if seen.contains(&clause) {
                self.reject_repeated_clause(self.at - 1, clause);
            }
            seen.push(clause);
            clauses.push(match clause {
                "COMMENT" => commented(self.text_constant()?),
                "LOCATION" => DatabaseChange::SetLocation(self.location()?),
                _ => self.database_properties()?,
            });
        }
        if self.refused_collation()? { self.nested(Self::database_clauses) } else { Ok(clauses) }
    }

    fn database_change(&mut self) -> Parsed<DatabaseChange> {
        if self.eat("SET LOCATION") {
            self.location().map(DatabaseChange::SetLocation)
        } else if self.eat("UNSET") {
            self.expect_any(&PROPERTIES)?;
            self.property_keys().map(DatabaseChange::UnsetProperties)
        } else if self.refused_collation()? {
            Ok(DatabaseChange::SetProperties(Vec::new()))
        } else {
            self.expect("SET")?;
            self.database_properties()
        }
    }

    fn database_properties(&mut self) -> Parsed<DatabaseChange> {
        self.expect_any(&PROPERTIES)?;
        let (start, properties) = (self.at, self.properties()?);
        if let Some((key, _)) = properties.iter().find(|(key, _)| key == "location" || key == "owner") {
            let message = format!("The feature is not supported: {key} is a reserved namespace property.");
            self.reject(start, "UNSUPPORTED_FEATURE.SET_NAMESPACE_PROPERTY", "0A000", &message);
        }
        Ok(DatabaseChange::SetProperties(properties))
    }

    fn on_database(&mut self, verb: &str) -> bool {
        DATABASE.iter().any(|word| self.eat(&format!("{verb} {word}")))
    }

    /// What follows DROP and the kind of object.
    pub(super) fn dropped(&mut self, kind: DropKind) -> Parsed<Statement> {
        let (if_exists, name) = (self.eat("IF EXISTS"), self.dotted_name()?);
        let cascade = kind == DropKind::Database && self.eat_any(&["CASCADE", "RESTRICT"]) == Some("CASCADE");
        let purge = kind == DropKind::Table && self.eat("PURGE");
        Ok(Statement::Drop { kind, name, if_exists, cascade, purge })
    }
}
