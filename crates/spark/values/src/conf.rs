//! A session's settings (`spark.conf`): strings by key, and typed accessors for those that the engine reads.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::SparkError;
use crate::datetime::{ParserPolicy, TimeSettings, Zone};
use crate::options::OptionUse::{Harmless, Honoured, Only};
use crate::options::{OptionTable, redacted, refuse};

/// Spark's settings that change a query's rows or its output, and how far each is supported. Settings of Delta and of
/// file formats are checked where they are used. Settings that are listed nowhere affect only performance.
pub const SETTINGS: &OptionTable = &[
    ("spark.sql.ansi.doubleQuotedIdentifiers", Only("false")),
    ("spark.sql.ansi.enabled", Honoured),
    ("spark.sql.ansi.relationPrecedence", Only("false")),
    ("spark.sql.avro.compression.codec", Honoured),
    ("spark.sql.caseSensitive", Honoured),
    ("spark.sql.charAsVarchar", Only("false")),
    ("spark.sql.columnNameOfCorruptRecord", Honoured),
    ("spark.sql.csv.parser.columnPruning.enabled", Only("true")),
    ("spark.sql.decimalOperations.allowPrecisionLoss", Only("true")),
    ("spark.sql.defaultCatalog", Only("spark_catalog")),
    ("spark.sql.files.maxRecordsPerFile", Harmless),
    ("spark.sql.function.concatBinaryAsString", Only("false")),
    ("spark.sql.function.eltOutputAsString", Only("false")),
    ("spark.sql.groupByAliases", Only("true")),
    ("spark.sql.groupByOrdinal", Only("true")),
    ("spark.sql.json.enablePartialResults", Only("true")),
    ("spark.sql.jsonGenerator.ignoreNullFields", Honoured),
    ("spark.sql.legacy.allowNegativeScaleOfDecimal", Only("false")),
    ("spark.sql.legacy.castComplexTypesToString.enabled", Only("false")),
    ("spark.sql.legacy.charVarcharAsString", Only("false")),
    ("spark.sql.legacy.createEmptyCollectionUsingStringType", Only("false")),
    ("spark.sql.legacy.exponentLiteralAsDecimal.enabled", Only("false")),
    ("spark.sql.legacy.followThreeValuedLogicInArrayExists", Only("true")),
    ("spark.sql.legacy.groupingIdWithAppendedUserGroupBy", Only("false")),
    ("spark.sql.legacy.integerGroupingId", Only("false")),
    ("spark.sql.legacy.interval.enabled", Only("false")),
    ("spark.sql.legacy.json.allowEmptyString.enabled", Only("false")),
    ("spark.sql.legacy.keepPartitionSpecAsStringLiteral", Only("false")),
    ("spark.sql.legacy.literal.pickMinimumPrecision", Only("true")),
    ("spark.sql.legacy.lpadRpadAlwaysReturnString", Only("false")),
    ("spark.sql.legacy.negativeIndexInArrayInsert", Only("false")),
    ("spark.sql.legacy.nullValueWrittenAsQuotedEmptyStringCsv", Only("false")),
    ("spark.sql.legacy.parquet.nanosAsLong", Only("false")),
    ("spark.sql.legacy.parser.havingWithoutGroupByAsWhere", Only("false")),
    ("spark.sql.legacy.percentileDiscCalculation", Only("false")),
    ("spark.sql.legacy.setopsPrecedence.enabled", Only("false")),
    ("spark.sql.legacy.sizeOfNull", Only("true")),
    ("spark.sql.legacy.statisticalAggregate", Only("false")),
    ("spark.sql.legacy.timeParserPolicy", Honoured),
    ("spark.sql.legacy.typeCoercion.datetimeToString.enabled", Only("false")),
    ("spark.sql.mapKeyDedupPolicy", Honoured),
    ("spark.sql.orderByOrdinal", Only("true")),
    ("spark.sql.parquet.binaryAsString", Only("false")),
    ("spark.sql.parquet.compression.codec", Honoured),
    ("spark.sql.parquet.fieldId.read.enabled", Only("false")),
    ("spark.sql.parquet.inferTimestampNTZ.enabled", Only("true")),
    ("spark.sql.parquet.int96AsTimestamp", Only("true")),
    ("spark.sql.parquet.int96TimestampConversion", Only("false")),
    ("spark.sql.parquet.mergeSchema", Honoured),
    ("spark.sql.parquet.outputTimestampType", Harmless),
    ("spark.sql.parser.escapedStringLiterals", Only("false")),
    ("spark.sql.parser.quotedRegexColumnNames", Only("false")),
    // Spark Connect ignores it too.
    ("spark.sql.retainGroupColumns", Harmless),
    ("spark.sql.session.timeZone", Honoured),
    ("spark.sql.sources.default", Honoured),
    ("spark.sql.sources.partitionColumnTypeInference.enabled", Honoured),
    ("spark.sql.sources.partitionOverwriteMode", Honoured),
    ("spark.sql.storeAssignmentPolicy", Only("ANSI")),
    ("spark.sql.timestampType", Only("TIMESTAMP_LTZ")),
];

