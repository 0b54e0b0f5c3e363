//! The classifiers and regressors of decision trees, random forests and gradient-boosted trees.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_java::number::double;
use andiron_values::SparkError;
use andiron_values::plugged::SharedKernel;

use super::forest::{Combine, Forest, Leaves};
use super::outputs::{Classifier, Link, Predictor, Rule, apply};
use super::tree::{Shape, Tree, TreeNode};
use crate::attributes::{self, Attribute};
use crate::frame::{Frame, output};
use crate::function::{Memory, kernel};
use crate::model::{Answer, Method, Model, Stage};
use crate::params::Params;
use crate::saved::Saved;
use crate::value::{OwnedVector, Value};

pub(crate) const ENSEMBLE_FOLDERS: &[&str] = &["data", "treesMetadata"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    Single,
    Random,
    Boosted,
}

#[derive(Clone)]
struct Member {
    tree: Arc<Tree>,
    weight: f64,
    params: Params,
}

struct Trees {
    family: Family,
    members: Vec<Member>,
    shape: Shape,
    forest: Arc<Forest>,
    /// For each node of the forest: its position among the leaves of its tree, and the variance of its labels.
    positions: Vec<f64>,
    variances: Vec<f64>,
    predictor: Predictor,
    /// The first line of `toDebugString`.
    title: String,
    memory: Memory,
}

pub(crate) fn load(saved: &Saved, family: Family, classifies: bool) -> Result<Model, SparkError> {
    let has_classes = classifies && family != Family::Boosted;
    let classes = has_classes.then(|| saved.metadata.get("numClasses")).transpose()?;
    let shape = Shape { features: saved.metadata.get("numFeatures")?, classes };
    saved.metadata.check(classes != Some(0), "`numClasses` is 0")?;
    // The forest has a list for each feature.
    saved.metadata.reserve(shape.features * 3)?;

    let members = if family == Family::Single { vec![(1.0, saved.params.clone())] } else { listed_trees(saved)? };
    let mut nodes = Vec::from_iter(members.iter().map(|_| Vec::new()));
    saved.each_row("data", &mut |row| {
        let (tree, node) = match family {
            Family::Single => (0, TreeNode::read(&row, shape)?),
            _ => (row.get("treeID")?, TreeNode::read(&row.part("nodeData")?, shape)?),
        };
        nodes
            .get_mut::<usize>(tree)
            .map(|nodes| nodes.push(node))
            .ok_or_else(|| row.damaged("`treeID` is beyond `numTrees`"))
    })?;
    let members = members.into_iter().zip(nodes).enumerate().map(|(index, ((weight, params), nodes))| {
        let tree = Tree::new(nodes)
            .ok_or_else(|| saved.damaged("data", format_args!("the nodes of tree {index} form no tree")))?;
        Ok(Member { tree: Arc::new(tree), weight: if family == Family::Boosted { weight } else { 1.0 }, params })
    });
    let members = members.collect::<Result<_, SparkError>>()?;
    Ok(model(family, classifies, members, shape, &saved.params, Some(Arc::clone(&saved.memory))))
}

/// The weight and the parameters of each tree of an ensemble.
fn listed_trees(saved: &Saved) -> Result<Vec<(f64, Params)>, SparkError> {
    let mut trees = BTreeMap::new();
    for row in saved.rows("treesMetadata")? {
        // Spark 4.1 names the columns by their positions.
        let [id, metadata, weight] =
            if row.value.get("_1").is_some() { ["_1", "_2", "_3"] } else { ["treeID", "metadata", "weights"] };
        let params = Value::parse(row.get::<String>(metadata)?.into_bytes()).as_ref().and_then(Params::saved);
        let mut params = params.ok_or_else(|| row.damaged("the metadata of a tree is invalid"))?;
        // A client does not learn them, and so does not send them back.
        params.defaults.append(&mut params.set);
        trees.insert(row.get::<usize>(id)?, (row.get(weight)?, params));
    }
    match trees.keys().copied().eq(0..saved.metadata.get("numTrees")?) {
        true => Ok(trees.into_values().collect()),
        false => Err(saved.damaged("treesMetadata", "it does not have `numTrees` trees")),
    }
}

