//! Functions that take functions: their bodies are resolved where the variables' types are known.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_functions::scalar::lambda::{Kind, Lambda, LambdaCall};
use andiron_functions::scalar::table::{Arg, element_of, full_list_of, list_of, map_of, pair_of};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec;
use andiron_values::SparkError;
use arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;

use super::super::coerce::sql_name;
use super::super::names::pretty;
use super::super::scope::{Scope, Typed, Variable, is_text};
use super::Args;

/// The name, the kernel, and the arguments before the functions.
const FUNCTIONS: &[(&str, Kind, &[Arg])] = &[
    ("transform", Kind::Transform, &[Arg::List]),
    ("filter", Kind::Filter, &[Arg::List]),
    ("exists", Kind::Exists, &[Arg::List]),
    ("forall", Kind::ForAll, &[Arg::List]),
    ("aggregate", Kind::Aggregate, &[Arg::List, Arg::Any]),
    ("zip_with", Kind::ZipWith, &[Arg::List, Arg::List]),
    ("array_sort", Kind::ArraySort, &[Arg::List]),
    ("map_filter", Kind::MapFilter, &[Arg::Map]),
    ("transform_keys", Kind::TransformKeys, &[Arg::Map]),
    ("transform_values", Kind::TransformValues, &[Arg::Map]),
    ("map_zip_with", Kind::MapZipWith, &[Arg::Map, Arg::Map]),
];

/// A resolved function: its body's type beside it.
struct Body {
    lambda: Lambda,
    data_type: DataType,
    nullable: bool,
}

