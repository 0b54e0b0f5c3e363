//! Evaluates XPath 1.0. An error is its reason.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::iter::successors;

use andiron_values::limits::XPATH_VISITS_MAX;

use super::syntax::{Expr, Step};
use crate::xml::document::{Document, Kind, is_space};

pub(super) enum Value {
    /// In document order.
    Nodes(Vec<usize>),
    Boolean(bool),
    Number(f64),
    Text(String),
}

impl Value {
    pub fn nodes(&self) -> Result<&[usize], String> {
        if let Self::Nodes(nodes) = self { Ok(nodes) } else { Err("a value is not a set of nodes".to_owned()) }
    }

    pub fn boolean(&self) -> bool {
        match self {
            Self::Nodes(nodes) => !nodes.is_empty(),
            Self::Boolean(value) => *value,
            Self::Number(value) => value.abs() > 0.0,
            Self::Text(text) => !text.is_empty(),
        }
    }

    pub fn number(&self, document: &Document<'_>) -> f64 {
        match self {
            Self::Boolean(value) => (*value).into(),
            Self::Number(value) => *value,
            _ => parse_number(&self.text(document)),
        }
    }

    pub fn text(&self, document: &Document<'_>) -> String {
        match self {
            Self::Nodes(nodes) => nodes.first().map(|node| document.text_of(*node)).unwrap_or_default(),
            Self::Boolean(value) => value.to_string(),
            Self::Number(value) => (value + 0.0).to_string().replace("inf", "Infinity"),
            Self::Text(text) => text.clone(),
        }
    }
}

fn parse_number(text: &str) -> f64 {
    let text = text.trim_matches(is_space);
    text.parse().ok().filter(|_| text.chars().all(|c| matches!(c, '0'..='9' | '.' | '-'))).unwrap_or(f64::NAN)
}

fn round(value: f64) -> f64 {
    (value + 0.5).floor().copysign(value)
}

pub(super) fn evaluate(expr: &Expr<'_>, document: &Document<'_>) -> Result<Value, String> {
    Context { document, node: 0, position: 1, size: 1, visits: &Cell::new(0) }.value(expr)
}

#[derive(Clone, Copy)]
struct Context<'a> {
    document: &'a Document<'a>,
    node: usize,
    position: usize,
    size: usize,
    /// Nested predicates take exponential time, so the work for one document is counted.
    visits: &'a Cell<usize>,
}

