//! AUTO CDC, which Databricks also spells APPLY CHANGES.

use crate::spec::{AutoCdc, ColumnSelection, Expr, FlowMode, Relation, RelationNode};
use crate::sql::Parser;
use crate::syntax::Parsed;

const CLAUSES: [&str; 8] = [
    "APPLY AS DELETE WHEN",
    "SEQUENCE BY",
    "COLUMNS",
    "STORED AS SCD TYPE",
    "TRACK HISTORY ON",
    "APPLY AS TRUNCATE WHEN",
    "IGNORE NULL UPDATES",
    "WHERE",
];

impl Parser<'_> {
    /// All from FROM on. The relation is the source.
    pub(super) fn auto_cdc(&mut self) -> Parsed<(Relation, FlowMode)> {
        self.expect("FROM")?;
        let source = self.change_source()?;
        self.expect("KEYS")?;
        let keys = self.enclosed_list(Self::listed_column)?;

        let mut sequence = Vec::new();
        let mut delete_when = None;
        let mut columns = None;
        let mut keeps_history = false;
        let mut tracked = None;
        let mut seen = Vec::new();
        while let Some(clause) = self.eat_any(&CLAUSES) {
            if seen.contains(&clause) {
                let message = format!("Found duplicate clauses: {clause}. Please, remove one of them.");
                self.reject(self.at - 1, "DUPLICATE_CLAUSES", "42614", &message);
            }
            seen.push(clause);
            match clause {
                "APPLY AS DELETE WHEN" => delete_when = Some(self.expression()?),
                "SEQUENCE BY" => sequence = self.expressions()?,
                "COLUMNS" => columns = Some(self.column_selection()?),
                "STORED AS SCD TYPE" => keeps_history = self.scd_type()? == 2,
                "TRACK HISTORY ON" => tracked = Some(self.column_selection()?),
                _ => {
                    self.refused_rest(&format!("{clause} in AUTO CDC"));
                    return Ok((source, FlowMode::Plain));
                }
            }
        }

        let sequence = match sequence.len() {
            0 => {
                let message = "Missing required clause(s) SEQUENCE BY for operation AUTO CDC.";
                self.reject(self.at - 1, "MISSING_CLAUSES_FOR_OPERATION", "42601", message);
                return Ok((source, FlowMode::Plain));
            }
            1 => sequence.remove(0),
            _ => Expr::function("struct", sequence),
        };
        let clauses = AutoCdc { keys, sequence, delete_when, columns, keeps_history, tracked };
        Ok((source, FlowMode::AutoCdc(Box::new(clauses))))
    }

    fn change_source(&mut self) -> Parsed<Relation> {
        let source = if self.is_stream() {
            self.stream()?
        } else if self.is_subquery() {
            self.enclosed(Self::query)?
        } else {
            self.table(true)?
        };
        if !self.eat("AS") && !self.is_at(1, "KEYS") {
            return Ok(source);
        }
        let alias = self.identifier()?;
        Ok(RelationNode::SubqueryAlias { input: Box::new(source), alias, columns: Vec::new() }.into())
    }

    fn scd_type(&mut self) -> Parsed<u32> {
        let number: u32 = self.number()?;
        if !(1..=2).contains(&number) {
            self.refuse(format!("SCD TYPE {number}"));
        }
        Ok(number)
    }

    fn listed_column(&mut self) -> Parsed<Expr> {
        Ok(Expr::attribute(self.dotted_name()?))
    }

    fn column_selection(&mut self) -> Parsed<ColumnSelection> {
        let is_except = self.eat("*");
        let has_list = !is_except || self.eat("EXCEPT");
        let columns = if has_list { self.loose_list(Self::listed_column)? } else { Vec::new() };
        Ok(ColumnSelection { columns, is_except })
    }
}
