//! Cuts a plan into stages, and assigns their partitions to workers. A stage has one task on each of its workers.

mod assignment;
mod boundary;
mod explain;

use std::collections::HashMap;
use std::sync::Arc;

use andiron_operators::ConcatenateExec;
use andiron_operators::codec::{Codecs, Dependency, Locality, Plan};
use andiron_operators::operator::partition_count;
use andiron_operators::stages::{
    KeySource, is_sent_by_one_worker, merged_input, partitioned_join, shared_id, split_by_input, with_key_sources,
};
use andiron_plan::with_stack;
use datafusion::common::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlanProperties, Partitioning};
use uuid::Uuid;

use self::assignment::assign;
pub(crate) use self::boundary::{CODECS, Stage};
use self::boundary::{each_stage_once, is_stage_input};
pub(crate) use self::explain::describe;
use crate::members::Usable;
use crate::message::Output;

/// Returns the plan with which the driver reads the last stage. There must be a worker.
pub(crate) fn cut(plan: &Plan, codecs: &Codecs, workers: &[Usable]) -> Result<Plan> {
    let query = Uuid::new_v4();
    let (key_sources, shared, turn) = (Vec::new(), HashMap::new(), query.as_fields().1.into());
    let mut cutter = Cutter { codecs, workers, query, stages: 0, turn, key_sources, shared };
    let last = cutter.part(plan)?;
    each_stage_once(cutter.stage(last, Output::Streamed, plan)?)
}

/// The keys of a repartitioning that the library's shuffle can replace.
fn hash_keys(node: &Plan) -> Option<&[Arc<dyn PhysicalExpr>]> {
    match node.downcast_ref::<RepartitionExec>().filter(|it| !it.preserve_order())?.partitioning() {
        Partitioning::Hash(keys, _) => Some(keys),
        _ => None,
    }
}

/// Operators that will be in one stage.
#[derive(Clone)]
struct Part {
    plan: Plan,
    /// For each partition, the index of its worker.
    owners: Vec<usize>,
    /// Whether the partitions would run as well on other workers.
    is_movable: bool,
}

struct Cutter<'a> {
    codecs: &'a Codecs,
    workers: &'a [Usable],
    query: Uuid,
    stages: usize,
    /// The worker of the next scan or other part that has fewer partitions than there are workers.
    turn: usize,
    /// Of the joins whose probe side is being cut.
    key_sources: Vec<KeySource>,
    /// The aggregations that occur several times, by their id and number of partitions.
    shared: HashMap<(usize, usize), Part>,
}

