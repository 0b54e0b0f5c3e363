//! CREATE FUNCTION and DROP FUNCTION.

use super::Parser;
use crate::PlanError;
use crate::spec::{
    DataType, DropKind, Expr, FunctionParameter, NameParts, RoutineStatement, SqlFunction, Statement, StructField,
    SubqueryKind, SubqueryRef,
};
use crate::syntax::Parsed;

/// Each has its words, the kind of which a function has at most one, and whether it is supported.
const CHARACTERISTICS: [(&str, &str, bool); 15] = [
    ("LANGUAGE SQL", "LANGUAGE", true),
    ("LANGUAGE", "LANGUAGE", false),
    ("SPECIFIC", "SPECIFIC", false),
    ("DETERMINISTIC", "DETERMINISTIC", true),
    ("NOT DETERMINISTIC", "DETERMINISTIC", true),
    ("NO SQL", "SQL DATA ACCESS", false),
    ("CONTAINS SQL", "SQL DATA ACCESS", true),
    ("READS SQL DATA", "SQL DATA ACCESS", true),
    ("MODIFIES SQL DATA", "SQL DATA ACCESS", false),
    ("RETURNS NULL ON NULL INPUT", "NULL CALL", false),
    ("CALLED ON NULL INPUT", "NULL CALL", true),
    ("SQL SECURITY INVOKER", "SQL SECURITY RIGHTS", false),
    ("SQL SECURITY DEFINER", "SQL SECURITY RIGHTS", true),
    ("DEFAULT COLLATION", "DEFAULT COLLATION", false),
    ("COMMENT", "COMMENT", true),
];

impl Parser<'_> {
    pub(super) fn function_statement(&mut self) -> Parsed<Option<Statement>> {
        let start = self.at;
        if let Some(drop) = self.eat_any(&["DROP FUNCTION", "DROP TEMPORARY FUNCTION", "DROP TEMP FUNCTION"]) {
            let kind = DropKind::Function { is_temporary: drop != "DROP FUNCTION" };
            let (if_exists, name) = (self.eat("IF EXISTS"), self.dotted_name()?);
            return Ok(Some(Statement::Drop { kind, name, if_exists, cascade: false, purge: false }));
        }
        if !self.eat("CREATE") {
            return Ok(None);
        }
        let (replace, is_temporary) = (self.eat("OR REPLACE"), self.eat_any(&["TEMPORARY", "TEMP"]).is_some());
        if !self.eat("FUNCTION") {
            self.at = start;
            return Ok(None);
        }

        let if_not_exists = self.eat("IF NOT EXISTS");
        if if_not_exists && replace {
            let message = "Invalid SQL syntax: Cannot create a routine with both IF NOT EXISTS and REPLACE specified.";
            self.reject(start, "INVALID_SQL_SYNTAX.CREATE_ROUTINE_WITH_IF_NOT_EXISTS_AND_REPLACE", "42000", message);
        } else if if_not_exists && is_temporary {
            let message = "Invalid SQL syntax: CREATE TEMPORARY FUNCTION with IF NOT EXISTS is not allowed.";
            self.reject(start, "INVALID_SQL_SYNTAX.CREATE_TEMP_FUNC_WITH_IF_NOT_EXISTS", "42000", message);
        }

        let name = self.dotted_name()?;
        if let Some(class) = self.after("AS", Self::string)? {
            self.after("USING", |parser| parser.list(|parser| parser.name().and_then(|_| parser.string())))?;
            self.defer(PlanError::JavaClass { name: class });
            return Ok(Some(Statement::Other { name: "CREATE FUNCTION".to_owned() }));
        }
        let function = Box::new(self.sql_function(name)?);
        Ok(Some(Statement::Routine(RoutineStatement::CreateFunction {
            function,
            is_temporary,
            replace,
            if_not_exists,
        })))
    }

    fn sql_function(&mut self, name: NameParts) -> Parsed<SqlFunction> {
        let parameters = self.arguments(Self::function_parameter)?;
        let is_table = self.eat("RETURNS TABLE");
        let returns = match is_table {
            true if self.is("(") => Some(DataType::structure(self.enclosed_list(Self::returned_column)?)),
            false if !self.is("RETURNS NULL ON") => self.after("RETURNS", Self::data_type)?,
            _ => None,
        };
        let (found, comment) = self.characteristics()?;
        let either = |yes, no| found.contains(&yes).then_some(true).or(found.contains(&no).then_some(false));

        self.expect("RETURN")?;
        let start = self.at;
        let body = match self.is_query_at(0) {
            true => {
                Expr::Subquery { kind: SubqueryKind::Scalar, query: SubqueryRef::Relation(Box::new(self.query()?)) }
            }
            false => self.expression()?,
        };
        Ok(SqlFunction {
            name,
            parameters,
            is_table,
            returns,
            body,
            body_text: self.text_since(start).to_owned(),
            comment,
            is_deterministic: either("DETERMINISTIC", "NOT DETERMINISTIC"),
            reads_data: either("READS SQL DATA", "CONTAINS SQL"),
            text: self.text.to_owned(),
        })
    }

    fn returned_column(&mut self) -> Parsed<StructField> {
        let mut field = StructField::new(self.identifier()?, self.data_type()?, true);
        while self.field_option(&mut field)? {}
        Ok(field)
    }

    fn function_parameter(&mut self) -> Parsed<FunctionParameter> {
        let (mut field, mut default) = (self.returned_column()?, None);
        loop {
            let start = self.at;
            let (class, what) = if default.is_none() && self.eat("DEFAULT") {
                default = Some((self.expression()?, self.text_since(start + 1).to_owned()));
                continue;
            } else if self.field_option(&mut field)? {
                continue;
            } else if self.is("GENERATED") {
                ("INVALID_SQL_SYNTAX.CREATE_FUNC_WITH_GENERATED_COLUMNS_AS_PARAMETERS", "generated columns as")
            } else if self.is_any(&["CONSTRAINT", "CHECK", "PRIMARY KEY", "UNIQUE", "REFERENCES"]) {
                ("INVALID_SQL_SYNTAX.CREATE_FUNC_WITH_COLUMN_CONSTRAINTS", "constraints on")
            } else {
                return Ok(FunctionParameter { field, default });
            };
            let message = format!("Invalid SQL syntax: CREATE FUNCTION with {what} parameters is not allowed.");
            self.reject(start, class, "42000", &message);
            while !(self.is_at_end() || self.is_any(&[",", ")"])) {
                self.at += 1 + if self.is("(") { self.peek(0).link } else { 0 };
            }
        }
    }

    /// The words of the characteristics that follow, and the comment.
    fn characteristics(&mut self) -> Parsed<(Vec<&'static str>, Option<String>)> {
        let (mut found, mut kinds, mut comment) = (Vec::new(), Vec::new(), None);
        loop {
            let start = self.at;
            let Some((words, kind, is_supported)) = CHARACTERISTICS.into_iter().find(|(words, ..)| self.eat(words))
            else {
                return Ok((found, comment));
            };
            match words {
                "COMMENT" => comment = Some(self.string()?),
                "LANGUAGE" | "SPECIFIC" | "DEFAULT COLLATION" => drop(self.identifier()?),
                _ => {}
            }
            if kinds.contains(&kind) {
                let message = format!("Found duplicate clauses: {kind}. Please, remove one of them.");
                self.reject(start, "DUPLICATE_CLAUSES", "42614", &message);
            } else if !is_supported {
                self.refuse(format!("CREATE FUNCTION with {}", self.text_since(start)));
            }
            found.push(words);
            kinds.push(kind);
        }
    }
}
