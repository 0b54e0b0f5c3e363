//! Resolves calls with collated strings, as the row of their function says.

use andiron_functions::scalar::properties::Collated;
use andiron_functions::scalar::string_types::{Strength, StringKernel};
use andiron_plan::types::collation::{QUALIFIER, named};
use andiron_values::collation::{self, BINARY, Case, Comparison, INDETERMINATE};
use andiron_values::{SparkError, types};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};

use crate::strings::precedence::{self, Collations, TypeOf, with_collations};
use crate::strings::value::Value;

type Resolution = Result<Value, SparkError>;

/// Refuses collated arguments, unless the aggregate function of this canonical name knows them.
pub fn check_aggregate<'t>(
    name: &str,
    collated: Collated,
    types: impl IntoIterator<Item = &'t DataType>,
) -> Result<(), SparkError> {
    if collated != Collated::Refuses {
        return Ok(());
    }
    match types.into_iter().find(|data_type| collation::occurs_in(data_type)) {
        Some(data_type) => collation::refuse(&format!("the function {name}"), [data_type]),
        None => Ok(()),
    }
}

/// Gives a value the `default` collation if it is made of no other strings, or by a function that only reads them.
pub fn with_default(value: Value, function: Collated, default: &str, type_of: TypeOf<'_>) -> Value {
    let own = precedence::collations(&value.expr, &value.data_type, type_of);
    let is_new = function == Collated::Reads;
    if own.iter().all(|(name, strength)| name == BINARY && (is_new || *strength == Strength::Default)) {
        with_collations(value, &vec![(default.to_owned(), Strength::Default)])
    } else {
        value
    }
}

/// A call of `collate`, or one with a collated string in an argument.
pub struct Call<'a> {
    /// The function's canonical name.
    pub name: &'a str,
    pub collated: Collated,
    pub sql: &'a str,
    pub type_of: TypeOf<'a>,
    /// Resolves a call by the function's own rule.
    pub by_rule: &'a dyn Fn(&str, Vec<Value>) -> Resolution,
}

