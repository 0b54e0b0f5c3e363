//! PIVOT and UNPIVOT. Both keep the columns that they do not mention, which a star represents.

use super::Parser;
use super::operands::star;
use super::relations::with_alias;
use super::select::filtered;
use crate::spec::{Aggregate, Expr, GroupKind, NameParts, Relation, RelationNode};
use crate::syntax::{Leniency, Parsed};

impl Parser<'_> {
    pub(super) fn is_pivot(&self) -> bool {
        self.is_any(&["PIVOT", "UNPIVOT"])
    }

    /// Either clause, with its alias.
    pub(super) fn pivoted(&mut self, input: Relation) -> Parsed<Relation> {
        let is_pivot = self.expect_any(&["PIVOT", "UNPIVOT"])? == "PIVOT";
        let relation = if is_pivot { self.enclosed(|parser| parser.pivot(input))? } else { self.unpivot(input)? };
        let alias = self.table_alias()?;
        if alias.as_ref().is_some_and(|(_, columns)| !columns.is_empty()) {
            self.lenient(Leniency::PivotAlias);
        }
        Ok(with_alias(relation, alias))
    }

    fn pivot(&mut self, input: Relation) -> Parsed<Relation> {
        let aggregates = self.list(Self::named_expression)?;
        self.expect("FOR")?;
        let names = if self.is("(") { self.enclosed_list(Self::dotted_name)? } else { vec![self.dotted_name()?] };
        let mut columns: Vec<Expr> = names.into_iter().map(Expr::attribute).collect();
        let column = if columns.len() == 1 { columns.remove(0) } else { Expr::function("struct", columns) };
        self.expect("IN")?;
        let values = self.enclosed_list(Self::named_expression)?;

        let (input, kind, grouping) = (Box::new(input), GroupKind::Pivot { column, values }, vec![star(Vec::new())]);
        let aggregate = Aggregate { input, kind, grouping, aggregates, is_select_list: false, having: None };
        Ok(RelationNode::Aggregate(Box::new(aggregate)).into())
    }

    fn unpivot(&mut self, input: Relation) -> Parsed<Relation> {
        let keeps_nulls = self.eat_any(&["INCLUDE NULLS", "EXCLUDE NULLS"]) == Some("INCLUDE NULLS");
        self.expect("(")?;
        let is_several = self.is("(");
        let value_columns = if is_several { self.identifiers()? } else { vec![self.name()?] };
        self.expect("FOR")?;
        let variable_column = self.name()?;
        self.expect("IN")?;
        let groups: Vec<(Vec<NameParts>, Option<String>)> = self.enclosed_list(|parser| {
            let names = if is_several { parser.enclosed_list(Self::dotted_name)? } else { vec![parser.dotted_name()?] };
            Ok((names, (parser.eat("AS") || parser.is_alias(&[])).then(|| parser.identifier()).transpose()?))
        })?;
        self.expect(")")?;

        let mut present = value_columns.iter().map(|name| Expr::function("isnotnull", vec![Expr::attribute([name])]));
        let Some(first) = present.next() else { return self.error() };
        let condition =
            self.chained(first, present.collect(), |left, right| Expr::function("or", vec![left, right]))?;

        let (input, ids) = (Box::new(input), vec![star(groups.iter().flat_map(|(names, _)| names.clone()).collect())]);
        let unpivoted = Relation::new(if is_several {
            let columns = |names: Vec<NameParts>| names.into_iter().map(Expr::attribute).collect();
            let groups = groups.into_iter().map(|(names, alias)| (columns(names), alias)).collect();
            RelationNode::UnpivotSeveral { input, ids, groups, variable_column, value_columns }
        } else {
            let value = |(names, alias): (Vec<NameParts>, Option<String>)| {
                alias.into_iter().fold(Expr::attribute(names.concat()), Expr::alias)
            };
            let values = Some(groups.into_iter().map(value).collect());
            RelationNode::Unpivot { input, ids, values, variable_column, value_column: value_columns.concat() }
        });
        Ok(if keeps_nulls { unpivoted } else { filtered(unpivoted, condition) })
    }
}
