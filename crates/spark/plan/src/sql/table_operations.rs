//! A parser for Delta's statements, such as OPTIMIZE and VACUUM.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::clauses::Clauses;
use crate::{
    PlanError,
    spec::{NameParts, RestorePoint, Statement, StructType, TableChange, TableOperation, delta_path},
};

type Parsed = Result<(NameParts, TableOperation), PlanError>;

/// Returns `None` for other statements.
pub(super) fn parse(text: &str, tokens: &[TokenWithSpan]) -> Option<Result<Statement, PlanError>> {
    let mut clauses = Clauses::new(text, tokens);
    let parsed = clauses.table_operation()?;
    Some(parsed.and_then(|(table, operation)| {
        while clauses.skip_token(&Token::SemiColon) {}
        if clauses.is_at_end() { Ok(Statement::OnTable { table, operation }) } else { clauses.error("") }
    }))
}

impl Clauses<'_> {
    fn table_operation(&mut self) -> Option<Parsed> {
        // A table may be called `history` or `detail`.
        let has_table = !matches!(self.token(2), Token::Period | Token::EOF | Token::SemiColon);
        let mut describes = |what| has_table && (self.skip_all(&["DESCRIBE", what]) || self.skip_all(&["DESC", what]));
        Some(if describes("HISTORY") {
            self.history()
        } else if describes("DETAIL") {
            self.table_or_path().map(|table| (table, TableOperation::Detail))
        } else if self.skip("OPTIMIZE") {
            self.optimize()
        } else if self.skip("VACUUM") {
            self.vacuum()
        } else if self.skip("RESTORE") {
            self.restore()
        } else if self.skip_all(&["CONVERT", "TO", "DELTA"]) {
            self.convert()
        } else if self.skip("GENERATE") {
            self.generate()
        } else if self.skip_all(&["COMMENT", "ON", "TABLE"]) {
            self.comment()
        } else if self.skip_all(&["ALTER", "TABLE"]) {
            self.name().and_then(|table| Ok((table, TableOperation::Alter(self.table_change()?))))
        } else {
            return None;
        })
    }

    fn table_or_path(&mut self) -> Result<NameParts, PlanError> {
        match self.token(self.at) {
            Token::Word(_) => self.name(),
            _ => Ok(delta_path(&self.literal()?)),
        }
    }

    fn number<T: std::str::FromStr>(&mut self) -> Result<T, PlanError> {
        let start = self.at;
        self.value()?.parse().or_else(|_| {
            self.at = start;
            self.error("expected a number")
        })
    }

    fn history(&mut self) -> Parsed {
        let table = self.table_or_path()?;
        Ok((table, TableOperation::History { limit: self.skip("LIMIT").then(|| self.number()).transpose()? }))
    }

    fn optimize(&mut self) -> Parsed {
        let (table, mut filters) = (self.table_or_path()?, Vec::new());
        if self.skip("WHERE") {
            let start = self.offset(self.at);
            while !(self.is_at_end() || self.is(self.at, "ZORDER") && self.is(self.at + 1, "BY")) {
                self.at += 1;
            }
            filters.push(self.text[start..self.offset(self.at)].to_owned());
        }
        let z_order = if self.skip_all(&["ZORDER", "BY"]) { self.list(Self::name)? } else { Vec::new() };
        Ok((table, TableOperation::Optimize { filters, z_order }))
    }

    fn vacuum(&mut self) -> Parsed {
        let table = self.table_or_path()?;
        if let Some(clause) = ["USING", "LITE"].into_iter().find(|clause| self.is(self.at, clause)) {
            return Err(PlanError::unsupported(format!("VACUUM with {clause}")));
        }
        self.skip("FULL");
        let retain_hours = self.skip("RETAIN").then(|| self.number()).transpose()?;
        if retain_hours.is_some() {
            self.expect_all(&["HOURS"])?;
        }
        Ok((table, TableOperation::Vacuum { retain_hours, is_dry_run: self.skip_all(&["DRY", "RUN"]) }))
    }

    fn restore(&mut self) -> Parsed {
        self.skip("TABLE");
        let table = self.name()?;
        self.skip("TO");
        self.skip("FOR");
        let mut is_at = |kinds: [&str; 2]| kinds.into_iter().any(|kind| self.skip_all(&[kind, "AS", "OF"]));
        let point = if is_at(["VERSION", "SYSTEM_VERSION"]) {
            RestorePoint::Version(self.number()?)
        } else if is_at(["TIMESTAMP", "SYSTEM_TIME"]) {
            RestorePoint::Timestamp(self.literal()?)
        } else {
            return self.error("expected VERSION AS OF or TIMESTAMP AS OF");
        };
        Ok((table, TableOperation::Restore(point)))
    }

    fn convert(&mut self) -> Parsed {
        let (table, mut columns) = (self.name()?, Vec::new());
        self.skip_all(&["NO", "STATISTICS"]);
        if self.skip_all(&["PARTITIONED", "BY"]) {
            self.expect(&Token::LParen)?;
            columns = self.columns()?;
        }
        Ok((table, TableOperation::Convert { partition_columns: StructType::new(columns) }))
    }

    fn generate(&mut self) -> Parsed {
        let mode = self.word()?;
        self.expect_all(&["FOR", "TABLE"])?;
        Ok((self.name()?, TableOperation::Generate { mode }))
    }

    fn comment(&mut self) -> Parsed {
        let table = self.name()?;
        self.expect_all(&["IS"])?;
        let comment = if self.skip("NULL") { String::new() } else { self.literal()? };
        Ok((table, TableOperation::Alter(TableChange::SetProperties(vec![("comment".to_owned(), comment)]))))
    }
}
