//! SELECT with its clauses, and aliases.

use super::Parser;
use crate::PlanError;
use crate::spec::{Aggregate, Expr, GroupKind, Relation, RelationNode, StructField};
use crate::syntax::{Kind, Parsed};

/// The name of the temporary column for the condition of QUALIFY.
const QUALIFIES: &str = "\u{1}qualifies";

/// The keywords that can follow a select list or a table.
pub(super) const CLAUSES: [&str; 20] = [
    "FROM",
    "WHERE",
    "GROUP",
    "HAVING",
    "WINDOW",
    "QUALIFY",
    "ORDER",
    "SORT",
    "CLUSTER",
    "DISTRIBUTE",
    "LIMIT",
    "OFFSET",
    "UNION",
    "EXCEPT",
    "MINUS",
    "INTERSECT",
    "LATERAL",
    "FOR",
    "INSERT",
    "SELECT",
];

pub(super) fn filtered(input: Relation, condition: Expr) -> Relation {
    RelationNode::Filter { input: Box::new(input), condition }.into()
}

impl Parser<'_> {
    pub(super) fn is_select(&self) -> bool {
        self.is_any(&["SELECT", "MAP", "REDUCE"])
    }

    /// `from` is the relation of a FROM before SELECT.
    pub(super) fn select(&mut self, from: Option<Relation>) -> Parsed<Relation> {
        let (is_distinct, mut list) = self.select_clause()?;
        let mut input = match from {
            Some(from) => from,
            None if self.eat("FROM") => self.relations()?,
            None => self.one_row(&list),
        };
        input = self.lateral_views(input)?;
        if let Some(condition) = self.after("WHERE", Self::expression)? {
            input = filtered(input, condition);
        }
        let groups = self.after("GROUP BY", Self::groups)?;
        let having = self.after("HAVING", Self::expression)?;
        let has_windows = self.window_clause()?;
        let qualify = self.after("QUALIFY", Self::expression)?;
        if qualify.is_some() && !has_windows {
            self.window_clause()?;
        }
        self.grow(1)?;

        let qualifies = qualify.is_some();
        list.extend(qualify.map(|condition| condition.alias(QUALIFIES)));
        let mut query = projected(input, list, groups, having);
        if qualifies {
            let input = Box::new(filtered(query, Expr::attribute([QUALIFIES])));
            query = RelationNode::Drop { input, columns: Vec::new(), column_names: vec![QUALIFIES.to_owned()] }.into();
        }
        Ok(if is_distinct { RelationNode::Distinct { input: Box::new(query) }.into() } else { query })
    }

    /// The input of a SELECT without FROM. In `SELECT a, FROM t` the last column is `FROM`, with the alias `t`.
    fn one_row(&mut self, list: &[Expr]) -> Relation {
        if let [_, .., Expr::Alias { expr, .. }] = list
            && matches!(&**expr, Expr::Attribute { name, .. } if name.concat().eq_ignore_ascii_case("from"))
        {
            let message = "Trailing comma detected in SELECT clause. Remove the trailing comma before the FROM clause.";
            let (class, sql_state) = ("TRAILING_COMMA_IN_SELECT", "42601");
            self.defer(PlanError::Analysis { class, sql_state, message: message.to_owned() });
        }
        RelationNode::OneRow.into()
    }

    /// Whether it has DISTINCT, and the select list.
    pub(super) fn select_clause(&mut self) -> Parsed<(bool, Vec<Expr>)> {
        let after = self.after_parentheses(2);
        let is_script = ["USING", "ROW", "RECORDWRITER"].iter().any(|next| after.is(next));
        if is_script && self.is("SELECT TRANSFORM (") || self.is_any(&["MAP", "REDUCE"]) {
            self.script()?;
            return Ok((false, Vec::new()));
        }
        if !self.eat("SELECT") {
            return self.error();
        }
        let is_distinct = !self.is_last_column() && self.eat_any(&["DISTINCT", "ALL"]) == Some("DISTINCT");
        Ok((is_distinct, self.list(Self::select_item)?))
    }

    /// Whether the next word stands before the clause FROM, and not before a column of that name.
    pub(super) fn is_last_column(&self) -> bool {
        let table = self.peek(2);
        self.peek(0).kind == Kind::Word
            && self.peek(1).is("FROM")
            && (table.is("(") || table.is_name() && !table.is("FROM") && !table.is("AS"))
            && self.is_at(1, "FROM")
    }

    pub(super) fn select_item(&mut self) -> Parsed<Expr> {
        let outer = std::mem::replace(&mut self.state.is_in_select_list, true);
        let item = self.named_expression()?;
        self.state.is_in_select_list = outer;
        Ok(item)
    }

    pub(super) fn named_expression(&mut self) -> Parsed<Expr> {
        let expr = self.expression()?;
        self.aliased(expr)
    }

    pub(super) fn aliased(&mut self, expr: Expr) -> Parsed<Expr> {
        let has_alias = self.eat("AS") || self.is("(") || self.is_alias(&[]);
        if !has_alias {
            return Ok(expr);
        }
        let names = if self.is("(") { self.identifiers()? } else { vec![self.identifier()?] };

        Ok(Expr::Alias { expr: Box::new(expr), names, metadata: None })
    }

    /// Whether an alias without AS follows, and not one of [`CLAUSES`] or of the other keywords.
    pub(super) fn is_alias(&self, keywords: &[&str]) -> bool {
        let is_last = || [",", ")", ";"].iter().any(|next| self.is_at(1, next)) || self.peek(1).kind == Kind::End;
        match self.peek(0).kind {
            Kind::Word => !(self.is_any(&CLAUSES) || self.is_any(keywords)) || is_last() || self.is_last_column(),
            Kind::Name | Kind::Quoted | Kind::String => true,
            _ => false,
        }
    }

    /// `SELECT TRANSFORM (..) USING 'script'`, and Hive's MAP and REDUCE.
    fn script(&mut self) -> Parsed<()> {
        let (start, is_enclosed) = (self.at, self.expect_any(&["SELECT TRANSFORM (", "MAP", "REDUCE"])?.ends_with('('));
        if self.eat_any(&["DISTINCT", "ALL"]).is_some() {
            let message = "The feature is not supported: TRANSFORM with the DISTINCT/ALL clause.";
            self.reject(start, "UNSUPPORTED_FEATURE.TRANSFORM_DISTINCT_ALL", "0A000", message);
        }
        self.expressions()?;
        if is_enclosed {
            self.expect(")")?;
        }
        self.row_format()?;
        self.after("RECORDWRITER", Self::string)?;
        self.expect("USING")?;
        self.string()?;

        let column = |parser: &mut Self| {
            parser.identifier()?;
            if !parser.is_any(&["ROW FORMAT", "RECORDREADER"]) && parser.is_alias(&[]) {
                let mut field = StructField::new("", parser.data_type()?, true);
                while parser.field_option(&mut field)? {}
            }
            Ok(())
        };
        self.after("AS", |parser| if parser.is("(") { parser.enclosed_list(column) } else { parser.list(column) })?;
        self.row_format()?;
        self.after("RECORDREADER", Self::string)?;
        self.refuse("TRANSFORM with a script");
        Ok(())
    }

    /// Hive's ROW FORMAT. Returns whether it was there.
    pub(super) fn row_format(&mut self) -> Parsed<bool> {
        if !self.eat("ROW FORMAT") {
            return Ok(false);
        }
        if self.after("SERDE", Self::string)?.is_some() {
            self.after("WITH SERDEPROPERTIES", Self::properties)?;
            return Ok(true);
        }
        self.expect("DELIMITED")?;
        if self.after("FIELDS TERMINATED BY", Self::string)?.is_some() {
            self.after("ESCAPED BY", Self::string)?;
        }
        for clause in
            ["COLLECTION ITEMS TERMINATED BY", "MAP KEYS TERMINATED BY", "LINES TERMINATED BY", "NULL DEFINED AS"]
        {
            self.after(clause, Self::string)?;
        }
        Ok(true)
    }
}

/// A select list over its input, with GROUP BY and HAVING if there are any.
pub(super) fn projected(
    input: Relation,
    list: Vec<Expr>,
    groups: Option<(GroupKind, Vec<Expr>)>,
    having: Option<Expr>,
) -> Relation {
    let input = Box::new(input);
    if groups.is_none() && having.is_none() {
        return RelationNode::Project { input, expressions: list }.into();
    }
    let (kind, grouping) = groups.unwrap_or((GroupKind::GroupBy, Vec::new()));
    let aggregate = Aggregate { input, kind, grouping, aggregates: list, is_select_list: true, having };
    RelationNode::Aggregate(Box::new(aggregate)).into()
}
