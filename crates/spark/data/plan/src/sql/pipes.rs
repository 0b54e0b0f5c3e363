//! The operators after `|>`.

use super::Parser;
use super::operands::star;
use super::query::closed;
use super::relations::with_alias;
use super::select::{filtered, projected};
use crate::spec::{Expr, PipeOperator, Relation, RelationNode};
use crate::syntax::Parsed;

/// The first words of the operators.
const OPERATORS: [&str; 28] = [
    "SELECT",
    "EXTEND",
    "SET",
    "DROP",
    "AS",
    "WHERE",
    "PIVOT",
    "UNPIVOT",
    "TABLESAMPLE",
    "JOIN",
    "INNER",
    "CROSS",
    "LEFT",
    "RIGHT",
    "FULL",
    "NATURAL",
    "SEMI",
    "ANTI",
    "UNION",
    "INTERSECT",
    "EXCEPT",
    "MINUS",
    "ORDER",
    "CLUSTER",
    "DISTRIBUTE",
    "SORT",
    "LIMIT",
    "AGGREGATE",
];

impl Parser<'_> {
    /// Whether `|>` follows, or `|` with the same meaning.
    pub(super) fn is_pipe(&self) -> bool {
        self.is("|>") || self.is("|") && OPERATORS.iter().any(|word| self.is_at(1, word))
    }

    pub(super) fn pipe_operator(&mut self, input: Relation) -> Parsed<Relation> {
        // An operator sees only the output of a SELECT, but also the keys of both sides of a join.
        let is_select = matches!(&input.node, RelationNode::Aggregate(_) | RelationNode::Distinct { .. })
            || matches!(&input.node, RelationNode::Project { expressions, .. } if !is_extension(expressions));
        let input = if is_select { closed(input) } else { input };

        if self.is("SELECT") {
            self.window_scope(|parser| parser.pipe_select(input))
        } else if self.eat("EXTEND") {
            let list = [star(Vec::new())].into_iter().chain(self.list(Self::named_expression)?).collect();
            Ok(projected(input, list, None, None))
        } else if self.eat("SET") {
            self.pipe_set(input)
        } else if self.eat("DROP") {
            let operator = PipeOperator::Drop(self.list(Self::dotted_name)?);
            Ok(RelationNode::Pipe { input: Box::new(input), operator }.into())
        } else if self.eat("AS") {
            Ok(with_alias(input, Some((self.identifier()?, Vec::new()))))
        } else if self.eat("WHERE") {
            let (condition, start) = (self.expression()?, self.at);
            if self.window_clause()? {
                let message = "Not allowed in the pipe WHERE clause: WINDOW clause.";
                self.reject(start, "NOT_ALLOWED_IN_PIPE_OPERATOR_WHERE.WINDOW_CLAUSE", "42601", message);
            }
            Ok(filtered(input, condition))
        } else if self.eat("AGGREGATE") {
            self.pipe_aggregate(input)
        } else if self.eat("TABLESAMPLE") {
            self.sampled(input)
        } else if let Some(operator) = self.set_operator() {
            Ok(operator.apply(input, self.nested(Self::query_primary)?))
        } else if self.is_pivot() {
            self.pivoted(input)
        } else if self.refused_extension()? {
            Ok(input)
        } else if self.is_join() {
            self.join(input)
        } else {
            self.result_clauses(input)
        }
    }

    fn pipe_select(&mut self, input: Relation) -> Parsed<Relation> {
        let (is_distinct, list) = self.select_clause()?;
        let query = projected(input, list, self.after("GROUP BY", Self::groups)?, None);
        self.window_clause()?;
        Ok(if is_distinct { RelationNode::Distinct { input: Box::new(query) }.into() } else { query })
    }

    /// Each assignment sees the earlier ones.
    fn pipe_set(&mut self, mut input: Relation) -> Parsed<Relation> {
        loop {
            let (start, mut name) = (self.at, self.dotted_name()?);
            if name.len() > 1 {
                let message = "SET operator column names with multiple parts are not supported.";
                self.reject(start, "_LEGACY_ERROR_TEMP_0035", "42601", message);
            }
            self.expect_any(&["=", "=="])?;
            let operator = PipeOperator::Set { column: name.swap_remove(0), value: self.expression()? };
            input = RelationNode::Pipe { input: Box::new(input), operator }.into();
            self.grow(1)?;
            if !self.eat(",") {
                return Ok(input);
            }
        }
    }

    fn pipe_aggregate(&mut self, input: Relation) -> Parsed<Relation> {
        let aggregates = if self.is("GROUP BY") { Vec::new() } else { self.list(Self::named_expression)? };
        let (start, mut grouping) = (self.at, Vec::new());
        if self.eat("GROUP BY") {
            let has_sets = self.is_any(&["ALL", "ROLLUP (", "CUBE (", "GROUPING SETS"]);
            if !has_sets {
                grouping = self.list(Self::named_expression)?;
            }
            if has_sets || self.is_any(&["SETS", "ROLLUP", "CUBE"]) {
                self.at = start + 2;
                self.groups()?;
                let message = "The feature is not supported: |> AGGREGATE with GROUP BY ALL or with grouping sets.";
                self.reject(start, "UNSUPPORTED_FEATURE.PIPE_OPERATOR_AGGREGATE_UNSUPPORTED_CASE", "0A000", message);
            }
        }
        let operator = PipeOperator::Aggregate { grouping, aggregates };
        Ok(closed(RelationNode::Pipe { input: Box::new(input), operator }.into()))
    }
}

/// Whether a select list is that of EXTEND.
fn is_extension(list: &[Expr]) -> bool {
    matches!(list.first(), Some(Expr::Star { target, .. }) if target.is_empty())
}
