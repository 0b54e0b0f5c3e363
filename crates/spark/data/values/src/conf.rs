//! A session's settings (`spark.conf`): strings by key, which are checked and read as [`crate::settings`] defines them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use andiron_plan::sql::Dialect;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::SparkError;
use crate::datetime::{ParserPolicy, TimeSettings, Zone};
use crate::job::JobLease;
use crate::limits::SETTINGS_MAX;
use crate::options::redacted;
pub use crate::settings::SparkVersion;
use crate::settings::{self, Definition, Scope, Setting, Support, Value};

/// Followed by a key, it has the error for the value that a builder gave that key. As a setting, the error is copied with
/// the session, outlasts a restart of the engine, and ends with RESET.
const REJECTED_PREFIX: &str = "spark.andiron.rejected.";

/// A snapshot of the settings that change results, as stored with a view or a read.
pub type Settings = BTreeMap<String, String>;

/// The settings with which a worker reads and writes values as the driver would. They have no credentials.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ValueSettings(Settings, SparkVersion);

impl ValueSettings {
    pub fn of(conf: &Conf) -> Self {
        let mut kept = conf.settings();
        let key = settings::DUPLICATE_VARIANT_KEYS.key;
        kept.extend(conf.get(key).map(|value| (key.to_owned(), value)));
        Self(kept, conf.version())
    }

    pub fn to_conf(&self) -> Conf {
        Conf { values: RwLock::new(self.0.clone()), version: RwLock::new(self.1), ..Conf::default() }
    }
}

/// Settings of one session.
pub struct Conf {
    values: RwLock<Settings>,
    /// The server's values, to which RESET returns.
    initial: RwLock<Arc<Settings>>,
    version: RwLock<SparkVersion>,
    job: OnceLock<Arc<dyn JobLease>>,
}

impl Default for Conf {
    fn default() -> Self {
        let version = RwLock::new(SparkVersion::V3_5);
        Self { values: RwLock::default(), initial: RwLock::default(), version, job: OnceLock::new() }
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
        self.with_values(self.all())
    }
}

impl Conf {
    fn with_values(&self, values: Settings) -> Self {
        let initial = RwLock::new(Arc::clone(&self.initial.read()));
        Self { values: RwLock::new(values), initial, version: RwLock::new(self.version()), job: self.job.clone() }
    }

    /// Makes a new session, and all copies of its settings, part of a job.
    pub fn set_job(&self, job: Arc<dyn JobLease>) {
        self.job.get_or_init(|| job);
    }

    pub fn job(&self) -> Option<&dyn JobLease> {
        self.job.get().map(Arc::as_ref)
    }

    /// See [`JobLease::check`]. A session outside a job may always write.
    pub async fn check_lease(&self) -> Result<(), SparkError> {
        match self.job() {
            Some(job) => job.check().await,
            None => Ok(()),
        }
    }

    /// Gives a new session the server's values, which the server has checked.
    pub fn start_with(&self, initial: &Settings) {
        self.values.write().extend(initial.clone());
        *self.initial.write() = Arc::new(initial.clone());
    }

    /// The value of a setting, or else its default.
    pub fn value<T: Value>(&self, setting: Setting<T>) -> T {
        let Some(definition) = Definition::find_any(setting.key) else { return T::default() };
        let read = |text: &str| T::read(text, &definition.value_type);
        let given = self.get(setting.key).and_then(|text| read(&text));
        given.or_else(|| read(definition.default(self.version())?)).unwrap_or_default()
    }

    /// How SQL text is parsed with these settings.
    pub fn dialect(&self) -> Dialect {
        Dialect {
            double_quoted_names: self.value(settings::DOUBLE_QUOTED_NAMES) && self.value(settings::ANSI),
            keeps_escapes: self.value(settings::ESCAPED_STRING_LITERALS),
            regex_columns: self.value(settings::REGEX_COLUMNS),
            timestamp_is_ntz: self.value(settings::TIMESTAMP_TYPE) == "TIMESTAMP_NTZ",
            legacy_intervals: self.value(settings::LEGACY_INTERVAL),
            legacy_set_precedence: self.value(settings::LEGACY_SET_PRECEDENCE),
            join_precedes_comma: self.value(settings::RELATION_PRECEDENCE) && self.value(settings::ANSI),
            stream_is_keyword: self.version() >= SparkVersion::V4_1,
            // The server of Spark Connect does not read this setting.
            omits_group_columns: self.is_of_local_program() && !self.value(settings::RETAIN_GROUP_COLUMNS),
            is_of_local_program: self.is_of_local_program(),
            is_stored: false,
        }
    }

    /// The value of a setting if it was set.
    pub fn given<T: Value>(&self, setting: Setting<T>) -> Option<T> {
        self.get(setting.key).map(|_| self.value(setting))
    }

