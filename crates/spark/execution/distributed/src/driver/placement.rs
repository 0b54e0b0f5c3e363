//! Decides which operators run on workers: those that can be encoded, with all their inputs. The others run in the
//! driver, before or after the workers, and so are never repeated.

use std::fmt;
use std::sync::Arc;

use andiron_operators::codec::{Plan, SENT_BYTES_MAX};
use andiron_operators::operator::{Exec, Operator};
use andiron_operators::stages::{plain, runnable};
use andiron_plan::with_stack;
use andiron_planner::cluster::Cluster;
use andiron_traversal::Traverse as _;
use andiron_values::limits::BATCH_ROWS;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::work_table::WorkTableExec;
use indexmap::IndexSet;

use super::Session;
use super::remote::OnWorkers;
use super::sent_rows::FromDriver;
use crate::failure;

pub(super) struct Placement<'a> {
    session: &'a Session,
    batch_rows: usize,
    /// Why operators stay in the driver.
    reasons: IndexSet<String>,
}

/// A plan, and if all of it can run on workers, the bytes that it reads.
type Placed = (Plan, Option<u64>);

impl Placement<'_> {
    /// Returns `local` if nothing of `plan` runs on workers.
    pub(super) fn distribute(session: &Session, plan: Plan, local: Plan) -> Result<Plan> {
        let mut own = Placement { session, batch_rows: BATCH_ROWS, reasons: IndexSet::new() };
        let plan = plain(plan, &session.driver.codecs, &mut own.batch_rows)?.transform_up(subqueries_first)?.data;
        let placed = own.place(plan)?;
        let plan = own.ended(placed);
        let plan = if session.is_distributed(&plan) { runnable(plan, own.batch_rows, 1)? } else { local };
        Ok(if own.reasons.is_empty() { plan } else { in_driver(plan, Vec::from_iter(own.reasons).join("; ")) })
    }

    fn place(&mut self, node: Plan) -> Result<Placed> {
        if let Some(part) = node.downcast_ref::<Exec<OnWorkers>>() {
            return Ok((Arc::clone(&part.plan), Some(part.bytes)));
        }
        let inputs = node.children().into_iter().map(|input| with_stack(|| self.place(Arc::clone(input))));
        let mut inputs = inputs.collect::<Result<Vec<_>>>()?;
        if self.takes_rows_from_driver(&node, &inputs) {
            for input in inputs.iter_mut().filter(|(_, bytes)| bytes.is_none()) {
                *input = (FromDriver::of(runnable(Arc::clone(&input.0), self.batch_rows, 1)?), Some(0));
            }
        }
        let own_bytes = self.session.driver.codecs.input_bytes(&node);
        let bytes = inputs.iter().try_fold(own_bytes, |sum, (_, bytes)| Some(sum.saturating_add((*bytes)?)));
        let bytes = bytes.filter(|_| self.can_be_sent(&node));
        let inputs: Vec<_> =
            inputs.into_iter().map(|input| if bytes.is_some() { input.0 } else { self.ended(input) }).collect();
        Ok((if inputs.is_empty() { node } else { replace_children_if_necessary(node, inputs)? }, bytes))
    }

    /// Whether an operator has a large input on workers, and only small ones in the driver.
    fn takes_rows_from_driver(&mut self, node: &Plan, inputs: &[Placed]) -> bool {
        let (remote, local): (Vec<_>, Vec<_>) = inputs.iter().partition(|(_, bytes)| bytes.is_some());
        // A recursive query has other rows in each iteration.
        let is_fixed = |plan: &Plan| plan.exists(|node| Ok(node.is::<WorkTableExec>())).is_ok_and(|found| !found);
        !local.is_empty()
            && remote.iter().any(|(_, bytes)| *bytes >= Some(self.session.bytes_min()))
            && local.iter().all(|(plan, _)| self.session.input_bytes(plan) <= SENT_BYTES_MAX as u64 && is_fixed(plan))
            && self.can_be_sent(node)
    }

    fn can_be_sent(&mut self, node: &Plan) -> bool {
        if node.is::<ScalarSubqueryExec>() {
            return false;
        }
        let reason = match self.session.driver.encoder().check(node) {
            Ok(()) => return true,
            Err(DataFusionError::NotImplemented(reason)) => reason,
            Err(other) => failure::refused(other).message().to_owned(),
        };
        self.reasons.insert(format!("{}: {reason}", node.name()));
        false
    }

    /// The plan as the input of an operator in the driver.
    fn ended(&mut self, (plan, bytes): Placed) -> Plan {
        match bytes {
            Some(bytes) if bytes >= self.session.bytes_min() => {
                OnWorkers::of(plan, bytes, self.batch_rows, self.session)
            }
            small => {
                self.reasons.extend(small.map(too_small));
                plan
            }
        }
    }
}

/// Removes the reasons of an earlier placement, and moves the operator that runs scalar subqueries up, where it keeps
/// no other operator in the driver.
fn subqueries_first(node: Plan) -> Result<Transformed<Plan>> {
    Ok(match node.children()[..] {
        [input] if node.is::<Exec<InDriver>>() => Transformed::yes(Arc::clone(input)),
        [input] if input.is::<ScalarSubqueryExec>() => {
            let mut inputs: Vec<Plan> = input.children().into_iter().cloned().collect();
            inputs[0] = replace_children_if_necessary(Arc::clone(&node), vec![Arc::clone(&inputs[0])])?;
            Transformed::yes(replace_children_if_necessary(Arc::clone(input), inputs)?)
        }
        _ => Transformed::no(node),
    })
}

pub(super) fn too_small(bytes: u64) -> String {
    format!("an input of {bytes} bytes is below andiron.query.distribute.min.bytes")
}

/// Makes `explain` show why a plan, or its upper part, runs in the driver.
pub(super) fn in_driver(plan: Plan, reason: String) -> Plan {
    let properties = Arc::clone(plan.properties());
    InDriver(reason).into_plan(vec![plan], properties)
}

struct InDriver(String);

impl Operator for InDriver {
    const NAME: &'static str = "InDriver";

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ": {}", self.0)
    }

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        node.inputs[0].execute(partition, context)
    }
}
