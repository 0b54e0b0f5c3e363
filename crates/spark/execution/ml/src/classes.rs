//! The classes of `pyspark.ml` that Andiron has.

use andiron_values::SparkError;

use crate::features::{assembler, buckets, imputer, labels, one_hot, scalers, vector_indexer};
use crate::frame::Frame;
use crate::function::{ArePresent, Decoder, decoder};
use crate::model::Model;
use crate::params::Params;
use crate::predictors::trees::{ENSEMBLE_FOLDERS as ENSEMBLE, Family};
use crate::predictors::{als, bayes, forest, kmeans, linear, outputs, trees};
use crate::saved::Saved;
use crate::text::{counts, stop_words, tokens};

/// The id of the object that has the static methods.
pub(crate) const HELPER: &str = "______ML_CONNECT_HELPER______";
const PACKAGE: &str = "org.apache.spark.ml.";

/// A stage that needs no training.
pub(crate) type Transformer = fn(&Params, &mut Frame<'_>) -> Result<(), SparkError>;

const TRANSFORMERS: &[(&str, Transformer)] = &[
    ("feature.Bucketizer", buckets::bucketize),
    ("feature.HashingTF", counts::hash_terms),
    ("feature.IndexToString", labels::index_to_string),
    ("feature.NGram", tokens::join_words),
    ("feature.Normalizer", scalers::normalize),
    ("feature.RegexTokenizer", tokens::tokenize_by_pattern),
    ("feature.StopWordsRemover", stop_words::remove),
    ("feature.Tokenizer", tokens::tokenize),
    ("feature.VectorAssembler", assembler::assemble),
    ("feature.VectorSizeHint", assembler::hint_size),
];

/// The folders of a model's data, and what builds the model from them.
pub(crate) type Loader = (&'static [&'static str], fn(&Saved) -> Result<Model, SparkError>);

const DATA: &[&str] = &["data"];

const MODELS: &[(&str, Loader)] = &[
    ("classification.DecisionTreeClassificationModel", (DATA, |saved| trees::load(saved, Family::Single, true))),
    ("classification.GBTClassificationModel", (ENSEMBLE, |saved| trees::load(saved, Family::Boosted, true))),
    ("classification.LinearSVCModel", (DATA, linear::load_svc)),
    ("classification.LogisticRegressionModel", (DATA, linear::load_logistic)),
    ("classification.NaiveBayesModel", (DATA, bayes::load)),
    ("classification.RandomForestClassificationModel", (ENSEMBLE, |saved| trees::load(saved, Family::Random, true))),
    ("clustering.KMeansModel", (DATA, kmeans::load)),
    ("feature.CountVectorizerModel", (DATA, counts::load)),
    ("feature.IDFModel", (DATA, scalers::load_idf)),
    ("feature.ImputerModel", (DATA, imputer::load)),
    ("feature.MinMaxScalerModel", (DATA, scalers::load_min_max)),
    ("feature.OneHotEncoderModel", (DATA, one_hot::load)),
    ("feature.StandardScalerModel", (DATA, scalers::load_standard)),
    ("feature.StringIndexerModel", (DATA, labels::load)),
    ("feature.VectorIndexerModel", (DATA, vector_indexer::load)),
    ("recommendation.ALSModel", (als::FOLDERS, als::load)),
    ("regression.DecisionTreeRegressionModel", (DATA, |saved| trees::load(saved, Family::Single, false))),
    ("regression.GBTRegressionModel", (ENSEMBLE, |saved| trees::load(saved, Family::Boosted, false))),
    ("regression.LinearRegressionModel", (DATA, linear::load_regression)),
    ("regression.RandomForestRegressionModel", (ENSEMBLE, |saved| trees::load(saved, Family::Random, false))),
];

/// Every function, so that a worker can build it.
pub(crate) const DECODERS: &[Decoder] = &[
    decoder::<ArePresent>(),
    decoder::<als::HasFactors>(),
    decoder::<als::Rate>(),
    decoder::<als::Recommend>(),
    decoder::<assembler::Assemble>(),
    decoder::<assembler::CheckSize>(),
    decoder::<assembler::KeepSized>(),
    decoder::<bayes::Bayes>(),
    decoder::<buckets::Bucket>(),
    decoder::<counts::CountWords>(),
    decoder::<counts::HashTerms>(),
    decoder::<forest::Leaves>(),
    decoder::<kmeans::Nearest>(),
    decoder::<labels::Index>(),
    decoder::<labels::IsLabel>(),
    decoder::<labels::Label>(),
    decoder::<linear::Linear>(),
    decoder::<one_hot::OneHot>(),
    decoder::<outputs::Decide>(),
    decoder::<outputs::Link>(),
    decoder::<scalers::MinMax>(),
    decoder::<scalers::Normalize>(),
    decoder::<scalers::Scale>(),
    decoder::<stop_words::RemoveWords>(),
    decoder::<tokens::NGram>(),
    decoder::<tokens::Tokenize>(),
    decoder::<vector_indexer::IndexVector>(),
];

pub(crate) fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

/// The error for a part of `pyspark.ml` that stays with Spark.
pub(crate) fn refused(what: &str) -> SparkError {
    SparkError::unsupported(format!("{what} of pyspark.ml")).with_note(
        "Andiron scores with saved models: train on Spark, save the result, and load it here. Its manual lists the classes.",
    )
}

fn find<T: Copy>(table: &[(&str, T)], class: &str) -> Result<T, SparkError> {
    let found = table.iter().find(|(name, _)| class.strip_prefix(PACKAGE) == Some(name));
    found.map(|(_, entry)| *entry).ok_or_else(|| refused(simple_name(class)))
}

pub(crate) fn transformer(class: &str) -> Result<Transformer, SparkError> {
    find(TRANSFORMERS, class)
}

pub(crate) fn loader(class: &str) -> Result<Loader, SparkError> {
    find(MODELS, class)
}
