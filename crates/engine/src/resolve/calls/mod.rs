//! Calls of functions, operators included. Most functions are rows of the tables in `functions`; those whose type depends on more
//! than that have an arm in the file of their family here.

mod collections;
mod conditions;
mod json;
mod lambdas;
mod numbers;
mod operators;
mod python;
mod records;
mod texts;
mod times;

use std::collections::HashMap;
use std::sync::LazyLock;

use andiron_plan::spec::{self, Function};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;

use super::aggregates::is_aggregate;
use super::coerce::{sql_name, tightest};
use super::names::{column_name, defaults, pretty};
use super::scope::{Scope, Typed, column, is_bytes, is_shown, is_text};
use crate::functions::cast::CastRules;
use crate::functions::table::{self, Arg, Gives, Nulls, Row, Run, element_of, list_of};
use crate::functions::udf::{ScalarKernel, SparkFunction, TableKernel};
use crate::functions::{calendar, codes, hash, intervals, json_path, lists, math, regex, text, text_format, words};
use crate::{SparkError, types};

/// Functions of datafusion-spark and DataFusion that were found to give what Spark gives.
const OTHERS: &[&str] = &[
    "bitmap_bit_position",
    "bitmap_bucket_number",
    "bitmap_count",
    "crc32",
    "md5",
    "parse_url",
    "sha1",
    "sha2",
    "try_parse_url",
];

/// Functions that Spark has and this engine has not.
const MISSING: &[&str] = &[
    "aes_decrypt",
    "aes_encrypt",
    "approx_top_k",
    "collate",
    "collation",
    "count_min_sketch",
    "from_xml",
    "hll_sketch_agg",
    "hll_sketch_estimate",
    "hll_union",
    "hll_union_agg",
    "input_file_block_length",
    "input_file_block_start",
    "input_file_name",
    "java_method",
    "parse_json",
    "reflect",
    "schema_of_variant",
    "schema_of_xml",
    "to_variant_object",
    "to_xml",
    "try_aes_decrypt",
    "try_parse_json",
    "try_reflect",
    "try_variant_get",
    "variant_get",
    "xpath",
    "xpath_boolean",
    "xpath_double",
    "xpath_float",
    "xpath_int",
    "xpath_long",
    "xpath_number",
    "xpath_short",
    "xpath_string",
];

/// All tables by the functions' names.
static ROWS: LazyLock<HashMap<&'static str, &'static Row>> = LazyLock::new(|| {
    const TABLES: &[&[Row]] = &[
        text::TABLE,
        text_format::TABLE,
        regex::TABLE,
        codes::TABLE,
        hash::TABLE,
        math::TABLE,
        calendar::TABLE,
        lists::TABLE,
        json_path::TABLE,
        intervals::TABLE,
        words::TABLE,
    ];
    TABLES.iter().flat_map(|table| table.iter()).map(|row| (row.name, row)).collect()
});

/// Spark's other names for functions.
pub(super) fn canonical(name: &str) -> &str {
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

/// The arguments of a call on their way into it.
pub(super) struct Args<'a> {
    name: &'a str,
    count: usize,
    values: std::vec::IntoIter<Typed>,
    whole: &'a spec::Expr,
}

impl<'a> Args<'a> {
    fn new(name: &'a str, values: Vec<Typed>, whole: &'a spec::Expr) -> Self {
        Self { name, count: values.len(), values: values.into_iter(), whole }
    }

    fn next(&mut self) -> Result<Typed, SparkError> {
        self.values
            .next()
            .ok_or_else(|| SparkError::wrong_num_args(self.name, &(self.count + 1).to_string(), self.count))
    }

    fn rest(&mut self) -> Vec<Typed> {
        self.values.by_ref().collect()
    }

    /// The call in Spark's words.
    fn sql(&self) -> String {
        pretty(self.whole)
    }

    /// The error for an argument of a type that the function does not take.
    fn refuse(&self, ordinal: &str, wanted: &str, got: &DataType) -> SparkError {
        let sql = self.sql();
        SparkError::unexpected_input_type(&sql, ordinal, wanted, &sql, &sql_name(got))
    }
}

