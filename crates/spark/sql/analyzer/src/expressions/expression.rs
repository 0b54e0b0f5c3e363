//! Resolves expressions: binds names to columns, resolves calls and coerces types.

use std::cell::RefCell;
use std::sync::Arc;

use andiron_functions::scalar::cast::cast_array;
use andiron_functions::scalar::conditional::{Conditional, Form};
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Nulls, pair_of};
use andiron_plan::spec::{self, Literal};
use andiron_values::{SparkError, datetime, types};
use arrow::array::{Array, ArrayRef, new_empty_array};
use arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, Operator};

use super::names::{for_errors, pretty};
use super::scope::{Aggregates, Scope, Typed, column};

impl Scope<'_> {
    pub fn expr(&self, expr: &spec::Expr) -> Result<Typed, SparkError> {
        use spec::Expr as E;
        match expr {
            E::Literal(Literal::Null(data_type)) if self.has_field_metadata() => {
                Ok(Typed::literal(ScalarValue::try_new_null(&super::metadata::to_arrow(data_type)?)?))
            }
            E::Literal(literal) => Ok(self.in_default_collation(Typed::literal(self.literal(literal)?), "")),
            E::Attribute { name, plan_id, is_metadata } => {
                if *is_metadata {
                    return Err(SparkError::unsupported("the column _metadata"));
                }
                match self.bare_function(name) {
                    Some(function) => self.expr(&E::function(function, Vec::new())),
                    None => Ok(self.attribute(name, *plan_id)?.0),
                }
            }
            E::Function(function) => {
                let value = self.in_default_collation(self.function(function, expr)?, &function.name);
                Ok(self.apart_from_key(value))
            }
            E::Cast { expr, data_type, mode } => Ok(self.apart_from_key(self.explicit_cast(expr, data_type, *mode)?)),
            E::Alias { expr, .. } => self.expr(expr),
            // SQL's `ARRAY[1]`, unless there is a column of that name.
            E::ExtractValue { child, extraction }
                if let E::Attribute { name, plan_id: None, .. } = &**child
                    && matches!(name.as_slice(), [word] if word.eq_ignore_ascii_case("array"))
                    && self.expr(child).is_err() =>
            {
                self.expr(&E::function("array", vec![E::clone(extraction)]))
            }
            E::ExtractValue { child, extraction } => self.extract(self.expr(child)?, extraction),
            E::Case { operand: None, branches, otherwise } => {
                self.case_expression(None, branches, otherwise.as_deref(), expr)
            }
            E::Case { operand: Some(operand), branches, otherwise } => self
                .with_shared_value(self.expr(operand)?, |operand| {
                    self.case_expression(Some(&operand), branches, otherwise.as_deref(), expr)
                }),
            E::NamedArgument { value, .. } => self.expr(value),
            E::SortOrder(order) => self.expr(&order.child),
            E::Window(window) => self.window(window),
            E::UpdateFields { child, field, value } => {
                let path = andiron_plan::sql::name_parts(field).unwrap_or_else(|_| vec![field.clone()]);
                self.update_fields(self.expr(child)?, &path, value.as_deref())
            }
            E::Star { .. } | E::Regex { .. } => Err(SparkError::analysis(
                "INVALID_USAGE_OF_STAR_OR_REGEX",
                "42000",
                "Invalid usage of '*' in an expression.",
            )),
            E::PythonUdf(udf) => self.python_call(udf, &udf.arguments),
            E::Plugged { kernel, arguments } => self.plugged_call(kernel, arguments),
            E::LambdaVariable { name } => match self.variables.iter().find(|v| self.same_name(&v.name, name)) {
                Some(found) => Ok(Typed { expr: column(&found.internal), data_type: found.data_type.clone() }),
                None => Err(SparkError::unresolved_column(name, &[])),
            },
            E::Subquery { kind, query } => self.subquery(expr, kind, query),
            E::Lambda { .. } => Err(SparkError::analysis(
                "INVALID_LAMBDA_FUNCTION_CALL.NON_HIGHER_ORDER_FUNCTION",
                "42K0D",
                "Invalid lambda function call. Only a higher order function takes a lambda function.",
            )),
            other @ E::Extension(_) => Err(SparkError::unsupported(other.name())),
        }
    }

    /// A call that changes nothing resolves to its column, but in `ROLLUP(to_date(day), day)` these are two keys.
    fn apart_from_key(&self, value: Typed) -> Typed {
        let is_key = |groups: &RefCell<Aggregates>| groups.borrow().is_repeated_set_key(&value.expr);
        if value.expr.try_as_col().is_some() && self.aggregates.is_some_and(is_key) {
            return self.run("nullable", KernelId::Identity, Nulls::Always, value.data_type, vec![value.expr]);
        }
        value
    }

    /// The function that a name without parentheses calls, unless a column has that name.
    pub fn bare_function(&self, name: &[String]) -> Option<&'static str> {
        let [word] = name else { return None };
        let mut functions =
            ["current_user", "session_user", "current_date", "current_timestamp", "localtimestamp"].into_iter();
        let function = functions.find(|function| word.eq_ignore_ascii_case(function));
        let function = function.or(word.eq_ignore_ascii_case("grouping__id").then_some("grouping_id"));
        function.filter(|_| self.attribute(name, None).is_err())
    }

    fn case_expression(
        &self,
        operand: Option<&Typed>,
        branches: &[(spec::Expr, spec::Expr)],
        otherwise: Option<&spec::Expr>,
        expr: &spec::Expr,
    ) -> Result<Typed, SparkError> {
        let (sql, mut conditions) = (for_errors(expr), Vec::with_capacity(branches.len()));
        for (condition, _) in branches {
            let condition = match operand {
                Some(operand) => self.compare(operand.clone(), Operator::Eq, self.expr(condition)?, &sql)?,
                None => self.expr(condition)?,
            };
            if condition.data_type.is_null() {
                return Err(SparkError::unexpected_input_type(&sql, "first", "\"BOOLEAN\"", "NULL", "VOID"));
            }
            conditions.push(self.boolean(condition, &sql)?);
        }
        let mut values = branches.iter().map(|(_, v)| self.expr(v)).collect::<Result<Vec<_>, _>>()?;
        values.extend(otherwise.iter().map(|v| self.expr(v)).collect::<Result<Vec<_>, _>>()?);

        // Spark 4 treats the branch of a literal TRUE as the ELSE branch.
        if let Some(last) = conditions.iter().position(|condition| *condition == datafusion::logical_expr::lit(true))
            && self.settings().spark_4
        {
            values = self.unify(values, &sql)?;
            conditions.truncate(last);
            values.truncate(last + 1);
        }
        let sources = Vec::from_iter(branches.iter().map(|(_, value)| value).chain(otherwise));
        self.with_interval_texts(&sources, values, &|values| self.case(conditions.clone(), values, &sql))
    }

    /// Builds a CASE. If there is one value more than conditions, it is the ELSE value.
    pub fn case(&self, conditions: Vec<Expr>, values: Vec<Typed>, sql: &str) -> Result<Typed, SparkError> {
        let values = self.unify(values, sql)?;
        let data_type = values.first().map_or(DataType::Null, |value| value.data_type.clone());
        let mut conditions = conditions.into_iter();
        let args = values.into_iter().flat_map(|value| conditions.next().into_iter().chain([value.expr])).collect();
        Ok(Typed { expr: Conditional::call(Form::Case, data_type.clone(), args), data_type })
    }

    fn extract(&self, child: Typed, extraction: &spec::Expr) -> Result<Typed, SparkError> {
        match &child.data_type {
            DataType::Struct(_) => match self.expr(extraction)?.plain().as_text() {
                Some(name) => self.field(child, name),
                None => Err(SparkError::analysis(
                    "INVALID_EXTRACT_FIELD_TYPE",
                    "42000",
                    format!("Field name should be a non-null string literal, but it's {}.", pretty(extraction)),
                )),
            },
            // A field of every struct in the array, or an element by its zero-based index.
            DataType::List(element) => {
                let element = element.data_type().clone();
                let index = self.expr(extraction)?;
                if let (DataType::Struct(_), Some(name)) = (&element, index.as_text()) {
                    return self.field(child, name);
                }
                if index.is_text() {
                    let sql = pretty(extraction);
                    return Err(SparkError::unexpected_input_type(
                        &format!("[{sql}]"),
                        "second",
                        "\"INTEGRAL\"",
                        &sql,
                        "STRING",
                    ));
                }

                let nulls =
                    if self.element_may_be_null(&child, index.as_integer()) { Nulls::Always } else { Nulls::Never };
                let index = self.cast(index, &DataType::Int32)?;
                Ok(self.run("array_item", KernelId::ArrayGet, nulls, element, vec![child.expr, index.expr]))
            }
            DataType::Map(..) => {
                let key = self.expr(extraction)?;
                self.map_value(child, key)
            }
            _ => match self.expr(extraction)?.as_text() {
                Some(name) => self.field(child, name),
                None => self.field(child, &pretty(extraction)),
            },
        }
    }

    /// Looks up a key in a map; null if it is absent.
    pub(crate) fn map_value(&self, map: Typed, key: Typed) -> Result<Typed, SparkError> {
        let (key_type, value_type) = pair_of(&map.data_type);
        let key = self.cast(key, &key_type)?;
        Ok(self.run("map_value", KernelId::MapValue, Nulls::Always, value_type, vec![map.expr, key.expr]))
    }

    /// Sets the nested field of a struct, or drops it if there is no value.
    pub(super) fn update_fields(
        &self,
        parent: Typed,
        path: &[String],
        value: Option<&spec::Expr>,
    ) -> Result<Typed, SparkError> {
        let (Some(fields), [field, inner @ ..]) = (types::struct_fields(&parent.data_type).cloned(), path) else {
            return Err(SparkError::unexpected_input_type(
                "update_fields",
                "first",
                "\"STRUCT\"",
                "",
                &super::coerce::sql_name(&parent.data_type),
            ));
        };

        self.with_shared_value(parent, |parent| {
            if !inner.is_empty() {
                // Update the nested struct, then replace the field that holds it.
                let updated = self.update_fields(self.field(parent.clone(), field)?, inner, value)?;
                return self.with_field(parent, &fields, field, Some(updated));
            }
            let value = value.map(|v| self.expr(v)).transpose()?;
            self.with_field(parent, &fields, field, value)
        })
    }

    fn with_field(
        &self,
        parent: Typed,
        fields: &arrow::datatypes::Fields,
        field: &str,
        value: Option<Typed>,
    ) -> Result<Typed, SparkError> {
        let new = |name: &str, value: &Typed| {
            (Field::new(name, value.data_type.clone(), self.may_be_null(value)), value.clone())
        };
        let mut members = Vec::new();
        for existing in fields {
            if self.same_name(existing.name(), field) {
                members.extend(value.iter().map(|value| new(field, value)));
            } else {
                members.push((Field::clone(existing), self.field(parent.clone(), existing.name())?));
            }
        }
        if !fields.iter().any(|existing| self.same_name(existing.name(), field)) {
            members.extend(value.iter().map(|value| new(field, value)));
        }

        let returns = DataType::Struct(members.iter().map(|(field, _)| field.clone()).collect());
        let changed =
            self.named_struct(members.into_iter().map(|(field, value)| (field.name().clone(), value)).collect())?;
        // A field that stays is nullable only as declared, although it is null wherever its struct is.
        self.cast(self.null_where(parent, changed)?, &returns)
    }

    /// Makes a struct that is built from the fields of `original` null where that is.
    pub(super) fn null_where(&self, original: Typed, built: Typed) -> Result<Typed, SparkError> {
        if self.may_be_null(&original) {
            self.case(vec![original.expr.is_not_null()], vec![built], "struct")
        } else {
            Ok(built)
        }
    }

    /// A struct of named values.
    pub fn named_struct(&self, members: Vec<(String, Typed)>) -> Result<Typed, SparkError> {
        let (mut fields, mut args) = (Vec::with_capacity(members.len()), Vec::with_capacity(members.len()));
        for (name, value) in members {
            let nullable = self.may_be_null(&value);
            fields.push(Field::new(name, value.data_type, nullable));
            args.push(value.expr);
        }
        let returns = DataType::Struct(fields.into());
        Ok(self.run("struct", KernelId::Struct, Nulls::Never, returns, args))
    }

    pub fn literal(&self, literal: &Literal) -> Result<ScalarValue, SparkError> {
        use ScalarValue as S;
        Ok(match literal {
            Literal::Null(data_type) => ScalarValue::try_new_null(&types::to_arrow(data_type)?)?,
            Literal::Binary(bytes) => S::Binary(Some(bytes.to_vec())),
            Literal::Boolean(v) => S::Boolean(Some(*v)),
            Literal::Byte(v) => S::Int8(Some(*v)),
            Literal::Short(v) => S::Int16(Some(*v)),
            Literal::Integer(v) => S::Int32(Some(*v)),
            Literal::Long(v) => S::Int64(Some(*v)),
            Literal::Float(v) => S::Float32(Some(*v)),
            Literal::Double(v) => S::Float64(Some(*v)),
            Literal::Decimal { unscaled, precision, scale } => S::Decimal128(Some(*unscaled), *precision, *scale),
            Literal::String(text) => S::Utf8(Some(text.clone())),
            Literal::Date(days) => S::Date32(Some(*days)),
            Literal::Timestamp(us) => S::TimestampMicrosecond(Some(*us), Some(types::UTC.into())),
            Literal::TimestampNtz(us) => S::TimestampMicrosecond(Some(*us), None),
            Literal::TimestampText(text) => match datetime::parse_timestamp(text, self.rules.zone) {
                Some(us) => S::TimestampMicrosecond(Some(us), Some(types::UTC.into())),
                None => return Err(SparkError::cast_invalid_input(text, "STRING", "TIMESTAMP")),
            },
            Literal::Time { nanos, .. } => S::Time64Nanosecond(Some(*nanos)),
            Literal::CalendarInterval { months, days, microseconds } => {
                let nanos = microseconds
                    .checked_mul(1000)
                    .ok_or_else(|| SparkError::unsupported("an interval of more than 292 years"))?;
                S::new_interval_mdn(*months, *days, nanos)
            }
            Literal::YearMonthInterval(months) => S::new_interval_ym(0, *months),
            Literal::DayTimeInterval(us) => S::DurationMicrosecond(Some(*us)),
            Literal::Array { element_type, elements } => {
                let element = types::to_arrow(element_type)?;
                let values = elements.iter().map(|e| self.literal(e)).collect::<Result<Vec<_>, _>>()?;
                let array = self.array_of(values, &element)?;
                let field = Arc::new(Field::new("element", element, true));
                let offsets = arrow::buffer::OffsetBuffer::from_lengths([array.len()]);
                S::List(Arc::new(arrow::array::ListArray::try_new(field, offsets, array, None)?))
            }
            Literal::Map { key_type, value_type, entries } => {
                let data_type = types::to_arrow(&literal.data_type())?;
                let DataType::Map(field, sorted) = &data_type else {
                    return Err(SparkError::internal("a map literal does not have a map type"));
                };
                let keys = entries.iter().map(|(k, _)| self.literal(k)).collect::<Result<Vec<_>, _>>()?;
                let values = entries.iter().map(|(_, v)| self.literal(v)).collect::<Result<Vec<_>, _>>()?;
                let keys = self.array_of(keys, &types::to_arrow(key_type)?)?;
                let values = self.array_of(values, &types::to_arrow(value_type)?)?;
                let DataType::Struct(pair) = field.data_type() else {
                    return Err(SparkError::internal("the entries of a map type are not structs"));
                };
                let len = keys.len();
                let entries = arrow::array::StructArray::try_new(pair.clone(), vec![keys, values], None)?;
                let offsets = arrow::buffer::OffsetBuffer::from_lengths([len]);
                let map = arrow::array::MapArray::try_new(Arc::clone(field), offsets, entries, None, *sorted)?;
                S::Map(Arc::new(map))
            }
            Literal::Struct { struct_type, values } => {
                let fields = types::arrow_fields(struct_type)?;
                let columns = values
                    .iter()
                    .zip(&fields)
                    .map(|(v, f)| self.array_of(vec![self.literal(v)?], f.data_type()))
                    .collect::<Result<Vec<_>, _>>()?;
                S::Struct(Arc::new(arrow::array::StructArray::try_new_with_length(fields, columns, None, 1)?))
            }
        })
    }

    fn array_of(&self, values: Vec<ScalarValue>, data_type: &DataType) -> Result<ArrayRef, SparkError> {
        if values.is_empty() {
            return Ok(new_empty_array(data_type));
        }
        if values.iter().all(|value| value.data_type() == values[0].data_type()) {
            return cast_array(&ScalarValue::iter_to_array(values)?, data_type, self.rules);
        }
        let cast = values.iter().map(|value| cast_array(&value.to_array()?, data_type, self.rules));
        let cast = cast.collect::<Result<Vec<_>, _>>()?;
        Ok(arrow::compute::concat(&Vec::from_iter(cast.iter().map(AsRef::as_ref)))?)
    }

    pub fn sort(&self, order: &spec::SortOrder) -> Result<Sort, SparkError> {
        self.sort_key(self.expr(&order.child)?, order)
    }

    /// The same scope with aggregate functions allowed. Their calls are collected in `aggregates`.
    pub fn with_aggregates<'b>(&'b self, aggregates: &'b RefCell<Aggregates>) -> Scope<'b> {
        Scope { aggregates: Some(aggregates), ..*self }
    }

    /// Casts a value to TIMESTAMP.
    pub fn timestamp(&self, value: Typed) -> Result<Typed, SparkError> {
        self.cast(value, &DataType::Timestamp(TimeUnit::Microsecond, Some(types::UTC.into())))
    }
}
