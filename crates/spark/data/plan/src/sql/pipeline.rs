//! The file of a pipeline: its division into statements, and those that only pipelines have.

mod auto_cdc;

use super::{NO_PARAMETERS, Parser, parse};
use crate::PlanError;
use crate::spec::{
    CreateFlow, CreateTable, CreateView, Expectation, FlowMode, NameParts, OnViolation, PipelineStatement,
    PipelineTable, Statement, StructType, TableRead, View, ViewScope,
};
use crate::syntax::{self, Dialect, Kind, Parsed, Token};
use crate::types::struct_from_text;

/// The first line of an exported notebook, and the line between its cells.
const NOTEBOOK: &str = "-- Databricks notebook source";
const NEXT_CELL: &str = "\n-- COMMAND ----------";

/// Spark's spelling comes first, and then those of Databricks.
const STREAMING_TABLES: [&str; 3] = ["STREAMING TABLE", "STREAMING LIVE TABLE", "INCREMENTAL LIVE TABLE"];
const MATERIALIZED_VIEWS: [&str; 2] = ["MATERIALIZED VIEW", "LIVE TABLE"];
const AUTO_CDC: [&str; 2] = ["AUTO CDC", "APPLY CHANGES"];
const LIVE_VIEWS: [&str; 3] = ["LIVE VIEW", "STREAMING LIVE VIEW", "INCREMENTAL LIVE VIEW"];

/// One statement of a file, without the comments around it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatementText<'a> {
    pub text: &'a str,
    /// The line of the file on which it begins, from 1.
    pub line: usize,
}

/// Divides a file at its semicolons, and a notebook also between its cells.
pub fn split(file: &str) -> Result<Vec<StatementText<'_>>, PlanError> {
    let tokens = syntax::tokens(file, Dialect::default())?;
    let mut statements = Vec::new();
    let mut line = 1;
    let mut counted = 0;
    let is_notebook = file.starts_with(NOTEBOOK);
    let are_in_one_cell = |one: &Token<'_>, next: &Token<'_>| {
        !is_notebook || !file.get(one.end..next.start).is_some_and(|between| between.contains(NEXT_CELL))
    };
    let cells = tokens.chunk_by(are_in_one_cell);
    for statement in cells.flat_map(|cell| cell.split(|token| token.is(";") || token.kind == Kind::End)) {
        let (Some(first), Some(last)) = (statement.first(), statement.last()) else { continue };
        line += file[counted..first.start].matches('\n').count();
        counted = first.start;
        statements.push(StatementText { text: &file[first.start..last.end], line });
    }
    Ok(statements)
}

/// Parses a statement, and lists what it reads. An error has the number of its line in the file.
pub fn pipeline_statement(
    StatementText { text, line }: StatementText<'_>,
    dialect: Dialect,
) -> Result<(PipelineStatement, Vec<TableRead>), PlanError> {
    let rule = |parser: &mut Parser<'_>| Ok((parser.pipeline_statement()?, std::mem::take(&mut parser.state.reads)));
    parse(text, &NO_PARAMETERS, dialect, rule).map_err(|mut error| {
        if let PlanError::Syntax { context, .. } | PlanError::Parse { context, .. } = &mut error
            && let Some((own, rest)) = context.strip_prefix("(line ").and_then(|rest| rest.split_once(','))
            && let Ok(own) = own.parse::<usize>()
        {
            *context = format!("(line {},{rest}", line + own - 1);
        }
        error
    })
}

/// Parses the `schema` of a table in Python, which may have all that CREATE TABLE allows among its columns.
pub(crate) fn table_columns(text: &str) -> Result<(StructType, Vec<Expectation>), PlanError> {
    let rule = |parser: &mut Parser<'_>| {
        parser.state.expectations = Some(Vec::new());
        Ok((StructType::new(parser.column_definitions()?), parser.state.expectations.take().unwrap_or_default()))
    };
    match struct_from_text(text) {
        Ok(columns) => Ok((columns, Vec::new())),
        Err(_) => parse(&format!("({text}\n)"), &NO_PARAMETERS, Dialect::default(), rule),
    }
}

