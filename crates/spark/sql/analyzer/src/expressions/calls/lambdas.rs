//! Higher-order functions. The body of a lambda is resolved once the types of its variables are known.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_functions::scalar::lambda::{Kind, Lambda, LambdaCall};
use andiron_functions::scalar::properties::Properties;
use andiron_functions::scalar::table::{
    Arg, element_of, full_list_of, has_nullable_values, list_of, map_of, map_with, pair_of,
};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec::{self, DataType as SparkType};
use andiron_planner::resolved::is_now;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::Expr;

use super::super::built_ins::{Row, canonical};
use super::super::coerce::sql_name;
use super::super::names::pretty;
use super::super::scope::{Scope, Typed, Variable};
use super::Args;
use crate::coercion::{deeply_nullable, same_shape};
use crate::rewrites::decorrelate::subquery_of;

struct LambdaDef {
    name: &'static str,
    kind: Kind,
    /// These arguments come before the lambdas.
    args: &'static [Arg],
    properties: Properties,
}

impl LambdaDef {
    andiron_functions::scalar::property_setters!();
}

const fn define(name: &'static str, kind: Kind, args: &'static [Arg]) -> LambdaDef {
    LambdaDef { name, kind, args, properties: Properties::NONE }
}

const TABLE: &[LambdaDef] = &[
    define("transform", Kind::Transform, &[Arg::List]),
    define("filter", Kind::Filter, &[Arg::List]),
    define("exists", Kind::Exists, &[Arg::List]),
    define("forall", Kind::ForAll, &[Arg::List]),
    define("aggregate", Kind::Aggregate, &[Arg::List, Arg::Any]).aliases(&["reduce"]),
    define("zip_with", Kind::ZipWith, &[Arg::List, Arg::List]),
    define("array_sort", Kind::ArraySort, &[Arg::List]),
    define("map_filter", Kind::MapFilter, &[Arg::Map]),
    define("transform_keys", Kind::TransformKeys, &[Arg::Map]),
    define("transform_values", Kind::TransformValues, &[Arg::Map]),
    define("map_zip_with", Kind::MapZipWith, &[Arg::Map, Arg::Map]),
];

pub(super) fn rows() -> impl Iterator<Item = Row> {
    TABLE.iter().map(|row| Row { name: row.name, properties: &row.properties })
}

/// A resolved lambda with the type of its body.
struct Body {
    lambda: Lambda,
    /// The values of the lambda's captured columns.
    captured: Vec<Expr>,
    data_type: DataType,
    /// Like [`Variable::declared`].
    declared: SparkType,
    nullable: bool,
}

/// The elements of an array, or the values of a map, in a type like [`Variable::declared`].
fn declared_values(collection: &SparkType) -> SparkType {
    match collection {
        SparkType::Array { element: part, .. } | SparkType::Map { value: part, .. } => (**part).clone(),
        _ => SparkType::Null,
    }
}

fn declared_keys(map: &SparkType) -> SparkType {
    if let SparkType::Map { key, .. } = map { (**key).clone() } else { SparkType::Null }
}

/// The [`Variable::declared`] of each variable, from the types of the first and the last argument before the lambdas.
fn declared_variables(kind: Kind, first: &SparkType, last: &SparkType) -> Vec<SparkType> {
    let element = declared_values(first);
    match kind {
        Kind::Transform | Kind::Filter | Kind::Exists | Kind::ForAll => vec![element],
        Kind::Aggregate => vec![last.clone(), element],
        Kind::ZipWith => vec![element, declared_values(last)],
        Kind::ArraySort => vec![element.clone(), element],
        Kind::MapZipWith => vec![declared_keys(first), element, declared_values(last)],
        Kind::MapFilter | Kind::TransformKeys | Kind::TransformValues => vec![declared_keys(first), element],
    }
}

