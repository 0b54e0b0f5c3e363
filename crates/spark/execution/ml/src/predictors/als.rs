//! `ALSModel`.

use std::sync::Arc;

use andiron_function_def::result_limit::check_result_size;
use andiron_function_def::table::{ListOffsets, list_of, numbers};
use andiron_plan::spec::{DataType, Expr, Literal, RelationNode, StructField};
use andiron_values::{SparkError, types};
use arrow::array::{ArrayRef, BooleanArray, Float32Array, Int32Array, StructArray};
use arrow::datatypes::{DataType as ArrowType, Int32Type};
use serde::{Deserialize, Serialize};

use crate::frame::{Frame, cast, output};
use crate::function::Function;
use crate::model::{Method, Model, Stage};
use crate::params::Params;
use crate::saved::Saved;

pub(crate) const FOLDERS: &[&str] = &["userFactors", "itemFactors"];

/// The factors of the users or of the items.
#[derive(Serialize, Deserialize)]
pub(crate) struct Factors {
    rank: usize,
    /// Ascending.
    ids: Vec<i32>,
    values: Vec<f32>,
}

impl Factors {
    fn read(saved: &Saved, folder: &str, rank: usize) -> Result<Arc<Self>, SparkError> {
        let mut rows: Vec<(i32, Vec<f32>)> = Vec::new();
        saved.each_row(folder, &mut |row| {
            let values: Vec<f64> = row.get("features")?;
            rows.push((row.get("id")?, values.iter().map(|value| *value as f32).collect()));
            row.check(values.len() == rank && rank > 0, "the number of `features` is not the rank")
        })?;
        rows.sort_by_key(|(id, _)| *id);
        let (ids, values): (_, Vec<_>) = rows.into_iter().unzip();
        Ok(Arc::new(Self { rank, ids, values: values.concat() }))
    }

    fn of(&self, id: Option<i32>) -> Option<&[f32]> {
        self.values.chunks(self.rank).nth(self.ids.binary_search(&id?).ok()?)
    }
}

fn rating(user: &[f32], item: &[f32]) -> f32 {
    user.iter().zip(item).fold(0.0, |sum, (a, b)| sum + a * b)
}

/// The users and the items.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Rate([Arc<Factors>; 2]);

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    let rank = saved.metadata.get("rank")?;
    let stage = Rate([Factors::read(saved, FOLDERS[0], rank)?, Factors::read(saved, FOLDERS[1], rank)?]);
    Ok(Model::new("ALSModel", &saved.params, stage, &format!("rank={rank}")).with("rank", rank))
}

/// A column as integers. It fails for null and for other numbers.
fn ids(frame: &Frame<'_>, name: &str) -> Result<Expr, SparkError> {
    let column = frame.number(name)?;
    let (id, message) = (
        column.cast(DataType::Integer),
        format!("ALS only supports non-Null values in Integer range for column {name}"),
    );
    let is_valid = Expr::function("=", vec![column.expr, id.clone()]);
    let error = Expr::function("raise_error", vec![Expr::Literal(Literal::String(message))]);
    Ok(Expr::Case {
        operand: None,
        branches: vec![(is_valid, id)],
        otherwise: Some(Box::new(cast(error, DataType::Integer))),
    })
}

fn column_names(params: &Params) -> Result<[String; 2], SparkError> {
    Ok([params.text("userCol", "user")?, params.text("itemCol", "item")?])
}

