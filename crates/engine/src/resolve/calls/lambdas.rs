//! Functions that take functions: their bodies are resolved where the variables' types are known.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec;
use arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;

use super::super::coerce::{sql_name, tightest};
use super::super::names::pretty;
use super::super::scope::{Scope, Typed, Variable, fresh, is_text};
use crate::SparkError;
use crate::functions::lambda::{Kind, Lambda};
use crate::functions::table::{list_of, map_of, pair_of};
use crate::functions::udf::{ScalarKernel, SparkFunction};

/// A resolved function: its body's type beside it.
struct Body {
    lambda: Lambda,
    data_type: DataType,
}

impl Scope<'_> {
    /// A call with a function among its arguments; none if the name is not one that takes functions.
    pub(super) fn lambda_call(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        whole: &spec::Expr,
    ) -> Result<Option<Typed>, SparkError> {
        use spec::Expr::Lambda as L;
        let refuse = |wanted: &str, got: &DataType| {
            SparkError::unexpected_input_type(&pretty(whole), "first", wanted, &pretty(&arguments[0]), &sql_name(got))
        };
        let list = |value: &Typed| match &value.data_type {
            DataType::List(element) => Ok(element.data_type().clone()),
            other => Err(refuse("\"ARRAY\"", other)),
        };
        let pair = |value: &Typed| match &value.data_type {
            DataType::Map(..) => Ok(pair_of(&value.data_type)),
            other => Err(refuse("\"MAP\"", other)),
        };
        let (kind, name, own, bodies, returns) = match (name, arguments) {
            ("transform", [of, L { body, arguments }]) => {
                let of = self.expr(of)?;
                let body = self.body(body, arguments, &[list(&of)?, DataType::Int32])?;
                let returns = list_of(body.data_type.clone());
                (Kind::Transform, "transform", vec![of], vec![body], returns)
            }
            ("filter" | "exists" | "forall", [of, L { body, arguments }]) => {
                let of = self.expr(of)?;
                let body = self.body(body, arguments, &[list(&of)?, DataType::Int32])?;
                let body = truth(body, whole)?;
                let (kind, name, returns) = match name {
                    "filter" => (Kind::Filter, "filter", of.data_type.clone()),
                    "exists" => (Kind::Exists, "exists", DataType::Boolean),
                    _ => (Kind::ForAll, "forall", DataType::Boolean),
                };
                (kind, name, vec![of], vec![body], returns)
            }
            ("aggregate", [of, zero, L { body, arguments }, rest @ ..]) => {
                let (of, zero) = (self.expr(of)?, self.expr(zero)?);
                let gathered = loosened(&zero.data_type);
                let merge = self.body(body, arguments, &[gathered.clone(), list(&of)?])?;
                if !same_shape(&merge.data_type, &gathered) {
                    let shown = sql_name(&merge.data_type);
                    return Err(SparkError::unexpected_input_type(
                        &pretty(whole),
                        "third",
                        &format!("\"{}\"", sql_name(&gathered)),
                        &pretty(&arguments_of(whole)[2]),
                        &shown,
                    ));
                }
                let mut bodies = vec![merge];
                let mut returns = gathered.clone();
                if let [L { body, arguments }] = rest {
                    let finish = self.body(body, arguments, &[gathered])?;
                    returns.clone_from(&finish.data_type);
                    bodies.push(finish);
                }
                (Kind::Aggregate, "aggregate", vec![of, zero], bodies, returns)
            }
            ("zip_with", [a, b, L { body, arguments }]) => {
                let (a, b) = (self.expr(a)?, self.expr(b)?);
                let body = self.body(body, arguments, &[list(&a)?, list(&b)?])?;
                let returns = list_of(body.data_type.clone());
                (Kind::ZipWith, "zip_with", vec![a, b], vec![body], returns)
            }
            ("array_sort", [of, L { body, arguments }]) => {
                let of = self.expr(of)?;
                let element = list(&of)?;
                let body = self.body(body, arguments, &[element.clone(), element])?;
                let returns = of.data_type.clone();
                (Kind::ArraySort, "array_sort", vec![of], vec![body], returns)
            }
            ("map_filter" | "transform_keys" | "transform_values", [of, L { body, arguments }]) => {
                let of = self.expr(of)?;
                let (key, value) = pair(&of)?;
                let body = self.body(body, arguments, &[key.clone(), value.clone()])?;
                let (kind, name, body, returns) = match name {
                    "map_filter" => (Kind::MapFilter, "map_filter", truth(body, whole)?, of.data_type.clone()),
                    "transform_keys" => {
                        let returns = map_of(body.data_type.clone(), value);
                        (Kind::TransformKeys, "transform_keys", body, returns)
                    }
                    _ => {
                        let returns = map_of(key, body.data_type.clone());
                        (Kind::TransformValues, "transform_values", body, returns)
                    }
                };
                (kind, name, vec![of], vec![body], returns)
            }
            ("map_zip_with", [a, b, L { body, arguments }]) => {
                let (a, b) = (self.expr(a)?, self.expr(b)?);
                let ((key, x), (other, y)) = (pair(&a)?, pair(&b)?);
                let Some(common) = tightest(&key, &other) else {
                    return Err(refuse(&sql_name(&a.data_type), &b.data_type));
                };
                let (a, b) = (
                    self.cast(a, &map_of(common.clone(), x.clone()))?,
                    self.cast(b, &map_of(common.clone(), y.clone()))?,
                );
                let body = self.body(body, arguments, &[common.clone(), x, y])?;
                let returns = map_of(common, body.data_type.clone());
                (Kind::MapZipWith, "map_zip_with", vec![a, b], vec![body], returns)
            }
            _ => return Ok(None),
        };
        let mut args: Vec<_> = own.into_iter().map(|value| value.expr).collect();
        let lambdas: Vec<Lambda> = bodies.into_iter().map(|body| body.lambda).collect();
        for lambda in &lambdas {
            args.extend(lambda.captured.iter().map(|(name, _)| super::column(name)));
        }
        let expr = SparkFunction::call(name, ScalarKernel::Lambda(kind, lambdas), returns.clone(), args);
        Ok(Some(Typed { expr, data_type: returns }))
    }

    /// Resolves a function's body with variables of the given types; a function may name fewer than there are.
    fn body(&self, body: &spec::Expr, names: &[String], types: &[DataType]) -> Result<Body, SparkError> {
        if names.len() > types.len() {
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
            .map(|(name, data_type)| Variable { name: name.clone(), internal: fresh(), data_type: data_type.clone() })
            .collect();
        let fields = own.iter().map(|v| Arc::new(Field::new(&v.internal, v.data_type.clone(), true)));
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
        Ok(Body { lambda: Lambda { body: value.expr, variables, captured }, data_type: value.data_type })
    }
}

/// A type whose parts can all be null, which is what is gathered may become.
fn loosened(data_type: &DataType) -> DataType {
    match data_type {
        DataType::List(element) => list_of(loosened(element.data_type())),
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

fn arguments_of(call: &spec::Expr) -> &[spec::Expr] {
    match call {
        spec::Expr::Function(function) => &function.arguments,
        _ => &[],
    }
}

fn truth(body: Body, whole: &spec::Expr) -> Result<Body, SparkError> {
    match body.data_type {
        DataType::Boolean => Ok(body),
        ref other => Err(SparkError::unexpected_input_type(
            &pretty(whole),
            "second",
            "\"BOOLEAN\"",
            &pretty(whole),
            &sql_name(other),
        )),
    }
}
