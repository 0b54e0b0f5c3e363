//! The writer's options that make a streaming query a mirror.

use andiron_values::{Options, SparkError, option_table};

pub use self::mirror_options::{LATEST_PER_KEY, SCHEMA_EVOLUTION};
use crate::widening::Growth;

option_table! {
    mod mirror_options {
        "schemaEvolution" as SCHEMA_EVOLUTION: Flag(false);
        "latestPerKey" as LATEST_PER_KEY: Flag(false);
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct MirrorOptions {
    /// The query follows new versions of its subjects, and the table's numbers may get wider types.
    pub schema_evolution: bool,
    /// The rows are merged by key instead of appended.
    pub latest_per_key: bool,
}

impl MirrorOptions {
    pub fn parse(options: &Options) -> Result<Self, SparkError> {
        Ok(Self { schema_evolution: options.value(SCHEMA_EVOLUTION)?, latest_per_key: options.value(LATEST_PER_KEY)? })
    }

    pub fn is_mirror(self) -> bool {
        self.schema_evolution || self.latest_per_key
    }

    /// How the columns grow if `mergeSchema` allows it. Each format reads that option with its own aliases and settings.
    pub fn growth(self) -> Growth {
        if self.schema_evolution { Growth::FieldsAndNumbers } else { Growth::Fields }
    }
}
