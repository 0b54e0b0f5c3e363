//! What Connector/J makes of JDBC's escapes. The server itself takes `{oj ...}`.

use andiron_values::SparkError;
use andiron_values::datetime::{Zone, parse_parts};

use crate::encode;
use crate::escapes::{Call, replace_all};
use crate::url::Protocol;

/// The time of `{ts ...}` is in the zone of the `machine`, and the server gets it in that of the `connection`.
pub(super) fn native_sql(sql: &str, machine: Zone, connection: Zone) -> Result<String, SparkError> {
    replace_all(sql, Protocol::MySql, |keyword, body| {
        Ok(Some(match keyword {
            "ts" if let Some((local, None)) = parse_parts(body.trim_end().trim_matches('\'')) => {
                let mut text = String::from("'");
                encode::timestamp(&mut text, connection.to_local(machine.to_utc(local)), None);
                text + "'"
            }
            "d" | "t" if body.starts_with('\'') => body.to_owned(),
            "escape" => format!("ESCAPE {body}"),
            "call" => format!("CALL {body}"),
            "fn" => conversion(body).unwrap_or_else(|| body.to_owned()),
            _ => return Ok(None),
        }))
    })
}

/// `convert` with a type of JDBC.
fn conversion(body: &str) -> Option<String> {
    let call = Call::parse(body, Protocol::MySql).filter(|call| call.name == "convert")?;
    let [value, target] = call.arguments[..] else { return None };
    let sql = match target.trim().to_ascii_uppercase().trim_start_matches("SQL_") {
        "BIGINT" | "BIT" | "INTEGER" => format!("0 + {value}"),
        "DECIMAL" | "DOUBLE" | "FLOAT" | "REAL" => format!("0.0 + {value}"),
        "LONGVARCHAR" | "SMALLINT" | "TINYINT" | "VARCHAR" => format!("CONCAT({value})"),
        "BINARY" | "LONGVARBINARY" | "VARBINARY" => format!("CAST({value} AS BINARY)"),
        "TIMESTAMP" => format!("CAST({value} AS DATETIME)"),
        name @ ("CHAR" | "DATE" | "TIME") => format!("CAST({value} AS {name})"),
        _ => return None,
    };
    Some(sql + call.rest)
}

#[cfg(test)]
mod tests {
    use super::{Zone, native_sql};

    #[test]
    fn escapes_outside_quotes_and_comments_are_replaced() {
        let tokyo = Zone::parse("Asia/Tokyo").unwrap();
        let unchanged =
            "'\\'{d ''x''}' \"{fn a()}\" `\\`, `{fn a()}` # {fn a()}\n-- {fn a()}\n/* {fn a()} */ ?? {oj a}";
        for (sql, expected) in [
            ("{d '2024-01-31'}<{ts '2024-01-31 20:00:00.5'}", "'2024-01-31' <'2024-02-01 05:00:00.5' "),
            ("1--{fn convert({fn left(a, 2)}, SQL_INTEGER)}", "1--0 + left(a, 2)  "),
            ("{fn CONVERT(a, SIGNED)}{fn convert(a,timestamp)}", "CONVERT(a, SIGNED) CAST(a AS DATETIME) "),
            ("{call setup(1)}", "CALL setup(1) "),
            (unchanged, unchanged),
        ] {
            assert_eq!(native_sql(sql, Zone::UTC, tokyo).unwrap(), expected);
        }
    }
}
