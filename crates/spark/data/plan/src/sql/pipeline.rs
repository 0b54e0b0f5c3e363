//! The file of a pipeline: its division into statements, CREATE STREAMING TABLE and CREATE FLOW.

use super::{NO_PARAMETERS, Parser, parse};
use crate::PlanError;
use crate::spec::{CreateFlow, PipelineStatement, Statement, TableRead};
use crate::syntax::{self, Dialect, Kind, Parsed};

/// One statement of a file, without the comments around it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StatementText<'a> {
    pub text: &'a str,
    /// The line of the file on which it begins, from 1.
    pub line: usize,
}

/// Divides a file at its semicolons.
pub fn split(file: &str) -> Result<Vec<StatementText<'_>>, PlanError> {
    let tokens = syntax::tokens(file, Dialect::default())?;
    let (mut statements, mut line, mut counted) = (Vec::new(), 1, 0);
    for statement in tokens.split(|token| token.is(";") || token.kind == Kind::End) {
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

impl Parser<'_> {
    fn pipeline_statement(&mut self) -> Parsed<PipelineStatement> {
        if self.eat("CREATE STREAMING TABLE") {
            let table = self.create_table("CREATE STREAMING TABLE")?;
            if self.eat("FLOW") {
                return Ok(self.refused_rest("CREATE STREAMING TABLE with FLOW"));
            }
            Ok(PipelineStatement::Table(Box::new(table)))
        } else if self.eat("CREATE FLOW") {
            self.flow()
        } else if self.is_any(&["CREATE MATERIALIZED VIEW", "CREATE OR REPLACE MATERIALIZED VIEW"]) {
            Ok(self
                .refused_rest("CREATE MATERIALIZED VIEW in a pipeline; use a view, or a streaming table with windows"))
        } else {
            self.statement().map(PipelineStatement::Other)
        }
    }

    fn flow(&mut self) -> Parsed<PipelineStatement> {
        let name = self.dotted_name()?;
        self.after("COMMENT", Self::string)?;
        self.expect("AS")?;
        if self.is("AUTO CDC") {
            return Ok(self.refused_rest("AUTO CDC; a mirror applies changes to a table"));
        }
        self.expect("INSERT")?;
        let appends = self.expect_any(&["INTO", "OVERWRITE"])? == "INTO";
        self.eat("TABLE");
        let target = self.dotted_name()?;
        let options = if self.is("WITH (") && self.eat("WITH") { self.properties()? } else { Vec::new() };
        if !(appends && self.eat("BY NAME")) {
            let message = "A flow has the form CREATE FLOW name AS INSERT INTO target BY NAME query.".to_owned();
            let class = "PIPELINE_SQL_GRAPH_ELEMENT_REGISTRATION_ERROR";
            self.defer(PlanError::Analysis { class, sql_state: "42000", message });
            return Ok(self.refused_rest("CREATE FLOW"));
        }
        Ok(PipelineStatement::Flow(Box::new(CreateFlow { name, target, options, query: self.query()? })))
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
