//! The types of Spark's `MySQLDialect` over Connector/J.

use andiron_plan::spec::DataType as SparkType;
use mysql_async::consts::ColumnFlags;
use mysql_async::consts::ColumnType::*;

use super::quote;
use crate::driver::{Column, Mapping, Pushdown, standard_type};

const BINARY_CHARACTER_SET: u16 = 63;

/// The server states a string's length in bytes of the connection's utf8mb4.
const CHARACTER_BYTES: u32 = 4;

pub(super) struct ColumnRules {
    pub mapping: Mapping,
    /// `tinyInt1isBit`.
    pub tiny_is_boolean: bool,
    /// `yearIsDateType`.
    pub year_is_date: bool,
    /// The SQL for what replaces `0000-00-00`.
    pub zero_date: Option<&'static str>,
}

impl ColumnRules {
    pub fn column(&self, column: &mysql_async::Column) -> Column {
        let (name, data_type, length) =
            (column.name_str().into_owned(), self.spark_type(column), column.column_length());
        let quoted = quote(&name);
        let text = format!("CONCAT({quoted})");
        let (selection, pushdown) = match (column.column_type(), &data_type) {
            (MYSQL_TYPE_BIT, SparkType::Binary) => (format!("LPAD(BIN({quoted}), {length}, '0')"), Pushdown::Nulls),
            (MYSQL_TYPE_BIT, _) => (format!("CONCAT(CAST({quoted} AS SIGNED))"), Pushdown::Comparisons),
            // Connector/J takes the year 0000 for the two digits of 2000.
            (MYSQL_TYPE_YEAR, SparkType::Date) => {
                (format!("CONCAT(IF({quoted} = 0, 2000, {quoted}), '-01-01')"), Pushdown::Nulls)
            }
            (MYSQL_TYPE_TIME, _) => {
                let timestamp = match self.mapping.is_spark_4 {
                    true => format!("CONCAT('1970-01-01 ', LEFT({quoted}, 12))"),
                    false => format!("TIME_FORMAT({quoted}, '1970-01-01 %T+00')"),
                };
                // Any other TIME is a duration, whose text is refused as a timestamp.
                let is_time_of_day = format!("{text} NOT LIKE '-%' AND HOUR({quoted}) < 24");
                (format!("IF({is_time_of_day}, {timestamp}, {text})"), Pushdown::Nulls)
            }
            (_, SparkType::Date | SparkType::Timestamp | SparkType::TimestampNtz) => {
                let replaced = self.zero_date.map(|other| format!("IF({text} LIKE '0000-00-00%', {other}, {text})"));
                (replaced.unwrap_or_else(|| text.clone()), Pushdown::Comparisons)
            }
            // The server strips the padding of CHAR, and Spark restores it. It takes ENUM and SET for CHAR too.
            (MYSQL_TYPE_STRING, SparkType::String) => {
                let width = length / CHARACTER_BYTES;
                (format!("RPAD({quoted}, GREATEST({width}, CHAR_LENGTH({quoted})), ' ')"), Pushdown::Patterns)
            }
            (MYSQL_TYPE_JSON | MYSQL_TYPE_GEOMETRY, _) => (quoted, Pushdown::Nulls),
            (_, SparkType::String) => (quoted, Pushdown::Patterns),
            (_, SparkType::Binary) => (quoted, Pushdown::Comparisons),
            // The stored value has more digits than the printed one.
            (MYSQL_TYPE_FLOAT, _) => (text.clone(), Pushdown::Nulls),
            _ => (text.clone(), Pushdown::Comparisons),
        };
        Column { name, data_type, selection, text, pushdown }
    }

    fn spark_type(&self, column: &mysql_async::Column) -> SparkType {
        let (mapping, length) = (self.mapping, column.column_length());
        let (is_spark_4, is_signed) = (mapping.is_spark_4, !column.flags().contains(ColumnFlags::UNSIGNED_FLAG));
        match column.column_type() {
            MYSQL_TYPE_TINY if !is_signed => SparkType::Short,
            MYSQL_TYPE_TINY if length == 1 && self.tiny_is_boolean => SparkType::Boolean,
            MYSQL_TYPE_TINY => SparkType::Byte,
            MYSQL_TYPE_SHORT if is_signed && is_spark_4 => SparkType::Short,
            MYSQL_TYPE_YEAR if self.year_is_date => SparkType::Date,
            MYSQL_TYPE_SHORT | MYSQL_TYPE_YEAR => SparkType::Integer,
            MYSQL_TYPE_INT24 if is_spark_4 => SparkType::Integer,
            MYSQL_TYPE_INT24 | MYSQL_TYPE_LONG if is_signed => SparkType::Integer,
            MYSQL_TYPE_LONGLONG if !is_signed => mapping.decimal(20, 0),
            MYSQL_TYPE_INT24 | MYSQL_TYPE_LONG | MYSQL_TYPE_LONGLONG => SparkType::Long,
            MYSQL_TYPE_FLOAT if is_signed && is_spark_4 => SparkType::Float,
            MYSQL_TYPE_FLOAT | MYSQL_TYPE_DOUBLE => SparkType::Double,
            MYSQL_TYPE_DECIMAL | MYSQL_TYPE_NEWDECIMAL => {
                // The length counts the sign and the decimal point.
                let scale = i32::from(column.decimals());
                mapping.decimal(length as i32 - i32::from(is_signed) - i32::from(scale > 0), scale)
            }
            MYSQL_TYPE_BIT if length == 1 => SparkType::Boolean,
            MYSQL_TYPE_BIT if is_spark_4 => SparkType::Binary,
            MYSQL_TYPE_BIT => SparkType::Long,
            MYSQL_TYPE_DATE | MYSQL_TYPE_NEWDATE => SparkType::Date,
            MYSQL_TYPE_TIMESTAMP if is_spark_4 => SparkType::Timestamp,
            MYSQL_TYPE_TIME if !is_spark_4 => SparkType::Timestamp,
            MYSQL_TYPE_TIMESTAMP | MYSQL_TYPE_DATETIME | MYSQL_TYPE_TIME => mapping.local_timestamp(),
            MYSQL_TYPE_JSON => SparkType::String,
            _ if column.character_set() == BINARY_CHARACTER_SET => SparkType::Binary,
            _ => SparkType::String,
        }
    }
}

pub(super) fn column_type(data_type: &SparkType, mapping: Mapping) -> Option<String> {
    let name = match data_type {
        SparkType::String => "LONGTEXT",
        SparkType::Binary => "BLOB",
        SparkType::Boolean => "BIT(1)",
        SparkType::Byte => "TINYINT",
        SparkType::Short if mapping.is_spark_4 => "SMALLINT",
        SparkType::Short => "INTEGER",
        SparkType::Float => "FLOAT",
        SparkType::TimestampNtz if mapping.is_spark_4 => "DATETIME",
        other => return standard_type(other),
    };
    Some(name.to_owned())
}
