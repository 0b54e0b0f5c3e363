//! Lowers SQL expressions.

use sqlparser::ast::{
    self, AccessExpr, BinaryOperator, DuplicateTreatment, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, NullTreatment, SelectItem, SelectItemQualifiedWildcardKind, Subscript, UnaryOperator, Value,
    WildcardAdditionalOptions, WindowFrameBound, WindowFrameUnits, WindowType,
};

use super::{
    Lower, interval,
    literals::{number, suffixed, unhex},
    parse::SUFFIXED,
};
use crate::{
    PlanError, chain,
    limits::CHAIN_LENGTH_MAX,
    spec::{
        CastMode, DataType, Expr, FrameBound, Function, Literal, NameParts, SortOrder, StructField, SubqueryKind,
        SubqueryRef, Window, WindowFrame,
    },
    types,
};

type Lowered = Result<Expr, PlanError>;

fn string(text: impl Into<String>) -> Expr {
    Expr::Literal(Literal::String(text.into()))
}

fn not(expr: Expr) -> Expr {
    Expr::function("not", vec![expr])
}

/// Builds the struct for `(a, b)`. The call is marked internal because the user did not write `struct`.
fn row(values: Vec<Expr>) -> Expr {
    match Expr::function("struct", values) {
        Expr::Function(call) => Expr::Function(Function { is_internal: true, ..call }),
        other => other,
    }
}

fn not_if(negated: bool, expr: Expr) -> Expr {
    if negated { not(expr) } else { expr }
}

fn operands<'a>(operator: &BinaryOperator, chain: &'a ast::Expr) -> Vec<&'a ast::Expr> {
    chain::operands(chain, |link| match link {
        ast::Expr::BinaryOp { left, op, right } if op == operator => Some((&**left, &**right)),
        _ => None,
    })
}

