//! Queries: WITH, set operations, and the clauses that order and limit a result.

use std::collections::HashSet;

use super::Parser;
use super::operands::star;
use crate::limits::PLAN_DEPTH_MAX;
use crate::spec::{Relation, RelationNode, SetOperationKind, SortOrder};
use crate::syntax::{Kind, Leniency, Parsed};

/// The clauses after a query's body, in the order of Spark's grammar.
const RESULT_CLAUSES: [&str; 7] = ["ORDER BY", "CLUSTER BY", "DISTRIBUTE BY", "SORT BY", "WINDOW", "LIMIT", "OFFSET"];

/// What may follow a query in parentheses within a query.
const AFTER_QUERY: [&str; 15] = [
    ")",
    ";",
    "|>",
    "|",
    "UNION",
    "EXCEPT",
    "MINUS",
    "INTERSECT",
    "ORDER",
    "CLUSTER",
    "DISTRIBUTE",
    "SORT",
    "WINDOW",
    "LIMIT",
    "OFFSET",
];

/// The queries of a WITH.
#[derive(Clone)]
pub(super) struct Definitions {
    queries: Vec<(String, Relation)>,
    /// See [`Parser::size`].
    size: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct SetOperator {
    kind: SetOperationKind,
    all: bool,
    by_name: bool,
}

impl SetOperator {
    pub(super) fn apply(self, left: Relation, right: Relation) -> Relation {
        let (Self { kind, all, by_name }, left, right) = (self, Box::new(left), Box::new(right));
        RelationNode::SetOperation { left, right, kind, all, by_name, allow_missing_columns: false }.into()
    }
}

/// Hides the columns that a query does not select, as an alias does.
pub(super) fn closed(query: Relation) -> Relation {
    RelationNode::With { definitions: Vec::new(), input: Box::new(query) }.into()
}

impl Parser<'_> {
    /// Whether a query in parentheses follows.
    pub(super) fn is_subquery(&self) -> bool {
        self.is("(") && self.is_query_at(1)
    }

    /// Whether a query begins `ahead` tokens on. `(SELECT 1) + 1` is none.
    pub(super) fn is_query_at(&self, mut ahead: usize) -> bool {
        while self.is_at(ahead, "(") && ahead <= PLAN_DEPTH_MAX {
            let after = self.after_parentheses(ahead);
            if after.kind != Kind::End && !AFTER_QUERY.iter().any(|next| after.is(next)) {
                return false;
            }
            ahead += 1;
        }
        ["SELECT", "WITH", "VALUES", "TABLE", "FROM"].iter().any(|first| self.is_at(ahead, first))
    }

    pub(super) fn query(&mut self) -> Parsed<Relation> {
        self.within_definitions(|parser| {
            let definitions = parser.definitions()?;
            parser.query_after(definitions)
        })
    }

    /// A query whose WITH is parsed already.
    pub(super) fn query_after(&mut self, definitions: Option<Definitions>) -> Parsed<Relation> {
        let (is_in_select_list, reads) = (std::mem::take(&mut self.state.is_in_select_list), self.state.reads.len());
        let query = self.nested(|parser| {
            parser.window_scope(|parser| {
                let body = parser.query_body()?;
                parser.result_clauses(body)
            })
        })?;
        self.state.is_in_select_list = is_in_select_list;
        Ok(match definitions {
            Some(Definitions { queries, .. }) => {
                let names: HashSet<_> = queries.iter().map(|(name, _)| name.to_lowercase()).collect();
                self.forget_reads(reads, |table| names.contains(&table.to_lowercase()));
                RelationNode::With { definitions: queries, input: Box::new(query) }.into()
            }
            None => query,
        })
    }

    /// Gives a relation the definitions of the WITH before an INSERT, UPDATE, DELETE or MERGE.
    pub(super) fn within_definitions(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<Relation>) -> Parsed<Relation> {
        let Some(outer) = self.state.definitions.take() else { return rule(self) };
        self.copy(outer.size)?;
        let with = RelationNode::With { definitions: outer.queries.clone(), input: Box::new(rule(self)?) };
        self.state.definitions = Some(outer);
        Ok(with.into())
    }

