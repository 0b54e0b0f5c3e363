//! Searches for an order of inner joins.

use super::Estimated;
use super::estimate::key_selectivity;
use super::graph::{InputSet, JoinGraph, Tree, contains};
use super::selectivity::UNKNOWN_SHARE;

/// All orders of so many inputs are compared, in up to 3^n steps.
const EXHAUSTIVE_INPUTS_MAX: usize = 10;

/// The cost of a row of the build side and of the probe side. A row of the result costs 1.
const BUILD_ROW_COST: f64 = 3.0;
const PROBE_ROW_COST: f64 = 0.5;

/// The order as written, unless it has a join without keys that can be avoided. Then, as in Spark, the next input is
/// always the first that is connected with those before it.
pub(super) fn connected(graph: &JoinGraph<'_>) -> Tree {
    let (mut tree, mut rest) = (Tree::Input(0), Vec::from_iter(1..graph.inputs.len()));
    while let Some(next) = (0..rest.len()).min_by_key(|at| distance(graph, tree.inputs(), 1 << rest[*at])) {
        tree = tree.join(Tree::Input(rest.remove(next)));
    }

    fn distances(graph: &JoinGraph<'_>, tree: &Tree) -> usize {
        let Tree::Join(_, sides) = tree else { return 0 };
        let [left, right] = &**sides;
        distance(graph, left.inputs(), right.inputs()) + distances(graph, left) + distances(graph, right)
    }
    if distances(graph, &tree) < distances(graph, &graph.written) { tree } else { graph.written.clone() }
}

/// 0 for a join with keys, 1 for one with other conditions only, and 2 for a cross product.
fn distance(graph: &JoinGraph<'_>, left: InputSet, right: InputSet) -> usize {
    match graph.keys_between(left, right).next() {
        Some(_) => 0,
        None => 1 + usize::from(graph.conditions_between(left, right).next().is_none()),
    }
}

/// The order with the least estimated cost. While there are too many inputs to compare all orders, or keys do not
/// connect them, the pair with the smallest result is joined.
pub(super) fn cheapest(graph: &JoinGraph<'_>, inputs: &[Estimated]) -> Tree {
    let search = Search::new(graph, inputs);
    let mut trees: Vec<Tree> = (0..inputs.len()).map(Tree::Input).collect();
    loop {
        if let Some(tree) = search.exhaustive(&trees) {
            return tree;
        }

        let pairs = (0..trees.len()).flat_map(|right| (0..right).map(move |left| (left, right)));
        let rank = |&(left, right): &(usize, usize)| {
            let (left, right) = (trees[left].inputs(), trees[right].inputs());
            (distance(graph, left, right), search.rows(left | right) as u64)
        };
        let Some((left, right)) = pairs.min_by_key(rank) else { return trees.swap_remove(0) };
        let right = trees.remove(right);
        trees[left] = trees[left].clone().join(right);
    }
}

struct Search<'g> {
    graph: &'g JoinGraph<'g>,
    /// The rows of each input and the selectivity of each condition, with the inputs to whose join they apply.
    factors: Vec<(InputSet, f64)>,
}

/// The cheapest known join of a subset of trees.
#[derive(Clone, Copy)]
struct Choice {
    rows: f64,
    cost: f64,
    /// The subset on its left side.
    left: usize,
}

impl<'g> Search<'g> {
    fn new(graph: &'g JoinGraph<'g>, inputs: &[Estimated]) -> Self {
        let mut factors: Vec<_> = graph.conditions.iter().map(|(set, _)| (*set, UNKNOWN_SHARE)).collect();
        for (right, (_, estimate)) in inputs.iter().enumerate() {
            factors.push((1 << right, estimate.rows));
            for left in 0..right {
                let keys = graph.keys_between(1 << left, 1 << right);
                let keys: Vec<_> = keys.map(|key| key.map(|(input, expr)| inputs[input].1.values(expr))).collect();
                if !keys.is_empty() {
                    factors.push((1 << left | 1 << right, key_selectivity(&keys)));
                }
            }
        }
        Self { graph, factors }
    }

    fn rows(&self, joined: InputSet) -> f64 {
        let factors = self.factors.iter().filter(|(set, _)| contains(joined, *set));
        factors.map(|(_, factor)| factor).product::<f64>().max(1.0)
    }

    /// Dynamic programming over the subsets of `trees` that keys connect.
    fn exhaustive(&self, trees: &[Tree]) -> Option<Tree> {
        if trees.len() > EXHAUSTIVE_INPUTS_MAX {
            return None;
        }
        let subsets = 1usize << trees.len();
        let (mut inputs, mut best) = (vec![0; subsets], vec![None::<Choice>; subsets]);

        for subset in 1..subsets {
            let last = subset.ilog2() as usize;
            let others = subset ^ 1 << last;
            inputs[subset] = inputs[others] | trees[last].inputs();
            let rows = self.rows(inputs[subset]);
            best[subset] = (others == 0).then_some(Choice { rows, cost: 0.0, left: 0 });

            let lefts = std::iter::successors(Some(others), |left| Some(left.checked_sub(1)? & others));
            for left in lefts {
                let (Some(a), Some(b)) = (best[left], best[subset ^ left]) else { continue };
                let work = BUILD_ROW_COST * a.rows.min(b.rows) + PROBE_ROW_COST * a.rows.max(b.rows) + rows;
                let cost = a.cost + b.cost + work;
                if best[subset].is_none_or(|known| cost < known.cost)
                    && distance(self.graph, inputs[left], inputs[subset ^ left]) == 0
                {
                    best[subset] = Some(Choice { rows, cost, left });
                }
            }
        }
        chosen_tree(subsets - 1, &best, trees)
    }
}

fn chosen_tree(subset: usize, best: &[Option<Choice>], trees: &[Tree]) -> Option<Tree> {
    Some(match best[subset]?.left {
        0 => trees[subset.ilog2() as usize].clone(),
        left => chosen_tree(left, best, trees)?.join(chosen_tree(subset ^ left, best, trees)?),
    })
}
