//! Select lists and what is like them: columns added, dropped, renamed, cast.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_plan::spec::{self, Literal, NamedExpr};
use arrow::datatypes::DataType;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection, Window};

use super::Resolver;
use super::aggregate::replace_aliases;
use super::generators::{generator, refuse_nested};
use super::names::{column_name, pretty};
use super::scope::{Scope, Typed, column, fresh, is_shown};
use super::subqueries;
use super::walk::parts;
use crate::functions::regex::Patterns;
use crate::resolved::OutputColumn;
use crate::{Resolved, SparkError, types};

/// A column to be: its value and what is known about it.
pub(super) struct Item {
    pub(super) value: Typed,
    pub(super) name: String,
    pub(super) qualifiers: Vec<String>,
    pub(super) plan_ids: Vec<i64>,
    pub(super) metadata: andiron_plan::types::Metadata,
}

impl Item {
    pub(super) fn new(name: impl Into<String>, value: Typed) -> Self {
        Self {
            value,
            name: name.into(),
            qualifiers: Vec::new(),
            plan_ids: Vec::new(),
            metadata: andiron_plan::types::Metadata::new(),
        }
    }

    /// A column as it is.
    pub(super) fn kept(of: &OutputColumn, data_type: DataType) -> Self {
        Self {
            value: Typed { expr: column(&of.internal), data_type },
            name: of.name.clone(),
            qualifiers: of.qualifiers.clone(),
            plan_ids: of.plan_ids.clone(),
            metadata: of.metadata.clone(),
        }
    }
}

/// Whether an expression has another value each time it is asked.
fn is_random(expr: &spec::Expr) -> bool {
    let random = ["rand", "random", "randn", "uuid", "shuffle"];
    matches!(expr, spec::Expr::Function(f) if random.iter().any(|name| f.name.eq_ignore_ascii_case(name)))
        || parts(expr).into_iter().any(is_random)
}

