//! CREATE VIEW, ALTER VIEW and DROP VIEW.

use super::Parser;
use crate::spec::{
    CreateView, DropKind, NameParts, ReadSource, RelationNode, SchemaMode, Statement, StructType, View, ViewChange,
    ViewScope,
};
use crate::syntax::Parsed;
use crate::types::{quoted, quoted_parts};

const CLAUSES: [&str; 5] = ["COMMENT", "WITH SCHEMA", "DEFAULT COLLATION", "PARTITIONED ON", "TBLPROPERTIES"];

impl Parser<'_> {
    pub(super) fn view_statement(&mut self) -> Parsed<Option<Statement>> {
        let start = self.at;
        if self.eat("ALTER VIEW") {
            return Ok(Some(Statement::AlterView { name: self.dotted_name()?, change: self.view_change(start)? }));
        }
        if self.eat("DROP VIEW") {
            return self.dropped(DropKind::View).map(Some);
        }

        if !self.eat("CREATE") {
            return Ok(None);
        }
        let replace = self.eat("OR REPLACE");
        let is_global = self.eat_any(&["GLOBAL TEMPORARY", "GLOBAL TEMP"]).is_some();
        let is_temporary = is_global || self.eat_any(&["TEMPORARY", "TEMP"]).is_some();
        // CREATE TEMPORARY TABLE .. USING is an older name of the view.
        let kinds: &[&str] = if is_temporary { &["VIEW", "TABLE"] } else { &["VIEW", "MATERIALIZED VIEW"] };
        let Some(kind) = self.eat_any(kinds) else {
            self.at = start;
            return Ok(None);
        };

        let if_not_exists = self.eat_any(&["IF NOT EXISTS", "IF ! EXISTS"]).is_some();
        let name = self.dotted_name()?;
        let has_types = self.is("(") && self.peek(2).is_name() && !self.peek(2).is("COMMENT");
        if kind == "MATERIALIZED VIEW" && (has_types || self.is_any(&["USING", "PARTITIONED BY", "CLUSTER BY"])) {
            self.at = start;
            return Ok(None);
        }
        let has_format = self.is("USING") || self.is("(") && self.after_parentheses(0).is("USING");
        if is_temporary && has_format && !if_not_exists {
            self.check_temporary_name(start, &name);
            return self.view_using(name, is_global, replace).map(Some);
        }
        if kind == "TABLE" {
            let message = match has_format {
                true => "The statement or clause: CREATE TEMPORARY TABLE IF NOT EXISTS is not valid.",
                false => "CREATE TEMPORARY TABLE needs USING. Use CREATE TEMPORARY VIEW for a query.",
            };
            self.reject(start, "INVALID_STATEMENT_OR_CLAUSE", "42601", message);
            self.rest();
            return Ok(Some(Statement::Other { name: "CREATE TEMPORARY TABLE".to_owned() }));
        }

        let scope = match (is_temporary, is_global) {
            (true, true) => ViewScope::Global,
            (true, false) => ViewScope::Session,
            _ => ViewScope::Permanent,
        };
        let view = self.view(start, is_temporary)?;
        if if_not_exists && replace {
            let message = format!("CREATE VIEW {} with both IF NOT EXISTS and REPLACE is not allowed.", name.join("."));
            self.reject(start, "CREATE_VIEW_WITH_IF_NOT_EXISTS_AND_REPLACE", "42601", &message);
        } else if if_not_exists && is_temporary {
            let message = "It is not allowed to define a TEMPORARY view with IF NOT EXISTS.";
            self.reject(start, "_LEGACY_ERROR_TEMP_0053", "42601", message);
        } else if is_temporary {
            self.check_temporary_name(start, &name);
        }
        Ok(Some(Statement::CreateView(Box::new(CreateView { name, view, scope, replace, if_not_exists }))))
    }

    fn check_temporary_name(&mut self, start: usize, name: &[String]) {
        let Some((view, qualifier)) = name.split_last() else { return };
        if ["", "session", "system.session"].contains(&qualifier.join(".").to_lowercase().as_str()) {
            return;
        }
        let message = format!(
            "Temporary VIEW {} cannot be qualified with {}. Temporary objects can only be qualified with SESSION or \
             SYSTEM.SESSION.",
            quoted(view),
            quoted_parts(qualifier)
        );
        self.reject(start, "INVALID_TEMP_OBJ_QUALIFIER", "42602", &message);
    }

    fn view_using(&mut self, mut name: NameParts, is_global: bool, replace: bool) -> Parsed<Statement> {
        let schema = self.is("(").then(|| self.column_definitions().map(StructType::new)).transpose()?;
        schema.iter().flat_map(|schema| &schema.fields).for_each(|field| self.refuse_identity(field));
        self.expect("USING")?;
        let format = Some(self.dotted_name()?.join("."));
        let options = self.after("OPTIONS", Self::properties)?.unwrap_or_default();
        let read =
            Box::new(RelationNode::ReadSource(ReadSource { format, schema, options, ..ReadSource::default() }).into());
        Ok(Statement::CreateViewUsing { name: name.pop().unwrap_or_default(), read, is_global, replace })
    }

    /// All that follows the name in CREATE VIEW.
    fn view(&mut self, start: usize, is_temporary: bool) -> Parsed<View> {
        let aliases = self.view_aliases()?;
        let (mut comment, mut collation, mut properties, mut schema_mode) = (None, None, Vec::new(), None);
        let mut seen = Vec::new();
        while let Some(clause) = self.eat_any(&CLAUSES) {
            if seen.contains(&clause) {
                self.reject_repeated_clause(start, clause);
            }
            seen.push(clause);
            match clause {
                "COMMENT" => comment = Some(self.string()?),
                "WITH SCHEMA" => schema_mode = Some(self.schema_mode()?),
                "DEFAULT COLLATION" => collation = self.collation()?,
                "TBLPROPERTIES" => properties = self.properties()?,
                _ => self.identifiers().map(|_| self.reject_for_views(start, "CREATE VIEW ... PARTITIONED ON"))?,
            }
        }

        if is_temporary && schema_mode.is_some() {
            let message =
                "The feature is not supported: Temporary views cannot be created with the WITH SCHEMA clause.";
            self.reject(start, "UNSUPPORTED_FEATURE.TEMPORARY_VIEW_WITH_SCHEMA_BINDING_MODE", "0A000", message);
        } else if is_temporary && !properties.is_empty() {
            self.reject_for_views(start, "CREATE TEMPORARY VIEW ... TBLPROPERTIES");
        }
        if self.is("WITH METRICS") {
            self.refuse("CREATE VIEW WITH METRICS");
            self.rest();
            return Ok(View::new(RelationNode::OneRow.into(), String::new()));
        }
        self.expect("AS")?;
        Ok(View { aliases, comment, collation, properties, schema_mode, ..self.view_query()? })
    }

    fn view_aliases(&mut self) -> Parsed<Vec<(String, Option<String>)>> {
        let alias = |parser: &mut Self| Ok((parser.name()?, parser.after("COMMENT", Self::string)?));
        if self.is("(") { self.enclosed_list(alias) } else { Ok(Vec::new()) }
    }

    /// A query with its text.
    pub(super) fn view_query(&mut self) -> Parsed<View> {
        let start = self.at;
        Ok(View::new(self.query()?, self.text_since(start).to_owned()))
    }

    /// The CREATE VIEW that an earlier version stored. It may have clauses of other systems, which had no effect.
    pub(super) fn earlier_view(&mut self) -> Parsed<View> {
        while !self.is_at_end() && !self.eat("VIEW") {
            self.take();
        }
        self.eat("IF NOT EXISTS");
        self.dotted_name()?;
        self.eat("IF NOT EXISTS");
        self.eat("COPY GRANTS");

        let aliases = if self.eat("( )") { Vec::new() } else { self.view_aliases()? };
        while !self.is_at_end() && !self.eat("AS") {
            self.take();
        }
        Ok(View { aliases, ..self.view_query()? })
    }

    fn schema_mode(&mut self) -> Parsed<SchemaMode> {
        let modes = [SchemaMode::Binding, SchemaMode::Compensation, SchemaMode::TypeEvolution, SchemaMode::Evolution];
        modes.into_iter().find(|mode| self.eat(mode.sql())).map_or_else(|| self.error(), Ok)
    }

    fn view_change(&mut self, start: usize) -> Parsed<ViewChange> {
        Ok(if self.eat("RENAME TO") {
            ViewChange::Rename(self.dotted_name()?)
        } else if self.eat("SET TBLPROPERTIES") {
            ViewChange::SetProperties(self.properties()?)
        } else if self.eat("UNSET TBLPROPERTIES") {
            self.eat("IF EXISTS");
            ViewChange::UnsetProperties(self.property_keys()?)
        } else if self.eat("WITH SCHEMA") {
            ViewChange::SchemaMode(self.schema_mode()?)
        } else if let Some(verb) = self.eat_any(&["ADD", "DROP"]) {
            self.reject_for_views(start, &format!("ALTER VIEW ... {verb} PARTITION"));
            self.rest();
            ViewChange::UnsetProperties(Vec::new())
        } else {
            self.eat("AS");
            ViewChange::Query(Box::new(self.view_query()?))
        })
    }

    fn reject_for_views(&mut self, start: usize, what: &str) {
        let message = format!("The statement or clause: {what} is not valid.");
        self.reject(start, "INVALID_STATEMENT_OR_CLAUSE", "42601", &message);
    }
}
