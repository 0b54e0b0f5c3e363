//! `CountVectorizerModel` and `HashingTF`.

use std::sync::Arc;

use andiron_function_def::murmur::Murmur;
use andiron_function_def::table::{list, numbers, range, text};
use andiron_plan::spec::DataType;
use andiron_values::linalg::VectorBuilder;
use andiron_values::{SparkError, types};
use arrow::array::{Array as _, ArrayRef, ListArray};
use arrow::datatypes::{DataType as ArrowType, Float32Type, Float64Type, Int32Type, Int64Type};
use serde::{Deserialize, Serialize};

use crate::attributes;
use crate::dictionary::Dictionary;
use crate::frame::Frame;
use crate::function::{Function, failure, null_input};
use crate::model::{Model, Stage};
use crate::params::Params;
use crate::saved::Saved;

const SEED: Murmur = Murmur(42);

/// Which terms of a row count, and how.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Counting {
    size: usize,
    is_binary: bool,
    /// A count, or below 1 a share of the row's terms.
    frequency_min: f64,
}

impl Counting {
    /// `indices` has the feature of each element of the lists, or -1.
    fn vectors(self, lists: &ListArray, mut indices: Vec<i32>) -> Result<ArrayRef, SparkError> {
        if lists.null_count() > 0 {
            return Err(null_input());
        }
        let mut out = VectorBuilder::new(lists.len());
        for row in 0..lists.len() {
            let terms = &mut indices[range(lists.value_offsets(), row)];
            let least = self.frequency_min * if self.frequency_min >= 1.0 { 1.0 } else { terms.len() as f64 };
            terms.sort_unstable();
            for same in terms.chunk_by(|a, b| a == b).filter(|same| same[0] >= 0 && same.len() as f64 >= least) {
                out.push_unless_zero(same[0] as usize, if self.is_binary { 1.0 } else { same.len() as f64 });
            }
            out.end_sparse(self.size);
        }
        out.finish()
    }
}

struct Vectorizer(Arc<Dictionary>);

pub(crate) fn load(saved: &Saved) -> Result<Model, SparkError> {
    Ok(from_vocabulary(&saved.params, saved.row()?.get("vocabulary")?))
}

pub(crate) fn from_vocabulary(params: &Params, words: Vec<String>) -> Model {
    let (stage, details) =
        (Vectorizer(Arc::new(Dictionary::new(words.clone()))), format!("vocabularySize={}", words.len()));
    Model::new("CountVectorizerModel", params, stage, &details).with("vocabulary", words)
}

impl Stage for Vectorizer {
    fn transform(&self, params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
        let (input, size) = (frame.words(&params.required::<String>("inputCol")?)?, self.0.words.len());
        let (is_binary, frequency_min) =
            (params.or("binary", false)?, params.checked("minTF", 1.0, |min| *min >= 0.0)?);
        let function = CountWords(Arc::clone(&self.0), Counting { size, is_binary, frequency_min });
        frame.add_call(&params.output()?, function, input.expr, attributes::group(size, Vec::new()))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct CountWords(Arc<Dictionary>, Counting);

impl Function for CountWords {
    const NAME: &'static str = "CountVectorizerModel";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let (lists, positions) = (list(&arguments[0])?, self.0.positions());
        let index = |word: Option<&str>| word.and_then(|word| positions.get(word)).map_or(-1, |at| at.cast_signed());
        self.1.vectors(&lists, text(lists.values())?.iter().map(index).collect())
    }
}

pub(crate) fn hash_terms(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let input =
        frame.typed(&params.required::<String>("inputCol")?, "array", |it| matches!(it, DataType::Array { .. }))?;
    let (size, is_binary) = (params.checked("numFeatures", 1 << 18, |size| *size > 0)?, params.or("binary", false)?);
    let function = HashTerms(Counting { size, is_binary, frequency_min: 1.0 });
    frame.add_call(&params.output()?, function, input.expr, attributes::sized(Some(size)))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct HashTerms(Counting);

impl HashTerms {
    /// Standard Murmur3, unlike that of the function `hash`.
    #[inline]
    fn index(&self, term: Option<impl AsRef<[u8]>>) -> i32 {
        let hash = term.map_or(SEED, |term| {
            let (words, rest) = term.as_ref().as_chunks::<4>();
            let hash = words.iter().fold(SEED, |hash, word| hash.mix(u32::from_le_bytes(*word)));
            let tail = rest.iter().rfold(0, |tail, byte| (tail << 8) | u32::from(*byte));
            hash.mix_tail(tail).finalize(term.as_ref().len() as u32)
        });
        hash.0.cast_signed().rem_euclid(self.0.size as i32)
    }
}

impl Function for HashTerms {
    const NAME: &'static str = "HashingTF";

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let lists = list(&arguments[0])?;
        let terms = lists.values();
        let indices = match terms.data_type() {
            of if types::is_text(of) => text(terms)?.iter().map(|term| self.index(term)).collect(),
            ArrowType::Null | ArrowType::Boolean | ArrowType::Int8 | ArrowType::Int16 | ArrowType::Int32 => {
                numbers::<Int32Type>(terms)?.iter().map(|term| self.index(term.map(i32::to_le_bytes))).collect()
            }
            ArrowType::Int64 => {
                numbers::<Int64Type>(terms)?.iter().map(|term| self.index(term.map(i64::to_le_bytes))).collect()
            }
            ArrowType::Float32 => {
                numbers::<Float32Type>(terms)?.iter().map(|term| self.index(term.map(f32::to_le_bytes))).collect()
            }
            ArrowType::Float64 => {
                numbers::<Float64Type>(terms)?.iter().map(|term| self.index(term.map(f64::to_le_bytes))).collect()
            }
            other => {
                return Err(failure(format!("It does not support terms of the type {}.", types::type_name(other))));
            }
        };
        self.0.vectors(&lists, indices)
    }
}
