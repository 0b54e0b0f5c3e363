//! The options that reads and writes share: Spark's `JDBCOptions`.

use std::sync::Arc;

use andiron_plan::spec::StructType;
use andiron_values::conf::{Conf, machine_time_zone};
use andiron_values::datetime::Zone;
use andiron_values::options::OptionalText;
use andiron_values::settings::JDBC_TIME_ZONE;
use andiron_values::{Options, SparkError};

use crate::driver::{Driver, Mapping};
use crate::mysql::MySql;
use crate::option_tables::jdbc;
use crate::postgres::Postgres;
use crate::url::{Protocol, Url};

pub(crate) struct JdbcOptions {
    pub driver: Arc<dyn Driver>,
    pub mapping: Mapping,
    /// What follows FROM. As in Spark, `dbtable` and `query` are SQL text.
    pub table: String,
}

impl JdbcOptions {
    pub fn parse(options: &Options, conf: &Conf) -> Result<Self, SparkError> {
        options.check("jdbc", jdbc::TABLE)?;
        conf.check("jdbc")?;
        let url = url(options)?;

        let invalid = |message: &str| Err(SparkError::illegal_argument(message));
        let table = match (options.value(jdbc::DBTABLE).map(str::trim), options.value(jdbc::QUERY).map(str::trim)) {
            (Some(_), Some(_)) => return invalid("Both 'dbtable' and 'query' can not be specified at the same time."),
            (None, None) => return invalid("Option 'dbtable' or 'query' is required."),
            (Some(""), _) => return invalid("Option `dbtable` can not be empty."),
            (_, Some("")) => return invalid("Option `query` can not be empty."),
            (Some(table), _) => table.to_owned(),
            (_, Some(query)) => format!("({}\n) SPARK_GEN_SUBQ_0", query.trim_end_matches(';')),
        };

        let mapping = Mapping {
            is_spark_4: conf.version().major >= 4,
            prefers_ntz: options.value(jdbc::PREFER_TIMESTAMP_NTZ)?.unwrap_or_else(|| conf.prefers_ntz()),
            zone: Zone::of_session(&conf.value(JDBC_TIME_ZONE).unwrap_or_else(machine_time_zone))?,
        };
        Ok(Self { driver: driver(&url, mapping)?, mapping, table })
    }
}

pub(crate) fn url(options: &Options) -> Result<Url, SparkError> {
    Url::parse(options.value(jdbc::URL).ok_or_else(|| requirement("Option 'url' is required."))?, options)
}

pub(crate) fn driver(url: &Url, mapping: Mapping) -> Result<Arc<dyn Driver>, SparkError> {
    Ok(match url.protocol {
        Protocol::Postgres => Arc::new(Postgres::new(url, mapping)?),
        Protocol::MySql => Arc::new(MySql::new(url, mapping)?),
    })
}

/// The error of Scala's `require`.
pub(crate) fn requirement(message: &str) -> SparkError {
    SparkError::illegal_argument(format!("requirement failed: {message}"))
}

/// Parses an option that lists columns with their types. It has no fields if it is not set.
pub(crate) fn declared_columns(options: &Options, option: OptionalText, conf: &Conf) -> Result<StructType, SparkError> {
    let Some(text) = options.value(option).filter(|text| !text.is_empty()) else { return Ok(StructType::new([])) };
    let columns = andiron_plan::types::schema_from_ddl(text)?;
    check_distinct(columns.fields.iter().map(|field| &field.name), conf)?;
    Ok(columns)
}

pub(crate) fn check_distinct<'a>(names: impl Iterator<Item = &'a String>, conf: &Conf) -> Result<(), SparkError> {
    let mut seen = std::collections::HashSet::new();
    let mut names = names.map(|name| if conf.case_sensitive() { name.clone() } else { name.to_lowercase() });
    let Some(name) = names.find(|name| !seen.insert(name.clone())) else { return Ok(()) };
    let message = format!("The column `{name}` already exists. Choose another name or rename the existing column.");
    Err(SparkError::analysis("COLUMN_ALREADY_EXISTS", "42711", message).with("columnName", format!("`{name}`")))
}

/// Finds a column by its name, as the session compares names.
pub(crate) fn position<'a>(
    names: impl Iterator<Item = &'a String> + Clone,
    name: &str,
    conf: &Conf,
) -> Result<Option<usize>, SparkError> {
    andiron_values::types::position_by_name(names.map(String::as_str), name, conf.case_sensitive())
}
