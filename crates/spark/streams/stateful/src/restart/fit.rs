//! How one operator continues its stored rows.

use std::any::Any;

use andiron_state::{Details, Grouped, NEVER, OperatorSpec, Row, StoredOperator, Table, is_same_type};
use andiron_values::datetime::Zone;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array as _, ArrayRef};
use arrow::datatypes::{DataType, Fields};

use super::columns::{Source, Step, is_on_wall_clock};
use super::details::{digest, has_reordered_fields, is_reordered, matched};
use super::functions::{self, Function};
use crate::aggregate::{FUNCTIONS_PROPERTY, TIME_KEY_PROPERTY};
use crate::deduplicate::{Deduplication, EVICTION_PROPERTY};
use crate::join::StreamJoin;
use crate::operator::event_times;
use crate::session::SessionWindows;
use crate::stages::Stage;

pub(super) struct Fit<'a> {
    pub stage: &'a Stage,
    details: &'a Details,
    stored: &'a StoredOperator,
    functions: Vec<Function<'a>>,
    /// For each function, the position of the stored one. Empty if they do not fit.
    origins: Vec<usize>,
    /// For each table, where its keys and its values come from.
    sources: Vec<[Vec<Source<'a>>; 2]>,
    has_other_time_key: bool,
}

impl<'a> Fit<'a> {
    /// Changes the operator's spec to the stored one in all that it can continue. Opening the state refuses the rest.
    pub fn new(stage: &'a Stage, details: &'a Details, stored: &'a StoredOperator, spec: &mut OperatorSpec) -> Self {
        let (functions, origins, sources) = (Function::all(stage), Vec::new(), Vec::new());
        let mut fit = Self { stage, details, stored, functions, origins, sources, has_other_time_key: false };
        for ((property, value), (_, before)) in spec.signature.iter_mut().zip(&stored.signature) {
            if [TIME_KEY_PROPERTY, EVICTION_PROPERTY].contains(property) {
                fit.has_other_time_key = value != before;
                value.clone_from(before);
            } else if *property == FUNCTIONS_PROPERTY
                && let Some(origins) = fit.function_origins(before)
            {
                fit.origins = origins;
                value.clone_from(before);
            }
        }

        let key_order = fit.key_order();
        for (index, (table, before)) in spec.tables.iter_mut().zip(&stored.tables).enumerate() {
            let keys = fit.plain_sources(&table.keys, &before.keys, &key_order);
            let values = match index {
                0 if !fit.origins.is_empty() => fit.state_sources(&table.values, &before.values),
                _ => fit.plain_sources(&table.values, &before.values, &[]),
            };
            if values.is_none() {
                fit.origins.clear();
            }
            let keys = adopted(keys, &mut table.keys, &before.keys);
            fit.sources.push([keys, adopted(values, &mut table.values, &before.values)]);
        }
        fit
    }