    pub(super) fn definitions(&mut self) -> Parsed<Option<Definitions>> {
        let (start, size) = (self.at, self.size());
        if !self.eat("WITH") {
            return Ok(None);
        }
        let may_recur = self.eat("RECURSIVE");
        let mut visible = HashSet::new();
        let queries = self.list(|parser| {
            let reads = parser.state.reads.len();
            let (name, query) = parser.nested(|parser| parser.definition(may_recur))?;
            let is_own = |table: &str| may_recur && name.eq_ignore_ascii_case(table);
            parser.forget_reads(reads, |table| is_own(table) || visible.contains(&table.to_lowercase()));
            visible.insert(name.to_lowercase());
            Ok((name, query))
        })?;

        let mut names = HashSet::new();
        if let Some((name, _)) = queries.iter().find(|(name, _)| !names.insert(name.to_lowercase())) {
            let message = format!("CTE definition can't have duplicate names: `{name}`.");
            self.reject(start, "DUPLICATED_CTE_NAMES", "42602", &message);
        }
        Ok(Some(Definitions { queries, size: self.size() - size }))
    }

    /// Removes the reads of common table expressions, from the read with the index `first` on.
    fn forget_reads(&mut self, first: usize, is_defined: impl Fn(&str) -> bool) {
        let mut later = self.state.reads.split_off(first);
        later.retain(|read| !matches!(&read.name[..], [table] if is_defined(table)));
        self.state.reads.append(&mut later);
    }

    fn definition(&mut self, may_recur: bool) -> Parsed<(String, Relation)> {
        let (name, columns) = (self.identifier()?, self.column_aliases()?);
        if self.after("MAX RECURSION LEVEL", Self::number::<u64>)?.is_some() {
            self.refuse("MAX RECURSION LEVEL; use the setting spark.sql.cteRecursionLevelLimit");
        }
        self.eat("AS");
        let read_before = self.state.tables.len();
        let query = self.enclosed(Self::query)?;

        let named = |input: Box<Relation>| match columns.is_empty() {
            true => *input,
            false => RelationNode::ToDf { input, columns }.into(),
        };
        let recurs =
            may_recur && self.state.tables[read_before..].iter().any(|table| table.eq_ignore_ascii_case(&name));
        let query = match query.node {
            RelationNode::SetOperation { left, right, kind: SetOperationKind::Union, all: true, .. } if recurs => {
                RelationNode::Recursive { name: name.clone(), anchor: Box::new(named(left)), step: right }.into()
            }
            other => {
                if recurs {
                    self.refuse("WITH RECURSIVE without UNION ALL");
                }
                named(Box::new(other.into()))
            }
        };
        Ok((name, query))
    }

    /// Set operations and pipe operators, from left to right.
    fn query_body(&mut self) -> Parsed<Relation> {
        let mut query = self.intersections()?;
        loop {
            if self.is_pipe() {
                self.at += 1;
                query = self.pipe_operator(query)?;
                self.grow(2)?;
                continue;
            }
            if self.is_sorted_operand() {
                self.lenient(Leniency::ClauseOrder);
                query = self.result_clauses(query)?;
            }
            let Some(operator) = self.set_operator() else { return Ok(query) };
            let mut others = vec![self.nested(Self::intersections)?];
            while operator.kind == SetOperationKind::Union && self.eat_set_operator(|next| next == operator).is_some() {
                others.push(self.nested(Self::intersections)?);
            }
            query = self.chained(query, others, |left, right| operator.apply(left, right))?;
        }
    }

    /// Whether SORT BY or its like stands between a query and a set operator.
    fn is_sorted_operand(&self) -> bool {
        if !self.is_any(&RESULT_CLAUSES[1..4]) {
            return false;
        }
        let mut ahead = 0;
        while !(self.peek(ahead).kind == Kind::End || self.peek(ahead).is(")")) {
            if ["UNION", "EXCEPT", "INTERSECT"].iter().any(|operator| self.is_at(ahead, operator)) {
                return true;
            }
            ahead += 1 + if self.peek(ahead).is("(") { self.peek(ahead).link } else { 0 };
        }
        false
    }

    fn intersections(&mut self) -> Parsed<Relation> {
        let (mut query, is_tighter) = (self.query_primary()?, !self.dialect.legacy_set_precedence);
        while let Some(operator) = self.eat_set_operator(|next| is_tighter && next.kind == SetOperationKind::Intersect)
        {
            query = operator.apply(query, self.nested(Self::query_primary)?);
            self.grow(1)?;
        }
        Ok(query)
    }

    fn eat_set_operator(&mut self, is_wanted: impl Fn(SetOperator) -> bool) -> Option<SetOperator> {
        let start = self.at;
        let operator = self.set_operator().filter(|operator| is_wanted(*operator));
        if operator.is_none() {
            self.at = start;
        }
        operator
    }

