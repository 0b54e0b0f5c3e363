//! The clause FROM: tables, joins, samples and lateral views.

use super::Parser;
use super::query::closed;
use super::select::CLAUSES;
use crate::spec::{DataType, Expr, Join, JoinCriteria, JoinKind, Literal, Options, Relation, RelationNode, TableRead};
use crate::syntax::{Kind, Leniency, Parsed};

/// The keywords that can follow a table, beside [`CLAUSES`] and [`NO_ALIASES`].
const AFTER_TABLE: [&str; 13] = [
    "PIVOT",
    "UNPIVOT",
    "TABLESAMPLE",
    "SET",
    "WITH",
    "MAP",
    "REDUCE",
    "REPLACE",
    "BIN BY",
    "ASOF JOIN",
    "MATCH_CONDITION",
    "APPROX NEAREST",
    "EXACT NEAREST",
];

/// The words that are never the alias of a table.
const NO_ALIASES: [&str; 16] = [
    "ANTI",
    "CROSS",
    "EXCEPT",
    "FULL",
    "INNER",
    "INTERSECT",
    "JOIN",
    "LATERAL",
    "LEFT",
    "MINUS",
    "NATURAL",
    "ON",
    "RIGHT",
    "SEMI",
    "UNION",
    "USING",
];

const JOINS: [(&str, JoinKind); 13] = [
    ("JOIN", JoinKind::Inner),
    ("INNER", JoinKind::Inner),
    ("CROSS", JoinKind::Cross),
    ("LEFT SEMI", JoinKind::LeftSemi),
    ("SEMI", JoinKind::LeftSemi),
    ("LEFT ANTI", JoinKind::LeftAnti),
    ("ANTI", JoinKind::LeftAnti),
    ("LEFT OUTER", JoinKind::LeftOuter),
    ("LEFT", JoinKind::LeftOuter),
    ("RIGHT OUTER", JoinKind::RightOuter),
    ("RIGHT", JoinKind::RightOuter),
    ("FULL OUTER", JoinKind::FullOuter),
    ("FULL", JoinKind::FullOuter),
];

/// A table's alias, and the new names of its columns.
type Alias = (String, Vec<String>);

fn join(left: Relation, right: Relation, kind: JoinKind, criteria: JoinCriteria, is_lateral: bool) -> Relation {
    RelationNode::Join(Join { left: Box::new(left), right: Box::new(right), kind, criteria, is_lateral }).into()
}

pub(super) fn with_alias(input: Relation, alias: Option<Alias>) -> Relation {
    match alias {
        Some((alias, columns)) => RelationNode::SubqueryAlias { input: Box::new(input), alias, columns }.into(),
        None => input,
    }
}

