//! INSERT, DELETE, UPDATE and MERGE.

use std::collections::HashSet;

use super::Parser;
use crate::spec::{
    ChangedTable, Expr, MergeAction, MergeActionKind, MergeIntoTable, Relation, RelationNode, Statement,
};
use crate::syntax::{Leniency, Parsed};

/// The columns of a PARTITION clause, each with its value if it has one.
pub(super) type Partition = Vec<(String, Option<Expr>)>;

/// The clauses of INSERT that say which rows it replaces. Only the first allows no alias of the table.
const REPLACEMENTS: [&str; 3] = ["REPLACE WHERE", "REPLACE ON", "REPLACE USING"];

impl Parser<'_> {
    /// A query or a change of rows. Both may begin with WITH.
    pub(super) fn query_or_change(&mut self) -> Parsed<Statement> {
        let (start, definitions) = (self.at, self.definitions()?);
        if self.is_any(&["INSERT", "DELETE", "UPDATE", "MERGE"]) {
            self.state.definitions = definitions;
            let change = self.change();
            self.state.definitions = None;
            return change;
        }

        let (body, query) = (self.at, self.query_after(definitions)?);
        if !self.is("INSERT") || !self.text_since(body).get(..4).is_some_and(|first| first.eq_ignore_ascii_case("FROM"))
        {
            return Ok(Statement::Query(Box::new(query)));
        }
        self.at = start;
        self.inserts_from()
    }

    fn change(&mut self) -> Parsed<Statement> {
        match self.expect_any(&["INSERT", "DELETE", "UPDATE", "MERGE"])? {
            "INSERT" => self.insert(Self::query),
            "DELETE" => {
                self.expect("FROM")?;
                let target = self.changed_table()?;
                let condition = self.after("WHERE", Self::expression)?;
                Ok(Statement::Delete { target, condition })
            }
            "UPDATE" => {
                let target = self.changed_table()?;
                self.expect("SET")?;
                let assignments = self.assignments()?;
                Ok(Statement::Update { target, assignments, condition: self.after("WHERE", Self::expression)? })
            }
            _ => self.merge(),
        }
    }

    /// `FROM t INSERT INTO u SELECT ..`.
    fn inserts_from(&mut self) -> Parsed<Statement> {
        self.state.definitions = self.definitions()?;
        self.expect("FROM")?;
        let from = self.within_definitions(Self::relations)?;
        let insert = |parser: &mut Self, from: Relation| {
            parser.expect("INSERT")?;
            parser.insert(|parser| if parser.is_select() { parser.selects_from(from) } else { parser.error() })
        };

        let first = insert(self, from)?;
        while self.is("INSERT") {
            self.refuse("several INSERTs after one FROM");
            insert(self, RelationNode::OneRow.into())?;
        }
        self.state.definitions = None;
        Ok(first)
    }

    fn insert(&mut self, rows: impl FnOnce(&mut Self) -> Parsed<Relation>) -> Parsed<Statement> {
        if self.eat("WITH SCHEMA EVOLUTION") {
            self.refuse("INSERT WITH SCHEMA EVOLUTION");
        }
        let overwrite = self.eat("OVERWRITE");
        if overwrite && self.is_any(&["DIRECTORY", "LOCAL DIRECTORY"]) {
            self.directory()?;
            return Ok(Statement::Query(Box::new(rows(self)?)));
        }
        if !overwrite {
            self.expect("INTO")?;
        }
        self.eat("TABLE");
        let table = self.dotted_name()?;
        let after_alias = if self.is_at(1, "(") { 2 + self.peek(1).link } else { 1 };
        let has_alias = self.is("AS") || REPLACEMENTS[1..].iter().any(|words| self.is_at(after_alias, words));
        let has_alias = has_alias && self.table_alias()?.is_some();
        if self.is("WITH (") && self.after("WITH", Self::properties)?.is_some() {
            self.refuse("INSERT with options");
        }

        let mut columns = self.inserted_columns()?;
        let partition = self.after("PARTITION", Self::partition)?.unwrap_or_default();
        if !columns.is_empty() && !partition.is_empty() {
            self.lenient(Leniency::ClauseOrder);
        }
        if columns.is_empty() && self.eat("IF NOT EXISTS") {
            self.refuse("INSERT with IF NOT EXISTS");
        }
        let by_name = columns.is_empty() && self.eat("BY NAME");
        if columns.is_empty() && !by_name {
            columns = self.inserted_columns()?;
        }
        if by_name {
            self.refuse("INSERT BY NAME");
        }
        match self.eat_any(&REPLACEMENTS).inspect(|words| self.refuse(format!("INSERT with {words}"))) {
            Some("REPLACE USING") => drop(self.identifiers()?),
            Some(_) => drop(self.expression()?),
            None if has_alias => return self.error(),
            None => {}
        }

        self.state.is_insert = self.is_any(&["VALUES", "VALUE"]);
        let query = Box::new(rows(self)?);
        self.state.is_insert = false;
        Ok(Statement::Insert { table, columns, partition, query, overwrite })
    }

    fn inserted_columns(&mut self) -> Parsed<Vec<String>> {
        if self.is("(") && !self.is_subquery() { self.identifiers() } else { Ok(Vec::new()) }
    }

    /// The target of INSERT OVERWRITE DIRECTORY.
    fn directory(&mut self) -> Parsed<()> {
        self.refuse("INSERT OVERWRITE DIRECTORY");
        self.eat_any(&["DIRECTORY", "LOCAL DIRECTORY"]);
        if !self.is("USING") {
            self.string()?;
        }
        if self.after("USING", Self::dotted_name)?.is_some() {
            self.after("OPTIONS", Self::properties)?;
            return Ok(());
        }
        self.row_format()?;
        self.file_format().map(drop)
    }

    /// Hive's STORED AS and STORED BY. Returns whether one was there.
    pub(super) fn file_format(&mut self) -> Parsed<bool> {
        if self.after("STORED AS INPUTFORMAT", Self::string)?.is_some() {
            self.expect("OUTPUTFORMAT")?;
            self.string()?;
        } else if self.after("STORED BY", Self::string)?.is_some() {
            self.after("WITH SERDEPROPERTIES", Self::properties)?;
        } else {
            return Ok(self.after("STORED AS", Self::name)?.is_some());
        }
        Ok(true)
    }

    /// What follows PARTITION.
    pub(super) fn partition(&mut self) -> Parsed<Partition> {
        let (start, mut names) = (self.at - 1, HashSet::new());
        self.enclosed_list(|parser| {
            let name = parser.name()?;
            if !names.insert(name.to_lowercase()) {
                parser.reject(start, "DUPLICATE_KEY", "23505", &format!("Found duplicate keys `{name}`."));
            }
            let value = parser.eat_any(&["=", "=="]).map(|_| parser.expression()).transpose()?;
            Ok((name, value))
        })
    }

    fn changed_table(&mut self) -> Parsed<ChangedTable> {
        let name = self.dotted_name()?;
        // Spark would take the WHERE of `DELETE FROM t WHERE` for an alias, and delete all rows.
        let columns = self.at + 1 + usize::from(self.peek(0).is("AS"));
        let alias = if self.peek(0).is_spelled(&["WHERE"]) { None } else { self.table_alias()? };
        if alias.as_ref().is_some_and(|(_, columns)| !columns.is_empty()) {
            self.reject(
                columns,
                "COLUMN_ALIASES_NOT_ALLOWED",
                "42601",
                "The changed table cannot have column aliases.",
            );
        }
        if self.is("WITH (") && self.after("WITH", Self::properties)?.is_some() {
            self.refuse("options of a changed table");
        }
        Ok(ChangedTable { alias: alias.map(|(alias, _)| alias), ..name.into() })
    }

    fn assignments(&mut self) -> Parsed<Vec<(Expr, Expr)>> {
        self.list(|parser| {
            let column = Expr::attribute(parser.dotted_name()?);
            parser.expect_any(&["=", "=="])?;
            Ok((column, parser.expression()?))
        })
    }

    fn merge(&mut self) -> Parsed<Statement> {
        let (start, with_schema_evolution) = (self.at - 1, self.eat("WITH SCHEMA EVOLUTION"));
        self.expect("INTO")?;
        let target = self.changed_table()?;
        self.expect("USING")?;
        let source = self.within_definitions(Self::primary_relation)?;
        self.expect("ON")?;
        let condition = self.expression()?;

        let matched = self.merge_actions(&["WHEN MATCHED"], &["DELETE", "UPDATE SET *", "UPDATE SET"])?;
        let not_matched =
            self.merge_actions(&["WHEN NOT MATCHED BY TARGET", "WHEN NOT MATCHED"], &["INSERT *", "INSERT"])?;
        let not_matched_by_source = self.merge_actions(&["WHEN NOT MATCHED BY SOURCE"], &["DELETE", "UPDATE SET"])?;
        if self.is("WHEN") {
            return Err(self.syntax_error(": the order of clauses is MATCHED, NOT MATCHED, NOT MATCHED BY SOURCE"));
        }
        if matched.is_empty() && not_matched.is_empty() && not_matched_by_source.is_empty() {
            let message = "There must be at least one WHEN clause in a MERGE statement.";
            self.reject(start, "MERGE_WITHOUT_WHEN", "42601", message);
        }

        let merge = MergeIntoTable {
            target,
            source,
            condition,
            matched,
            not_matched,
            not_matched_by_source,
            with_schema_evolution,
        };
        Ok(Statement::Merge(Box::new(merge)))
    }

    /// The clauses that begin with one of `openings` and have one of `actions`.
    fn merge_actions(&mut self, openings: &[&str], actions: &[&str]) -> Parsed<Vec<MergeAction>> {
        const BY_SOURCE: &str = "WHEN NOT MATCHED BY SOURCE";
        let mut clauses = Vec::new();
        while self.is(BY_SOURCE) == openings.contains(&BY_SOURCE) && self.eat_any(openings).is_some() {
            let condition = self.after("AND", Self::expression)?;
            self.expect("THEN")?;
            let kind = match self.expect_any(actions)? {
                "DELETE" => MergeActionKind::Delete,
                "UPDATE SET *" => MergeActionKind::UpdateStar,
                "UPDATE SET" => MergeActionKind::Update(self.assignments()?),
                "INSERT *" => MergeActionKind::InsertStar,
                _ => MergeActionKind::Insert(self.merge_insert()?),
            };
            clauses.push(MergeAction { condition, kind });
        }
        Ok(clauses)
    }

    fn merge_insert(&mut self) -> Parsed<Vec<(Expr, Expr)>> {
        let (start, names) = (self.at, self.enclosed_list(Self::dotted_name)?);
        self.expect("VALUES")?;
        let values = self.enclosed(Self::expressions)?;
        if names.len() != values.len() {
            let message = "The number of inserted values cannot match the fields.";
            self.reject(start, "_LEGACY_ERROR_TEMP_0006", "42601", message);
        }
        Ok(names.into_iter().map(Expr::attribute).zip(values).collect())
    }
}
