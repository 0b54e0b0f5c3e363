//! Turns filters into the conditions of a WHERE clause. Their values become parameters.

use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

use crate::driver::{Column, Driver, Pushdown};
use crate::limits::PARAMETERS_MAX;

/// The nesting of a condition beyond which the engine evaluates it.
const DEPTH_MAX: usize = 100;

pub(super) struct Conditions<'a> {
    driver: &'a dyn Driver,
    columns: &'a [Column],
    pub sql: Vec<String>,
    pub parameters: Vec<ArrayRef>,
}

impl<'a> Conditions<'a> {
    pub fn new(driver: &'a dyn Driver, columns: &'a [Column]) -> Self {
        Self { driver, columns, sql: Vec::new(), parameters: Vec::new() }
    }

    /// Returns whether the database can evaluate the filter.
    pub fn add(&mut self, filter: &Expr) -> bool {
        let before = self.parameters.len();
        let Some(sql) = self.condition(filter, DEPTH_MAX) else {
            self.parameters.truncate(before);
            return false;
        };
        self.sql.push(sql);
        true
    }

    fn condition(&mut self, filter: &Expr, depth: usize) -> Option<String> {
        let depth = depth.checked_sub(1)?;
        Some(match filter {
            Expr::Column(_) => self.column(filter, Pushdown::Comparisons)?,
            Expr::IsNull(column) => format!("{} IS NULL", self.column(column, Pushdown::Nulls)?),
            Expr::IsNotNull(column) => format!("{} IS NOT NULL", self.column(column, Pushdown::Nulls)?),
            Expr::IsTrue(inner) => format!("({}) IS TRUE", self.condition(inner, depth)?),
            Expr::Not(inner) => format!("NOT ({})", self.condition(inner, depth)?),
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
                format!("({}) {op} ({})", self.condition(left, depth)?, self.condition(right, depth)?)
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match left.as_literal() {
                Some(value) => self.comparison(right, op.swap()?, value)?,
                None => self.comparison(left, *op, right.as_literal()?)?,
            },
            Expr::InList(list) if !list.list.is_empty() => {
                let column = self.column(&list.expr, Pushdown::Comparisons)?;
                let values: Option<Vec<_>> = list.list.iter().map(|value| self.bind(value.as_literal()?)).collect();
                format!("{column} {}IN ({})", if list.negated { "NOT " } else { "" }, values?.join(", "))
            }
            Expr::ScalarFunction(call) => {
                let [column, operand] = call.args.as_slice() else { return None };
                let pattern = match (call.name(), text(operand)?) {
                    ("startswith", part) => format!("{}%", escaped(part)),
                    ("endswith", part) => format!("%{}", escaped(part)),
                    ("like", pattern) => simple_pattern(pattern)?,
                    ("contains", part) => format!("%{}%", escaped(part)),
                    _ => return None,
                };
                self.like(column, &pattern)?
            }
            _ => return None,
        })
    }

    fn comparison(&mut self, column: &Expr, op: Operator, value: &ScalarValue) -> Option<String> {
        use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
        let (column, operand) = (self.column(column, Pushdown::Comparisons)?, self.bind(value)?);
        match op {
            Eq | NotEq | Lt | LtEq | Gt | GtEq => Some(format!("{column} {op} {operand}")),
            IsNotDistinctFrom if !value.is_null() => Some(format!("{column} = {operand} AND {column} IS NOT NULL")),
            IsDistinctFrom if !value.is_null() => Some(format!("{column} != {operand} OR {column} IS NULL")),
            _ => None,
        }
    }

    /// The escape character is not the backslash, whose meaning depends on the server's settings.
    fn like(&mut self, column: &Expr, pattern: &str) -> Option<String> {
        Some(format!("({} LIKE {} ESCAPE '!')", self.column(column, Pushdown::Patterns)?, self.bind(&pattern.into())?))
    }

    fn column(&self, expr: &Expr, needed: Pushdown) -> Option<String> {
        let name = &expr.try_as_col()?.name;
        self.columns
            .iter()
            .any(|column| column.name == *name && column.pushdown >= needed)
            .then(|| self.driver.quote(name))
    }

    fn bind(&mut self, value: &ScalarValue) -> Option<String> {
        let is_portable = match value {
            _ if value.is_null() => return Some("NULL".to_owned()),
            ScalarValue::Float32(Some(number)) => number.is_finite(),
            ScalarValue::Float64(Some(number)) => number.is_finite(),
            other => other.try_as_str().flatten().is_none_or(|text| !text.contains('\0')),
        };
        if !is_portable || self.parameters.len() == PARAMETERS_MAX {
            return None;
        }
        self.parameters.push(value.to_array().ok()?);
        Some(self.driver.placeholder(self.parameters.len(), &value.data_type()))
    }
}

fn text(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

fn escaped(text: &str) -> String {
    text.replace('!', "!!").replace('%', "!%").replace('_', "!_")
}

/// Converts a pattern whose only wildcards are a `%` at either end. Spark pushes no others.
fn simple_pattern(pattern: &str) -> Option<String> {
    let (mut converted, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        match character {
            '%' if converted.is_empty() || characters.as_str().is_empty() => converted.push('%'),
            '%' | '_' => return None,
            '\\' => converted += &escaped(&characters.next()?.to_string()),
            other => converted += &escaped(&other.to_string()),
        }
    }
    Some(converted)
}