fn model(
    family: Family,
    classifies: bool,
    members: Vec<Member>,
    shape: Shape,
    params: &Params,
    memory: Memory,
) -> Model {
    let (count, width) =
        (members.iter().map(|member| member.tree.nodes.len()).sum::<usize>(), shape.classes.unwrap_or(1));
    let (mut forest, mut values) = (Forest::default(), vec![0.0; count * width]);
    let (mut positions, mut variances) = (vec![0.0; count], vec![0.0; count]);
    for Member { tree, weight, .. } in &members {
        for (position, (at, TreeNode { statistics, prediction, .. })) in
            tree.add_to(&mut forest).into_iter().enumerate()
        {
            positions[at] = position as f64;
            if shape.classes.is_some() {
                let total = Some(statistics.iter().sum())
                    .filter(|total| family == Family::Random && *total != 0.0)
                    .unwrap_or(1.0);
                values[at * width..].iter_mut().zip(statistics).for_each(|(value, rows)| *value = rows / total);
            } else if let [rows, sum, squares] = statistics[..] {
                (values[at], variances[at]) =
                    (prediction * weight, if rows == 0.0 { 0.0 } else { (squares - sum * sum / rows) / rows });
            }
        }
    }

    let (class, combine, link) = match (family, classifies) {
        (Family::Single, true) => ("DecisionTreeClassificationModel", Combine::Vector(width), Some(Link::Shares)),
        (Family::Random, true) => ("RandomForestClassificationModel", Combine::Vector(width), Some(Link::Shares)),
        (Family::Boosted, true) => ("GBTClassificationModel", Combine::Margins, Some(Link::Logistic(2.0))),
        (Family::Single, false) => ("DecisionTreeRegressionModel", Combine::Number(1.0), None),
        (Family::Random, false) => ("RandomForestRegressionModel", Combine::Number(members.len() as f64), None),
        (Family::Boosted, false) => ("GBTRegressionModel", Combine::Number(1.0), None),
    };
    let (forest, classes) = (Arc::new(forest), shape.classes.unwrap_or(2));
    let scores = kernel(Leaves { forest: Arc::clone(&forest), values, combine }, memory.clone());
    let rule = if family == Family::Single { Rule::OneTree } else { Rule::Thresholds };
    let predictor = Predictor { scores, classifier: link.map(|_| Classifier { classes, link, rule }) };

    let (depth, weights) = (members[0].tree.depth, Vec::from_iter(members.iter().map(|member| member.weight)));
    let size = if family == Family::Single {
        format!("depth={depth}, numNodes={count}")
    } else {
        format!("numTrees={}", members.len())
    };
    let classes = if classifies { format!(", numClasses={classes}") } else { String::new() };
    let details = format!("{size}{classes}, numFeatures={}", shape.features);
    let title = Model::text(class, params, &details);
    let stage = Trees {
        family,
        members,
        shape,
        forest,
        positions,
        variances,
        predictor: predictor.clone(),
        title,
        memory: memory.clone(),
    };
    let model = predictor.describe(Model { memory, ..Model::new(class, params, stage, &details) }, shape.features);
    match family {
        Family::Single => model.with("depth", depth).with("numNodes", count),
        _ => model.with("getNumTrees", weights.len()).with("totalNumNodes", count).with("treeWeights", weights),
    }
}

/// Scales the values so that their sum is 1, unless it is 0.
fn normalized(mut shares: BTreeMap<usize, f64>) -> BTreeMap<usize, f64> {
    let total: f64 = shares.values().sum();
    shares.values_mut().filter(|_| total != 0.0).for_each(|share| *share /= total);
    shares
}

impl Trees {
    fn leaves(&self, values: &[f64]) -> SharedKernel {
        let combine = if self.family == Family::Single { Combine::Number(1.0) } else { Combine::Each };
        kernel(Leaves { forest: Arc::clone(&self.forest), values: values.to_vec(), combine }, self.memory.clone())
    }

    fn importances(&self) -> OwnedVector {
        let mut all = BTreeMap::new();
        for gains in self.members.iter().map(|member| member.tree.gains(self.shape)) {
            let gains = if self.family == Family::Boosted { gains } else { normalized(gains) };
            gains.into_iter().for_each(|(feature, gain)| *all.entry(feature).or_insert(0.0) += gain);
        }
        let (indices, values) = normalized(all).into_iter().map(|(feature, share)| (feature as i32, share)).unzip();
        OwnedVector { size: self.shape.features, indices: Some(indices), values }
    }

    fn debug_text(&self) -> String {
        let mut text = format!("{}\n", self.title);
        for (index, Member { tree, weight, .. }) in self.members.iter().enumerate() {
            if self.family != Family::Single {
                text += &format!("  Tree {index} (weight {}):\n", double(*weight));
            }
            tree.write(0, if self.family == Family::Single { 2 } else { 4 }, &mut text);
        }
        text
    }
}

impl Stage for Trees {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let features = frame.vector(&params.text("featuresCol", "features")?)?;
        let mut columns = Vec::new();
        match params.column("predictionCol", "prediction")? {
            // Spark 3 gives this prediction the metadata of the features.
            Some(name) if !frame.spark_4 && self.family == Family::Boosted && self.predictor.classifier.is_none() => {
                let call = self.predictor.scores.clone().call(vec![features.expr.clone()]);
                columns.push(output(&name, call, features.field.metadata.clone().into()));
            }
            _ => self.predictor.transform(params, frame)?,
        }
        if let Some(name) = params.column("varianceCol", "")? {
            columns.push(output(
                &name,
                self.leaves(&self.variances).call(vec![features.expr.clone()]),
                Attribute::default().metadata(),
            ));
        }
        if let Some(name) = params.column("leafCol", "")? {
            let mut leaves = Vec::from_iter(self.members.iter().map(|member| Attribute::counted(member.tree.leaves())));
            let metadata = if self.family == Family::Single {
                leaves.swap_remove(0).metadata()
            } else {
                attributes::group(leaves.len(), leaves)
            };
            columns.push(output(&name, self.leaves(&self.positions).call(vec![features.expr]), metadata));
        }
        frame.add(columns)
    }

    fn call(&self, method: &Method, params: &Params) -> Result<Option<Answer>, SparkError> {
        Ok(Some(match method.name.as_str() {
            "featureImportances" => Answer::Value(self.importances().into()),
            "toDebugString" => Answer::Value(self.debug_text().into()),
            "predictLeaf" => return apply(&[self.leaves(&self.positions)], method),
            "trees" if self.family != Family::Single => {
                Answer::Models(Vec::from_iter(self.members.iter().map(|member| {
                    let alone = vec![Member { weight: 1.0, ..member.clone() }];
                    model(
                        Family::Single,
                        self.shape.classes.is_some(),
                        alone,
                        self.shape,
                        &member.params,
                        self.memory.clone(),
                    )
                })))
            }
            _ => return self.predictor.call(method, params),
        }))
    }
}
