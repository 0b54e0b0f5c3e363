//! Parquet and Avro files of Spark 2, or of the rebase mode LEGACY, count days in the Julian calendar before 1582, and
//! use other zone offsets before 1900. This module says which files and types these are, and converts their values.

use std::sync::Arc;

use andiron_codecs::options::avro_read;
use andiron_plan::spec::DataType;
use andiron_values::conf::{Conf, machine_time_zone};
use andiron_values::datetime::{Zone, julian};
use andiron_values::options::OptionalText;
use andiron_values::{Options, SparkError, settings};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Date32Type, TimestampMicrosecondType};
use serde::{Deserialize, Serialize};

use crate::options::parquet_read;

/// The key in a file's metadata for the version of Spark that has written it.
pub(crate) const SPARK_VERSION_KEY: &str = "org.apache.spark.version";

/// What a read assumes about files whose metadata does not name their calendar or zone.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct RebaseModes {
    is_datetime_legacy: bool,
    is_int96_legacy: bool,
    zone: Zone,
}

/// For each kind of value that a file has in the legacy calendar, the zone of its writer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LegacyZones {
    pub(crate) datetime: Option<Zone>,
    pub(crate) int96: Option<Zone>,
}

impl RebaseModes {
    pub fn of_parquet(conf: &Conf, options: &Options) -> Result<Self, SparkError> {
        Ok(Self::new(
            is_legacy(options, parquet_read::DATETIME_REBASE_MODE, &conf.value(settings::PARQUET_REBASE_MODE))?,
            is_legacy(options, parquet_read::INT96_REBASE_MODE, &conf.value(settings::PARQUET_INT96_REBASE_MODE))?,
        ))
    }

    pub(crate) fn of_avro(conf: &Conf, options: &Options) -> Result<Self, SparkError> {
        let setting = conf.value(settings::AVRO_REBASE_MODE);
        Ok(Self::new(is_legacy(options, avro_read::DATETIME_REBASE_MODE, &setting)?, false))
    }

    /// Spark assumes the zone of its JVM, not that of the session.
    fn new(is_datetime_legacy: bool, is_int96_legacy: bool) -> Self {
        Self { is_datetime_legacy, is_int96_legacy, zone: legacy_zone(&machine_time_zone()) }
    }

    /// `entry` looks up a key in the metadata of a file.
    pub(crate) fn in_file<'a>(self, entry: &dyn Fn(&str) -> Option<&'a str>) -> LegacyZones {
        let zone = |first_corrected: &str, marker: &str, assumed: bool| {
            let is_legacy = |version: &str| version < first_corrected || entry(marker).is_some();
            let is_legacy = entry(SPARK_VERSION_KEY).map_or(assumed, is_legacy);
            is_legacy.then(|| entry("org.apache.spark.timeZone").map_or(self.zone, legacy_zone))
        };
        LegacyZones {
            datetime: zone("3.0.0", "org.apache.spark.legacyDateTime", self.is_datetime_legacy),
            int96: zone("3.1.0", "org.apache.spark.legacyINT96", self.is_int96_legacy),
        }
    }
}

/// An option overrides the setting.
fn is_legacy(options: &Options, option: OptionalText, setting: &str) -> Result<bool, SparkError> {
    match options.value(option) {
        None => Ok(setting.eq_ignore_ascii_case("LEGACY")),
        Some(mode) if mode.eq_ignore_ascii_case("LEGACY") => Ok(true),
        Some(mode) if mode.eq_ignore_ascii_case("CORRECTED") => Ok(false),
        Some(mode) => Err(SparkError::unsupported(format!("the option `{option}` with the value {mode}"))),
    }
}

/// `java.util.TimeZone` knows offsets only after `GMT`, and takes an unknown id for UTC.
fn legacy_zone(id: &str) -> Zone {
    Zone::parse(id).filter(|_| !id.starts_with(['+', '-']) && !id.starts_with("UT")).unwrap_or(Zone::UTC)
}

/// The conversion of values that have their table's type already.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Rebase {
    Dates,
    /// Dates that are read as TIMESTAMP_NTZ.
    Midnights,
    Timestamps(Zone),
}

impl Rebase {
    /// None if Spark reads the values as they are stored.
    pub(crate) fn new(stored: &DataType, target: &DataType, zone: Zone) -> Option<Self> {
        match (stored, target) {
            (DataType::Date | DataType::Integer, DataType::Date) => Some(Self::Dates),
            (DataType::Date, DataType::TimestampNtz) => Some(Self::Midnights),
            (_, DataType::Timestamp) => Some(Self::Timestamps(zone)),
            _ => None,
        }
    }

    pub(crate) fn apply(self, values: &ArrayRef) -> ArrayRef {
        let times = |rebase: &dyn Fn(i64) -> i64| -> ArrayRef {
            let times = values.as_primitive::<TimestampMicrosecondType>().unary::<_, TimestampMicrosecondType>(rebase);
            Arc::new(times.with_data_type(values.data_type().clone()))
        };
        match self {
            Self::Dates => Arc::new(values.as_primitive::<Date32Type>().unary::<_, Date32Type>(julian::rebase_day)),
            Self::Midnights => times(&julian::rebase_local),
            Self::Timestamps(zone) => times(&julian::timestamp_rebaser(zone)),
        }
    }
}
