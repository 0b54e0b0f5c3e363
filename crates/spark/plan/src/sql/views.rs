//! CREATE VIEW and DROP VIEW.

use super::Parser;
use crate::spec::{DropKind, ReadSource, RelationNode, Statement, StructType, ViewScope};
use crate::syntax::Parsed;

impl Parser<'_> {
    pub(super) fn view_statement(&mut self) -> Parsed<Option<Statement>> {
        if self.eat_any(&["DROP VIEW", "DROP TEMPORARY VIEW", "DROP TEMP VIEW"]).is_some() {
            return self.dropped(DropKind::View).map(Some);
        }

        let start = self.at;
        let (creates, replace, is_global) = (self.eat("CREATE"), self.eat("OR REPLACE"), self.eat("GLOBAL"));
        let is_temporary = self.eat_any(&["TEMPORARY", "TEMP"]).is_some();
        // CREATE TEMPORARY TABLE .. USING is an older name of the view.
        if !(creates && (self.eat("VIEW") || is_temporary && self.eat("TABLE"))) {
            self.at = start;
            return Ok(None);
        }

        let (if_not_exists, mut name) = (self.eat("IF NOT EXISTS"), self.dotted_name()?);
        if is_temporary && (self.is("USING") || self.is("(") && self.after_parentheses(0).is("USING")) {
            let read = Box::new(RelationNode::ReadSource(self.view_source()?).into());
            return Ok(Some(Statement::CreateViewUsing {
                name: name.pop().unwrap_or_default(),
                read,
                is_global,
                replace,
            }));
        }

        let column =
            |parser: &mut Self| parser.name().and_then(|name| parser.after("COMMENT", Self::string).map(|_| name));
        let columns = if self.is("(") { self.enclosed_list(column)? } else { Vec::new() };
        if self.eat("COMMENT") {
            self.eat("=");
            self.string()?;
        }
        self.expect("AS")?;
        let temporary = match (is_temporary, is_global) {
            (true, true) => ViewScope::Global,
            (true, false) => ViewScope::Session,
            _ => ViewScope::Permanent,
        };
        let (query, text) = (Box::new(self.query()?), self.text.to_owned());
        Ok(Some(Statement::CreateView { name, columns, query, replace, if_not_exists, temporary, text }))
    }

    fn view_source(&mut self) -> Parsed<ReadSource> {
        let schema = self.is("(").then(|| self.column_definitions().map(StructType::new)).transpose()?;
        self.expect("USING")?;
        let format = Some(self.dotted_name()?.join("."));
        let options = self.after("OPTIONS", Self::properties)?.unwrap_or_default();
        Ok(ReadSource { format, schema, options, ..ReadSource::default() })
    }
}
