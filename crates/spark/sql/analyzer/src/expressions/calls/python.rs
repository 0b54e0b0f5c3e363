//! Calls of Python functions.

use andiron_functions::scalar::bound::KernelSpec;
use andiron_plan::spec::{self, PythonUdf, TablePartitioning};
use andiron_planner::resolved::OutputColumn;
use andiron_python::{Argument, Grouping, Mode, PythonSpec};
use andiron_values::{Exception, SparkError, types};
use datafusion::logical_expr::expr::Sort;
use serde::Deserialize;

use super::super::coerce::sql_name;
use super::super::python_calls::{Values, as_call, as_table, passed, positional};
use super::super::scope::{Scope, Typed, is_visible};

/// PySpark's `PythonEvalType` values for functions of rows, pandas series and Arrow arrays.
const SCALAR_EVAL_TYPES: [i32; 4] = [100, 101, 200, 250];

/// The same for functions of an iterator of series or arrays.
const ITERATOR_EVAL_TYPES: [i32; 2] = [204, 251];

/// The keys of groups, and the order within each.
type Groups = (Vec<Typed>, Vec<Sort>);

/// What `analyze` of a table function has returned. The texts are SQL expressions over its table argument.
#[derive(Default, Deserialize)]
struct Analysis {
    schema: String,
    pickled: Option<String>,
    is_single_partition: bool,
    partition_by: Vec<String>,
    /// With whether it ascends, and whether nulls come first.
    order_by: Vec<(String, bool, bool)>,
    /// With an alias, which may be empty.
    select: Vec<(String, String)>,
}

