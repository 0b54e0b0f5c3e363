//! Functions that make rows: `explode` and its kin, in a select list, in LATERAL VIEW and in FROM.

use std::sync::Arc;

use andiron_plan::spec::{self, Function};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Column, UnnestOptions};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection};

use super::Resolver;
use super::coerce::sql_name;
use super::names::pretty;
use super::project::Item;
use super::scope::{Scope, Typed, column, fresh};
use crate::functions::new_lists;
use crate::functions::table::{Nulls, element_of, list_of, pair_of};
use crate::resolved::OutputColumn;
use crate::{Resolved, SparkError};

/// The generator that an element of a select list is, with the names that it is given.
pub(super) fn generator(expr: &spec::Expr) -> Option<(&Function, &[String])> {
    match expr {
        spec::Expr::Function(f) if is_generator(&f.name) => Some((f, &[])),
        spec::Expr::Alias { expr, names, .. } => generator(expr).map(|(f, _)| (f, names.as_slice())),
        _ => None,
    }
}

fn is_generator(name: &str) -> bool {
    matches!(
        name.to_lowercase().as_str(),
        "explode"
            | "explode_outer"
            | "posexplode"
            | "posexplode_outer"
            | "inline"
            | "inline_outer"
            | "stack"
            | "json_tuple"
    )
}

/// Refuses generators that stand within something else.
pub(super) fn refuse_nested(expr: &spec::Expr) -> Result<(), SparkError> {
    fn within(expr: &spec::Expr) -> bool {
        use spec::Expr as E;
        match expr {
            E::Function(f) => is_generator(&f.name) || f.arguments.iter().any(within),
            E::Cast { expr, .. } | E::Alias { expr, .. } => within(expr),
            E::ExtractValue { child, .. } => within(child),
            _ => false,
        }
    }
    let nested = match expr {
        spec::Expr::Alias { expr, .. } if generator(expr).is_some() => false,
        _ if generator(expr).is_some() => false,
        other => within(other),
    };
    if nested {
        return Err(SparkError::analysis(
            "UNSUPPORTED_GENERATOR.NESTED_IN_EXPRESSIONS",
            "42K0E",
            format!("The generator is not supported: nested in expressions \"{}\".", pretty(expr)),
        ));
    }
    Ok(())
}

/// What a generator yields for a row: a list, and the columns that are made of its elements.
struct Generated {
    list: Typed,
    /// The elements' fields by their names; a single column takes the element itself.
    names: Vec<String>,
    fields: bool,
}

impl Scope<'_> {
    fn generated(&self, call: &Function) -> Result<Generated, SparkError> {
        let name = call.name.to_lowercase();
        let whole = spec::Expr::Function(call.clone());
        let refuse = |wanted: &str, got: &DataType| {
            SparkError::unexpected_input_type(
                &pretty(&whole),
                "first",
                wanted,
                &pretty(&call.arguments[0]),
                &sql_name(got),
            )
        };
        let named = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
        let values = call.arguments.iter().map(|a| self.expr(a)).collect::<Result<Vec<_>, _>>()?;
        let Some(first) = values.first().cloned() else { return Err(SparkError::wrong_num_args(&name, "1", 0)) };
        Ok(match name.trim_end_matches("_outer") {
            "explode" => match &first.data_type {
                DataType::List(_) => Generated { list: first, names: named(&["col"]), fields: false },
                DataType::Map(..) => {
                    let list = self.call_named("map_entries", vec![first])?;
                    Generated { list, names: named(&["key", "value"]), fields: true }
                }
                other => return Err(refuse("(\"ARRAY\" or \"MAP\")", other)),
            },
            "posexplode" => {
                let (list, members) = match &first.data_type {
                    DataType::List(element) => (first.clone(), vec![("col", element.data_type().clone())]),
                    DataType::Map(..) => {
                        let (key, value) = pair_of(&first.data_type);
                        (self.call_named("map_entries", vec![first.clone()])?, vec![("key", key), ("value", value)])
                    }
                    other => return Err(refuse("(\"ARRAY\" or \"MAP\")", other)),
                };
                let names: Vec<&str> = std::iter::once("pos").chain(members.iter().map(|(n, _)| *n)).collect();
                let mut fields = vec![Field::new("pos", DataType::Int32, true)];
                fields.extend(members.iter().map(|(n, t)| Field::new(*n, t.clone(), true)));
                let returns = list_of(DataType::Struct(fields.into()));
                let list =
                    self.run("with_positions", new_lists::with_positions, Nulls::Given, returns, vec![list.expr]);
                Generated { list, names: named(&names), fields: true }
            }
            "inline" => match element_of(&first.data_type) {
                DataType::Struct(fields) => {
                    let names = fields.iter().map(|f| f.name().clone()).collect();
                    Generated { list: first, names, fields: true }
                }
                _ => return Err(refuse("\"ARRAY\" of \"STRUCT\"", &first.data_type)),
            },
            "stack" => self.stacked(first.as_integer(), &values[1..], &whole)?,
            _ => {
                let text = self.to_text(first)?;
                let mut members = Vec::new();
                for (i, key) in values[1..].iter().enumerate() {
                    let value = self.call_named("json_field", vec![text.clone(), self.to_text(key.clone())?])?;
                    members.push((format!("c{i}"), value));
                }
                let names = members.iter().map(|(name, _)| name.clone()).collect();
                let list = self.call_named("array", vec![self.named_struct(members)?])?;
                Generated { list, names, fields: true }
            }
        })
    }

    /// So many rows of the values in turn; what is missing at the end is null.
    fn stacked(&self, rows: Option<i64>, values: &[Typed], whole: &spec::Expr) -> Result<Generated, SparkError> {
        let Some(rows) = rows.and_then(|rows| usize::try_from(rows).ok()).filter(|rows| *rows > 0) else {
            return Err(SparkError::analysis(
                "DATATYPE_MISMATCH.VALUE_OUT_OF_RANGE",
                "42K09",
                format!(
                    "Cannot resolve \"{}\" due to data type mismatch: The number of rows must be a positive constant.",
                    pretty(whole)
                ),
            ));
        };
        let width = values.len().div_ceil(rows);
        let mut columns = Vec::with_capacity(width);
        for c in 0..width {
            let of_column = (0..rows).map(|r| {
                let missing = || Typed::literal(datafusion::common::ScalarValue::Null);
                values.get(r * width + c).cloned().unwrap_or_else(missing)
            });
            columns.push(self.unify(of_column.collect(), &pretty(whole))?);
        }
        let structs = (0..rows)
            .map(|r| {
                self.named_struct(columns.iter().enumerate().map(|(c, v)| (format!("col{c}"), v[r].clone())).collect())
            })
            .collect::<Result<Vec<_>, _>>()?;
        let names = (0..width).map(|c| format!("col{c}")).collect();
        Ok(Generated { list: self.call_named("array", structs)?, names, fields: true })
    }
}

