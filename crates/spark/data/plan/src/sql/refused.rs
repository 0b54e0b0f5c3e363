//! Statements that are only recognized: scripts, resources, and the commands of Hive that Spark refuses too.

use super::Parser;
use crate::spec::Statement;
use crate::syntax::Parsed;

const HIVE_COMMANDS: [&str; 29] = [
    "CREATE ROLE",
    "DROP ROLE",
    "GRANT ROLE",
    "GRANT",
    "REVOKE ROLE",
    "REVOKE",
    "SHOW GRANT",
    "SHOW ROLE GRANT",
    "SHOW ROLE",
    "SHOW PRINCIPALS",
    "SHOW ROLES",
    "SHOW CURRENT ROLES",
    "EXPORT TABLE",
    "IMPORT TABLE",
    "SHOW COMPACTIONS",
    "SHOW TRANSACTIONS",
    "SHOW INDEXES",
    "SHOW LOCKS",
    "ALTER INDEX",
    "LOCK TABLE",
    "LOCK DATABASE",
    "UNLOCK TABLE",
    "UNLOCK DATABASE",
    "CREATE TEMPORARY MACRO",
    "DROP TEMPORARY MACRO",
    "START TRANSACTION",
    "COMMIT",
    "ROLLBACK",
    "DFS",
];

impl Parser<'_> {
    pub(super) fn refused_statement(&mut self) -> Parsed<Option<Statement>> {
        let start = self.at;
        // `role` can also begin the key of a setting.
        let sets_role = !self.peek(2).is("=") && !self.peek(2).is(".") && self.eat("SET ROLE");
        let name = if let Some(command) = if sets_role { Some("SET ROLE") } else { self.eat_any(&HIVE_COMMANDS) } {
            let message = format!("The statement or clause: {command} is not valid.");
            self.reject(start, "INVALID_STATEMENT_OR_CLAUSE", "42601", &message);
            self.rest();
            command.to_owned()
        } else if let Some(verb) = self.eat_any(&["ADD", "LIST"]) {
            let kind = self.name()?.to_uppercase();
            self.rest();
            format!("{verb} {kind}")
        } else if self.eat("BEGIN") {
            // The statements within a script are not parsed.
            self.rest();
            self.at = (self.at - 1).max(start + 1);
            self.expect("END")?;
            "BEGIN ... END of SQL scripting".to_owned()
        } else {
            return self.cursor_statement();
        };
        Ok(Some(Statement::Other { name }))
    }

    fn cursor_statement(&mut self) -> Parsed<Option<Statement>> {
        let cursors = ["CURSOR FOR", "ASENSITIVE CURSOR FOR", "INSENSITIVE CURSOR FOR"];
        let verb = if self.is("DECLARE") && cursors.iter().any(|words| self.is_at(2, words)) {
            self.at += 2;
            self.expect_any(&cursors)?;
            self.query()?;
            self.eat("FOR READ ONLY");
            "DECLARE"
        } else if self.eat("OPEN") {
            self.dotted_name()?;
            self.after("USING", Self::using_arguments)?;
            "OPEN"
        } else if self.eat("FETCH") {
            self.eat_any(&["NEXT FROM", "FROM"]);
            self.dotted_name()?;
            self.expect("INTO")?;
            self.list(Self::dotted_name)?;
            "FETCH"
        } else if self.eat("CLOSE") {
            self.dotted_name()?;
            "CLOSE"
        } else {
            return Ok(None);
        };
        Ok(Some(Statement::Other { name: format!("{verb} of a cursor") }))
    }
}
