//! Resolves the clauses of a MERGE and expands their stars.

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{Expr, JoinCriteria, JoinKind, MergeAction, MergeActionKind, MergeIntoTable};
use andiron_planner::Resolved;
use andiron_values::{Exception, SparkError, collation};

use super::queries::SOURCE;
use crate::Dialect;
use crate::assignments::{Action, SetItem, assigned_path, set_items};
use crate::relations::{filtered, has_subquery, is_volatile, joined};

/// The kind of rows that a clause applies to. Its expressions see only the sides of the join that these rows have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    Matched,
    NotMatched,
    NotMatchedBySource,
}

impl When {
    pub const ALL: [Self; 3] = [Self::Matched, Self::NotMatched, Self::NotMatchedBySource];

    pub(crate) fn clauses(self, merge: &MergeIntoTable) -> &[MergeAction] {
        match self {
            Self::Matched => &merge.matched,
            Self::NotMatched => &merge.not_matched,
            Self::NotMatchedBySource => &merge.not_matched_by_source,
        }
    }
}

/// A WHEN clause.
pub struct WhenClause {
    pub when: When,
    pub condition: Option<Expr>,
    pub action: Action,
    pub items: Vec<SetItem>,
}

/// What a condition of a MERGE may not have, since it is evaluated more than once for a row, or in a join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Forbidden {
    Aggregate,
    NonDeterministic,
    Subquery,
}

/// Refuses a MERGE without clauses, or with one that no row can reach.
pub fn check_clauses(merge: &MergeIntoTable) -> Result<(), SparkError> {
    if When::ALL.iter().all(|when| when.clauses(merge).is_empty()) {
        let message = "There must be at least one WHEN clause in a MERGE statement.";
        return Err(SparkError::analysis("DELTA_MERGE_MISSING_WHEN", "42601", message));
    }

    for (when, name) in When::ALL.into_iter().zip(["MATCHED", "NOT MATCHED BY TARGET", "NOT MATCHED BY SOURCE"]) {
        if when.clauses(merge).iter().rev().skip(1).any(|clause| clause.condition.is_none()) {
            let class = format!("NON_LAST_{}_CLAUSE_OMIT_CONDITION", name.replace(' ', "_"));
            let message = format!(
                "When there are more than one {name} clauses in a MERGE statement, only the last {name} clause can omit \
                 the condition."
            );
            return Err(SparkError::new(Exception::Parse, &class, "42613", message));
        }
    }
    Ok(())
}

/// The relations that the names in a MERGE can refer to.
pub struct Analyzer<'a> {
    pub session: &'a dyn ConnectorSession,
    pub dialect: &'a dyn Dialect,
    pub target: &'a Resolved,
    pub source: &'a Resolved,
    /// The columns or fields that `UPDATE SET *` assigns.
    pub update_star: &'a [Vec<String>],
    pub insert_star: &'a [Vec<String>],
    /// Whether a clause may assign to a column that only the source has.
    pub evolves: bool,
}

