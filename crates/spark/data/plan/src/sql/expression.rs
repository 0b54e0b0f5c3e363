//! Operators and predicates. From the loosest to the tightest: OR, AND, NOT, predicates, and the levels of [`OPERATORS`].

use super::Parser;
use super::literals::string;
use crate::chain;
use crate::limits::CHAIN_LENGTH_MAX;
use crate::spec::{Expr, Literal, SortOrder, SubqueryKind, SubqueryRef};
use crate::syntax::{Kind, Leniency, Parsed};

/// The binary operators, with their level and function.
const OPERATORS: [(&str, u8, &str); 24] = [
    ("=", 1, "=="),
    ("==", 1, "=="),
    ("<>", 1, "!="),
    ("!=", 1, "!="),
    ("<=>", 1, "<=>"),
    ("<", 1, "<"),
    ("<=", 1, "<="),
    ("!>", 1, "<="),
    (">=", 1, ">="),
    ("!<", 1, ">="),
    ("|", 2, "|"),
    ("^", 3, "^"),
    ("&", 4, "&"),
    ("<<", 5, "<<"),
    ("> > >", 5, ">>>"),
    ("> >", 5, ">>"),
    (">", 1, ">"),
    ("+", 6, "+"),
    ("-", 6, "-"),
    ("||", 6, "concat"),
    ("*", 7, "*"),
    ("/", 7, "/"),
    ("%", 7, "%"),
    ("DIV", 7, "div"),
];

/// The words that a predicate has after its optional NOT.
const PREDICATES: [&str; 6] = ["BETWEEN", "IN", "LIKE", "ILIKE", "RLIKE", "REGEXP"];

fn not(expr: Expr) -> Expr {
    Expr::function("not", vec![expr])
}

