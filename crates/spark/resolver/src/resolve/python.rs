//! The relations that stream rows through a Python function, and the calls that need such an operator.

use std::sync::Arc;

use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{self, PythonUdf, Relation, SubqueryRef, TablePartitioning};
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{joined, projected};
use andiron_planner::python::PythonMap;
use andiron_planner::resolved::udt_of;
use andiron_planner::streaming::plan_of;
use andiron_python::{Argument, Grouping, Mode, PythonFunction};
use andiron_rewrites::decorrelate;
use andiron_traversal::Traverse as _;
use andiron_values::{Exception, SparkError, settings, types};
use arrow::datatypes::{Field, Fields};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};

use super::aggregates::is_aggregate;
use super::project::Item;
use super::scope::{Typed, column};
use super::walk::parts;
use super::{Names, Resolver, generators, subqueries};
use crate::session::ResolverSession;

/// The arguments of a call with their values.
pub(crate) type Values = Vec<(Argument, Typed)>;

/// A positional argument of a type that is not user-defined.
pub(super) fn passed(name: String, value: Typed) -> Result<(Argument, Typed), SparkError> {
    Ok((
        Argument {
            name,
            keyword: None,
            data_type: types::from_arrow_type(&value.data_type)?,
            metadata: Default::default(),
        },
        value,
    ))
}

/// The name that Spark gives the series of an argument.
pub(super) fn positional(index: usize) -> String {
    format!("_{index}")
}

/// The relation and its partitioning, if an argument is a table.
pub(super) fn as_table(argument: &spec::Expr) -> Option<(SubqueryRef, TablePartitioning)> {
    match argument {
        spec::Expr::NamedArgument { value, .. } => as_table(value),
        spec::Expr::Subquery { kind: spec::SubqueryKind::TableArgument(partitioning), query } => {
            Some((query.clone(), partitioning.clone()))
        }
        _ => None,
    }
}

/// The function with its arguments, if an expression is the call of a Python function, inline or registered.
pub(super) fn as_call(session: &ResolverSession, expr: &spec::Expr) -> Option<PythonUdf> {
    match expr {
        spec::Expr::PythonUdf(udf) => Some(PythonUdf::clone(udf)),
        spec::Expr::Function(call) => {
            let udf = session.user_code().function(&call.name.to_lowercase())?;
            Some(PythonUdf { arguments: call.arguments.clone(), ..udf })
        }
        _ => None,
    }
}

pub(super) fn as_aggregate(session: &ResolverSession, expr: &spec::Expr) -> Option<PythonUdf> {
    as_call(session, expr).filter(PythonUdf::is_aggregate)
}

/// Whether an expression has a part of some kind, other than as the function of a window.
pub(super) fn has_part(expr: &spec::Expr, is_kind: &dyn Fn(&spec::Expr) -> bool) -> bool {
    let children = if let spec::Expr::Window(window) = expr { parts(&window.function) } else { parts(expr) };
    is_kind(expr) || children.into_iter().any(|part| has_part(part, is_kind))
}

pub(super) fn has_python_aggregate(session: &ResolverSession, expr: &spec::Expr) -> bool {
    has_part(expr, &|part| as_aggregate(session, part).is_some())
}

/// Computes the calls that append a column above a plan, and replaces them with their columns.
pub(super) fn computed(ids: &ColumnIds, mut plan: LogicalPlan, expr: &mut Expr) -> Result<LogicalPlan, SparkError> {
    let replaced = std::mem::take(expr).transform_up(|part| {
        let Expr::ScalarFunction(call) = &part else { return Ok(Transformed::no(part)) };
        let function = match SparkFunction::kernel_of(call) {
            Some(ScalarKernel::Bound(call)) => call.python.clone().filter(|python| python.mode().appends_column()),
            _ => None,
        };
        let Some(function) = function else { return Ok(Transformed::no(part)) };

        let name = ids.column();
        let results = Fields::from(vec![Field::new(&name, function.returns().clone(), true)]);
        plan = python_map(ids, std::mem::take(&mut plan), function, call.args.clone(), results)
            .map_err(SparkError::into_datafusion)?;
        Ok(Transformed::yes(column(&name)))
    });
    *expr = replaced?.data;
    Ok(plan)
}

