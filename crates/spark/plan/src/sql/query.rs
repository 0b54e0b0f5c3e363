//! Lowers SQL queries.

use sqlparser::ast::{
    self, Distinct, JoinConstraint, JoinOperator, LimitClause, OrderByKind, PivotValueSource, Query, Select, SetExpr,
    SetOperator, SetQuantifier, TableFactor,
};

use super::{Lower, expression::object_name};
use crate::{
    PlanError, chain,
    limits::CHAIN_LENGTH_MAX,
    spec::{
        Aggregate, Expr, GroupKind, Join, JoinCriteria, JoinKind, Relation, RelationNode, SetOperationKind, SortOrder,
    },
};

type Lowered = Result<Relation, PlanError>;

/// The name of the temporary column for the condition of QUALIFY.
const QUALIFIES: &str = "\u{1}qualifies";

impl Lower<'_> {
    pub(super) fn query(&mut self, query: &Query) -> Lowered {
        self.depth.enter()?;
        let lowered = crate::with_stack(|| self.lower_query(query))?;
        self.depth.leave();
        Ok(lowered)
    }

    fn lower_query(&mut self, query: &Query) -> Lowered {
        let mut definitions = Vec::new();
        if let Some(with) = &query.with {
            for cte in &with.cte_tables {
                definitions.push((cte.alias.name.value.clone(), self.definition(cte, with.recursive)?));
            }
        }

        let mut relation = self.set_expr(&query.body)?;
        if let Some(order_by) = &query.order_by {
            let order = match &order_by.kind {
                OrderByKind::Expressions(orders) => self.orders(orders)?,
                OrderByKind::All(_) => return Err(PlanError::unsupported("ORDER BY ALL")),
            };
            relation = sort(relation, order, true);
        }

        let (limit, offset) = match &query.limit_clause {
            None => (None, None),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(LimitClause::OffsetCommaLimit { offset, limit }) => (Some(limit), Some(offset)),
            Some(LimitClause::LimitOffset { .. }) => return Err(PlanError::unsupported("LIMIT BY")),
        };
        if let Some(offset) = offset {
            relation = RelationNode::Offset { input: Box::new(relation), offset: self.expr(offset)? }.into();
        }
        // LIMIT ALL means no limit.
        if let Some(limit) = limit
            && !limit.to_string().eq_ignore_ascii_case("all")
        {
            relation = RelationNode::Limit { input: Box::new(relation), limit: self.expr(limit)? }.into();
        }

        if query.fetch.is_some() || !query.pipe_operators.is_empty() || !query.locks.is_empty() {
            return Err(PlanError::unsupported("FETCH, FOR UPDATE or |> in a query"));
        }
        if !definitions.is_empty() {
            relation = RelationNode::With { definitions, input: Box::new(relation) }.into();
        }
        Ok(relation)
    }

    fn definition(&mut self, cte: &ast::Cte, may_recur: bool) -> Lowered {
        let named = |input: Box<Relation>| match cte.alias.columns.as_slice() {
            [] => *input,
            columns => {
                RelationNode::ToDf { input, columns: columns.iter().map(|c| c.name.value.clone()).collect() }.into()
            }
        };

        let (name, read_before) = (cte.alias.name.value.clone(), self.tables.len());
        let query = self.query(&cte.query)?;
        if !may_recur || !self.tables[read_before..].iter().any(|table| table.eq_ignore_ascii_case(&name)) {
            return Ok(named(Box::new(query)));
        }

        match query.node {
            RelationNode::SetOperation { left, right, kind: SetOperationKind::Union, all: true, .. } => {
                Ok(RelationNode::Recursive { name, anchor: Box::new(named(left)), step: right }.into())
            }
            _ => Err(PlanError::unsupported("WITH RECURSIVE without UNION ALL")),
        }
    }

    fn set_expr(&mut self, body: &SetExpr) -> Lowered {
        self.depth.enter()?;
        let lowered = crate::with_stack(|| self.lower_set_expr(body))?;
        self.depth.leave();
        Ok(lowered)
    }

    fn lower_set_expr(&mut self, body: &SetExpr) -> Lowered {
        match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Query(query) => self.query(query),
            SetExpr::Values(values) => {
                let rows = values.rows.iter().map(|row| self.row(row)).collect::<Result<_, _>>()?;
                Ok(RelationNode::Values { rows }.into())
            }
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let kind = match op {
                    SetOperator::Union => SetOperationKind::Union,
                    SetOperator::Intersect => SetOperationKind::Intersect,
                    SetOperator::Except | SetOperator::Minus => SetOperationKind::Except,
                };

                let join = |left, right| -> Relation {
                    RelationNode::SetOperation {
                        left: Box::new(left),
                        right: Box::new(right),
                        kind,
                        all: matches!(set_quantifier, SetQuantifier::All | SetQuantifier::AllByName),
                        by_name: matches!(
                            set_quantifier,
                            SetQuantifier::ByName | SetQuantifier::AllByName | SetQuantifier::DistinctByName
                        ),
                        allow_missing_columns: false,
                    }
                    .into()
                };

                let branches = chain::operands(body, |link| match link {
                    SetExpr::SetOperation { left, op: SetOperator::Union, set_quantifier: quantifier, right }
                        if quantifier == set_quantifier =>
                    {
                        Some((&**left, &**right))
                    }
                    _ => None,
                });
                if branches.len() <= CHAIN_LENGTH_MAX {
                    return Ok(join(self.set_expr(left)?, self.set_expr(right)?));
                }
                let branches = branches.into_iter().map(|branch| self.set_expr(branch)).collect::<Result<_, _>>()?;
                chain::balanced(branches, &join).ok_or_else(|| PlanError::invalid("a union without queries"))
            }
            SetExpr::Table(table) => {
                let name = [&table.schema_name, &table.table_name].into_iter().flatten().cloned().collect();
                Ok(RelationNode::ReadTable { name, options: Vec::new(), is_streaming: false }.into())
            }
            _ => Err(PlanError::unsupported("a change of data within a query")),
        }
    }

    fn row(&mut self, row: &ast::Parens<Vec<ast::Expr>>) -> Result<Vec<Expr>, PlanError> {
        self.exprs(&row.content)
    }

    fn select(&mut self, select: &Select) -> Lowered {
        let unsupported = [
            (select.into.is_some(), "SELECT INTO"),
            (select.prewhere.is_some(), "PREWHERE"),
            (!select.connect_by.is_empty(), "CONNECT BY"),
            (matches!(select.distinct, Some(Distinct::On(_))), "DISTINCT ON"),
        ];
        if let Some((_, what)) = unsupported.iter().find(|(found, _)| *found) {
            return Err(PlanError::unsupported(*what));
        }

        let outer_windows = std::mem::take(&mut self.windows);
        for window in &select.named_window {
            match &window.1 {
                ast::NamedWindowExpr::WindowSpec(spec) => {
                    self.windows.push((window.0.value.clone(), spec.clone()));
                }
                ast::NamedWindowExpr::NamedWindow(name) => {
                    return Err(PlanError::unsupported(format!("a window based on {name}")));
                }
            }
        }

        let relation = self.lower_select(select);
        self.windows = outer_windows;
        relation
    }

    fn lower_select(&mut self, select: &Select) -> Lowered {
        let mut relation = self.from(&select.from)?;
        for view in &select.lateral_views {
            relation = RelationNode::LateralView {
                input: Box::new(relation),
                generator: self.expr(&view.lateral_view)?,
                outer: view.outer,
                alias: object_name(&view.lateral_view_name)?.pop(),
                columns: view.lateral_col_alias.iter().map(|column| column.value.clone()).collect(),
            }
            .into();
        }

        if let Some(condition) = &select.selection {
            let condition = self.expr(condition)?;
            relation = RelationNode::Filter { input: Box::new(relation), condition }.into();
        }

        let mut list: Vec<Expr> =
            select.projection.iter().map(|item| self.select_item(item)).collect::<Result<_, _>>()?;
        if let Some(condition) = &select.qualify {
            list.push(self.expr(condition)?.alias(QUALIFIES));
        }
        let having = select.having.as_ref().map(|having| self.expr(having)).transpose()?;
        relation = match self.groups(&select.group_by)? {
            Some((kind, grouping)) => aggregate(relation, kind, grouping, list, having),
            None if having.is_some() => aggregate(relation, GroupKind::GroupBy, Vec::new(), list, having),
            None => RelationNode::Project { input: Box::new(relation), expressions: list }.into(),
        };

        if select.qualify.is_some() {
            let filtered = RelationNode::Filter { input: Box::new(relation), condition: Expr::attribute([QUALIFIES]) };
            relation = RelationNode::Drop {
                input: Box::new(filtered.into()),
                columns: Vec::new(),
                column_names: vec![QUALIFIES.to_owned()],
            }
            .into();
        }

        if matches!(select.distinct, Some(Distinct::Distinct)) {
            relation = RelationNode::Distinct { input: Box::new(relation) }.into();
        }

        // CLUSTER BY is DISTRIBUTE BY and SORT BY together.
        if !select.distribute_by.is_empty() || !select.cluster_by.is_empty() {
            let mut expressions = self.exprs(&select.distribute_by)?;
            expressions.extend(self.exprs(&select.cluster_by)?);
            relation =
                RelationNode::RepartitionByExpression { input: Box::new(relation), expressions, num_partitions: None }
                    .into();
        }
        if !select.sort_by.is_empty() || !select.cluster_by.is_empty() {
            let mut order = self.orders(&select.sort_by)?;
            for child in self.exprs(&select.cluster_by)? {
                order.push(SortOrder { child, ascending: true, nulls_first: true });
            }
            relation = sort(relation, order, false);
        }
        Ok(relation)
    }

    fn from(&mut self, from: &[ast::TableWithJoins]) -> Lowered {
        let mut tables = from.iter();
        let Some(first) = tables.next() else { return Ok(RelationNode::OneRow.into()) };
        let mut relation = self.joined(first)?;
        for table in tables {
            let right = self.joined(table)?;
            let is_lateral = is_lateral(&table.relation);
            relation = join(relation, right, JoinKind::Cross, JoinCriteria::None, is_lateral);
            self.depth.enter()?;
        }
        (1..from.len()).for_each(|_| self.depth.leave());
        Ok(relation)
    }

    fn joined(&mut self, table: &ast::TableWithJoins) -> Lowered {
        let mut relation = self.factor(&table.relation)?;
        for right in &table.joins {
            let (kind, constraint) = join_operator(&right.join_operator)?;
            let criteria =
                match constraint {
                    JoinConstraint::None => JoinCriteria::None,
                    JoinConstraint::Natural => JoinCriteria::Natural,
                    JoinConstraint::On(condition) => JoinCriteria::On(self.expr(condition)?),
                    JoinConstraint::Using(names) => JoinCriteria::Using(
                        names.iter().map(|name| Ok(object_name(name)?.join("."))).collect::<Result<_, PlanError>>()?,
                    ),
                };
            let is_lateral = is_lateral(&right.relation);
            let right = self.factor(&right.relation)?;
            relation = join(relation, right, kind, criteria, is_lateral);
            self.depth.enter()?;
        }
        table.joins.iter().for_each(|_| self.depth.leave());
        Ok(relation)
    }

    pub(super) fn factor(&mut self, factor: &TableFactor) -> Lowered {
        self.depth.enter()?;
        let lowered = crate::with_stack(|| self.lower_factor(factor))?;
        self.depth.leave();
        Ok(lowered)
    }

    fn lower_factor(&mut self, factor: &TableFactor) -> Lowered {
        match factor {
            TableFactor::Table { with_hints, .. } if !with_hints.is_empty() => {
                Err(PlanError::unsupported("options of a table, other than constants directly after its name"))
            }
            TableFactor::Table { name, alias, args, version: None, sample: None, .. } => {
                let name = object_name(name)?;
                if let [unqualified] = name.as_slice() {
                    self.tables.push(unqualified.clone());
                }
                let options = args.as_ref().and_then(super::time_travel::options).unwrap_or_default();
                let relation = match args.as_ref().filter(|_| options.is_empty()) {
                    None => RelationNode::ReadTable { name, options, is_streaming: false },
                    Some(args) => RelationNode::TableFunction {
                        name: name.join(".").to_lowercase(),
                        arguments: args.args.iter().map(|arg| self.argument(arg)).collect::<Result<_, _>>()?,
                    },
                };
                Ok(aliased(relation.into(), alias.as_ref()))
            }
            // Like an alias, an empty WITH hides the columns that the subquery does not select.
            TableFactor::Derived { subquery, alias: None, sample: None, .. } => {
                Ok(RelationNode::With { definitions: Vec::new(), input: Box::new(self.query(subquery)?) }.into())
            }
            TableFactor::Derived { subquery, alias, sample: None, .. } => {
                Ok(aliased(self.query(subquery)?, alias.as_ref()))
            }
            TableFactor::Function { name, args, alias, .. } => {
                let relation = RelationNode::TableFunction {
                    name: object_name(name)?.join(".").to_lowercase(),
                    arguments: args.iter().map(|arg| self.argument(arg)).collect::<Result<_, _>>()?,
                };
                Ok(aliased(relation.into(), alias.as_ref()))
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                Ok(aliased(self.joined(table_with_joins)?, alias.as_ref()))
            }
            TableFactor::Table { version: Some(version), .. } => Err(PlanError::unsupported(version.to_string())),
            TableFactor::Table { sample: Some(sample), .. } | TableFactor::Derived { sample: Some(sample), .. } => {
                let mut unsampled = factor.clone();
                if let TableFactor::Table { sample, .. } | TableFactor::Derived { sample, .. } = &mut unsampled {
                    *sample = None;
                }
                let (ast::TableSampleKind::BeforeTableAlias(sample) | ast::TableSampleKind::AfterTableAlias(sample)) =
                    sample;
                let input = self.factor(&unsampled)?;
                self.sampled(input, sample)
            }
            TableFactor::Pivot {
                table,
                aggregate_functions,
                value_column,
                value_source,
                default_on_null: None,
                alias,
            } => {
                let input = self.factor(table)?;
                let pivoted = self.pivot(input, aggregate_functions, value_column, value_source)?;
                Ok(aliased(pivoted, alias.as_ref()))
            }
            TableFactor::Pivot { .. } => Err(PlanError::unsupported("this form of PIVOT")),
            TableFactor::Unpivot { table, value, name, columns, null_inclusion, alias } => {
                let input = self.factor(table)?;
                let value = value.to_string().trim_matches('`').to_owned();
                let keep_nulls = *null_inclusion == Some(ast::NullInclusion::IncludeNulls);
                let unpivoted = self.unpivot(input, value, name.value.clone(), columns, keep_nulls)?;
                Ok(aliased(unpivoted, alias.as_ref()))
            }
            _ => Err(PlanError::unsupported("this form of FROM")),
        }
    }

    /// Lowers TABLESAMPLE with a percentage or a number of rows.
    fn sampled(&mut self, input: Relation, sample: &ast::TableSample) -> Lowered {
        let input = Box::new(input);
        let Some(quantity) = sample.quantity.as_ref().filter(|_| sample.bucket.is_none()) else {
            return Err(PlanError::unsupported("TABLESAMPLE by buckets"));
        };
        if quantity.unit != Some(ast::TableSampleUnit::Percent) {
            return Ok(RelationNode::Limit { input, limit: self.expr(&quantity.value)? }.into());
        }

        let seed = sample.seed.as_ref().and_then(|seed| seed.value.to_string().parse().ok());
        let Ok(percent) = quantity.value.to_string().parse::<f64>() else {
            return Err(PlanError::unsupported("TABLESAMPLE with a percentage that is not a literal"));
        };
        Ok(RelationNode::Sample {
            input,
            lower_bound: 0.0,
            upper_bound: percent / 100.0,
            with_replacement: false,
            seed,
            deterministic_order: false,
        }
        .into())
    }

    /// UNPIVOT keeps every column that it does not unpivot.
    fn unpivot(
        &mut self,
        input: Relation,
        value_column: String,
        variable_column: String,
        columns: &[ast::ExprWithAlias],
        keep_nulls: bool,
    ) -> Lowered {
        let (mut except, mut values) = (Vec::new(), Vec::new());
        for column in columns {
            let expr = self.expr(&column.expr)?;
            let Expr::Attribute { name, .. } = &expr else {
                return Err(PlanError::unsupported("UNPIVOT of several columns at once"));
            };
            except.push(name.clone());
            values.push(match &column.alias {
                Some(alias) => expr.alias(alias.value.clone()),
                None => expr,
            });
        }

        let condition = Expr::function("isnotnull", vec![Expr::attribute([&value_column])]);
        let unpivoted: Relation = RelationNode::Unpivot {
            input: Box::new(input),
            ids: vec![Expr::Star { target: Vec::new(), plan_id: None, except }],
            values: Some(values),
            variable_column,
            value_column,
        }
        .into();
        if keep_nulls {
            return Ok(unpivoted);
        }
        Ok(RelationNode::Filter { input: Box::new(unpivoted), condition }.into())
    }

    /// PIVOT groups by every column that it does not mention. A star represents those.
    fn pivot(
        &mut self,
        input: Relation,
        functions: &[ast::ExprWithAlias],
        columns: &[ast::Expr],
        source: &PivotValueSource,
    ) -> Lowered {
        let PivotValueSource::List(list) = source else { return Err(PlanError::unsupported("PIVOT by a query")) };
        let column = match columns {
            [column] => self.expr(column)?,
            several => Expr::function("struct", self.exprs(several)?),
        };
        let mut named = |item: &ast::ExprWithAlias| {
            Ok(item.alias.iter().fold(self.expr(&item.expr)?, |expr, alias| expr.alias(&alias.value)))
        };
        let aggregates = functions.iter().map(&mut named).collect::<Result<_, PlanError>>()?;
        let values = list.iter().map(named).collect::<Result<_, PlanError>>()?;

        let pivoted = RelationNode::Aggregate(Box::new(Aggregate {
            input: Box::new(input),
            kind: GroupKind::Pivot { column, values },
            grouping: vec![Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() }],
            aggregates,
            is_select_list: false,
            having: None,
        }));
        Ok(pivoted.into())
    }
}

