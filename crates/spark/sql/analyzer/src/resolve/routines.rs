//! Functions in SQL and session variables. They are looked up before the expressions of a node are resolved.

use std::sync::Arc;

use andiron_catalog::routines::Function;
use andiron_connector_api::connector::Pending;
use andiron_plan::spec::{self, DataType as SparkType};
use andiron_planner::Resolved;

use andiron_values::{SparkError, types};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::aggregates::has_aggregate;
use super::generator_calls::is_generator;
use super::named::ViewContext;
use super::scope::Typed;
use super::walk::parts;
use super::{Names, Resolver};
use crate::rewrites::decorrelate::arguments::{self};
use crate::routines::body::{self, Body, Output};
use crate::routines::limits::EXPANDED_FUNCTION_NODES_MAX;
use crate::routines::references::References;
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
        let owner = names.view.as_ref().map(ViewContext::owner);
        names.sources.add(self.routines.add_variables(self.session, &found.attributes, owner));
        for (name, is_table) in found.calls {
            if self.routines.function(name, is_table).is_none() && !self.is_built_in(name, is_table) {
                let name = name.to_lowercase();
                if let Some(function) = self.sql_function(&name, is_table, owner).await? {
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
        let context = ViewContext::of_function(&function, is_new, names);
        let is_stored = names.is_stored;
        let caller = self.session.clone();
        let ids = self.ids.clone();
        let resolve = async move {
            let context = context?;
            let session = context.session(&caller, &function.settings);
            let names = Names { view: Some(context), is_stored, ..Names::default() };
            Resolver { ids, ..Resolver::new(&session)? }.own_body(function, &names, depth).await
        };
        super::named::nested(resolve.boxed(), names)
    }

    async fn own_body(&self, function: Arc<Function>, names: &Names, depth: usize) -> Result<Body, SparkError> {
        let definition = &function.definition;
        let mut parameters = self.relation(&body::parameters(definition), names, depth).await?;
        parameters.columns.iter_mut().for_each(|column| column.qualifiers.push(super::outer::PARAMETER.to_owned()));
        let defaults = body::defaults(definition);
        let row = self.one_row()?;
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
            self.subqueries(&parameters, &[&value], names, depth).boxed().await?;
            let Typed { expr, data_type } = self.scope(&parameters).expr(&value)?;
            if self.routines.has_functions() && body::size(&expr)? > EXPANDED_FUNCTION_NODES_MAX {
                return Err(SparkError::too_large(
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
        let returns = types::nullable(&returns);
        let sources = names.sources.list();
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