/// The operator for a function, above a projection of its arguments.
fn python_map(
    ids: &ColumnIds,
    plan: LogicalPlan,
    function: Arc<PythonFunction>,
    mut args: Vec<Expr>,
    results: Fields,
) -> Result<LogicalPlan, SparkError> {
    let plan = decorrelate::computed(ids, plan, args.iter_mut())?;
    let mut exprs: Vec<Expr> = plan.schema().columns().into_iter().map(Expr::Column).collect();
    let as_column = |arg: Expr| match arg {
        Expr::Column(existing) => existing,
        other => {
            let name = ids.column();
            exprs.push(other.alias(&name));
            Column::new_unqualified(name)
        }
    };
    let arguments = args.into_iter().map(as_column).collect();
    Ok(plan_of(PythonMap::new(projected(plan, exprs)?, function, arguments, results)?))
}

/// Passes the rows of a micro-batch to the function of `writeStream.foreach`. The result has no rows.
pub fn foreach(
    session: &ResolverSession,
    rows: Resolved,
    function: &PythonUdf,
    query_id: &str,
    batch_id: i64,
) -> Result<Resolved, SparkError> {
    let resolver = Resolver::new(session)?;
    let rows = resolver.ids.import(rows)?;
    let values = resolver.scope(&rows).all_columns()?;
    let mode = Mode::Writer { query_id: query_id.to_owned(), batch_id };
    resolver.mapped(rows.plan, &PythonUdf { output_type: None, ..function.clone() }, mode, None, values)
}