    /// The text that was set under a key, or else under the setting's other key.
    pub fn get(&self, key: &str) -> Option<String> {
        let values = self.values.read();
        values.get(key).or_else(|| values.get(Definition::find(key)?.other_key?)).cloned()
    }

    /// The text that was set, or else the default, as clients see it.
    pub fn get_or_default(&self, key: &str) -> Option<String> {
        if key == settings::TIME_ZONE.key {
            return Some(self.time_zone_name());
        }
        self.get(key).or_else(|| Definition::find(key)?.default(self.version()).map(str::to_owned))
    }

    /// Sets a value for a client. Fails for a static setting, and for a value that is invalid or not supported. As in
    /// Spark, an unknown key takes any value.
    pub fn set(&self, key: &str, value: &str) -> Result<(), SparkError> {
        if Definition::find_any(key).is_some_and(|definition| definition.support == Support::Internal) {
            let message = format!("Cannot modify the value of the internal config: \"{key}\".");
            return Err(
                SparkError::analysis("CANNOT_MODIFY_CONFIG", "46110", message).with("key", format!("\"{key}\""))
            );
        }
        if let Some(definition) = Definition::find(key) {
            definition.check_modifiable()?;
            definition.check_value(key, value)?;
        }

        let mut values = self.values.write();
        if values.len() >= SETTINGS_MAX && !values.contains_key(key) {
            return Err(SparkError::unsupported(format!("more than {SETTINGS_MAX} settings in one session")));
        }
        values.insert(key.to_owned(), value.to_owned());
        values.remove(&rejection_key(key));
        Ok(())
    }

    /// Keeps the error for a value whose client may have swallowed it, until the key is set or reset.
    pub fn keep_rejection(&self, key: &str, error: &SparkError) {
        self.insert(rejection_key(key), error.to_string());
    }

    /// Fails while the session has an error of [`Self::keep_rejection`].
    pub fn check_rejections(&self) -> Result<(), SparkError> {
        let values = self.values.read();
        let rejection = values.iter().find_map(|(key, error)| Some((key.strip_prefix(REJECTED_PREFIX)?, error)));
        let Some((key, error)) = rejection else { return Ok(()) };
        Err(SparkError::illegal_argument(format!(
            "The session runs no statement until its setting {key} is set again or unset, because a value was rejected: {error}"
        )))
    }

    /// Stores a value without checking it.
    pub fn insert(&self, key: impl Into<String>, value: impl Into<String>) {
        self.values.write().insert(key.into(), value.into());
    }

    /// Returns a setting to the server's value, or else to its default. Fails for a static setting.
    pub fn reset(&self, key: &str) -> Result<(), SparkError> {
        let initial = self.initial.read().get(key).cloned();
        self.reset_to(key, initial)
    }

    /// Returns a setting to an earlier value, or else to its default. Fails for a static setting.
    pub fn reset_to(&self, key: &str, earlier: Option<String>) -> Result<(), SparkError> {
        Definition::find(key).map_or(Ok(()), Definition::check_modifiable)?;
        match earlier {
            Some(value) => self.insert(key, value),
            None => self.unset(key),
        }
        self.unset(&rejection_key(key));
        Ok(())
    }

    pub fn unset(&self, key: &str) {
        self.values.write().remove(key);
    }

    /// All settings that were set explicitly.
    pub fn all(&self) -> Settings {
        self.values.read().clone()
    }

    /// The settings that views and reads keep, with the defaults that depend on the client and the machine.
    pub fn settings(&self) -> Settings {
        let mut kept = self.all();
        kept.retain(|key, _| is_kept(key));
        kept.insert(settings::ANSI.key.to_owned(), self.ansi().to_string());
        kept.insert(settings::TIME_ZONE.key.to_owned(), self.time_zone_name());
        kept
    }

    /// Returns a copy in which the settings that views and reads keep are replaced with `kept`.
    pub fn with_settings(&self, kept: &Settings) -> Self {
        let mut values = self.all();
        values.retain(|key, _| !is_kept(key));
        values.extend(kept.clone());
        self.with_values(values)
    }

    /// Fails if a setting has a value that an operation does not support. The table of settings names the operations.
    pub fn check(&self, operation: &str) -> Result<(), SparkError> {
        Definition::of_operation(operation).iter().try_for_each(|definition| {
            self.get(definition.key).map_or(Ok(()), |value| definition.check_support(&value, operation))
        })
    }

    pub fn version(&self) -> SparkVersion {
        *self.version.read()
    }

    pub fn set_version(&self, version: SparkVersion) {
        *self.version.write() = version;
    }

    /// Whether the client is a program for a local Spark, which `andiron run` or a job runs on this machine.
    pub fn is_of_local_program(&self) -> bool {
        self.value(settings::DEFAULT_PARALLELISM).is_some()
    }

