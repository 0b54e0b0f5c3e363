//! `input_file_name`, the file block functions and Iceberg's metadata columns. The scan produces
//! their value, which reaches the call as a hidden column.

use std::any::Any;

use andiron_catalog::bindings;
use andiron_connector_api::connector::{Connectors, FileProperty};
use andiron_functions::scalar::conditional::coalesce;
use andiron_plan::spec;
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::projected;
use andiron_planner::resolved::OutputColumn;
use andiron_values::SparkError;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, LogicalPlanBuilder, Union, cast, lit};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::file_properties::column_name;
use super::items::Item;
use super::scope::{HIDDEN, Typed, column};
use super::walk::parts;
use super::{KeptRows, Resolver};
use crate::rewrites::columns::propagate_column;

/// The column of a scan that has [`FileProperty::Name`]. A scan of Delta has at most one, and always of this name.
const NAME_COLUMN: &str = "__andiron_file";

fn calls(expr: &spec::Expr, function: &str) -> bool {
    matches!(expr, spec::Expr::Function(call) if call.name.eq_ignore_ascii_case(function))
        || parts(expr).into_iter().any(|part| calls(part, function))
}

impl Resolver<'_> {
    /// Adds a hidden column for each file property that the expressions use.
    pub(super) async fn with_file_properties(
        &self,
        mut input: Resolved,
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        for property in FileProperty::ALL {
            if !expressions.iter().any(|expr| calls(expr, property.function())) {
                continue;
            }
            let (name, connectors) = (self.ids.column(), self.session.connectors());
            let Some(plan) = with_property(&self.ids, connectors, &input.plan, property, &name, None).await? else {
                continue;
            };

            let value = Typed {
                expr: coalesce(vec![column(&name), lit(property.absent())], property.absent().data_type()),
                data_type: property.absent().data_type(),
            };
            let mut items = self.scope(&input).kept_items()?;
            items.push(Item { qualifiers: vec![HIDDEN.to_owned()], ..Item::new(column_name(property), value) });
            input = self.projection(plan, items)?;
        }
        input = self.with_file_metadata(input, expressions).boxed().await?;
        self.with_metadata_columns(input, expressions).boxed().await
    }

    /// Adds as hidden columns the metadata columns that the expressions name, and that no column of the input hides.
    async fn with_metadata_columns(
        &self,
        mut input: Resolved,
        expressions: &[&spec::Expr],
    ) -> Result<Resolved, SparkError> {
        let mut pending = expressions.to_vec();
        while let Some(expr) = pending.pop() {
            pending.extend(parts(expr));
            let spec::Expr::Attribute { name, .. } = expr else { continue };
            let known = |part: &String| FileProperty::COLUMNS.into_iter().find(|known| self.same_name(known, part));
            let Some((at, known)) = name.iter().enumerate().find_map(|(at, part)| Some((at, known(part)?))) else {
                continue;
            };
            let same = |a: &str, b: &str| self.same_name(a, b);
            if input.columns.iter().any(|column| same(&column.name, known) && column.has_qualifier(&name[..at], same)) {
                continue;
            }
            if let Some(rows) = self.with_property_of(&input, &name[..at], FileProperty::Column(known), known).await? {
                input = rows;
            }
        }
        Ok(input)
    }

    /// Appends a property of the table with this qualifier as a hidden column. `None` if the table does not have it.
    pub(super) async fn with_property_of(
        &self,
        input: &Resolved,
        table: &[String],
        property: FileProperty,
        name: &str,
    ) -> Result<Option<Resolved>, SparkError> {
        let beside = input.columns.iter().find(|column| column.has_qualifier(table, |a, b| self.same_name(a, b)));
        let Some(beside) = beside else { return Ok(None) };
        let added = OutputColumn {
            name: name.to_owned(),
            internal: self.ids.column(),
            qualifiers: [&beside.qualifiers[..], &[HIDDEN.to_owned()]].concat(),
            identity: Default::default(),
            metadata: Default::default(),
            interval_fields: None,
            udt: None,
        };
        let connectors = self.session.connectors();
        let beside = (!table.is_empty()).then_some(beside.internal.as_str());
        let plan = with_property(&self.ids, connectors, &input.plan, property, &added.internal, beside).await?;
        let Some(plan) = plan else { return Ok(None) };

        let mut columns = input.columns.clone();
        columns.push(added);
        let plan = projected(plan, columns.iter().map(|kept| column(&kept.internal)))?;
        Ok(Some(Resolved { plan, columns }))
    }
}

/// Projects `plan` to the columns of `original`, plus `added`.
fn extended(original: &LogicalPlan, plan: LogicalPlan, added: Expr) -> Result<LogicalPlan, SparkError> {
    projected(plan, original.schema().columns().into_iter().map(Expr::Column).chain([added]))
}

