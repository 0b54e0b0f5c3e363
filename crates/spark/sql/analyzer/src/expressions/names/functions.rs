//! The names of built-in functions that have no row: casts, and those that are not implemented.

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
