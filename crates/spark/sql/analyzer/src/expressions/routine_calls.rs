//! Calls of functions in SQL, and session variables.

use std::collections::HashMap;

use andiron_plan::spec::{self, CastMode, DataType as SparkType};
use andiron_planner::plans::{column, projected};
use andiron_traversal::Traverse as _;
use andiron_values::{SparkError, collation};
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::aggregates::unsupported_syntax;
use super::scope::{Scope, Typed};
use crate::rewrites::decorrelate::arguments::{self, Argument};
use crate::rewrites::decorrelate::subquery;
use crate::routines::body::{Body, Output};
use crate::routines::calls;
use crate::strings::Strength;

impl Scope<'_> {
    /// Resolves a call of a scalar function in SQL; `None` for any other.
    pub(super) fn sql_call(&self, call: &spec::Function) -> Result<Option<Typed>, SparkError> {
        let body = self.routines.function(&call.name, false);
        let Some(body @ Body { output: Output::Value(value, data_type), .. }) = body.as_deref() else {
            return Ok(None);
        };
        if call.is_distinct || call.filter.is_some() || call.ignore_nulls {
            return Err(unsupported_syntax(&call.name, "DISTINCT, FILTER or IGNORE NULLS"));
        }
        if !self.variables.is_empty() && arguments::has_subquery(value) {
            return Err(SparkError::unsupported("a SQL function with a subquery inside a lambda function"));
        }
        let value = if body.is_deterministic() { value.clone() } else { self.with_own_draws(value.clone())? };
        let expr = arguments::value(value, data_type, self.arguments(body, &call.arguments)?)?;
        Ok(Some(Typed { expr, data_type: data_type.clone() }))
    }

    /// Renames the results of scalar subqueries, because DataFusion evaluates equal ones once.
    fn with_own_draws(&self, value: Expr) -> Result<Expr, SparkError> {
        let mut names = HashMap::new();
        let renamed = value.transform_up(|part| {
            let Expr::ScalarSubquery(rows) = &part else { return Ok(Transformed::no(part)) };
            // Copies within one call stay equal.
            let result = rows.subquery.schema().field(0).name();
            let name = names.entry(result.clone()).or_insert_with(|| self.ids.column());
            let plan = projected(LogicalPlan::clone(&rows.subquery), [column(result).alias(&*name)]);
            Ok(Transformed::yes(Expr::ScalarSubquery(subquery(plan.map_err(SparkError::into_datafusion)?))))
        });
        Ok(renamed?.data)
    }

    pub fn arguments(&self, body: &Body, given: &[spec::Expr]) -> Result<Vec<Argument>, SparkError> {
        let (given, own) = (self.without_stars(given)?, Scope { rules: body.rules, ..*self });
        let argument = |(index, given): (usize, Option<&spec::Expr>)| {
            let field = body.parameters.plan.schema().field(index);
            let value = match (given, &body.defaults[index]) {
                (Some(expr), _) => {
                    let declared = &body.function.definition.parameters[index].field.data_type;
                    own.cast(own.cast_value(self.expr(expr)?, expr, declared, CastMode::Session)?, field.data_type())?
                }
                (None, default) => {
                    Typed { expr: default.clone().unwrap_or_default(), data_type: field.data_type().clone() }
                }
            };
            let (parameter, nullable) = (field.name().clone(), self.may_be_null(&value));
            Ok(Argument { parameter, value: value.expr, data_type: value.data_type, nullable })
        };
        calls::by_position(&body.function, &given)?.into_iter().enumerate().map(argument).collect()
    }

    pub(super) fn without_stars(&self, arguments: &[spec::Expr]) -> Result<Vec<spec::Expr>, SparkError> {
        let mut all = Vec::with_capacity(arguments.len());
        for argument in arguments {
            match argument {
                spec::Expr::Star { target, .. } => all.extend(
                    self.star(argument)?
                        .into_iter()
                        .map(|(name, _)| spec::Expr::attribute(target.iter().chain([&name]))),
                ),
                other => all.push(other.clone()),
            }
        }
        Ok(all)
    }

    pub(super) fn is_variable(&self, name: &[String]) -> bool {
        self.routines.variable(name).is_some() && !self.is_column(name) && self.outer_column(name).is_none()
    }

    /// The type of a variable, or of the result of a function in SQL.
    pub(super) fn routine_type(&self, expr: &spec::Expr) -> Option<SparkType> {
        let is_column = matches!(expr, spec::Expr::Attribute { name, .. } if !self.is_variable(name));
        if is_column { None } else { self.routines.declared_type(expr) }
    }

    /// The value of a variable or of its field.
    pub(super) fn session_variable(&self, name: &[String]) -> Option<Result<Typed, SparkError>> {
        Some(self.routines.variable(name)?.and_then(|(variable, parts)| {
            let (mut value, data_type) = (Typed::literal(variable.value.clone()), variable.value.data_type());
            // Its collation prevails over that of a literal.
            if collation::occurs_in(&data_type) {
                value = value.collated_as(&data_type, Strength::Implicit);
            }
            name[parts..].iter().try_fold(value, |value, part| self.field(value, part))
        }))
    }
}
