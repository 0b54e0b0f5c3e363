//! The scope of an expression: resolves names to columns and fields, and derives types.

use std::cell::RefCell;
use std::sync::Arc;

pub use super::names::HIDDEN;
use andiron_codecs::registry::RegistryClients;
use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Nulls, full_list_of, list_of};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_functions::scalar::words::distance;
use andiron_planner::column_ids::{ColumnIds, original};
pub use andiron_planner::plans::column;
use andiron_planner::resolved::OutputColumn;
use andiron_python::UserCode;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use andiron_values::types::struct_fields;
pub use andiron_values::types::{is_bytes, is_text};
use arrow::datatypes::{DataType, Field, Fields};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable};
use parking_lot::Mutex;

use super::coerce::sql_name;
use super::frames::Frames;
use super::outer::{Outer, ResolvedSubquery};
use crate::rewrites::decorrelate::arguments::has_subquery;
use crate::rewrites::equivalence::is_same;
use crate::session::ResolverSession;

/// Whether a column is not hidden.
pub fn is_visible(column: &OutputColumn) -> bool {
    !column.qualifiers.iter().any(|q| q == HIDDEN)
}

pub fn is_same_ignoring_case(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b) || !(a.is_ascii() && b.is_ascii()) && a.to_lowercase() == b.to_lowercase()
}

/// An expression with its type.
#[derive(Debug, Clone)]
pub struct Typed {
    pub expr: Expr,
    pub data_type: DataType,
}

impl Typed {
    pub fn literal(value: ScalarValue) -> Self {
        Self { data_type: value.data_type(), expr: Expr::Literal(value, None) }
    }

    pub fn text(value: &str) -> Self {
        Self::literal(ScalarValue::Utf8(Some(value.to_owned())))
    }

    /// The value, if this is a string literal.
    pub fn as_text(&self) -> Option<&str> {
        match &self.expr {
            Expr::Literal(ScalarValue::Utf8(text) | ScalarValue::Utf8View(text) | ScalarValue::LargeUtf8(text), _) => {
                text.as_deref()
            }
            _ => None,
        }
    }

    /// The value, if this is an integer literal or its negation.
    pub fn as_integer(&self) -> Option<i64> {
        match &self.expr {
            Expr::Literal(value, _) => match value {
                ScalarValue::Int8(Some(v)) => Some(i64::from(*v)),
                ScalarValue::Int16(Some(v)) => Some(i64::from(*v)),
                ScalarValue::Int32(Some(v)) => Some(i64::from(*v)),
                ScalarValue::Int64(Some(v)) => Some(*v),
                _ => None,
            },
            Expr::Negative(inner) => {
                let inner = Self { expr: (**inner).clone(), data_type: self.data_type.clone() };
                inner.as_integer().and_then(i64::checked_neg)
            }
            _ => None,
        }
    }

    pub fn is_text(&self) -> bool {
        is_text(&self.data_type)
    }
}

/// The aggregate calls found in a select list, each with the name and type of its result column.
#[derive(Debug, Clone, Default)]
pub struct Aggregates {
    pub found: Vec<(Expr, String, DataType)>,
    /// The keys of grouping sets. They are null in the sets that lack them, whatever their input is.
    set_keys: Vec<Expr>,
    /// The keys of any aggregation that are computed from columns or subqueries.
    computed_keys: Vec<Expr>,
}

impl Aggregates {
    pub fn by_keys(keys: Vec<Expr>, has_sets: bool) -> Self {
        let is_computed = |key: &&Expr| key.try_as_col().is_none() && (key.any_column_refs() || has_subquery(key));
        let computed_keys = keys.iter().filter(is_computed).cloned().collect();
        Self { found: Vec::new(), set_keys: if has_sets { keys } else { Vec::new() }, computed_keys }
    }

    /// Whether one key contains another, or a key of sets occurs twice. Such keys differ from what they resolve to in the
    /// select list, unless they are resolved again in its scope.
    pub fn has_nested_keys(&self) -> bool {
        let is_nested = |key: &Expr| self.set_keys.iter().filter(|part| contains(key, part)).count() > 1;
        self.set_keys.iter().any(is_nested) || self.computed_keys.len() > 1 && self.computed_keys.iter().any(has_lambda)
    }

    pub(crate) fn is_computed_key(&self, expr: &Expr) -> bool {
        self.computed_keys.iter().any(|key| is_same(key, expr))
    }

