//! Calls of functions, operators included. Most functions are rows of the tables in `functions`; those whose type depends on more
//! than that have a rule in the file of their family here.

mod arguments;
mod arithmetic;
pub(super) mod casts;
mod collections;
mod conditions;
mod json;
mod lambdas;
mod numbers;
mod operators;
mod python;
mod records;
mod restrictions;
mod texts;
mod times;

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use andiron_functions::scalar::kernels::{self, KernelId};
use andiron_functions::scalar::table::{Nulls, Settings};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction, TableKernel};
use andiron_plan::spec::{self, Function};
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::aggregates::is_aggregate;
use super::names::{column_name, defaults, pretty};
use super::scope::{Scope, Typed, column, is_shown};
use arguments::Args;

/// Whether a name that no table has is one of Spark's functions, which is then refused by name.
fn is_unsupported(name: &str) -> bool {
    const FAMILIES: [&str; 11] =
        ["aes", "hll", "kll", "nanos", "sketch", "st", "theta", "tuple", "variant", "xml", "xpath"];
    const OTHERS: &str = "approx_top_k collate collations current_time localtime make_time measure parse_json \
        python_worker_logs sql_keywords time_diff time_from_ time_to_ time_trunc to_time";
    name == "time"
        || name.split('_').any(|word| FAMILIES.contains(&word))
        || OTHERS.split(' ').any(|start| name.trim_start_matches("try_").starts_with(start))
}

/// A function whose types depend on more than a `FunctionDef` can say. It takes precedence over a row of the same name.
struct Rule {
    names: &'static [&'static str],
    arity: RangeInclusive<usize>,
    resolve: Resolve,
}

type Resolve = fn(&Scope<'_>, &mut Args<'_>) -> Resolution;
type Resolution = Result<Typed, SparkError>;

/// The end of an arity without a limit.
const MANY: usize = usize::MAX;

const fn rule(names: &'static [&'static str], arity: RangeInclusive<usize>, resolve: Resolve) -> Rule {
    Rule { names, arity, resolve }
}

static RULES: LazyLock<HashMap<&'static str, &'static Rule>> = LazyLock::new(|| {
    let tables = [
        arithmetic::RULES,
        collections::RULES,
        conditions::RULES,
        numbers::RULES,
        operators::RULES,
        texts::RULES,
        times::RULES,
    ];
    tables.into_iter().flatten().flat_map(|rule| rule.names.iter().map(move |name| (*name, rule))).collect()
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
        match (super::typed_names::cast_by_name(name), call.arguments.as_slice()) {
            (Some(target), [value]) => return self.written_cast(value, &target, spec::CastMode::Session),
            (Some(_), arguments) => return Err(SparkError::wrong_num_args(name, "1", arguments.len())),
            _ => {}
        }
        if let Some(special) = self.unevaluated(name, call, whole)? {
            return Ok(special);
        }
        let mut args = Vec::with_capacity(call.arguments.len());
        let arguments = super::names::positional(name, &call.arguments)?;
        for argument in arguments.iter() {
            match argument {
                spec::Expr::Star { .. } => {
                    args.extend(self.star(argument)?.into_iter().map(|(_, value)| value));
                }
                other => args.push(self.expr(other)?),
            }
        }
        if let ("lpad" | "rpad", [value, _]) = (name, args.as_slice())
            && super::scope::is_bytes(&value.data_type)
        {
            args.push(Typed::literal(datafusion::common::ScalarValue::Binary(Some(vec![0]))));
        }
        for default in defaults(name, args.len()) {
            args.push(self.expr(&default)?);
        }
        restrictions::check(self, name, &args, whole)?;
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
                        spec::Expr::LambdaVariable { name } => members.push((name.clone(), self.expr(argument)?)),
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

            ("assert_true", [condition]) => {
                let message = Typed::text(&format!("'{}' is not true!", pretty(condition)));
                return self.call(name, vec![self.expr(condition)?, message], whole).map(Some);
            }
            (_, arguments) => {
                if let Some(found) = self.record_call(name, arguments, whole)? {
                    return Ok(Some(found));
                }
                if let Some(found) = self.format_call(name, arguments, whole)? {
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
                            andiron_values::error::quote_name(&target.join(".")),
                            self.suggestions("")
                                .iter()
                                .map(|n| andiron_values::error::quote_name(n))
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
    pub(super) fn call(&self, name: &str, values: Vec<Typed>, whole: &spec::Expr) -> Resolution {
        if let Some((name, rule)) = RULES.get_key_value(name) {
            let mut args = Args::new(name, values, whole);
            args.check_arity(&rule.arity)?;
            return (rule.resolve)(self, &mut args);
        }
        match kernels::definition(name) {
            Some(definition) => self.tabled(&mut Args::new(definition.name, values, whole)),
            None if matches!(name, "java_method" | "reflect" | "try_reflect") => {
                Err(SparkError::unsupported(format!("the function {name}, which needs a JVM")))
            }
            None if is_unsupported(name) => Err(SparkError::unsupported(format!("the function {name}"))),
            None => Err(SparkError::unresolved_routine(name)),
        }
    }

    /// A call that the user did not write.
    pub(crate) fn call_named(&self, name: &str, values: Vec<Typed>) -> Resolution {
        self.call(name, values, &spec::Expr::function(name, Vec::new()))
    }

    pub(super) fn settings(&self) -> Settings {
        let conf = self.session.conf();
        let policy = conf.get("spark.sql.mapKeyDedupPolicy");
        Settings {
            parser_policy: self.session.conf().parser_policy(),
            spark_4: conf.version().major >= 4,
            last_key_wins: policy.is_some_and(|policy| policy.eq_ignore_ascii_case("LAST_WIN")),
        }
    }

    /// [`Self::run`] over typed values.
    fn apply(&self, name: &'static str, id: KernelId, nulls: Nulls, returns: DataType, args: Vec<Typed>) -> Resolution {
        Ok(self.run(name, id, nulls, returns, args.into_iter().map(|value| value.expr).collect()))
    }

    /// A call of a function of ours.
    pub(super) fn run(
        &self,
        name: &'static str,
        id: KernelId,
        nulls: Nulls,
        returns: DataType,
        args: Vec<Expr>,
    ) -> Typed {
        let kernel = ScalarKernel::Table(TableKernel { id, nulls, rules: self.rules, settings: self.settings() });
        Typed { expr: SparkFunction::call(name, kernel, returns.clone(), args), data_type: returns }
    }
}
