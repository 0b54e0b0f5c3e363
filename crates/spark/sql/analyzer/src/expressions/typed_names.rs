//! The parts of a column's name that depend on types, on the session or on Spark's version. They are printed here, and
//! [`pretty`] prints the rest.

use andiron_functions::scalar::intervals::{CALENDAR, WHOLE_DAYS, is_interval};
use andiron_plan::spec::{CastMode, Expr, FrameBound, Function, Literal, Window};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr as Planned;

use super::coerce::sql_name;
use super::names::{cast_by_name, column_name, pretty, subquery_text};
use super::scope::{Scope, is_bytes, is_text, qualified_name};
use super::walk::map_children;

const DEFAULT_COMPARATOR: &str = "lambdafunction((IF(((x IS NULL) AND (x IS NULL)), 0, (IF((x IS NULL), 1, (IF((x IS NULL), -1, \
    (IF((x < x), -1, (IF((x > x), 1, 0)))))))))), x, x)";

fn is_sum(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if matches!(&*call.name, "+" | "-") && call.arguments.len() == 2)
}

impl Scope<'_> {
    pub(super) fn printed(&self, expr: &Expr) -> String {
        pretty(&self.with_printed_parts(expr))
    }

    fn with_printed_parts(&self, expr: &Expr) -> Expr {
        if is_sum(expr) && !self.has_time(expr) {
            return self.with_printed_terms(expr);
        }
        match self.special_name(expr) {
            Some(text) => Expr::attribute(vec![text]),
            None => map_children(expr, &|part| self.with_printed_parts(part)),
        }
    }

    /// For a sum of numbers, whose partial sums have no special names either.
    fn with_printed_terms(&self, expr: &Expr) -> Expr {
        if is_sum(expr) {
            map_children(expr, &|term| self.with_printed_terms(term))
        } else {
            self.with_printed_parts(expr)
        }
    }

    pub fn type_or_null(&self, expr: &Expr) -> DataType {
        self.expr(expr).map_or(DataType::Null, |value| value.data_type)
    }

    /// Whether a sum has a temporal operand. Recursing into it avoids resolving every prefix of a long sum.
    fn has_time(&self, expr: &Expr) -> bool {
        match expr {
            Expr::Function(f) if matches!(&*f.name, "+" | "-") => f.arguments.iter().any(|part| self.has_time(part)),
            other => self.type_or_null(other).is_temporal(),
        }
    }

    fn special_name(&self, expr: &Expr) -> Option<String> {
        match expr {
            _ if let Some(name) = self.later_name(expr) => Some(name),
            Expr::Attribute { name, .. } if self.is_variable(name) => {
                self.routines.variable_text(name, self.rules.zone)
            }
            Expr::Function(call) if let Some(body) = self.routines.function(&call.name, false) => {
                let arguments = self.without_stars(&call.arguments).ok()?;
                crate::routines::calls::printed(&body.function, &arguments, &|part| self.printed(part))
            }
            Expr::Attribute { name, .. }
                if let Some((column, _, index)) = self.outer_column(name).filter(|_| !self.is_column(name)) =>
            {
                let (text, fields) = (format!("outer({})", qualified_name(column)), &name[index + 1..]);
                Some(fields.last().map_or(text.clone(), |last| format!("{text}.{} AS {last}", fields.join("."))))
            }
            Expr::Subquery { kind, query } => {
                Some(subquery_text(kind, &self.outer_columns_of(query), |value| self.printed(value)))
            }
            Expr::Window(window) => self.range_name(window),
            Expr::Attribute { name, plan_id, .. } if name.len() > 1 => {
                // Omit the table qualifier.
                let column = (1..=name.len()).find(|end| self.attribute(&name[..*end], *plan_id).is_ok())?;
                Some(name[column - 1..].join("."))
            }
            Expr::ExtractValue { child, extraction } if matches!(self.type_or_null(child), DataType::Map(..)) => {
                Some(format!("{}[{}]", self.printed(child), self.printed(extraction)))
            }
            Expr::Cast { mode: CastMode::Ansi, .. }
            | Expr::Literal(Literal::Timestamp(_) | Literal::TimestampNtz(_)) => {
                let value = self
                    .expr(expr)
                    .ok()
                    .filter(|value| matches!(value.data_type, DataType::Date32 | DataType::Timestamp(..)))?;
                let Planned::Literal(literal, _) = &value.expr else { return None };
                let text = andiron_values::print::to_text(&literal.to_array().ok()?, self.rules.zone).ok()?;
                Some(format!("{} '{}'", sql_name(&value.data_type), text.value(0)))
            }
            Expr::Attribute { name, .. } => {
                let function = self.bare_function(name).filter(|function| *function != "grouping_id");
                function.map(|function| format!("{}()", function.replace("session_", "current_")))
            }
            Expr::PythonUdf(udf) => Some(self.python_name(&udf.name, &udf.arguments)),
            Expr::Function(call) => match self.session.python_function(&call.name.to_lowercase(), false) {
                Some(udf) => Some(self.python_name(&udf.name, &call.arguments)),
                None => self.rewritten_name(call).or_else(|| self.call_name(call)),
            },
            _ => None,
        }
    }

    /// Spark prints `1 PRECEDING` as `(- 1) FOLLOWING` if it casts the bound to the type of the order.
    fn range_name(&self, window: &Window) -> Option<String> {
        let mut frame = window.frame.clone().filter(|frame| !frame.is_rows)?;
        let key = Some(self.type_or_null(&window.order_by.first()?.child)).filter(DataType::is_numeric)?;
        for bound in [&mut frame.lower, &mut frame.upper] {
            if let FrameBound::Value(value) = bound
                && self.type_or_null(value) != key
                && let Expr::Function(Function { name, arguments, .. }) = value
                && name == "negative"
            {
                *value = Expr::function("-", std::mem::take(arguments));
            }
        }
        let window = Expr::Window(Box::new(Window { frame: Some(frame), ..window.clone() }));
        Some(pretty(&map_children(&window, &|part| self.with_printed_parts(part))))
    }

    fn python_name(&self, name: &str, arguments: &[Expr]) -> String {
        let arguments = arguments.iter().map(|argument| match argument {
            Expr::NamedArgument { name, value } => format!("{name} => {}", self.printed(value)),
            other => self.printed(other),
        });
        format!("{name}({})", arguments.collect::<Vec<_>>().join(", "))
    }

    /// The name of a call that Spark replaces by another before it names the column.
    fn rewritten_name(&self, call: &Function) -> Option<String> {
        let name = call.name.as_str();
        let is_decimal = |part: &Expr| matches!(part, Expr::Literal(Literal::Decimal { .. }));
        Some(match (name, call.arguments.as_slice()) {
            ("<" | "<=" | ">" | ">=", [a, b])
                if is_decimal(b) && self.type_or_null(a).is_integer()
                    || is_decimal(a) && self.type_or_null(b).is_integer() =>
            {
                // The comparison has rounded the literal, or is constant.
                match self.expr(&Expr::Function(call.clone())).ok()?.expr {
                    Planned::BinaryExpr(it) if is_decimal(b) => {
                        format!("({} {name} {})", self.printed(a), it.right.as_literal()?)
                    }
                    Planned::BinaryExpr(it) => format!("({} {name} {})", it.left.as_literal()?, self.printed(b)),
                    constant => constant.as_literal()?.to_string(),
                }
            }
            ("to_char" | "to_varchar", [value, format]) if is_bytes(&self.type_or_null(value)) => {
                let format = pretty(format);
                let (function, charset) = if format == "utf-8" { ("decode", ", utf-8") } else { (format.as_str(), "") };
                format!("{}({}{charset})", if name == "to_char" { function } else { name }, self.printed(value))
            }
            ("transform" | "filter" | "exists" | "forall", [list, body]) if !matches!(body, Expr::Lambda { .. }) => {
                format!("{name}({}, lambdafunction({}, namedlambdavariable()))", self.printed(list), self.printed(body))
            }
            ("struct", fields) if call.is_internal => {
                let fields = fields.iter().enumerate().map(|(index, field)| match field {
                    Expr::Attribute { .. } | Expr::Alias { .. } => {
                        format!("{}, {}", column_name(field), self.printed(field))
                    }
                    _ => format!("col{}, {}", index + 1, self.printed(field)),
                });
                format!("named_struct({})", fields.collect::<Vec<_>>().join(", "))
            }
            ("likeany" | "likeall" | "notlikeany" | "notlikeall", [value, ..]) => {
                format!("{name}({})", self.printed(value))
            }
            ("isunknown" | "isnotunknown", [value]) => {
                let word = if self.type_or_null(value).is_null() { "NULL" } else { "UNKNOWN" };
                format!("({} IS {}{word})", self.printed(value), if name == "isunknown" { "" } else { "NOT " })
            }
            ("ilike" | "try_make_timestamp", [leading @ .., _])
                if matches!((name, leading.len()), ("ilike", 2) | (_, 6)) =>
            {
                self.printed(&Expr::function(name, leading.to_vec()))
            }
            _ => return None,
        })
    }

    fn call_name(&self, call: &Function) -> Option<String> {
        let name = call.name.to_lowercase();
        let all = || call.arguments.iter().map(|part| self.printed(part)).collect::<Vec<_>>().join(", ");
        Some(match (name.as_str(), call.arguments.as_slice()) {
            ("+" | "-", [a, b]) if self.has_time(a) || self.has_time(b) => return self.time_sum_name(&name, a, b),
            ("*", [a, b]) if is_interval(&self.type_or_null(b)) => {
                format!("({} * {})", self.printed(b), self.printed(a))
            }
            ("between", _) if self.settings().spark_4 => format!("between({})", all()),
            ("lpad" | "rpad", [value, _]) if is_bytes(&self.type_or_null(value)) => format!("{name}({}, X'00')", all()),
            ("convert_timezone", [_, _]) => format!("{name}(current_timezone(), {})", all()),
            ("count", _) if self.counts_rows(call) => return None,
            ("*" | "/", [a, _])
                if !matches!(a, Expr::Function(f) if matches!(&*f.name, "*" | "/"))
                    && self.type_or_null(a) == CALENDAR =>
            {
                format!("{}_interval({})", if name == "*" { "multiply" } else { "divide" }, all())
            }
            ("uuid", _) => "uuid()".to_owned(),
            ("shuffle", [list, _]) => format!("shuffle({})", self.printed(list)),
            ("unix_timestamp", []) => format!("{name}(current_timestamp(), yyyy-MM-dd HH:mm:ss)"),
            ("assert_true", [_]) => format!("{name}({0}, '{0}' is not true!)", super::names::repeated(all())),
            ("raise_error", [_]) if self.settings().spark_4 => {
                format!("{name}(USER_RAISED_EXCEPTION, map(errorMessage, {}))", all())
            }
            ("current_database" | "current_schema", []) if !self.settings().spark_4 => "current_database()".to_owned(),
            ("like", [a, b, escape]) => {
                format!("{} LIKE {} ESCAPE '{}'", self.printed(a), self.printed(b), pretty(escape))
            }
            ("time_bucket", [_, time]) => {
                format!("{name}({}, {} '1970-01-01 00:00:00')", all(), sql_name(&self.type_or_null(time)))
            }
            ("to_char" | "to_varchar", [value, _]) if self.type_or_null(value).is_temporal() => {
                format!("date_format({})", all())
            }
            ("from_json", _) if matches!(self.type_or_null(&Expr::Function(call.clone())), DataType::Map(..)) => {
                "entries".to_owned()
            }
            ("array_sort", [_]) => {
                format!("{name}({}, {})", all(), DEFAULT_COMPARATOR.replace('x', "namedlambdavariable()"))
            }
            (_, [_]) if cast_by_name(&name).is_some() => all(),
            (_, arguments) if arguments.iter().any(|part| matches!(part, Expr::Star { .. })) => {
                let expanded = arguments.iter().flat_map(|part| match part {
                    Expr::Star { target, .. } => {
                        let of_struct = self.attribute(target, None).is_ok();
                        let text =
                            |(name, _)| if of_struct { format!("{}.{name} AS {name}", target.join(".")) } else { name };
                        self.star(part).unwrap_or_default().into_iter().map(text).collect()
                    }
                    other => vec![self.printed(other)],
                });
                let arguments = expanded.map(|text| Expr::attribute([text])).collect();
                let filter = call.filter.as_ref().map(|filter| Box::new(self.with_printed_parts(filter)));
                pretty(&Expr::Function(Function { arguments, filter, ..call.clone() }))
            }
            _ => return None,
        })
    }

    fn time_sum_name(&self, sign: &str, a: &Expr, b: &Expr) -> Option<String> {
        let (l, r) = (self.type_or_null(a), self.type_or_null(b));
        let is_time = |data_type: &DataType| matches!(data_type, DataType::Date32 | DataType::Timestamp(..));
        if sign == "+" && ((is_time(&r) && !is_time(&l)) || (is_interval(&l) && is_text(&r))) {
            return self.time_sum_name(sign, b, a);
        }

        let (a, b) = (self.printed(a), self.printed(b));
        Some(match l {
            DataType::Date32 if r == WHOLE_DAYS && sign == "+" => {
                format!("date_add({a}, extractansiintervaldays({b}))")
            }
            DataType::Date32 if r == WHOLE_DAYS => format!("date_add({a}, (- extractansiintervaldays({b})))"),
            DataType::Date32 if r.is_integer() || (r.is_null() && self.takes_null_for_days()) => {
                format!("date_{}({a}, {b})", if sign == "+" { "add" } else { "sub" })
            }
            _ if sign == "+" && is_time(&l) && r.is_null() => format!("{a} + {b}"),
            _ if is_interval(&r) && !is_interval(&l) && !l.is_null() => format!("{a} {sign} {b}"),
            _ => format!("({a} {sign} {b})"),
        })
    }
}
