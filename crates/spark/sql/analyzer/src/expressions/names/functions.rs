//! The names of built-in functions: aliases, casts, and those that are not implemented.

/// Maps Spark's aliases of functions to one name.
pub fn canonical(name: &str) -> &str {
    match name {
        "ucase" => "upper",
        "lcase" => "lower",
        "ifnull" => "nvl",
        "ceiling" => "ceil",
        "pow" => "power",
        "char" => "chr",
        "sign" => "signum",
        "character_length" | "char_length" | "len" => "length",
        "substr" => "substring",
        "position" => "locate",
        "cardinality" => "size",
        "sha" => "sha1",
        "day" => "dayofmonth",
        "now" => "current_timestamp",
        "curdate" => "current_date",
        "to_varchar" => "to_char",
        "dateadd" => "date_add",
        "date_diff" => "datediff",
        "datepart" | "extract" => "date_part",
        "getbit" => "bit_get",
        "mod" => "%",
        "printf" => "format_string",
        "regexp" | "regexp_like" => "rlike",
        "random" => "rand",
        "reduce" => "aggregate",
        "~" => "bitwise_not",
        "<<" => "shiftleft",
        ">>" => "shiftright",
        ">>>" => "shiftrightunsigned",
        "current_schema" => "current_database",
        "create_map" => "map",
        "contains_key" => "map_contains_key",
        "timestamp_add" => "timestampadd",
        "timestamp_diff" => "timestampdiff",
        other => other,
    }
}

/// The target type of a function that is a cast, such as `int(x)`.
pub fn cast_by_name(name: &str) -> Option<andiron_plan::spec::DataType> {
    const NAMES: &[&str] = &[
        "binary",
        "string",
        "int",
        "bigint",
        "double",
        "float",
        "boolean",
        "smallint",
        "tinyint",
        "date",
        "timestamp",
        "decimal",
    ];
    NAMES.contains(&name).then(|| andiron_plan::types::from_ddl(name).ok()).flatten()
}

/// Whether an unknown name is a Spark function that is not implemented, which gets a more specific error.
pub fn is_unsupported(name: &str) -> bool {
    const FAMILIES: [&str; 2] = ["nanos", "st"];
    const OTHERS: &str = "approx_top_k collations current_time localtime make_time measure \
        python_worker_logs time_diff time_from_ time_to_ time_trunc to_time";
    name == "time"
        || name.split('_').any(|word| FAMILIES.contains(&word))
        || OTHERS.split(' ').any(|start| name.trim_start_matches("try_").starts_with(start))
}
