//! A parser for CREATE TABLE. Spark accepts its clauses in any order; sqlparser does not.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{
    Lower,
    parse::{error_at, offset_of, one},
};
use crate::{
    PlanError,
    spec::{CreateTable, SaveMode, StructField, StructType},
    types::schema_from_ddl,
};

/// Delta's metadata key for the expression of a generated column.
const GENERATED: &str = "delta.generationExpression";
/// Spark's metadata key for a column's default.
const DEFAULT: &str = "CURRENT_DEFAULT";
/// The words that end a column's type.
const COLUMN_CLAUSES: &[&str] = &["NOT", "NULL", "COMMENT", "GENERATED", "DEFAULT"];

/// Returns `None` if the text is not a CREATE TABLE statement.
pub(super) fn parse(
    text: &str,
    tokens: &[TokenWithSpan],
    lower: &mut Lower<'_>,
) -> Option<Result<CreateTable, PlanError>> {
    let tokens: Vec<TokenWithSpan> =
        tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_))).cloned().collect();
    let mut clauses = Clauses { text, tokens, at: 0 };
    if !clauses.skip("CREATE") {
        return None;
    }
    let replace = clauses.skip("OR") && clauses.skip("REPLACE");
    clauses.skip("EXTERNAL");
    clauses.skip("TABLE").then(|| clauses.create_table(replace, lower))
}

struct Clauses<'a> {
    text: &'a str,
    tokens: Vec<TokenWithSpan>,
    at: usize,
}