    /// Whether invalid values are errors (Spark 4's default) or null (Spark 3's).
    pub fn ansi(&self) -> bool {
        self.value(settings::ANSI)
    }

    pub fn case_sensitive(&self) -> bool {
        self.value(settings::CASE_SENSITIVE)
    }

    /// Whether `NULL IN ()` is null instead of false. From Spark 4.0 the default is the opposite of ANSI mode.
    pub fn null_in_empty_list_is_null(&self) -> bool {
        let value = self.get_or_default(settings::NULL_IN_EMPTY_LIST);
        value.map_or(!self.ansi(), |text| text.trim().eq_ignore_ascii_case("true"))
    }

    pub fn allows_duplicate_variant_keys(&self) -> bool {
        self.value(settings::DUPLICATE_VARIANT_KEYS)
    }

    /// The configured session time zone, or else the machine's.
    pub fn time_zone_name(&self) -> String {
        self.value(settings::TIME_ZONE).unwrap_or_else(machine_time_zone)
    }

    pub fn parser_policy(&self) -> ParserPolicy {
        match self.value(settings::TIME_PARSER_POLICY).as_str() {
            "LEGACY" => ParserPolicy::Legacy,
            "EXCEPTION" => ParserPolicy::Exception,
            _ => ParserPolicy::Corrected,
        }
    }

    /// Whether TIMESTAMP stands for TIMESTAMP_NTZ.
    pub fn prefers_ntz(&self) -> bool {
        self.value(settings::TIMESTAMP_TYPE) == "TIMESTAMP_NTZ"
    }

    pub fn time_settings(&self) -> Result<TimeSettings, SparkError> {
        Ok(TimeSettings {
            zone: Zone::of_session(&self.time_zone_name())?,
            policy: self.parser_policy(),
            prefers_ntz: self.prefers_ntz(),
        })
    }

    /// The format of reads and writes that specify none.
    pub fn default_format(&self) -> String {
        self.value(settings::DEFAULT_FORMAT)
    }

    /// Whether a value that does not fit its column in a table becomes null or wraps around, instead of failing the write.
    pub fn has_legacy_assignment(&self) -> bool {
        self.value(settings::STORE_ASSIGNMENT_POLICY) == "LEGACY"
    }

    /// Whether an overwrite replaces only the partitions that get rows, unless its options say otherwise.
    pub fn overwrites_dynamically(&self) -> bool {
        self.value(settings::PARTITION_OVERWRITE_MODE) == "DYNAMIC"
    }
}

fn rejection_key(key: &str) -> String {
    format!("{REJECTED_PREFIX}{key}")
}

fn is_kept(key: &str) -> bool {
    Definition::find(key).is_some_and(|definition| definition.scope == Scope::Kept)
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

#[cfg(test)]
mod tests {
    use super::{Conf, Settings};
    use crate::settings::*;

    #[test]
    fn values_are_read_by_their_type_and_under_the_other_key() {
        let conf = Conf::default();
        assert_eq!((conf.value(SINK_LOG_CLEANUP_DELAY_MS), conf.given(SINK_LOG_CLEANUP_DELAY_MS)), (600_000, None));
        for (key, value) in [
            ("spark.python.worker.idleTimeoutSeconds", "2"),
            (MAP_KEY_DEDUP_POLICY.key, "last_win"),
            (SHUFFLE_PARTITIONS.key, "auto"),
            (DELTA_AUTO_COMPACT.key, "auto"),
            (DELTA_AUTO_COMPACT_BYTES_MIN.key, "2kb"),
        ] {
            conf.set(key, value).unwrap();
        }
        assert_eq!([PYTHON_IDLE_TIMEOUT_MS, SHUFFLE_PARTITIONS].map(|setting| conf.value(setting)), [2000, 200]);
        assert_eq!(conf.value(MAP_KEY_DEDUP_POLICY), "LAST_WIN");
        assert_eq!(
            (conf.value(DELTA_AUTO_COMPACT), conf.value(DELTA_AUTO_COMPACT_BYTES_MIN)),
            (Some(true), Some(2048))
        );
    }

    #[test]
    fn a_snapshot_replaces_only_kept_settings_and_may_have_unchecked_values() {
        let conf = Conf::default();
        conf.set(CASE_SENSITIVE.key, "true").unwrap();
        conf.set(HASH_OF_MAPS.key, "true").unwrap();
        let view = conf.with_settings(&Settings::from([(JSON_IGNORE_NULL_FIELDS.key.to_owned(), "yes".to_owned())]));
        let flags = [CASE_SENSITIVE, HASH_OF_MAPS, JSON_IGNORE_NULL_FIELDS].map(|setting| view.value(setting));
        assert_eq!(flags, [false, true, false]);
    }
}