    pub(super) fn set_operator(&mut self) -> Option<SetOperator> {
        let kind = match self.eat_any(&["UNION", "INTERSECT", "EXCEPT", "MINUS"])? {
            "UNION" => SetOperationKind::Union,
            "INTERSECT" => SetOperationKind::Intersect,
            _ => SetOperationKind::Except,
        };
        let all = self.eat_any(&["ALL", "DISTINCT"]) == Some("ALL");
        Some(SetOperator { kind, all, by_name: self.eat_lenient("BY NAME", Leniency::UnionByName) })
    }

    pub(super) fn query_primary(&mut self) -> Parsed<Relation> {
        if self.is("(") {
            self.enclosed(Self::query)
        } else if self.eat("TABLE") {
            self.table(false)
        } else if self.eat("VALUES") || self.state.is_insert && self.eat_lenient("VALUE", Leniency::Synonym) {
            self.inline_table()
        } else if self.eat("FROM") {
            let from = self.relations()?;
            self.selects_from(from)
        } else {
            self.window_scope(|parser| parser.select(None))
        }
    }

    /// What follows a leading FROM clause.
    pub(super) fn selects_from(&mut self, from: Relation) -> Parsed<Relation> {
        if self.is_pipe() {
            return Ok(from);
        }
        if !self.is_select() {
            return Ok(RelationNode::Project { input: Box::new(from), expressions: vec![star(Vec::new())] }.into());
        }

        let body = |parser: &mut Self, from| {
            parser.window_scope(|parser| {
                let select = parser.select(Some(from))?;
                parser.result_clauses(select)
            })
        };
        let query = body(self, from)?;
        while self.is_select() {
            self.refuse("several SELECTs after one FROM");
            body(self, RelationNode::OneRow.into())?;
        }
        Ok(query)
    }

    /// Any of [`RESULT_CLAUSES`].
    pub(super) fn result_clauses(&mut self, mut query: Relation) -> Parsed<Relation> {
        let (mut order, mut keys, mut sort, mut limit, mut offset) = (Vec::new(), Vec::new(), Vec::new(), None, None);
        let mut seen: Vec<usize> = Vec::new();
        while let Some(clause) = (0..RESULT_CLAUSES.len()).find(|at| !seen.contains(at) && self.is(RESULT_CLAUSES[*at]))
        {
            // Spark combines only DISTRIBUTE BY with SORT BY.
            if seen.iter().any(|earlier| *earlier > clause || clause < 4 && (*earlier, clause) != (2, 3)) {
                self.lenient(Leniency::ClauseOrder);
            }
            seen.push(clause);
            if self.window_clause()? {
                continue;
            }
            match self.expect_any(&RESULT_CLAUSES)? {
                "ORDER BY" => order = self.list(Self::sort_order)?,
                "SORT BY" => sort.extend(self.list(Self::sort_order)?),
                "DISTRIBUTE BY" => keys.extend(self.expressions()?),
                "CLUSTER BY" => {
                    let (size, clustered) = (self.size(), self.expressions()?);
                    self.copy(self.size() - size)?;
                    keys.extend(clustered.iter().cloned());
                    sort.extend(clustered.into_iter().map(|child| SortOrder {
                        child,
                        ascending: true,
                        nulls_first: true,
                    }));
                }
                "LIMIT" if self.eat("ALL") => {}
                "LIMIT" => {
                    limit = Some(self.expression()?);
                    if offset.is_none() && self.eat_lenient(",", Leniency::LimitSyntax) {
                        offset = limit.replace(self.expression()?);
                    }
                }
                _ => {
                    offset = Some(self.expression()?);
                    let _ = self.eat_lenient("ROWS", Leniency::LimitSyntax)
                        || self.eat_lenient("ROW", Leniency::LimitSyntax);
                }
            }
        }
        self.grow(seen.len())?;

        if !keys.is_empty() {
            let input = Box::new(query);
            query = RelationNode::RepartitionByExpression { input, expressions: keys, num_partitions: None }.into();
        }
        for (order, is_global) in [(sort, false), (order, true)].into_iter().filter(|(order, _)| !order.is_empty()) {
            query = RelationNode::Sort { input: Box::new(query), order, is_global }.into();
        }
        if let Some(offset) = offset {
            query = RelationNode::Offset { input: Box::new(query), offset }.into();
        }
        if let Some(limit) = limit {
            query = RelationNode::Limit { input: Box::new(query), limit }.into();
        }
        Ok(query)
    }
}
