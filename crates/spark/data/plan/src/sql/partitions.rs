//! The clause PARTITION, and the statements about partitions and statistics.

use super::Parser;
use crate::spec::{Analysis, DataType, Expr, Literal, PartitionChange, PartitionValues, Statement, StorageChange};
use crate::syntax::{Kind, Parsed};

impl Parser<'_> {
    pub(super) fn partition_statement(&mut self) -> Parsed<Option<Statement>> {
        Ok(Some(if self.eat("TRUNCATE") {
            self.expect("TABLE")?;
            let table = self.dotted_name()?;
            Statement::Truncate { table, partition: self.partition_values()? }
        } else if self.eat_any(&["MSCK REPAIR", "REPAIR"]).is_some() {
            self.expect("TABLE")?;
            let (table, mode) = (self.dotted_name()?, self.eat_any(&["ADD", "DROP", "SYNC"]));
            mode.map(|_| self.expect("PARTITIONS")).transpose()?;
            let repair =
                PartitionChange::Repair { adds: mode != Some("DROP"), drops: matches!(mode, Some("DROP" | "SYNC")) };
            Statement::AlterTable { table, change: StorageChange::Partitions(repair) }
        } else if self.eat("ANALYZE TABLE") {
            let table = self.dotted_name()?;
            let partition = self.after("PARTITION", |parser| parser.partition_clause(false))?;
            Statement::AnalyzeTable { table, partition, analysis: self.analysis(true)? }
        } else if self.eat("ANALYZE TABLES") {
            let database = self.eat_any(&["FROM", "IN"]).map(|_| self.dotted_name()).transpose()?;
            Statement::AnalyzeTables { database, analysis: self.analysis(false)? }
        } else if self.eat("LOAD DATA") {
            self.eat("LOCAL");
            self.expect("INPATH")?;
            self.text_constant()?;
            self.eat("OVERWRITE");
            self.expect("INTO TABLE")?;
            self.dotted_name()?;
            self.after("PARTITION", Self::partition_list)?;
            self.refused("LOAD DATA")
        } else {
            return Ok(None);
        }))
    }

    fn analysis(&mut self, has_columns: bool) -> Parsed<Analysis> {
        self.expect("COMPUTE STATISTICS")?;
        if has_columns && self.eat("FOR ALL COLUMNS") {
            return Ok(Analysis::Columns(Vec::new()));
        }
        if has_columns && self.eat("FOR COLUMNS") {
            return self.list(Self::identifier).map(Analysis::Columns);
        }
        if !self.peek(0).is_name() {
            return Ok(Analysis::Rows);
        }
        let (start, word) = (self.at, self.take().to_uppercase());
        if word != "NOSCAN" {
            let message = format!(
                "Invalid SQL syntax: ANALYZE TABLE(S) ... COMPUTE STATISTICS ... {word} must be either NOSCAN or empty."
            );
            self.reject(start, "INVALID_SQL_SYNTAX.ANALYZE_TABLE_UNEXPECTED_NOSCAN", "42000", &message);
        }
        Ok(Analysis::Size)
    }

    /// `PARTITION (a = 1, b = 'x')`; empty if it does not stand there.
    pub(super) fn partition_values(&mut self) -> Parsed<PartitionValues> {
        Ok(self.after("PARTITION", Self::partition_list)?.unwrap_or_default())
    }

    /// What follows PARTITION, where each column has a constant.
    pub(super) fn partition_list(&mut self) -> Parsed<PartitionValues> {
        self.partition_clause(true)
    }

    /// Leaves out the columns without a value.
    fn partition_clause(&mut self, needs_values: bool) -> Parsed<PartitionValues> {
        let (start, mut seen) = (self.at - 1, std::collections::HashSet::new());
        let columns = self.enclosed_list(|parser| {
            let name = parser.name()?;
            if !seen.insert(name.to_lowercase()) {
                parser.reject(start, "DUPLICATE_KEY", "23505", &format!("Found duplicate keys `{name}`."));
            }
            if parser.eat_any(&["=", "=="]).is_some() {
                return Ok(Some((name, parser.partition_value()?)));
            }
            if needs_values {
                let message = format!("Invalid SQL syntax: Partition key `{name}` must set value.");
                parser.reject(start, "INVALID_SQL_SYNTAX.EMPTY_PARTITION_VALUE", "42000", &message);
            }
            Ok(None)
        })?;
        Ok(columns.into_iter().flatten().collect())
    }

    /// A constant as the name of a directory has it.
    fn partition_value(&mut self) -> Parsed<Option<String>> {
        let start = self.at;
        if self.eat("DEFAULT") {
            let message = "References to DEFAULT column values are not allowed within the PARTITION clause.";
            self.reject(start, "REF_DEFAULT_VALUE_IS_NOT_ALLOWED_IN_PARTITION", "42601", message);
            return Ok(None);
        }
        let (sign, last) =
            (if self.is("-") { "-" } else { "" }, self.peek(usize::from(self.peek(0).kind != Kind::Number)));
        let (kind, written) = (last.kind, last.text.to_string());
        Ok(Some(match self.constant()?.map_or_else(|| self.error(), Ok)? {
            Expr::Literal(Literal::Null(_)) => return Ok(None),
            Expr::Literal(Literal::String(text)) => text,
            Expr::Literal(Literal::Boolean(value)) => value.to_string(),
            Expr::Literal(Literal::Integer(value)) => value.to_string(),
            Expr::Literal(Literal::Long(value)) => value.to_string(),
            Expr::Literal(Literal::Double(value)) if (1e-3..1e7).contains(&value.abs()) => format!("{value:?}"),
            _ if kind == Kind::Number => format!("{sign}{}", written.trim_end_matches(char::is_alphabetic)),
            Expr::Cast { data_type: DataType::Date | DataType::Timestamp | DataType::TimestampNtz, .. }
                if kind == Kind::String =>
            {
                written
            }
            _ => {
                self.refuse(format!("{} as the value of a partition", self.text_since(start)));
                written
            }
        }))
    }

    /// ADD PARTITION or DROP PARTITION, if one stands there.
    pub(super) fn partition_change(&mut self) -> Parsed<Option<PartitionChange>> {
        if let Some(opening) = self.eat_any(&["ADD PARTITION", "ADD IF NOT EXISTS PARTITION"]) {
            let located = |parser: &mut Self| Ok((parser.partition_list()?, parser.after("LOCATION", Self::location)?));
            let partitions = self.separated("PARTITION", located)?;
            return Ok(Some(PartitionChange::Add { partitions, if_not_exists: opening != "ADD PARTITION" }));
        }
        let Some(opening) = self.eat_any(&["DROP PARTITION", "DROP IF EXISTS PARTITION"]) else { return Ok(None) };
        let partitions = self.separated(", PARTITION", Self::partition_list)?;
        self.eat("PURGE");
        Ok(Some(PartitionChange::Drop { partitions, if_exists: opening != "DROP PARTITION" }))
    }
}
