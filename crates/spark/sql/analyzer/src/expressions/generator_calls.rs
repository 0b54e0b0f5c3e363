//! The calls of generators: `explode`, `inline`, `stack` and the like.

use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Arg, Nulls, element_of, has_nullable_values, list_of};
use andiron_plan::spec::{self, Function};
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::projected;
use andiron_values::SparkError;
use andiron_values::types::{struct_fields, variant_type};
use arrow::datatypes::{DataType, Field};
use datafusion::common::{Column, ScalarValue, UnnestOptions};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};

use super::coerce::sql_name;
use super::names::pretty;
use super::operands::mismatch;
use super::scope::{Scope, Typed};
use super::windows;
use crate::coercion::{check_arity, tightest};
use crate::rewrites::decorrelate;

/// The largest number of rows that `stack` produces.
const STACK_ROWS_MAX: i32 = 100_000;

/// Builds a generator's rows from its arguments and its SQL text.
type Build = fn(&Scope<'_>, Vec<Typed>, &str) -> Result<Generated, SparkError>;

/// Each entry has the names, the minimum and maximum number of arguments, and the builder. With the suffix `_outer`, an
/// empty result becomes one row of nulls.
const TABLE: &[(&[&str], usize, usize, Build)] = &[
    (&["explode", "explode_outer"], 1, 1, explode),
    (&["posexplode", "posexplode_outer"], 1, 1, posexplode),
    (&["inline", "inline_outer"], 1, 1, inline),
    (&["stack"], 2, usize::MAX, stack),
    (&["json_tuple"], 2, usize::MAX, json_tuple),
    (&["variant_explode", "variant_explode_outer"], 1, 1, variant_explode),
];

pub fn is_generator(name: &str) -> bool {
    TABLE.iter().flat_map(|row| row.0).any(|alias| alias.eq_ignore_ascii_case(name))
}

/// Returns the call and its aliases if an element of a select list is a generator.
pub fn generator(expr: &spec::Expr) -> Option<(&Function, &[String])> {
    match expr {
        spec::Expr::Function(f) if is_generator(&f.name) => Some((f, &[])),
        spec::Expr::Alias { expr, names, .. } => generator(expr).map(|(f, _)| (f, names.as_slice())),
        _ => None,
    }
}

pub(super) fn nested(sql: &str) -> SparkError {
    let message = format!("The generator is not supported: nested in expressions \"{sql}\".");
    SparkError::analysis("UNSUPPORTED_GENERATOR.NESTED_IN_EXPRESSIONS", "42K0E", message)
}

/// The output of a generator for one input row.
pub struct Generated {
    /// An array with one element for each output row.
    pub list: Typed,
    /// The name of each column, and whether it is nullable.
    pub columns: Vec<(String, bool)>,
    /// Whether the columns are the fields of the elements. Otherwise the element is the only column.
    pub are_fields: bool,
}

fn has_nulls(scope: &Scope<'_>, list: &Typed, element: &Field) -> bool {
    scope.nullable_elements(list).map_or(element.is_nullable(), |nullable| nullable.contains(&true))
}

fn explode(scope: &Scope<'_>, mut args: Vec<Typed>, sql: &str) -> Result<Generated, SparkError> {
    match args[0].data_type.clone() {
        DataType::List(element) => Ok(Generated {
            columns: vec![("col".to_owned(), has_nulls(scope, &args[0], &element))],
            list: args.remove(0),
            are_fields: false,
        }),
        map @ DataType::Map(..) => {
            let columns = vec![("key".to_owned(), false), ("value".to_owned(), has_nullable_values(&map))];
            Ok(Generated { list: scope.call_named("map_entries", args)?, columns, are_fields: true })
        }
        other => Err(SparkError::unexpected_input_type(sql, "first", "(\"ARRAY\" or \"MAP\")", sql, &sql_name(&other))),
    }
}

fn posexplode(scope: &Scope<'_>, args: Vec<Typed>, sql: &str) -> Result<Generated, SparkError> {
    let Generated { list, mut columns, are_fields } = explode(scope, args, sql)?;
    let mut fields = vec![Field::new("pos", DataType::Int32, true)];
    match element_of(&list.data_type) {
        DataType::Struct(pair) if are_fields => {
            fields.extend(pair.iter().map(|f| f.as_ref().clone().with_nullable(true)))
        }
        element => fields.push(Field::new("col", element, true)),
    }
    columns.insert(0, ("pos".to_owned(), false));
    let returns = list_of(DataType::Struct(fields.into()));
    let list = scope.run("with_positions", KernelId::WithPositions, Nulls::Given, returns, vec![list.expr]);
    Ok(Generated { list, columns, are_fields: true })
}

pub fn inline(scope: &Scope<'_>, mut args: Vec<Typed>, sql: &str) -> Result<Generated, SparkError> {
    if let DataType::List(element) = &args[0].data_type
        && let Some(fields) = struct_fields(element.data_type())
    {
        let columns =
            fields.iter().map(|f| (f.name().clone(), f.is_nullable() || has_nulls(scope, &args[0], element))).collect();
        return Ok(Generated { list: args.remove(0), columns, are_fields: true });
    }
    Err(SparkError::unexpected_input_type(sql, "first", "\"ARRAY<STRUCT>\"", sql, &sql_name(&args[0].data_type)))
}

/// `stack(n, ...)` distributes the values over `n` rows and pads the last with nulls.
fn stack(scope: &Scope<'_>, mut args: Vec<Typed>, sql: &str) -> Result<Generated, SparkError> {
    let count = scope.integer_in_range(&args.remove(0), "n", 1..=STACK_ROWS_MAX, sql)? as usize;
    let width = args.len().div_ceil(count);
    args.resize(count * width, Typed::literal(ScalarValue::Null));

    for index in 0..width {
        let common = args[index..]
            .iter()
            .step_by(width)
            .try_fold(DataType::Null, |common, value| tightest(&common, &value.data_type));
        let common = common.ok_or_else(|| {
            mismatch(
                "STACK_COLUMN_DIFF_TYPES",
                sql,
                format!("The values of the column {index} do not have the same type"),
            )
        })?;
        for value in args[index..].iter_mut().step_by(width) {
            *value = scope.cast(value.clone(), &common)?;
        }
    }

    scope.generated_rows(
        args.chunks(width).map(<[Typed]>::to_vec).collect(),
        (0..width).map(|index| (format!("col{index}"), true)).collect(),
    )
}

fn json_tuple(scope: &Scope<'_>, args: Vec<Typed>, sql: &str) -> Result<Generated, SparkError> {
    if !args.iter().all(Typed::is_text) {
        return Err(mismatch("NON_STRING_TYPE", sql, "all arguments of the function `json_tuple` must be strings"));
    }
    let values = args[1..].iter().map(|key| scope.call_named("json_field", vec![args[0].clone(), key.clone()]));
    scope.generated_rows(
        vec![values.collect::<Result<_, _>>()?],
        (0..args.len() - 1).map(|index| (format!("c{index}"), true)).collect(),
    )
}

fn variant_explode(scope: &Scope<'_>, args: Vec<Typed>, sql: &str) -> Result<Generated, SparkError> {
    let value = scope.coerced(args, &[Arg::Variant], &spec::Expr::attribute([sql]))?.remove(0);
    let fields = [("pos", DataType::Int32), ("key", DataType::Utf8View), ("value", variant_type())];
    let columns = fields.iter().map(|(name, _)| ((*name).to_owned(), *name == "key")).collect();
    let row = DataType::Struct(fields.into_iter().map(|(name, of)| Field::new(name, of, true)).collect());
    let list = scope.run("variant_entries", KernelId::VariantEntries, Nulls::Never, list_of(row), vec![value.expr]);
    Ok(Generated { list, columns, are_fields: true })
}

impl Scope<'_> {
    pub fn generated(&self, call: &Function) -> Result<Generated, SparkError> {
        let name = call.name.to_lowercase();
        let row = TABLE.iter().find(|row| row.0.contains(&name.as_str()));
        let (_, min_args, max_args, build) = row.ok_or_else(|| SparkError::unresolved_routine(&name))?;
        check_arity(&name, *min_args, *max_args, call.arguments.len())?;
        let args = call.arguments.iter().map(|a| self.expr(a)).collect::<Result<_, _>>()?;
        build(self, args, &pretty(&spec::Expr::Function(call.clone())))
    }

    /// A generator of a fixed number of rows.
    pub fn generated_rows(&self, rows: Vec<Vec<Typed>>, columns: Vec<(String, bool)>) -> Result<Generated, SparkError> {
        let member = |(index, value)| (format!("c{index}"), self.with_nullability(value, true));
        let rows = rows.into_iter().map(|row| self.named_struct(row.into_iter().enumerate().map(member).collect()));
        Ok(Generated { list: self.call_named("array", rows.collect::<Result<_, _>>()?)?, columns, are_fields: true })
    }
}

/// Repeats each row for every element of a list, with the element as the column `name`.
pub fn unnested(ids: &ColumnIds, plan: LogicalPlan, mut list: Expr, name: &str) -> Result<LogicalPlan, SparkError> {
    let input_columns = plan.schema().columns().into_iter().map(Expr::Column);
    let plan = decorrelate::computed(ids, plan, std::iter::once(&mut list))?;
    let plan = windows::computed(ids, plan, std::iter::once(&mut list))?;
    let plan = LogicalPlanBuilder::from(projected(plan, input_columns.chain([list.alias(name)]))?);
    Ok(plan
        .unnest_column_with_options(Column::new_unqualified(name), UnnestOptions::new().with_preserve_nulls(false))?
        .build()?)
}

pub fn is_outer(call: &Function) -> bool {
    call.name.to_lowercase().ends_with("_outer")
}
