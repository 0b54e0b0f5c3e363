//! What pgJDBC makes of JDBC's escapes.

use andiron_values::SparkError;

use crate::escapes::{Call, replace_all};
use crate::url::Protocol;

/// The functions that PostgreSQL spells differently: name, number of arguments, and SQL with `#0` for the first one.
const FUNCTIONS: &[(&str, usize, &str)] = &[
    ("ceiling", 1, "ceil(#0)"),
    ("char", 1, "chr(#0)"),
    ("curdate", 0, "current_date"),
    ("curtime", 0, "current_time"),
    ("database", 0, "current_database()"),
    ("dayname", 1, "to_char(#0, 'Day')"),
    ("dayofmonth", 1, "extract(day FROM #0)"),
    ("dayofweek", 1, "extract(dow FROM #0) + 1"),
    ("dayofyear", 1, "extract(doy FROM #0)"),
    ("hour", 1, "extract(hour FROM #0)"),
    ("ifnull", 2, "coalesce(#0, #1)"),
    ("insert", 4, "overlay(#0 PLACING #3 FROM #1 FOR #2)"),
    ("lcase", 1, "lower(#0)"),
    ("left", 2, "substring(#0 FOR #1)"),
    ("length", 1, "length(trim(TRAILING FROM #0))"),
    ("locate", 2, "position(#0 IN #1)"),
    ("locate", 3, "(#2 * sign(position(#0 IN substring(#1 FROM #2))) + position(#0 IN substring(#1 FROM #2)))"),
    ("log", 1, "ln(#0)"),
    ("log10", 1, "log(#0)"),
    ("ltrim", 1, "trim(LEADING FROM #0)"),
    ("minute", 1, "extract(minute FROM #0)"),
    ("month", 1, "extract(month FROM #0)"),
    ("monthname", 1, "to_char(#0, 'Month')"),
    ("power", 2, "pow(#0, #1)"),
    ("quarter", 1, "extract(quarter FROM #0)"),
    ("right", 2, "substring(#0 FROM (length(#0) + 1 - #1))"),
    ("rtrim", 1, "trim(TRAILING FROM #0)"),
    ("second", 1, "extract(second FROM #0)"),
    ("space", 1, "repeat(' ', #0)"),
    ("substring", 2, "substr(#0, #1)"),
    ("substring", 3, "substr(#0, #1, #2)"),
    ("truncate", 2, "trunc(#0, #1)"),
    ("ucase", 1, "upper(#0)"),
    ("user", 0, "user"),
    ("week", 1, "extract(week FROM #0)"),
    ("year", 1, "extract(year FROM #0)"),
];

/// pgJDBC takes a single `?` for a parameter without a value. Here it stays an operator.
pub(super) fn native_sql(sql: &str) -> Result<String, SparkError> {
    replace_all(sql, Protocol::Postgres, |keyword, body| {
        Ok(Some(match keyword {
            "d" => format!("DATE {body}"),
            "t" => format!("TIME {body}"),
            "ts" => format!("TIMESTAMP {body}"),
            "escape" => format!("ESCAPE {body}"),
            "fn" if let Some(call) = Call::parse(body, Protocol::Postgres) => {
                function(&call)?.map_or_else(|| body.to_owned(), |sql| sql + call.rest)
            }
            "fn" | "oj" => body.to_owned(),
            _ => return Ok(None),
        }))
    })
}

/// None for a function that is called as it is written.
fn function(Call { name, arguments, .. }: &Call) -> Result<Option<String>, SparkError> {
    let forms = || FUNCTIONS.iter().filter(|(known, ..)| known == name);
    Ok(Some(match (name.as_str(), arguments.as_slice()) {
        ("concat", _) => format!("({})", arguments.join(" || ")),
        ("timestampadd" | "timestampdiff", [interval, _, _]) => {
            filled(&interval_template(name, interval.trim())?, arguments)
        }
        _ if let Some((.., sql)) = forms().find(|(_, count, _)| *count == arguments.len()) => filled(sql, arguments),
        _ if forms().next().is_none() => return Ok(None),
        _ => {
            let message = format!("The JDBC function {name} does not take {} arguments.", arguments.len());
            return Err(SparkError::illegal_argument(message));
        }
    }))
}