impl Lower<'_> {
    pub(super) fn select_item(&mut self, item: &SelectItem) -> Lowered {
        match item {
            SelectItem::UnnamedExpr(expr) => self.expr(expr),
            SelectItem::ExprWithAlias { expr, alias } => Ok(self.expr(expr)?.alias(alias.value.clone())),
            SelectItem::ExprWithAliases { expr, aliases } => Ok(Expr::Alias {
                expr: Box::new(self.expr(expr)?),
                names: aliases.iter().map(|alias| alias.value.clone()).collect(),
                metadata: None,
            }),
            SelectItem::Wildcard(options) => {
                Ok(Expr::Star { target: Vec::new(), plan_id: None, except: except(options)? })
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), options) => {
                Ok(Expr::Star { target: object_name(name)?, plan_id: None, except: except(options)? })
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(expr), _) => {
                Err(PlanError::unsupported(format!("{expr}.*")))
            }
        }
    }

    pub(super) fn exprs(&mut self, exprs: &[ast::Expr]) -> Result<Vec<Expr>, PlanError> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    pub(super) fn expr(&mut self, expr: &ast::Expr) -> Lowered {
        self.depth.enter()?;
        let lowered = crate::with_stack(|| self.lower_expr(expr))?;
        self.depth.leave();
        Ok(lowered)
    }

    fn boxed(&mut self, expr: &ast::Expr) -> Result<Box<Expr>, PlanError> {
        Ok(Box::new(self.expr(expr)?))
    }

    fn call(&mut self, name: &str, arguments: &[&ast::Expr]) -> Lowered {
        let arguments = arguments.iter().map(|argument| self.expr(argument)).collect::<Result<_, _>>()?;
        Ok(Expr::function(name, arguments))
    }

    fn lower_expr(&mut self, expr: &ast::Expr) -> Lowered {
        use ast::Expr as E;
        Ok(match expr {
            E::Identifier(ident) => self.name(vec![ident.value.clone()]),
            E::CompoundIdentifier(idents) => self.name(idents.iter().map(|ident| ident.value.clone()).collect()),
            E::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain)?,
            E::JsonAccess { value, path } => super::variant_path::extraction(self.expr(value)?, path)?,
            E::IsNull(e) => self.call("isnull", &[e])?,
            E::IsNotNull(e) => self.call("isnotnull", &[e])?,
            E::IsUnknown(e) => self.call("isunknown", &[e])?,
            E::IsNotUnknown(e) => self.call("isnotunknown", &[e])?,
            E::IsTrue(e) => self.is(e, true)?,
            E::IsFalse(e) => self.is(e, false)?,
            E::IsNotTrue(e) => not(self.is(e, true)?),
            E::IsNotFalse(e) => not(self.is(e, false)?),
            E::IsDistinctFrom(a, b) => not(self.call("<=>", &[a, b])?),
            E::IsNotDistinctFrom(a, b) => self.call("<=>", &[a, b])?,
            E::InList { expr, list, negated } => {
                let mut arguments = vec![self.expr(expr)?];
                arguments.extend(self.exprs(list)?);
                not_if(*negated, Expr::function("in", arguments))
            }
            E::InSubquery { expr, subquery, negated } => {
                let values = match &**expr {
                    E::Tuple(values) => self.exprs(values)?,
                    value => match self.expr(value)? {
                        Expr::Function(row) if row.name == "struct" => row.arguments,
                        value => vec![value],
                    },
                };
                let query = SubqueryRef::Relation(Box::new(self.query(subquery)?));
                Expr::Subquery { kind: SubqueryKind::In { values, negated: *negated }, query }
            }
            E::Between { expr, negated, low, high } => not_if(*negated, self.call("between", &[expr, low, high])?),
            E::BinaryOp { op: BinaryOperator::And, .. } => self.chain("and", &BinaryOperator::And, expr)?,
            E::BinaryOp { op: BinaryOperator::Or, .. } => self.chain("or", &BinaryOperator::Or, expr)?,
            E::BinaryOp { op: op @ BinaryOperator::StringConcat, .. }
                if operands(op, expr).len() > CHAIN_LENGTH_MAX =>
            {
                self.chain("concat", op, expr)?
            }
            E::BinaryOp { left, op, right } => self.binary(left, op, right)?,
            E::Like { negated, any, expr, pattern, escape_char } => {
                self.like_any_or_all("like", *any, *negated, expr, pattern, escape_char.as_ref())?
            }
            E::ILike { negated, any, expr, pattern, escape_char } => {
                self.like_any_or_all("ilike", *any, *negated, expr, pattern, escape_char.as_ref())?
            }
            E::RLike { negated, expr, pattern, .. } => not_if(*negated, self.call("rlike", &[expr, pattern])?),
            E::UnaryOp { op, expr } => self.unary(*op, expr)?,
            E::Cast { kind, expr, data_type, format: None, .. } => Expr::Cast {
                expr: self.boxed(expr)?,
                data_type: data_type_of(data_type)?,
                mode: match kind {
                    ast::CastKind::Cast | ast::CastKind::DoubleColon => CastMode::Session,
                    ast::CastKind::TryCast | ast::CastKind::SafeCast => CastMode::Try,
                },
            },
            E::Nested(inner) => self.expr(inner)?,
            E::Value(value) => self.value(&value.value)?,
            E::TypedString(typed) => self.typed_string(typed)?,
            E::Function(function) => self.function(function)?,
            E::Case { operand, conditions, else_result, .. } => Expr::Case {
                operand: operand.as_deref().map(|operand| self.boxed(operand)).transpose()?,
                branches: conditions
                    .iter()
                    .map(|when| Ok((self.expr(&when.condition)?, self.expr(&when.result)?)))
                    .collect::<Result<_, PlanError>>()?,
                otherwise: else_result.as_deref().map(|otherwise| self.boxed(otherwise)).transpose()?,
            },
            E::Exists { subquery, negated } => Expr::Subquery {
                kind: SubqueryKind::Exists { negated: *negated },
                query: SubqueryRef::Relation(Box::new(self.query(subquery)?)),
            },
            E::Subquery(subquery) => Expr::Subquery {
                kind: SubqueryKind::Scalar,
                query: SubqueryRef::Relation(Box::new(self.query(subquery)?)),
            },
            E::Tuple(values) => row(self.exprs(values)?),
            E::Struct { values, .. } => Expr::function("struct", self.exprs(values)?),
            E::Named { expr, name } => self.expr(expr)?.alias(name.value.clone()),
            E::Array(array) => Expr::function("array", self.exprs(&array.elem)?),
            E::Interval(interval) => self.interval(interval)?,
            E::Wildcard(_) => Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() },
            E::QualifiedWildcard(name, _) => {
                Expr::Star { target: object_name(name)?, plan_id: None, except: Vec::new() }
            }
            E::Lambda(lambda) => self.lambda(lambda)?,
            other => return Err(PlanError::unsupported(format!("the expression {}", shortened(&other.to_string())))),
        })
    }

    /// Lowers a name to a lambda variable if one is in scope, and otherwise to a column.
    fn name(&self, mut name: NameParts) -> Expr {
        match name.first() {
            Some(first) if self.lambda_names.iter().any(|bound| bound.eq_ignore_ascii_case(first)) => {
                let fields = name.split_off(1);
                let variable = Expr::LambdaVariable { name: name.swap_remove(0) };
                fields.into_iter().fold(variable, |child, field| Expr::ExtractValue {
                    child: Box::new(child),
                    extraction: Box::new(string(field)),
                })
            }
            _ => Expr::attribute(name),
        }
    }

    fn access(&mut self, root: &ast::Expr, chain: &[AccessExpr]) -> Lowered {
        let mut expr = self.expr(root)?;
        let mut levels = 0;
        for access in chain {
            let extraction = match access {
                AccessExpr::Dot(ast::Expr::Identifier(field)) => {
                    // `a.b` stays one name, because only the resolver knows which part is a table.
                    if let Expr::Attribute { name, .. } = &mut expr {
                        name.push(field.value.clone());
                        continue;
                    }
                    string(field.value.clone())
                }
                AccessExpr::Subscript(Subscript::Index { index }) => self.expr(index)?,
                other => return Err(PlanError::unsupported(format!("access by {other}"))),
            };
            self.depth.enter()?;
            levels += 1;
            expr = Expr::ExtractValue { child: Box::new(expr), extraction: Box::new(extraction) };
        }

        (0..levels).for_each(|_| self.depth.leave());
        Ok(expr)
    }

    fn is(&mut self, expr: &ast::Expr, value: bool) -> Lowered {
        Ok(Expr::function("<=>", vec![self.expr(expr)?, Expr::Literal(Literal::Boolean(value))]))
    }

    /// Lowers LIKE, and LIKE ANY and LIKE ALL with a list of patterns. NOT negates each match, not the combined result.
    fn like_any_or_all(
        &mut self,
        name: &str,
        any: bool,
        negated: bool,
        expr: &ast::Expr,
        pattern: &ast::Expr,
        escape: Option<&ast::ValueWithSpan>,
    ) -> Lowered {
        let patterns: Vec<&ast::Expr> = match pattern {
            ast::Expr::Tuple(patterns) if any => patterns.iter().collect(),
            ast::Expr::Nested(pattern) if any => vec![&**pattern],
            ast::Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. })
                if name.to_string().eq_ignore_ascii_case("all") =>
            {
                let patterns = list.args.iter().filter_map(|pattern| match pattern {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(pattern)) => Some(pattern),
                    _ => None,
                });
                patterns.collect()
            }
            pattern => return Ok(not_if(negated, self.like(name, expr, pattern, escape)?)),
        };

        // Spark has dedicated functions only for lists of string literals.
        let is_string = |pattern: &&ast::Expr| matches!(pattern, ast::Expr::Value(literal) if literal.value.clone().into_string().is_some());
        if escape.is_some() || !patterns.iter().all(is_string) {
            let each = patterns.into_iter().map(|pattern| Ok(not_if(negated, self.like(name, expr, pattern, escape)?)));
            let join = |a, b| Expr::function(if any { "or" } else { "and" }, vec![a, b]);
            let all = chain::balanced(each.collect::<Result<_, PlanError>>()?, &join);
            return all.ok_or_else(|| PlanError::unsupported("LIKE ANY without a pattern"));
        }

        let mut arguments = Vec::new();
        for argument in std::iter::once(expr).chain(patterns) {
            let argument = self.expr(argument)?;
            arguments.push(if name == "ilike" { Expr::function("lower", vec![argument]) } else { argument });
        }
        Ok(Expr::function(
            format!("{}like{}", if negated { "not" } else { "" }, if any { "any" } else { "all" }),
            arguments,
        ))
    }

    fn like(
        &mut self,
        name: &str,
        expr: &ast::Expr,
        pattern: &ast::Expr,
        escape: Option<&ast::ValueWithSpan>,
    ) -> Lowered {
        let mut arguments = vec![self.expr(expr)?, self.expr(pattern)?];
        if let Some(escape) = escape {
            arguments.push(self.value(&escape.value)?);
        }
        Ok(Expr::function(name, arguments))
    }

    /// Lowers a chain of one operator to a balanced tree of calls.
    fn chain(&mut self, name: &str, op: &BinaryOperator, chain: &ast::Expr) -> Lowered {
        let operands = operands(op, chain).into_iter().map(|operand| self.expr(operand)).collect::<Result<_, _>>()?;
        let tree = chain::balanced(operands, &|left, right| Expr::function(name, vec![left, right]));
        tree.ok_or_else(|| PlanError::invalid("an operator without operands"))
    }

    fn binary(&mut self, left: &ast::Expr, op: &BinaryOperator, right: &ast::Expr) -> Lowered {
        let name = match op {
            BinaryOperator::Plus => "+",
            BinaryOperator::Minus => "-",
            BinaryOperator::Multiply => "*",
            BinaryOperator::Divide => "/",
            BinaryOperator::Modulo => "%",
            BinaryOperator::StringConcat => "concat",
            BinaryOperator::Gt => ">",
            BinaryOperator::Lt => "<",
            BinaryOperator::GtEq => ">=",
            BinaryOperator::LtEq => "<=",
            BinaryOperator::Spaceship => "<=>",
            BinaryOperator::Eq => "==",
            BinaryOperator::NotEq => return Ok(not(self.call("==", &[left, right])?)),
            BinaryOperator::BitwiseOr => "|",
            BinaryOperator::BitwiseAnd => "&",
            BinaryOperator::BitwiseXor => "^",
            BinaryOperator::PGBitwiseShiftLeft => "<<",
            BinaryOperator::PGBitwiseShiftRight => ">>",
            BinaryOperator::Custom(name) => name,
            BinaryOperator::MyIntegerDivide => "div",
            other => return Err(PlanError::unsupported(format!("the operator {other}"))),
        };
        self.call(name, &[left, right])
    }

    fn unary(&mut self, op: UnaryOperator, expr: &ast::Expr) -> Lowered {
        match op {
            UnaryOperator::Not | UnaryOperator::BangNot => self.call("not", &[expr]),
            UnaryOperator::BitwiseNot => self.call("~", &[expr]),
            UnaryOperator::Plus => self.call("positive", &[expr]),
            UnaryOperator::Minus => match expr {
                // The sign is part of the number: -9223372036854775808 is a BIGINT.
                ast::Expr::Value(ast::ValueWithSpan { value: Value::Number(text, is_long), .. }) => {
                    number(&format!("-{text}"), *is_long)
                }
                ast::Expr::Value(ast::ValueWithSpan { value: Value::Placeholder(text), .. })
                    if text.starts_with(SUFFIXED) =>
                {
                    suffixed(&text.replace(SUFFIXED, "-"))
                }
                _ => self.call("-", &[expr]),
            },
            other => Err(PlanError::unsupported(format!("the operator {other}"))),
        }
    }

    fn value(&mut self, value: &Value) -> Lowered {
        Ok(match value {
            Value::Number(text, is_long) => number(text, *is_long)?,
            Value::SingleQuotedString(text)
            | Value::DoubleQuotedString(text)
            | Value::SingleQuotedRawStringLiteral(text)
            | Value::DoubleQuotedRawStringLiteral(text) => string(text.clone()),
            Value::HexStringLiteral(hex) => Expr::Literal(Literal::Binary(unhex(hex)?.into())),
            Value::Boolean(value) => Expr::Literal(Literal::Boolean(*value)),
            Value::Null => Expr::Literal(Literal::Null(DataType::Null)),
            Value::Placeholder(text) => match text.strip_prefix(SUFFIXED) {
                Some(number) => suffixed(number)?,
                None => self.parameter(text)?,
            },
            other => return Err(PlanError::unsupported(format!("the literal {other}"))),
        })
    }

    pub(super) fn parameter(&mut self, text: &str) -> Lowered {
        let found = if let Some(number) = text.strip_prefix('?') {
            number.parse::<usize>().ok().and_then(|at| self.parameters.positional.get(at))
        } else {
            let name = text.trim_start_matches([':', '$', '@']);
            self.parameters.named.iter().find(|(key, _)| key == name).map(|(_, value)| value)
        };
        found
            .cloned()
            .ok_or_else(|| PlanError::UnboundParameter { name: format!("`{}`", text.trim_start_matches(':')) })
    }

    fn typed_string(&mut self, typed: &ast::TypedString) -> Lowered {
        let (Value::SingleQuotedString(text) | Value::DoubleQuotedString(text)) = &typed.value.value else {
            return Err(PlanError::unsupported(format!("the literal {typed}")));
        };
        // An invalid typed literal is an error even without ANSI mode.
        Ok(Expr::Cast {
            expr: Box::new(string(text.clone())),
            data_type: data_type_of(&typed.data_type)?,
            mode: CastMode::Ansi,
        })
    }

    fn interval(&mut self, interval: &ast::Interval) -> Lowered {
        let value = match &*interval.value {
            ast::Expr::Value(ast::ValueWithSpan {
                value: Value::Number(text, _) | Value::SingleQuotedString(text) | Value::DoubleQuotedString(text),
                ..
            }) => Some(text.clone()),
            _ => None,
        };

        let literal = value.and_then(|value| match (&interval.leading_field, &interval.last_field) {
            (Some(from), Some(to)) => {
                let data_type = types::ddl::single_type(&format!("interval {from} to {to}")).ok()?;
                Some((interval::interval_of_type(&value, &data_type)?, data_type))
            }
            _ => interval::typed_literal(&value),
        });

        // The cast carries the interval's fields.
        literal
            .map(|(literal, data_type)| Expr::Cast {
                expr: Box::new(Expr::Literal(literal)),
                data_type,
                mode: CastMode::Ansi,
            })
            .ok_or_else(|| PlanError::TypedLiteral {
                type_name: "\"INTERVAL\"".to_owned(),
                value: interval.to_string(),
            })
    }

    fn lambda(&mut self, lambda: &ast::LambdaFunction) -> Lowered {
        let arguments: Vec<String> = match &lambda.params {
            ast::OneOrManyWithParens::One(parameter) => vec![parameter.name.value.clone()],
            ast::OneOrManyWithParens::Many(parameters) => parameters.iter().map(|p| p.name.value.clone()).collect(),
        };
        let outer = self.lambda_names.len();
        self.lambda_names.extend(arguments.iter().cloned());
        let body = self.boxed(&lambda.body);
        self.lambda_names.truncate(outer);
        Ok(Expr::Lambda { body: body?, arguments })
    }

    fn function(&mut self, function: &ast::Function) -> Lowered {
        let mut lowered = Function {
            name: object_name(&function.name)?.join(".").to_lowercase(),
            arguments: Vec::new(),
            is_distinct: false,
            is_user_defined: false,
            is_internal: false,
            filter: None,
            ignore_nulls: false,
            collects_nulls: false,
        };
        let mut ignore_nulls = function.null_treatment == Some(NullTreatment::IgnoreNulls);

        match &function.args {
            FunctionArguments::None => {}
            FunctionArguments::Subquery(_) => {
                return Err(PlanError::unsupported(format!("a subquery as argument of {}", lowered.name)));
            }
            FunctionArguments::List(list) => {
                lowered.is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
                for argument in &list.args {
                    lowered.arguments.push(self.argument(argument)?);
                }
                for clause in &list.clauses {
                    match clause {
                        FunctionArgumentClause::IgnoreOrRespectNulls(nulls) => {
                            ignore_nulls = *nulls == NullTreatment::IgnoreNulls;
                        }
                        other => return Err(PlanError::unsupported(format!("{} within {}", other, lowered.name))),
                    }
                }
            }
        }

        lowered.collects_nulls = function.null_treatment == Some(NullTreatment::RespectNulls)
            && (lowered.name.starts_with("collect_") || lowered.name == "array_agg");

        lowered
            .arguments
            .extend(self.orders(&function.within_group)?.into_iter().map(|order| Expr::SortOrder(Box::new(order))));
        if let (
            "timestampadd" | "timestampdiff" | "dateadd" | "date_add" | "datediff" | "date_diff" | "timediff",
            [unit, _, _],
        ) = (&*lowered.name, lowered.arguments.as_mut_slice())
        {
            // The unit is a keyword, not a column.
            if let Expr::Attribute { name, .. } = unit {
                *unit = string(name.join("."));
            }
            let name = if lowered.name.ends_with("add") { "timestampadd" } else { "timestampdiff" };
            name.clone_into(&mut lowered.name);
        }

        lowered.ignore_nulls = ignore_nulls;
        if let Some(filter) = &function.filter {
            lowered.filter = Some(self.boxed(filter)?);
        }

        let call = Expr::Function(lowered);
        match &function.over {
            None => Ok(call),
            Some(WindowType::WindowSpec(spec)) => self.window(call, spec),
            Some(WindowType::NamedWindow(name)) => {
                let found = self.windows.iter().find(|(known, _)| known.eq_ignore_ascii_case(&name.value));
                let Some((_, spec)) = found.cloned() else {
                    return Err(PlanError::unsupported(format!("the undefined window {name}")));
                };
                self.window(call, &spec)
            }
        }
    }

    pub(super) fn argument(&mut self, argument: &FunctionArg) -> Lowered {
        let (name, value) = match argument {
            FunctionArg::Unnamed(value) => (None, value),
            FunctionArg::Named { name, arg, .. } => (Some(name.value.clone()), arg),
            FunctionArg::ExprNamed { name, arg, .. } => (Some(name.to_string()), arg),
        };

        let value = match value {
            FunctionArgExpr::Expr(expr) => self.expr(expr)?,
            FunctionArgExpr::QualifiedWildcard(target) => {
                Expr::Star { target: object_name(target)?, plan_id: None, except: Vec::new() }
            }
            FunctionArgExpr::Wildcard => Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() },
            FunctionArgExpr::WildcardWithOptions(options) => {
                Expr::Star { target: Vec::new(), plan_id: None, except: except(options)? }
            }
        };
        Ok(match name {
            Some(name) => Expr::NamedArgument { name, value: Box::new(value) },
            None => value,
        })
    }

    fn window(&mut self, function: Expr, spec: &ast::WindowSpec) -> Lowered {
        if let Some(name) = &spec.window_name {
            return Err(PlanError::unsupported(format!("a window based on {name}")));
        }

        let frame = match &spec.window_frame {
            None => None,
            Some(frame) => Some(WindowFrame {
                is_rows: match frame.units {
                    WindowFrameUnits::Rows => true,
                    WindowFrameUnits::Range => false,
                    WindowFrameUnits::Groups => return Err(PlanError::unsupported("GROUPS in a window")),
                },
                lower: self.bound(&frame.start_bound)?,
                upper: match &frame.end_bound {
                    Some(bound) => self.bound(bound)?,
                    None => FrameBound::CurrentRow,
                },
            }),
        };

        Ok(Expr::Window(Box::new(Window {
            function,
            partition_by: self.exprs(&spec.partition_by)?,
            order_by: self.orders(&spec.order_by)?,
            frame,
        })))
    }

    fn bound(&mut self, bound: &WindowFrameBound) -> Result<FrameBound, PlanError> {
        Ok(match bound {
            WindowFrameBound::CurrentRow => FrameBound::CurrentRow,
            WindowFrameBound::Preceding(None) | WindowFrameBound::Following(None) => FrameBound::Unbounded,
            WindowFrameBound::Following(Some(distance)) => FrameBound::Value(self.expr(distance)?),
            WindowFrameBound::Preceding(Some(distance)) => FrameBound::Value(match self.expr(distance)? {
                Expr::Literal(Literal::Integer(rows)) => Expr::Literal(Literal::Integer(rows.wrapping_neg())),
                Expr::Literal(Literal::Long(rows)) => Expr::Literal(Literal::Long(rows.wrapping_neg())),
                other => Expr::function("negative", vec![other]),
            }),
        })
    }

    pub(super) fn orders(&mut self, orders: &[ast::OrderByExpr]) -> Result<Vec<SortOrder>, PlanError> {
        orders
            .iter()
            .map(|order| {
                let ascending = order.options.asc.unwrap_or(true);
                Ok(SortOrder {
                    child: self.expr(&order.expr)?,
                    ascending,
                    nulls_first: order.options.nulls_first.unwrap_or(ascending),
                })
            })
            .collect()
    }
}