impl Parser<'_> {
    fn pipeline_statement(&mut self) -> Parsed<PipelineStatement> {
        if self.eat("CREATE FLOW") {
            return self.flow();
        }
        if self.eat_any(&AUTO_CDC).is_some() {
            return self.change_flow(None);
        }
        let start = self.at;
        if self.eat_any(&["CREATE OR REFRESH", "CREATE OR REPLACE", "CREATE"]).is_some() {
            let is_temporary = self.eat_any(&["TEMPORARY", "TEMP", "PRIVATE"]).is_some();
            let has_expectations = is_temporary && self.is_at(2, "( CONSTRAINT") && self.is_at(5, "EXPECT");
            if self.eat_any(&LIVE_VIEWS).is_some() || has_expectations && self.eat("VIEW") {
                return self.live_view();
            }
            let is_materialized = self.eat_any(&MATERIALIZED_VIEWS).is_some();
            if is_materialized || self.eat_any(&STREAMING_TABLES).is_some() {
                return self.pipeline_table(is_materialized, is_temporary);
            }
        }
        self.at = start;
        self.statement().map(PipelineStatement::Other)
    }

    /// All from the name of a table on.
    fn dataset(&mut self) -> Parsed<(CreateTable, Vec<Expectation>)> {
        self.state.expectations = Some(Vec::new());
        let mut create = self.create_table("CREATE STREAMING TABLE")?;
        create.schema.take_if(|columns| columns.fields.is_empty());
        Ok((create, self.state.expectations.take().unwrap_or_default()))
    }

    fn pipeline_table(&mut self, is_materialized: bool, is_private: bool) -> Parsed<PipelineStatement> {
        let (mut create, expectations) = self.dataset()?;
        if is_private {
            create.properties.push((PipelineTable::PRIVATE.to_owned(), true.to_string()));
        }
        if let Some(clause) = self.eat_any(&["SCHEDULE", "TRIGGER ON UPDATE"]) {
            return Ok(self.refused_rest(&format!("{clause} of a table; set pipelines.trigger.interval")));
        }
        let mut mode = FlowMode::Plain;
        if !is_materialized && create.query.is_none() && self.eat("FLOW") {
            let query;
            if self.eat("INSERT BY NAME") {
                query = self.query()?;
            } else {
                self.expect("AUTO CDC")?;
                (query, mode) = self.auto_cdc()?;
            }
            create.query = Some(Box::new(query));
        }
        if is_materialized && create.query.is_none() {
            return Err(self.syntax_error(": missing 'AS'"));
        }
        Ok(PipelineStatement::Table(Box::new(PipelineTable { create, is_materialized, expectations, mode })))
    }

    /// Its comment and its properties are stored nowhere.
    fn live_view(&mut self) -> Parsed<PipelineStatement> {
        let (mut table, expectations) = self.dataset()?;
        let Some(query) = table.query.take() else { return Err(self.syntax_error(": missing 'AS'")) };
        table.comment = None;
        table.properties.clear();
        if table != CreateTable::new(table.name.clone(), table.mode) {
            self.refuse("the columns or clauses of a table in a view");
        }
        let view = View::new(*query, String::new());
        let create =
            CreateView { name: table.name, view, scope: ViewScope::Session, replace: true, if_not_exists: false };
        Ok(PipelineStatement::View(Box::new(create), expectations))
    }

    /// Notes an expectation among the columns of a pipeline's table; false if none stands there.
    pub(super) fn expectation(&mut self) -> Parsed<bool> {
        if self.state.expectations.is_none() || !self.is_at(2, "EXPECT") || !self.eat("CONSTRAINT") {
            return Ok(false);
        }
        let name = self.identifier()?;
        self.expect("EXPECT")?;
        let condition = self.enclosed(Self::expression)?;
        let on_violation = if !self.eat("ON VIOLATION") {
            OnViolation::Count
        } else if self.eat("FAIL UPDATE") {
            OnViolation::Fail
        } else {
            self.expect("DROP ROW")?;
            OnViolation::Drop
        };
        self.state.expectations.get_or_insert_default().push(Expectation { name, condition, on_violation });
        Ok(true)
    }

    fn flow(&mut self) -> Parsed<PipelineStatement> {
        let name = self.dotted_name()?;
        self.after("COMMENT", Self::string)?;
        self.expect("AS")?;
        if self.eat_any(&AUTO_CDC).is_some() {
            return self.change_flow(Some(name));
        }
        self.expect("INSERT")?;
        let mut is_once = self.eat("ONCE");
        let appends = self.expect_any(&["INTO", "OVERWRITE"])? == "INTO";
        is_once |= !self.is_at(1, "BY NAME") && !self.is_at(1, ".") && self.eat("ONCE");
        self.eat("TABLE");
        let target = self.dotted_name()?;
        let options = if self.is("WITH (") && self.eat("WITH") { self.properties()? } else { Vec::new() };
        if !(appends && self.eat("BY NAME")) {
            let message = "A flow has the form CREATE FLOW name AS INSERT INTO target BY NAME query.".to_owned();
            let class = "PIPELINE_SQL_GRAPH_ELEMENT_REGISTRATION_ERROR";
            self.defer(PlanError::Analysis { class, sql_state: "42000", message });
            return Ok(self.refused_rest("CREATE FLOW"));
        }
        let mode = if is_once { FlowMode::Once } else { FlowMode::Plain };
        Ok(PipelineStatement::Flow(Box::new(CreateFlow { name, target, options, query: self.query()?, mode })))
    }

    /// What follows AUTO CDC.
    fn change_flow(&mut self, name: Option<NameParts>) -> Parsed<PipelineStatement> {
        if self.eat("ONCE") {
            return Ok(self.refused_rest("AUTO CDC ONCE"));
        }
        self.expect("INTO")?;
        let target = self.dotted_name()?;
        let (query, mode) = self.auto_cdc()?;
        let name = name.unwrap_or_else(|| target.clone());
        Ok(PipelineStatement::Flow(Box::new(CreateFlow { name, target, options: Vec::new(), query, mode })))
    }

    fn refused_rest(&mut self, what: &str) -> PipelineStatement {
        self.refuse(what);
        self.rest();
        PipelineStatement::Other(Statement::Other { name: what.to_owned() })
    }

    /// Defers the error of a statement that only pipelines have.
    pub(super) fn outside_pipeline(&mut self, what: &str, class: &'static str) {
        let message = format!(
            "The feature is not supported: {what} outside a pipeline. Put it into a file, and run that with \
             `andiron submit --name NAME FILE.sql`."
        );
        self.defer(PlanError::Analysis { class, sql_state: "0A000", message });
    }
}