impl Scope<'_> {
    /// A call with a function among its arguments; none if the name is not one that takes functions.
    pub(super) fn lambda_call(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        whole: &spec::Expr,
    ) -> Result<Option<Typed>, SparkError> {
        let found = FUNCTIONS.iter().find(|(known, ..)| *known == name && (name, arguments.len()) != ("array_sort", 1));
        let Some(&(name, kind, kinds)) = found else { return Ok(None) };
        let (values, functions) = arguments.split_at(kinds.len().min(arguments.len()));
        if !(1..=1 + usize::from(kind == Kind::Aggregate)).contains(&functions.len()) {
            return Err(SparkError::wrong_num_args(name, &(kinds.len() + 1).to_string(), arguments.len()));
        }
        let mut args = Args::new(name, values.iter().map(|value| self.expr(value)).collect::<Result<_, _>>()?, whole);
        if !args.all(|own| !own.is_null())
            && (kind != Kind::Aggregate || args.peek().is_null())
            && matches!(functions[0], spec::Expr::Lambda { .. })
        {
            return Err(args.refuse("ARRAY", &DataType::Null));
        }
        let mut values = self.take_all(&mut args, kinds)?;
        if let (Kind::MapZipWith, [a, b]) = (kind, values.as_mut_slice()) {
            let key = self.wider_type(&pair_of(&a.data_type).0, &pair_of(&b.data_type).0, true);
            let key =
                key.ok_or_else(|| args.mismatch("MAP_ZIP_WITH_DIFF_TYPES", "the maps' keys have no common type"))?;
            for map in [a, b] {
                *map = self.cast(map.clone(), &map_of(key.clone(), pair_of(&map.data_type).1))?;
            }
        }
        let (bodies, returns) = self.bodies(kind, &values, functions, &args)?;
        let nullable = values.iter().any(|value| self.may_be_null(value))
            || (kind == Kind::Aggregate && bodies.get(1).is_none_or(|finish| finish.nullable))
            || (matches!(kind, Kind::Exists | Kind::ForAll) && bodies.iter().any(|body| body.nullable));
        let lambdas: Vec<Lambda> = bodies.into_iter().map(|body| body.lambda).collect();
        let captured = lambdas.iter().flat_map(|lambda| &lambda.captured).map(|(name, _)| super::column(name));
        let exprs = values.into_iter().map(|value| value.expr).chain(captured).collect();
        let kernel = ScalarKernel::Lambda(LambdaCall { kind, lambdas, settings: self.settings(), nullable });
        Ok(Some(Typed { expr: SparkFunction::call(name, kernel, returns.clone(), exprs), data_type: returns }))
    }

    /// The functions of a call, and the type of its result.
    fn bodies(
        &self,
        kind: Kind,
        values: &[Typed],
        functions: &[spec::Expr],
        args: &Args<'_>,
    ) -> Result<(Vec<Body>, DataType), SparkError> {
        let (first, last) = (&values[0].data_type, &values[values.len() - 1].data_type);
        let element = (element_of(first), matches!(first, DataType::List(field) if field.is_nullable()));
        let (key, value) = pair_of(first);
        let has_index = matches!(&functions[0], spec::Expr::Lambda { arguments, .. } if arguments.len() == 2);
        let variables = match kind {
            Kind::Transform | Kind::Filter if has_index => vec![element, (DataType::Int32, false)],
            Kind::Transform | Kind::Filter | Kind::Exists | Kind::ForAll => vec![element],
            Kind::Aggregate => vec![(loosened(last), true), element],
            Kind::ZipWith => vec![(element.0, true), (element_of(last), true)],
            Kind::ArraySort => vec![element.clone(), element],
            Kind::MapZipWith => vec![(key.clone(), false), (value.clone(), true), (pair_of(last).1, true)],
            Kind::MapFilter | Kind::TransformKeys | Kind::TransformValues => {
                vec![(key.clone(), false), (value.clone(), true)]
            }
        };
        let mut body = self.body(&functions[0], &variables)?;
        let own = body.data_type.clone();
        let (wanted, returns) = match kind {
            Kind::Transform | Kind::ZipWith => (None, if body.nullable { list_of(own) } else { full_list_of(own) }),
            Kind::Filter | Kind::MapFilter => (Some(DataType::Boolean), first.clone()),
            Kind::Exists | Kind::ForAll => (Some(DataType::Boolean), DataType::Boolean),
            Kind::Aggregate => (Some(loosened(last)), loosened(last)),
            Kind::ArraySort if !own.is_integer() => {
                return Err(args.mismatch("UNEXPECTED_RETURN_TYPE", "the comparator must return an \"INT\""));
            }
            Kind::ArraySort => (None, first.clone()),
            Kind::TransformKeys => (None, map_of(own, value)),
            Kind::TransformValues | Kind::MapZipWith => (None, map_of(key, own)),
        };
        match wanted {
            Some(wanted) if body.data_type == DataType::Null => {
                body.lambda.body = datafusion::logical_expr::cast(body.lambda.body, wanted)
            }
            Some(wanted) if !same_shape(&body.data_type, &wanted) => {
                let (ordinal, wanted) =
                    (if values.len() == 1 { "second" } else { "third" }, format!("\"{}\"", sql_name(&wanted)));
                return Err(SparkError::unexpected_input_type(
                    &args.sql(),
                    ordinal,
                    &wanted,
                    &pretty(&functions[0]),
                    &sql_name(&body.data_type),
                ));
            }
            _ => {}
        }
        let Some(finish) = functions.get(1) else { return Ok((vec![body], returns)) };
        let finish = self.body(finish, &variables[..1])?;
        let returns = finish.data_type.clone();
        Ok((vec![body, finish], returns))
    }

    /// Resolves a function's body with variables of the given types and nullabilities.
    fn body(&self, function: &spec::Expr, types: &[(DataType, bool)]) -> Result<Body, SparkError> {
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
        let own: Vec<Variable> = names
            .iter()
            .zip(types)
            .zip(self.variables.len()..)
            .map(|((name, (data_type, _)), depth)| Variable {
                name: name.clone(),
                // Equal functions must be equal expressions, for GROUP BY.
                internal: format!("#variable{depth}"),
                data_type: data_type.clone(),
            })
            .collect();
        let fields = own
            .iter()
            .zip(types)
            .map(|(v, (_, nullable))| Arc::new(Field::new(&v.internal, v.data_type.clone(), *nullable)));
        let all = self.schema.fields().iter().cloned().chain(fields).collect();
        let schema = DFSchema::from_unqualified_fields(all, HashMap::new())?;
        let variables: Vec<Variable> = own.iter().chain(self.variables).cloned().collect();
        let within = Scope { schema: &schema, variables: &variables, ..*self };
        let value = within.expr(body)?;
        let mut captured: Vec<(String, DataType)> = Vec::new();
        let mut used: Vec<String> = value.expr.column_refs().into_iter().map(|column| column.name.clone()).collect();
        used.sort();
        for name in used {
            if !own.iter().any(|v| v.internal == name) {
                let data_type = within.typed(super::column(&name))?.data_type;
                captured.push((name, data_type));
            }
        }
        let variables = own.into_iter().map(|v| (v.internal, v.data_type)).collect();
        Ok(Body {
            nullable: within.is_nullable(&value),
            lambda: Lambda { body: value.expr, variables, captured },
            data_type: value.data_type,
        })
    }
}

/// A type whose parts can all be null, which is what is gathered may become.
fn loosened(data_type: &DataType) -> DataType {
    match data_type {
        DataType::List(element) => list_of(loosened(element.data_type())),
        DataType::Map(..) => {
            let (key, value) = pair_of(data_type);
            map_of(key, loosened(&value))
        }
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().map(|f| Field::new(f.name(), loosened(f.data_type()), true)).collect())
        }
        other => other.clone(),
    }
}

/// Whether two types differ in nothing but names and in what can be null.
fn same_shape(a: &DataType, b: &DataType) -> bool {
    match (a, b) {
        (DataType::List(a), DataType::List(b)) => same_shape(a.data_type(), b.data_type()),
        (DataType::Map(..), DataType::Map(..)) => {
            let ((k1, v1), (k2, v2)) = (pair_of(a), pair_of(b));
            same_shape(&k1, &k2) && same_shape(&v1, &v2)
        }
        (DataType::Struct(a), DataType::Struct(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same_shape(a.data_type(), b.data_type()))
        }
        _ => a == b || (is_text(a) && is_text(b)),
    }
}
