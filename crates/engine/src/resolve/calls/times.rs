//! Functions of dates and timestamps that are more than a row of a table.

use arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;

use super::super::coerce::sql_name;
use super::super::names::pretty;
use super::super::scope::{Scope, Typed};
use super::Args;
use crate::SparkError;
use crate::functions::calendar;
use crate::functions::intervals;
use crate::functions::table::{Nulls, instant};

/// What `extract` and `date_part` call their fields, as functions.
fn field_function(field: &str) -> Option<&'static str> {
    Some(match field.to_uppercase().as_str() {
        "YEAR" | "Y" | "YEARS" | "YR" | "YRS" => "year",
        "YEAROFWEEK" => "yearofweek",
        "QUARTER" | "QTR" => "quarter",
        "MONTH" | "MON" | "MONS" | "MONTHS" => "month",
        "WEEK" | "W" | "WEEKS" => "weekofyear",
        "DAY" | "D" | "DAYS" => "dayofmonth",
        "DAYOFWEEK" | "DOW" => "dayofweek",
        "DAYOFWEEK_ISO" | "DOW_ISO" => "dayofweek_iso",
        "DOY" => "dayofyear",
        "HOUR" | "H" | "HOURS" | "HR" | "HRS" => "hour",
        "MINUTE" | "M" | "MIN" | "MINS" | "MINUTES" => "minute",
        "SECOND" | "S" | "SEC" | "SECONDS" | "SECS" => "seconds_with_fraction",
        _ => return None,
    })
}

fn wall_clock_type() -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, None)
}