fn not_if(negated: bool, expr: Expr) -> Expr {
    if negated { not(expr) } else { expr }
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Parsed<Expr> {
        self.nested(|parser| parser.logical("or", |parser| parser.logical("and", Self::negation)))
    }

    pub(super) fn expressions(&mut self) -> Parsed<Vec<Expr>> {
        self.list(Self::expression)
    }

    /// A chain of AND or OR, as a balanced tree.
    fn logical(&mut self, operator: &str, mut operand: impl FnMut(&mut Self) -> Parsed<Expr>) -> Parsed<Expr> {
        let first = operand(self)?;
        if !self.eat(operator) {
            return Ok(first);
        }
        let mut operands = self.separated(operator, |parser| parser.nested(&mut operand))?;
        operands.insert(0, first);
        self.balanced(operands, |left, right| Expr::function(operator, vec![left, right]))
    }

    fn balanced<T>(&mut self, operands: Vec<T>, join: impl Fn(T, T) -> T) -> Parsed<T> {
        self.grow(operands.len().next_power_of_two().ilog2() as usize)?;
        chain::balanced(operands, &join).map_or_else(|| self.error(), Ok)
    }

    /// Joins the operands of an associative operator from the left, or as a balanced tree if there are many.
    pub(super) fn chained<T>(&mut self, first: T, mut others: Vec<T>, join: impl Fn(T, T) -> T) -> Parsed<T> {
        if others.len() >= CHAIN_LENGTH_MAX {
            others.insert(0, first);
            return self.balanced(others, join);
        }
        self.grow(others.len())?;
        Ok(others.into_iter().fold(first, join))
    }

    /// Whether NOT follows, and not a column of that name.
    fn is_negation(&self) -> bool {
        let is_column = || self.is_last_column() || self.is_any(&["NOT AND", "NOT OR", "NOT IS"]);
        self.is("!") || self.is("NOT") && !is_column()
    }

    fn negation(&mut self) -> Parsed<Expr> {
        if !self.is_negation() {
            return self.predicated();
        }
        self.at += 1;
        let is_exists = self.is("EXISTS");
        Ok(match self.nested(Self::negation)? {
            Expr::Subquery { kind: SubqueryKind::Exists { negated: false }, query } if is_exists => {
                Expr::Subquery { kind: SubqueryKind::Exists { negated: true }, query }
            }
            operand => not(operand),
        })
    }

    fn predicated(&mut self) -> Parsed<Expr> {
        let size = self.size();
        let (mut expr, mut is_predicate) = (self.operators(0)?, false);
        loop {
            let not = usize::from(self.peek(0).is("NOT") || self.peek(0).is("!"));
            if self.peek(not).kind != Kind::Word {
                return Ok(expr);
            }
            expr = if self.eat("IS") {
                self.is_predicate(expr)?
            } else if !self.state.is_in_default && self.eat_lenient("NOT NULL", Leniency::Synonym) {
                Expr::function("isnotnull", vec![expr])
            } else if let Some(predicate) = PREDICATES.into_iter().find(|word| self.is_at(not, word)) {
                let size = self.size() - size;
                self.at += not + 1;
                self.predicate(expr, size, predicate, not == 1)?
            } else {
                return Ok(expr);
            };
            self.grow(2)?;

            let end = self.at;
            expr = self.suffixes(expr)?;
            expr = self.operators_after(expr, 0)?;
            if is_predicate || self.at > end {
                self.lenient(Leniency::PredicateAsOperand);
            }
            is_predicate = true;
        }
    }

    fn is_predicate(&mut self, value: Expr) -> Parsed<Expr> {
        let negated = self.eat_any(&["NOT", "!"]).is_some();
        Ok(match self.expect_any(&["NULL", "UNKNOWN", "TRUE", "FALSE", "DISTINCT"])? {
            // Spark turns IS UNKNOWN into IS NULL, which takes any type, when it resolves the operand.
            "UNKNOWN" if matches!(value, Expr::Literal(_)) => {
                Expr::function(if negated { "isnotunknown" } else { "isunknown" }, vec![value])
            }
            "NULL" | "UNKNOWN" => Expr::function(if negated { "isnotnull" } else { "isnull" }, vec![value]),
            "DISTINCT" => {
                self.expect("FROM")?;
                not_if(!negated, Expr::function("<=>", vec![value, self.value()?]))
            }
            word => {
                not_if(negated, Expr::function("<=>", vec![value, Expr::Literal(Literal::Boolean(word == "TRUE"))]))
            }
        })
    }

    /// What follows one of [`PREDICATES`]. `size` is that of the value.
    fn predicate(&mut self, value: Expr, size: usize, predicate: &str, negated: bool) -> Parsed<Expr> {
        let (name, others) = match predicate {
            "BETWEEN" => {
                let lower = self.value()?;
                self.expect("AND")?;
                ("between", vec![lower, self.value()?])
            }
            "IN" if self.is_subquery() => {
                let values = match value {
                    Expr::Function(row) if row.name == "struct" => row.arguments,
                    value => vec![value],
                };
                let query = SubqueryRef::Relation(Box::new(self.enclosed(Self::query)?));
                return Ok(Expr::Subquery { kind: SubqueryKind::In { values, negated }, query });
            }
            "IN" => ("in", self.enclosed(Self::expressions)?),
            "LIKE" | "ILIKE" => {
                let name = if predicate == "LIKE" { "like" } else { "ilike" };
                if self.is_at(1, "(")
                    && let Some(quantifier) = self.eat_any(&["ANY", "SOME", "ALL"])
                {
                    return self.like_each(value, size, name, quantifier != "ALL", negated);
                }
                (name, [self.value()?].into_iter().chain(self.after("ESCAPE", Self::string)?.map(string)).collect())
            }
            _ => ("rlike", vec![self.value()?]),
        };
        Ok(not_if(negated, Expr::function(name, [value].into_iter().chain(others).collect())))
    }

    /// LIKE ANY and LIKE ALL. NOT negates each match, not the combined result.
    fn like_each(&mut self, value: Expr, size: usize, name: &str, is_any: bool, negated: bool) -> Parsed<Expr> {
        let patterns = self.enclosed(Self::expressions)?;
        let escape = self.eat_lenient("ESCAPE", Leniency::CallSyntax).then(|| self.string()).transpose()?;

        // Spark has dedicated functions only for lists of string literals.
        if escape.is_none() && patterns.iter().all(|pattern| matches!(pattern, Expr::Literal(Literal::String(_)))) {
            let folded = |expr| if name == "ilike" { Expr::function("lower", vec![expr]) } else { expr };
            let function = format!("{}like{}", if negated { "not" } else { "" }, if is_any { "any" } else { "all" });
            return Ok(Expr::function(function, [value].into_iter().chain(patterns).map(folded).collect()));
        }

        self.copy(size.saturating_mul(patterns.len()))?;
        let like = |pattern| {
            let arguments = [value.clone(), pattern].into_iter().chain(escape.clone().map(string));
            not_if(negated, Expr::function(name, arguments.collect()))
        };
        let join = |left, right| Expr::function(if is_any { "or" } else { "and" }, vec![left, right]);
        self.balanced(patterns.into_iter().map(like).collect(), join)
    }

    /// An expression without predicates and logical operators.
    pub(super) fn value(&mut self) -> Parsed<Expr> {
        self.nested(|parser| parser.operators(0))
    }

    /// An expression whose binary operators are all above the level.
    fn operators(&mut self, level: u8) -> Parsed<Expr> {
        let left = self.unary()?;
        self.operators_after(left, level)
    }

    fn operators_after(&mut self, mut left: Expr, above: u8) -> Parsed<Expr> {
        while let Some((symbol, level, function)) = self.operator().filter(|(_, level, _)| *level > above) {
            let mut right = |parser: &mut Self| parser.nested(|parser| parser.operators(level));
            self.eat(symbol);
            left = match function {
                "concat" => {
                    let others = self.separated(symbol, &mut right)?;
                    self.chained(left, others, |left, right| Expr::function(function, vec![left, right]))?
                }
                "!=" => not(Expr::function("==", vec![left, right(self)?])),
                _ => Expr::function(function, vec![left, right(self)?]),
            };
            self.grow(1)?;
        }
        Ok(left)
    }

    fn operator(&self) -> Option<(&'static str, u8, &'static str)> {
        if self.is_pipe() {
            return None;
        }
        let first = self.peek(0).text.as_bytes().first()?.to_ascii_uppercase();
        // A shift has no spaces between its characters.
        let is_joined = |symbol: &str| (1..=symbol.len() / 2).all(|at| self.peek(at - 1).end == self.peek(at).start);
        OPERATORS.into_iter().find(|(symbol, ..)| {
            symbol.as_bytes()[0] == first && self.is(symbol) && (!symbol.contains(' ') || is_joined(symbol))
        })
    }

    fn unary(&mut self) -> Parsed<Expr> {
        let function = match (self.peek(0).kind, &*self.peek(0).text) {
            (Kind::Symbol, "-") if self.peek(1).kind != Kind::Number => "-",
            (Kind::Symbol, "+") => "positive",
            (Kind::Symbol, "~") => "~",
            _ if self.is_negation() && !self.is("NOT (") => {
                self.lenient(Leniency::PredicateAsOperand);
                return self.negation();
            }
            _ => return self.operand(),
        };
        self.at += 1;
        Ok(Expr::function(function, vec![self.nested(Self::unary)?]))
    }

    pub(super) fn sort_order(&mut self) -> Parsed<SortOrder> {
        let child = self.expression()?;
        let ascending = self.eat_any(&["ASC", "DESC"]) != Some("DESC");
        let nulls = self.after("NULLS", |parser| parser.expect_any(&["FIRST", "LAST"]))?;
        Ok(SortOrder { child, ascending, nulls_first: nulls.map_or(ascending, |place| place == "FIRST") })
    }
}