impl Resolver<'_> {
    /// A select list.
    pub(super) fn project(&self, input: Resolved, expressions: &[spec::Expr]) -> Result<Resolved, SparkError> {
        self.with_laterals(input, expressions, |input, list| self.project_list(input, list))
    }

    /// A select list in which an element may speak of the aliases before it, where no column has the name.
    pub(super) fn with_laterals(
        &self,
        input: Resolved,
        list: &[spec::Expr],
        select: impl Fn(Resolved, &[spec::Expr]) -> Result<Resolved, SparkError>,
    ) -> Result<Resolved, SparkError> {
        let before_last = list.split_last().map_or(&[][..], |(_, before)| before);
        if !before_last.iter().any(|e| matches!(e, spec::Expr::Alias { .. })) {
            return select(input, list);
        }
        let error = match select(input.clone(), list) {
            Err(error) if error.class().is_some_and(|class| class.starts_with("UNRESOLVED_COLUMN")) => error,
            selected => return selected,
        };
        let scope = self.scope(&input);
        let is_column = |name: &[String]| scope.attribute(name, None).is_ok();
        let mut whole: Vec<spec::Expr> = Vec::with_capacity(list.len());
        for element in list {
            let replaced = replace_aliases(element, &whole, &is_column);
            whole.push(match element {
                _ if replaced == *element => replaced,
                spec::Expr::Alias { .. } => replaced,
                other => replaced.alias(column_name(other)),
            });
        }
        if whole == list {
            return Err(error);
        }
        if whole.iter().any(is_random) {
            return Err(SparkError::unsupported("an alias of random values in the select list that makes it"));
        }
        select(input, &whole)
    }

    fn project_list(&self, input: Resolved, expressions: &[spec::Expr]) -> Result<Resolved, SparkError> {
        if expressions.iter().any(super::over_rows::has_aggregate) {
            return self.aggregate_all(input, expressions);
        }
        let (input, windowed) = self.windowed(input, [expressions])?;
        if let Some([expressions]) = windowed {
            return self.project_list(input, &expressions);
        }
        if let Some(at) = expressions.iter().position(|e| generator(e).is_some()) {
            return self.generate(input, expressions, at);
        }
        let scope = self.scope(&input);
        let mut items = Vec::with_capacity(expressions.len());
        for expression in expressions {
            refuse_nested(expression)?;
            items.extend(self.items(&scope, expression)?);
        }
        self.projection(input.plan.clone(), items)
    }

    /// What an element of a select list stands for: one column, or several for a star.
    pub(super) fn items(&self, scope: &Scope<'_>, expression: &spec::Expr) -> Result<Vec<Item>, SparkError> {
        match expression {
            spec::Expr::Star { target, plan_id, except } => {
                let whole_columns = except.is_empty()
                    && (target.is_empty()
                        || target.last().is_some_and(|q| {
                            scope.columns.iter().any(|c| c.qualifiers.iter().any(|own| scope.same_name(own, q)))
                        }));
                if !whole_columns {
                    let fields = scope.star(expression)?;
                    return Ok(fields.into_iter().map(|(name, value)| Item::new(name, value)).collect());
                }
                scope
                    .columns
                    .iter()
                    .filter(|c| is_shown(c))
                    .filter(|c| target.last().is_none_or(|q| c.qualifiers.iter().any(|own| scope.same_name(own, q))))
                    .filter(|c| plan_id.is_none_or(|id| c.plan_ids.contains(&id)))
                    .map(|c| Ok(Item::kept(c, scope.type_of(c)?)))
                    .collect()
            }
            spec::Expr::Regex { pattern, .. } => {
                let mut patterns = Patterns::default();
                let regex = patterns.get("colRegex", &format!("(?i)^(?:{pattern})$"))?;
                let matching = scope.columns.iter().filter(|c| regex.is_match(&c.name).unwrap_or(false));
                matching.map(|c| Ok(Item::kept(c, scope.type_of(c)?))).collect()
            }
            spec::Expr::Attribute { name, plan_id, .. } => {
                let (value, of) = scope.attribute(name, *plan_id)?;
                // A column or field is called as it was asked for, whatever its own case.
                let asked = column_name(expression);
                Ok(vec![match of {
                    // A star does not mean what is hidden, but does what has been asked for.
                    Some(of) if !is_shown(of) => Item::new(asked, value),
                    Some(of) => Item { value, name: asked, ..Item::kept(of, DataType::Null) },
                    None => Item::new(asked, value),
                }])
            }
            spec::Expr::Alias { expr, names, metadata } => {
                let value = scope.expr(expr)?;
                let name = names.first().cloned().unwrap_or_else(|| pretty(expr));
                let mut item = Item::new(name, value);
                if let spec::Expr::Attribute { name, plan_id, .. } = expr.as_ref()
                    && let (_, Some(of)) = scope.attribute(name, *plan_id)?
                {
                    item.metadata = of.metadata.clone();
                }
                if let Some(metadata) = metadata {
                    item.metadata = parse_metadata(metadata)?;
                }
                Ok(vec![item])
            }
            spec::Expr::Cast { expr, .. } if matches!(expr.as_ref(), spec::Expr::Attribute { .. }) => {
                let value = scope.expr(expression)?;
                let name =
                    self.items(scope, expr)?.into_iter().next().map_or_else(|| pretty(expression), |item| item.name);
                Ok(vec![Item::new(name, value)])
            }
            // A value of a map is shown by its key, a field by its name.
            spec::Expr::ExtractValue { child, extraction }
                if matches!(scope.expr(child)?.data_type, DataType::Map(..)) =>
            {
                let name = format!("{}[{}]", pretty(child), pretty(extraction));
                Ok(vec![Item::new(name, scope.expr(expression)?)])
            }
            other => {
                let value = scope.expr(other)?;
                // Days that are added to a date are so in the name too.
                let name = match other {
                    spec::Expr::Function(f) if value.data_type == DataType::Date32 => match (&*f.name, &*f.arguments) {
                        (sign @ ("+" | "-"), [date, days]) if scope.expr(days)?.data_type.is_integer() => {
                            let name = if sign == "+" { "date_add" } else { "date_sub" };
                            format!("{name}({}, {})", pretty(date), pretty(days))
                        }
                        _ => column_name(other),
                    },
                    other => column_name(other),
                };
                Ok(vec![Item::new(name, value)])
            }
        }
    }

    /// A projection of the items, windows in them computed below it.
    pub(super) fn projection(&self, plan: LogicalPlan, mut items: Vec<Item>) -> Result<Resolved, SparkError> {
        let mut windows = Vec::new();
        for item in &mut items {
            subqueries::as_counts(&mut item.value.expr, plan.schema())?;
        }
        for item in &items {
            collect_windows(&item.value.expr, &mut windows)?;
        }
        let plan = if windows.is_empty() {
            plan
        } else {
            LogicalPlan::Window(Window::try_new(windows.clone(), Arc::new(plan))?)
        };
        let mut used = HashSet::new();
        let mut exprs = Vec::with_capacity(items.len());
        let mut columns = Vec::with_capacity(items.len());
        for item in items {
            let value =
                if windows.is_empty() { item.value.expr } else { windows_as_columns(item.value.expr, &windows)? };
            let internal = match &value {
                Expr::Column(c) if c.relation.is_none() && c.name.starts_with('#') && used.insert(c.name.clone()) => {
                    c.name.clone()
                }
                _ => fresh(),
            };
            let is_kept = matches!(&value, Expr::Column(c) if c.name == internal);
            exprs.push(if is_kept { value } else { value.alias(&internal) });
            columns.push(OutputColumn {
                name: item.name,
                internal,
                qualifiers: item.qualifiers,
                plan_ids: item.plan_ids,
                metadata: item.metadata,
            });
        }
        let plan = LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?);
        Ok(Resolved { plan, columns })
    }

    pub(super) fn with_columns(&self, input: Resolved, columns: &[NamedExpr]) -> Result<Resolved, SparkError> {
        let own = input.columns.clone();
        let made = columns.iter().find_map(|c| generator(&c.expr).map(|(call, _)| (call, c)));
        // A generator's column is there before the others are computed.
        let input = match made {
            Some((call, c)) => self.exploded(input, call, false, std::slice::from_ref(&c.name))?,
            None => input,
        };
        let scope = self.scope_of(&own, input.plan.schema());
        let mut added = Vec::with_capacity(columns.len());
        for c in columns {
            let mut item = match (generator(&c.expr), input.columns.last()) {
                (Some(_), Some(last)) => Item::kept(last, self.scope(&input).type_of(last)?),
                _ => Item::new(&c.name, scope.expr(&c.expr)?),
            };
            if let Some(metadata) = &c.metadata {
                item.metadata = parse_metadata(metadata)?;
            }
            added.push((false, item));
        }
        let mut items = Vec::new();
        for column in &own {
            // Every column of the name is replaced.
            match columns.iter().rposition(|c| self.same_name(&c.name, &column.name)) {
                Some(i) => {
                    added[i].0 = true;
                    let new = &added[i].1;
                    items.push(Item {
                        value: new.value.clone(),
                        metadata: new.metadata.clone(),
                        ..Item::new(&new.name, new.value.clone())
                    });
                }
                None => items.push(Item::kept(column, scope.type_of(column)?)),
            }
        }
        items.extend(added.into_iter().filter(|(used, _)| !used).map(|(_, item)| item));
        self.projection(input.plan.clone(), items)
    }

    pub(super) fn drop_columns(
        &self,
        input: Resolved,
        columns: &[spec::Expr],
        names: &[String],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut gone: HashSet<String> = HashSet::new();
        for expression in columns {
            if let spec::Expr::Attribute { name, plan_id, .. } = expression {
                match scope.attribute(name, *plan_id) {
                    Ok((_, Some(of))) => {
                        gone.insert(of.internal.clone());
                    }
                    // What is not there need not be dropped.
                    Ok((_, None)) => {}
                    Err(error)
                        if error
                            .class()
                            .is_some_and(|c| c.starts_with("UNRESOLVED_COLUMN") || c == "FIELD_NOT_FOUND") => {}
                    Err(error) => return Err(error),
                }
            }
        }
        let keep = |c: &&OutputColumn| !gone.contains(&c.internal) && !names.iter().any(|n| self.same_name(n, &c.name));
        let items = input.columns.iter().filter(keep).map(|c| Ok(Item::kept(c, scope.type_of(c)?)));
        let items = items.collect::<Result<Vec<_>, SparkError>>()?;
        self.projection(input.plan.clone(), items)
    }

    pub(super) fn alias(&self, mut input: Resolved, alias: &str, columns: &[String]) -> Result<Resolved, SparkError> {
        if !columns.is_empty() && columns.len() != input.columns.len() {
            return Err(SparkError::analysis(
                "ASSIGNMENT_ARITY_MISMATCH",
                "42802",
                format!(
                    "The number of columns or variables assigned or aliased: {} does not match the number of source expressions: {}.",
                    columns.len(),
                    input.columns.len()
                ),
            ));
        }
        for (i, c) in input.columns.iter_mut().enumerate() {
            c.qualifiers = vec![alias.to_owned()];
            if let Some(name) = columns.get(i) {
                c.name.clone_from(name);
            }
        }
        Ok(input)
    }

    pub(super) fn to_schema(&self, input: Resolved, schema: &spec::DataType) -> Result<Resolved, SparkError> {
        let spec::DataType::Struct(schema) = schema else {
            return Err(SparkError::unsupported("to(schema) of what is no struct"));
        };
        let scope = self.scope(&input);
        let mut items = Vec::new();
        for field in &schema.fields {
            let (value, _) = scope.attribute(std::slice::from_ref(&field.name), None)?;
            let mut item = Item::new(&field.name, scope.cast(value, &types::to_arrow(&field.data_type)?)?);
            item.metadata = field.metadata.clone();
            items.push(item);
        }
        self.projection(input.plan.clone(), items)
    }

    pub(super) fn fill_na(
        &self,
        input: Resolved,
        columns: &[String],
        values: &[Literal],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut items = Vec::new();
        for own in &input.columns {
            let data_type = scope.type_of(own)?;
            let listed = columns.iter().position(|c| self.same_name(c, &own.name));
            let value = match (columns.is_empty(), listed, values) {
                (true, _, [value]) | (false, Some(_), [value]) => Some(value),
                (false, Some(i), several) => several.get(i),
                _ => None,
            };
            let mut item = Item::kept(own, data_type.clone());
            if let Some(value) = value {
                let value = Typed::literal(scope.literal(value)?);
                let same_kind = (value.is_text() && super::scope::is_text(&data_type))
                    || (value.data_type.is_numeric() && data_type.is_numeric())
                    || value.data_type == data_type;
                if same_kind {
                    let value = scope.cast_by(value, &data_type, false)?;
                    let filled = datafusion::functions::core::expr_fn::coalesce(vec![item.value.expr, value.expr]);
                    item.value = Typed { expr: filled, data_type };
                }
            }
            items.push(item);
        }
        self.projection(input.plan.clone(), items)
    }

    pub(super) fn drop_na(
        &self,
        mut input: Resolved,
        columns: &[String],
        least: Option<i32>,
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let chosen: Vec<Expr> = if columns.is_empty() {
            input.columns.iter().map(|c| column(&c.internal)).collect()
        } else {
            columns
                .iter()
                .map(|c| Ok(scope.attribute(std::slice::from_ref(c), None)?.0.expr))
                .collect::<Result<_, SparkError>>()?
        };
        let all = i32::try_from(chosen.len()).unwrap_or(i32::MAX);
        let least = least.unwrap_or(all);
        // NaN counts as missing.
        let present = chosen
            .into_iter()
            .map(|c| {
                let value = scope.typed(c)?;
                let given = Expr::IsNotNull(Box::new(value.expr.clone()));
                if !value.data_type.is_floating() {
                    return Ok(given);
                }
                let is_nan = scope.call_named("isnan", vec![value])?;
                Ok(given.and(Expr::Not(Box::new(is_nan.expr))))
            })
            .collect::<Result<Vec<_>, SparkError>>()?;
        let condition = if least >= all {
            present.into_iter().reduce(Expr::and)
        } else {
            let count = present
                .into_iter()
                .map(|present| Expr::Cast(datafusion::logical_expr::Cast::new(Box::new(present), DataType::Int32)))
                .reduce(|a, b| a + b);
            count.map(|count| count.gt_eq(datafusion::logical_expr::lit(least)))
        };
        if let Some(condition) = condition {
            input.plan = LogicalPlanBuilder::from(input.plan).filter(condition)?.build()?;
        }
        Ok(input)
    }
}

fn parse_metadata(text: &str) -> Result<andiron_plan::types::Metadata, SparkError> {
    serde_json::from_str(text).map_err(|e| SparkError::illegal_argument(format!("Metadata is no JSON object: {e}")))
}

fn collect_windows(expr: &Expr, windows: &mut Vec<Expr>) -> Result<(), SparkError> {
    use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
    expr.apply(|e| {
        if matches!(e, Expr::WindowFunction(_)) {
            if !windows.contains(e) {
                windows.push(e.clone());
            }
            return Ok(TreeNodeRecursion::Jump);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

fn windows_as_columns(expr: Expr, windows: &[Expr]) -> Result<Expr, SparkError> {
    use datafusion::common::tree_node::{Transformed, TreeNode};
    let transformed = expr.transform_down(|e| {
        if windows.contains(&e) {
            let name = e.schema_name().to_string();
            return Ok(Transformed::yes(Expr::Column(Column::new_unqualified(name))));
        }
        Ok(Transformed::no(e))
    })?;
    Ok(transformed.data)
}
