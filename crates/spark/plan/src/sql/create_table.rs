//! A parser for CREATE TABLE. Spark accepts its clauses in any order; sqlparser does not.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{Lower, clauses::Clauses, parse::one};
use crate::{
    PlanError,
    spec::{CreateTable, ReadSource, RelationNode, SaveMode, Statement, StructType, clustering},
};

/// Returns `None` if the text is not a CREATE or REPLACE TABLE statement.
pub(super) fn parse(
    text: &str,
    tokens: &[TokenWithSpan],
    lower: &mut Lower<'_>,
) -> Option<Result<CreateTable, PlanError>> {
    let mut clauses = Clauses::new(text, tokens);
    let must_exist = clauses.skip("REPLACE");
    if !must_exist && !clauses.skip("CREATE") {
        return None;
    }
    let replace = must_exist || clauses.skip_all(&["OR", "REPLACE"]);
    clauses.skip("EXTERNAL");
    clauses.skip("TABLE").then(|| Ok(CreateTable { must_exist, ..clauses.create_table(replace, lower)? }))
}

/// Returns `None` if the text is not CREATE TEMPORARY VIEW .. USING, or its older form with TABLE.
pub(super) fn parse_view_using(text: &str, tokens: &[TokenWithSpan]) -> Option<Result<Statement, PlanError>> {
    let mut clauses = Clauses::new(text, tokens);
    clauses.skip("CREATE").then_some(())?;
    let (replace, is_global) = (clauses.skip_all(&["OR", "REPLACE"]), clauses.skip("GLOBAL"));
    let is_temporary = clauses.skip("TEMPORARY") || clauses.skip("TEMP");
    (is_temporary && (clauses.skip("VIEW") || clauses.skip("TABLE"))).then_some(())?;

    let name = clauses.word().ok()?;
    let schema = if clauses.skip_token(&Token::LParen) { Some(StructType::new(clauses.columns().ok()?)) } else { None };
    clauses.skip("USING").then(|| {
        let format = Some(clauses.name()?.join("."));
        let options = if clauses.skip("OPTIONS") { clauses.properties()? } else { Vec::new() };
        if !clauses.is_at_end() {
            return clauses.error("");
        }
        let read = RelationNode::ReadSource(ReadSource { format, schema, options, ..ReadSource::default() });
        Ok(Statement::CreateViewUsing { name, read: Box::new(read.into()), is_global, replace })
    })
}

impl Clauses<'_> {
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
            must_exist: false,
        };

        if self.skip_token(&Token::LParen) {
            table.schema = Some(StructType::new(self.columns()?));
        }
        while self.clause(&mut table)? {}

        if !self.is_at_end() {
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
        } else if self.skip_all(&["CLUSTER", "BY"]) {
            table.properties.extend(clustering::property(&self.list(Self::name)?));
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
            for clause in ["CLUSTERED", "SKEWED", "STORED", "ROW", "LIKE", "DEFAULT", "WITH", "SHALLOW", "DEEP"] {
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
}
