//! The statements of session variables, and EXECUTE IMMEDIATE.

use super::Parser;
use crate::spec::{Expr, RelationNode, RoutineStatement, Statement};
use crate::syntax::{Kind, Parsed};

impl Parser<'_> {
    pub(super) fn variable_statement(&mut self) -> Parsed<Option<Statement>> {
        let statement = if self.eat("DECLARE") {
            self.declaration()?
        } else if self
            .eat_any(&["DROP TEMPORARY VARIABLE", "DROP TEMPORARY VAR", "DROP TEMP VARIABLE", "DROP TEMP VAR"])
            .is_some()
        {
            RoutineStatement::DropVariable { if_exists: self.eat("IF EXISTS"), name: self.dotted_name()? }
        } else if (self.peek(2).is_name() || self.peek(2).is("("))
            && self.eat_any(&["SET VARIABLE", "SET VAR"]).is_some()
        {
            self.variable_assignments()?
        } else if self.eat("EXECUTE IMMEDIATE") {
            let text = self.expression()?;
            let into = self.after("INTO", |parser| parser.list(Self::dotted_name))?.unwrap_or_default();
            let arguments = self.after("USING", Self::using_arguments)?.unwrap_or_default();
            RoutineStatement::ExecuteImmediate { text, into, arguments }
        } else {
            return Ok(None);
        };
        Ok(Some(Statement::Routine(statement)))
    }

    fn declaration(&mut self) -> Parsed<RoutineStatement> {
        let (start, replace) = (self.at, self.eat("OR REPLACE"));
        self.eat_any(&["VARIABLE", "VAR"]);
        let names = self.list(Self::dotted_name)?;
        let has_type = !(self.is_at_end() || self.is_any(&["DEFAULT", "=", "=="]));
        let data_type = has_type.then(|| self.data_type()).transpose()?;
        let default = self.eat_any(&["DEFAULT", "=", "=="]).map(|_| self.expression()).transpose()?;
        if data_type.is_none() && default.is_none() {
            let message =
                "Invalid SQL syntax: The definition of a SQL variable requires either a datatype or a DEFAULT clause.";
            self.reject(start, "INVALID_SQL_SYNTAX.VARIABLE_TYPE_OR_DEFAULT_REQUIRED", "42000", message);
        }
        Ok(RoutineStatement::Declare { names, data_type, default, replace })
    }

    /// `a = 1, b = 2` or `(a, b) = (query)`.
    fn variable_assignments(&mut self) -> Parsed<RoutineStatement> {
        if self.is("(") {
            let names = self.enclosed_list(Self::dotted_name)?;
            self.expect_any(&["=", "=="])?;
            return Ok(RoutineStatement::SetVariables { names, query: Box::new(self.enclosed(Self::query)?) });
        }
        let assignments = self.list(|parser| {
            let name = parser.dotted_name()?;
            parser.expect_any(&["=", "=="])?;
            // As in Spark, later values see a computed one under its variable's name.
            let value = match (parser.expression()?, name.last()) {
                (computed, Some(last)) if !matches!(computed, Expr::Attribute { .. }) => computed.alias(last),
                (value, _) => value,
            };
            Ok((name, value))
        })?;
        let (names, expressions) = assignments.into_iter().unzip();
        let query = RelationNode::Project { input: Box::new(RelationNode::OneRow.into()), expressions };
        Ok(RoutineStatement::SetVariables { names, query: Box::new(query.into()) })
    }

    pub(super) fn using_arguments(&mut self) -> Parsed<Vec<Expr>> {
        let after = self.after_parentheses(0);
        match self.is("(") && !self.is_subquery() && (after.kind == Kind::End || after.is(";")) {
            true => self.enclosed_list(Self::named_expression),
            false => self.list(Self::named_expression),
        }
    }
}
