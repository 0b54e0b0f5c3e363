//! Resolves calls of functions and operators. Most functions are entries of the tables in `andiron_functions`. Those
//! whose types a table cannot express have a rule in the submodule of their family.

mod arguments;
mod arithmetic;
pub mod casts;
mod collections;
mod conditions;
mod json;
mod lambdas;
mod ml;
mod numbers;
mod operators;
mod python;
mod records;
mod restrictions;
mod texts;
mod times;
mod variants;
mod xml;

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use andiron_functions::scalar::kernels::{self, KernelId};
use andiron_functions::scalar::properties::Properties;
use andiron_functions::scalar::table::{Nulls, Settings};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction, TableKernel};
use andiron_plan::spec::{self, Function};
use andiron_values::{SparkError, settings};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::aggregates::is_aggregate;
use super::built_ins::{Row, canonical};
use super::names::{column_name, defaults, for_errors, is_unsupported, pretty};
use super::scope::{Scope, Typed};
use arguments::Args;

/// A function whose types a `FunctionDef` cannot express. It takes precedence over a `FunctionDef` of the same name,
/// but the properties are then those of the `FunctionDef`. A rule with aliases has one name.
struct Rule {
    names: &'static [&'static str],
    arity: RangeInclusive<usize>,
    resolve: Resolve,
    properties: Properties,
}

impl Rule {
    andiron_functions::scalar::property_setters!();
}

type Resolve = fn(&Scope<'_>, &mut Args<'_>) -> Resolution;
type Resolution = Result<Typed, SparkError>;

/// The upper bound of the arity of a variadic function.
const MANY: usize = usize::MAX;

const fn rule(names: &'static [&'static str], arity: RangeInclusive<usize>, resolve: Resolve) -> Rule {
    Rule { names, arity, resolve, properties: Properties::NONE }
}

static RULES: LazyLock<HashMap<&'static str, &'static Rule>> = LazyLock::new(|| {
    let tables = [
        arithmetic::RULES,
        collections::RULES,
        conditions::RULES,
        ml::RULES,
        numbers::RULES,
        operators::RULES,
        texts::RULES,
        times::RULES,
        variants::RULES,
        xml::RULES,
    ];
    tables.into_iter().flatten().flat_map(|rule| rule.names.iter().map(move |name| (*name, rule))).collect()
});

pub(super) fn rows() -> impl Iterator<Item = Row> {
    RULES.iter().map(|(name, rule)| Row { name, properties: &rule.properties }).chain(lambdas::rows())
}

/// Whether a name in lower case is that of an operator or a built-in function, which no function in SQL hides.
pub fn is_built_in(name: &str) -> bool {
    let format = ["from_", "to_", "schema_of_"].iter().find_map(|it| name.strip_prefix(it));
    let name = canonical(name);
    RULES.contains_key(name)
        || kernels::definition(name).is_some()
        || !name.contains(char::is_alphanumeric)
        || is_aggregate(name)
        || super::windows::is_window_function(name)
        || super::generator_calls::is_generator(name)
        || lambdas::rows().any(|row| row.name == name)
        || matches!(name, "struct" | "when" | "window" | "session_window" | "distributed_sequence_id")
        || matches!(format, Some("json" | "csv" | "avro" | "protobuf"))
        || super::names::cast_by_name(name).is_some()
}