/// Adds the property to a plan as the column `name`. `None` if its rows do not come from files. In a join, only
/// the side with the column `beside` counts, if that is given.
fn with_property<'a>(
    ids: &'a ColumnIds,
    connectors: Connectors,
    plan: &'a LogicalPlan,
    property: FileProperty,
    name: &'a str,
    beside: Option<&'a str>,
) -> BoxFuture<'a, Result<Option<LogicalPlan>, SparkError>> {
    async move {
        match plan {
            LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) => Ok(None),
            LogicalPlan::Union(_) if !FileProperty::ALL.contains(&property) => Ok(None),
            LogicalPlan::TableScan(scan) => {
                let in_scan = if property == FileProperty::Name { NAME_COLUMN.to_owned() } else { ids.alias() };
                if let Some(known) = plan.schema().columns().into_iter().find(|known| known.name == in_scan) {
                    let value = cast(Expr::Column(known), property.absent().data_type());
                    return extended(plan, plan.clone(), value.alias(name)).map(Some);
                }
                let table = source_as_provider(&scan.source)?;
                if let Some(kept) = (&*table as &dyn Any).downcast_ref::<KeptRows>() {
                    return of_batch(ids, connectors, plan, kept, property, name).await;
                }
                let Some(table) = bindings::with_file_property(connectors, &*table, property, &in_scan).await? else {
                    return Ok(None);
                };
                let rows =
                    LogicalPlanBuilder::scan(scan.table_name.clone(), provider_as_source(table), None)?.build()?;
                let last = rows.schema().columns().pop().map(|last| match property {
                    FileProperty::Column(_) => Expr::Column(last),
                    _ => cast(Expr::Column(last), property.absent().data_type()),
                });
                last.map(|last| extended(plan, rows, last.alias(name))).transpose()
            }
            _ => {
                let (mut inputs, beside) = (Vec::new(), beside.and_then(|beside| source_column(plan, beside)));
                for input in plan.inputs() {
                    let is_subquery = !inputs.is_empty() && tests_existence(plan);
                    let is_other =
                        beside.is_some_and(|beside| !input.schema().has_column_with_unqualified_name(beside));
                    inputs.push(if is_subquery || (is_other && plan.inputs().len() > 1) {
                        None
                    } else {
                        with_property(ids, connectors, input, property, name, beside).await?
                    });
                }
                over_inputs(plan, inputs, property, name)
            }
        }
    }
    .boxed()
}

/// Replaces the scan of a batch's cached rows with the plan that reads their files.
async fn of_batch(
    ids: &ColumnIds,
    connectors: Connectors,
    scan: &LogicalPlan,
    kept: &KeptRows,
    property: FileProperty,
    name: &str,
) -> Result<Option<LogicalPlan>, SparkError> {
    if !FileProperty::ALL.contains(&property) {
        return Ok(None);
    }
    let rows = ids.import(kept.rows.clone())?.plan;
    let added = ids.column();
    let Some(plan) = with_property(ids, connectors, &rows, property, &added, None).await? else { return Ok(None) };
    let pairs = rows.schema().columns().into_iter().zip(scan.schema().columns());
    let renamed = pairs.map(|(own, scanned)| Expr::Column(own).alias_qualified(scanned.relation, scanned.name));
    projected(plan, renamed.chain([column(&added).alias(name)])).map(Some)
}

/// The name below a node of a column that it passes on.
fn source_column<'a>(plan: &'a LogicalPlan, name: &'a str) -> Option<&'a str> {
    let LogicalPlan::Projection(projection) = plan else { return Some(name) };
    match projection.expr.get(plan.schema().index_of_column_by_name(None, name)?)? {
        Expr::Alias(alias) => alias.expr.try_as_col(),
        other => other.try_as_col(),
    }
    .map(|column| column.name.as_str())
}

fn tests_existence(plan: &LogicalPlan) -> bool {
    use JoinType::{LeftAnti, LeftMark, LeftSemi};
    matches!(plan, LogicalPlan::Join(join) if matches!(join.join_type, LeftSemi | LeftAnti | LeftMark))
}

/// Rebuilds a node over its inputs, some of which have gained the column `name`.
fn over_inputs(
    plan: &LogicalPlan,
    changed: Vec<Option<LogicalPlan>>,
    property: FileProperty,
    name: &str,
) -> Result<Option<LogicalPlan>, SparkError> {
    let sources = changed.iter().flatten().count();
    let inputs = plan.inputs().into_iter().zip(changed);
    match (plan, sources) {
        (_, 0) => Ok(None),
        (LogicalPlan::Union(_), _) => {
            let sides = inputs.map(|(old, new)| match new {
                Some(new) => extended(old, new, column(name)),
                None => extended(old, old.clone(), lit(property.absent()).alias(name)),
            });
            let sides = sides.map(|side| side.map(std::sync::Arc::new)).collect::<Result<_, _>>()?;
            Ok(Some(LogicalPlan::Union(Union::try_new_with_loose_types(sides)?)))
        }
        (_, 1) => propagate_column(plan, inputs.map(|(old, new)| new.unwrap_or_else(|| old.clone())).collect(), name),
        _ => {
            let message =
                format!("The expression \"{}()\" does not support more than one source.", property.function());
            Err(SparkError::analysis("MULTI_SOURCES_UNSUPPORTED_FOR_EXPRESSION", "42K0E", message))
        }
    }
}