impl Resolver<'_> {
    /// `mapInPandas` and `mapInArrow`.
    pub(super) fn map_partitions(&self, input: Resolved, function: &PythonUdf) -> Result<Resolved, SparkError> {
        let values = self.scope(&input).all_columns()?;
        self.mapped(input.plan, function, Mode::Partitions, None, values)
    }

    /// `applyInPandas` and `applyInArrow`.
    pub(super) fn group_map(
        &self,
        input: Resolved,
        grouping: &[spec::Expr],
        function: &PythonUdf,
    ) -> Result<Resolved, SparkError> {
        let (plan, keys, values) = self.keys_and_columns(input, grouping)?;
        self.mapped(plan, function, Mode::Groups { keys }, Some(keys), values)
    }

    /// The plan with the windows of a grouping, the number of keys, and the keys followed by all columns.
    pub(super) fn keys_and_columns(
        &self,
        input: Resolved,
        grouping: &[spec::Expr],
    ) -> Result<(LogicalPlan, usize, Values), SparkError> {
        let (input, windowed) = self.windowed(input, [grouping])?;
        let (scope, mut values) = (self.scope(&input), Vec::new());
        for key in windowed.as_ref().map_or(grouping, |[keys]| keys) {
            for item in self.items(&scope, key)? {
                values.push(passed(item.name, item.value)?);
            }
        }

        let keys = values.len();
        values.extend(scope.all_columns()?);
        Ok((input.plan, keys, values))
    }

    /// The same after `cogroup`: groups the union of both sides.
    pub(super) async fn co_group_map(
        &self,
        sides: &[(Box<Relation>, Vec<spec::Expr>); 2],
        function: &PythonUdf,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let [(left, left_keys), (right, right_keys)] = sides;
        let keys = left_keys.len();
        if keys != right_keys.len() {
            let message =
                format!("requirement failed: Cogroup keys must have same size: {keys} != {}", right_keys.len());
            return Err(SparkError::illegal_argument(message));
        }

        let (left, right) = (self.relation(left, names, depth).await?, self.relation(right, names, depth).await?);
        if left.is_streaming() != right.is_streaming() {
            return Err(SparkError::unsupported("cogroup of a stream and a static DataFrame"));
        }
        self.cogrouped((left, left_keys), Some((right, right_keys)), function, Mode::Cogroups { keys })
    }

    /// Applies a function to the groups of one or two relations, each with its keys.
    pub(super) fn cogrouped(
        &self,
        (left, keys): (Resolved, &[spec::Expr]),
        right: Option<(Resolved, &[spec::Expr])>,
        function: &PythonUdf,
        mode: Mode,
    ) -> Result<Resolved, SparkError> {
        let mut both = self.cogroup_side(left, keys, 0)?;
        if let Some((right, keys)) = right {
            let right = self.cogroup_side(right, keys, 1)?;
            both = self.set_operation(both, right, spec::SetOperationKind::Union, true, false, false)?;
        }
        let values = self.scope(&both).all_columns()?;
        self.mapped(both.plan, function, mode, Some(keys.len()), values)
    }

    /// Selects the keys and a column for each side, of which this side's has the row.
    fn cogroup_side(&self, input: Resolved, keys: &[spec::Expr], side: usize) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut rows = [Typed::literal(ScalarValue::Null), Typed::literal(ScalarValue::Null)];
        rows[side] = scope.row_of(scope.all_columns()?)?.1;

        let values = keys.iter().map(|key| scope.expr(key)).chain(rows.map(Ok));
        let items = values.enumerate().map(|(index, value)| Ok(Item::new(positional(index), value?)));
        self.projection(input.plan.clone(), items.collect::<Result<_, SparkError>>()?)
    }

    /// The rows that a function makes of `values`, of which the first `keys` divide them into groups.
    fn mapped(
        &self,
        plan: LogicalPlan,
        udf: &PythonUdf,
        mode: Mode,
        keys: Option<usize>,
        values: Values,
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope_of(&[], plan.schema());
        let grouping = keys.map(|keys| Grouping { keys, order: Vec::new() });
        let spec = scope.python_spec(udf, mode, &values)?.grouped(grouping);
        let function = Arc::new(PythonFunction::new(spec, self.session.user_code())?);

        let keys = values.iter().take(keys.unwrap_or(0));
        let keys = keys.map(|(argument, key)| Ok(scope.ordered_key(key.clone(), &argument.name)?.expr));
        let args = keys.chain(values.iter().map(|(_, value)| Ok(value.expr.clone())));
        let args = args.collect::<Result<_, SparkError>>()?;

        let (results, items) = self.results_of(udf)?;
        self.projection(python_map(&self.ids, plan, function, args, results)?, items)
    }

    /// New columns for the rows that a function returns, and the items that select them.
    pub(super) fn results_of(&self, udf: &PythonUdf) -> Result<(Fields, Vec<Item>), SparkError> {
        let fields = match &udf.output_type {
            Some(spec::DataType::Struct(schema)) => schema.fields.as_slice(),
            Some(_) => {
                return Err(SparkError::illegal_argument(format!("the return type of {} must be a struct", udf.name)));
            }
            None => &[],
        };
        let (mut results, mut items) = (Vec::new(), Vec::new());
        for field in fields {
            let (name, data_type) = (self.ids.column(), types::to_arrow(&field.data_type)?);
            results.push(Field::new(&name, data_type.clone(), field.nullable));
            let item = Item::new(&field.name, Typed { expr: column(&name), data_type });
            items.push(Item { metadata: field.metadata.clone(), udt: udt_of(&field.data_type), ..item });
        }
        Ok((results.into(), items))
    }

    fn udtf_call(&self, name: &str, arguments: &[spec::Expr]) -> Option<PythonUdf> {
        let spec::Expr::Function(inline) = self.generator_call(name, arguments)? else { return None };
        let [spec::Expr::PythonUdf(udtf)] = inline.arguments.as_slice() else { return None };
        udtf.is_table_function().then(|| PythonUdf::clone(udtf))
    }

    /// The results of an `arrow_udtf` do not say which row of the batch they belong to.
    pub(super) fn check_lateral_udtf(&self, name: &str, arguments: &[spec::Expr]) -> Result<(), SparkError> {
        if !self.udtf_call(name, arguments).is_some_and(|udtf| udtf.is_arrow_table_function()) {
            return Ok(());
        }
        let class = match arguments.iter().find_map(as_table) {
            Some(_) => "UNSUPPORTED_SUBQUERY_EXPRESSION_CATEGORY.NON_DETERMINISTIC_LATERAL_SUBQUERIES",
            None => "LATERAL_JOIN_WITH_ARROW_UDTF_UNSUPPORTED",
        };
        Err(SparkError::analysis(
            class,
            "0A000",
            format!("The Arrow table function {name} cannot be in a lateral join."),
        ))
    }

    /// Resolves a function in FROM, if it is a `udtf` with a table among its arguments.
    pub(super) async fn over_table_argument(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        names: &Names,
        depth: usize,
    ) -> Result<Option<Resolved>, SparkError> {
        let Some(mut udtf) = self.udtf_call(name, arguments) else { return Ok(None) };
        let tables: Vec<_> = udtf.arguments.iter().filter_map(as_table).collect();
        let allows_several = self.session.conf().value(settings::MULTIPLE_TABLE_ARGUMENTS);

        let input = match tables.as_slice() {
            [] => return Ok(None),

            [(query, _)] => self.relation(subqueries::relation_of(query, names)?, names, depth).await?,
            _ if allows_several => self.product_of_tables(&mut udtf.arguments, names, depth).await?,
            _ => {
                let message = format!("A table function may have one table argument, but got {}.", tables.len());
                return Err(SparkError::analysis("TABLE_VALUED_FUNCTION_TOO_MANY_TABLE_ARGUMENTS", "54023", message));
            }
        };

        let scope = self.scope(&input);
        let rows = generators::inline(&scope, vec![scope.python_table_call(&udtf)?], name)?;
        let (plan, items) = self.unnest(input.plan.clone(), rows, false, &[])?;
        self.projection(plan, items).map(Some)
    }

    /// The cross join of the tables among the arguments. Each becomes a column of structs, and its argument that column.
    async fn product_of_tables(
        &self,
        arguments: &mut [spec::Expr],
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let mut product = self.one_row()?;
        for argument in arguments.iter_mut().rev() {
            let Some((query, partitioning)) = as_table(argument) else { continue };
            if partitioning != TablePartitioning::default() {
                return Err(SparkError::unsupported("partitioning one of several table arguments"));
            }

            let table = self.relation(subqueries::relation_of(&query, names)?, names, depth).await?;
            let (scope, name) = (self.scope(&table), self.ids.alias());
            let rows =
                self.projection(table.plan.clone(), vec![Item::new(&name, scope.row_of(scope.all_columns()?)?.1)])?;
            product.plan = joined(product.plan, rows.plan, JoinType::Inner, None)?;
            product.columns.extend(rows.columns);
            match argument {
                spec::Expr::NamedArgument { value, .. } => **value = spec::Expr::attribute([name]),
                table => *table = spec::Expr::attribute([name]),
            }
        }
        Ok(product)
    }

    /// Adds the quoted names of the aggregate functions in Python that an expression calls, each once.
    fn add_python_aggregates(&self, expr: &spec::Expr, names: &mut Vec<String>) {
        let name = as_aggregate(self.session, expr).map(|udf| andiron_values::error::quote_name(&udf.name));
        names.extend(name.filter(|name| !names.contains(name)));
        parts(expr).into_iter().for_each(|part| self.add_python_aggregates(part, names));
    }

    /// Refuses what Spark does not do with aggregate functions in Python.
    pub(super) fn check_python_aggregates(
        &self,
        input: &Resolved,
        aggregate: &spec::Aggregate,
    ) -> Result<(), SparkError> {
        if !aggregate.aggregates.iter().any(|expr| has_python_aggregate(self.session, expr)) {
            return Ok(());
        }

        let is_built_in = |part: &spec::Expr| {
            matches!(part, spec::Expr::Function(call) if is_aggregate(&call.name))
                && as_aggregate(self.session, part).is_none()
        };
        if aggregate.aggregates.iter().any(|expr| has_part(expr, &is_built_in)) {
            let mut names = Vec::new();
            aggregate.aggregates.iter().for_each(|expr| self.add_python_aggregates(expr, &mut names));
            let names = names.join(", ");
            let message = format!(
                "The group aggregate pandas UDF {names} cannot be invoked together with as other, non-pandas aggregate functions."
            );
            return Err(
                SparkError::analysis("INVALID_PANDAS_UDF_PLACEMENT", "0A000", message).with("functionList", names)
            );
        }
        if let spec::GroupKind::Pivot { .. } = aggregate.kind {
            let message = "The feature is not supported: Pandas user defined aggregate function in the PIVOT clause.";
            return Err(SparkError::analysis("UNSUPPORTED_FEATURE.PANDAS_UDAF_IN_PIVOT", "0A000", message));
        }
        if input.is_streaming() {
            let message = "Streaming aggregation doesn't support group aggregate pandas UDF";
            return Err(SparkError::plain(Exception::Analysis, message));
        }
        Ok(())
    }
}