impl Context<'_> {
    fn visit(self, nodes: usize) -> Result<(), String> {
        self.visits.update(|visits| visits.saturating_add(nodes));
        if self.visits.get() > XPATH_VISITS_MAX {
            Err(format!("it visits more than {XPATH_VISITS_MAX} nodes"))
        } else {
            Ok(())
        }
    }

    fn value(self, expr: &Expr<'_>) -> Result<Value, String> {
        Ok(match expr {
            Expr::Number(value) => Value::Number(*value),
            Expr::Text(text) => Value::Text((*text).to_owned()),
            Expr::Root => Value::Nodes(vec![0]),
            Expr::Context => Value::Nodes(vec![self.node]),
            Expr::Call(name, args) => {
                self.call(name, &args.iter().map(|arg| self.value(arg)).collect::<Result<Vec<_>, _>>()?)?
            }
            Expr::Binary(operator, operands) => match (*operator, self.value(&operands[0])?) {
                ("or", left) => Value::Boolean(left.boolean() || self.value(&operands[1])?.boolean()),
                ("and", left) => Value::Boolean(left.boolean() && self.value(&operands[1])?.boolean()),
                (_, left) => self.binary(operator, left, self.value(&operands[1])?)?,
            },
            Expr::Filter(nodes, predicates) => {
                Value::Nodes(self.filtered(self.value(nodes)?.nodes()?.to_vec(), predicates)?)
            }
            Expr::Path(start, steps) => {
                steps.iter().try_fold(self.value(start)?, |from, step| self.step(from.nodes()?, step))?
            }
        })
    }

    fn step(self, from: &[usize], step: &Step<'_>) -> Result<Value, String> {
        let mut found = BTreeSet::new();
        for node in from {
            let mut nodes = self.axis(*node, step.axis)?;
            self.visit(nodes.len() + 1)?;
            // Spark binds no prefix, so a name with one matches nothing, and one without matches any.
            nodes.retain(|node| {
                let node = &self.document.nodes[*node];
                step.kind.is_none_or(|kind| kind == node.kind) && step.name.is_none_or(|name| name == node.local_name())
            });
            found.extend(self.filtered(nodes, &step.predicates)?);
        }
        Ok(Value::Nodes(found.into_iter().collect()))
    }

    /// The nodes of an axis, the nearest first.
    fn axis(self, from: usize, axis: &str) -> Result<Vec<usize>, String> {
        let (document, nodes) = (self.document, &self.document.nodes);
        let (parent, end, is_attribute) =
            (nodes[from].parent, nodes[from].end, |node: usize| nodes[node].kind == Kind::Attribute);
        let siblings = parent.filter(|_| !is_attribute(from)).into_iter().flat_map(|parent| document.parts(parent));
        let mut found: Vec<usize> = match axis {
            "attribute" => return Ok((from + 1..end).take_while(|node| is_attribute(*node)).collect()),
            "self" => vec![from],
            "child" => document.parts(from).collect(),
            "parent" => parent.into_iter().collect(),
            "descendant" => (from + 1..end).collect(),
            "descendant-or-self" => (from..end).collect(),
            "ancestor" => successors(parent, |node| nodes[*node].parent).collect(),
            "ancestor-or-self" => successors(Some(from), |node| nodes[*node].parent).collect(),
            "following" => (end..nodes.len()).collect(),
            "preceding" => (0..from).rev().filter(|node| nodes[*node].end <= from).collect(),
            "following-sibling" => siblings.filter(|node| *node > from).collect(),
            "preceding-sibling" => {
                siblings.take_while(|node| *node < from).collect::<Vec<_>>().into_iter().rev().collect()
            }
            _ => return Err(format!("the axis {axis} is not supported")),
        };
        found.retain(|node| *node == from || !is_attribute(*node));
        Ok(found)
    }

    fn filtered(self, mut nodes: Vec<usize>, predicates: &[Expr<'_>]) -> Result<Vec<usize>, String> {
        for predicate in predicates {
            let size = nodes.len();
            for (position, node) in (1..).zip(std::mem::take(&mut nodes)) {
                let holds = match (Self { node, position, size, ..self }).value(predicate)? {
                    Value::Number(wanted) => wanted == position as f64,
                    other => other.boolean(),
                };
                nodes.extend(holds.then_some(node));
            }
        }
        Ok(nodes)
    }

    fn binary(self, operator: &str, left: Value, right: Value) -> Result<Value, String> {
        let of_numbers =
            |apply: fn(f64, f64) -> f64| Value::Number(apply(left.number(self.document), right.number(self.document)));
        Ok(match operator {
            "+" => of_numbers(|a, b| a + b),
            "-" => of_numbers(|a, b| a - b),
            "*" => of_numbers(|a, b| a * b),
            "div" => of_numbers(|a, b| a / b),
            "mod" => of_numbers(|a, b| a % b),
            "|" => Value::Nodes(BTreeSet::from_iter([left.nodes()?, right.nodes()?].concat()).into_iter().collect()),
            _ => {
                let has_boolean = matches!(left, Value::Boolean(_)) || matches!(right, Value::Boolean(_));
                let [left, right] = [left, right].map(|side| match side {
                    Value::Nodes(_) if has_boolean => vec![Value::Boolean(side.boolean())],
                    Value::Nodes(nodes) => nodes.iter().map(|node| Value::Text(self.document.text_of(*node))).collect(),
                    one => vec![one],
                });
                self.visit(left.len().saturating_mul(right.len()))?;
                Value::Boolean(left.iter().any(|a| right.iter().any(|b| self.compare(operator, a, b))))
            }
        })
    }

    fn compare(self, operator: &str, a: &Value, b: &Value) -> bool {
        let number = |value: &Value| value.number(self.document);
        match (operator, a, b) {
            ("<", ..) => number(a) < number(b),
            ("<=", ..) => number(a) <= number(b),
            (">", ..) => number(a) > number(b),
            (">=", ..) => number(a) >= number(b),
            ("!=", ..) => !self.compare("=", a, b),
            (_, Value::Boolean(_), _) | (_, _, Value::Boolean(_)) => a.boolean() == b.boolean(),
            (_, Value::Text(a), Value::Text(b)) => a == b,
            _ => number(a) == number(b),
        }
    }

    fn call(self, name: &str, args: &[Value]) -> Result<Value, String> {
        let (document, own) = (self.document, Value::Nodes(vec![self.node]));
        // An omitted argument is the context node.
        let arg = |index: usize| args.get(index).unwrap_or(&own);
        let (text, number) = (|index| arg(index).text(document), |index| arg(index).number(document));
        let node = || arg(0).nodes().map(|nodes| &document.nodes[nodes.first().copied().unwrap_or(0)]);
        Ok(match (name, args.len()) {
            ("last", 0) => Value::Number(self.size as f64),
            ("position", 0) => Value::Number(self.position as f64),
            ("count", 1) => Value::Number(arg(0).nodes()?.len() as f64),
            ("name", 0 | 1) => Value::Text(node()?.name.to_string()),
            ("local-name", 0 | 1) => Value::Text(node()?.local_name().to_owned()),
            ("namespace-uri", 0 | 1) => Value::Text(String::new()),
            ("string", 0 | 1) => Value::Text(text(0)),
            ("concat", 2..) => Value::Text((0..args.len()).map(text).collect()),
            ("starts-with", 2) => Value::Boolean(text(0).starts_with(&text(1))),
            ("contains", 2) => Value::Boolean(text(0).contains(&text(1))),
            ("substring-before", 2) => Value::Text(text(0).split_once(&text(1)).unwrap_or_default().0.to_owned()),
            ("substring-after", 2) => Value::Text(text(0).split_once(&text(1)).unwrap_or_default().1.to_owned()),
            ("substring", 2 | 3) => {
                let first = round(number(1));
                let wanted = first..if args.len() == 3 { first + round(number(2)) } else { f64::INFINITY };
                Value::Text(
                    text(0)
                        .chars()
                        .zip(1u32..)
                        .filter(|(_, at)| wanted.contains(&f64::from(*at)))
                        .map(|(c, _)| c)
                        .collect(),
                )
            }
            ("string-length", 0 | 1) => Value::Number(text(0).encode_utf16().count() as f64),
            ("normalize-space", 0 | 1) => Value::Text(text(0).split_ascii_whitespace().collect::<Vec<_>>().join(" ")),
            ("translate", 3) => {
                let (from, to) = (text(1), text(2));
                let replaced = |c| from.chars().position(|known| known == c).map_or(Some(c), |at| to.chars().nth(at));
                Value::Text(text(0).chars().filter_map(replaced).collect())
            }
            ("boolean", 1) => Value::Boolean(arg(0).boolean()),
            ("not", 1) => Value::Boolean(!arg(0).boolean()),
            ("true" | "false", 0) => Value::Boolean(name == "true"),
            ("number", 0 | 1) => Value::Number(number(0)),
            ("sum", 1) => Value::Number(
                arg(0).nodes()?.iter().fold(0.0, |sum, node| sum + parse_number(&document.text_of(*node))),
            ),
            ("floor", 1) => Value::Number(number(0).floor()),
            ("ceiling", 1) => Value::Number(number(0).ceil()),
            ("round", 1) => Value::Number(round(number(0))),
            (_, count) => return Err(format!("the function {name} with {count} arguments is not supported")),
        })
    }
}
