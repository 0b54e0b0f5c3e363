//! The first and last field of an interval's type, such as `HOUR TO MINUTE`. Arrow's types do not hold them, so they
//! are derived from the expression and kept with the column. Where they are not known, the interval has all fields of
//! its Arrow type.

use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::properties::IntervalFields;
use andiron_functions::scalar::table::Nulls;
use andiron_plan::spec::{CastMode, DataType as SparkType, Expr, Function, Literal, StructField};
use andiron_values::intervals::{formatted_in_json, has_ansi_interval, widest};
use andiron_values::leaves::map_leaves;
use andiron_values::print::declared_texts;
use andiron_values::{SparkError, linalg, types};
use arrow::array::new_empty_array;
use arrow::datatypes::DataType;

use super::built_ins::properties;
use super::scope::{Scope, Typed, contains, is_text};

impl Scope<'_> {
    /// The common type of expressions with the fields of its intervals. `None` if it has no intervals.
    pub fn with_interval_fields<'e>(
        &self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        common: &DataType,
    ) -> Option<SparkType> {
        if !has_ansi_interval(common) {
            return None;
        }
        let plain = types::from_arrow_type(common).ok()?;
        Some(self.widest_of(exprs).map(|declared| plain.with_udts_of(&declared)).unwrap_or(plain))
    }

    /// Builds a call or a CASE from the `values` of `sources`. An implicit cast does not know the fields of an interval, so
    /// each one that `build` casts to STRING gets an explicit cast.
    pub(super) fn with_interval_texts(
        &self,
        sources: &[&Expr],
        mut values: Vec<Typed>,
        build: &dyn Fn(Vec<Typed>) -> Result<Typed, SparkError>,
    ) -> Result<Typed, SparkError> {
        let is_interval = |value: &Typed| !value.data_type.is_nested() && has_ansi_interval(&value.data_type);
        let is_star = |source: &&Expr| matches!(source, Expr::Star { .. } | Expr::Regex { .. });
        if !values.iter().any(is_interval) || sources.iter().any(is_star) {
            return build(values);
        }

        let built = build(values.clone())?;
        let mut is_changed = false;
        for (value, source) in values.iter_mut().zip(sources).filter(|(value, _)| is_interval(value)) {
            let is_cast_to =
                |to: &DataType| self.cast(value.clone(), to).is_ok_and(|it| contains(&built.expr, &it.expr));
            if [DataType::Utf8, DataType::Utf8View].iter().any(is_cast_to) {
                *value = self.cast_value(value.clone(), source, &SparkType::String, CastMode::Session)?;
                is_changed = true;
            }
        }
        if is_changed { build(values) } else { Ok(built) }
    }

    /// The text of an interval with these fields, if it is to be cast to STRING. Any other value stays.
    pub fn interval_text_for(&self, to: &DataType, value: Typed, fields: Option<types::IntervalFields>) -> Typed {
        let Some(fields) = fields.filter(|_| is_text(to) && has_ansi_interval(&value.data_type)) else {
            return value;
        };
        let args = [value.expr].into_iter().chain(fields.map(|field| Typed::literal(field.into()).expr)).collect();
        self.run("interval_cast", KernelId::IntervalCast, Nulls::Given, DataType::Utf8View, args)
    }

    /// Replaces the intervals within a nested value by their text, which depends on their fields.
    pub(super) fn with_printed_intervals(&self, expr: &Expr, value: Typed) -> Result<Typed, SparkError> {
        self.printed_as(self.with_interval_fields([expr], &value.data_type).map(|it| it.without_udts()), value)
    }

    /// The same for JSON, which does not print the keys of maps.
    pub(super) fn with_json_intervals(&self, expr: &Expr, value: Typed) -> Result<Typed, SparkError> {
        let declared = self.with_interval_fields([expr], &value.data_type);
        self.printed_as(declared.map(|it| formatted_in_json(&it.without_udts())), value)
    }

    /// Replaces its vectors and matrices too.
    pub(super) fn with_declared_texts(&self, expr: &Expr, value: Typed) -> Result<Typed, SparkError> {
        if linalg::may_occur_in(&value.data_type) {
            self.printed_as(Some(self.spark_type(expr, &value)?), value)
        } else {
            self.with_printed_intervals(expr, value)
        }
    }

    fn printed_as(&self, declared: Option<SparkType>, value: Typed) -> Result<Typed, SparkError> {
        let Some(declared) = declared.filter(SparkType::has_refinement) else { return Ok(value) };
        let printed = map_leaves(&new_empty_array(&value.data_type), &declared, &declared_texts)?;
        let args = vec![value.expr, Typed::text(&andiron_plan::types::to_json(&declared)).expr];
        Ok(self.run("interval_texts", KernelId::IntervalTexts, Nulls::Given, printed.data_type().clone(), args))
    }

    fn widest_of<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> Option<SparkType> {
        exprs.into_iter().try_fold(SparkType::Null, |all, expr| Some(widest(&all, &self.with_fields(expr)?)))
    }

    /// A type that is right about the intervals within the expression's, but not about its other parts.
    fn with_fields(&self, expr: &Expr) -> Option<SparkType> {
        self.derived(expr).or_else(|| self.spark_type(expr, &self.expr(expr).ok()?).ok())
    }

    fn derived(&self, expr: &Expr) -> Option<SparkType> {
        match expr {
            _ if let Some(declared) = self.routine_type(expr) => Some(declared),
            Expr::Cast { data_type, .. } => Some(data_type.clone()),
            Expr::Literal(literal) => Some(literal.data_type()),
            Expr::PythonUdf(udf) => udf.output_type.clone(),
            Expr::LambdaVariable { name } => {
                let variable = self.variables.iter().find(|variable| self.same_name(&variable.name, name))?;
                Some(variable.declared.clone()).filter(|declared| *declared != SparkType::Null)
            }
            Expr::Attribute { name, plan_id, .. } => match (self.attribute(name, *plan_id).ok()?.1, name.as_slice()) {
                (Some(column), _) => {
                    column.spark_type(self.schema.field_with_unqualified_name(&column.internal).ok()?).ok()
                }
                (None, [parent @ .., field]) if !parent.is_empty() => {
                    self.part_of(self.derived(&Expr::attribute(parent.to_vec()))?, Some(field))
                }
                _ => None,
            },
            Expr::ExtractValue { child, extraction } => {
                let name = if let Expr::Literal(Literal::String(name)) = &**extraction { Some(name) } else { None };
                self.part_of(self.with_fields(child)?, name)
            }
            Expr::Alias { expr, .. } => self.derived(expr),
            Expr::SortOrder(order) => self.derived(&order.child),
            Expr::Window(window) => self.derived(&window.function),
            Expr::Case { branches, otherwise, .. } => {
                self.widest_of(branches.iter().map(|(_, value)| value).chain(otherwise.as_deref()))
            }
            Expr::Function(call) => self.derived_from_call(call, expr),
            _ => None,
        }
    }

    /// The type of a field, an element or a map's value.
    fn part_of(&self, parent: SparkType, name: Option<&String>) -> Option<SparkType> {
        match (parent, name) {
            (SparkType::Struct(schema), Some(name)) => {
                Some(schema.fields.into_iter().find(|field| self.same_name(&field.name, name))?.data_type)
            }
            (SparkType::Array { element, .. }, Some(_)) => Some(SparkType::array(self.part_of(*element, name)?, true)),
            (SparkType::Array { element: part, .. } | SparkType::Map { value: part, .. }, _) => Some(*part),
            _ => None,
        }
    }

    fn derived_from_call(&self, call: &Function, expr: &Expr) -> Option<SparkType> {
        let all = call.arguments.iter();
        let source = match call.name.to_lowercase().as_str() {
            "when" => return self.widest_of(call.arguments.chunks(2).filter_map(<[Expr]>::last)),
            "struct" => return self.struct_of(expr, all.collect()),
            "from_json" | "from_csv" => return self.constant_schema(&self.expr(call.arguments.get(1)?).ok()?).ok(),
            name if let Some(declared) = self.lambda_result(name, &call.arguments, expr) => return Some(declared),
            name => properties(name).interval_fields?,
        };

        let first = || self.with_fields(call.arguments.first()?);
        let list = |element: SparkType| SparkType::array(element, true);
        match source {
            IntervalFields::FirstOfTwo if all.len() != 2 => None,
            IntervalFields::First | IntervalFields::FirstOfTwo => first(),
            IntervalFields::FirstAndThird => self.widest_of(all.step_by(2)),
            IntervalFields::All => self.widest_of(all),
            IntervalFields::AllButFirst => self.widest_of(all.skip(1)),
            IntervalFields::Sum => self.widest_of(all).filter(|it| types::interval_fields(it).is_some()),
            IntervalFields::ListOfFirst => first().map(list),
            IntervalFields::ListOfAll => self.widest_of(all).map(list),
            IntervalFields::Extended => Some(widest(&first()?, &list(self.with_fields(all.last()?)?))),
            IntervalFields::Element => self.part_of(first()?, None),
            IntervalFields::Values => self.part_of(first()?, None).map(list),
            IntervalFields::Map => {
                let keys = self.widest_of(all.clone().step_by(2))?;
                let values = self.widest_of(all.skip(1).step_by(2))?;
                Some(SparkType::map(keys, values, true))
            }
            IntervalFields::NamedStruct => self.struct_of(expr, all.skip(1).step_by(2).collect()),
        }
    }

    /// Derives the type of the struct that `call` builds from these values.
    fn struct_of(&self, call: &Expr, values: Vec<&Expr>) -> Option<SparkType> {
        let built = self.type_or_null(call);
        let mut members = Vec::new();
        for (field, value) in types::struct_fields(&built)?.iter().zip(values) {
            members.push(StructField::new(field.name(), self.with_fields(value)?, true));
        }
        Some(SparkType::structure(members))
    }
}
