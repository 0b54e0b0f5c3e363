//! The names of columns without an alias. Spark names one after the column that it selects or casts, and otherwise prints
//! its expression.

use andiron_plan::spec::{Expr, Function, Literal};
use andiron_plan::types::quote_if_needed;
use andiron_values::settings;
use arrow::datatypes::DataType;

use super::names::{cast_by_name, column_name};
use super::scope::{Scope, is_text};
use super::walk::map_children;

/// The operand of a cast, or of a function such as `int(x)`.
fn cast_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Cast { expr, .. } => Some(expr),
        Expr::Function(call) if call.arguments.len() == 1 && cast_by_name(&call.name).is_some() => {
            call.arguments.first()
        }
        _ => None,
    }
}

/// The Boolean that a literal 0 or 1 is compared as.
fn truth_of(expr: &Expr) -> Option<bool> {
    let number = match *expr {
        Expr::Literal(Literal::Byte(number)) => i64::from(number),
        Expr::Literal(Literal::Short(number)) => i64::from(number),
        Expr::Literal(Literal::Integer(number)) => i64::from(number),
        Expr::Literal(Literal::Long(number)) => number,
        _ => return None,
    };
    matches!(number, 0 | 1).then_some(number == 1)
}

impl Scope<'_> {
    /// The column name of an element of a select list.
    pub fn name_of(&self, expr: &Expr) -> String {
        let Some(mut operand) = cast_operand(expr) else { return self.name_after(expr, expr) };
        if self.has_earlier_names() {
            while let Some(inner) = cast_operand(operand) {
                operand = inner;
            }
        } else if let Expr::Attribute { name, plan_id: None, .. } = operand
            && self.is_field(name)
        {
            // Only `frame["s.id"]` gives a field an alias.
            return self.printed(expr);
        }
        self.name_after(operand, expr)
    }

    /// The name of `operand` if it has one, and otherwise the text of `expr`.
    fn name_after(&self, operand: &Expr, expr: &Expr) -> String {
        match operand {
            Expr::Attribute { name, .. } if self.bare_function(name).is_some() || self.is_variable(name) => {
                self.printed(expr)
            }
            Expr::Alias { expr: inner, names, .. } if names.is_empty() => self.name_of(inner),
            Expr::Attribute { .. } | Expr::Alias { .. } => column_name(operand),
            _ => self.printed(self.with_collated_literals(expr).as_ref().unwrap_or(expr)),
        }
    }

    /// Whether this is the text of a view or function that may refer to a column by the name that an earlier release gave it.
    pub fn has_earlier_names(&self) -> bool {
        self.session.conf().value(settings::EARLIER_NAMES)
    }

    fn is_field(&self, name: &[String]) -> bool {
        self.is_column(name) && matches!(self.attribute(name, None), Ok((_, None)))
    }

    /// The name that `groupBy` and `agg` of a local Spark give an expression, if `select` gives it another. They print it without
    /// resolving it first; from Spark 4.0 on only if it has no unresolved part.
    pub fn name_in_groups(&self, expr: &Expr) -> Option<String> {
        let name = match expr {
            Expr::Attribute { .. } | Expr::Alias { .. } | Expr::Star { .. } | Expr::Regex { .. } => return None,
            Expr::Cast { expr: operand, .. } if matches!(**operand, Expr::Attribute { plan_id: Some(_), .. }) => {
                self.printed(expr)
            }
            _ if self.settings().spark_4 => return None,
            Expr::Cast { .. } => self.printed(&self.with_subscripts(expr)),
            _ => self.printed(&Some(self.with_subscripts(expr)).filter(|changed| changed != expr)?),
        };
        Some(name)
    }

    /// Replaces each `column.field` by its unresolved text, `column[field]`.
    fn with_subscripts(&self, expr: &Expr) -> Expr {
        match expr {
            Expr::ExtractValue { child, extraction } if let Expr::Literal(Literal::String(field)) = &**extraction => {
                let parent = self.printed(&self.with_subscripts(child));
                Expr::attribute([format!("{parent}[{field}]")])
            }
            other => map_children(other, &|part| self.with_subscripts(part)),
        }
    }

    /// The text of a part of an expression, where it is another with [`Self::has_earlier_names`].
    pub(super) fn later_name(&self, expr: &Expr) -> Option<String> {
        match expr {
            _ if self.has_earlier_names() => None,
            Expr::Attribute { name, plan_id, .. } if name.len() > 1 => self.field_text(name, *plan_id),
            Expr::Alias { expr, names, .. }
                if let [alias] = names.as_slice()
                    && quote_if_needed(alias) != *alias =>
            {
                Some(format!("{} AS {}", self.printed(expr), quote_if_needed(alias)))
            }
            Expr::Function(call) if !self.rules.ansi => self.coerced_text(call),
            _ => None,
        }
    }

    /// A column of the input and its fields, without the table's qualifier. The key of a map is in brackets.
    fn field_text(&self, name: &[String], plan_id: Option<i64>) -> Option<String> {
        let is_column = |end: &usize| matches!(self.attribute(&name[..*end], plan_id), Ok((_, Some(_))));
        let column_end = (1..=name.len()).rev().find(is_column).filter(|end| *end < name.len())?;
        let mut text = name[column_end - 1].clone();
        for (index, field) in name.iter().enumerate().skip(column_end) {
            let (parent, _) = self.attribute(&name[..index], plan_id).ok()?;
            let is_key = matches!(parent.data_type, DataType::Map(..));
            text += &if is_key { format!("[{field}]") } else { format!(".{field}") };
        }
        if plan_id.is_some() {
            text += &format!(" AS {}", quote_if_needed(name.last()?));
        }
        Some(text)
    }

    /// The text of a call that Spark's coercion rewrites outside ANSI mode.
    fn coerced_text(&self, call: &Function) -> Option<String> {
        let [left, right] = call.arguments.as_slice() else { return None };
        match call.name.as_str() {
            "date_add" | "dateadd" | "date_sub" => {
                let text = self.expr(right).ok().filter(|value| is_text(&value.data_type))?;
                let days = self.folded(&self.cast(text, &DataType::Int32).ok()?).ok()??.as_integer()?;
                let arguments = vec![left.clone(), Expr::Literal(Literal::Long(days))];
                Some(self.printed(&Expr::function(&call.name, arguments)))
            }
            "=" | "==" | "<=>" | "!=" | "<>" => {
                let mut sides = [(left, right), (right, left)].into_iter();
                let (condition, is_true) = sides.find_map(|(condition, number)| {
                    let is_true = truth_of(number)?;
                    (self.type_or_null(condition) == DataType::Boolean).then(|| (self.printed(condition), is_true))
                })?;
                let equal = if is_true { condition.clone() } else { format!("(NOT {condition})") };
                Some(match call.name.as_str() {
                    "<=>" => format!("(({} IS NOT NULL) AND {equal})", super::names::repeated(condition)),
                    "!=" | "<>" => format!("(NOT {equal})"),
                    _ => equal,
                })
            }
            _ => None,
        }
    }
}