impl Call<'_> {
    pub fn resolve(&self, values: Vec<Value>) -> Resolution {
        let name = self.name;
        let plain = Vec::from_iter(values.iter().cloned().map(Value::plain));
        let of_first =
            || values.first().map(|first| precedence::collations(&first.expr, &first.data_type, self.type_of));
        let winners = || match precedence::common(&values, self.type_of)? {
            Some(winners) => Ok(winners),
            None => Err(self.refusal(&values)),
        };

        match (self.collated, name, values.len()) {
            (_, "collate", _) => self.collate(plain),
            (_, "collation", 1) if let Some(collation) = collation::of(&values[0].data_type) => {
                let qualifier = if collation == INDETERMINATE { "" } else { QUALIFIER };
                Ok(text(&format!("{qualifier}{collation}")))
            }
            (_, "named_struct", _) => {
                let chosen = values.iter().zip(&plain).enumerate().map(|(at, (value, name))| [name, value][at % 2]);
                (self.by_rule)(name, chosen.cloned().collect())
            }
            (Collated::Reads, ..) | (_, "decode", 2) => (self.by_rule)(name, plain),
            (Collated::Generic, ..) => (self.by_rule)(name, values),
            (_, "in", _) => (self.by_rule)(name, precedence::comparable(values, self.type_of, self.sql)?),
            (Collated::Alike, ..) => (self.by_rule)(name, precedence::alike(values, self.type_of)?),
            (_, "initcap", 1) if self.comparison(&of_first().unwrap_or_default())?.case != Case::Sensitive => {
                self.search(plain, &winners()?)
            }
            (Collated::Keeps, ..) | (_, "trim" | "btrim" | "ltrim" | "rtrim", 1) => {
                Ok(with_collations((self.by_rule)(name, plain)?, &of_first().unwrap_or_default()))
            }
            (Collated::Joins, ..) => Ok(with_collations((self.by_rule)(name, plain)?, &winners()?)),
            (Collated::Refuses, ..) | (_, "instr", 3..) => {
                (self.by_rule)(name, plain)?;
                precedence::common(&values, self.type_of)?;
                Err(self.refusal(&values))
            }
            (Collated::Searches, ..) => self.search(plain, &winners()?),
            (_, "regexp_replace", _) => self.regex(plain, &winners()?),
            (Collated::Matches, ..) => self.regex(plain, &of_first().unwrap_or_default()),
            (Collated::Like, ..) => self.like(plain, &of_first().unwrap_or_default()),
        }
    }

    fn refusal(&self, values: &[Value]) -> SparkError {
        let function = format!("the function {}", self.name);
        let refusal = collation::refuse(&function, values.iter().map(|value| &value.data_type)).err();
        refusal.unwrap_or_else(|| SparkError::unsupported(function))
    }

    fn collate(&self, values: Vec<Value>) -> Resolution {
        let [value, name] = <[Value; 2]>::try_from(values)
            .map_err(|values| SparkError::wrong_num_args(self.name, "2", values.len()))?;
        let Some(name) = name.as_text() else {
            let message = "The function `collate` requires the parameter `collationName` to be a foldable expression \
                           of the type \"STRING\", but the actual argument is a non-foldable.";
            return Err(SparkError::analysis("NON_FOLDABLE_ARGUMENT", "42K08", message));
        };
        let value = match &value.data_type {
            DataType::Null => Value { expr: lit(ScalarValue::Utf8View(None)), data_type: DataType::Utf8View },
            string if string.is_string() => value,
            other => return Err(self.wrong_type(&types::type_name(other))),
        };
        Ok(value.collated([named(name)?], Strength::Explicit))
    }

    fn wrong_type(&self, given: &str) -> SparkError {
        SparkError::unexpected_input_type(self.sql, "first", "\"STRING\"", self.sql, given)
    }

    fn comparison(&self, collations: &Collations) -> Result<Comparison, SparkError> {
        match collations.first().map_or(BINARY, |(name, _)| name) {
            INDETERMINATE if self.name != "split_part" => Err(precedence::indeterminate(self.sql)),
            name => Comparison::of(name),
        }
    }

    /// Whether a regular expression must ignore case. As in Spark, it cannot ignore trailing spaces.
    fn ignores_case(&self, collations: &Collations) -> Result<bool, SparkError> {
        match self.comparison(collations)? {
            Comparison { ignores_trailing_spaces: false, case } => Ok(case != Case::Sensitive),
            _ => Err(self.wrong_type(&format!("STRING COLLATE {}", collations[0].0))),
        }
    }

    fn search(&self, plain: Vec<Value>, collations: &Collations) -> Resolution {
        let comparison = self.comparison(collations)?;
        // The function's own rule checks and casts the arguments.
        let Value { expr: Expr::ScalarFunction(call), data_type } = (self.by_rule)(self.name, plain)? else {
            return Err(SparkError::internal(format!("{} is not a call", self.sql)));
        };
        let found = Value::call(StringKernel::Search(self.name.to_owned(), comparison), data_type, call.args);
        Ok(with_collations(found, collations))
    }

    fn regex(&self, mut plain: Vec<Value>, collations: &Collations) -> Resolution {
        const FLAGS: &str = "(?iu)";
        if self.ignores_case(collations)?
            && let Some(pattern) = plain.get_mut(1)
        {
            *pattern = match pattern.as_text() {
                Some(written) => text(&format!("{FLAGS}{written}")),
                None => (self.by_rule)("concat", vec![text(FLAGS), pattern.clone()])?,
            };
        }
        Ok(with_collations((self.by_rule)(self.name, plain)?, collations))
    }

    fn like(&self, mut plain: Vec<Value>, collations: &Collations) -> Resolution {
        let checked = (self.by_rule)(self.name, plain.clone())?;
        if !self.ignores_case(collations)? {
            return Ok(checked);
        }

        for value in plain.iter_mut().filter(|value| value.data_type.is_string()) {
            *value = Value::call(StringKernel::FoldCase, DataType::Utf8View, vec![value.expr.clone()]);
        }
        (self.by_rule)("like", plain)
    }
}

fn text(value: &str) -> Value {
    Value { expr: lit(value), data_type: DataType::Utf8 }
}