/// Returns the columns of `* EXCEPT (a, b)`.
fn except(options: &WildcardAdditionalOptions) -> Result<Vec<NameParts>, PlanError> {
    if options.opt_ilike.is_some() || options.opt_replace.is_some() || options.opt_rename.is_some() {
        return Err(PlanError::unsupported(format!("*{options}")));
    }
    Ok(options.opt_except.as_ref().map_or_else(Vec::new, |except| {
        std::iter::once(&except.first_element)
            .chain(&except.additional_elements)
            .map(|ident| vec![ident.value.clone()])
            .collect()
    }))
}

pub(super) fn object_name(name: &ast::ObjectName) -> Result<NameParts, PlanError> {
    name.0
        .iter()
        .map(|part| match part {
            ast::ObjectNamePart::Identifier(ident) => Ok(ident.value.clone()),
            ast::ObjectNamePart::Function(_) => Err(PlanError::unsupported("a function as a part of a name")),
        })
        .collect()
}

/// Converts a type through its SQL text. Maps do not print in Spark's syntax, so nested types are converted
/// structurally.
pub(super) fn data_type_of(data_type: &ast::DataType) -> Result<DataType, PlanError> {
    Ok(match data_type {
        ast::DataType::Map(key, value) => DataType::map(data_type_of(key)?, data_type_of(value)?, true),
        ast::DataType::Array(ast::ArrayElemTypeDef::AngleBracket(element)) => {
            DataType::array(data_type_of(element)?, true)
        }
        ast::DataType::Struct(fields, _) => DataType::structure(
            fields
                .iter()
                .map(|field| {
                    let Some(name) = &field.field_name else {
                        return Err(PlanError::unsupported("a struct's field without a name"));
                    };
                    Ok(StructField::new(name.value.clone(), data_type_of(&field.field_type)?, true))
                })
                .collect::<Result<Vec<_>, PlanError>>()?,
        ),
        other => types::ddl::single_type(&other.to_string())?,
    })
}

/// Truncates text for an error message.
fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 100;
    if text.chars().count() > CHARS_MAX {
        format!("{}...", text.chars().take(CHARS_MAX).collect::<String>())
    } else {
        text.to_owned()
    }
}
