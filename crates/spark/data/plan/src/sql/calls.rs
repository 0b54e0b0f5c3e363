//! Calls of functions, and the forms that look like calls, such as CAST.

use super::Parser;
use super::literals::string;
use crate::spec::{CastMode, Expr, Function, SubqueryKind, SubqueryRef, TablePartitioning, TableRead};
use crate::syntax::{Leniency, Parsed};

impl Parser<'_> {
    /// The arguments and clauses after a function's name.
    pub(super) fn call(&mut self, name: &[String]) -> Parsed<Expr> {
        let mut call = Function::new(name.join(".").to_lowercase(), Vec::new());
        self.expect("(")?;
        if !self.eat(")") {
            call.is_distinct = self.eat_any(&["DISTINCT", "ALL"]) == Some("DISTINCT");
            call.arguments = self.list(Self::argument)?;
            if let Some(nulls) = self.eat_any(&["IGNORE NULLS", "RESPECT NULLS"]) {
                call.ignore_nulls = nulls == "IGNORE NULLS";
                if !(call.ignore_nulls && matches!(&*call.name, "first" | "last" | "any_value")) {
                    self.lenient(Leniency::CallSyntax);
                }
            }
            self.expect(")")?;
        }
        with_unit(&mut call);

        if self.eat("WITHIN GROUP") {
            self.expect("( ORDER BY")?;
            let order = self.list(Self::sort_order)?;
            call.arguments.extend(order.into_iter().map(|order| Expr::SortOrder(Box::new(order))));
            self.expect(")")?;
        }
        if self.eat("FILTER (") {
            self.expect("WHERE")?;
            call.filter = Some(Box::new(self.expression()?));
            self.expect(")")?;
        }
        call.ignore_nulls |= self.eat("IGNORE NULLS");
        call.collects_nulls =
            self.eat("RESPECT NULLS") && (call.name.starts_with("collect_") || call.name == "array_agg");

        let call = Expr::Function(call);
        if self.is_last_column() || !self.eat("OVER") { Ok(call) } else { self.window(call) }
    }

    /// An argument of any function, with a name or without.
    pub(super) fn argument(&mut self) -> Parsed<Expr> {
        let name = self.is_at(1, "=>").then(|| self.name()).transpose()?;
        self.at += usize::from(name.is_some());
        let is_table = (self.is_at(1, "(") || self.peek(1).is_name()) && self.eat("TABLE");
        let value = if is_table { self.table_argument()? } else { self.expression()? };
        Ok(name.into_iter().fold(value, |value, name| Expr::NamedArgument { name, value: Box::new(value) }))
    }

    fn table_argument(&mut self) -> Parsed<Expr> {
        let table = |parser: &mut Self| {
            let name = parser.dotted_name()?;
            Ok(parser.read(TableRead { name, options: Vec::new(), is_streaming: false }))
        };
        let query = match (self.is_subquery(), self.is("(")) {
            (true, _) => self.enclosed(Self::query)?,
            (_, true) => self.enclosed(table)?,
            _ => table(self).inspect(|_| self.lenient(Leniency::Parentheses))?,
        };

        let mut partitioning =
            TablePartitioning { is_single_partition: self.eat("WITH SINGLE PARTITION"), ..Default::default() };
        if !partitioning.is_single_partition && self.eat_any(&["PARTITION BY", "DISTRIBUTE BY"]).is_some() {
            partitioning.partition_by = self.keys(Self::expression)?;
        }
        if partitioning != TablePartitioning::default() && self.eat_any(&["ORDER BY", "SORT BY"]).is_some() {
            partitioning.order_by = self.keys(Self::sort_order)?;
        }
        let query = SubqueryRef::Relation(Box::new(query));
        Ok(Expr::Subquery { kind: SubqueryKind::TableArgument(partitioning), query })
    }

    /// One key, or several in parentheses.
    fn keys<T>(&mut self, key: impl Fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let after = self.after_parentheses(0);
        if self.is("(") && !self.is_subquery() && [",", ")", "ORDER", "SORT"].iter().any(|next| after.is(next)) {
            return self.enclosed_list(key);
        }
        let key = key(self)?;
        // What follows could be a further key or the next argument.
        if self.is(",") && !self.is_at(2, "=>") {
            return Err(self.syntax_error(": several keys of a table argument need parentheses"));
        }
        Ok(vec![key])
    }

    /// A form with keywords in its parentheses. Returns `None` for an ordinary call.
    pub(super) fn call_with_keywords(&mut self) -> Parsed<Option<Expr>> {
        let rule = match self.peek(0).text.to_ascii_uppercase().as_str() {
            "CAST" => |parser: &mut Self| parser.cast(CastMode::Session),
            "TRY_CAST" | "SAFE_CAST" => |parser: &mut Self| parser.cast(CastMode::Try),
            "EXISTS" if self.is_query_at(2) && self.eat("EXISTS") => {
                return self.subquery(SubqueryKind::Exists { negated: false }).map(Some);
            }
            "STRUCT" if self.eat("STRUCT") => {
                return Ok(Some(Expr::function("struct", self.arguments(Self::named_expression)?)));
            }
            "EXTRACT" if self.peek(3).is("FROM") || self.peek(2).is_name() && self.peek(3).is(",") => Self::extract,
            "POSITION" if self.encloses(1, "IN") => |parser: &mut Self| parser.between("locate", &["IN"], None),
            "SUBSTR" | "SUBSTRING" if self.encloses(1, "FROM") || self.encloses(1, "FOR") => Self::substring,
            "OVERLAY" if self.encloses(1, "PLACING") => {
                |parser: &mut Self| parser.between("overlay", &["PLACING", "FROM"], Some("FOR"))
            }
            "TRIM" if self.encloses(1, "FROM") || self.peek(2).is_spelled(&["BOTH", "LEADING", "TRAILING", "FROM"]) => {
                Self::trim
            }
            _ => return Ok(None),
        };
        let name = self.peek(0).text.clone();
        if name.eq_ignore_ascii_case("SAFE_CAST") {
            self.lenient(Leniency::CallSyntax);
        }
        self.eat(&name).then(|| self.enclosed(rule)).transpose()
    }

    fn cast(&mut self, mode: CastMode) -> Parsed<Expr> {
        let expr = Box::new(self.expression()?);
        self.expect("AS")?;
        Ok(Expr::Cast { expr, data_type: self.before_default_collation(Self::data_type)?, mode })
    }

    fn extract(&mut self) -> Parsed<Expr> {
        let field = string(self.name()?);
        self.expect_any(&["FROM", ","])?;
        Ok(Expr::function("extract", vec![field, self.value()?]))
    }

    /// A call whose arguments have keywords between them.
    fn between(&mut self, function: &str, required: &[&str], optional: Option<&str>) -> Parsed<Expr> {
        let mut arguments = vec![self.value()?];
        for keyword in required {
            self.expect(keyword)?;
            arguments.push(self.value()?);
        }
        if optional.is_some_and(|keyword| self.eat(keyword)) {
            arguments.push(self.value()?);
        }
        Ok(Expr::function(function, arguments))
    }

    fn substring(&mut self) -> Parsed<Expr> {
        let mut arguments = vec![self.value()?];
        self.expect_any(&["FROM", ","])?;
        arguments.push(self.value()?);
        if self.eat_any(&["FOR", ","]).is_some() {
            arguments.push(self.value()?);
        }
        Ok(Expr::function("substring", arguments))
    }

    fn trim(&mut self) -> Parsed<Expr> {
        let function = match self.eat_any(&["BOTH", "LEADING", "TRAILING"]) {
            Some("LEADING") => "ltrim",
            Some("TRAILING") => "rtrim",
            _ => "trim",
        };
        let mut arguments = Vec::from_iter((!self.is("FROM")).then(|| self.value()).transpose()?);
        let separator = self.eat_any(&["FROM", ","]);
        if separator != Some("FROM") {
            self.lenient(Leniency::CallSyntax);
        }
        arguments.extend(separator.map(|_| self.value()).transpose()?);
        Ok(Expr::function(function, arguments))
    }
}

/// In `dateadd(DAY, 1, d)` and its like, the first of three arguments is a unit, not a column.
fn with_unit(call: &mut Function) {
    let name = match &*call.name {
        "timestampadd" | "dateadd" | "date_add" => "timestampadd",
        "timestampdiff" | "datediff" | "date_diff" | "timediff" => "timestampdiff",
        _ => return,
    };
    if let [unit, _, _] = call.arguments.as_mut_slice() {
        if let Expr::Attribute { name, .. } = unit {
            *unit = string(name.join("."));
        }
        name.clone_into(&mut call.name);
    }
}
