//! Delta's statements, such as OPTIMIZE and VACUUM.

use super::Parser;
use crate::spec::{NameParts, RestorePoint, Statement, StructType, TableChange, TableOperation, delta_path};
use crate::syntax::Parsed;

type Operation = Parsed<(NameParts, TableOperation)>;

impl Parser<'_> {
    pub(super) fn table_operation(&mut self) -> Parsed<Option<Statement>> {
        let (table, operation) = if self.eat_any(&["DESCRIBE HISTORY", "DESC HISTORY"]).is_some() {
            (self.table_or_path()?, TableOperation::History { limit: self.after("LIMIT", Self::number)? })
        } else if self.eat_any(&["DESCRIBE DETAIL", "DESC DETAIL"]).is_some() {
            (self.table_or_path()?, TableOperation::Detail)
        } else if self.eat("OPTIMIZE") {
            self.optimize()?
        } else if self.eat("VACUUM") {
            self.vacuum()?
        } else if self.eat("RESTORE") {
            self.restore()?
        } else if self.eat("CONVERT TO DELTA") {
            self.convert()?
        } else if self.eat("GENERATE") {
            let mode = self.name()?;
            self.expect("FOR TABLE")?;
            (self.dotted_name()?, TableOperation::Generate { mode })
        } else if self.eat("COMMENT ON TABLE") {
            self.table_comment()?
        } else if self.eat("ALTER TABLE") {
            (self.dotted_name()?, TableOperation::Alter(self.table_change()?))
        } else {
            return Ok(None);
        };
        Ok(Some(Statement::OnTable { table, operation }))
    }

    fn table_or_path(&mut self) -> Parsed<NameParts> {
        if self.is_string() { Ok(delta_path(&self.string()?)) } else { self.dotted_name() }
    }

    fn optimize(&mut self) -> Operation {
        let table = self.table_or_path()?;
        let filters = Vec::from_iter(self.after("WHERE", Self::expression_text)?);
        let z_order = self.after("ZORDER BY", |parser| parser.loose_list(Self::dotted_name))?.unwrap_or_default();
        Ok((table, TableOperation::Optimize { filters, z_order }))
    }

    fn vacuum(&mut self) -> Operation {
        let table = self.table_or_path()?;
        if let Some(clause) = self.eat_any(&["USING", "LITE"]) {
            self.rest();
            self.refuse(format!("VACUUM with {clause}"));
        }
        self.eat("FULL");
        let hours = |parser: &mut Self| if parser.eat("-") { Ok(-parser.number::<f64>()?) } else { parser.number() };
        let retain_hours = self.after("RETAIN", hours)?;
        if retain_hours.is_some() {
            self.expect("HOURS")?;
        }
        Ok((table, TableOperation::Vacuum { retain_hours, is_dry_run: self.eat("DRY RUN") }))
    }

    fn restore(&mut self) -> Operation {
        self.eat("TABLE");
        let table = self.dotted_name()?;
        self.eat("TO");
        let point = match self.time_travel()?.pop() {
            Some((option, time)) if option == "timestampAsOf" => RestorePoint::Timestamp(time),
            Some((_, version)) if let Ok(version) = version.parse() => RestorePoint::Version(version),
            _ => return Err(self.syntax_error(": expected VERSION AS OF or TIMESTAMP AS OF")),
        };
        Ok((table, TableOperation::Restore(point)))
    }

    fn convert(&mut self) -> Operation {
        let table = self.dotted_name()?;
        self.eat("NO STATISTICS");
        let columns = self.after("PARTITIONED BY", Self::column_definitions)?.unwrap_or_default();
        Ok((table, TableOperation::Convert { partition_columns: StructType::new(columns) }))
    }

    fn table_comment(&mut self) -> Operation {
        let table = self.dotted_name()?;
        self.expect("IS")?;
        let comment = if self.eat("NULL") { String::new() } else { self.string()? };
        Ok((table, TableOperation::Alter(TableChange::SetProperties(vec![("comment".to_owned(), comment)]))))
    }
}
