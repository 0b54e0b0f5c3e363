//! What the metadata says about the values of one field in some rows.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use super::Test;
use crate::manifest::{DataFile, FieldSummary};
use crate::metadata::TableMetadata;
use crate::schema::Type;
use crate::transform::Transform;
use crate::value::Value;

/// The lengths in bytes of a string that DuckDB has cut to 16 at the boundary of a character.
const CUT_LENGTHS: RangeInclusive<usize> = 13..=16;

/// The values that the rows may have.
#[derive(Debug)]
pub(crate) struct Extent {
    null: bool,
    nan: bool,
    /// The bounds of the other values; none if there are no others.
    others: Option<Bounds>,
}

/// Inclusive. They need not be values of any row.
#[derive(Debug, Default)]
struct Bounds {
    lower: Option<Value>,
    upper: Option<Value>,
}

impl Extent {
    pub(super) fn of_value(value: &Option<Value>) -> Self {
        let ordinary = value.as_ref().filter(|value| !value.is_nan());
        let others = ordinary.map(|_| Bounds { lower: value.clone(), upper: value.clone() });
        Self { null: value.is_none(), nan: value.is_some() && others.is_none(), others }
    }

    pub(super) fn of_summary(summary: &FieldSummary, of: &Type) -> Self {
        let FieldSummary { contains_null: null, contains_nan, lower_bound, upper_bound } = summary;
        // DuckDB gives booleans no bounds.
        let has_others = lower_bound.is_some()
            || upper_bound.is_some()
            || *of == Type::Boolean
            || !(*null || *contains_nan == Some(true));
        let mut others = has_others.then(|| Bounds::read(lower_bound.as_ref(), upper_bound.as_ref(), of));
        // DuckDB has cut upper bounds without rounding them up. <https://github.com/duckdb/duckdb-iceberg/issues/1047>
        if let Some(Bounds { upper: Some(Value::String(text)), .. }) = &mut others
            && CUT_LENGTHS.contains(&text.len())
        {
            text.push(char::MAX);
        }
        Self { null: *null, nan: is_floating(of) && *contains_nan != Some(false), others }
    }

    pub(crate) fn of_column(metadata: &TableMetadata, file: &DataFile, id: i32) -> Self {
        let Some(of) = metadata.field(id).map(|field| &field.field_type).filter(|of| !of.is_nested()) else {
            return Self { null: true, nan: true, others: Some(Bounds::default()) };
        };
        let [values, nulls, nans] = [&file.value_counts, &file.null_value_counts, &file.nan_value_counts]
            .map(|counts| counts.get(&id).copied().filter(|count| *count >= 0));
        let has_others = values.is_none_or(|values| values != nulls.unwrap_or(0).saturating_add(nans.unwrap_or(0)));
        // Some writers do not count the nulls of the struct around a field.
        let is_column = metadata.schema().fields.iter().any(|column| column.id == id);
        Self {
            null: nulls != Some(0) || !is_column,
            nan: is_floating(of) && nans != Some(0) && (values.is_none() || values != nulls),
            others: has_others.then(|| Bounds::read(file.lower_bounds.get(&id), file.upper_bounds.get(&id), of)),
        }
    }

    /// `truncate` turns the least integers into very great ones, so partitions with those have no useful bounds.
    pub(super) fn unwrapped(mut self, transform: &Transform) -> Self {
        if let (&Transform::Truncate(width), Some(bounds)) = (transform, &mut self.others) {
            let is_near = |value: i64, max: i64| (max - i64::from(width) + 1..=max).contains(&value);
            let may_have_wrapped = match bounds.upper {
                Some(Value::Int(value)) => is_near(value.into(), i32::MAX.into()),
                Some(Value::Long(value)) => is_near(value, i32::MAX.into()) || is_near(value, i64::MAX),
                _ => false,
            };
            if may_have_wrapped {
                *bounds = Bounds::default();
            }
        }
        self
    }

    /// Whether a row may pass the test.
    pub(super) fn admits(&self, test: &Test) -> bool {
        let nan = || Bounds { lower: Some(Value::Double(f64::NAN)), upper: Some(Value::Double(f64::NAN)) };
        (self.null && *test == Test::IsNull)
            || (self.nan && nan().admit(test))
            || self.others.as_ref().is_some_and(|bounds| bounds.admit(test))
    }

    /// Whether a value may be in both. Here null is equal to null.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let reaches = |low: &Bounds, high: &Bounds| low.lower.as_ref().is_none_or(|it| high.upper_to(it).is_ge());
        (self.null && other.null)
            || (self.nan && other.nan)
            || self.others.as_ref().zip(other.others.as_ref()).is_some_and(|(a, b)| reaches(a, b) && reaches(b, a))
    }
}

fn is_floating(of: &Type) -> bool {
    matches!(of, Type::Float | Type::Double)
}

/// Spark's order, in which the two zeros are equal.
fn compare(a: &Value, b: &Value) -> Ordering {
    let is_zero = |value: &Value| matches!(value, Value::Float(0.0) | Value::Double(0.0));
    if is_zero(a) && is_zero(b) { Ordering::Equal } else { a.cmp(b) }
}

impl Bounds {
    fn read(lower: Option<&Vec<u8>>, upper: Option<&Vec<u8>>, of: &Type) -> Self {
        let [lower, upper] = [lower, upper].map(|bytes| Value::from_bytes(bytes?, of));
        // Writers disagree about the order of UUIDs, and early ones have let NaN spoil both bounds.
        let is_useless = *of == Type::Uuid || lower.iter().chain(&upper).any(Value::is_nan);
        // An import copies the bounds of a footer, where some writers have compared decimals without their signs.
        let is_reversed = lower.as_ref().zip(upper.as_ref()).is_some_and(|(low, high)| compare(low, high).is_gt());
        if is_useless || is_reversed { Self::default() } else { Self { lower, upper } }
    }

    fn lower_to(&self, value: &Value) -> Ordering {
        self.lower.as_ref().map_or(Ordering::Less, |lower| compare(lower, value))
    }

    fn upper_to(&self, value: &Value) -> Ordering {
        self.upper.as_ref().map_or(Ordering::Greater, |upper| compare(upper, value))
    }

    fn admit(&self, test: &Test) -> bool {
        let starts_with = |bound: &Option<Value>, prefix: &str| matches!(bound, Some(Value::String(text)) if text.starts_with(prefix));
        match test {
            Test::IsNull => false,
            Test::NotNull => true,
            Test::Less(value) => self.lower_to(value).is_lt(),
            Test::LessOrEqual(value) => self.lower_to(value).is_le(),
            Test::Greater(value) => self.upper_to(value).is_gt(),
            Test::GreaterOrEqual(value) => self.upper_to(value).is_ge(),
            Test::In(values) => values.iter().any(|value| self.lower_to(value).is_le() && self.upper_to(value).is_ge()),
            Test::NotIn(values) => !values.iter().any(|it| self.lower_to(it).is_eq() && self.upper_to(it).is_eq()),
            Test::StartsWith(prefix) => {
                let least = Value::String(prefix.clone());
                self.upper_to(&least).is_ge() && (self.lower_to(&least).is_le() || starts_with(&self.lower, prefix))
            }
            Test::NotStartsWith(prefix) => !(starts_with(&self.lower, prefix) && starts_with(&self.upper, prefix)),
        }
    }
}