fn aliased(relation: Relation, alias: Option<&ast::TableAlias>) -> Relation {
    match alias {
        None => relation,
        Some(alias) => RelationNode::SubqueryAlias {
            input: Box::new(relation),
            alias: alias.name.value.clone(),
            columns: alias.columns.iter().map(|column| column.name.value.clone()).collect(),
        }
        .into(),
    }
}

fn is_lateral(factor: &TableFactor) -> bool {
    matches!(factor, TableFactor::Derived { lateral: true, .. } | TableFactor::Function { lateral: true, .. })
}

fn sort(input: Relation, order: Vec<SortOrder>, is_global: bool) -> Relation {
    RelationNode::Sort { input: Box::new(input), order, is_global }.into()
}

fn join(left: Relation, right: Relation, kind: JoinKind, criteria: JoinCriteria, is_lateral: bool) -> Relation {
    RelationNode::Join(Join { left: Box::new(left), right: Box::new(right), kind, criteria, is_lateral }).into()
}

fn aggregate(
    input: Relation,
    kind: GroupKind,
    grouping: Vec<Expr>,
    aggregates: Vec<Expr>,
    having: Option<Expr>,
) -> Relation {
    let input = Box::new(input);
    let aggregate = Aggregate { input, kind, grouping, aggregates, is_select_list: true, having };
    RelationNode::Aggregate(Box::new(aggregate)).into()
}

fn join_operator(operator: &JoinOperator) -> Result<(JoinKind, &JoinConstraint), PlanError> {
    Ok(match operator {
        JoinOperator::Join(constraint) | JoinOperator::Inner(constraint) => (JoinKind::Inner, constraint),
        JoinOperator::Left(constraint) | JoinOperator::LeftOuter(constraint) => (JoinKind::LeftOuter, constraint),
        JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => (JoinKind::RightOuter, constraint),
        JoinOperator::FullOuter(constraint) => (JoinKind::FullOuter, constraint),
        JoinOperator::CrossJoin(constraint) => (JoinKind::Cross, constraint),
        JoinOperator::Semi(constraint) | JoinOperator::LeftSemi(constraint) => (JoinKind::LeftSemi, constraint),
        JoinOperator::Anti(constraint) | JoinOperator::LeftAnti(constraint) => (JoinKind::LeftAnti, constraint),
        _ => return Err(PlanError::unsupported("this kind of join")),
    })
}
