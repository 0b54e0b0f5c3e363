//! OVER, and the clause WINDOW. A window is defined after its use, so a text with that clause is parsed twice, and
//! a third time if a definition uses a later one.

use std::collections::{HashMap, HashSet};

use super::Parser;
use crate::PlanError;
use crate::spec::{Expr, FrameBound, SortOrder, Window, WindowFrame};
use crate::syntax::Parsed;

#[derive(Clone, Default)]
struct Specification {
    partition_by: Vec<Expr>,
    order_by: Vec<SortOrder>,
    frame: Option<WindowFrame>,
    /// See [`Parser::size`].
    size: usize,
}

#[derive(Default)]
pub(super) struct Windows {
    /// By the number of their scope, and their name in lower case.
    defined: HashMap<(usize, String), Specification>,
    /// The numbers of the enclosing queries and SELECTs.
    scopes: Vec<usize>,
    scope_count: usize,
    undefined: Option<String>,
}

impl Parser<'_> {
    pub(super) fn with_named_windows<T>(&mut self, rule: impl Fn(&mut Self) -> Parsed<T>) -> Parsed<T> {
        let mut parsed = rule(self)?;
        for pass in 0..2 {
            if self.state.windows.defined.is_empty() || pass > 0 && self.state.windows.undefined.is_none() {
                break;
            }
            (self.state.windows.scope_count, self.state.windows.undefined) = (0, None);
            self.restart();
            parsed = rule(self)?;
        }
        if let Some(name) = self.state.windows.undefined.take() {
            let message = format!("Window specification is not defined in the WINDOW clause for {name}.");
            self.defer(PlanError::Analysis { class: "MISSING_WINDOW_SPECIFICATION", sql_state: "42P20", message });
        }
        Ok(parsed)
    }

    /// Parses what may have a WINDOW clause of its own.
    pub(super) fn window_scope<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        let windows = &mut self.state.windows;
        windows.scope_count += 1;
        windows.scopes.push(windows.scope_count);
        let parsed = rule(self)?;
        self.state.windows.scopes.pop();
        Ok(parsed)
    }

    /// Returns whether the clause was there.
    pub(super) fn window_clause(&mut self) -> Parsed<bool> {
        let scope = self.state.windows.scopes.last().copied().unwrap_or_default();
        let mut names = HashSet::new();
        let definition = |parser: &mut Self| {
            let (start, name) = (parser.at, parser.identifier()?.to_lowercase());
            parser.expect("AS")?;
            if !names.insert(name.clone()) {
                let message = format!("Invalid SQL syntax: The definition of window `{name}` is repetitive.");
                parser.reject(start, "INVALID_SQL_SYNTAX.REPETITIVE_WINDOW_DEFINITION", "42000", &message);
            }
            let (undefined, specification) = (parser.state.windows.undefined.take(), parser.specification()?);
            let windows = &mut parser.state.windows;
            if windows.undefined.is_none() {
                windows.defined.insert((scope, name), specification);
                windows.undefined = undefined;
            }
            Ok(())
        };
        Ok(self.after("WINDOW", |parser| parser.list(definition))?.is_some())
    }

    /// What follows OVER.
    pub(super) fn window(&mut self, function: Expr) -> Parsed<Expr> {
        let Specification { partition_by, order_by, frame, .. } = self.specification()?;
        Ok(Expr::Window(Box::new(Window { function, partition_by, order_by, frame })))
    }

    fn specification(&mut self) -> Parsed<Specification> {
        if !self.is("(") {
            return self.named_window();
        }
        if self.peek(1).is_name() && self.is_at(2, ")") {
            return self.enclosed(Self::named_window);
        }

        let (start, mut window) = (self.size(), Specification::default());
        self.expect("(")?;
        let partitioning = self.eat_any(&["PARTITION BY", "DISTRIBUTE BY", "CLUSTER BY"]);
        if partitioning.is_some() {
            window.partition_by = self.expressions()?;
        }
        if partitioning != Some("CLUSTER BY") && self.eat_any(&["ORDER BY", "SORT BY"]).is_some() {
            window.order_by = self.list(Self::sort_order)?;
        }
        window.frame = self.eat_any(&["ROWS", "RANGE"]).map(|unit| self.frame(unit == "ROWS")).transpose()?;
        self.expect(")")?;
        Ok(Specification { size: self.size() - start, ..window })
    }

    fn named_window(&mut self) -> Parsed<Specification> {
        let (name, windows) = (self.name()?, &mut self.state.windows);
        let found = windows.scopes.iter().rev().find_map(|scope| windows.defined.get(&(*scope, name.to_lowercase())));
        let Some(found) = found.cloned() else {
            windows.undefined.get_or_insert(name);
            return Ok(Specification::default());
        };
        self.copy(found.size)?;
        Ok(found)
    }

    fn frame(&mut self, is_rows: bool) -> Parsed<WindowFrame> {
        let has_upper = self.eat("BETWEEN");
        let (lower, mut upper) = (self.bound("PRECEDING")?, FrameBound::CurrentRow);
        if has_upper {
            self.expect("AND")?;
            upper = self.bound("FOLLOWING")?;
        }
        Ok(WindowFrame { is_rows, lower, upper })
    }

    /// `open_side` is the side on which the bound may be UNBOUNDED.
    fn bound(&mut self, open_side: &str) -> Parsed<FrameBound> {
        if self.eat("CURRENT ROW") {
            return Ok(FrameBound::CurrentRow);
        }
        let distance = (!self.eat("UNBOUNDED")).then(|| self.expression()).transpose()?;
        Ok(match (distance, self.expect_any(&["PRECEDING", "FOLLOWING"])?) {
            (None, side) => {
                if side != open_side {
                    let message = format!("This bound of a window's frame cannot be UNBOUNDED {side}.");
                    let class = "DATATYPE_MISMATCH.SPECIFIED_WINDOW_FRAME_INVALID_BOUND";
                    self.defer(PlanError::Analysis { class, sql_state: "42K09", message });
                }
                FrameBound::Unbounded
            }
            (Some(distance), "FOLLOWING") => FrameBound::Value(distance),
            (Some(distance), _) => FrameBound::Value(Expr::function("negative", vec![distance])),
        })
    }
}
