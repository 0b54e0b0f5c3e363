//! The relations of Spark Connect whose fields map directly to those of a plan node.

use super::{Lower, required, sorted_options, types::data_type_from_proto};
use crate::{
    PlanError, proto,
    spec::{Expr, GroupMapWithState, Join, JoinKind, Literal, RelationNode, Statistic},
    types::struct_from_text,
};

/// In `select` of a local Spark, several casts of a column have the name of the first. See its `Column.named`.
fn name_innermost_cast(element: &mut Expr) {
    let mut innermost = &*element;
    while let Expr::Cast { expr, .. } = innermost {
        innermost = expr;
    }
    if !matches!(innermost, Expr::Attribute { .. } | Expr::Alias { .. }) {
        return;
    }
    if let Expr::Cast { expr: operand, .. } = element
        && matches!(**operand, Expr::Cast { .. })
    {
        name_innermost_cast(operand);
        **operand = Expr::Alias { expr: operand.clone(), names: Vec::new(), metadata: None };
    }
}

impl Lower<'_> {
    pub(super) fn project(&mut self, message: &proto::Project) -> Result<RelationNode, PlanError> {
        let proto::Project { input, expressions } = message;
        let input = match input {
            Some(_) => self.input(input)?,
            None => Box::new(RelationNode::OneRow.into()),
        };
        let mut expressions = self.expressions(expressions)?;
        if self.dialect.is_of_local_program {
            expressions.iter_mut().for_each(name_innermost_cast);
        }
        Ok(RelationNode::Project { input, expressions })
    }

    pub(super) fn filter(&mut self, message: &proto::Filter) -> Result<RelationNode, PlanError> {
        let proto::Filter { input, condition } = message;
        Ok(RelationNode::Filter {
            input: self.input(input)?,
            condition: self.expression(required(condition.as_ref(), "a filter's condition")?)?,
        })
    }

    pub(super) fn join(&mut self, message: &proto::Join) -> Result<RelationNode, PlanError> {
        let proto::Join { left, right, join_condition, join_type, using_columns, join_data_type } = message;
        let kind = join_kind(*join_type)?;
        match (self.joined(left, right, kind, join_condition.as_ref(), using_columns)?, join_data_type) {
            (join, Some(types)) => super::join_with::paired(join, *types),
            (join, None) => Ok(RelationNode::Join(join)),
        }
    }

    pub(super) fn lateral_join(&mut self, message: &proto::LateralJoin) -> Result<RelationNode, PlanError> {
        let proto::LateralJoin { left, right, join_condition, join_type } = message;
        let kind = join_kind(*join_type)?;
        let join = self.joined(left, right, kind, join_condition.as_ref(), &[])?;
        Ok(RelationNode::Join(Join { is_lateral: true, ..join }))
    }

    pub(super) fn sort(&mut self, message: &proto::Sort) -> Result<RelationNode, PlanError> {
        let proto::Sort { input, order, is_global } = message;
        Ok(RelationNode::Sort {
            input: self.input(input)?,
            order: self.sort_orders(order)?,
            is_global: is_global.unwrap_or(true),
        })
    }

    pub(super) fn limit(&mut self, message: &proto::Limit) -> Result<RelationNode, PlanError> {
        let proto::Limit { input, limit } = message;
        Ok(RelationNode::Limit { input: self.input(input)?, limit: number(*limit) })
    }

    pub(super) fn offset(&mut self, message: &proto::Offset) -> Result<RelationNode, PlanError> {
        let proto::Offset { input, offset } = message;
        Ok(RelationNode::Offset { input: self.input(input)?, offset: number(*offset) })
    }

    pub(super) fn tail(&mut self, message: &proto::Tail) -> Result<RelationNode, PlanError> {
        let proto::Tail { input, limit } = message;
        Ok(RelationNode::Tail { input: self.input(input)?, limit: *limit })
    }

    pub(super) fn sample(&mut self, message: &proto::Sample) -> Result<RelationNode, PlanError> {
        let proto::Sample { input, lower_bound, upper_bound, with_replacement, seed, deterministic_order } = message;
        Ok(RelationNode::Sample {
            input: self.input(input)?,
            lower_bound: *lower_bound,
            upper_bound: *upper_bound,
            with_replacement: with_replacement.unwrap_or(false),
            seed: *seed,
            deterministic_order: *deterministic_order,
        })
    }

    pub(super) fn deduplicate(&mut self, message: &proto::Deduplicate) -> Result<RelationNode, PlanError> {
        let proto::Deduplicate { input, column_names, all_columns_as_keys, within_watermark } = message;
        Ok(RelationNode::Deduplicate {
            input: self.input(input)?,
            columns: column_names.clone(),
            all_columns: all_columns_as_keys.unwrap_or(false),
            within_watermark: within_watermark.unwrap_or(false),
        })
    }

    pub(super) fn subquery_alias(&mut self, message: &proto::SubqueryAlias) -> Result<RelationNode, PlanError> {
        let proto::SubqueryAlias { input, alias, qualifier: _ } = message;
        Ok(RelationNode::SubqueryAlias { input: self.input(input)?, alias: alias.clone(), columns: Vec::new() })
    }

    pub(super) fn repartition(&mut self, message: &proto::Repartition) -> Result<RelationNode, PlanError> {
        let proto::Repartition { input, num_partitions, shuffle } = message;
        Ok(RelationNode::Repartition {
            input: self.input(input)?,
            num_partitions: *num_partitions,
            shuffle: shuffle.unwrap_or(false),
        })
    }

    pub(super) fn repartition_by_expression(
        &mut self,
        message: &proto::RepartitionByExpression,
    ) -> Result<RelationNode, PlanError> {
        let proto::RepartitionByExpression { input, partition_exprs, num_partitions } = message;
        Ok(RelationNode::RepartitionByExpression {
            input: self.input(input)?,
            expressions: self.expressions(partition_exprs)?,
            num_partitions: *num_partitions,
        })
    }

    pub(super) fn rename_all(&mut self, message: &proto::ToDf) -> Result<RelationNode, PlanError> {
        let proto::ToDf { input, column_names } = message;
        Ok(RelationNode::ToDf { input: self.input(input)?, columns: column_names.clone() })
    }

    pub(super) fn cast_to_schema(&mut self, message: &proto::ToSchema) -> Result<RelationNode, PlanError> {
        let proto::ToSchema { input, schema } = message;
        Ok(RelationNode::ToSchema {
            input: self.input(input)?,
            schema: data_type_from_proto(required(schema.as_ref(), "a schema")?)?,
        })
    }

    pub(super) fn with_columns(&mut self, message: &proto::WithColumns) -> Result<RelationNode, PlanError> {
        let proto::WithColumns { input, aliases } = message;
        let input = self.input(input)?;
        let columns = aliases.iter().map(|alias| self.named(alias)).collect::<Result<_, _>>()?;
        Ok(RelationNode::WithColumns { input, columns })
    }

    #[allow(deprecated, reason = "clients before 4.0 send a map")]
    pub(super) fn with_columns_renamed(
        &mut self,
        message: &proto::WithColumnsRenamed,
    ) -> Result<RelationNode, PlanError> {
        let proto::WithColumnsRenamed { input, rename_columns_map, renames } = message;
        let pair = |proto::with_columns_renamed::Rename { col_name, new_col_name }| (col_name, new_col_name);
        let renames = if renames.is_empty() {
            sorted_options(rename_columns_map)
        } else {
            renames.iter().cloned().map(pair).collect()
        };
        Ok(RelationNode::WithColumnsRenamed { input: self.input(input)?, renames })
    }

    pub(super) fn drop_columns(&mut self, message: &proto::Drop) -> Result<RelationNode, PlanError> {
        let proto::Drop { input, columns, column_names } = message;
        Ok(RelationNode::Drop {
            input: self.input(input)?,
            columns: self.expressions(columns)?,
            column_names: column_names.clone(),
        })
    }

    pub(super) fn show_string(&mut self, message: &proto::ShowString) -> Result<RelationNode, PlanError> {
        let proto::ShowString { input, num_rows, truncate, vertical } = message;
        Ok(RelationNode::ShowString {
            input: self.input(input)?,
            num_rows: *num_rows,
            truncate: *truncate,
            vertical: *vertical,
        })
    }

    pub(super) fn html_string(&mut self, message: &proto::HtmlString) -> Result<RelationNode, PlanError> {
        let proto::HtmlString { input, num_rows, truncate } = message;
        Ok(RelationNode::HtmlString { input: self.input(input)?, num_rows: *num_rows, truncate: *truncate })
    }

    pub(super) fn hint(&mut self, message: &proto::Hint) -> Result<RelationNode, PlanError> {
        let proto::Hint { input, name, parameters } = message;
        Ok(RelationNode::Hint {
            input: self.input(input)?,
            name: name.clone(),
            parameters: self.expressions(parameters)?,
        })
    }

    pub(super) fn unpivot(&mut self, message: &proto::Unpivot) -> Result<RelationNode, PlanError> {
        let proto::Unpivot { input, ids, values, variable_column_name, value_column_name } = message;
        Ok(RelationNode::Unpivot {
            input: self.input(input)?,
            ids: self.expressions(ids)?,
            values: match values {
                Some(proto::unpivot::Values { values }) => Some(self.expressions(values)?),
                None => None,
            },
            variable_column: variable_column_name.clone(),
            value_column: value_column_name.clone(),
        })
    }

    pub(super) fn transpose(&mut self, message: &proto::Transpose) -> Result<RelationNode, PlanError> {
        let proto::Transpose { input, index_columns } = message;
        Ok(RelationNode::Transpose { input: self.input(input)?, index_columns: self.expressions(index_columns)? })
    }

    pub(super) fn with_watermark(&mut self, message: &proto::WithWatermark) -> Result<RelationNode, PlanError> {
        let proto::WithWatermark { input, event_time, delay_threshold } = message;
        Ok(RelationNode::WithWatermark {
            input: self.input(input)?,
            event_time: event_time.clone(),
            delay_threshold: delay_threshold.clone(),
        })
    }

    pub(super) fn collect_metrics(&mut self, message: &proto::CollectMetrics) -> Result<RelationNode, PlanError> {
        let proto::CollectMetrics { input, name, metrics } = message;
        Ok(RelationNode::CollectMetrics {
            input: self.input(input)?,
            name: name.clone(),
            metrics: self.expressions(metrics)?,
        })
    }

    pub(super) fn map_partitions(&mut self, message: &proto::MapPartitions) -> Result<RelationNode, PlanError> {
        let proto::MapPartitions { input, func, is_barrier, profile_id: _ } = message;
        Ok(RelationNode::MapPartitions {
            input: self.input(input)?,
            function: self.python_udf(required(func.as_ref(), "a function")?)?,
            is_barrier: is_barrier.unwrap_or(false),
        })
    }

    pub(super) fn group_map(&mut self, message: &proto::GroupMap) -> Result<RelationNode, PlanError> {
        let proto::GroupMap {
            input,
            grouping_expressions,
            func,
            sorting_expressions,
            initial_input,
            initial_grouping_expressions,
            is_map_groups_with_state,
            output_mode,
            timeout_conf: _,
            state_schema: _,
            transform_with_state_info,
        } = message;
        // Only Scala has these.
        if is_map_groups_with_state.is_some() || !sorting_expressions.is_empty() {
            return Ok(RelationNode::Other { name: "GroupMap" });
        }

        let (input, grouping) = (self.input(input)?, self.expressions(grouping_expressions)?);
        let function = self.python_udf(required(func.as_ref(), "a function")?)?;
        let Some(info) = transform_with_state_info else {
            return Ok(RelationNode::GroupMap { input, grouping, function });
        };
        Ok(RelationNode::GroupMapWithState(Box::new(GroupMapWithState {
            input,
            grouping,
            function,
            output_mode: output_mode.clone().unwrap_or_default(),
            time_mode: info.time_mode.clone(),
            state_schema: None,
            initial_state: match initial_input {
                Some(_) => Some((self.input(initial_input)?, self.expressions(initial_grouping_expressions)?)),
                None => None,
            },
            event_time_column: info.event_time_column_name.clone().filter(|name| !name.is_empty()),
        })))
    }

    pub(super) fn apply_with_state(
        &mut self,
        message: &proto::ApplyInPandasWithState,
    ) -> Result<RelationNode, PlanError> {
        // The function has the output's schema too.
        let proto::ApplyInPandasWithState {
            input,
            grouping_expressions,
            func,
            output_schema: _,
            state_schema,
            output_mode,
            timeout_conf,
        } = message;
        Ok(RelationNode::GroupMapWithState(Box::new(GroupMapWithState {
            input: self.input(input)?,
            grouping: self.expressions(grouping_expressions)?,
            function: self.python_udf(required(func.as_ref(), "a function")?)?,
            output_mode: output_mode.clone(),
            time_mode: timeout_conf.clone(),
            state_schema: Some(struct_from_text(state_schema)?),
            initial_state: None,
            event_time_column: None,
        })))
    }

    pub(super) fn co_group_map(&mut self, message: &proto::CoGroupMap) -> Result<RelationNode, PlanError> {
        // Only functions in Scala have sorting expressions.
        let proto::CoGroupMap {
            input,
            input_grouping_expressions,
            other,
            other_grouping_expressions,
            func,
            input_sorting_expressions: _,
            other_sorting_expressions: _,
        } = message;
        Ok(RelationNode::CoGroupMap {
            sides: [
                (self.input(input)?, self.expressions(input_grouping_expressions)?),
                (self.input(other)?, self.expressions(other_grouping_expressions)?),
            ],
            function: self.python_udf(required(func.as_ref(), "a function")?)?,
        })
    }

    pub(super) fn with_relations(&mut self, message: &proto::WithRelations) -> Result<RelationNode, PlanError> {
        let proto::WithRelations { root, references } = message;
        let root = self.input(root)?;
        let references = references.iter().map(|r| self.relation(r)).collect::<Result<_, _>>()?;
        Ok(RelationNode::WithRelations { root, references })
    }

    pub(super) fn unresolved_table_valued_function(
        &mut self,
        message: &proto::UnresolvedTableValuedFunction,
    ) -> Result<RelationNode, PlanError> {
        let proto::UnresolvedTableValuedFunction { function_name, arguments } = message;
        Ok(RelationNode::TableFunction { name: function_name.to_lowercase(), arguments: self.expressions(arguments)? })
    }

    /// A call of a `udtf` returns an array of rows, which `inline` expands.
    pub(super) fn python_table_function(
        &mut self,
        udtf: &proto::CommonInlineUserDefinedTableFunction,
    ) -> Result<RelationNode, PlanError> {
        let rows = crate::spec::Expr::PythonUdf(Box::new(self.python_udtf(udtf)?));
        Ok(RelationNode::TableFunction { name: "inline".to_owned(), arguments: vec![rows] })
    }

    pub(super) fn fill_na(&mut self, message: &proto::NaFill) -> Result<RelationNode, PlanError> {
        let proto::NaFill { input, cols, values } = message;
        Ok(RelationNode::FillNa {
            input: self.input(input)?,
            columns: cols.clone(),
            values: values.iter().map(|value| self.literal(value)).collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn drop_na(&mut self, message: &proto::NaDrop) -> Result<RelationNode, PlanError> {
        let proto::NaDrop { input, cols, min_non_nulls } = message;
        Ok(RelationNode::DropNa { input: self.input(input)?, columns: cols.clone(), min_non_nulls: *min_non_nulls })
    }

    pub(super) fn summary(&mut self, message: &proto::StatSummary) -> Result<RelationNode, PlanError> {
        let proto::StatSummary { input, statistics } = message;
        self.statistic(input, Statistic::Summary { statistics: statistics.clone() })
    }

    pub(super) fn describe(&mut self, message: &proto::StatDescribe) -> Result<RelationNode, PlanError> {
        let proto::StatDescribe { input, cols } = message;
        self.statistic(input, Statistic::Describe { columns: cols.clone() })
    }

    pub(super) fn crosstab(&mut self, message: &proto::StatCrosstab) -> Result<RelationNode, PlanError> {
        let proto::StatCrosstab { input, col1, col2 } = message;
        let kind = Statistic::Crosstab { column_1: col1.clone(), column_2: col2.clone() };
        self.statistic(input, kind)
    }

    pub(super) fn cov(&mut self, message: &proto::StatCov) -> Result<RelationNode, PlanError> {
        let proto::StatCov { input, col1, col2 } = message;
        let kind = Statistic::Covariance { column_1: col1.clone(), column_2: col2.clone() };
        self.statistic(input, kind)
    }

    pub(super) fn corr(&mut self, message: &proto::StatCorr) -> Result<RelationNode, PlanError> {
        let proto::StatCorr { input, col1, col2, method } = message;
        let method = method.clone();
        let kind = Statistic::Correlation { column_1: col1.clone(), column_2: col2.clone(), method };
        self.statistic(input, kind)
    }

    pub(super) fn approx_quantile(&mut self, message: &proto::StatApproxQuantile) -> Result<RelationNode, PlanError> {
        let proto::StatApproxQuantile { input, cols, probabilities, relative_error } = message;
        let kind = Statistic::ApproxQuantile {
            columns: cols.clone(),
            probabilities: probabilities.clone(),
            relative_error: *relative_error,
        };
        self.statistic(input, kind)
    }

    pub(super) fn freq_items(&mut self, message: &proto::StatFreqItems) -> Result<RelationNode, PlanError> {
        let proto::StatFreqItems { input, cols, support } = message;
        self.statistic(input, Statistic::FreqItems { columns: cols.clone(), support: *support })
    }
}

fn number(value: i32) -> Expr {
    Expr::Literal(Literal::Integer(value))
}

fn join_kind(kind: i32) -> Result<JoinKind, PlanError> {
    use proto::join::JoinType;
    Ok(match JoinType::try_from(kind) {
        Ok(JoinType::Inner) => JoinKind::Inner,
        Ok(JoinType::FullOuter) => JoinKind::FullOuter,
        Ok(JoinType::LeftOuter) => JoinKind::LeftOuter,
        Ok(JoinType::RightOuter) => JoinKind::RightOuter,
        Ok(JoinType::LeftAnti) => JoinKind::LeftAnti,
        Ok(JoinType::LeftSemi) => JoinKind::LeftSemi,
        Ok(JoinType::Cross) => JoinKind::Cross,
        _ => return Err(PlanError::invalid("a join of an unknown kind")),
    })
}