/// The same for the result of a call.
fn declared_result(kind: Kind, first: SparkType, last: SparkType, bodies: &[Body]) -> SparkType {
    let body = bodies[0].declared.clone();
    match kind {
        Kind::Transform | Kind::ZipWith => SparkType::array(body, true),
        Kind::Filter | Kind::MapFilter | Kind::ArraySort => first,
        Kind::Exists | Kind::ForAll => SparkType::Boolean,
        Kind::Aggregate => bodies.get(1).map_or(last, |finish| finish.declared.clone()),
        Kind::TransformKeys => SparkType::map(body, declared_values(&first), true),
        Kind::TransformValues | Kind::MapZipWith => SparkType::map(declared_keys(&first), body, true),
    }
}

impl Scope<'_> {
    /// Resolves a call of a higher-order function. `None` for any other function.
    pub(super) fn lambda_call(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        call_expr: &spec::Expr,
    ) -> Result<Option<Typed>, SparkError> {
        Ok(self.declared_lambda_call(name, arguments, call_expr)?.map(|(value, _)| value))
    }

    /// The result type of a higher-order function, with the fields of its intervals.
    pub(crate) fn lambda_result(&self, name: &str, arguments: &[spec::Expr], call: &spec::Expr) -> Option<SparkType> {
        let (_, declared) = self.declared_lambda_call(canonical(name), arguments, call).ok()??;
        Some(declared)
    }

    fn declared_or_own_type(&self, expr: &spec::Expr, value: &Typed) -> SparkType {
        self.with_interval_fields([expr], &value.data_type).unwrap_or(SparkType::Null)
    }

    fn declared_lambda_call(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        call_expr: &spec::Expr,
    ) -> Result<Option<(Typed, SparkType)>, SparkError> {
        if name == "array_sort" && arguments.len() == 1 {
            return Ok(None);
        }
        let found = TABLE.iter().find(|row| row.name == name);
        let Some(&LambdaDef { name, kind, args: kinds, .. }) = found else { return Ok(None) };
        let (values, functions) = arguments.split_at(kinds.len().min(arguments.len()));
        if !(1..=1 + usize::from(kind == Kind::Aggregate)).contains(&functions.len()) {
            return Err(SparkError::wrong_num_args(name, &(kinds.len() + 1).to_string(), arguments.len()));
        }

        let mut args =
            Args::new(name, values.iter().map(|value| self.expr(value)).collect::<Result<_, _>>()?, call_expr);
        if !args.all(|data_type| !data_type.is_null())
            && (kind != Kind::Aggregate || args.peek().is_null())
            && matches!(functions[0], spec::Expr::Lambda { .. })
        {
            return Err(args.refuse("ARRAY", &DataType::Null));
        }
        let mut values = self.take_all(&mut args, kinds)?;

        if kind == Kind::MapZipWith
            && let [a, b] = values.as_mut_slice()
        {
            let key = self.wider_type(&pair_of(&a.data_type).0, &pair_of(&b.data_type).0, true);
            let key =
                key.ok_or_else(|| args.mismatch("MAP_ZIP_WITH_DIFF_TYPES", "the maps' keys have no common type"))?;
            for map in [a, b] {
                *map = self.cast_with_mode(map.clone(), &map_of(key.clone(), pair_of(&map.data_type).1), true)?;
            }
        }

        let [first, last] =
            [0, values.len() - 1].map(|index| self.declared_or_own_type(&arguments[index], &values[index]));
        let (bodies, returns) =
            self.bodies(kind, &values, &declared_variables(kind, &first, &last), functions, &args)?;
        let declared = declared_result(kind, first, last, &bodies);
        let collections = if kind == Kind::Aggregate { &values[..1] } else { &values[..] };
        let nullable = collections.iter().any(|value| self.may_be_null(value))
            || (kind == Kind::Aggregate && bodies.get(1).is_none_or(|finish| finish.nullable))
            || (matches!(kind, Kind::Exists | Kind::ForAll) && bodies.iter().any(|body| body.nullable));
        let (lambdas, captured): (Vec<_>, Vec<_>) = bodies.into_iter().map(|body| (body.lambda, body.captured)).unzip();
        let exprs = values.into_iter().map(|value| value.expr).chain(captured.concat()).collect();
        let kernel = ScalarKernel::Lambda(LambdaCall { kind, lambdas, settings: self.settings(), nullable });
        let expr = SparkFunction::call(name, kernel, returns.clone(), exprs);
        Ok(Some((Typed { expr, data_type: returns }, declared)))
    }

    /// Resolves the lambdas of a call, and returns them with the call's result type.
    fn bodies(
        &self,
        kind: Kind,
        values: &[Typed],
        declared: &[SparkType],
        functions: &[spec::Expr],
        args: &Args<'_>,
    ) -> Result<(Vec<Body>, DataType), SparkError> {
        let first = &values[0].data_type;
        let last = &values[values.len() - 1].data_type;
        let element = (element_of(first), matches!(first, DataType::List(field) if field.is_nullable()));
        let (key, value) = pair_of(first);
        let has_index = matches!(&functions[0], spec::Expr::Lambda { arguments, .. } if arguments.len() == 2);
        let variables = match kind {
            Kind::Transform | Kind::Filter if has_index => vec![element, (DataType::Int32, false)],
            Kind::Transform | Kind::Filter | Kind::Exists | Kind::ForAll => vec![element],
            Kind::Aggregate => vec![(deeply_nullable(last), true), element],
            Kind::ZipWith => vec![(element.0, true), (element_of(last), true)],
            Kind::ArraySort => vec![element.clone(), element],
            Kind::MapZipWith => vec![(key.clone(), false), (value.clone(), true), (pair_of(last).1, true)],
            Kind::MapFilter | Kind::TransformKeys | Kind::TransformValues => {
                vec![(key.clone(), false), (value.clone(), has_nullable_values(first))]
            }
        };

        let mut body = self.body(&functions[0], &variables, declared)?;
        let body_type = body.data_type.clone();
        let (expected, returns) = match kind {
            Kind::Transform | Kind::ZipWith => {
                (None, if body.nullable { list_of(body_type) } else { full_list_of(body_type) })
            }
            Kind::Filter | Kind::MapFilter => (Some(DataType::Boolean), first.clone()),
            Kind::Exists | Kind::ForAll => (Some(DataType::Boolean), DataType::Boolean),
            Kind::Aggregate => (Some(deeply_nullable(last)), deeply_nullable(last)),
            Kind::ArraySort if !body_type.is_integer() => {
                return Err(args.mismatch("UNEXPECTED_RETURN_TYPE", "the comparator must return an \"INT\""));
            }
            Kind::ArraySort => (None, first.clone()),
            Kind::TransformKeys => (None, map_with(body_type, value, has_nullable_values(first))),
            Kind::TransformValues | Kind::MapZipWith => (None, map_with(key, body_type, body.nullable)),
        };

        match expected {
            Some(expected) if body.data_type == DataType::Null => {
                body.lambda.body = datafusion::logical_expr::cast(body.lambda.body, expected)
            }
            Some(expected) if !same_shape(&body.data_type, &expected) => {
                let ordinal = if values.len() == 1 { "second" } else { "third" };
                let expected = format!("\"{}\"", sql_name(&expected));
                return Err(SparkError::unexpected_input_type(
                    &args.sql(),
                    ordinal,
                    &expected,
                    &pretty(&functions[0]),
                    &sql_name(&body.data_type),
                ));
            }
            _ => {}
        }

        let Some(finish) = functions.get(1) else { return Ok((vec![body], returns)) };
        let finish = self.body(finish, &variables[..1], declared)?;
        let returns = finish.data_type.clone();
        Ok((vec![body, finish], returns))
    }

    /// Resolves the body of a lambda whose variables have the given types and nullability.
    fn body(
        &self,
        function: &spec::Expr,
        types: &[(DataType, bool)],
        declared: &[SparkType],
    ) -> Result<Body, SparkError> {
        let (body, names) = match function {
            spec::Expr::Lambda { body, arguments } => (&**body, arguments.clone()),
            other => (other, types.iter().map(|_| self.ids.alias()).collect()),
        };
        if names.iter().enumerate().any(|(i, name)| names[..i].iter().any(|other| self.same_name(name, other))) {
            let message =
                format!("Invalid lambda function call. The lambda function has duplicate arguments {names:?}.");
            return Err(SparkError::analysis("INVALID_LAMBDA_FUNCTION_CALL.DUPLICATE_ARG_NAMES", "42K0D", message));
        }
        if names.len() != types.len() {
            return Err(SparkError::analysis(
                "INVALID_LAMBDA_FUNCTION_CALL.NUM_ARGS_MISMATCH",
                "42K0D",
                format!(
                    "Invalid lambda function call. A higher order function expects {} arguments, but got {}.",
                    types.len(),
                    names.len()
                ),
            ));
        }

        let parameters: Vec<Variable> = names
            .iter()
            .zip(types)
            .enumerate()
            .map(|(index, (name, (data_type, _)))| Variable {
                name: name.clone(),
                // Named by depth, so that equal lambdas are equal expressions, as GROUP BY requires.
                internal: format!("#variable{}", self.variables.len() + index),
                data_type: data_type.clone(),
                declared: declared.get(index).cloned().unwrap_or(SparkType::Null),
            })
            .collect();
        let fields = parameters
            .iter()
            .zip(types)
            .map(|(v, (_, nullable))| Arc::new(Field::new(&v.internal, v.data_type.clone(), *nullable)));
        let all = self.schema.fields().iter().cloned().chain(fields).collect();
        let schema = DFSchema::from_unqualified_fields(all, self.schema.metadata().clone())?;
        let variables: Vec<Variable> = parameters.iter().chain(self.variables).cloned().collect();
        let body_scope = Scope { schema: &schema, variables: &variables, ..*self };
        let value = body_scope.expr(body)?;

        let declared = body_scope.declared_or_own_type(body, &value);
        let nullable = body_scope.may_be_null(&value);
        let is_key = |part: &Expr| self.aggregates.is_some_and(|groups| groups.borrow().is_computed_key(part));
        let (body, inputs) = with_captures(value.expr, &parameters, &is_key)?;
        let captured =
            inputs.iter().map(|(name, input)| Ok((name.clone(), body_scope.typed(input.clone())?.data_type)));
        let captured = captured.collect::<Result<_, SparkError>>()?;

        let variables = parameters.into_iter().map(|v| (v.internal, v.data_type)).collect();
        let lambda = Lambda { body, variables, captured };
        Ok(Body { lambda, captured: inputs.into_values().collect(), data_type: value.data_type, declared, nullable })
    }
}

