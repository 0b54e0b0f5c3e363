//! Conditions on rows, and what the metadata of a manifest or file says about them.

mod extent;

pub(crate) use self::extent::Extent;
use crate::manifest::{Content, DataFile, Manifest};
use crate::metadata::TableMetadata;
use crate::schema::Type;
use crate::transform::{HOUR_US, Transform};
use crate::value::Value;

/// A condition without NOT. A test of a null is false, except [`Test::IsNull`]. As in Spark, NaN is greater than all
/// other numbers, and -0.0 is equal to 0.0.
#[derive(Debug, Clone, PartialEq)]
pub enum Predicate {
    True,
    False,
    And(Vec<Predicate>),
    Or(Vec<Predicate>),
    /// A test of the field with this id.
    Field(i32, Test),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Test {
    IsNull,
    NotNull,
    Less(Value),
    LessOrEqual(Value),
    Greater(Value),
    GreaterOrEqual(Value),
    In(Vec<Value>),
    NotIn(Vec<Value>),
    StartsWith(String),
    NotStartsWith(String),
}

impl Test {
    /// The test that holds for the other values that are not null, or for `IsNull` and `NotNull` for all others.
    #[must_use]
    pub fn negated(&self) -> Self {
        match self.clone() {
            Self::IsNull => Self::NotNull,
            Self::NotNull => Self::IsNull,
            Self::Less(value) => Self::GreaterOrEqual(value),
            Self::LessOrEqual(value) => Self::Greater(value),
            Self::Greater(value) => Self::LessOrEqual(value),
            Self::GreaterOrEqual(value) => Self::Less(value),
            Self::In(values) => Self::NotIn(values),
            Self::NotIn(values) => Self::In(values),
            Self::StartsWith(prefix) => Self::NotStartsWith(prefix),
            Self::NotStartsWith(prefix) => Self::StartsWith(prefix),
        }
    }

    /// A test that holds for the result of a transform whenever this one holds for its source.
    fn projected(&self, transform: &Transform, source: &Type) -> Option<Self> {
        let is_time = matches!(transform, Transform::Year | Transform::Month | Transform::Day | Transform::Hour);
        let apply = |value: &Value| {
            let result = transform.apply(value, source)?;
            let has_wrapped = match (transform, value) {
                (Transform::Truncate(_), _) => result > *value,
                (Transform::Hour, Value::Long(time)) => i32::try_from(time.div_euclid(HOUR_US)).is_err(),
                _ => false,
            };
            (!has_wrapped).then_some(result)
        };
        // Iceberg before 0.11 rounded times before 1970 up.
        let highest = |result| match result {
            Value::Int(ordinal @ ..0) if is_time => Value::Int(ordinal + 1),
            other => other,
        };
        let fits = |prefix: &str, width: &i32| prefix.chars().count() <= *width as usize;

        Some(match (self, transform) {
            (_, Transform::Void | Transform::Unknown(_)) => return None,
            (_, Transform::Identity) | (Self::IsNull | Self::NotNull, _) => self.clone(),
            (Self::In(values), _) => {
                let results = values.iter().map(apply).collect::<Option<Vec<_>>>()?;
                Self::In(results.into_iter().flat_map(|result| [highest(result.clone()), result]).collect())
            }
            (Self::NotIn(_), _) | (_, Transform::Bucket(_)) => return None,
            (Self::Less(value), _) => Self::LessOrEqual(highest(apply(&stepped(value, -1))?)),
            (Self::LessOrEqual(value), _) => Self::LessOrEqual(highest(apply(value)?)),
            (Self::Greater(value), _) => Self::GreaterOrEqual(apply(&stepped(value, 1))?),
            (Self::GreaterOrEqual(value), _) => Self::GreaterOrEqual(apply(value)?),
            (Self::StartsWith(prefix) | Self::NotStartsWith(prefix), Transform::Truncate(width))
                if fits(prefix, width) =>
            {
                self.clone()
            }
            (Self::StartsWith(prefix), _) => Self::In(vec![apply(&Value::String(prefix.clone()))?]),
            (Self::NotStartsWith(_), _) => return None,
        })
    }
}

/// The adjacent value if the type has one, else the same.
fn stepped(value: &Value, step: i8) -> Value {
    match value {
        Value::Int(value) => Value::Int(value.saturating_add(step.into())),
        Value::Long(value) => Value::Long(value.saturating_add(step.into())),
        Value::Decimal(value) => Value::Decimal(value.saturating_add(step.into())),
        other => other.clone(),
    }
}

impl Predicate {
    /// False only if no row of the manifest's files matches.
    pub fn may_match_manifest(&self, metadata: &TableMetadata, manifest: &Manifest) -> bool {
        self.holds(&|id, test| {
            partitions_admit(metadata, manifest.spec_id, id, test, &|index, of| {
                Some(Extent::of_summary(manifest.partitions.get(index)?, of))
            })
        })
    }

    /// False only if no row of a data file matches, or if a delete file deletes no such row.
    pub fn may_match(&self, metadata: &TableMetadata, file: &DataFile) -> bool {
        self.holds(&|id, test| file_admits(metadata, file, id, test))
    }

    /// True only if all rows of a data file match, or if a delete file deletes only such rows.
    pub fn must_match(&self, metadata: &TableMetadata, file: &DataFile) -> bool {
        self.holds(&|id, test| {
            let admits = |test: &Test| file_admits(metadata, file, id, test);
            !admits(&test.negated()) && (*test == Test::IsNull || !admits(&Test::IsNull))
        })
    }

    fn holds(&self, leaf: &dyn Fn(i32, &Test) -> bool) -> bool {
        match self {
            Self::True => true,
            Self::False => false,
            Self::And(parts) => parts.iter().all(|part| part.holds(leaf)),
            Self::Or(parts) => parts.iter().any(|part| part.holds(leaf)),
            Self::Field(id, test) => leaf(*id, test),
        }
    }
}

/// Whether a row of the file may pass the test of a field.
fn file_admits(metadata: &TableMetadata, file: &DataFile, id: i32, test: &Test) -> bool {
    // The other columns of a delete file say nothing about the rows that it deletes.
    let has_bounds = file.content == Content::Data || file.equality_ids.contains(&id);
    let partition = |index, _: &Type| file.partition.get(index).map(Extent::of_value);
    partitions_admit(metadata, file.spec_id, id, test, &partition)
        && (!has_bounds || Extent::of_column(metadata, file, id).admits(test))
}

/// Whether a row may pass the test of a field, by the values of the partition fields with their indexes and types.
fn partitions_admit(
    metadata: &TableMetadata,
    spec_id: i32,
    id: i32,
    test: &Test,
    values: &dyn Fn(usize, &Type) -> Option<Extent>,
) -> bool {
    let fields = metadata.spec_by_id(spec_id).into_iter().flat_map(|spec| spec.fields.iter().enumerate());
    fields.filter(|(_, field)| field.source_id == id).all(|(index, field)| {
        let admits = || {
            let source = &metadata.field(id)?.field_type;
            let values = values(index, &field.transform.result_type(source))?;
            Some(values.unwrapped(&field.transform).admits(&test.projected(&field.transform, source)?))
        };
        admits().unwrap_or(true)
    })
}