impl Analyzer<'_> {
    /// The clauses in the order of [`When::ALL`].
    pub async fn clauses(&self, merge: &MergeIntoTable) -> Result<Vec<WhenClause>, SparkError> {
        let both = [self.target.clone(), self.source.clone()];
        let both =
            self.session.resolved_over_all(both, |sides| joined(sides, JoinKind::Cross, JoinCriteria::None)).await?;
        self.check_condition(&merge.condition, &both, "search").await?;

        let mut clauses = Vec::new();
        for (when, scope) in When::ALL.into_iter().zip([&both, self.source, self.target]) {
            for clause in when.clauses(merge) {
                clauses.push(self.clause(when, clause, scope).await?);
            }
        }
        Ok(clauses)
    }

    async fn clause(&self, when: When, clause: &MergeAction, scope: &Resolved) -> Result<WhenClause, SparkError> {
        let (action, name) = match clause.kind {
            MergeActionKind::Delete => (Action::Delete, "DELETE"),
            MergeActionKind::Update(_) | MergeActionKind::UpdateStar => (Action::Update, "UPDATE"),
            MergeActionKind::Insert(_) | MergeActionKind::InsertStar => (Action::Insert, "INSERT"),
        };
        let is_allowed = match when {
            When::Matched => action != Action::Insert,
            When::NotMatched => action == Action::Insert,
            When::NotMatchedBySource => action != Action::Insert && clause.kind != MergeActionKind::UpdateStar,
        };
        if !is_allowed {
            return Err(SparkError::unsupported(format!("this {name} in this kind of WHEN clause")));
        }

        let clause_name = format!("{name} clause");
        let mut items = match &clause.kind {
            MergeActionKind::Delete => Vec::new(),
            MergeActionKind::Update(list) | MergeActionKind::Insert(list) => {
                self.listed_items(when, list, scope, &clause_name).await?
            }
            MergeActionKind::UpdateStar => self.star_items(self.update_star, &clause_name).await?,
            MergeActionKind::InsertStar => self.star_items(self.insert_star, &clause_name).await?,
        };
        // The expressions compare by the source's collations, but the table gets only the text.
        for item in &mut items {
            item.data_type = collation::plain(&item.data_type);
        }
        if let Some(condition) = &clause.condition {
            self.check_condition(condition, scope, name).await?;
        }

        let items = if action == Action::Insert { self.dialect.insert_items(items)? } else { items };
        Ok(WhenClause { when, condition: clause.condition.clone(), action, items })
    }

    async fn listed_items(
        &self,
        when: When,
        list: &[(Expr, Expr)],
        scope: &Resolved,
        clause_name: &str,
    ) -> Result<Vec<SetItem>, SparkError> {
        let mut assignments = Vec::with_capacity(list.len());
        for (column, value) in list {
            let path = match assigned_path(self.session, self.dialect, self.target, column).await {
                Err(error)
                    if self.evolves && when != When::NotMatchedBySource && error.exception() == Exception::Analysis =>
                {
                    let path = assigned_path(self.session, self.dialect, self.source, column).await;
                    path.map_err(|error| self.dialect.in_clause(error, clause_name, self.source))?
                }
                path => path.map_err(|error| self.dialect.in_clause(error, clause_name, self.target))?,
            };
            assignments.push((path, value.clone()));
        }
        set_items(self.session, scope, assignments)
            .await
            .map_err(|error| self.dialect.in_clause(error, clause_name, scope))
    }

    async fn star_items(&self, paths: &[Vec<String>], clause_name: &str) -> Result<Vec<SetItem>, SparkError> {
        let assignments = paths.iter().map(|path| (path.clone(), Expr::attribute(path))).collect();
        let items = set_items(self.session, self.source, assignments).await;
        let mut items = items.map_err(|error| self.dialect.in_clause(error, clause_name, self.source))?;
        for item in &mut items {
            item.value = Expr::attribute([SOURCE.to_owned()].into_iter().chain(item.path.clone()));
        }
        Ok(items)
    }

    async fn check_condition(&self, condition: &Expr, scope: &Resolved, name: &str) -> Result<(), SparkError> {
        let refusal = |found| self.dialect.refusal(found, name, &self.session.expression_text(condition));
        let rows = self.session.resolved_over(scope.clone(), |rows| filtered(rows, condition.clone())).await;
        let rows = rows.map_err(|error| match error.class() {
            Some("INVALID_WHERE_CONDITION") => refusal(Forbidden::Aggregate).unwrap_or(error),
            _ => self.dialect.in_clause(error, &format!("{name} condition"), scope),
        })?;

        let found =
            [(is_volatile(&rows)?, Forbidden::NonDeterministic), (has_subquery(condition), Forbidden::Subquery)];
        found.into_iter().filter(|(is_found, _)| *is_found).find_map(|(_, found)| refusal(found)).map_or(Ok(()), Err)
    }
}
