//! The relations that stream rows through a Python function, and the calls that need such an operator.

use std::sync::Arc;

use andiron_plan::spec::{self, PythonUdf, Relation, TablePartitioning};
use andiron_planner::Resolved;
use andiron_planner::plans::joined;
use andiron_planner::resolved::udt_of;
use andiron_python::{Grouping, Mode, PythonFunction};
use andiron_values::{Exception, SparkError, settings, types};
use arrow::datatypes::{Field, Fields};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{JoinType, LogicalPlan};

use super::aggregates::is_aggregate;
use super::generator_calls;
use super::items::Item;
use super::python_calls::{
    Values, as_aggregate, as_table, has_part, has_python_aggregate, passed, positional, python_map,
};
use super::scope::{Typed, column};
use super::walk::parts;
use super::{Names, Resolver, subqueries};
use crate::session::ResolverSession;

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
            items.push(Item { metadata: field.metadata.clone().into(), udt: udt_of(&field.data_type), ..item });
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
        let rows = generator_calls::inline(&scope, vec![scope.python_table_call(&udtf)?], name)?;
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
