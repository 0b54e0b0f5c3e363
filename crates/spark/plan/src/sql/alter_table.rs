//! The actions of ALTER TABLE.

use super::Parser;
use crate::PlanError;
use crate::spec::{ColumnChange, ColumnPosition, NewColumn, TableChange};
use crate::syntax::Parsed;

impl Parser<'_> {
    /// Parses what follows the table's name.
    pub(super) fn table_change(&mut self) -> Parsed<TableChange> {
        Ok(if self.eat("SET TBLPROPERTIES") {
            TableChange::SetProperties(self.properties()?)
        } else if self.eat("UNSET TBLPROPERTIES") {
            TableChange::UnsetProperties {
                if_exists: self.eat("IF EXISTS"),
                keys: self.loose_list(Self::property_key)?,
            }
        } else if self.eat("CLUSTER BY") {
            let names = if self.eat("NONE") { Vec::new() } else { self.loose_list(Self::dotted_name)? };
            TableChange::ClusterBy(names.iter().map(|name| name.join(".")).collect())
        } else if self.eat_any(&["ADD COLUMN", "ADD COLUMNS"]).is_some() {
            TableChange::AddColumns(self.loose_list(Self::new_column)?)
        } else if self.eat_any(&["DROP COLUMN", "DROP COLUMNS"]).is_some() {
            TableChange::DropColumns { if_exists: self.eat("IF EXISTS"), names: self.loose_list(Self::dotted_name)? }
        } else if self.eat("RENAME COLUMN") {
            let name = self.dotted_name()?;
            self.expect("TO")?;
            TableChange::RenameColumn { name, to: self.identifier()? }
        } else if self.eat_any(&["ALTER", "CHANGE"]).is_some() {
            self.eat("COLUMN");
            let name = self.dotted_name()?;
            TableChange::ChangeColumn { change: self.column_change(&name)?, name }
        } else if self.eat("ADD CONSTRAINT") {
            let name = self.name()?;
            self.expect("CHECK")?;
            TableChange::AddConstraint { name, condition: self.enclosed(Self::expression_text)? }
        } else if self.eat("DROP CONSTRAINT") {
            TableChange::DropConstraint { if_exists: self.eat("IF EXISTS"), name: self.name()? }
        } else {
            return Err(self.unsupported_action());
        })
    }

    fn unsupported_action(&self) -> PlanError {
        let action = format!("{} {}", self.peek(0).text, self.peek(1).text);
        PlanError::unsupported(format!("ALTER TABLE with {}", action.trim().to_uppercase()))
    }

    fn position(&mut self) -> Parsed<Option<ColumnPosition>> {
        let after = self.after("AFTER", Self::identifier)?.map(ColumnPosition::After);
        Ok(after.or_else(|| self.eat("FIRST").then_some(ColumnPosition::First)))
    }

    fn new_column(&mut self) -> Parsed<NewColumn> {
        let mut parent = self.dotted_name()?;
        let field = self.column_definition(parent.pop().unwrap_or_default())?;
        Ok(NewColumn { parent, field, position: self.position()? })
    }

    fn column_change(&mut self, name: &[String]) -> Parsed<ColumnChange> {
        let mut change = ColumnChange::default();
        if self.eat("SET NOT NULL") {
            change.nullable = Some(false);
        } else if self.eat("DROP NOT NULL") {
            change.nullable = Some(true);
        } else if self.eat("COMMENT") {
            change.comment = Some(self.string()?);
        } else if self.is("TYPE") || name.last().is_some_and(|name| self.peek(0).text.eq_ignore_ascii_case(name)) {
            // Hive's form repeats the name where the standard one has TYPE.
            let name = self.name()?;
            let field = self.column_definition(name)?;
            change.comment = field.metadata.get("comment").and_then(|comment| comment.as_str()).map(str::to_owned);
            change.data_type = Some(field.data_type);
        }
        change.position = self.position()?;
        if change == ColumnChange::default() { Err(self.unsupported_action()) } else { Ok(change) }
    }
}