impl Parser<'_> {
    /// What follows FROM. By default `a, b JOIN c` joins `c` to the product of `a` and `b`.
    pub(super) fn relations(&mut self) -> Parsed<Relation> {
        let mut relation = self.relation()?;
        while self.eat(",") {
            let is_lateral = self.eat("LATERAL");
            let right =
                if self.dialect.join_precedes_comma { self.nested(Self::relation)? } else { self.primary_relation()? };
            self.grow(1)?;
            relation = self.joins(join(relation, right, JoinKind::Cross, JoinCriteria::None, is_lateral))?;
        }
        relation = self.lateral_views(relation)?;
        // After the lateral views there can only be PIVOT and UNPIVOT.
        if self.is_pivot() { self.pivoted(relation) } else { Ok(relation) }
    }

    fn relation(&mut self) -> Parsed<Relation> {
        self.eat("LATERAL");
        let first = self.primary_relation()?;
        self.joins(first)
    }

    /// The joins and pivots that follow a relation.
    fn joins(&mut self, mut relation: Relation) -> Parsed<Relation> {
        loop {
            if self.refused_extension()? {
                continue;
            }
            relation = match (self.is_join(), self.is_pivot()) {
                (true, _) => self.join(relation)?,
                (_, true) => self.pivoted(relation)?,
                _ => return Ok(relation),
            };
            self.grow(1)?;
        }
    }

    pub(super) fn is_join(&self) -> bool {
        self.peek(0).kind == Kind::Word && (self.is("NATURAL") || JOINS.iter().any(|(words, _)| self.is(words)))
    }

    pub(super) fn join(&mut self, left: Relation) -> Parsed<Relation> {
        let (start, is_natural) = (self.at, self.eat("NATURAL"));
        let Some((words, kind)) = JOINS.into_iter().find(|(words, _)| self.eat(words)) else { return self.error() };
        if words != "JOIN" {
            self.expect("JOIN")?;
        }
        if is_natural && kind == JoinKind::Cross {
            self.reject(
                start,
                "INCOMPATIBLE_JOIN_TYPES",
                "42613",
                "The join types NATURAL and CROSS are incompatible.",
            );
        }

        let (is_lateral, right) = (self.eat("LATERAL"), self.primary_relation()?);
        let criteria = if is_natural { JoinCriteria::Natural } else { self.join_criteria()? };
        if is_lateral && matches!(criteria, JoinCriteria::Natural | JoinCriteria::Using(_)) {
            self.lenient(Leniency::JoinForm);
        }
        Ok(join(left, right, kind, criteria, is_lateral))
    }

    pub(super) fn join_criteria(&mut self) -> Parsed<JoinCriteria> {
        if let Some(names) = self.after("USING", Self::identifiers)? {
            return Ok(JoinCriteria::Using(names));
        }
        self.refused_nearest()?;
        Ok(self.after("ON", Self::expression)?.map_or(JoinCriteria::None, JoinCriteria::On))
    }

    /// A table, a function, VALUES or something in parentheses, with its sample and alias.
    pub(super) fn primary_relation(&mut self) -> Parsed<Relation> {
        self.nested(|parser| {
            if parser.is("VALUES") && !parser.is_table_name() && parser.eat("VALUES") {
                return parser.inline_table();
            }
            let is_query = parser.is_subquery();
            let mut relation = match (is_query, parser.is("(")) {
                (true, _) => parser.enclosed(Self::query)?,
                (_, true) => parser.enclosed(Self::relation)?,
                _ if parser.is_stream() => parser.stream()?,
                _ if let Some(refused) = parser.refused_table()? => refused,
                _ => parser.table_or_function()?,
            };

            let is_sampled = parser.eat("TABLESAMPLE");
            if is_sampled {
                relation = parser.sampled(relation)?;
            }
            relation = parser.stream_clauses(relation)?;
            relation = match parser.table_alias()? {
                None if is_query => closed(relation),
                alias => with_alias(relation, alias),
            };
            let is_late = !is_sampled && parser.eat_lenient("TABLESAMPLE", Leniency::ClauseOrder);
            if is_late { parser.sampled(relation) } else { Ok(relation) }
        })
    }

    /// Whether the next word, which may be a keyword, is followed by a clause, or by an alias and no more of an expression.
    pub(super) fn is_table_name(&self) -> bool {
        let is_constant = self.peek(1).is_spelled(&["NULL", "TRUE", "FALSE", "CURRENT_DATE", "CURRENT_TIMESTAMP"]);
        self.ends_table(1) || self.peek(1).is("AS") || self.peek(1).is_name() && !is_constant && self.ends_table(2)
    }

    /// Whether a token can only follow a table and its alias.
    pub(super) fn ends_table(&self, ahead: usize) -> bool {
        let token = self.peek(ahead);
        let is_join = token.is_spelled(&NO_ALIASES) && !self.peek(ahead + 1).is("(");
        is_join || token.is_spelled(&CLAUSES) || token.kind == Kind::End || token.is(")") || token.is(";")
    }

    pub(super) fn table_alias(&mut self) -> Parsed<Option<Alias>> {
        let has_as = self.eat("AS");
        if !has_as && (self.peek(0).is_spelled(&NO_ALIASES) || !self.is_alias(&AFTER_TABLE)) {
            return Ok(None);
        }
        Ok(Some((self.name()?, self.column_aliases()?)))
    }

    /// The names in parentheses after that of a table, if there are any.
    pub(super) fn column_aliases(&mut self) -> Parsed<Vec<String>> {
        let column = |parser: &mut Self| {
            let name = parser.identifier()?;
            if parser.dialect.is_stored && parser.peek(0).is_name() {
                parser.data_type()?;
            }
            Ok(name)
        };
        if self.is("(") && !self.is_subquery() { self.enclosed_list(column) } else { Ok(Vec::new()) }
    }

    pub(super) fn table_or_function(&mut self) -> Parsed<Relation> {
        let mut length = 1;
        while self.is_at(length, ".") {
            length += 2;
        }
        if !self.is_at(length, "(") {
            return self.table(true);
        }
        let name = self.dotted_name()?.join(".").to_lowercase();
        if name == "cloud_files" && self.state.expectations.is_some() {
            self.refuse("Auto Loader's cloud_files; use STREAM of a table of files");
        }
        Ok(RelationNode::TableFunction { name, arguments: self.arguments(Self::argument)? }.into())
    }

    /// A table's name, with time travel. Only in FROM can it have options.
    pub(super) fn table(&mut self, is_in_from: bool) -> Parsed<Relation> {
        let name = self.dotted_name()?;
        if let [unqualified] = name.as_slice() {
            self.state.tables.push(unqualified.clone());
        }
        self.refused_history()?;
        let mut options = self.time_travel()?;
        if is_in_from && self.is("WITH (") && self.eat("WITH") {
            options.extend(self.properties()?);
        }
        Ok(self.read(TableRead { name, options, is_streaming: false }))
    }

    /// Notes the read among those of the statement.
    pub(super) fn read(&mut self, read: TableRead) -> Relation {
        self.state.reads.push(read.clone());
        let TableRead { name, options, is_streaming } = read;
        RelationNode::ReadTable { name, options, is_streaming }.into()
    }

    /// `VERSION AS OF` or `TIMESTAMP AS OF`, as an option of the reader.
    pub(super) fn time_travel(&mut self) -> Parsed<Options> {
        let ahead = usize::from(self.peek(0).is("FOR"));
        let is_kind = |kinds: [&str; 2]| kinds.iter().any(|kind| self.is_at(ahead, kind));
        let option = match self.is_at(ahead + 1, "AS OF") {
            true if is_kind(["VERSION", "SYSTEM_VERSION"]) => "versionAsOf",
            true if is_kind(["TIMESTAMP", "SYSTEM_TIME"]) => "timestampAsOf",
            _ => return Ok(Vec::new()),
        };
        self.at += ahead + 3;

        let point = match option {
            "versionAsOf" => self.constant()?.map_or_else(|| self.error(), Ok)?,
            _ => self.value()?,
        };
        let point = match point {
            Expr::Cast { expr, data_type: DataType::Date | DataType::Timestamp, .. } => *expr,
            other => other,
        };
        let point = match point {
            Expr::Literal(Literal::String(text)) => text,
            Expr::Literal(Literal::Integer(number)) => number.to_string(),
            Expr::Literal(Literal::Long(number)) => number.to_string(),
            _ => {
                self.refuse("time travel by anything but a literal");
                String::new()
            }
        };
        Ok(vec![(option.to_owned(), point)])
    }

    /// What follows VALUES. As in Spark, a struct is a row, unless it is inserted or gets one name.
    pub(super) fn inline_table(&mut self) -> Parsed<Relation> {
        let (rows, alias) = (self.expressions()?, self.table_alias()?);
        let has_one_column = self.state.is_insert || alias.as_ref().is_some_and(|(_, columns)| columns.len() == 1);
        let unnamed = |value| if let Expr::Alias { expr, .. } = value { *expr } else { value };
        let row = |row| match row {
            Expr::Function(row)
                if row.name == "row" || row.name == "struct" && (row.is_internal || !has_one_column) =>
            {
                row.arguments.into_iter().map(unnamed).collect()
            }
            value => vec![value],
        };
        Ok(with_alias(RelationNode::Values { rows: rows.into_iter().map(row).collect() }.into(), alias))
    }

    /// What follows TABLESAMPLE.
    pub(super) fn sampled(&mut self, input: Relation) -> Parsed<Relation> {
        self.eat_any(&["SYSTEM", "BERNOULLI"]);
        self.expect("(")?;
        let (start, input, mut fraction, mut rows) = (self.at, Box::new(input), 1.0, None);
        if self.eat("BUCKET") {
            fraction = self.number()?;
            self.expect("OUT OF")?;
            fraction /= self.number::<f64>()?;
            if self.after("ON", Self::operand)?.is_some() {
                self.refuse("TABLESAMPLE with BUCKET and ON");
            }
        } else if self.is_at(1, "PERCENT") || self.is("-") && self.is_at(2, "PERCENT") {
            fraction = if self.eat("-") { -self.number::<f64>()? } else { self.number()? } / 100.0;
            self.expect("PERCENT")?;
        } else if self.peek(0).kind == Kind::Number && self.is_at(1, ")") {
            if !self.dialect.is_stored {
                let size = &self.peek(0).text;
                let message = format!(
                    "{size} is not a valid byte length literal, expected syntax: DIGIT+ ('B' | 'K' | 'M' | 'G')."
                );
                self.reject(start, "_LEGACY_ERROR_TEMP_0016", "42601", &message);
            }
            fraction = self.number::<f64>()? / 100.0;
        } else {
            rows = (!self.is(")")).then(|| self.expression()).transpose()?;
            if !self.eat("ROWS") {
                let message = "TABLESAMPLE needs a number of ROWS, PERCENT or a BUCKET.";
                self.reject(start, "_LEGACY_ERROR_TEMP_0015", "0A000", message);
            }
        }
        self.expect(")")?;
        let seed = (self.eat("REPEATABLE") || self.is("SEED (") && self.eat_lenient("SEED", Leniency::Synonym))
            .then(|| self.enclosed(Self::number))
            .transpose()?;

        if !(0.0..=1.0).contains(&fraction) {
            let message = format!("Sampling fraction ({fraction}) must be on interval [0, 1].");
            self.reject(start, "INVALID_TABLESAMPLE_FRACTION", "22023", &message);
        }
        Ok(Relation::new(match rows {
            Some(limit) => RelationNode::Limit { input, limit },
            None => RelationNode::Sample {
                input,
                lower_bound: 0.0,
                upper_bound: fraction,
                with_replacement: false,
                seed,
                deterministic_order: false,
            },
        }))
    }

    pub(super) fn lateral_views(&mut self, mut input: Relation) -> Parsed<Relation> {
        while self.eat("LATERAL VIEW") {
            let (outer, name) = (self.eat("OUTER"), self.separated(".", Self::name)?.join("."));
            let generator = Expr::function(name.to_lowercase(), self.arguments(Self::argument)?);
            // `explode(xs) AS x` names no table: Spark takes AS for its name.
            let alias = if self.is("AS") { None } else { Some(self.name()?) };
            let has_columns = self.eat("AS") || self.is_alias(&AFTER_TABLE);
            let columns = if has_columns { self.list(Self::name)? } else { Vec::new() };
            input = RelationNode::LateralView { input: Box::new(input), generator, outer, alias, columns }.into();
            self.grow(1)?;
        }
        Ok(input)
    }
}