    pub(crate) fn is_in_computed_key(&self, expr: &Expr) -> bool {
        self.computed_keys.iter().any(|key| contains(key, expr))
    }

    pub(crate) fn is_repeated_set_key(&self, expr: &Expr) -> bool {
        self.set_keys.iter().filter(|key| *key == expr).count() > 1
    }

    /// The keys of grouping sets, each once.
    pub(crate) fn distinct_set_keys(&self) -> Vec<Expr> {
        let is_first = |at: &usize| !self.set_keys[..*at].iter().any(|key| is_same(key, &self.set_keys[*at]));
        (0..self.set_keys.len()).filter(is_first).map(|at| self.set_keys[at].clone()).collect()
    }

    pub(crate) fn has_set_key(&self, expr: &Expr) -> bool {
        self.set_keys.iter().any(|key| contains(expr, key))
    }

    /// The columns that an expression reads, of the input and of the calls.
    pub(crate) fn schema_for(&self, expr: &Expr, input: &DFSchema) -> datafusion::common::Result<DFSchema> {
        let field = |column: &Column| match self.found.iter().find(|(_, name, _)| *name == column.name) {
            Some((call, name, data_type)) => {
                Ok(Arc::new(Field::new(name, data_type.clone(), call.nullable(input).unwrap_or(true))))
            }
            None => input.field_with_unqualified_name(&column.name).cloned(),
        };
        let fields = expr.column_refs().into_iter().map(field).collect::<datafusion::common::Result<Fields>>()?;
        DFSchema::from_unqualified_fields(fields, Default::default())
    }

    /// Returns the name of a call's column. Equal calls share one.
    pub(crate) fn add(&mut self, call: Typed, ids: &ColumnIds) -> String {
        let index = self.found.iter().position(|(known, ..)| *known == call.expr).unwrap_or(self.found.len());
        if index == self.found.len() {
            self.found.push((call.expr, ids.column(), call.data_type));
        }
        self.found[index].1.clone()
    }
}

pub fn contains(expr: &Expr, part: &Expr) -> bool {
    expr.exists(|inner| Ok(is_same(inner, part))).unwrap_or(false)
}

fn has_lambda(expr: &Expr) -> bool {
    let is_lambda = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if matches!(SparkFunction::kernel_of(call), Some(ScalarKernel::Lambda(_))));
    expr.exists(|part| Ok(is_lambda(part))).unwrap_or(false)
}

/// A lambda variable.
#[derive(Debug, Clone)]
pub struct Variable {
    pub name: String,
    pub internal: String,
    pub data_type: DataType,
    /// The type with the fields of its intervals. VOID if it has none.
    pub declared: andiron_plan::spec::DataType,
}

/// The context in which an expression is resolved.
pub struct Scope<'a> {
    pub session: &'a ResolverSession,
    pub user: &'a str,
    pub user_code: &'a UserCode,
    pub registry_clients: &'a RegistryClients,
    pub ids: &'a ColumnIds,
    pub columns: &'a [OutputColumn],
    pub schema: &'a DFSchema,
    pub rules: CastRules,
    pub case_sensitive: bool,
    /// DEFAULT COLLATION of the view whose query this is.
    pub default_collation: Option<&'a str>,
    /// Set if aggregate functions are allowed here.
    pub aggregates: Option<&'a RefCell<Aggregates>>,
    /// The variables of the enclosing lambdas, innermost first.
    pub variables: &'a [Variable],
    /// The columns of the outer query, if this is a subquery.
    pub outer: &'a Outer,
    /// The subqueries that are resolved already.
    pub known: &'a Mutex<Vec<ResolvedSubquery>>,
    pub frames: &'a Frames,
    pub routines: &'a crate::routines::Routines,
    /// Whether the input may have the columns that DELETE, UPDATE and MERGE add to a table's rows.
    pub has_internal_columns: bool,
}