fn interval_template(function: &str, interval: &str) -> Result<String, SparkError> {
    match (function, interval.to_ascii_lowercase().strip_prefix("sql_tsi_")) {
        ("timestampadd", Some("quarter")) => Ok("(CAST((#1::int * 3) || ' month' AS interval) + #2)".to_owned()),
        ("timestampadd", Some(unit @ ("second" | "minute" | "hour" | "day" | "week" | "month" | "year"))) => {
            Ok(format!("(CAST(#1 || ' {unit}' AS interval) + #2)"))
        }
        (_, Some(unit @ ("second" | "minute" | "hour" | "day"))) => Ok(format!("extract({unit} FROM (#2 - #1))")),
        _ => Err(SparkError::unsupported(format!("the interval {interval} in the JDBC function {function}"))),
    }
}

fn filled(template: &str, arguments: &[&str]) -> String {
    let mut parts = template.split('#');
    let mut sql = parts.next().unwrap_or_default().to_owned();
    for (digit, text) in parts.filter_map(|part| part.split_at_checked(1)) {
        sql.extend(digit.parse().ok().and_then(|index: usize| arguments.get(index).copied()));
        sql.push_str(text);
    }
    sql
}

#[cfg(test)]
mod tests {
    use super::native_sql;

    fn words(sql: &str) -> String {
        Vec::from_iter(native_sql(sql).unwrap().split_whitespace()).join(" ")
    }

    #[test]
    fn escapes_are_replaced() {
        for (sql, expected) in [
            ("a ?? 'k' AND a ??| b AND a ? 'k' AND a @? c", "a ? 'k' AND a ?| b AND a ? 'k' AND a @? c"),
            (
                "BETWEEN{D'2024-01-31'}AND{ts '2024-02-01 00:00:00'}",
                "BETWEEN DATE '2024-01-31' AND TIMESTAMP '2024-02-01 00:00:00'",
            ),
            (r"a LIKE 'b\' {escape '\'} OR a ?? $1", r"a LIKE 'b\' ESCAPE '\' OR a ? $1"),
            ("{oj a LEFT JOIN b ON {fn UCASE(a.x)} = b.x}", "a LEFT JOIN b ON upper(a.x) = b.x"),
            ("{fn concat('#0,', f(a, b), ARRAY[1, 2])}", "('#0,' || f(a, b) || ARRAY[1, 2])"),
            ("{fn left({fn lcase('#1)')}, 2) || 'x'}", "substring(lower('#1)') FOR 2) || 'x'"),
            ("{fn curdate( )} - {fn abs(-1)}", "current_date - abs(-1)"),
            ("{fn timestampadd(SQL_TSI_DAY,2,a)}", "(CAST(2 || ' day' AS interval) + a)"),
        ] {
            assert_eq!(words(sql), expected);
        }
    }

    #[test]
    fn quotes_comments_and_unknown_braces_stay() {
        for sql in [
            "'??''{d ''x''}' \"a??\"\"{fn b()}\"",
            r"E'\'??' e'a''\'??'",
            "$$??$$ $é$ $$ ?? $é$ a$b$ '$b$ ??'",
            "-- it's ??\n/* /* ?? */ ?? */ '??'",
            "{other 1} } { é",
            "'?? {d",
            "/* é??",
            "E'é\\",
            "$",
        ] {
            assert_eq!(native_sql(sql).unwrap(), sql);
        }
    }

    #[test]
    fn invalid_functions_are_refused() {
        let nested = format!("{}a{}", "{fn right(".repeat(40), ", 1)}".repeat(40));
        for (sql, message) in [
            ("{fn ucase(a, b)}", "ucase does not take 2 arguments"),
            ("{fn timestampdiff(SQL_TSI_YEAR, a, b)}", "SQL_TSI_YEAR"),
            (&nested, "nested too deeply"),
        ] {
            assert!(native_sql(sql).unwrap_err().to_string().contains(message), "{message}");
        }
    }
}
