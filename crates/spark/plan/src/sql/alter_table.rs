//! A parser for the actions of ALTER TABLE.

use sqlparser::tokenizer::Token;

use super::clauses::Clauses;
use crate::{
    PlanError,
    spec::{ColumnChange, ColumnPosition, NewColumn, TableChange},
};

const POSITIONS: &[&str] = &["FIRST", "AFTER"];

impl Clauses<'_> {
    /// Parses what follows the table's name.
    pub(super) fn table_change(&mut self) -> Result<TableChange, PlanError> {
        Ok(if self.skip_all(&["SET", "TBLPROPERTIES"]) {
            TableChange::SetProperties(self.properties()?)
        } else if self.skip_all(&["UNSET", "TBLPROPERTIES"]) {
            TableChange::UnsetProperties { if_exists: self.if_exists(), keys: self.list(Self::key)? }
        } else if self.skip_all(&["CLUSTER", "BY"]) {
            let names = if self.skip("NONE") { Vec::new() } else { self.list(Self::name)? };
            TableChange::ClusterBy(names.iter().map(|name| name.join(".")).collect())
        } else if self.on_columns("ADD") {
            TableChange::AddColumns(self.list(Self::new_column)?)
        } else if self.on_columns("DROP") {
            TableChange::DropColumns { if_exists: self.if_exists(), names: self.list(Self::name)? }
        } else if self.skip_all(&["RENAME", "COLUMN"]) {
            let name = self.name()?;
            self.expect_all(&["TO"])?;
            TableChange::RenameColumn { name, to: self.word()? }
        } else if self.skip("ALTER") || self.skip("CHANGE") {
            self.skip("COLUMN");
            let name = self.name()?;
            TableChange::ChangeColumn { change: self.column_change(&name)?, name }
        } else if self.skip_all(&["ADD", "CONSTRAINT"]) {
            TableChange::AddConstraint { name: self.word()?, condition: self.check()? }
        } else if self.skip_all(&["DROP", "CONSTRAINT"]) {
            TableChange::DropConstraint { if_exists: self.if_exists(), name: self.word()? }
        } else {
            return Err(self.unsupported_action());
        })
    }

    fn unsupported_action(&self) -> PlanError {
        let action = &self.text[self.offset(self.at)..self.offset(self.at + 2)];
        PlanError::unsupported(format!("ALTER TABLE with {}", action.trim().to_uppercase()))
    }

    fn if_exists(&mut self) -> bool {
        self.skip_all(&["IF", "EXISTS"])
    }

    fn on_columns(&mut self, verb: &str) -> bool {
        self.skip_all(&[verb, "COLUMN"]) || self.skip_all(&[verb, "COLUMNS"])
    }

    fn position(&mut self) -> Result<Option<ColumnPosition>, PlanError> {
        if self.skip("AFTER") {
            return Ok(Some(ColumnPosition::After(self.word()?)));
        }
        Ok(self.skip("FIRST").then_some(ColumnPosition::First))
    }

    fn new_column(&mut self) -> Result<NewColumn, PlanError> {
        let mut parent = self.name()?;
        parent.pop();
        self.at -= 1;
        Ok(NewColumn { parent, field: self.definition(POSITIONS)?, position: self.position()? })
    }

    fn column_change(&mut self, name: &[String]) -> Result<ColumnChange, PlanError> {
        let mut change = ColumnChange::default();
        if self.skip_all(&["SET", "NOT", "NULL"]) {
            change.nullable = Some(false);
        } else if self.skip_all(&["DROP", "NOT", "NULL"]) {
            change.nullable = Some(true);
        } else if self.skip("COMMENT") {
            change.comment = Some(self.literal()?);
        } else if self.is(self.at, "TYPE") || name.last().is_some_and(|name| self.is(self.at, name)) {
            // Hive's form repeats the name where the standard one has TYPE.
            let field = self.definition(POSITIONS)?;
            change.comment = field.metadata.get("comment").and_then(|comment| comment.as_str()).map(str::to_owned);
            change.data_type = Some(field.data_type);
        }
        change.position = self.position()?;
        if change == ColumnChange::default() { Err(self.unsupported_action()) } else { Ok(change) }
    }

    /// The condition of `CHECK (..)`, which ends the statement.
    fn check(&mut self) -> Result<String, PlanError> {
        self.expect_all(&["CHECK"])?;
        self.expect(&Token::LParen)?;
        let start = self.at;
        while !self.is_at_end() {
            self.at += 1;
        }
        if self.at == start || self.token(self.at - 1) != &Token::RParen {
            return self.error("expected ')'");
        }
        Ok(self.text[self.offset(start)..self.offset(self.at - 1)].trim().to_owned())
    }
}
