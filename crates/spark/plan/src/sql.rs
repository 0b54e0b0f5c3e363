//! Parses SQL text with sqlparser's Spark dialect and lowers it to the unresolved plan.

mod alter_table;
mod clauses;
mod create_table;
mod dml;
mod expression;
mod grouping;
mod identifiers;
mod interval;
mod keywords;
mod literals;
mod names;
mod nesting;
mod parse;
mod query;
mod query_tokens;
mod rows;
mod statement;
mod table_arguments;
mod table_operations;
mod table_options;
mod time_travel;
mod tokens;
mod variant_path;

use crate::{
    PlanError,
    depth::Depth,
    spec::{Expr, Statement},
};

pub(crate) use clauses::GENERATED;
pub use interval::{day_time_text, delay_ms, interval_of_type};
pub use names::name_parts;

/// The values for the parameter markers `:name` and `?`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Parameters {
    pub named: Vec<(String, Expr)>,
    pub positional: Vec<Expr>,
}

/// Parses the argument of `expr`, `selectExpr` or `filter`: an expression or a star, possibly with an alias.
pub fn expression(text: &str) -> Result<Expr, PlanError> {
    parse::on_deep_stack(text, |tokens| {
        let none = Parameters::default();
        let mut lower = Lower::new(&none);
        let item = parse::one(text, lower.with_identifiers(tokens)?, |parser| parser.parse_select_item())?;
        lower.select_item(&item)
    })
}

/// Parses the argument of `spark.sql`.
pub fn statement(text: &str, parameters: &Parameters) -> Result<Statement, PlanError> {
    parse::on_deep_stack(text, |tokens| {
        let mut lower = Lower::new(parameters);
        let tokens = lower.with_identifiers(query_tokens::with_numbered_markers(tokens))?;
        if let Some(statement) = table_operations::parse(text, &tokens) {
            return statement;
        }
        let tokens = table_options::as_arguments(text, time_travel::as_arguments(tokens))?;
        if let Some(statement) = statement::without_parser(text, &tokens) {
            return statement;
        }

        if let Some(view) = create_table::parse_view_using(text, &tokens) {
            return view;
        }

        if let Some(table) = create_table::parse(text, &tokens, &mut lower) {
            return Ok(Statement::CreateTable(Box::new(table?)));
        }

        let (tokens, global) = parse::without_global(query_tokens::rewritten(tokens));
        let (tokens, with_schema_evolution) = dml::without_schema_evolution(dml::with_stars(tokens));
        let parsed = parse::one(text, tokens, |parser| parser.parse_statement())?;
        let mut statement = lower.statement(&parsed, global, text)?;
        if let Statement::Merge(merge) = &mut statement {
            merge.with_schema_evolution = with_schema_evolution;
        }
        Ok(statement)
    })
}

/// The state of lowering one syntax tree.
struct Lower<'a> {
    depth: Depth,
    parameters: &'a Parameters,
    /// The parameters of the enclosing lambdas.
    lambda_names: Vec<String>,
    /// The `WINDOW name AS (..)` definitions of the enclosing SELECT.
    windows: Vec<(String, sqlparser::ast::WindowSpec)>,
    /// The unqualified names of the tables read so far.
    tables: Vec<String>,
}

impl<'a> Lower<'a> {
    fn new(parameters: &'a Parameters) -> Self {
        Self { depth: Depth::default(), parameters, lambda_names: Vec::new(), windows: Vec::new(), tables: Vec::new() }
    }
}

#[cfg(test)]
mod tests;

/// The table property for the arguments of `clusterBy`.
pub fn clustering_property(names: &[String]) -> Result<Option<(String, String)>, PlanError> {
    Ok(crate::spec::clustering::property(&names.iter().map(|name| name_parts(name)).collect::<Result<Vec<_>, _>>()?))
}