impl Stage for Rate {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let ([users, items], name) = (column_names(params)?, params.text("predictionCol", "prediction")?);
        let mut arguments = vec![ids(frame, &users)?, ids(frame, &items)?];
        // Spark 4 puts the integers in the places of the columns.
        if frame.spark_4 {
            let replace = |(name, id): (String, &mut Expr)| {
                output(&name, std::mem::replace(id, Expr::attribute([name.clone()])), serde_json::Value::Null)
            };
            frame.replace([users, items].into_iter().zip(&mut arguments).map(replace).collect());
        }
        let call = frame.call(self.clone(), arguments);
        frame.add(vec![output(&name, call, serde_json::Value::Null)])?;
        match params.text("coldStartStrategy", "nan")?.to_lowercase().as_str() {
            "nan" => {}
            "drop" => {
                frame.filter(vec![Expr::function("not", vec![Expr::function("isnan", vec![Expr::attribute([name])])])])
            }
            _ => return Err(params.invalid("coldStartStrategy")),
        }
        Ok(())
    }

    fn relation(&self, method: &Method, params: &Params, frame: &mut Frame<'_>) -> Result<bool, SparkError> {
        let side = usize::from(method.name.to_lowercase().contains("item"));
        let (own, names) = (&self.0[side], column_names(params)?);
        let (all, id): (ArrayRef, _) =
            (Arc::new(Int32Array::from(own.ids.clone())), Expr::attribute([names[side].clone()]));
        match method.name.as_str() {
            "userFactors" | "itemFactors" => {
                let mut lists = ListOffsets::new();
                (1..=own.ids.len()).try_for_each(|count| lists.end(count * own.rank, true))?;
                let features =
                    lists.finish(Arc::new(Float32Array::from(own.values.clone())), &list_of(ArrowType::Float32))?;
                return frame.local_rows(vec![("id", all, true), ("features", features, true)]).map(|()| true);
            }
            "recommendForAllUsers" | "recommendForAllItems" => frame.local_rows(vec![(&names[side], all, false)])?,
            "recommendForUserSubset" | "recommendForItemSubset" => {
                let column = frame.column(&names[side])?;
                let whole = column.cast(DataType::Integer);
                let is_known = frame.call(HasFactors(Arc::clone(own)), vec![whole.clone()]);
                frame.filter(vec![Expr::function("=", vec![column.expr, whole.clone()]), is_known]);
                // No id is null here, and Spark's schema says so.
                let known = Expr::function("coalesce", vec![whole, Expr::Literal(Literal::Integer(0))]);
                frame.then(|input| RelationNode::Project { input, expressions: vec![known.alias(&names[side])] });
                frame.then(|input| RelationNode::Distinct { input });
            }
            _ => return Ok(false),
        }
        let (own, others, name) = (Arc::clone(own), Arc::clone(&self.0[1 - side]), names[1 - side].clone());
        let call = frame.call(Recommend { own, others, name, count: method.argument()? }, vec![id]);
        frame.replace(vec![output("recommendations", call, serde_json::Value::Null)]);
        Ok(true)
    }
}

impl Function for Rate {
    const NAME: &'static str = "ALSModel";

    fn returns(&self) -> DataType {
        DataType::Float
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let (users, items) = (numbers::<Int32Type>(&arguments[0])?, numbers::<Int32Type>(&arguments[1])?);
        let pairs = users.iter().zip(&items).map(|(user, item)| self.0[0].of(user).zip(self.0[1].of(item)));
        Ok(Arc::new(Float32Array::from_iter_values(
            pairs.map(|pair| pair.map_or(f32::NAN, |(user, item)| rating(user, item))),
        )))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct HasFactors(Arc<Factors>);

impl Function for HasFactors {
    const NAME: &'static str = "ALSFilter";

    fn returns(&self) -> DataType {
        DataType::Boolean
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let ids = numbers::<Int32Type>(&arguments[0])?;
        Ok(Arc::new(BooleanArray::new(ids.iter().map(|id| self.0.of(id).is_some()).collect(), None)))
    }
}

/// For each id the `count` others with the highest ratings.
#[derive(Serialize, Deserialize)]
pub(crate) struct Recommend {
    own: Arc<Factors>,
    others: Arc<Factors>,
    /// Of the field for their ids.
    name: String,
    count: usize,
}

impl Recommend {
    fn element(&self) -> DataType {
        DataType::structure([
            StructField::new(&self.name, DataType::Integer, true),
            StructField::new("rating", DataType::Float, true),
        ])
    }
}

impl Function for Recommend {
    const NAME: &'static str = "ALSRecommendations";

    fn returns(&self) -> DataType {
        DataType::array(self.element(), true)
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let (mut best, mut lists, count) =
            (Vec::<(i32, f32)>::new(), ListOffsets::new(), self.count.min(self.others.ids.len()));
        check_result_size(arguments[0].len() * count * size_of::<(i32, f32)>())?;
        let order = |a: &(i32, f32), b: &(i32, f32)| b.1.total_cmp(&a.1).then(b.0.cmp(&a.0));
        for id in &numbers::<Int32Type>(&arguments[0])? {
            if let Some(own) = self.own.of(id).filter(|_| count > 0) {
                let ratings = self.others.values.chunks(own.len()).map(|other| rating(own, other));
                let mut all = Vec::from_iter(self.others.ids.iter().copied().zip(ratings));
                all.select_nth_unstable_by(count - 1, order);
                all[..count].sort_by(order);
                best.extend(&all[..count]);
            }
            lists.end(best.len(), true)?;
        }
        let (ids, ratings): (Vec<i32>, Vec<f32>) = best.into_iter().unzip();
        let fields = types::struct_fields(&types::to_arrow(&self.element())?).cloned().unwrap_or_default();
        let elements = StructArray::try_new(
            fields,
            vec![Arc::new(Int32Array::from(ids)), Arc::new(Float32Array::from(ratings))],
            None,
        )?;
        lists.finish(Arc::new(elements), &types::to_arrow(&self.returns())?)
    }
}