impl Scope<'_> {
    pub(super) fn of_times(&self, args: &mut Args<'_>) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (args.name, args.count) {
            ("current_timestamp", 0) => self.now()?,
            ("localtimestamp", 0) => self.wall_clock(self.now()?)?,
            ("current_date", 0) => self.cast(self.now()?, &DataType::Date32)?,
            ("current_timezone", 0) => Typed::text(&self.session.conf().time_zone_name()),
            ("unix_timestamp", 0) => self.cast_by(self.now()?, &DataType::Int64, false)?,
            ("unix_timestamp" | "to_unix_timestamp", 1 | 2) => {
                let value = args.next()?;
                if !value.is_text() {
                    return Ok(Some(self.cast_by(self.timestamp(value)?, &DataType::Int64, false)?));
                }
                let format = if args.count == 2 { args.next()? } else { Typed::text("yyyy-MM-dd HH:mm:ss") };
                self.parsed(value, format, DataType::Int64, self.rules.ansi)?
            }
            (
                "to_timestamp" | "to_timestamp_ltz" | "try_to_timestamp" | "to_timestamp_ntz" | "to_date"
                | "try_to_date",
                1 | 2,
            ) => {
                let ansi = self.rules.ansi && !args.name.starts_with("try_");
                let returns = match args.name {
                    "to_date" | "try_to_date" => DataType::Date32,
                    "to_timestamp_ntz" => wall_clock_type(),
                    _ => instant(),
                };
                let value = args.next()?;
                if args.count == 1 || !value.is_text() {
                    return self.cast_by(value, &returns, ansi).map(Some);
                }
                self.parsed(value, args.next()?, returns, ansi)?
            }
            ("timestamp_seconds", 1) => self.timestamp(args.next()?)?,
            ("date_part", 2) => self.date_part(args)?,
            ("make_timestamp" | "make_timestamp_ltz" | "make_timestamp_ntz" | "try_make_timestamp", 6 | 7) => {
                let returns = if args.name == "make_timestamp_ntz" { wall_clock_type() } else { instant() };
                let name = if args.name.starts_with("try_") { "try_make_timestamp" } else { "make_timestamp" };
                let exprs = self.fields(args, 5)?;
                self.run(name, calendar::make_timestamp, Nulls::Always, returns, exprs)
            }
            ("make_interval" | "try_make_interval", ..=7) => {
                let exprs = self.fields(args, 6)?;
                let returns = DataType::Interval(IntervalUnit::MonthDayNano);
                if exprs.is_empty() {
                    return Ok(Some(Typed::literal(ScalarValue::new_interval_mdn(0, 0, 0))));
                }
                self.run("make_interval", intervals::make_interval, Nulls::Always, returns, exprs)
            }
            ("make_dt_interval", 1..=4) => {
                let exprs = self.fields(args, 3)?;
                let returns = DataType::Duration(TimeUnit::Microsecond);
                self.run("make_dt_interval", intervals::make_interval, Nulls::Given, returns, exprs)
            }
            ("make_ym_interval", 1 | 2) => {
                let exprs = self.fields(args, 2)?;
                let returns = DataType::Interval(IntervalUnit::YearMonth);
                self.run("make_ym_interval", intervals::make_interval, Nulls::Given, returns, exprs)
            }
            ("convert_timezone", 2 | 3) => {
                let from =
                    if args.count == 3 { args.next()? } else { Typed::text(&self.session.conf().time_zone_name()) };
                let (to, value) = (args.next()?, args.next()?);
                let value = self.cast(value, &wall_clock_type())?;
                let exprs = vec![self.to_text(from)?.expr, self.to_text(to)?.expr, value.expr];
                self.run("convert_timezone", calendar::convert_timezone, Nulls::Given, wall_clock_type(), exprs)
            }
            ("window_time", 1) => {
                let end = self.field(args.next()?, "end")?;
                let least = Typed::literal(ScalarValue::DurationMicrosecond(Some(1)));
                return self.call("-", vec![end, least], args.whole).map(Some);
            }
            _ => return Ok(None),
        }))
    }

    /// The time at which the query began, the same for all rows.
    fn now(&self) -> Result<Typed, SparkError> {
        let now = self.typed(datafusion::functions::datetime::expr_fn::now())?;
        let cast = Expr::Cast(datafusion::logical_expr::Cast::new(Box::new(now.expr), instant()));
        Ok(Typed { expr: cast, data_type: instant() })
    }

    /// Text read by a pattern.
    fn parsed(&self, value: Typed, format: Typed, returns: DataType, ansi: bool) -> Result<Typed, SparkError> {
        let policy = self.session.conf().get("spark.sql.legacy.timeParserPolicy");
        let spark_4 = self.session.conf().version().major >= 4;
        let as_legacy = policy.map_or(!spark_4, |policy| policy.eq_ignore_ascii_case("EXCEPTION"));
        let as_legacy = Typed::literal(ScalarValue::Boolean(Some(as_legacy)));
        let exprs = vec![self.to_text(value)?.expr, self.to_text(format)?.expr, as_legacy.expr];
        let rules = crate::functions::cast::CastRules { ansi, zone: self.rules.zone };
        Ok(self.run_by(rules, "parse_time", calendar::parse_time, Nulls::Always, returns, exprs))
    }

    /// Whole fields, then, in the place `seconds`, a number of seconds with six places; anything behind it is text.
    fn fields(&self, args: &mut Args<'_>, seconds: usize) -> Result<Vec<Expr>, SparkError> {
        let values = args.rest().into_iter().enumerate().map(|(i, value)| {
            let value = match i {
                i if i < seconds => self.cast(value, &DataType::Int32)?,
                i if i == seconds => self.cast(value, &DataType::Decimal128(16, 6))?,
                _ => self.to_text(value)?,
            };
            Ok(value.expr)
        });
        values.collect()
    }

    fn date_part(&self, args: &mut Args<'_>) -> Result<Typed, SparkError> {
        let (field, value) = (args.next()?, args.next()?);
        let Some(name) = field.as_text() else {
            return Err(SparkError::unsupported("date_part with a field that is not constant"));
        };
        if matches!(value.data_type, DataType::Interval(_) | DataType::Duration(_)) {
            return Err(SparkError::unsupported(format!("extract from {}", sql_name(&value.data_type))));
        }
        match field_function(name) {
            Some("seconds_with_fraction") => {
                let value = self.timestamp(value)?;
                let returns = DataType::Decimal128(8, 6);
                Ok(self.run("seconds", calendar::seconds_with_fraction, Nulls::Given, returns, vec![value.expr]))
            }
            Some(function) => self.call(function, vec![value], args.whole),
            None => {
                let source = match args.whole {
                    andiron_plan::spec::Expr::Function(call) => call.arguments.get(1).map_or_else(String::new, pretty),
                    other => pretty(other),
                };
                Err(SparkError::analysis(
                    "INVALID_EXTRACT_FIELD",
                    "42601",
                    format!("Cannot extract `{name}` from \"{source}\"."),
                )
                .with("field", format!("`{name}`"))
                .with("expr", format!("\"{source}\"")))
            }
        }
    }
}
