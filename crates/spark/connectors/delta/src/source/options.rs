//! The options of a streaming read.

use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Flag, Only, Refused};
use andiron_values::{Exception, Options, SparkError, units};

use crate::options::{illegal, reads_change_feed};

/// The options of a stream that have a default, or are not supported in full.
const OPTIONS: &OptionTable = &[
    ("excludeRegex", Refused),
    ("schemaTrackingLocation", Refused),
    ("schemaLocation", Refused),
    ("withEventTimeOrder", Only("false")),
    ("failOnDataLoss", Flag(true)),
    ("skipChangeCommits", Flag(false)),
    ("ignoreChanges", Flag(false)),
    ("ignoreFileDeletion", Flag(false)),
    ("ignoreDeletes", Flag(false)),
];

/// The default of `maxFilesPerTrigger`.
const FILES_PER_BATCH: i64 = 1_000;

/// What a batch can still take.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub(super) files: i64,
    pub(super) bytes: i64,
}

impl Limit {
    pub(super) const NONE: Self = Self { files: i64::MAX, bytes: i64::MAX };

    pub(super) fn has_room(self) -> bool {
        self.files > 0 && self.bytes > 0
    }
}

#[derive(Debug, Clone)]
pub(super) struct StreamOptions {
    pub(super) limit: Limit,
    pub(super) change_feed: bool,
    /// Commits that remove rows are skipped.
    pub(super) skips_changes: bool,
    /// The files of a commit that removes rows are read, although they repeat rows.
    pub(super) allows_changes: bool,
    pub(super) allows_deletes: bool,
    pub(super) fails_on_data_loss: bool,
}

impl StreamOptions {
    pub(super) fn parse(options: &Options) -> Result<Self, SparkError> {
        options.check("a stream from delta", OPTIONS)?;
        if options.get("versionAsOf").or(options.get("timestampAsOf")).is_some() {
            let message = "Cannot time travel a stream. Use startingVersion or startingTimestamp.";
            return Err(SparkError::analysis("DELTA_UNSUPPORTED_TIME_TRAVEL_VIEWS", "0AKDC", message));
        }
        if options.get("startingVersion").and(options.get("startingTimestamp")).is_some() {
            let message = "Please either provide 'startingVersion' or 'startingTimestamp'.";
            let class = "DELTA_STARTING_VERSION_AND_TIMESTAMP_BOTH_SET";
            return Err(SparkError::new(Exception::IllegalArgument, class, "42613", message));
        }

        let positive = |name: &str, parse: fn(&str) -> Option<i64>, rule: &str| {
            options
                .get(name)
                .map(|text| parse(text).filter(|n| *n > 0).ok_or_else(|| illegal(name, text, rule)))
                .transpose()
        };
        let files = positive("maxFilesPerTrigger", |text| text.parse().ok(), "must be a positive integer")?;
        let bytes =
            positive("maxBytesPerTrigger", |text| units::bytes(text, 1), "must be a size configuration such as '10g'")?;
        let files = files.unwrap_or(if bytes.is_some() { i64::MAX } else { FILES_PER_BATCH });

        let is_on = |name: &str| options.typed(OPTIONS).flag(name);
        let skips_changes = is_on("skipChangeCommits")?;
        let allows_changes = is_on("ignoreChanges")? || is_on("ignoreFileDeletion")? || skips_changes;
        Ok(Self {
            limit: Limit { files, bytes: bytes.unwrap_or(i64::MAX) },
            change_feed: reads_change_feed(options)?,
            skips_changes,
            allows_changes,
            allows_deletes: is_on("ignoreDeletes")? || allows_changes,
            fails_on_data_loss: options.typed(OPTIONS).flag("failOnDataLoss")?,
        })
    }
}
