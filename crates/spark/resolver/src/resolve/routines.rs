//! Functions in SQL and session variables. They are looked up before the expressions of a node are resolved.

use std::sync::Arc;

use andiron_catalog::routines::Function;
use andiron_connectors::connector::Pending;
use andiron_plan::spec::{self, CastMode, DataType as SparkType};
use andiron_planner::Resolved;
use andiron_rewrites::decorrelate::arguments::{self, Argument};
use andiron_routines::body::{self, Body, Output};
use andiron_routines::limits::EXPANDED_FUNCTION_NODES_MAX;
use andiron_routines::references::References;
use andiron_routines::{calls, lookup};

use andiron_strings::Strength;
use andiron_values::{SparkError, collation, types};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::aggregates::{has_aggregate, unsupported_syntax};
use super::generators::is_generator;
use super::named::ViewContext;
use super::scope::{Scope, Typed};
use super::walk::parts;
use super::{Names, Resolver, size};
use crate::session::ResolverSession;

/// Resolves the body of CREATE FUNCTION.
pub fn new_function(session: &ResolverSession, function: Function) -> Pending<'_, Body> {
    Box::pin(async move { Resolver::new(session)?.body(Arc::new(function), true, &Names::default(), 0).await })
}

fn is_complex(expr: &spec::Expr) -> bool {
    matches!(expr, spec::Expr::Window(_))
        || matches!(expr, spec::Expr::Function(call) if is_generator(&call.name))
        || has_aggregate(expr)
        || parts(expr).into_iter().any(is_complex)
}

impl Resolver<'_> {
    /// Finds the variables and resolves the functions that names may refer to.
    pub(super) async fn bind(&self, found: References<'_>, names: &Names, depth: usize) -> Result<(), SparkError> {
        let (owner, code) = (names.view.as_ref().map(ViewContext::owner), self.session.user_code());
        names.sources.add(self.routines.add_variables(self.session, &found.attributes, owner));
        for (name, is_table) in found.calls {
            if self.routines.function(name, is_table).is_none() && !self.is_built_in(name, is_table) {
                let name = name.to_lowercase();
                let is_python = if is_table { code.table_function(&name) } else { code.function(&name) }.is_some();
                if let Some(function) = lookup::function(self.session, (&name, is_table), is_python, owner).await? {
                    self.routines.add_function(&name, self.body(function, false, names, depth).await?);
                }
            }
            names.sources.add(self.routines.function(name, is_table).iter().flat_map(|body| body.all_sources()));
        }
        Ok(())
    }

    fn is_built_in(&self, name: &str, is_table: bool) -> bool {
        let name = name.to_lowercase();
        if is_table { name == "range" || is_generator(&name) } else { super::calls::is_built_in(&name) }
    }

    /// Resolves a body with the database and the settings of the function's creation.
    fn body(
        &self,
        function: Arc<Function>,
        is_new: bool,
        names: &Names,
        depth: usize,
    ) -> BoxFuture<'static, Result<Body, SparkError>> {
        let (context, is_stored) = (ViewContext::of_function(&function, is_new, names), names.is_stored);
        let (session, ids) = (self.session.with_settings(&function.settings), self.ids.clone());
        session.conf().unset(super::strings::DEFAULT_COLLATION);
        let resolve = async move {
            let names = Names { view: Some(context?), is_stored, ..Names::default() };
            Resolver { ids, ..Resolver::new(&session)? }.own_body(function, &names, depth).await
        };
        super::named::nested(resolve.boxed(), names)
    }

    async fn own_body(&self, function: Arc<Function>, names: &Names, depth: usize) -> Result<Body, SparkError> {
        let definition = &function.definition;
        let parameters = self.relation(&body::parameters(definition), names, depth).await?;
        let (defaults, row) = (body::defaults(definition), self.one_row()?);
        self.bind(References::of(defaults.iter().flatten().collect()), names, depth).await?;
        let default = |(value, field): (&Option<spec::Expr>, &arrow::datatypes::FieldRef)| {
            let scope = self.scope(&row);
            value.as_ref().map(|value| Ok(scope.cast(scope.expr(value)?, field.data_type())?.expr)).transpose()
        };
        let defaults = defaults.iter().zip(parameters.plan.schema().fields()).map(default);
        let defaults = defaults.collect::<Result<_, SparkError>>()?;

        let (output, returns) = if definition.is_table {
            let rows = self.subquery_resolver(&parameters)?.relation(&body::rows(definition)?, names, depth).await?;
            let columns = SparkType::Struct(rows.schema()?);
            (Output::Rows(rows), columns)
        } else {
            let value = body::value(definition, &is_complex)?.alias("value");
            self.bind(References::of(vec![&value]), names, depth).await?;
            self.subqueries(&parameters, &[&value], None, names, depth).boxed().await?;
            let Typed { expr, data_type } = self.scope(&parameters).expr(&value)?;
            if self.routines.has_functions() && body::size(&expr)? > EXPANDED_FUNCTION_NODES_MAX {
                return Err(size::too_large(
                    "A function with those that it calls",
                    EXPANDED_FUNCTION_NODES_MAX,
                    "nodes",
                ));
            }
            let returns = match &definition.returns {
                Some(declared) => declared.clone(),
                None => self.project(parameters.clone(), &[value])?.schema()?.fields.remove(0).data_type,
            };
            (Output::Value(expr, data_type), returns)
        };
        let (returns, sources) = (types::nullable(&returns), names.sources.list());
        Ok(Body { function, parameters, defaults, rules: self.rules, output, returns, sources })
    }

    /// The rows of a table function in SQL; `None` for any other.
    pub(super) fn sql_table_function(&self, name: &str, given: &[spec::Expr]) -> Result<Option<Resolved>, SparkError> {
        let body = self.routines.function(name, true);
        let Some(body @ Body { output: Output::Rows(rows), .. }) = body.as_deref() else { return Ok(None) };
        let plan = arguments::rows(&self.ids, rows.plan.clone(), self.scope(&self.one_row()?).arguments(body, given)?)?;
        self.renumbered(Resolved { plan, columns: rows.columns.clone() }).map(Some)
    }
}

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
        let expr = arguments::value(value.clone(), data_type, self.arguments(body, &call.arguments)?)?;
        Ok(Some(Typed { expr, data_type: data_type.clone() }))
    }

    fn arguments(&self, body: &Body, given: &[spec::Expr]) -> Result<Vec<Argument>, SparkError> {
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
