//! The operands of operators: names, stars, rows, subqueries, CASE and lambdas, and what may follow them.

use super::Parser;
use super::literals::{string, typed};
use crate::PlanError;
use crate::limits::PLAN_DEPTH_MAX;
use crate::spec::{CastMode, DataType, Expr, Function, Literal, NameParts, SubqueryKind, SubqueryRef};
use crate::syntax::{Kind, Leniency, Parsed};

/// A call that the user did not write as one.
pub(super) fn internal(name: &str, arguments: Vec<Expr>) -> Expr {
    Expr::Function(Function { is_internal: true, ..Function::new(name, arguments) })
}

pub(super) fn star(except: Vec<NameParts>) -> Expr {
    Expr::Star { target: Vec::new(), plan_id: None, except }
}

fn extracted(child: Expr, extraction: Expr) -> Expr {
    Expr::ExtractValue { child: Box::new(child), extraction: Box::new(extraction) }
}

impl Parser<'_> {
    pub(super) fn operand(&mut self) -> Parsed<Expr> {
        let is_qualifier = self.is_string() && self.is_at(1, ".");
        let operand = if !is_qualifier && let Some(constant) = self.constant()? {
            constant
        } else if is_qualifier || self.peek(0).is_name() {
            self.named_operand()?
        } else if self.eat("*") {
            star(self.excepted()?)
        } else if self.eat_lenient("[", Leniency::ArrayInBrackets) {
            self.array_in_brackets()?
        } else if self.eat_lenient("{", Leniency::OdbcEscape) {
            self.odbc_escape()?
        } else if !self.is("(") {
            return self.error();
        } else if self.after_parentheses(0).is("->") {
            let arguments = self.enclosed_list(Self::name)?;
            if arguments.len() == 1 {
                self.lenient(Leniency::LambdaInParentheses);
            }
            self.lambda(arguments)?
        } else if self.is_subquery() {
            self.subquery(SubqueryKind::Scalar)?
        } else {
            self.enclosed(Self::row)?
        };
        self.suffixes(operand)
    }

    fn named_operand(&mut self) -> Parsed<Expr> {
        if self.is_at(1, "->") {
            let argument = self.name()?;
            return self.lambda(vec![argument]);
        }
        if self.eat("CASE") {
            return self.case();
        }
        if self.is_at(1, "(")
            && let Some(call) = self.call_with_keywords()?
        {
            return Ok(call);
        }
        // With one element it may be a column's.
        if self.is("ARRAY [ ]") || self.is("ARRAY [") && self.has_several_elements() {
            self.at += 1;
            return self.operand();
        }

        let (mut is_quoted, mut name) = (self.peek(0).kind == Kind::Quoted, vec![self.name()?]);
        while self.eat(".") {
            if self.eat("*") {
                return Ok(Expr::Star { target: name, plan_id: None, except: self.excepted()? });
            }
            is_quoted = self.peek(0).kind == Kind::Quoted;
            name.push(self.name()?);
        }
        if self.is("(") { self.call(&name) } else { Ok(self.column(name, is_quoted)) }
    }

    /// Whether the brackets after the next word have a comma directly within them.
    fn has_several_elements(&self) -> bool {
        let (mut ahead, mut depth) = (1, 0_usize);
        loop {
            let token = self.peek(ahead);
            match (token.kind, &*token.text) {
                (Kind::Symbol, "[") => depth += 1,
                (Kind::Symbol, "]") if depth > 1 => depth -= 1,
                (Kind::Symbol, "(") => ahead += token.link,
                (Kind::Symbol, ",") if depth == 1 => return true,
                (Kind::Symbol, "]") | (Kind::End, _) => return false,
                _ => {}
            }
            ahead += 1;
        }
    }

    fn odbc_escape(&mut self) -> Parsed<Expr> {
        let expr = match self.expect_any(&["fn", "d", "ts"])? {
            "fn" => self.expression()?,
            "d" => typed(Literal::String(self.string()?), DataType::Date),
            _ => typed(Literal::String(self.string()?), DataType::Timestamp),
        };
        self.expect("}")?;
        Ok(expr)
    }

    fn array_in_brackets(&mut self) -> Parsed<Expr> {
        let elements = if self.is("]") { Vec::new() } else { self.expressions()? };
        self.expect("]")?;
        Ok(Expr::function("array", elements))
    }

    /// A lambda's variable if one is in scope, and otherwise a column. Only the resolver knows which part is a table.
    fn column(&self, mut name: NameParts, is_quoted: bool) -> Expr {
        if self.state.lambda_names.iter().any(|bound| bound.eq_ignore_ascii_case(&name[0])) {
            let fields = name.split_off(1).into_iter().map(string);
            return fields.fold(Expr::LambdaVariable { name: name.swap_remove(0) }, extracted);
        }
        let may_match = is_quoted && self.dialect.regex_columns && self.state.is_in_select_list;
        match name.pop_if(|last| may_match && last.contains(|c: char| !c.is_alphanumeric() && c != '_')) {
            Some(pattern) => Expr::Regex { pattern, table: name.pop(), plan_id: None },
            None => Expr::attribute(name),
        }
    }

    /// The columns after a star.
    fn excepted(&mut self) -> Parsed<Vec<NameParts>> {
        if !self.is("EXCEPT") || self.is_query_at(1) || ["ALL", "DISTINCT"].iter().any(|word| self.is_at(1, word)) {
            return Ok(Vec::new());
        }
        self.at += 1;
        if self.is("(") {
            return self.enclosed_list(Self::dotted_name);
        }
        self.lenient(Leniency::Parentheses);
        Ok(vec![vec![self.name()?]])
    }

    pub(super) fn subquery(&mut self, kind: SubqueryKind) -> Parsed<Expr> {
        Ok(Expr::Subquery { kind, query: SubqueryRef::Relation(Box::new(self.enclosed(Self::query)?)) })
    }

    /// One expression, or the fields of a struct.
    fn row(&mut self) -> Parsed<Expr> {
        let first = self.expression()?;
        if self.is(")") {
            return Ok(first);
        }
        let mut fields = vec![self.aliased(first)?];
        self.expect(",")?;
        fields.extend(self.list(Self::named_expression)?);
        Ok(internal("struct", fields))
    }

    fn case(&mut self) -> Parsed<Expr> {
        let operand = (!self.is("WHEN")).then(|| self.expression()).transpose()?.map(Box::new);
        self.expect("WHEN")?;
        let branches = self.separated("WHEN", |parser| {
            let condition = parser.expression()?;
            parser.expect("THEN")?;
            Ok((condition, parser.expression()?))
        })?;
        let otherwise = self.after("ELSE", Self::expression)?.map(Box::new);
        self.expect("END")?;
        Ok(Expr::Case { operand, branches, otherwise })
    }

    fn lambda(&mut self, arguments: Vec<String>) -> Parsed<Expr> {
        self.expect("->")?;
        let outer = self.state.lambda_names.len();
        self.state.lambda_names.extend(arguments.iter().cloned());
        if self.state.lambda_names.len() > PLAN_DEPTH_MAX {
            return Err(PlanError::TooDeep { depth_max: PLAN_DEPTH_MAX });
        }
        let body = Box::new(self.expression()?);
        self.state.lambda_names.truncate(outer);
        Ok(Expr::Lambda { body, arguments })
    }

    /// `[index]`, `.field`, `::type`, `:path` and COLLATE.
    pub(super) fn suffixes(&mut self, mut expr: Expr) -> Parsed<Expr> {
        loop {
            expr = if self.eat("[") {
                let index = self.expression()?;
                self.expect("]")?;
                extracted(expr, index)
            } else if self.eat(".") {
                match (expr, self.name()?) {
                    (Expr::Attribute { name, .. }, field) => Expr::attribute(name.into_iter().chain([field])),
                    (expr, field) => extracted(expr, string(field)),
                }
            } else if self.eat("::") {
                let data_type = self.before_default_collation(Self::data_type)?;
                Expr::Cast { expr: Box::new(expr), data_type, mode: CastMode::Session }
            } else if self.eat(":") {
                self.variant_path(expr)?
            } else if self.eat("COLLATE") {
                Expr::function("collate", vec![expr, string(self.separated(".", Self::name)?.join("."))])
            } else {
                return Ok(expr);
            };
            self.grow(1)?;
        }
    }

    /// A call of `variant_get`, named after the last key of the path.
    fn variant_path(&mut self, value: Expr) -> Parsed<Expr> {
        let (mut path, mut name) = ("$".to_owned(), None);
        loop {
            if self.eat("[") {
                path += &match self.is_string() {
                    true => format!("['{}']", name.insert(self.take())),
                    false => format!("[{}]", self.number::<u64>()?),
                };
                self.expect("]")?;
            } else if path.len() == 1 || self.eat(".") {
                path += &match self.peek(0).kind {
                    Kind::Word | Kind::Name => format!(".{}", name.insert(self.name()?)),
                    _ => format!("['{}']", name.insert(self.name()?)),
                };
            } else {
                return Ok(name.into_iter().fold(internal("variant_get", vec![value, string(path)]), Expr::alias));
            }
        }
    }
}
