//! Splits a read by ranges of `partitionColumn`, at the boundaries of Spark's `JDBCRelation.columnPartition`.

use andiron_plan::spec::{DataType as SparkType, StructField};
use andiron_plan::types::catalog_string;
use andiron_values::conf::Conf;
use andiron_values::datetime::{self, Zone};
use andiron_values::{Exception, Options, SparkError, types};

use crate::driver::{Column, Driver};
use crate::option_tables::jdbc;
use crate::options::{position, requirement};

/// The queries that one read is split into.
const PARTITIONS_MAX: i128 = 100_000;

pub(super) struct Range<'a> {
    column: &'a str,
    lower: &'a str,
    upper: &'a str,
    count: i64,
}

impl<'a> Range<'a> {
    pub fn parse(options: &'a Options) -> Result<Option<Self>, SparkError> {
        let count = options.value(jdbc::NUM_PARTITIONS)?;
        match (
            [jdbc::PARTITION_COLUMN, jdbc::LOWER_BOUND, jdbc::UPPER_BOUND].map(|option| options.value(option)),
            count,
        ) {
            ([None, None, None], _) => Ok(None),
            ([Some(_), ..], _) if options.has(jdbc::QUERY) => Err(requirement(
                "Options 'query' and 'partitionColumn' can not be specified together. \
                 Give the query as 'dbtable', in parentheses and with an alias.",
            )),
            ([Some(column), Some(lower), Some(upper)], Some(count)) => Ok(Some(Self { column, lower, upper, count })),
            _ => Err(requirement(
                "When reading JDBC data sources, users need to specify all or none for the following options: \
                 'partitionColumn', 'lowerBound', 'upperBound', and 'numPartitions'",
            )),
        }
    }

    /// The bounds do not filter: the first and the last partition are open, and the first has the nulls.
    pub fn conditions(
        &self,
        driver: &dyn Driver,
        columns: &[Column],
        conf: &Conf,
    ) -> Result<Vec<Option<String>>, SparkError> {
        let Column { name, data_type, .. } = self.find_column(columns, conf)?;
        let zone = if *data_type == SparkType::TimestampNtz { Zone::UTC } else { conf.time_settings()?.zone };
        let lower = parse_bound(self.lower, data_type, zone)?;
        let upper = parse_bound(self.upper, data_type, zone)?;
        if self.count > 1 && lower > upper {
            return Err(requirement(&format!(
                "Operation not allowed: the lower bound of partitioning column is larger than the upper bound. \
                 Lower bound: {lower}; Upper bound: {upper}"
            )));
        }
        let count = i128::from(self.count).min(upper - lower);
        if count <= 1 {
            return Ok(vec![None]);
        }
        if count > PARTITIONS_MAX {
            return Err(SparkError::unsupported(format!("numPartitions above {PARTITIONS_MAX}")));
        }

        let name = driver.quote(name);
        let bounds = Vec::from_iter(boundaries(lower, upper, count).map(|bound| literal(bound, data_type)));
        let first = bounds.first().map(|bound| format!("{name} < {bound} OR {name} IS NULL"));
        let inner = bounds.windows(2).map(|pair| format!("{name} >= {} AND {name} < {}", pair[0], pair[1]));
        let last = bounds.last().map(|bound| format!("{name} >= {bound}"));
        Ok(first.into_iter().chain(inner).chain(last).map(Some).collect())
    }

    fn find_column<'c>(&self, columns: &'c [Column], conf: &Conf) -> Result<&'c Column, SparkError> {
        let name = self.column.trim_matches(['"', '`']);
        let index = position(columns.iter().map(|column| &column.name), name, conf)?;
        index.map(|index| &columns[index]).ok_or_else(|| {
            let fields = columns.iter().map(|column| StructField::new(&column.name, column.data_type.clone(), true));
            let schema = catalog_string(&SparkType::structure(fields));
            let message = format!("User-defined partition column {name} not found in the JDBC relation: {schema}.");
            SparkError::plain(Exception::Analysis, message)
        })
    }
}

/// Returns a number, days or microseconds of local time. Local times keep their order as literals; instants do not.
fn parse_bound(text: &str, data_type: &SparkType, zone: Zone) -> Result<i128, SparkError> {
    let name = catalog_string(data_type);
    let bound = match data_type {
        SparkType::Date => datetime::parse_date(text).map(i64::from),
        SparkType::Timestamp | SparkType::TimestampNtz => {
            datetime::parse_timestamp(text, zone).map(|utc| zone.to_local(utc))
        }
        _ if types::to_arrow(data_type)?.is_numeric() => {
            let invalid = |_| SparkError::plain(Exception::NumberFormat, format!("For input string: \"{text}\""));
            Some(text.parse().map_err(invalid)?)
        }
        _ => {
            let message = format!("Partition column type should be numeric, date, or timestamp, but {name} found.");
            return Err(SparkError::plain(Exception::Analysis, message));
        }
    };
    bound
        .map(i128::from)
        .ok_or_else(|| SparkError::illegal_argument(format!("Cannot parse the bound value {text} as {name}")))
}

/// Strides are whole. The first and the last partition share the remainder, which Spark computes to 18 places.
fn boundaries(lower: i128, upper: i128, count: i128) -> impl Iterator<Item = i64> {
    const ONE: i128 = 10_i128.pow(18);
    let share = |bound: i128| (2 * bound * ONE + count).div_euclid(2 * count);
    let stride = share(upper) - share(lower);
    let start = lower + (stride % ONE * count + ONE) / (2 * ONE);
    (1..count).map(move |index| (start + index * (stride / ONE)) as i64)
}

fn literal(bound: i64, data_type: &SparkType) -> String {
    let mut text = String::from("'");
    match data_type {
        SparkType::Date => datetime::write_date(&mut text, bound),
        SparkType::Timestamp | SparkType::TimestampNtz => datetime::write_local_timestamp(&mut text, bound),
        _ => return bound.to_string(),
    }
    text + "'"
}
