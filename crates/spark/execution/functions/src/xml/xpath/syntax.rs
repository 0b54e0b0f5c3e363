//! Parses XPath 1.0. An error is its reason.

use andiron_values::limits::XPATH_OPERANDS_MAX;

use crate::xml::document::{Kind, is_name, is_name_part, is_space};

pub(super) enum Expr<'a> {
    Number(f64),
    Text(&'a str),
    Root,
    Context,
    Call(&'a str, Vec<Self>),
    Binary(&'static str, Box<[Self; 2]>),
    /// A set of nodes with predicates.
    Filter(Box<Self>, Vec<Self>),
    Path(Box<Self>, Vec<Step<'a>>),
}

pub(super) struct Step<'a> {
    pub axis: &'a str,
    pub kind: Option<Kind>,
    pub name: Option<&'a str>,
    pub predicates: Vec<Expr<'a>>,
}

impl<'a> Step<'a> {
    fn any_node(axis: &'a str) -> Self {
        Self { axis, kind: None, name: None, predicates: Vec::new() }
    }
}

/// The binary operators, from the lowest precedence.
const OPERATORS: [&[&str]; 7] =
    [&["or"], &["and"], &["=", "!="], &["<=", ">=", "<", ">"], &["+", "-"], &["*", "div", "mod"], &["|"]];

const NODE_TESTS: [(&str, Option<Kind>); 4] = [
    ("node", None),
    ("text", Some(Kind::Text)),
    ("comment", Some(Kind::Comment)),
    ("processing-instruction", Some(Kind::Instruction)),
];

pub(super) fn parse(text: &str) -> Result<Expr<'_>, String> {
    let mut parser = Parser { rest: text.trim_start_matches(is_space), operands: 0 };
    let expr = parser.binary(0)?;
    if parser.rest.is_empty() { Ok(expr) } else { Err(parser.unexpected()) }
}

#[derive(Clone, Copy)]
struct Parser<'a> {
    /// Never begins with whitespace.
    rest: &'a str,
    operands: usize,
}

impl<'a> Parser<'a> {
    fn unexpected(&self) -> String {
        if self.rest.is_empty() { "unexpected end".to_owned() } else { format!("unexpected '{}'", self.rest) }
    }

    fn take(&mut self, length: usize) -> &'a str {
        let (token, rest) = self.rest.split_at(length);
        self.rest = rest.trim_start_matches(is_space);
        token
    }

    fn skip(&mut self, token: &str) -> bool {
        self.rest.starts_with(token) && self.take(token.len()) == token
    }

    fn require(&mut self, token: &str) -> Result<(), String> {
        if self.skip(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn name(&mut self) -> Option<&'a str> {
        let name = self.rest.split(|c| c != ':' && !is_name_part(c)).next()?.split("::").next()?;
        is_name(name).then(|| self.take(name.len()))
    }

    /// Takes a name and the token after it, if both are there.
    fn name_before(&mut self, token: &str, accept: fn(&str) -> bool) -> Option<&'a str> {
        let mut ahead = *self;
        let name = ahead.name().filter(|name| accept(name) && ahead.skip(token))?;
        *self = ahead;
        Some(name)
    }

    fn literal(&mut self) -> Option<&'a str> {
        let (text, _) = self.rest.strip_prefix(['"', '\''])?.split_once(&self.rest[..1])?;
        self.take(text.len() + 2);
        Some(text)
    }

    fn binary(&mut self, level: usize) -> Result<Expr<'a>, String> {
        let Some(operators) = OPERATORS.get(level) else { return self.operand() };
        let mut expr = self.binary(level + 1)?;
        while let Some(operator) = operators.iter().find(|operator| self.skip(operator)) {
            expr = Expr::Binary(operator, Box::new([expr, self.binary(level + 1)?]));
        }
        Ok(expr)
    }

    fn operand(&mut self) -> Result<Expr<'a>, String> {
        self.operands += 1;
        if self.operands > XPATH_OPERANDS_MAX {
            return Err(format!("more than {XPATH_OPERANDS_MAX} operands"));
        }
        if self.skip("-") {
            return Ok(Expr::Binary("*", Box::new([Expr::Number(-1.0), self.binary(OPERATORS.len() - 1)?])));
        }

        let (start, mut steps) = match (self.primary()?, self.rest.strip_prefix('/')) {
            (Some(primary), _) if self.rest.starts_with('[') => {
                (Expr::Filter(Box::new(primary), self.predicates()?), Vec::new())
            }
            (Some(primary), _) => (primary, Vec::new()),
            (None, Some(next)) if next.trim_start().starts_with(|c| is_name_part(c) || "/*@".contains(c)) => {
                (Expr::Root, Vec::new())
            }
            (None, Some(_)) => return self.require("/").map(|()| Expr::Root),
            (None, None) => (Expr::Context, vec![self.step()?]),
        };
        while self.skip("/") {
            steps.extend(self.skip("/").then(|| Step::any_node("descendant-or-self")));
            steps.push(self.step()?);
        }
        Ok(if steps.is_empty() { start } else { Expr::Path(Box::new(start), steps) })
    }

    fn primary(&mut self) -> Result<Option<Expr<'a>>, String> {
        let digits = self.rest.split(|c| !matches!(c, '0'..='9' | '.')).next().unwrap_or_default();
        if let Ok(number) = digits.parse() {
            self.take(digits.len());
            return Ok(Some(Expr::Number(number)));
        }
        if self.skip("(") {
            let inner = self.binary(0)?;
            return self.require(")").map(|()| Some(inner));
        }
        let Some(function) = self.name_before("(", |name| NODE_TESTS.iter().all(|(test, _)| *test != name)) else {
            return Ok(self.literal().map(Expr::Text));
        };
        let mut arguments = Vec::new();
        while !self.skip(")") {
            if !arguments.is_empty() {
                self.require(",")?;
            }
            arguments.push(self.binary(0)?);
        }
        Ok(Some(Expr::Call(function, arguments)))
    }

    fn step(&mut self) -> Result<Step<'a>, String> {
        if self.skip(".") {
            return Ok(Step::any_node(if self.skip(".") { "parent" } else { "self" }));
        }
        let axis = if self.skip("@") { "attribute" } else { self.name_before("::", |_| true).unwrap_or("child") };
        let principal = Some(if axis == "attribute" { Kind::Attribute } else { Kind::Element });
        let (kind, name) = if let Some(test) = self.name_before("(", |_| true) {
            let (_, kind) =
                NODE_TESTS.iter().find(|(name, _)| *name == test).ok_or(format!("unknown node type {test}"))?;
            let target = self.literal();
            self.require(")").map(|()| (*kind, target))?
        } else if self.skip("*") {
            (principal, None)
        } else {
            (principal, Some(self.name().ok_or_else(|| self.unexpected())?))
        };
        Ok(Step { axis, kind, name, predicates: self.predicates()? })
    }

    fn predicates(&mut self) -> Result<Vec<Expr<'a>>, String> {
        let mut predicates = Vec::new();
        while self.skip("[") {
            predicates.push(self.binary(0)?);
            self.require("]")?;
        }
        Ok(predicates)
    }
}
