//! The types of Spark's `PostgresDialect`.

use andiron_plan::spec::DataType as SparkType;
use tokio_postgres::Error;
use tokio_postgres::types::{Kind, Type};

use super::Postgres;
use super::link::Link;
use crate::driver::{Column, Driver as _, Mapping, Pushdown, standard_type};

const DIMENSIONS: &str = "SELECT attndims::int FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attnum = $2";

pub(super) async fn describe(driver: &Postgres, link: &mut Link, sql: &str) -> Result<Vec<Column>, Error> {
    let (query, mapping, mut columns) = (link.prepare(sql, &[]).await?, driver.mapping, Vec::new());
    for column in query.columns() {
        let (quoted, sql_type, modifier) = (driver.quote(column.name()), column.type_(), column.type_modifier());
        let data_type = match sql_type.kind() {
            Kind::Array(element) => {
                let (table, number) = (column.table_oid(), column.column_id());
                let declared =
                    link.client.query_typed_opt(DIMENSIONS, &[(&table, Type::OID), (&number, Type::INT2)]).await?;
                let dimensions: i32 = declared.map_or(Ok(1), |row| row.try_get(0))?;
                (0..dimensions.max(1))
                    .fold(element_type(element, modifier, mapping), |inner, _| SparkType::array(inner, true))
            }
            _ => spark_type(sql_type, modifier, mapping),
        };

        // Unlike a cast to text, `concat` uses the output function of every type.
        let text = format!("CASE WHEN num_nulls({quoted}) = 0 THEN concat({quoted}) END");
        let time = |unit| format!("date_trunc('{unit}', DATE '1970-01-01' + {quoted})");
        let selection = match *sql_type {
            Type::BYTEA => quoted.clone(),
            Type::TIME | Type::TIMETZ if mapping.is_spark_4 => format!("{}::text", time("milliseconds")),
            Type::TIME | Type::TIMETZ => format!("{}::timestamp::text || '+00'", time("second")),
            // Its elements are separated by semicolons.
            Type::BOX_ARRAY => format!("{quoted}::text[]::text"),
            _ if data_type == SparkType::String && !matches!(*sql_type, Type::TEXT | Type::VARCHAR) => text.clone(),
            _ => format!("{quoted}::text"),
        };
        columns.push(Column {
            name: column.name().to_owned(),
            data_type,
            selection,
            text,
            pushdown: pushdown(sql_type),
        });
    }
    Ok(columns)
}

fn spark_type(sql_type: &Type, modifier: i32, mapping: Mapping) -> SparkType {
    match *sql_type {
        Type::BOOL => SparkType::Boolean,
        Type::BIT if modifier == 1 => SparkType::Boolean,
        Type::BIT | Type::BYTEA => SparkType::Binary,
        Type::INT2 => SparkType::Short,
        Type::INT4 => SparkType::Integer,
        Type::INT8 => SparkType::Long,
        Type::OID => mapping.decimal(20, 0),
        Type::FLOAT4 => SparkType::Float,
        Type::FLOAT8 => SparkType::Double,
        Type::NUMERIC if modifier < 0 => mapping.decimal(38, 18),
        // Less a header size of 4, the modifier has the precision in its high half, and a signed scale of 11 bits.
        Type::NUMERIC => mapping.decimal((modifier - 4) >> 16, (modifier - 4) << 21 >> 21),
        Type::DATE => SparkType::Date,
        Type::TIMESTAMP => mapping.local_timestamp(),
        Type::TIME if mapping.is_spark_4 => mapping.local_timestamp(),
        Type::TIMESTAMPTZ if !mapping.is_spark_4 => mapping.local_timestamp(),
        Type::TIME | Type::TIMETZ | Type::TIMESTAMPTZ => SparkType::Timestamp,
        _ => SparkType::String,
    }
}

fn element_type(element: &Type, modifier: i32, mapping: Mapping) -> SparkType {
    match *element {
        Type::OID => SparkType::Long,
        // Spark fails for these.
        Type::TIME | Type::TIMETZ => SparkType::String,
        // Spark 4 has kept the older rule for the decimals of arrays.
        Type::NUMERIC => spark_type(element, modifier, Mapping { is_spark_4: false, ..mapping }),
        _ => {
            spark_type(element, modifier, Mapping { prefers_ntz: mapping.prefers_ntz && mapping.is_spark_4, ..mapping })
        }
    }
}

fn pushdown(sql_type: &Type) -> Pushdown {
    match *sql_type {
        Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::NAME => Pushdown::Patterns,
        Type::BOOL
        | Type::INT2
        | Type::INT4
        | Type::INT8
        | Type::FLOAT4
        | Type::FLOAT8
        | Type::NUMERIC
        | Type::DATE
        | Type::TIMESTAMP
        | Type::TIMESTAMPTZ
        | Type::BYTEA
        | Type::UUID => Pushdown::Comparisons,
        _ if sql_type.name() == "citext" => Pushdown::Patterns,
        _ if matches!(sql_type.kind(), Kind::Enum(_)) => Pushdown::Comparisons,
        _ => Pushdown::Nulls,
    }
}

pub(super) fn column_type(data_type: &SparkType, mapping: Mapping) -> Option<String> {
    let name = match data_type {
        SparkType::String => "TEXT",
        SparkType::Binary => "BYTEA",
        SparkType::Boolean => "BOOLEAN",
        SparkType::Byte | SparkType::Short => "SMALLINT",
        SparkType::Float => "FLOAT4",
        SparkType::Timestamp if mapping.is_spark_4 => "TIMESTAMP WITH TIME ZONE",
        SparkType::Array { element, .. } => return Some(column_type(element, mapping)? + "[]"),
        other => return standard_type(other),
    };
    Some(name.to_owned())
}