impl Cutter<'_> {
    fn part(&mut self, node: &Plan) -> Result<Part> {
        with_stack(|| {
            if let Some(id) = shared_id(node) {
                return self.shared(node, id);
            }
            if let Some(split) = split_by_input(node) {
                return self.shuffled_in_order(node, split);
            }
            if hash_keys(node).is_some() {
                let input = self.part(node.children()[0])?;
                return self.shuffled(node, input);
            }
            if let Some(partitioned) = partitioned_join(node, self.workers.len())? {
                return self.partitioned_join(node, partitioned);
            }
            match self.codecs.dependency(node) {
                _ if node.children().is_empty() => Ok(self.leaf(node)),
                _ if node.is::<UnionExec>() => self.union(node),
                Some(Dependency::Broadcast) => self.broadcast_join(node),
                dependency => self.operator(node, dependency == Some(Dependency::Narrow)),
            }
        })
    }

    fn inputs(&mut self, node: &Plan) -> Result<Vec<Part>> {
        node.children().into_iter().map(|input| self.part(input)).collect()
    }

    /// Ends a stage, and returns the operator that reads it. That has the columns and the order of `like`.
    fn stage(&mut self, part: Part, output: Output, like: &Plan) -> Result<Plan> {
        self.stages += 1;
        let plan = with_key_sources(part.plan, &self.key_sources, is_stage_input)?;
        Stage::new(self.stages, &part.owners, self.workers, output).reader(
            self.query,
            plan,
            like.equivalence_properties(),
        )
    }

    fn movable(&self, plan: Plan) -> Part {
        Part { owners: assign(partition_count(&plan), &Locality::Any, self.workers), plan, is_movable: true }
    }

    fn in_turn(&mut self, partitions: usize) -> Vec<usize> {
        self.turn += partitions;
        (self.turn - partitions..self.turn).map(|turn| turn % self.workers.len()).collect()
    }

    fn leaf(&mut self, node: &Plan) -> Part {
        let (count, locality) = (partition_count(node), self.codecs.locality(node));
        let is_small = locality == Locality::Any && count < self.workers.len();
        let owners = if is_small { self.in_turn(count) } else { assign(count, &locality, self.workers) };
        Part { plan: Arc::clone(node), owners, is_movable: locality == Locality::Any }
    }

    fn union(&mut self, node: &Plan) -> Result<Part> {
        let (plans, owners): (_, Vec<_>) = self.inputs(node)?.into_iter().map(|part| (part.plan, part.owners)).unzip();
        Ok(Part {
            plan: replace_children_if_necessary(Arc::clone(node), plans)?,
            owners: owners.concat(),
            is_movable: false,
        })
    }

    /// An input becomes a stage of its own unless its partitions are where the operator needs them.
    fn operator(&mut self, node: &Plan, is_narrow: bool) -> Result<Part> {
        let (inputs, count, locality) = (self.inputs(node)?, partition_count(node), self.codecs.locality(node));
        let first = inputs.iter().find(|input| !input.is_movable).unwrap_or(&inputs[0]);
        let owners = match locality {
            Locality::Any if !is_narrow || count == 1 => vec![first.owners.first().copied().unwrap_or(0); count],
            Locality::Any if first.owners.len() == count => first.owners.clone(),
            _ => assign(count, &locality, self.workers),
        };
        let (mut plans, mut is_movable) = (Vec::new(), is_narrow && locality == Locality::Any);
        for input in inputs {
            let read =
                |partition: usize| partition * input.owners.len() / count..(partition + 1) * input.owners.len() / count;
            let is_there =
                (0..count).all(|partition| input.owners[read(partition)].iter().all(|it| *it == owners[partition]));
            let (follows, plan) =
                (is_narrow && input.is_movable && input.owners.len() == count, Arc::clone(&input.plan));
            is_movable &= follows;
            plans.push(if is_there || follows { plan } else { self.stage(input, Output::Streamed, &plan)? });
        }
        Ok(Part { plan: replace_children_if_necessary(Arc::clone(node), plans)?, owners, is_movable })
    }

    fn broadcast_join(&mut self, node: &Plan) -> Result<Part> {
        let sides = node.children();
        let build = if is_sent_by_one_worker(node, self.workers.len()) {
            self.stored(sides[0])?
        } else {
            self.broadcast(sides[0])?
        };
        let keys = self.key_source(node, &build)?;
        let probe = self.probe_side(sides[1], keys)?;
        Ok(Part { plan: replace_children_if_necessary(Arc::clone(node), vec![build, probe.plan])?, ..probe })
    }

    /// The build side is stored, so that the key filters of `node` apply before the probe side is shuffled.
    fn partitioned_join(&mut self, node: &Plan, partitioned: Plan) -> Result<Part> {
        let sides = partitioned.children();
        let build = self.stored_input(sides[0])?;
        let keys = self.key_source(node, &(Arc::new(CoalescePartitionsExec::new(Arc::clone(&build.plan))) as _))?;
        let build = self.shuffled(sides[0], build)?;
        let probe = self.probe_side(sides[1], keys)?;
        Ok(self.movable(replace_children_if_necessary(partitioned, vec![build.plan, probe.plan])?))
    }

    /// Its stage runs only if another one reads it.
    fn key_source(&mut self, join: &Plan, build: &Plan) -> Result<Option<KeySource>> {
        KeySource::of(join, build, |sets| {
            let part = Part { plan: Arc::clone(&sets), owners: self.in_turn(1), is_movable: true };
            self.stage(part, Output::Stored, &sets)
        })
    }

    fn probe_side(&mut self, node: &Plan, keys: Option<KeySource>) -> Result<Part> {
        let outer_sources = self.key_sources.len();
        self.key_sources.extend(keys);
        let probe = self.part(node);
        self.key_sources.truncate(outer_sources);
        probe
    }

    /// The input of an operator for any number of readers. The first reads each partition where it is stored.
    fn stored_input(&mut self, node: &Plan) -> Result<Part> {
        let input = self.part(node.children()[0])?;
        Ok(Part { owners: input.owners.clone(), plan: self.stage(input, Output::Stored, node)?, is_movable: true })
    }

    /// The rows of a plan for any number of readers, each of which merges the partitions itself.
    fn broadcast(&mut self, node: &Plan) -> Result<Plan> {
        if let Some(input) = merged_input(node) {
            return replace_children_if_necessary(Arc::clone(node), vec![self.broadcast(input)?]);
        }
        self.stored(node)
    }

    fn stored(&mut self, node: &Plan) -> Result<Plan> {
        let part = self.part(node)?;
        self.stage(part, Output::Stored, node)
    }

    fn shared(&mut self, node: &Plan, id: usize) -> Result<Part> {
        let key = (id, partition_count(node));
        if let Some(first) = self.shared.get(&key) {
            return Ok(first.clone());
        }
        let part = self.stored_input(node)?;
        Ok(self.shared.entry(key).or_insert(part).clone())
    }

    /// The library encodes the keys of a shuffle itself, so computed keys become further columns.
    fn shuffled(&mut self, node: &Plan, mut input: Part) -> Result<Part> {
        let (keys, schema) = (hash_keys(node).unwrap_or_default(), node.schema());
        let names = schema.fields().iter().map(|field| field.name().clone());
        let mut columns: Vec<_> =
            names.enumerate().map(|(index, name)| (Arc::new(Column::new(&name, index)) as _, name)).collect();
        let keys = keys.iter().map(|key| {
            key.downcast_ref().map(Column::index).unwrap_or_else(|| {
                columns.push((Arc::clone(key), format!("key{}", columns.len())));
                columns.len() - 1
            })
        });
        let output = Output::Shuffled { keys: keys.collect(), partitions: partition_count(node) };
        if columns.len() > schema.fields().len() {
            input.plan = Arc::new(ProjectionExec::try_new(columns, input.plan)?);
        }
        let plan = self.stage(input, output, node)?;
        Ok(self.movable(plan))
    }

    /// The library's shuffle merges rows as they arrive. Here each reader takes them from one partition after the other.
    fn shuffled_in_order(&mut self, node: &Plan, split: Plan) -> Result<Part> {
        let (input, count) = (self.part(split.children()[0])?, partition_count(node));
        let plan = replace_children_if_necessary(split, vec![input.plan])?;
        let pieces =
            self.stage(Part { plan, owners: input.owners.repeat(count), is_movable: false }, Output::Streamed, node)?;
        Ok(self.movable(Arc::new(ConcatenateExec::new(pieces, count))))
    }
}