impl Scope<'_> {
    pub fn same_name(&self, a: &str, b: &str) -> bool {
        if self.case_sensitive { a == b } else { is_same_ignoring_case(a, b) }
    }

    pub fn has_qualifier(&self, column: &OutputColumn, qualifier: &[String]) -> bool {
        column.has_qualifier(qualifier, |a, b| self.same_name(a, b))
    }

    /// Whether a name refers to a column of the input, and not to one of an outer query or to anything else.
    pub fn is_column(&self, name: &[String]) -> bool {
        !self.candidates(name, None).0.is_empty()
    }

    /// Drops the catalog and database before the name of a relation whose columns do not know them, such as an alias.
    pub(super) fn without_database<'n>(&self, name: &'n [String]) -> Option<&'n [String]> {
        let is_relation = |rest: &&[String]| {
            let mut columns = self.columns.iter().chain(self.outer.columns());
            columns.any(|c| c.relation_name().len() == 1 && self.has_qualifier(c, &rest[..1]))
        };
        (1..name.len().min(3)).map(|skipped| &name[skipped..]).find(is_relation)
    }

    pub fn type_of(&self, column: &OutputColumn) -> Result<DataType, SparkError> {
        // A search of the schema for each column would take time by the square of their number.
        let at_same_position = self.columns.element_offset(column).and_then(|at| self.schema.fields().get(at));
        let field = match at_same_position {
            Some(field) if *field.name() == column.internal => field,
            _ => self.schema.field_with_unqualified_name(&column.internal)?,
        };
        Ok(field.data_type().clone())
    }

    /// An expression with the type that DataFusion gives it.
    pub fn typed(&self, expr: Expr) -> Result<Typed, SparkError> {
        let gathered = self.aggregates.map(|a| a.borrow()).filter(|a| !a.found.is_empty());
        let data_type = match gathered {
            // Results of aggregate functions are columns that the input does not have.
            Some(gathered) => expr.get_type(&gathered.schema_for(&expr, self.schema)?)?,
            None => expr.get_type(self.schema)?,
        };
        Ok(Typed { expr, data_type })
    }

    /// The columns that a name may refer to, and how many of its parts name the column. The other parts are nested
    /// fields.
    pub(super) fn candidates(&self, name: &[String], plan_id: Option<i64>) -> (Vec<&OutputColumn>, usize) {
        for qualifier_parts in (0..name.len()).rev() {
            let qualifier = &name[..qualifier_parts];
            let mut found: Vec<_> = self
                .columns
                .iter()
                .filter(|c| self.same_name(&c.name, &name[qualifier_parts]) && self.has_qualifier(c, qualifier))
                .filter(|c| plan_id.is_none_or(|frame| self.is_of_frame(c, frame)))
                .collect();
            // A visible column takes precedence over a hidden one. In a self-join, the side closer to the DataFrame
            // does.
            let rank = |c: &OutputColumn| {
                let distance = plan_id.and_then(|frame| c.identity.distance_from(frame));
                (qualifier.is_empty() && !is_visible(c), distance.unwrap_or(usize::MAX), !is_visible(c))
            };
            if let Some(best) = found.iter().map(|c| rank(c)).min() {
                found.retain(|c| rank(c) == best);
                return (found, qualifier_parts + 1);
            }
        }
        (Vec::new(), 0)
    }

    /// Resolves a name to a column or a nested field. Returns the column too, unless the name refers to a field or to
    /// an outer query.
    pub fn attribute(
        &self,
        name: &[String],
        plan_id: Option<i64>,
    ) -> Result<(Typed, Option<&OutputColumn>), SparkError> {
        let (found, parts) = self.candidates(name, plan_id);
        let column_found = match found.as_slice() {
            [] if let Some(frame) = plan_id => {
                return match self.without_database(name) {
                    Some(rest @ [_, _, ..]) => self.attribute(rest, plan_id),
                    _ => self.beyond_input(name, frame),
                };
            }
            [] => {
                return match self.outer_attribute(name) {
                    Some(found) => Ok((found?, None)),
                    None if let Some(rest @ [_, _, ..]) = self.without_database(name) => self.attribute(rest, plan_id),
                    None => Err(SparkError::unresolved_column(&name.join("."), &self.suggestions(&name.join(".")))),
                };
            }
            [one] => *one,
            [first, rest @ ..] if rest.iter().all(|c| original(&c.internal) == original(&first.internal)) => *first,
            several => {
                let names: Vec<_> = several.iter().map(|c| qualified_name(c)).collect();
                return Err(SparkError::ambiguous_reference(&name.join("."), &names));
            }
        };

        let mut typed = Typed { expr: column(&column_found.internal), data_type: self.type_of(column_found)? };
        for field in &name[parts..] {
            typed = self.field(typed, field)?;
        }
        Ok((typed, (parts == name.len()).then_some(column_found)))
    }

    /// The column names in scope, the most similar to `name` first.
    pub fn suggestions(&self, name: &str) -> Vec<String> {
        let mut names: Vec<String> = self
            .columns
            .iter()
            // Statements that change tables add such columns for their own use.
            .filter(|c| !c.name.starts_with("__andiron_"))
            .map(|c| c.qualifiers.first().map_or_else(|| c.name.clone(), |q| format!("{q}.{}", c.name)))
            .collect();
        let last = name.rsplit('.').next().unwrap_or(name).to_lowercase();
        names.sort_by_key(|known| distance(&last, &known.rsplit('.').next().unwrap_or(known).to_lowercase()));
        names
    }

    /// A field of a struct, of all structs of an array, or the value of a map's key.
    pub fn field(&self, parent: Typed, name: &str) -> Result<Typed, SparkError> {
        match &parent.data_type {
            of if let Some(fields) = struct_fields(of) => {
                let field = self.find_field(fields, name)?;
                let expr = andiron_functions::scalar::field::field(parent.expr, fields[field].name());
                Ok(Typed { expr, data_type: fields[field].data_type().clone() })
            }
            DataType::Map(..) => self.map_value(parent, Typed::text(name)),
            DataType::List(element) if let Some(fields) = struct_fields(element.data_type()) => {
                let index = self.find_field(fields, name)?;
                Ok(self.field_of_all(parent.expr, fields, index, element.is_nullable()))
            }
            other => {
                let base = display_name(&parent.expr, self);
                let type_name = sql_name(other);
                let message = format!(
                    "Can't extract a value from \"{base}\". Need a complex type [STRUCT, ARRAY, MAP] but got \"{type_name}\"."
                );
                Err(SparkError::analysis("INVALID_EXTRACT_BASE_FIELD_TYPE", "42000", message)
                    .with("base", format!("\"{base}\""))
                    .with("other", format!("\"{type_name}\"")))
            }
        }
    }

    /// The field at a position of each struct of an array.
    fn field_of_all(&self, structs: Expr, fields: &Fields, index: usize, has_nulls: bool) -> Typed {
        let list = if has_nulls || fields[index].is_nullable() { list_of } else { full_list_of };
        let returns = list(fields[index].data_type().clone());
        let position = Typed::literal(ScalarValue::Int32(i32::try_from(index).ok()));
        self.run("array_field", KernelId::ArrayField, Nulls::Given, returns, vec![structs, position.expr])
    }

    /// The field at a position of a struct, also if another has its name.
    pub(crate) fn field_at(&self, parent: Typed, fields: &Fields, index: usize) -> Result<Typed, SparkError> {
        if self.find_field(fields, fields[index].name()).is_ok() {
            return self.field(parent, fields[index].name());
        }
        // DataFusion finds a field only by its name.
        let values = self.field_of_all(self.call_named("array", vec![parent])?.expr, fields, index, true);
        self.call_named("get", vec![values, Typed::literal(0i32.into())])
    }

    fn find_field(&self, fields: &Fields, name: &str) -> Result<usize, SparkError> {
        let found: Vec<usize> =
            fields.iter().enumerate().filter(|(_, f)| self.same_name(f.name(), name)).map(|(i, _)| i).collect();
        match found.as_slice() {
            [one] => Ok(*one),
            [] => {
                let names: Vec<_> = fields.iter().map(|f| f.name().clone()).collect();
                Err(SparkError::field_not_found(name, &names))
            }
            _ => Err(SparkError::analysis(
                "AMBIGUOUS_REFERENCE_TO_FIELDS",
                "42000",
                format!("Ambiguous reference to the field `{name}`. It appears {} times in the schema.", found.len()),
            )),
        }
    }
}

/// The name of a column after the longest name of its relation.
pub(super) fn qualified_name(column: &OutputColumn) -> String {
    [column.relation_name(), vec![&column.name]].concat().join(".")
}

fn display_name(expr: &Expr, scope: &Scope<'_>) -> String {
    match expr {
        Expr::Column(column) => scope
            .columns
            .iter()
            .find(|c| c.internal == column.name)
            .map_or_else(|| column.name.clone(), |c| c.name.clone()),
        other => other.to_string(),
    }
}
