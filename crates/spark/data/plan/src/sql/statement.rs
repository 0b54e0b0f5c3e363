//! Tells the statements apart by their first words.

use super::Parser;
use crate::spec::{Expr, Statement};
use crate::syntax::Parsed;

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Parsed<Statement> {
        // Each of these returns `None`, and takes no token, if the statement is not one of its kind.
        let kinds = [
            Self::explain,
            Self::refused_statement,
            Self::procedure_call,
            Self::function_statement,
            Self::variable_statement,
            Self::table_operation,
            Self::alter_statement,
            Self::partition_statement,
            Self::show_statement,
            Self::cache_statement,
            Self::view_statement,
            Self::table_statement,
            Self::database_statement,
            Self::setting_statement,
        ];
        if self.at == 0 && self.is_at_end() {
            self.reject(0, "PARSE_EMPTY_STATEMENT", "42617", "Syntax error, unexpected empty statement.");
            return Ok(Statement::Other { name: String::new() });
        }
        if !self.peek(0).is_spelled(&["SELECT", "WITH", "INSERT"]) {
            for kind in kinds {
                if let Some(statement) = kind(self)? {
                    return Ok(statement);
                }
            }
        }
        self.query_or_change()
    }

    fn procedure_call(&mut self) -> Parsed<Option<Statement>> {
        self.after("CALL", |parser| {
            let (procedure, arguments) = (parser.dotted_name()?, parser.arguments(Self::argument)?);
            let named = |argument| match argument {
                Expr::NamedArgument { name, value } => (Some(name), *value),
                value => (None, value),
            };
            Ok(Statement::Call { procedure, arguments: arguments.into_iter().map(named).collect() })
        })
    }

    fn explain(&mut self) -> Parsed<Option<Statement>> {
        self.after("EXPLAIN", |parser| {
            let mode = parser.eat_any(&["LOGICAL", "FORMATTED", "EXTENDED", "CODEGEN", "COST"]);
            let extended = mode == Some("EXTENDED");
            Ok(match parser.nested(Self::statement)? {
                Statement::Query(query) => Statement::Explain { query, extended, cost: mode == Some("COST") },
                _ => Statement::Other { name: "EXPLAIN of a command".to_owned() },
            })
        })
    }
}
