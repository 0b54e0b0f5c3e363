//! Resolves the clauses of a MERGE, expands their stars, and finds the columns that schema evolution adds.

use andiron_connectors::connector::ConnectorSession;
use andiron_plan::spec::{
    DataType as SparkType, Expr, JoinCriteria, JoinKind, MergeAction, MergeActionKind, MergeIntoTable, StructField,
    StructType,
};
use andiron_planner::Resolved;
use andiron_traversal::TraversePlan as _;
use andiron_values::error::quote_name;
use andiron_values::{Exception, SparkError};
use datafusion::common::tree_node::TreeNodeRecursion;

use super::super::assign::Assignment;
use super::super::clause::{Action, SetItem, assigned_path, set_items};
use super::super::schema::{self, same_name};
use super::super::{mapping, replace, rules};
use super::queries::{SOURCE, joined};

/// The kind of rows that a clause applies to. Its expressions see only the sides of the join that these rows have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum When {
    Matched,
    NotMatched,
    NotMatchedBySource,
}

impl When {
    pub(super) const ALL: [Self; 3] = [Self::Matched, Self::NotMatched, Self::NotMatchedBySource];

    fn clauses(self, merge: &MergeIntoTable) -> &[MergeAction] {
        match self {
            Self::Matched => &merge.matched,
            Self::NotMatched => &merge.not_matched,
            Self::NotMatchedBySource => &merge.not_matched_by_source,
        }
    }
}

/// A WHEN clause.
pub(super) struct WhenClause {
    pub(super) when: When,
    pub(super) condition: Option<Expr>,
    pub(super) action: Action,
    pub(super) items: Vec<SetItem>,
}

/// Refuses a MERGE without clauses, or with one that no row can reach.
pub(super) fn check_clauses(merge: &MergeIntoTable) -> Result<(), SparkError> {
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
pub(super) struct Analyzer<'a> {
    pub(super) session: &'a dyn ConnectorSession,
    /// The schema in the log.
    pub(super) table: &'a StructType,
    pub(super) target: &'a Resolved,
    pub(super) source: &'a Resolved,
    pub(super) evolves: bool,
}

impl Analyzer<'_> {
    /// The clauses in the order of [`When::ALL`].
    pub(super) async fn clauses(&self, merge: &MergeIntoTable) -> Result<Vec<WhenClause>, SparkError> {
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
        let items = match &clause.kind {
            MergeActionKind::Delete => Vec::new(),
            MergeActionKind::Update(list) | MergeActionKind::Insert(list) => {
                self.listed_items(when, list, scope, &clause_name).await?
            }
            MergeActionKind::UpdateStar | MergeActionKind::InsertStar => self.star_items(action, &clause_name).await?,
        };
        if let Some(condition) = &clause.condition {
            self.check_condition(condition, scope, name).await?;
        }

        let items = if action == Action::Insert { insert_items(items)? } else { items };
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
            let path = match assigned_path(self.session, self.target, column).await {
                Err(error)
                    if self.evolves && when != When::NotMatchedBySource && error.exception() == Exception::Analysis =>
                {
                    let path = assigned_path(self.session, self.source, column).await;
                    path.map_err(|error| unresolved(error, clause_name, self.source))?
                }
                path => path.map_err(|error| unresolved(error, clause_name, self.target))?,
            };
            assignments.push((path, value.clone()));
        }
        set_items(self.session, scope, assignments).await.map_err(|error| unresolved(error, clause_name, scope))
    }

    /// Expands a star to the table's columns. With schema evolution it expands to the source's columns, and in an
    /// UPDATE to each of their fields, so that fields that the source lacks keep their values.
    async fn star_items(&self, action: Action, clause_name: &str) -> Result<Vec<SetItem>, SparkError> {
        let source = self.source.schema()?.without_udts();
        let column = |field: &StructField| vec![field.name.clone()];
        let paths: Vec<Vec<String>> = match (self.evolves, action) {
            (true, Action::Update) => leaves(&source),
            (true, _) => source.fields.iter().map(column).collect(),
            (false, _) => {
                let is_needed =
                    |field: &&StructField| !rules::is_computed(field) || schema::field(&source, &field.name).is_some();
                self.table.fields.iter().filter(is_needed).map(column).collect()
            }
        };

        let assignments = paths.into_iter().map(|path| (path.clone(), Expr::attribute(path))).collect();
        let items = set_items(self.session, self.source, assignments).await;
        let mut items = items.map_err(|error| unresolved(error, clause_name, self.source))?;
        for item in &mut items {
            item.value = Expr::attribute([SOURCE.to_owned()].into_iter().chain(item.path.clone()));
        }
        Ok(items)
    }

    /// Refuses aggregates and non-deterministic functions: a condition is evaluated more than once for a row.
    async fn check_condition(&self, condition: &Expr, scope: &Resolved, name: &str) -> Result<(), SparkError> {
        let filter = |rows| replace::filtered(rows, condition.clone());
        let refused = |class: &str, state: &'static str, kind: &str| {
            let shown = self.session.expression_text(condition);
            let message = format!(
                "{kind} functions are not supported in the {name} condition of MERGE operation (condition = {shown})."
            );
            SparkError::analysis(class, state, message)
        };
        let filtered =
            self.session.resolved_over(scope.clone(), filter).await.map_err(|error| match error.class() {
                Some("INVALID_WHERE_CONDITION") => refused("DELTA_AGGREGATION_NOT_SUPPORTED", "42903", "Aggregate"),
                _ => unresolved(error, &format!("{name} condition"), scope),
            })?;

        let mut is_volatile = false;
        filtered.plan.apply_into_subqueries(|node| {
            is_volatile |= node.expressions().iter().any(datafusion::logical_expr::Expr::is_volatile);
            Ok(TreeNodeRecursion::Continue)
        })?;
        if is_volatile {
            return Err(refused("DELTA_NON_DETERMINISTIC_FUNCTION_NOT_SUPPORTED", "0AKDC", "Non-deterministic"));
        }
        Ok(())
    }

    /// The table's schema with the columns and fields of the source that a clause assigns to.
    pub(super) fn evolved_schema(&self, clauses: &[WhenClause]) -> Result<StructType, SparkError> {
        let with_source = clauses.iter().filter(|clause| clause.when != When::NotMatchedBySource);
        let paths: Vec<&[String]> =
            with_source.flat_map(|clause| &clause.items).map(|item| item.path.as_slice()).collect();
        let mut assigned = schema::stored(&assigned_fields(&self.source.schema()?.without_udts(), &paths));
        mapping::strip_metadata(&mut assigned, false);
        schema::check_names(&assigned)?;

        let evolved = schema::merged(self.table, &assigned, Assignment::Implicit)?;
        if let Some(path) = void_field(&evolved) {
            let message =
                format!("Cannot add column `{path}` with type VOID. Please explicitly specify a non-void type.");
            return Err(SparkError::analysis("DELTA_MERGE_ADD_VOID_COLUMN", "42K09", message));
        }
        Ok(evolved)
    }
}

