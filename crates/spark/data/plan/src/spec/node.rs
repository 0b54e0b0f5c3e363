//! Accessors for the input, the expressions and the name of any relation.

use super::{Expr, Join, PipeOperator, Relation, RelationNode, Statistic};

impl RelationNode {
    /// The input of a unary node.
    #[must_use]
    pub fn input(&self) -> Option<&Relation> {
        match self {
            Self::Project { input, .. }
            | Self::Filter { input, .. }
            | Self::Sort { input, .. }
            | Self::Limit { input, .. }
            | Self::Offset { input, .. }
            | Self::Tail { input, .. }
            | Self::SubqueryAlias { input, .. }
            | Self::LateralView { input, .. }
            | Self::Distinct { input }
            | Self::Deduplicate { input, .. }
            | Self::WithColumns { input, .. }
            | Self::WithColumnsRenamed { input, .. }
            | Self::Drop { input, .. }
            | Self::ToDf { input, .. }
            | Self::ToSchema { input, .. }
            | Self::Repartition { input, .. }
            | Self::RepartitionByExpression { input, .. }
            | Self::ShowString { input, .. }
            | Self::HtmlString { input, .. }
            | Self::Sample { input, .. }
            | Self::Hint { input, .. }
            | Self::Transform { input, .. }
            | Self::Unpivot { input, .. }
            | Self::UnpivotSeveral { input, .. }
            | Self::Pipe { input, .. }
            | Self::Transpose { input, .. }
            | Self::WithWatermark { input, .. }
            | Self::CollectMetrics { input, .. }
            | Self::Parse { input, .. }
            | Self::MapPartitions { input, .. }
            | Self::GroupMap { input, .. }
            | Self::FillNa { input, .. }
            | Self::DropNa { input, .. }
            | Self::ReplaceNa { input, .. }
            | Self::Statistic { input, .. } => Some(input),
            Self::Aggregate(aggregate) => Some(&aggregate.input),
            Self::GroupMapWithState(map) => Some(&map.input),
            _ => None,
        }
    }

    /// All inputs, without definitions and subqueries.
    #[must_use]
    pub fn inputs(&self) -> Vec<&Relation> {
        match self {
            Self::Join(Join { left, right, .. })
            | Self::NearestByJoin { left, right, .. }
            | Self::Zip { left, right }
            | Self::SetOperation { left, right, .. }
            | Self::Recursive { anchor: left, step: right, .. }
            | Self::CoGroupMap { sides: [(left, _), (right, _)], .. } => vec![left, right],
            Self::AsOfJoin(of) => vec![&of.join.left, &of.join.right],
            Self::With { input, .. } | Self::WithRelations { root: input, .. } => vec![input],
            unary => Vec::from_iter(unary.input()),
        }
    }

    /// The expressions over the columns of [`Self::input`].
    #[must_use]
    pub fn expressions(&self) -> Vec<&Expr> {
        match self {
            Self::Project { expressions, .. }
            | Self::RepartitionByExpression { expressions, .. }
            | Self::Drop { columns: expressions, .. } => expressions.iter().collect(),
            Self::GroupMap { grouping, .. } => grouping.iter().collect(),
            Self::GroupMapWithState(map) => map.grouping.iter().collect(),
            Self::Filter { condition: expr, .. } | Self::LateralView { generator: expr, .. } => vec![expr],
            Self::Pipe { operator: PipeOperator::Set { value, .. }, .. } => vec![value],
            Self::Pipe { operator: PipeOperator::Aggregate { grouping, aggregates }, .. } => {
                grouping.iter().chain(aggregates).collect()
            }
            Self::Sort { order, .. } => order.iter().map(|order| &order.child).collect(),
            Self::WithColumns { columns, .. } => columns.iter().map(|column| &column.expr).collect(),
            Self::Aggregate(own) => own.aggregates.iter().chain(&own.grouping).chain(&own.having).collect(),
            _ => Vec::new(),
        }
    }

    /// The relation's name in Spark Connect, for messages.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::ReadTable { .. } | Self::ReadSource(_) => "Read",
            Self::OneRow => "OneRowRelation",
            Self::Project { .. } => "Project",
            Self::Filter { .. } => "Filter",
            Self::Join(_) => "Join",
            Self::AsOfJoin(_) => "AsOfJoin",
            Self::NearestByJoin { .. } => "NearestByJoin",
            Self::Zip { .. } => "Zip",
            Self::SetOperation { .. } => "SetOperation",
            Self::Sort { .. } => "Sort",
            Self::Limit { .. } => "Limit",
            Self::Offset { .. } => "Offset",
            Self::Tail { .. } => "Tail",
            Self::Aggregate(_) => "Aggregate",
            Self::SubqueryAlias { .. } => "SubqueryAlias",
            Self::With { .. } | Self::Recursive { .. } => "With",
            Self::WithRelations { .. } => "WithRelations",
            Self::LocalRelation(_) => "LocalRelation",
            Self::CachedLocalRelation { .. } => "CachedLocalRelation",
            Self::CachedRemoteRelation { .. } => "CachedRemoteRelation",
            Self::Values { .. } => "Values",
            Self::Range { .. } => "Range",
            Self::TableFunction { .. } => "UnresolvedTableValuedFunction",
            Self::LateralView { .. } => "LateralView",
            Self::Distinct { .. } => "Distinct",
            Self::Deduplicate { .. } => "Deduplicate",
            Self::WithColumns { .. } => "WithColumns",
            Self::WithColumnsRenamed { .. } => "WithColumnsRenamed",
            Self::Drop { .. } => "Drop",
            Self::ToDf { .. } => "ToDF",
            Self::ToSchema { .. } => "ToSchema",
            Self::Repartition { .. } => "Repartition",
            Self::RepartitionByExpression { .. } => "RepartitionByExpression",
            Self::ShowString { .. } => "ShowString",
            Self::HtmlString { .. } => "HtmlString",
            Self::Sample { .. } => "Sample",
            Self::Hint { .. } => "Hint",
            Self::Transform { .. } => "MlRelation",
            Self::Unpivot { .. } | Self::UnpivotSeveral { .. } => "Unpivot",
            Self::Pipe { .. } => "PipeOperator",
            Self::Transpose { .. } => "Transpose",
            Self::WithWatermark { .. } => "WithWatermark",
            Self::CollectMetrics { .. } => "CollectMetrics",
            Self::Parse { .. } => "Parse",
            Self::MapPartitions { .. } => "MapPartitions",
            Self::GroupMap { .. } => "GroupMap",
            Self::GroupMapWithState(_) => "GroupMapWithState",
            Self::CoGroupMap { .. } => "CoGroupMap",
            Self::FillNa { .. } => "NAFill",
            Self::DropNa { .. } => "NADrop",
            Self::ReplaceNa { .. } => "NAReplace",
            Self::Statistic { kind, .. } => kind.name(),
            Self::Catalog(_) => "Catalog",
            Self::Change(_) => "that changes a table, within a query",
            Self::Extension(_) => "Extension",
            Self::Other { name } => name,
        }
    }
}

impl Statistic {
    /// The relation's name in Spark Connect.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Summary { .. } => "StatSummary",
            Self::Describe { .. } => "StatDescribe",
            Self::Crosstab { .. } => "StatCrosstab",
            Self::Covariance { .. } => "StatCov",
            Self::Correlation { .. } => "StatCorr",
            Self::ApproxQuantile { .. } => "StatApproxQuantile",
            Self::FreqItems { .. } => "StatFreqItems",
            Self::SampleBy { .. } => "StatSampleBy",
        }
    }
}
