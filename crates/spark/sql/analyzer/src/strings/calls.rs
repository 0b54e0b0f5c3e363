//! The functions that take collated strings, and how each treats them.

use andiron_functions::scalar::string_types::{Strength, StringKernel};
use andiron_plan::types::collation::{QUALIFIER, named};
use andiron_values::collation::{self, BINARY, Case, Comparison, INDETERMINATE};
use andiron_values::{SparkError, types};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};

use crate::names::canonical;
use crate::strings::precedence::{self, Collations, TypeOf, with_collations};
use crate::strings::value::Value;

type Resolution = Result<Value, SparkError>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Takes values of any type. What compares them uses their keys.
    Generic,
    /// Like `Generic`, after the arguments have got the same collations.
    Alike,
    /// Reads only the text. Its result is plain.
    Reads,
    /// Reads only the text. Its result has the collation of the first argument.
    Keeps,
    /// Reads only the text. Its result has the winning collation.
    Joins,
    /// Looks for a string in another, by the winning collation.
    Searches,
    /// Has a regular expression as its second argument, which ignores case if the first does.
    Matches,
    Like,
}

const FUNCTIONS: [(Kind, &str); 8] = [
    (
        Kind::Generic,
        "= == != <> < <= > >= <=> equal_null between isnull isnotnull coalesce nvl nvl2 if nullif decode greatest least \
         typeof named_struct array array_repeat arrays_zip size array_size element_at try_element_at get slice flatten \
         shuffle array_compact array_distinct array_max array_min array_sort sort_array map map_keys map_values \
         map_entries map_concat map_from_arrays map_from_entries map_contains_key likeany likeall notlikeany notlikeall",
    ),
    (
        Kind::Alike,
        "in array_contains array_position array_remove array_append array_prepend array_insert array_union \
         array_intersect array_except arrays_overlap",
    ),
    (
        Kind::Reads,
        "length bit_length octet_length ascii base64 unbase64 unhex encode to_binary try_to_binary md5 sha1 sha2 crc32 \
         soundex quote luhn_check is_valid_utf8 format_number url_encode url_decode get_json_object parse_json \
         try_parse_json to_number try_to_number to_date to_timestamp try_to_timestamp unix_timestamp date_format \
         raise_error assert_true",
    ),
    (
        Kind::Keeps,
        "upper lower initcap substring left right repeat reverse format_string sentences hex conv make_valid_utf8 \
         validate_utf8 try_validate_utf8",
    ),
    (Kind::Joins, "concat concat_ws elt overlay lpad rpad mask levenshtein array_join"),
    (
        Kind::Searches,
        "contains startswith endswith instr locate find_in_set replace substring_index split_part translate trim btrim \
         ltrim rtrim",
    ),
    (
        Kind::Matches,
        "rlike split regexp_replace regexp_extract regexp_extract_all regexp_count regexp_instr regexp_substr",
    ),
    (Kind::Like, "like ilike"),
];

const AGGREGATES: &str = "count approx_count_distinct min max min_by max_by first last mode grouping grouping_id \
    collect_list listagg";

pub(crate) fn kind_of(function: &str) -> Option<Kind> {
    FUNCTIONS.iter().find(|(_, names)| names.split(' ').any(|name| name == function)).map(|(kind, _)| *kind)
}

/// Refuses collated arguments, unless the aggregate function of this canonical name knows them.
pub fn check_aggregate<'t>(name: &str, types: impl IntoIterator<Item = &'t DataType>) -> Result<(), SparkError> {
    let collated = types.into_iter().find(|data_type| collation::occurs_in(data_type));
    match collated.filter(|_| AGGREGATES.split(' ').all(|known| known != name)) {
        Some(data_type) => collation::refuse(&format!("the function {name}"), [data_type]),
        None => Ok(()),
    }
}

/// Gives a value the `default` collation if it is made of no other strings, or by a function that only reads them.
pub fn with_default(value: Value, function: &str, default: &str, type_of: TypeOf<'_>) -> Value {
    let own = precedence::collations(&value.expr, &value.data_type, type_of);
    let is_new = kind_of(canonical(&function.to_lowercase())) == Some(Kind::Reads);
    match own.iter().all(|(name, strength)| name == BINARY && (is_new || *strength == Strength::Default)) {
        true => with_collations(value, &vec![(default.to_owned(), Strength::Default)]),
        false => value,
    }
}

/// A call of `collate`, or one with a collated string in an argument.
pub struct Call<'a> {
    /// The function's canonical name.
    pub name: &'a str,
    pub sql: &'a str,
    pub type_of: TypeOf<'a>,
    /// Resolves a call by the function's own rule.
    pub by_rule: &'a dyn Fn(&str, Vec<Value>) -> Resolution,
}

impl Call<'_> {
    pub fn resolve(&self, values: Vec<Value>) -> Resolution {
        let (name, plain) = (self.name, Vec::from_iter(values.iter().cloned().map(Value::plain)));
        let of_first =
            || values.first().map(|first| precedence::collations(&first.expr, &first.data_type, self.type_of));
        let winners = || match precedence::common(&values, self.type_of)? {
            Some(winners) => Ok(winners),
            None => Err(self.refusal(&values)),
        };

        match (kind_of(name), name, values.len()) {
            (_, "collate", _) => self.collate(plain),
            (_, "collation", 1) if let Some(collation) = collation::of(&values[0].data_type) => {
                let qualifier = if collation == INDETERMINATE { "" } else { QUALIFIER };
                Ok(text(&format!("{qualifier}{collation}")))
            }
            (_, "named_struct", _) => {
                let chosen = values.iter().zip(&plain).enumerate().map(|(at, (value, name))| [name, value][at % 2]);
                (self.by_rule)(name, chosen.cloned().collect())
            }
            (Some(Kind::Reads), ..) | (_, "decode", 2) => (self.by_rule)(name, plain),
            (Some(Kind::Generic), ..) => (self.by_rule)(name, values),
            (_, "in", _) => (self.by_rule)(name, precedence::comparable(values, self.type_of, self.sql)?),
            (Some(Kind::Alike), ..) => (self.by_rule)(name, precedence::alike(values, self.type_of)?),
            (_, "initcap", 1) if self.comparison(&of_first().unwrap_or_default())?.case != Case::Sensitive => {
                self.search(plain, &winners()?)
            }
            (Some(Kind::Keeps), ..) | (_, "trim" | "btrim" | "ltrim" | "rtrim", 1) => {
                Ok(with_collations((self.by_rule)(name, plain)?, &of_first().unwrap_or_default()))
            }
            (Some(Kind::Joins), ..) => Ok(with_collations((self.by_rule)(name, plain)?, &winners()?)),
            (None, ..) | (_, "instr", 3..) => {
                (self.by_rule)(name, plain)?;
                precedence::common(&values, self.type_of)?;
                Err(self.refusal(&values))
            }
            (Some(Kind::Searches), ..) => self.search(plain, &winners()?),
            (_, "regexp_replace", _) => self.regex(plain, &winners()?),
            (Some(Kind::Matches), ..) => self.regex(plain, &of_first().unwrap_or_default()),
            (Some(Kind::Like), ..) => self.like(plain, &of_first().unwrap_or_default()),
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
        if let (true, Some(pattern)) = (self.ignores_case(collations)?, plain.get_mut(1)) {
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