/// Fails for an unsupported setting that would change results.
pub fn check_setting(key: &str, value: &str) -> Result<(), SparkError> {
    refuse("setting", key, value, "a session", SETTINGS)
}

/// The Spark release that a session emulates, which is that of its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SparkVersion {
    /// 3 or 4.
    pub major: u16,
    pub minor: u16,
}

impl SparkVersion {
    /// Spark 3.5, the oldest release whose clients support all of Spark Connect.
    pub const V3_5: Self = Self { major: 3, minor: 5 };
}

/// A snapshot of the settings that change results, as stored with a view or a read.
pub type Settings = BTreeMap<String, String>;

/// The default of the Kafka source's option `commitOffsets`, in a session and in the server's settings.
pub const COMMIT_OFFSETS: &str = "spark.andiron.kafka.commitOffsets";

const DUPLICATE_VARIANT_KEYS: &str = "spark.sql.variant.allowDuplicateKeys";

/// The settings with which a worker reads and writes values as the driver would. They have no credentials.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ValueSettings(Settings, SparkVersion);

impl ValueSettings {
    pub fn of(conf: &Conf) -> Self {
        let mut settings = conf.settings();
        settings.extend(conf.get(DUPLICATE_VARIANT_KEYS).map(|value| (DUPLICATE_VARIANT_KEYS.to_owned(), value)));
        Self(settings, conf.version())
    }

    pub fn to_conf(&self) -> Conf {
        Conf { values: RwLock::new(self.0.clone()), version: RwLock::new(self.1) }
    }
}

/// Settings of one session.
pub struct Conf {
    values: RwLock<BTreeMap<String, String>>,
    version: RwLock<SparkVersion>,
}

impl Default for Conf {
    fn default() -> Self {
        Self { values: RwLock::default(), version: RwLock::new(SparkVersion::V3_5) }
    }
}

impl fmt::Debug for Conf {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_map()
            .entries(self.values.read().iter().map(|(key, value)| (key, redacted(key, value))))
            .finish()
    }
}

impl Clone for Conf {
    fn clone(&self) -> Self {
        Self { values: RwLock::new(self.values.read().clone()), version: RwLock::new(*self.version.read()) }
    }
}

impl Conf {
    /// Returns the value if it was set. The caller applies defaults.
    pub fn get(&self, key: &str) -> Option<String> {
        self.values.read().get(key).cloned()
    }

    pub fn set(&self, key: impl Into<String>, value: impl Into<String>) {
        self.values.write().insert(key.into(), value.into());
    }

    pub fn unset(&self, key: &str) {
        self.values.write().remove(key);
    }