/// Delta's error for a column that is not among those of `scope`; other errors are unchanged.
fn unresolved(error: SparkError, clause_name: &str, scope: &Resolved) -> SparkError {
    let is_column = error.class().is_some_and(|class| class.starts_with("UNRESOLVED_COLUMN"));
    let Some(name) = error.parameters().get("objectName").filter(|_| is_column) else { return error };

    let columns = scope.columns.iter().map(|column| match column.qualifiers.first() {
        Some(qualifier) => quote_name(&format!("{qualifier}.{}", column.name)),
        None => quote_name(&column.name),
    });
    let columns = format!("columns {}", columns.collect::<Vec<_>>().join(", "));
    let message = format!("Cannot resolve {name} in {clause_name} given {columns}");
    SparkError::analysis("DELTA_MERGE_UNRESOLVED_EXPRESSION", "42601", message)
        .with("sqlExpr", name)
        .with("clause", clause_name)
        .with("cols", columns)
}

/// Checks the items of an INSERT. As in Delta, the first one wins if a column is listed in two spellings.
fn insert_items(items: Vec<SetItem>) -> Result<Vec<SetItem>, SparkError> {
    if let Some(nested) = items.iter().find(|item| item.path.len() > 1) {
        let field = quote_name(&nested.path.join("."));
        let message =
            format!("Nested field is not supported in the INSERT clause of MERGE operation (field = {field}).");
        return Err(SparkError::analysis("DELTA_UNSUPPORTED_NESTED_FIELD_IN_OPERATION", "0AKDC", message));
    }

    let mut distinct: Vec<SetItem> = Vec::with_capacity(items.len());
    for item in items {
        match distinct.iter().find(|other| same_name(&other.path[0], &item.path[0])) {
            None => distinct.push(item),
            Some(other) if other.path == item.path => {
                let message = "Duplicate column names in INSERT clause";
                return Err(SparkError::analysis("DELTA_DUPLICATE_COLUMNS_ON_INSERT", "42701", message));
            }
            Some(_) => {}
        }
    }
    Ok(distinct)
}

/// The paths of all columns and fields that are not structs.
fn leaves(schema: &StructType) -> Vec<Vec<String>> {
    let paths = schema.fields.iter().flat_map(|field| {
        let below = match &field.data_type {
            SparkType::Struct(inner) => leaves(inner),
            _ => vec![Vec::new()],
        };
        below.into_iter().map(|path| [field.name.clone()].into_iter().chain(path).collect())
    });
    paths.collect()
}

/// The fields that one of the paths leads to or through.
fn assigned_fields(schema: &StructType, paths: &[&[String]]) -> StructType {
    StructType::new(schema.fields.iter().filter_map(|field| {
        let matching =
            paths.iter().filter_map(|path| path.split_first()).filter(|(first, _)| same_name(first, &field.name));
        let below: Vec<&[String]> = matching.map(|(_, rest)| rest).collect();
        match &field.data_type {
            _ if below.iter().any(|rest| rest.is_empty()) => Some(field.clone()),
            SparkType::Struct(inner) if !below.is_empty() => {
                Some(StructField { data_type: SparkType::Struct(assigned_fields(inner, &below)), ..field.clone() })
            }
            _ => None,
        }
    }))
}

fn void_field(schema: &StructType) -> Option<String> {
    schema.fields.iter().find_map(|field| match &field.data_type {
        SparkType::Null => Some(field.name.clone()),
        SparkType::Struct(inner) => void_field(inner).map(|path| format!("{}.{path}", field.name)),
        _ => None,
    })
}
