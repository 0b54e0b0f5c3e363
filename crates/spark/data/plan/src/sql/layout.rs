//! Partition transforms, and Iceberg's actions of ALTER TABLE.

use super::Parser;
use super::columns::NOT_ALLOWED;
use crate::spec::{Expr, LayoutChange, NameParts, SortField, Transform};
use crate::syntax::Parsed;

impl Parser<'_> {
    /// Takes the rest of an action on a branch or tag, and returns its name.
    pub(super) fn branch_action(&mut self) -> Option<String> {
        let verbs = ["CREATE OR REPLACE", "CREATE", "REPLACE", "DROP"].into_iter();
        let mut actions = verbs.flat_map(|verb| ["BRANCH", "TAG"].map(|kind| format!("{verb} {kind}")));
        actions.find(|action| self.eat_whole(action)).inspect(|_| _ = self.rest())
    }

    /// Like `eat`, but a phrase that breaks off does not move the place of a syntax error from where Spark has it.
    fn eat_whole(&mut self, phrase: &str) -> bool {
        phrase.split(' ').enumerate().all(|(ahead, word)| self.peek(ahead).is_spelled(&[word])) && self.eat(phrase)
    }

    pub(super) fn layout_change(&mut self) -> Parsed<Option<LayoutChange>> {
        Ok(Some(if self.eat_whole("ADD PARTITION FIELD") {
            LayoutChange::AddPartitionField { transform: self.transform()?, name: self.after("AS", Self::identifier)? }
        } else if self.eat_whole("DROP PARTITION FIELD") {
            LayoutChange::DropPartitionField(self.transform()?)
        } else if self.eat_whole("REPLACE PARTITION FIELD") {
            let from = self.transform()?;
            self.expect("WITH")?;
            LayoutChange::ReplacePartitionField {
                from,
                to: self.transform()?,
                name: self.after("AS", Self::identifier)?,
            }
        } else if self.eat_whole("SET IDENTIFIER FIELDS") {
            LayoutChange::SetIdentifierFields(self.list(Self::dotted_name)?)
        } else if self.eat_whole("DROP IDENTIFIER FIELDS") {
            LayoutChange::DropIdentifierFields(self.list(Self::dotted_name)?)
        } else if self.eat("WRITE") {
            self.write_clauses()?
        } else {
            return Ok(None);
        }))
    }

    fn write_clauses(&mut self) -> Parsed<LayoutChange> {
        const DISTRIBUTED: &str = "DISTRIBUTED BY PARTITION";
        let (mut is_distributed, mut ordering, mut order) = (false, None, Vec::new());
        while let Some(clause) = self.eat_any(&[DISTRIBUTED, "LOCALLY ORDERED BY", "ORDERED BY", "UNORDERED"]) {
            let is_repeated = match clause {
                DISTRIBUTED => std::mem::replace(&mut is_distributed, true),
                _ => ordering.replace(clause).is_some(),
            };
            if is_repeated {
                let message = "Operation not allowed: ALTER TABLE with several clauses of distribution or of ordering.";
                self.reject(self.at - 1, NOT_ALLOWED, "42601", message);
            }
            if clause.ends_with("ORDERED BY") {
                order = self.loose_list(Self::sort_field)?;
            }
        }
        let distribution = match ordering {
            _ if is_distributed => Some("hash"),
            Some("ORDERED BY") => Some("range"),
            Some("UNORDERED") => Some("none"),
            Some(_) => None,
            None => return self.error(),
        };
        Ok(LayoutChange::Write { distribution, order })
    }

    fn sort_field(&mut self) -> Parsed<SortField> {
        let (transform, ascending) = (self.transform()?, self.eat_any(&["ASC", "DESC"]) != Some("DESC"));
        let nulls = self.after("NULLS", |parser| parser.expect_any(&["FIRST", "LAST"]))?;
        Ok(SortField { transform, ascending, nulls_first: nulls.map_or(ascending, |place| place == "FIRST") })
    }

    fn transform(&mut self) -> Parsed<Transform> {
        let name = self.dotted_name()?;
        self.transform_from(name)
    }

    /// The transform that begins with this name of a column or function.
    pub(super) fn transform_from(&mut self, name: NameParts) -> Parsed<Transform> {
        if name.len() > 1 || !self.is("(") {
            return Ok(Transform::identity(name));
        }
        let arguments = self.enclosed_list(|parser| match parser.constant()? {
            Some(constant) => Ok(constant),
            None => parser.dotted_name().map(Expr::attribute),
        })?;
        Ok(Transform::of_call(&name.concat(), &arguments).unwrap_or_else(|error| {
            self.defer(error);
            Transform::identity(name)
        }))
    }
}
