//! The parser of SQL. The input is a text, which is read as a statement, an expression and a type. If its length is odd, the
//! settings that change parsing are on.

use andiron_plan::PlanError;
use andiron_plan::sql::{Dialect, Parameters, expression_in, statement_in};
use andiron_plan::types::from_ddl_in;

/// Parses one input in every way.
pub fn sql(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let is_odd = data.len() % 2 == 1;
    let dialect = Dialect {
        double_quoted_names: is_odd,
        regex_columns: is_odd,
        legacy_intervals: is_odd,
        join_precedes_comma: is_odd,
        ..Dialect::default()
    };
    let parse = |text: &str| statement_in(text, &Parameters::default(), dialect).map(drop);
    let _ = (expression_in(&text, dialect), from_ddl_in(&text, dialect));

    // A comment before a statement does not change whether it is accepted.
    let class = |parsed: Result<(), PlanError>| parsed.map_err(|error| error.error_class());
    assert_eq!(class(parse(&text)), class(parse(&format!("/* ' */ {text}"))));

    // Any text can be a name.
    let escaped = text.replace('`', if cfg!(feature = "planted") { "`" } else { "``" });
    assert_eq!(parse(&format!("SELECT 1 AS `{escaped}`")), Ok(()));
}
