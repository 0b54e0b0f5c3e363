//! A recursive-descent parser of Spark's SQL, with Delta's and Iceberg's statements. It builds the unresolved plan directly.

mod alter_table;
mod cache;
mod calls;
mod columns;
mod create_table;
mod databases;
mod dml;
mod expression;
mod functions;
mod grouping;
mod identifiers;
mod interval;
mod interval_literal;
mod keywords;
mod layout;
mod literals;
mod names;
mod operands;
mod partitions;
mod pipeline;
mod pipes;
mod pivot;
mod query;
mod refused;
mod refused_relations;
mod relations;
mod select;
mod settings;
mod show;
mod statement;
mod streams;
mod table_operations;
mod variables;
mod views;
mod windows;

use crate::{
    PlanError,
    spec::{Expectation, Expr, Statement, TableRead},
    syntax::{self, Parsed},
};

pub use crate::spec::Parameters;
pub use crate::syntax::{Dialect, Leniency};
pub use interval::{day_time_text, delay_ms, interval_format_error, interval_of_type};
pub use keywords::keywords;
pub use names::name_parts;
pub(crate) use pipeline::table_columns;
pub use pipeline::{StatementText, pipeline_statement, split};

static NO_PARAMETERS: Parameters = Parameters { named: Vec::new(), positional: Vec::new() };

/// Parses the argument of `expr`, `selectExpr` or `filter`: an expression or a star, possibly with an alias.
pub fn expression(text: &str) -> Result<Expr, PlanError> {
    expression_in(text, Dialect::default())
}

/// Like [`expression`], with a session's settings.
pub fn expression_in(text: &str, dialect: Dialect) -> Result<Expr, PlanError> {
    parse(text, &NO_PARAMETERS, dialect, Parser::select_item)
}

/// Parses the argument of `spark.sql`.
pub fn statement(text: &str, parameters: &Parameters) -> Result<Statement, PlanError> {
    statement_in(text, parameters, Dialect::default())
}

/// Like [`statement`], with a session's settings.
pub fn statement_in(text: &str, parameters: &Parameters, dialect: Dialect) -> Result<Statement, PlanError> {
    let tokens = identifiers::replaced(syntax::tokens(text, dialect)?, text, parameters)?;
    if let Some(statement) = identifiers::computed(text, &tokens, parameters, dialect)? {
        return Ok(Statement::Routine(statement));
    }
    let has_stream = dialect.stream_is_keyword && tokens.iter().any(|token| token.is("STREAM"));
    let statement = parse_tokens(text, tokens, parameters, dialect, Parser::statement)?;

    // In stored text, `FROM stream t` is the table `stream`. A definition must not change its meaning by being stored.
    if has_stream && stores_its_text(&statement) {
        let as_stored = statement_in(text, parameters, dialect.for_stored_text());
        if !as_stored.is_ok_and(|as_stored| as_stored == statement) {
            let message = "The feature is not supported: STREAM without parentheses in a permanent view or a function. \
                Write STREAM(t) for a stream, or `stream` AS t for a table of that name.";
            let class = "UNSUPPORTED_FEATURE";
            return Err(PlanError::Analysis { class, sql_state: "0A000", message: message.to_owned() });
        }
    }
    Ok(statement)
}

fn stores_its_text(statement: &Statement) -> bool {
    use crate::spec::{RoutineStatement, ViewChange, ViewScope};

    match statement {
        Statement::CreateView(create) => create.scope == ViewScope::Permanent,
        Statement::AlterView { change: ViewChange::Query(_), .. } => true,
        Statement::Routine(RoutineStatement::CreateFunction { .. }) => true,
        _ => false,
    }
}

/// Parses the text of a permanent view or function, in which nothing remains to be evaluated.
pub fn stored_statement(text: &str, dialect: Dialect) -> Result<Statement, PlanError> {
    parse(text, &NO_PARAMETERS, dialect.for_stored_text(), Parser::statement)
}

/// The number of markers `?` in a statement.
pub fn positional_markers(text: &str, dialect: Dialect) -> Result<usize, PlanError> {
    Ok(syntax::tokens(text, dialect)?.iter().filter(|token| token.is("?")).count())
}

/// Parses the CREATE VIEW of a permanent view.
pub fn stored_view(text: &str, dialect: Dialect) -> Result<crate::spec::View, PlanError> {
    match stored_statement(text, dialect) {
        Ok(Statement::CreateView(create)) => Ok(create.view),
        _ => parse(text, &NO_PARAMETERS, dialect.for_stored_text(), Parser::earlier_view),
    }
}

/// The forms in a statement that Spark's parser refuses.
pub fn leniencies(text: &str, parameters: &Parameters) -> Vec<Leniency> {
    let found = std::cell::Cell::new(Vec::new());
    let rule = |parser: &mut Parser<'_>| parser.statement().map(|_| found.set(parser.leniencies.clone()));
    let hint = (text.contains("/*+") || text.contains("*/*")).then_some(Leniency::Hint);
    match parse(text, parameters, Dialect::default(), rule) {
        Err(PlanError::Syntax { .. }) => Vec::new(),
        _ => found.take().into_iter().chain(hint).collect(),
    }
}

/// The table property for the arguments of `clusterBy`.
pub fn clustering_property(names: &[String]) -> Result<Option<(String, String)>, PlanError> {
    Ok(crate::spec::clustering::property(&names.iter().map(|name| name_parts(name)).collect::<Result<Vec<_>, _>>()?))
}

type Parser<'a> = syntax::Parser<'a, State<'a>>;

/// What a rule needs to know of the text around it.
struct State<'a> {
    parameters: &'a Parameters,
    /// The parameters of the enclosing lambdas.
    lambda_names: Vec<String>,
    is_in_select_list: bool,
    is_insert: bool,
    /// Whether NOT NULL belongs to a column's definition, and not to its DEFAULT.
    is_in_default: bool,
    /// The unqualified names of the tables read so far.
    tables: Vec<String>,
    /// The tables read so far, without the common table expressions.
    reads: Vec<TableRead>,
    /// The WITH before a statement that changes a table.
    definitions: Option<query::Definitions>,
    windows: windows::Windows,
    /// Those among the columns of a pipeline's table; none outside such a table.
    expectations: Option<Vec<Expectation>>,
}

fn parse<'a, T>(
    text: &'a str,
    parameters: &'a Parameters,
    dialect: Dialect,
    rule: impl Fn(&mut Parser<'a>) -> Parsed<T>,
) -> Parsed<T> {
    let tokens = identifiers::replaced(syntax::tokens(text, dialect)?, text, parameters)?;
    parse_tokens(text, tokens, parameters, dialect, rule)
}

fn parse_tokens<'a, T>(
    text: &'a str,
    tokens: Vec<syntax::Token<'a>>,
    parameters: &'a Parameters,
    dialect: Dialect,
    rule: impl Fn(&mut Parser<'a>) -> Parsed<T>,
) -> Parsed<T> {
    let state = || State {
        parameters,
        lambda_names: Vec::new(),
        is_in_select_list: false,
        is_insert: false,
        is_in_default: false,
        tables: Vec::new(),
        reads: Vec::new(),
        definitions: None,
        windows: windows::Windows::default(),
        expectations: None,
    };
    syntax::parse(text, tokens, dialect, state, |parser| {
        let parsed = parser.with_named_windows(&rule)?;
        while parser.eat(";") {}
        Ok(parsed)
    })
}

#[cfg(test)]
mod tests;