impl Scope<'_> {
    pub fn function(&self, call: &Function, call_expr: &spec::Expr) -> Result<Typed, SparkError> {
        if let Some(value) = self.sql_call(call)? {
            return Ok(value);
        }
        let lower = call.name.to_lowercase();
        if let Some(udf) = self.session.python_function(&lower, false) {
            if call.is_distinct || call.filter.is_some() {
                return Err(super::aggregates::unsupported_syntax(&call.name, "DISTINCT or FILTER"));
            }
            return self.python_call(&udf, &call.arguments);
        }

        let name = canonical(&lower);
        self.session.conf().check(&format!("{name}()"))?;
        if is_aggregate(name) {
            return self.aggregate_call(call, call_expr, None);
        }
        if name == "distributed_sequence_id" {
            return self.row_index();
        }
        if super::windows::is_window_function(name) {
            return Err(super::windows::without_over(&pretty(call_expr)));
        }
        if super::generator_calls::is_generator(name) {
            return Err(super::generator_calls::nested(&pretty(call_expr)));
        }
        match (super::names::cast_by_name(name), call.arguments.as_slice()) {
            (Some(target), [value]) => return self.explicit_cast(value, &target, spec::CastMode::Session),
            (Some(_), arguments) => return Err(SparkError::wrong_num_args(name, "1", arguments.len())),
            _ => {}
        }
        if let Some(special) = self.unevaluated(name, call, call_expr)? {
            return Ok(special);
        }

        let args = self.arguments_with_defaults(name, call)?;
        if !super::strings::has_collation(&args) {
            restrictions::check(self, name, &args, call_expr)?;
        }
        let is_base64 = match (name, args.as_slice()) {
            ("to_char" | "to_varchar", [_, format]) => {
                format.as_text().is_some_and(|text| text.eq_ignore_ascii_case("base64"))
            }
            _ => name == "base64",
        };
        let sources = super::names::positional(name, &call.arguments)?;
        let value =
            self.with_interval_texts(&Vec::from_iter(&*sources), args, &|args| self.call(name, args, call_expr));
        let value = value.map_err(|error| match call.arguments.last() {
            Some(spec::Expr::SortOrder(_)) => {
                super::aggregates::unsupported_syntax(name, "WITHIN GROUP (ORDER BY ...)")
            }
            _ => error,
        })?;
        if is_base64 && !self.session.conf().value(settings::CHUNK_BASE64) {
            return self.call_named("replace", vec![value, Typed::text("\r\n"), Typed::text("")]);
        }
        Ok(value)
    }

    /// Resolves the arguments of a call in the order of the function's parameters, and appends the omitted ones.
    fn arguments_with_defaults(&self, name: &str, call: &Function) -> Result<Vec<Typed>, SparkError> {
        let mut args = Vec::with_capacity(call.arguments.len());
        let arguments = super::names::positional(name, &call.arguments)?;
        for argument in arguments.iter() {
            match argument {
                spec::Expr::Star { .. } | spec::Expr::Regex { .. } => {
                    args.extend(self.star(argument)?.into_iter().map(|(_, value)| value));
                }
                other => args.push(self.expr(other)?),
            }
        }

        if matches!(name, "lpad" | "rpad")
            && let [value, _] = args.as_slice()
            && super::scope::is_bytes(&value.data_type)
        {
            args.push(Typed::literal(datafusion::common::ScalarValue::Binary(Some(vec![0]))));
        }
        for default in defaults(name, args.len()) {
            args.push(self.expr(&default)?);
        }
        Ok(args)
    }

    /// Resolves the functions that need their arguments as unresolved expressions. `None` for any other function.
    fn unevaluated(&self, name: &str, call: &Function, call_expr: &spec::Expr) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (name, call.arguments.as_slice()) {
            ("struct", arguments) => self.struct_call(arguments)?,
            ("when", branches) => self.when_call(branches, call_expr)?,
            ("assert_true", [condition]) => {
                let message = Typed::text(&format!("'{}' is not true!", pretty(condition)));
                return self.call(name, vec![self.expr(condition)?, message], call_expr).map(Some);
            }
            (_, arguments) => {
                if let Some(found) = self.record_call(name, arguments, call_expr)? {
                    return Ok(Some(self.with_dead_letters(name, arguments, found)));
                }
                if let Some(found) = self.format_call(name, arguments, call_expr)? {
                    return Ok(Some(self.with_dead_letters(name, arguments, found)));
                }
                return self.lambda_call(name, arguments, call_expr);
            }
        }))
    }

    fn struct_call(&self, arguments: &[spec::Expr]) -> Resolution {
        let mut members = Vec::new();
        for (i, argument) in arguments.iter().enumerate() {
            if let spec::Expr::Star { .. } | spec::Expr::Regex { .. } = argument {
                members.extend(self.star(argument)?);
            } else {
                let value = self.expr(argument)?;
                members.push((self.field_name(argument).unwrap_or_else(|| format!("col{}", i + 1)), value));
            }
        }
        self.with_field_metadata(self.named_struct(members)?, arguments.iter())
    }

    /// The name that an argument of `struct` or `arrays_zip` gives its field.
    fn field_name(&self, argument: &spec::Expr) -> Option<String> {
        match argument {
            spec::Expr::LambdaVariable { name } => Some(name.clone()),
            spec::Expr::Attribute { .. } | spec::Expr::Alias { .. } => Some(column_name(argument)),
            spec::Expr::ExtractValue { extraction, .. } => self.expr(extraction).ok()?.as_text().map(str::to_owned),
            _ => None,
        }
    }

    /// `when(condition, value, ..., otherwise)`.
    fn when_call(&self, branches: &[spec::Expr], call_expr: &spec::Expr) -> Resolution {
        crate::coercion::check_arity("when", 1, usize::MAX, branches.len())?;
        let sql = for_errors(call_expr);
        let mut conditions = Vec::new();
        let mut values = Vec::new();
        for branch in branches.chunks(2) {
            match branch {
                [condition, value] => {
                    conditions.push(self.boolean(self.expr(condition)?, &sql)?);
                    values.push(self.expr(value)?);
                }
                [otherwise] => values.push(self.expr(otherwise)?),
                _ => {}
            }
        }
        let sources = Vec::from_iter(branches.chunks(2).filter_map(<[spec::Expr]>::last));
        self.with_interval_texts(&sources, values, &|values| self.case(conditions.clone(), values, &sql))
    }

    /// Resolves a call whose arguments are already resolved.
    pub fn call(&self, name: &str, values: Vec<Typed>, call_expr: &spec::Expr) -> Resolution {
        if name == "collate" || super::strings::has_collation(&values) {
            return self.collated_call(name, values, call_expr);
        }
        self.call_by_rule(name, values, call_expr)
    }

    /// Like [`Self::call`], but does not check that the function knows the collations of its arguments.
    pub(super) fn call_by_rule(&self, name: &str, values: Vec<Typed>, call_expr: &spec::Expr) -> Resolution {
        if let Some((name, rule)) = RULES.get_key_value(name) {
            let mut args = Args::new(name, values, call_expr);
            args.check_arity(&rule.arity)?;
            return (rule.resolve)(self, &mut args);
        }
        match kernels::definition(name) {
            Some(definition) => self.call_definition(&mut Args::new(definition.name, values, call_expr)),
            None if matches!(name, "java_method" | "reflect" | "try_reflect") => {
                Err(SparkError::unsupported(format!("the function {name}, which needs a JVM")))
            }
            None if matches!(name, "years" | "months" | "days" | "hours" | "bucket") && self.settings().spark_4 => {
                let message = format!("The expression \"{}\" must be inside 'partitionedBy'.", pretty(call_expr));
                Err(SparkError::analysis("PARTITION_TRANSFORM_EXPRESSION_NOT_IN_PARTITIONED_BY", "42S23", message))
            }
            None if is_unsupported(name) => Err(SparkError::unsupported(format!("the function {name}"))),
            None => Err(SparkError::unresolved_routine(name)),
        }
    }

    /// Resolves a call that the resolver generates, so it has no source expression.
    pub fn call_named(&self, name: &str, values: Vec<Typed>) -> Resolution {
        self.call(name, values, &spec::Expr::function(name, Vec::new()))
    }

    pub fn settings(&self) -> Settings {
        let conf = self.session.conf();
        Settings {
            parser_policy: self.session.conf().parser_policy(),
            spark_4: conf.version().major >= 4,
            last_key_wins: conf.value(settings::MAP_KEY_DEDUP_POLICY) == "LAST_WIN",
        }
    }

    /// Like [`Self::run`], for typed arguments.
    fn apply(&self, name: &'static str, id: KernelId, nulls: Nulls, returns: DataType, args: Vec<Typed>) -> Resolution {
        Ok(self.run(name, id, nulls, returns, args.into_iter().map(|value| value.expr).collect()))
    }

    /// Builds a call of a kernel.
    pub fn run(&self, name: &'static str, id: KernelId, nulls: Nulls, returns: DataType, args: Vec<Expr>) -> Typed {
        let kernel = ScalarKernel::Table(TableKernel { id, nulls, rules: self.rules, settings: self.settings() });
        Typed { expr: SparkFunction::call(name, kernel, returns.clone(), args), data_type: returns }
    }
}