impl Scope<'_> {
    /// Resolves a call of a Python function, inline or registered.
    pub(crate) fn python_call(&self, udf: &PythonUdf, arguments: &[spec::Expr]) -> Result<Typed, SparkError> {
        if arguments.iter().any(|argument| as_table(argument).is_some()) {
            return Err(SparkError::unsupported("a table as the argument of a function in this position"));
        }

        let mode = match udf.eval_type {
            _ if udf.is_table_function() => return self.python_table_call(udf),
            _ if udf.is_aggregate() => return self.python_aggregate(udf, arguments),
            kind if SCALAR_EVAL_TYPES.contains(&kind) => Mode::Scalar,
            kind if ITERATOR_EVAL_TYPES.contains(&kind) => Mode::Iterator,
            kind => {
                let what = format!("the Python function {} of the kind {kind} in an expression", udf.name);
                return Err(SparkError::unsupported(what));
            }
        };
        let inner = |arguments: &[spec::Expr]| match arguments {
            [only] => as_call(self.session, only).filter(|inner| inner.eval_type == udf.eval_type),
            _ => None,
        };
        let chain = Vec::from_iter(std::iter::successors(inner(arguments), |outer| inner(&outer.arguments)));
        let values = self.python_arguments(udf, chain.last().map_or(arguments, |first| &first.arguments))?;
        let spec = chain.iter().fold(self.python_spec(udf, mode, &values)?, PythonSpec::after);
        self.bound_call(KernelSpec::Python(spec), values.into_iter().map(|(_, value)| value).collect())
    }

    /// Resolves the arguments. A table becomes a struct of all columns in scope.
    pub(crate) fn python_arguments(&self, udf: &PythonUdf, arguments: &[spec::Expr]) -> Result<Values, SparkError> {
        let mut values = Values::new();
        for argument in arguments {
            let keyword = keyword_of(argument);
            check_keyword(udf, keyword.as_ref(), &values)?;
            let (data_type, value) = match argument {
                spec::Expr::Star { .. } => {
                    for (_, value) in self.star(argument)? {
                        values.push(passed(positional(values.len()), value)?);
                    }
                    continue;
                }
                _ if as_table(argument).is_some() => self.row_of(self.all_columns()?)?,
                _ => {
                    let value = self.expr(argument)?.plain();
                    (self.spark_type(argument, &value)?, value)
                }
            };
            values.push((
                Argument { name: positional(values.len()), keyword, data_type, metadata: Default::default() },
                value,
            ));
        }
        Ok(values)
    }

    /// The visible columns, as arguments under their names.
    pub fn all_columns(&self) -> Result<Values, SparkError> {
        let argument = |column: &OutputColumn| {
            let data_type = column.spark_type(self.schema.field_with_unqualified_name(&column.internal)?)?;
            Ok((
                Argument {
                    name: column.name.clone(),
                    keyword: None,
                    data_type,
                    metadata: column.metadata.as_ref().clone(),
                },
                self.column_value(column)?,
            ))
        };
        self.columns.iter().filter(|column| is_visible(column)).map(argument).collect()
    }

    /// A struct of the values, and its type.
    pub fn row_of(&self, values: Values) -> Result<(spec::DataType, Typed), SparkError> {
        let fields =
            values.iter().map(|(argument, _)| spec::StructField::new(&argument.name, argument.data_type.clone(), true));
        let data_type = spec::DataType::structure(fields);
        Ok((
            data_type,
            self.named_struct(values.into_iter().map(|(argument, value)| (argument.name, value)).collect())?,
        ))
    }

    /// The call of a function, over all rows or over the groups of some keys in some order.
    pub(crate) fn python_value(
        &self,
        udf: &PythonUdf,
        mode: Mode,
        groups: Option<Groups>,
        values: Values,
    ) -> Result<Typed, SparkError> {
        let spec = self.python_spec(udf, mode, &values)?;
        let grouping = groups.as_ref().map(|(keys, order)| Grouping {
            keys: keys.len(),
            order: order.iter().map(|sort| (sort.asc, sort.nulls_first)).collect(),
        });

        let (keys, order) = groups.unwrap_or_default();
        let keys = keys.into_iter().map(|key| self.ordered_key(key, &udf.name));
        let order = order.into_iter().map(|sort| self.typed(sort.expr));
        let args = keys.chain(order).chain(values.into_iter().map(|(_, value)| Ok(value)));
        self.bound_call(KernelSpec::Python(spec.grouped(grouping)), args.collect::<Result<_, _>>()?)
    }

    pub fn python_spec(&self, udf: &PythonUdf, mode: Mode, values: &Values) -> Result<PythonSpec, SparkError> {
        let returns = udf.output_type.as_ref().and_then(|returns| types::to_arrow(returns).ok());
        let all_types = values.iter().map(|(_, value)| &value.data_type).chain(&returns);
        andiron_values::collation::refuse(&format!("the Python function {}", udf.name), all_types)?;
        let arguments: Vec<_> = values.iter().map(|(argument, _)| argument.clone()).collect();
        let exprs: Vec<_> = values.iter().map(|(_, value)| &value.expr).collect();
        Ok(PythonSpec::new(udf, mode, &arguments, self.session.conf())?.profiled(exprs))
    }

    /// Collects the arguments of each group in an array, and calls the function with that.
    fn python_aggregate(&self, udf: &PythonUdf, arguments: &[spec::Expr]) -> Result<Typed, SparkError> {
        let spec = self.python_spec(udf, Mode::Aggregate, &self.python_arguments(udf, arguments)?)?;
        let member = |(index, argument): (usize, &spec::Expr)| match argument {
            spec::Expr::Star { .. } => argument.clone(),
            _ => argument.clone().alias(positional(index)),
        };
        let row = spec::Expr::function("struct", arguments.iter().enumerate().map(member).collect());
        let rows = self.expr(&spec::Expr::function("collect_list", vec![row]))?;
        self.bound_call(KernelSpec::Python(spec), vec![rows])
    }

    /// Treats a `udtf` as a function that returns an array of rows.
    pub fn python_table_call(&self, udf: &PythonUdf) -> Result<Typed, SparkError> {
        if let Some(returned) = udf.output_type.as_ref().filter(|it| !matches!(it, spec::DataType::Struct(_))) {
            let name = sql_name(&types::to_arrow(returned)?);
            let message = format!("Invalid schema type. Expect a struct type, but got \"{name}\".");
            return Err(SparkError::new(Exception::InvalidPlan, "INVALID_SCHEMA_TYPE_NON_STRUCT", "42K09", message));
        }

        let mut values = self.python_arguments(udf, &udf.arguments)?;
        let table = udf.arguments.iter().enumerate().find_map(|(index, argument)| Some((index, as_table(argument)?)));
        let table_argument = table.as_ref().map(|(index, _)| *index);

        let mut udf = udf.clone();
        let mut analysis = Analysis::default();
        if udf.output_type.is_none() {
            analysis = self.analysis(&udf, table_argument, &values)?;
            udf.output_type = Some(andiron_plan::types::schema_from_text(&analysis.schema)?);
        }

        let mut groups = None;
        if let Some((index, (_, partitioning))) = table {
            groups = self.table_groups(&udf, partitioning, &analysis)?;
            if let Some((argument, row)) = values.get_mut(index).filter(|_| !analysis.select.is_empty()) {
                (argument.data_type, *row) = self.row_of(self.selected(&analysis.select)?)?;
            }
        }
        self.python_value(&udf, Mode::Table { table_argument, analysis: analysis.pickled }, groups, values)
    }

    fn analysis(
        &self,
        udf: &PythonUdf,
        table_argument: Option<usize>,
        values: &Values,
    ) -> Result<Analysis, SparkError> {
        let (mut constants, mut row) = (Vec::new(), Vec::new());
        for (_, value) in values {
            let constant = self.constant_value(&value.expr)?;
            constants.push(constant.is_some());
            row.push(match constant {
                Some(constant) => constant.to_array()?,
                None => arrow::array::new_null_array(&value.data_type, 1),
            });
        }

        let spec = self.python_spec(udf, Mode::Analyze { table_argument, constants }, values)?;
        let result = self.bind(KernelSpec::Python(spec))?.kernel().run(&row, 1).map_err(|error| {
            let message = format!("Failed to analyze the Python user defined table function: {}", error.message());
            SparkError::analysis("TABLE_VALUED_FUNCTION_FAILED_TO_ANALYZE_IN_PYTHON", "38000", message)
                .with("msg", error.message())
        })?;
        serde_json::from_str(andiron_functions::scalar::table::text(&result)?.value(0)).map_err(SparkError::internal)
    }

    /// The keys and the order of a table argument, which either the query or `analyze` gives.
    fn table_groups(
        &self,
        udf: &PythonUdf,
        given: TablePartitioning,
        analysis: &Analysis,
    ) -> Result<Option<Groups>, SparkError> {
        let mut required =
            TablePartitioning { is_single_partition: analysis.is_single_partition, ..Default::default() };
        for key in &analysis.partition_by {
            required.partition_by.push(andiron_plan::sql::expression(key)?);
        }
        for &(ref key, ascending, nulls_first) in &analysis.order_by {
            required.order_by.push(spec::SortOrder {
                child: andiron_plan::sql::expression(key)?,
                ascending,
                nulls_first,
            });
        }

        let is_set = |partitioning: &TablePartitioning| *partitioning != TablePartitioning::default();
        let partitioning = match (is_set(&given), is_set(&required)) {
            (false, false) => return Ok(None),
            (true, false) => given,
            (false, true) => required,
            (true, true) => {
                let class = "TABLE_VALUED_FUNCTION_REQUIRED_METADATA_INCOMPATIBLE_WITH_CALL";
                let message = format!("Both the call of {} and its `analyze` partition the table argument.", udf.name);
                return Err(SparkError::analysis(class, "22023", message));
            }
        };
        let keys = partitioning.partition_by.iter().map(|key| self.expr(key)).collect::<Result<_, _>>()?;
        Ok(Some((keys, partitioning.order_by.iter().map(|order| self.sort(order)).collect::<Result<_, _>>()?)))
    }

    fn selected(&self, select: &[(String, String)]) -> Result<Values, SparkError> {
        let member = |(text, alias): &(String, String)| {
            let name = if alias.is_empty() { text } else { alias };
            passed(name.clone(), self.expr(&andiron_plan::sql::expression(text)?)?)
        };
        select.iter().map(member).collect()
    }
}

fn keyword_of(argument: &spec::Expr) -> Option<String> {
    if let spec::Expr::NamedArgument { name, .. } = argument { Some(name.clone()) } else { None }
}

fn check_keyword(udf: &PythonUdf, keyword: Option<&String>, before: &Values) -> Result<(), SparkError> {
    let mut keywords = before.iter().filter_map(|(argument, _)| argument.keyword.as_ref());
    let (class, problem) = match keyword {
        Some(keyword) if keywords.any(|known| known == keyword) => (
            "DUPLICATE_ROUTINE_PARAMETER_ASSIGNMENT.DOUBLE_NAMED_ARGUMENT_REFERENCE",
            format!("more than one argument named `{keyword}`"),
        ),
        None if keywords.next().is_some() => {
            ("UNEXPECTED_POSITIONAL_ARGUMENT", "a positional argument after a named one".to_owned())
        }
        _ => return Ok(()),
    };
    Err(SparkError::analysis(class, "4274K", format!("The call of `{}` has {problem}.", udf.name)))
}
