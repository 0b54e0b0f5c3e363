//! The writer's options that make a streaming query a mirror.

use andiron_values::{Options, SparkError, option_table};

pub use self::mirror_options::{LATEST_PER_KEY, SCHEMA_EVOLUTION};
use crate::debezium::OnDivergence;
use crate::widening::Growth;

option_table! {
    mod mirror_options {
        "schemaEvolution" as SCHEMA_EVOLUTION: Flag(false);
        "latestPerKey" as LATEST_PER_KEY: Flag(false);
        "onDivergence" as ON_DIVERGENCE: Text("warn");
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct MirrorOptions {
    /// The query follows new versions of its subjects, and the table's numbers may get wider types.
    pub schema_evolution: bool,
    /// The rows are merged by key instead of appended.
    pub latest_per_key: bool,
    pub on_divergence: OnDivergence,
}

impl MirrorOptions {
    pub fn parse(options: &Options) -> Result<Self, SparkError> {
        let on_divergence = match &*options.value(mirror_options::ON_DIVERGENCE).to_lowercase() {
            "warn" => OnDivergence::Warn,
            "fail" => OnDivergence::Fail,
            "ignore" => OnDivergence::Ignore,
            other => {
                let key = mirror_options::ON_DIVERGENCE.key;
                return Err(SparkError::illegal_argument(format!(
                    "the option `{key}` is warn, fail or ignore, not {other}"
                )));
            }
        };
        Ok(Self {
            schema_evolution: options.value(SCHEMA_EVOLUTION)?,
            latest_per_key: options.value(LATEST_PER_KEY)? || options.get(crate::auto_cdc::OPTION).is_some(),
            on_divergence,
        })
    }

    pub fn is_mirror(self) -> bool {
        self.schema_evolution || self.latest_per_key
    }

    /// How the columns grow if `mergeSchema` allows it. Each format reads that option with its own aliases and settings.
    pub fn growth(self) -> Growth {
        if self.schema_evolution { Growth::FieldsAndNumbers } else { Growth::Fields }
    }
}