impl Scope<'_> {
    pub(crate) fn function(&self, call: &Function, whole: &spec::Expr) -> Result<Typed, SparkError> {
        let lower = call.name.to_lowercase();
        if let Some(udf) = self.session.user_code().function(&lower) {
            return self.python_call(&udf, &call.arguments);
        }
        let name = canonical(&lower);
        if is_aggregate(name) {
            return self.aggregate_call(call, whole, None);
        }
        if name == "distributed_sequence_id" {
            return self.row_index();
        }
        if super::windows::is_window_function(name) {
            return Err(super::windows::without_over(&pretty(whole)));
        }
        if super::generators::is_generator(name) {
            return Err(super::generators::nested(&pretty(whole)));
        }
        if let Some(special) = self.unevaluated(name, call, whole)? {
            return Ok(special);
        }
        let mut args = Vec::with_capacity(call.arguments.len());
        for argument in &call.arguments {
            match argument {
                spec::Expr::Star { .. } if matches!(name, "array" | "concat" | "coalesce" | "hash" | "xxhash64") => {
                    args.extend(self.star(argument)?.into_iter().map(|(_, value)| value));
                }
                other => args.push(self.expr(other)?),
            }
        }
        for default in defaults(name, call.arguments.len()) {
            args.push(self.expr(&default)?);
        }
        self.call(name, args, whole)
    }

    /// Functions that look at their arguments before these become values.
    fn unevaluated(&self, name: &str, call: &Function, whole: &spec::Expr) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (name, call.arguments.as_slice()) {
            ("struct", arguments) => {
                let mut members = Vec::new();
                for (i, argument) in arguments.iter().enumerate() {
                    match argument {
                        spec::Expr::Star { .. } => members.extend(self.star(argument)?),
                        spec::Expr::Attribute { .. } | spec::Expr::Alias { .. } => {
                            members.push((column_name(argument), self.expr(argument)?));
                        }
                        spec::Expr::ExtractValue { extraction, .. } => {
                            let value = self.expr(argument)?;
                            let field = self.expr(extraction).ok().and_then(|e| e.as_text().map(str::to_owned));
                            members.push((field.unwrap_or_else(|| format!("col{}", i + 1)), value));
                        }
                        other => members.push((format!("col{}", i + 1), self.expr(other)?)),
                    }
                }
                self.named_struct(members)?
            }
            ("when", branches) => {
                let mut conditions = Vec::new();
                let mut values = Vec::new();
                let mut otherwise = None;
                for pair in branches.chunks(2) {
                    match pair {
                        [condition, value] => {
                            conditions.push(self.boolean(self.expr(condition)?, &pretty(whole))?);
                            values.push(self.expr(value)?);
                        }
                        [value] => otherwise = Some(self.expr(value)?),
                        _ => {}
                    }
                }
                values.extend(otherwise);
                self.case(conditions, values, &pretty(whole))?
            }
            ("arrays_zip", arguments) => self.arrays_zip(arguments, whole)?,
            ("assert_true", [condition]) => {
                let message = Typed::text(&format!("'{}' is not true!", pretty(condition)));
                return self.call(name, vec![self.expr(condition)?, message], whole).map(Some);
            }
            (_, arguments) => {
                if let Some(found) = self.format_call(name, arguments, whole)? {
                    return Ok(Some(found));
                }
                if let Some(found) = self.record_call(name, arguments, whole)? {
                    return Ok(Some(found));
                }
                return self.lambda_call(name, arguments, whole);
            }
        }))
    }

    /// The fields or columns of a star, with their names.
    pub(crate) fn star(&self, star: &spec::Expr) -> Result<Vec<(String, Typed)>, SparkError> {
        let spec::Expr::Star { target, plan_id, except } = star else { return Ok(Vec::new()) };
        let is_excepted = |name: &str| except.iter().any(|e| e.last().is_some_and(|e| self.same_name(e, name)));
        let mut found = Vec::new();
        if let Some(qualifier) = target.last() {
            let of_qualifier: Vec<_> =
                self.columns.iter().filter(|c| c.qualifiers.iter().any(|q| self.same_name(q, qualifier))).collect();
            if of_qualifier.is_empty() {
                let (of, _) = self.attribute(target, *plan_id)?;
                let DataType::Struct(fields) = of.data_type.clone() else {
                    return Err(SparkError::analysis(
                        "CANNOT_RESOLVE_STAR_EXPAND",
                        "42704",
                        format!(
                            "Cannot resolve {}.* given input columns {}. Please check that the specified table or struct exists and is accessible in the input columns.",
                            crate::error::quote_name(&target.join(".")),
                            self.suggestions("")
                                .iter()
                                .map(|n| crate::error::quote_name(n))
                                .collect::<Vec<_>>()
                                .join(", ")
                        ),
                    ));
                };
                for field in &fields {
                    if !is_excepted(field.name()) {
                        found.push((field.name().clone(), self.field(of.clone(), field.name())?));
                    }
                }
                return Ok(found);
            }
            for c in of_qualifier {
                found.push((c.name.clone(), Typed { expr: column(&c.internal), data_type: self.type_of(c)? }));
            }
        } else {
            for c in self.columns.iter().filter(|c| is_shown(c) && plan_id.is_none_or(|id| c.plan_ids.contains(&id))) {
                found.push((c.name.clone(), Typed { expr: column(&c.internal), data_type: self.type_of(c)? }));
            }
        }
        found.retain(|(name, _)| !is_excepted(name));
        Ok(found)
    }

    /// A call over values.
    pub(super) fn call(&self, name: &str, values: Vec<Typed>, whole: &spec::Expr) -> Result<Typed, SparkError> {
        let mut args = Args::new(name, values, whole);
        for family in
            [Self::operator, Self::condition, Self::of_numbers, Self::of_times, Self::of_collections, Self::of_texts]
        {
            if let Some(done) = family(self, &mut args)? {
                return Ok(done);
            }
        }
        match ROWS.get(name) {
            Some(row) => self.tabled(row, &mut args),
            None => self.registered(name, args.rest()),
        }
    }

    /// A function of a table: its arguments are brought to the types that its row says.
    pub(super) fn tabled(&self, row: &'static Row, args: &mut Args<'_>) -> Result<Typed, SparkError> {
        let most = row.args.len();
        if args.count < row.least || (args.count > most && row.more.is_none()) {
            let expected = if row.least == most || row.more.is_some() {
                row.least.to_string()
            } else {
                format!("[{}]", (row.least..=most).map(|n| n.to_string()).collect::<Vec<_>>().join(", "))
            };
            return Err(SparkError::wrong_num_args(args.name, &expected, args.count));
        }
        let mut values = args.rest();
        let kinds: Vec<Arg> =
            (0..values.len()).map(|i| row.args.get(i).copied().or(row.more).unwrap_or(Arg::Any)).collect();
        self.bring_together(&kinds, &mut values, args)?;
        let mut exprs = Vec::with_capacity(values.len());
        let mut first = DataType::Null;
        for (i, (value, kind)) in values.into_iter().zip(&kinds).enumerate() {
            let value = self.conform(value, *kind, i, args)?;
            if i == 0 {
                first = value.data_type.clone();
            }
            exprs.push(value.expr);
        }
        let returns = match row.gives {
            Gives::Text => DataType::Utf8View,
            Gives::Bytes => DataType::BinaryView,
            Gives::Boolean => DataType::Boolean,
            Gives::Int => DataType::Int32,
            Gives::Long => DataType::Int64,
            Gives::Double => DataType::Float64,
            Gives::Date => DataType::Date32,
            Gives::Timestamp => table::instant(),
            Gives::Same if is_text(&first) => DataType::Utf8View,
            Gives::Same if is_bytes(&first) => DataType::BinaryView,
            Gives::Same => first,
            Gives::Element => element_of(&first),
            Gives::Texts if row.name == "sentences" => list_of(list_of(DataType::Utf8View)),
            Gives::Texts => list_of(DataType::Utf8View),
            Gives::Null => DataType::Null,
        };
        Ok(self.run(row.name, row.run, row.nulls, returns, exprs))
    }

    /// A call of a function of ours.
    pub(super) fn run(&self, name: &'static str, run: Run, nulls: Nulls, returns: DataType, args: Vec<Expr>) -> Typed {
        self.run_by(self.rules, name, run, nulls, returns, args)
    }

    fn run_by(
        &self,
        rules: CastRules,
        name: &'static str,
        run: Run,
        nulls: Nulls,
        returns: DataType,
        args: Vec<Expr>,
    ) -> Typed {
        let kernel = ScalarKernel::Run(TableKernel { run, nulls, rules });
        Typed { expr: SparkFunction::call(name, kernel, returns.clone(), args), data_type: returns }
    }

    /// Arguments that must have one type get the common one: two values, or a list and what might be in it.
    fn bring_together(&self, kinds: &[Arg], values: &mut [Typed], args: &Args<'_>) -> Result<(), SparkError> {
        for i in 1..values.len() {
            let (own, first) = (values[i].data_type.clone(), values[0].data_type.clone());
            let common = match (kinds[i], &first) {
                (Arg::Same, _) => tightest(&first, &own),
                (Arg::Element, DataType::List(element)) => tightest(element.data_type(), &own).map(list_of),
                _ => continue,
            };
            let Some(common) = common else { return Err(args.refuse("second", &sql_name(&first), &own)) };
            let target = if kinds[i] == Arg::Same { common.clone() } else { element_of(&common) };
            if common != first && !(is_text(&common) && is_text(&first)) {
                values[0] = self.cast(values[0].clone(), &common)?;
            }
            if target != own && !(is_text(&target) && is_text(&own)) {
                values[i] = self.cast(values[i].clone(), &target)?;
            }
        }
        Ok(())
    }

    fn conform(&self, value: Typed, kind: Arg, at: usize, args: &Args<'_>) -> Result<Typed, SparkError> {
        const ORDINALS: [&str; 5] = ["first", "second", "third", "fourth", "fifth"];
        let ordinal = ORDINALS.get(at).copied().unwrap_or("last");
        let nested = value.data_type.is_nested();
        let refuse = |wanted: &str| Err(args.refuse(ordinal, wanted, &value.data_type));
        match kind {
            Arg::Any | Arg::Same | Arg::Element => Ok(value),
            Arg::Text if nested => refuse("\"STRING\""),
            Arg::Text => self.to_text(value),
            Arg::Bytes | Arg::TextOrBytes if nested => refuse("(\"STRING\" or \"BINARY\")"),
            Arg::Bytes if is_text(&value.data_type) => self.cast(value, &DataType::BinaryView),
            Arg::Bytes | Arg::TextOrBytes if is_bytes(&value.data_type) => Ok(value),
            Arg::Bytes | Arg::TextOrBytes => self.to_text(value),
            Arg::Boolean if matches!(value.data_type, DataType::Boolean | DataType::Null) || value.is_text() => {
                self.cast(value, &DataType::Boolean)
            }
            Arg::Boolean => refuse("\"BOOLEAN\""),
            Arg::Int if nested => refuse("\"INT\""),
            Arg::Int => self.cast(value, &DataType::Int32),
            Arg::Long if nested => refuse("\"BIGINT\""),
            Arg::Long => self.cast(value, &DataType::Int64),
            Arg::Double if nested => refuse("\"DOUBLE\""),
            Arg::Double => self.cast(value, &DataType::Float64),
            Arg::Date if nested || value.data_type.is_numeric() => refuse("\"DATE\""),
            Arg::Date => self.cast(value, &DataType::Date32),
            Arg::Timestamp if nested || value.data_type.is_numeric() => refuse("\"TIMESTAMP\""),
            Arg::Timestamp => self.timestamp(value),
            Arg::List if matches!(value.data_type, DataType::List(_)) => Ok(value),
            Arg::Texts | Arg::TextOrTexts if matches!(value.data_type, DataType::List(_)) => {
                match element_of(&value.data_type) {
                    element if is_text(&element) => Ok(value),
                    _ => self.cast(value, &list_of(DataType::Utf8View)),
                }
            }
            Arg::TextOrTexts if nested => refuse("(\"ARRAY<STRING>\" or \"STRING\")"),
            Arg::TextOrTexts => self.to_text(value),
            Arg::List | Arg::Texts => refuse("\"ARRAY\""),
        }
    }

    /// A function of another library that gives what Spark gives.
    pub(crate) fn registered(&self, name: &str, args: Vec<Typed>) -> Result<Typed, SparkError> {
        if MISSING.contains(&name) {
            return Err(SparkError::unsupported(format!("the function {name}")));
        }
        let found = if OTHERS.contains(&name) { self.state.scalar_functions().get(name).cloned() } else { None };
        let Some(udf) = found else { return Err(SparkError::unresolved_routine(name)) };
        let call = Expr::ScalarFunction(ScalarFunction::new_udf(udf, args.iter().map(|a| a.expr.clone()).collect()));
        let typed = self.typed(call).map_err(|error| {
            let shown = args.iter().map(|a| sql_name(&a.data_type)).collect::<Vec<_>>().join(", ");
            SparkError::analysis(
                "DATATYPE_MISMATCH.UNEXPECTED_INPUT_TYPE",
                "42K09",
                format!(
                    "Cannot resolve \"{name}\" due to data type mismatch: it does not take ({shown}): {}",
                    error.message()
                ),
            )
        })?;
        // What DataFusion counts without a sign, Spark counts with one.
        match typed.data_type {
            DataType::UInt8 | DataType::UInt16 => self.cast_by(typed, &DataType::Int32, false),
            DataType::UInt32 | DataType::UInt64 => self.cast_by(typed, &DataType::Int64, false),
            _ => Ok(typed),
        }
    }
}

/// The type that a function's name casts to: `int(x)`, `string(x)`.
fn cast_by_name(name: &str) -> Option<spec::DataType> {
    let known = matches!(
        name,
        "binary"
            | "string"
            | "int"
            | "bigint"
            | "double"
            | "float"
            | "boolean"
            | "smallint"
            | "tinyint"
            | "date"
            | "timestamp"
            | "decimal"
    );
    if known { andiron_plan::types::from_ddl(name).ok() } else { None }
}

/// The Arrow type of [`cast_by_name`].
fn cast_target(name: &str) -> Result<Option<DataType>, SparkError> {
    cast_by_name(name).map(|spark| types::to_arrow(&spark)).transpose()
}
