//! The writer's options that make a streaming query a mirror.

use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::Flag;
use andiron_values::{Options, SparkError};

use crate::widening::Growth;

const OPTIONS: &OptionTable = &[("schemaEvolution", Flag(false)), ("latestPerKey", Flag(false))];

pub const SCHEMA_EVOLUTION: &str = OPTIONS[0].0;
pub const LATEST_PER_KEY: &str = OPTIONS[1].0;

#[derive(Debug, Clone, Copy, Default)]
pub struct MirrorOptions {
    /// The query follows new versions of its subjects, and the table's numbers may get wider types.
    pub schema_evolution: bool,
    /// The rows are merged by key instead of appended.
    pub latest_per_key: bool,
}

impl MirrorOptions {
    pub fn parse(options: &Options) -> Result<Self, SparkError> {
        let options = options.typed(OPTIONS);
        Ok(Self { schema_evolution: options.flag(SCHEMA_EVOLUTION)?, latest_per_key: options.flag(LATEST_PER_KEY)? })
    }

    pub fn is_mirror(self) -> bool {
        self.schema_evolution || self.latest_per_key
    }

    /// How the columns grow if `mergeSchema` allows it. Each format reads that option with its own aliases and settings.
    pub fn growth(self) -> Growth {
        if self.schema_evolution { Growth::FieldsAndNumbers } else { Growth::Fields }
    }
}