impl Clauses<'_> {
    fn token(&self, at: usize) -> &Token {
        self.tokens.get(at).map_or(&Token::EOF, |token| &token.token)
    }

    fn is(&self, at: usize, word: &str) -> bool {
        matches!(self.token(at), Token::Word(found) if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word))
    }

    fn skip(&mut self, word: &str) -> bool {
        let found = self.is(self.at, word);
        self.at += usize::from(found);
        found
    }

    fn skip_token(&mut self, token: &Token) -> bool {
        let found = self.token(self.at) == token;
        self.at += usize::from(found);
        found
    }

    fn offset(&self, at: usize) -> usize {
        self.tokens.get(at).map_or(self.text.len(), |token| offset_of(self.text, token.span.start))
    }

    fn error<T>(&self, hint: &str) -> Result<T, PlanError> {
        match self.tokens.get(self.at) {
            Some(token) => Err(error_at(self.text, token, hint)),
            None => Err(PlanError::syntax(self.text, self.text.len(), "end of input", format!(": {hint}"))),
        }
    }

    fn expect(&mut self, token: &Token) -> Result<(), PlanError> {
        if self.skip_token(token) { Ok(()) } else { self.error(&format!("expected '{token}'")) }
    }

    fn word(&mut self) -> Result<String, PlanError> {
        let Token::Word(word) = self.token(self.at) else { return self.error("expected a name") };
        let word = word.value.clone();
        self.at += 1;
        Ok(word)
    }

    fn name(&mut self) -> Result<Vec<String>, PlanError> {
        let mut name = vec![self.word()?];
        while self.skip_token(&Token::Period) {
            name.push(self.word()?);
        }
        Ok(name)
    }

    fn literal(&mut self) -> Result<String, PlanError> {
        let (Token::SingleQuotedString(text) | Token::DoubleQuotedString(text)) = self.token(self.at) else {
            return self.error("expected a string");
        };
        let text = text.clone();
        self.at += 1;
        Ok(text)
    }

    fn create_table(&mut self, replace: bool, lower: &mut Lower<'_>) -> Result<CreateTable, PlanError> {
        let if_not_exists = self.skip("IF") && self.skip("NOT") && self.skip("EXISTS");
        let mut table = CreateTable {
            name: self.name()?,
            schema: None,
            provider: None,
            location: None,
            options: Vec::new(),
            properties: Vec::new(),
            partitioning: Vec::new(),
            comment: None,
            query: None,
            mode: match (replace, if_not_exists) {
                (true, _) => SaveMode::Overwrite,
                (_, true) => SaveMode::Ignore,
                _ => SaveMode::ErrorIfExists,
            },
        };

        if self.skip_token(&Token::LParen) {
            table.schema = Some(StructType::new(self.columns()?));
        }
        while self.clause(&mut table)? {}

        if !matches!(self.token(self.at), Token::EOF | Token::SemiColon) {
            let has_as = self.skip("AS");
            let is_query = ["SELECT", "WITH", "VALUES", "FROM", "TABLE"].iter().any(|word| self.is(self.at, word));
            if !(is_query || has_as && self.token(self.at) == &Token::LParen) {
                return self.error("");
            }
            let query = one(self.text, self.tokens.split_off(self.at), |parser| parser.parse_query())?;
            table.query = Some(Box::new(lower.query(&query)?));
        }
        Ok(table)
    }

    /// Parses the next clause. Returns false if there is none.
    fn clause(&mut self, table: &mut CreateTable) -> Result<bool, PlanError> {
        if self.skip("USING") {
            table.provider = Some(self.name()?.join("."));
        } else if self.skip("OPTIONS") {
            table.options.extend(self.properties()?);
        } else if self.skip("TBLPROPERTIES") {
            table.properties.extend(self.properties()?);
        } else if self.skip("LOCATION") {
            table.location = Some(self.literal()?);
        } else if self.skip("COMMENT") {
            table.comment = Some(self.literal()?);
        } else if self.skip("PARTITIONED") {
            if !self.skip("BY") {
                return self.error("expected BY");
            }
            self.expect(&Token::LParen)?;
            self.partitioning(table)?;
        } else {
            for clause in ["CLUSTER", "CLUSTERED", "SKEWED", "STORED", "ROW", "LIKE", "DEFAULT", "WITH"] {
                if self.is(self.at, clause) && !(clause == "WITH" && table.schema.is_none()) {
                    return Err(PlanError::unsupported(format!("CREATE TABLE with {clause}")));
                }
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Parses column names, or column definitions, which are then added to the table's schema.
    fn partitioning(&mut self, table: &mut CreateTable) -> Result<(), PlanError> {
        let start = self.at;
        loop {
            let name = self.word()?;
            match self.token(self.at) {
                Token::Comma | Token::RParen => table.partitioning.push(name),
                Token::LParen => return Err(PlanError::unsupported(format!("PARTITIONED BY {name}(..)"))),
                _ => {
                    self.at = start;
                    let columns = self.columns()?;
                    table.partitioning = columns.iter().map(|column| column.name.clone()).collect();
                    table.schema.get_or_insert_default().fields.extend(columns);
                    return Ok(());
                }
            }
            if !self.skip_token(&Token::Comma) {
                return self.expect(&Token::RParen);
            }
        }
    }

    /// Parses a list such as `('a.b' = 'c', d = 1, e 'f')`.
    fn properties(&mut self) -> Result<Vec<(String, String)>, PlanError> {
        self.expect(&Token::LParen)?;
        let mut all = Vec::new();
        loop {
            let key = match self.token(self.at) {
                Token::Word(_) => self.name()?.join("."),
                _ => self.literal()?,
            };
            self.skip_token(&Token::Eq);
            all.push((key, self.value()?));
            if !self.skip_token(&Token::Comma) {
                self.expect(&Token::RParen)?;
                return Ok(all);
            }
        }
    }

    /// Parses a string, a number, or a word such as `true`.
    fn value(&mut self) -> Result<String, PlanError> {
        let sign = if self.skip_token(&Token::Minus) { "-" } else { "" };
        match self.token(self.at).clone() {
            Token::Number(number, _) => {
                self.at += 1;
                Ok(format!("{sign}{number}"))
            }
            Token::Word(_) if sign.is_empty() => self.word(),
            _ => self.literal(),
        }
    }

    /// Parses column definitions and the closing parenthesis.
    fn columns(&mut self) -> Result<Vec<StructField>, PlanError> {
        let mut columns = Vec::new();
        loop {
            let (start, mut parentheses, mut angles) = (self.at, 0_i32, 0_i32);
            let mut clauses = Vec::new();
            loop {
                let is_outside = parentheses == 0 && angles <= 0;
                match self.token(self.at) {
                    Token::EOF => return self.error("expected ')'"),
                    Token::Comma | Token::RParen if is_outside => break,
                    Token::LParen => parentheses += 1,
                    Token::RParen => parentheses -= 1,
                    // Within parentheses, `<` and `>` are comparisons.
                    Token::Lt if parentheses == 0 => angles += 1,
                    Token::Gt if parentheses == 0 => angles -= 1,
                    Token::ShiftRight if parentheses == 0 => angles -= 2,
                    Token::Word(word) if is_outside && word.quote_style.is_none() && self.at > start + 1 => {
                        let found = COLUMN_CLAUSES.iter().find(|clause| word.value.eq_ignore_ascii_case(clause));
                        clauses.extend(found.map(|clause| (*clause, self.at)));
                    }
                    _ => {}
                }
                self.at += 1;
            }

            columns.push(self.column(start, &clauses)?);
            if !self.skip_token(&Token::Comma) {
                self.expect(&Token::RParen)?;
                return Ok(columns);
            }
        }
    }

    /// Builds the column whose tokens run from `start` to the current one. `clauses` are the keywords after its type,
    /// with their token indexes.
    fn column(&self, start: usize, clauses: &[(&str, usize)]) -> Result<StructField, PlanError> {
        let mut ddl = self.text[self.offset(start)..self.offset(clauses.first().map_or(self.at, |c| c.1))].to_owned();
        let (mut generated, mut default) = (None, None);
        for (i, (clause, at)) in clauses.iter().enumerate() {
            let end = clauses.get(i + 1).map_or(self.at, |next| next.1);
            let text = self.text[self.offset(*at)..self.offset(end)].trim();
            match *clause {
                "GENERATED" => generated = Some(self.generated(*at, end)?),
                "DEFAULT" => default = Some(text["DEFAULT".len()..].trim().to_owned()),
                // The NULL of DEFAULT NULL. That of NOT NULL goes to the DDL parser.
                "NULL" if i > 0 && clauses[i - 1].1 + 1 == *at && clauses[i - 1].0 == "DEFAULT" => {
                    default = Some("NULL".to_owned());
                }
                _ => {
                    ddl.push(' ');
                    ddl.push_str(text);
                }
            }
        }

        let mut fields = schema_from_ddl(&ddl)?.fields;
        let (Some(mut field), true) = (fields.pop(), fields.is_empty()) else { return self.error("expected a column") };
        for (key, sql) in [(GENERATED, generated), (DEFAULT, default)] {
            if let Some(sql) = sql {
                // Check the syntax of the expression.
                super::expression(&sql)?;
                field.metadata.insert(key.to_owned(), sql.into());
            }
        }
        Ok(field)
    }

    /// Returns the expression of `GENERATED ALWAYS AS (..)`.
    fn generated(&self, at: usize, end: usize) -> Result<String, PlanError> {
        let is_expression =
            self.is(at + 1, "ALWAYS") && self.is(at + 2, "AS") && self.token(at + 3) == &Token::LParen && end > at + 5;
        if !is_expression || self.token(end - 1) != &Token::RParen {
            return Err(PlanError::unsupported("identity columns"));
        }
        Ok(self.text[self.offset(at + 4)..self.offset(end - 1)].trim().to_owned())
    }
}