/// Finds what a body needs beside its variables, by the names of their columns: other columns, and the parts that only
/// a plan can compute, such as the keys of groups, which it replaces with columns.
fn with_captures(
    body: Expr,
    parameters: &[Variable],
    is_key: &dyn Fn(&Expr) -> bool,
) -> Result<(Expr, BTreeMap<String, Expr>), SparkError> {
    let is_variable = |name: &str| parameters.iter().any(|v| v.internal == name);
    let mut inputs = BTreeMap::new();
    let body = body.transform_down(|part| {
        let name = match &part {
            Expr::Column(column) if !is_variable(&column.name) => column.name.clone(),
            _ if matches!(part, Expr::OuterReferenceColumn(..) | Expr::WindowFunction(_))
                || subquery_of(&part).is_some()
                || is_now(&part)
                || is_key(&part) =>
            {
                format!("#captured{}", inputs.len())
            }
            _ => return Ok(Transformed::no(part)),
        };
        if part.column_refs().iter().any(|column| is_variable(&column.name)) {
            return Err(SparkError::unsupported("a lambda's variable in IN with a subquery or in a window function")
                .into_datafusion());
        }
        inputs.insert(name.clone(), part);
        Ok(Transformed::new(crate::expressions::scope::column(&name), true, TreeNodeRecursion::Jump))
    })?;
    Ok((body.data, inputs))
}