impl Resolver<'_> {
    /// A relation with the columns of a generator behind its own.
    pub(super) fn exploded(
        &self,
        input: Resolved,
        call: &Function,
        outer: bool,
        aliases: &[String],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut generated = scope.generated(call)?;
        if outer || call.name.to_lowercase().ends_with("_outer") {
            // The element that stands for none is null.
            let returns = list_of(element_of(&generated.list.data_type));
            let args = vec![generated.list.expr];
            generated.list = scope.run("never_empty", new_lists::never_empty, Nulls::Never, returns, args);
        }
        if !aliases.is_empty() && aliases.len() != generated.names.len() {
            return Err(SparkError::analysis(
                "UDTF_ALIAS_NUMBER_MISMATCH",
                "42802",
                format!(
                    "The number of aliases supplied in the AS clause does not match the number of columns output by the UDTF. Expected {} aliases, but got {}. Please ensure that the number of aliases provided matches the number of columns output by the UDTF.",
                    generated.names.len(),
                    aliases.join(",")
                ),
            ));
        }
        let names = if aliases.is_empty() { generated.names.clone() } else { aliases.to_vec() };
        let list = fresh();
        let mut exprs: Vec<Expr> = input.columns.iter().map(|c| column(&c.internal)).collect();
        exprs.push(generated.list.expr.alias(&list));
        let plan = LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input.plan.clone()))?);
        let options = UnnestOptions::new().with_preserve_nulls(false);
        let unnested = Column::new_unqualified(list.clone());
        let plan = LogicalPlanBuilder::from(plan).unnest_column_with_options(unnested, options)?.build()?;
        let mut columns = input.columns;
        let own = |name: &str, internal: String| OutputColumn {
            name: name.to_owned(),
            internal,
            qualifiers: Vec::new(),
            plan_ids: Vec::new(),
            metadata: andiron_plan::types::Metadata::new(),
        };
        if !generated.fields {
            columns.push(own(&names[0], list));
            return Ok(Resolved { plan, columns });
        }
        let mut exprs: Vec<Expr> = columns.iter().map(|c| column(&c.internal)).collect();
        let entry = column(&list);
        for (name, field) in names.iter().zip(&generated.names) {
            let internal = fresh();
            exprs.push(datafusion::functions::core::expr_fn::get_field(entry.clone(), field.as_str()).alias(&internal));
            columns.push(own(name, internal));
        }
        let plan = LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?);
        Ok(Resolved { plan, columns })
    }

    /// A select list with a generator in it.
    pub(super) fn generate(
        &self,
        input: Resolved,
        expressions: &[spec::Expr],
        at: usize,
    ) -> Result<Resolved, SparkError> {
        let Some((call, names)) = generator(&expressions[at]) else {
            return Err(SparkError::internal("a generator that is none"));
        };
        if expressions.iter().enumerate().any(|(i, e)| i != at && generator(e).is_some()) {
            return Err(SparkError::analysis(
                "UNSUPPORTED_GENERATOR.MULTI_GENERATOR",
                "42K0E",
                "The generator is not supported: only one generator allowed per SELECT clause.",
            ));
        }
        let own = input.columns.clone();
        let exploded = self.exploded(input, call, false, names)?;
        // The other elements do not see what the generator makes.
        let scope = self.scope_of(&own, exploded.plan.schema());
        let all = self.scope(&exploded);
        let mut items = Vec::new();
        for (i, expression) in expressions.iter().enumerate() {
            if i == at {
                for c in &exploded.columns[own.len()..] {
                    items.push(Item::kept(c, all.type_of(c)?));
                }
            } else {
                refuse_nested(expression)?;
                items.extend(self.items(&scope, expression)?);
            }
        }
        self.projection(exploded.plan.clone(), items)
    }

    /// LATERAL VIEW: the generator's columns under a name of their own.
    pub(super) fn lateral_view(
        &self,
        input: Resolved,
        call: &spec::Expr,
        outer: bool,
        alias: Option<&str>,
        columns: &[String],
    ) -> Result<Resolved, SparkError> {
        let Some((call, _)) = generator(call) else {
            return Err(SparkError::unsupported(format!("LATERAL VIEW with {}", pretty(call))));
        };
        let own = input.columns.len();
        let mut exploded = self.exploded(input, call, outer, columns)?;
        for c in &mut exploded.columns[own..] {
            c.qualifiers.extend(alias.map(str::to_owned));
        }
        Ok(exploded)
    }
}
