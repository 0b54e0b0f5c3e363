//! `applyInPandasWithState` and `transformWithState`.

use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, GroupMapWithState};
use andiron_plan::types::to_json;
use andiron_planner::Resolved;
use andiron_planner::streaming::{PythonState, StateCall, plan_of};
use andiron_python::{Mode, PythonFunction, TimeMode};
use andiron_values::{SparkError, types};
use datafusion::common::DFSchema;

use super::items::Item;
use super::{Names, Resolver};

impl Resolver<'_> {
    pub(super) async fn group_map_with_state(
        &self,
        input: Resolved,
        map: &GroupMapWithState,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let initial = match &map.initial_state {
            Some((rows, grouping)) => Some((self.relation(rows, names, depth).await?, &grouping[..])),
            None => None,
        };
        if map.state_schema.is_none() && !input.is_streaming() && !initial.iter().any(|(rows, _)| rows.is_streaming()) {
            let mode = Mode::BatchProcessor { keys: map.grouping.len(), time: TimeMode::of_name(&map.time_mode)? };
            return self.cogrouped((input, &map.grouping), initial, &map.function, mode);
        }

        let mut sides = vec![self.keys_and_columns(input, &map.grouping)?];
        sides.extend(initial.map(|(rows, grouping)| self.keys_and_columns(rows, grouping)).transpose()?);
        let (scope, keys) = (self.scope_of(&[], sides[0].0.schema()), sides[0].1);
        let state = map.state_schema.clone().map(|schema| types::nullable(&SparkType::Struct(schema)));
        let time = if state.is_some() { TimeMode::of_timeout } else { TimeMode::of_name }(&map.time_mode)?;
        let mode = match &state {
            Some(state) => Mode::GroupsWithState { keys, time, state_type: to_json(state) },
            None => Mode::Processor { keys, time },
        };
        let spec = scope.python_spec(&map.function, mode, &sides[0].2)?;

        let (mut inputs, mut column_names) = (Vec::new(), Vec::new());
        for (plan, own_keys, values) in sides.clone() {
            if own_keys != keys {
                return Err(SparkError::illegal_argument(
                    "The initial state must be grouped by as many keys as the stream.",
                ));
            }
            column_names.push(values.iter().map(|(argument, _)| argument.name.clone()).collect());
            let items = values.into_iter().enumerate().map(|(index, (argument, value))| {
                let value = if index < keys { scope.ordered_key(value, &argument.name)? } else { value };
                Ok(Item::new(argument.name, value))
            });
            inputs.push(self.projection(plan, items.collect::<Result<_, SparkError>>()?)?.plan);
        }

        let (results, items) = self.results_of(&map.function)?;
        let event_time = map.event_time_column.as_deref().map(|name| {
            let index = items.iter().position(|item| self.same_name(&item.name, name));
            let known = || items.iter().map(|item| item.name.clone()).collect::<Vec<_>>();
            index
                .map(|index| results[index].name().clone())
                .ok_or_else(|| SparkError::unresolved_column(name, &known()))
        });
        let call = StateCall {
            name: map.function.state_operator_name(),
            function: Arc::new(PythonFunction::new(spec, self.session.user_code())?),
            keys,
            names: column_names,
            time,
            output_mode: map.output_mode.clone(),
            group_state: state.as_ref().map(types::to_arrow).transpose()?,
            event_time: event_time.transpose()?,
        };
        let schema = DFSchema::from_unqualified_fields(results, Default::default())?;
        self.projection(plan_of(PythonState::new(inputs, call, schema)?), items)
    }
}