    /// All settings that were set explicitly.
    pub fn all(&self) -> BTreeMap<String, String> {
        self.values.read().clone()
    }

    /// The settings that change results, with the defaults that depend on the client and the machine.
    pub fn settings(&self) -> Settings {
        let mut settings = self.all();
        settings.retain(|key, _| changes_results(key));
        settings.insert("spark.sql.ansi.enabled".to_owned(), self.ansi().to_string());
        settings.insert("spark.sql.session.timeZone".to_owned(), self.time_zone_name());
        settings
    }

    /// Returns a copy in which the settings that change results are replaced with `settings`.
    pub fn with_settings(&self, settings: &Settings) -> Self {
        let mut values = self.all();
        values.retain(|key, _| !changes_results(key));
        values.extend(settings.clone());
        Self { values: RwLock::new(values), version: RwLock::new(self.version()) }
    }

    /// Fails if a setting has a value that `known` does not support. `what` names the operation in the error.
    pub fn check(&self, what: &str, known: &OptionTable) -> Result<(), SparkError> {
        self.values.read().iter().try_for_each(|(key, value)| refuse("setting", key, value, what, known))
    }

    pub fn version(&self) -> SparkVersion {
        *self.version.read()
    }

    pub fn set_version(&self, version: SparkVersion) {
        *self.version.write() = version;
    }

    pub fn bool(&self, key: &str, default: bool) -> bool {
        self.get(key).map_or(default, |text| text.trim().eq_ignore_ascii_case("true"))
    }

    /// Whether invalid values are errors (Spark 4's default) or null (Spark 3's).
    pub fn ansi(&self) -> bool {
        self.bool("spark.sql.ansi.enabled", self.version().major >= 4)
    }

    pub fn case_sensitive(&self) -> bool {
        self.bool("spark.sql.caseSensitive", false)
    }

    pub fn allows_duplicate_variant_keys(&self) -> bool {
        self.bool(DUPLICATE_VARIANT_KEYS, false)
    }

    /// The configured session time zone, or else the machine's.
    pub fn time_zone_name(&self) -> String {
        self.get("spark.sql.session.timeZone").unwrap_or_else(machine_time_zone)
    }

    /// `spark.sql.legacy.timeParserPolicy`, whose default changed with Spark 4.
    pub fn parser_policy(&self) -> ParserPolicy {
        match self.get("spark.sql.legacy.timeParserPolicy").map(|value| value.to_ascii_uppercase()).as_deref() {
            Some("LEGACY") => ParserPolicy::Legacy,
            Some("EXCEPTION") => ParserPolicy::Exception,
            None if self.version().major < 4 => ParserPolicy::Exception,
            _ => ParserPolicy::Corrected,
        }
    }

    pub fn time_settings(&self) -> Result<TimeSettings, SparkError> {
        Ok(TimeSettings { zone: Zone::of_session(&self.time_zone_name())?, policy: self.parser_policy() })
    }

    /// The format of reads and writes that specify none.
    pub fn default_format(&self) -> String {
        self.get("spark.sql.sources.default").unwrap_or_else(|| "parquet".to_owned())
    }
}

fn changes_results(key: &str) -> bool {
    SETTINGS.iter().any(|(known, _)| *known == key)
}

/// The name of the machine's time zone: `TZ`, else the target of `/etc/localtime`, else UTC.
#[expect(clippy::disallowed_methods, reason = "the machine's time zone is not user data")]
pub fn machine_time_zone() -> String {
    let known = |name: &str| name.parse::<chrono_tz::Tz>().is_ok();
    if let Ok(name) = std::env::var("TZ")
        && known(&name)
    {
        return name;
    }
    std::fs::read_link("/etc/localtime")
        .ok()
        .and_then(|path| Some(path.to_str()?.split_once("zoneinfo/")?.1.to_owned()))
        .filter(|name| known(name))
        .unwrap_or_else(|| "UTC".to_owned())
}
