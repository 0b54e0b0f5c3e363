//! Delta's statements, such as OPTIMIZE and VACUUM.

use super::Parser;
use crate::spec::{NameParts, RestorePoint, Statement, StructType, TableOperation, delta_path};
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
        } else if self.eat("REORG TABLE") {
            self.reorganization()?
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
        if self.eat("FULL") {
            self.refuse("OPTIMIZE with FULL");
        }
        let filters = Vec::from_iter(self.after("WHERE", Self::expression_text)?);
        let z_order = self.after("ZORDER BY", |parser| parser.loose_list(Self::dotted_name))?.unwrap_or_default();
        Ok((table, TableOperation::Optimize { filters, z_order }))
    }

    fn vacuum(&mut self) -> Operation {
        let (table, mut retain_hours, mut is_dry_run) = (self.table_or_path()?, None, false);
        while let Some(clause) = self.eat_any(&["USING INVENTORY", "LITE", "FULL", "RETAIN", "DRY RUN"]) {
            match clause {
                "USING INVENTORY" if self.is("(") => drop(self.enclosed(Self::query)?),
                "USING INVENTORY" => drop(self.dotted_name()?),
                "RETAIN" => {
                    retain_hours = Some(if self.eat("-") { -self.number::<f64>()? } else { self.number()? });
                    self.expect("HOURS")?;
                }
                _ => is_dry_run |= clause == "DRY RUN",
            }
            if matches!(clause, "USING INVENTORY" | "LITE") {
                self.refuse(format!("VACUUM with {clause}"));
            }
        }
        Ok((table, TableOperation::Vacuum { retain_hours, is_dry_run }))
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
        columns.iter().for_each(|column| self.refuse_identity(column));
        Ok((table, TableOperation::Convert { partition_columns: StructType::new(columns) }))
    }

    fn reorganization(&mut self) -> Operation {
        let table = self.dotted_name()?;
        let filters = Vec::from_iter(self.after("WHERE", Self::expression_text)?);
        self.expect("APPLY (")?;
        if !self.eat("PURGE") {
            self.expect("UPGRADE UNIFORM ( ICEBERG_COMPAT_VERSION =")?;
            self.number::<u32>()?;
            self.expect(")")?;
            self.refuse("REORG with UPGRADE UNIFORM");
        }
        self.expect(")")?;
        Ok((table, TableOperation::Purge { filters }))
    }
}
