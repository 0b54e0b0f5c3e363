//! Tells the statements apart by their first words.

use super::Parser;
use crate::spec::Statement;
use crate::syntax::Parsed;

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Parsed<Statement> {
        // Each of these returns `None`, and takes no token, if the statement is not one of its kind.
        let kinds = [
            Self::explain,
            Self::refused_statement,
            Self::function_statement,
            Self::variable_statement,
            Self::table_operation,
            Self::show_statement,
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
        if self.is_any(&["CREATE", "ALTER", "DROP", "ANALYZE", "LOAD", "REORG", "GRANT", "REVOKE", "COMMENT"]) {
            return Ok(self.other_statement());
        }
        self.query_or_change()
    }

    /// Skips a statement that is refused by its first two words.
    pub(super) fn other_statement(&mut self) -> Statement {
        let name = format!("{} {}", self.peek(0).text, self.peek(1).text).trim().to_uppercase();
        self.rest();
        Statement::Other { name }
    }

    fn explain(&mut self) -> Parsed<Option<Statement>> {
        self.after("EXPLAIN", |parser| {
            let mode = parser.eat_any(&["LOGICAL", "FORMATTED", "EXTENDED", "CODEGEN", "COST", "VERBOSE", "ANALYZE"]);
            let extended = matches!(mode, Some("EXTENDED" | "VERBOSE"));
            Ok(match parser.nested(Self::statement)? {
                Statement::Query(query) => Statement::Explain { query, extended },
                _ => Statement::Other { name: "EXPLAIN of a command".to_owned() },
            })
        })
    }
}