    fn operator<T: Any>(&self) -> Option<&'a T> {
        (&*self.stage.operator as &dyn Any).downcast_ref()
    }

    fn function_origins(&self, signature: &str) -> Option<Vec<usize>> {
        let names = Vec::from_iter(signature.split_terminator(", "));
        let origins = functions::origins(&self.functions, self.details, &names, self.stored.details.as_ref())?;
        let continues = |(function, origin): (&Function<'_>, &usize)| {
            names.get(*origin).is_some_and(|name| function.continues(name))
        };
        self.functions.iter().zip(&origins).all(continues).then_some(origins)
    }

    /// As in [`Details::keys`].
    fn stored_keys(&self) -> Vec<u64> {
        match (&self.stored.details, self.stored.tables.first()) {
            (Some(details), _) => details.keys.clone(),
            (None, table) => table.iter().flat_map(|table| &table.keys).map(|key| digest(key.name())).collect(),
        }
    }

    /// The stored positions of the leading keys, for the operators whose keys may come in any order.
    fn key_order(&self) -> Vec<usize> {
        let (stored, planned) = (self.stored_keys(), &self.details.keys);
        match self.operator::<Deduplication>() {
            _ if stored.len() != planned.len() => Vec::new(),
            // Without details, its keys are stored in the order of its input's columns.
            Some(operator) if self.stored.details.is_none() => {
                let ranks = operator.ranks_in_input();
                let mut ranked = planned.clone();
                ranks.iter().zip(planned).for_each(|(rank, key)| ranked[*rank] = *key);
                let positions = matched(&stored, &ranked);
                ranks.into_iter().map(|rank| positions[rank]).collect()
            }
            Some(_) => matched(&stored, planned),
            // A key that can fail comes last, so the order depends on ANSI mode.
            None if self.operator::<StreamJoin>().is_some() => matched(&stored, planned),
            None => Vec::new(),
        }
    }

    fn step(&self, from: &DataType, to: &DataType) -> Option<Step<'a>> {
        if is_same_type(from, to) {
            return Some(Step::Kept);
        }
        // Without details, a window over TIMESTAMP_NTZ is stored as TIMESTAMP. Sessions also list their times as numbers.
        let is_early = self.stored.details.is_none() && self.operator::<SessionWindows>().is_none();
        (is_early && is_on_wall_clock(from, to)).then(|| Step::Cast(to.clone()))
    }

    /// `order` has the stored positions of the leading columns.
    fn plain_sources(&self, types: &[DataType], stored: &Fields, order: &[usize]) -> Option<Vec<Source<'a>>> {
        let source = |(index, to)| {
            let position = order.get(index).copied().unwrap_or(index);
            Some(Source { position, step: self.step(stored.get(position)?.data_type(), to)? })
        };
        types.iter().enumerate().map(source).collect::<Option<_>>().filter(|_| types.len() == stored.len())
    }

    fn state_sources(&self, types: &[DataType], stored: &Fields) -> Option<Vec<Source<'a>>> {
        let digests = self.stored.details.as_ref().map_or(&[][..], |details| &details.functions);
        let width = |position: usize| {
            // One that none continues is a repetition.
            let repeated = || self.details.functions.iter().position(|own| Some(own) == digests.get(position));
            let index = self.origins.iter().position(|origin| *origin == position).or_else(repeated)?;
            Some(self.functions[index].width)
        };
        let widths: Vec<usize> = (0..).map_while(width).collect();

        let (mut sources, mut types) = (Vec::new(), types.iter());
        for (function, &origin) in self.functions.iter().zip(&self.origins) {
            for position in (widths.get(..origin)?.iter().sum::<usize>()..).take(function.width) {
                let (from, to) = (stored.get(position)?.data_type(), types.next()?);
                sources.push(Source { position, step: self.step(from, to).or_else(|| function.step(from, to))? });
            }
        }
        (widths.iter().sum::<usize>() == stored.len()).then_some(sources)
    }

    /// Refuses the changes that leave the types of the state as they are, but not its meaning.
    pub fn check(&self, spec: &OperatorSpec) -> Result<(), SparkError> {
        let operator = format!("{} ({})", self.stage.id, spec.name);
        let refused = |part: &str| {
            let change = format!("changing the order of the {part} of the stateful operator {operator}");
            Err(SparkError::unsupported(format!("{change} on an existing checkpoint")))
        };

        let keys = self.stored_keys();
        let keys =
            self.sources.iter().take(1).flat_map(|[sources, _]| sources).filter_map(|key| keys.get(key.position));
        if is_reordered(&Vec::from_iter(keys.copied()), &self.details.keys) {
            return refused("keys");
        }
        if let Some(stored) = &self.stored.details {
            if self.origins.is_empty() && is_reordered(&stored.functions, &self.details.functions) {
                return refused("aggregate functions");
            }
            self.check_parameters(stored, &operator)?;
        }

        for (index, names) in self.stage.column_names().iter().enumerate() {
            let (table, stored, [keys, values]) =
                (&spec.tables[index], &self.stored.tables[index], &self.sources[index]);
            let (key_names, value_names) = names.split_at(table.keys.len().min(names.len()));
            // The keys of a join are named by their positions.
            let key_names = if self.operator::<StreamJoin>().is_some() { &[] } else { key_names };
            for (names, types, sources, stored) in
                [(key_names, &table.keys, keys, &stored.keys), (value_names, &table.values, values, &stored.values)]
            {
                let stored = Vec::from_iter(sources.iter().map(|source| &stored[source.position]));
                if is_reordered(&Vec::from_iter(stored.iter().map(|field| field.name())), &Vec::from_iter(names)) {
                    return refused("columns");
                }
                if stored.iter().zip(types).any(|(field, planned)| has_reordered_fields(field.data_type(), planned)) {
                    return refused("fields in a struct");
                }
            }
        }
        Ok(())
    }

    fn check_parameters(&self, stored: &Details, operator: &str) -> Result<(), SparkError> {
        for ((function, now), origin) in self.functions.iter().zip(&self.details.parameters).zip(&self.origins) {
            if let Some(before) = stored.parameters.get(*origin).filter(|before| *before != now) {
                let message = format!(
                    "The state of `{}` in the operator {operator} has other parameters: the checkpoint has ({before}), \
                     and the query has ({now}). Restore them, or start the query with a new checkpoint location.",
                    function.name()
                );
                let class = "STATE_STORE_VALUE_SCHEMA_NOT_COMPATIBLE";
                return Err(SparkError::new(Exception::Unsupported, class, "XXKST", message));
            }
        }
        Ok(())
    }

    /// Whether the stored rows need [`Self::convert`].
    pub fn converts(&self) -> bool {
        self.has_other_time_key
            || self.sources.iter().zip(&self.stored.tables).any(|([keys, values], stored)| {
                !Source::are_unchanged(keys, stored.keys.len()) || !Source::are_unchanged(values, stored.values.len())
            })
    }

    /// Puts the rows of the stored table with this index into the new one.
    pub fn convert(&self, index: usize, old: &Table, new: &mut Table, zone: Zone) -> Result<(), SparkError> {
        let computed = |sources: &[Source<'_>], stored: Vec<ArrayRef>| {
            sources.iter().map(|source| source.column(&stored, zone)).collect::<Result<Vec<_>, _>>()
        };
        let ([keys, values], has_other_expiry) = (&self.sources[index], self.has_other_time_key && index == 0);
        let time_key = self.stage.operator.time_key().filter(|_| has_other_expiry);

        for chunk in old.chunks() {
            let chunk = chunk?;
            let keys = computed(keys, old.key_codec().decode(chunk.rows().map(|row| row.key))?)?;
            let values = computed(values, old.value_codec().decode(chunk.rows().map(|row| row.value))?)?;
            let times = time_key.map(|key| event_times(&keys[key])).transpose()?;
            let (keys, values) =
                (new.key_codec().encode(&keys, chunk.len())?, new.value_codec().encode(&values, chunk.len())?);

            let rows = chunk.rows().enumerate().map(|(row, stored)| {
                let time = times.as_ref().filter(|times| times.is_valid(row)).map_or(NEVER, |times| times.value(row));
                Row {
                    key: keys.row(row),
                    value: values.row(row),
                    expiry: if has_other_expiry { time } else { stored.expiry },
                }
            });
            Grouped::from_iter(rows).rows().try_for_each(|(_, row)| new.put(row.key, row.value, row.expiry))?;
        }

        if new.len() < old.len() {
            return Err(SparkError::unsupported("changing a key to TIMESTAMP_NTZ if two stored keys then are one"));
        }
        Ok(())
    }
}

/// Gives the columns of a spec the stored types, if there are sources that convert them.
fn adopted<'a>(sources: Option<Vec<Source<'a>>>, types: &mut Vec<DataType>, stored: &Fields) -> Vec<Source<'a>> {
    let Some(sources) = sources else { return Source::unchanged(types.len()) };
    if !Source::are_unchanged(&sources, stored.len()) {
        *types = stored.iter().map(|field| field.data_type().clone()).collect();
    }
    sources
}
