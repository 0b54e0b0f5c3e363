//! `schema_of_variant` and `schema_of_variant_agg`.

use std::collections::BTreeMap;

use andiron_function_def::summary::Summary;
use andiron_plan::spec::DataType as SparkType;
use andiron_plan::types::{from_ddl, quote_if_needed, sql_string};
use andiron_values::SparkError;
use andiron_values::variant::{Encoded, Variant, encode, key_order, malformed, precision_of, stripped};
use arrow::array::ArrayRef;

/// The type that inference gives to values of two atomic types, if they have one.
pub fn common_type(a: &SparkType, b: &SparkType) -> Option<SparkType> {
    use SparkType::{Date, Decimal, Double, Float, Long, Null, Timestamp, TimestampNtz};
    let digits = |number: &SparkType| match *number {
        Decimal { precision, scale } => (precision.cast_signed() - scale, scale),
        _ => (20, 0),
    };
    Some(match (a, b) {
        _ if a == b => a.clone(),
        (Null, other) | (other, Null) => other.clone(),
        (Long | Float, Long | Float) => Float,
        (Long | Decimal { .. }, Long | Decimal { .. }) => {
            let (integral, scale) = (digits(a).0.max(digits(b).0), digits(a).1.max(digits(b).1));
            if integral + scale > 38 {
                Double
            } else {
                Decimal { precision: (integral + scale).cast_unsigned(), scale }
            }
        }
        (Long | Float | Double | Decimal { .. }, Long | Float | Double | Decimal { .. }) => Double,
        (Date | TimestampNtz, Date | TimestampNtz) => TimestampNtz,
        (Date | Timestamp | TimestampNtz, Date | Timestamp | TimestampNtz) => Timestamp,
        _ => return None,
    })
}

/// The type of some variants. Values without a common type have the atomic type VARIANT.
#[derive(Default)]
pub(crate) enum Schema {
    #[default]
    Void,
    Atomic(SparkType),
    Uuid,
    Array(Box<Self>),
    Object(BTreeMap<String, Self>),
}

/// Finds the schema of a value that is neither an array nor an object.
type Leaf = fn(&Variant<'_>) -> Schema;

impl Schema {
    pub(crate) fn of(value: &Variant<'_>) -> Self {
        Self::with_leaves(value, Self::of_scalar)
    }

    fn with_leaves(value: &Variant<'_>, leaf: Leaf) -> Self {
        match value {
            Variant::Array(elements) => {
                let mut common = Self::Void;
                for element in elements {
                    common.add(Self::with_leaves(element, leaf));
                }
                Self::Array(Box::new(common))
            }
            Variant::Object(fields) => Self::Object(
                fields.iter().map(|(key, value)| (key.to_string(), Self::with_leaves(value, leaf))).collect(),
            ),
            scalar => leaf(scalar),
        }
    }

    fn of_scalar(value: &Variant<'_>) -> Self {
        Self::Atomic(match value {
            Variant::Boolean(_) => SparkType::Boolean,
            Variant::Long(_) => SparkType::Long,
            Variant::Float(_) => SparkType::Float,
            Variant::Double(_) => SparkType::Double,
            Variant::Decimal(unscaled, scale) => {
                let (unscaled, scale) = stripped(*unscaled, *scale);
                SparkType::Decimal { precision: precision_of(unscaled, scale), scale }
            }
            Variant::Date(_) => SparkType::Date,
            Variant::Timestamp(_) => SparkType::Timestamp,
            Variant::TimestampNtz(_) => SparkType::TimestampNtz,
            Variant::Text(_) => SparkType::String,
            Variant::Binary(_) => SparkType::Binary,
            Variant::Uuid(_) => return Self::Uuid,
            Variant::Null | Variant::Array(_) | Variant::Object(_) => return Self::Void,
        })
    }

    fn add(&mut self, other: Self) {
        match (self, other) {
            (_, Self::Void) | (Self::Uuid, Self::Uuid) => {}
            (own @ Self::Void, other) => *own = other,
            (Self::Atomic(own), Self::Atomic(other)) => *own = common_type(own, &other).unwrap_or(SparkType::Variant),
            (Self::Array(own), Self::Array(other)) => own.add(*other),
            (Self::Object(own), Self::Object(other)) => {
                for (key, field) in other {
                    own.entry(key).or_default().add(field);
                }
            }
            (own, _) => *own = Self::Atomic(SparkType::Variant),
        }
    }

    pub(crate) fn to_sql(&self) -> String {
        match self {
            Self::Void => "VOID".to_owned(),
            Self::Atomic(data_type) => sql_string(data_type),
            Self::Uuid => "UUID".to_owned(),
            Self::Array(element) => format!("ARRAY<{}>", element.to_sql()),
            Self::Object(fields) => {
                let mut fields: Vec<_> = fields.iter().collect();
                fields.sort_by(|a, b| key_order(a.0, b.0));
                let fields = fields.iter().map(|(key, field)| format!("{}: {}", quote_if_needed(key), field.to_sql()));
                format!("OBJECT<{}>", fields.collect::<Vec<_>>().join(", "))
            }
        }
    }

    /// A variant of the same structure, with the names of the atomic types as its strings.
    fn to_variant(&self) -> Variant<'_> {
        match self {
            Self::Void => Variant::Null,
            Self::Atomic(data_type) => Variant::Text(sql_string(data_type).into()),
            Self::Uuid => Variant::Uuid([0; 16]),
            Self::Array(element) => Variant::Array(vec![element.to_variant()]),
            Self::Object(fields) => {
                Variant::Object(fields.iter().map(|(key, field)| (key.into(), field.to_variant())).collect())
            }
        }
    }
}

/// The state is [`Schema::to_variant`]: the length of its value in four bytes, the value and the metadata.
impl Summary for Schema {
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError> {
        (0..args[0].len()).try_for_each(|row| Variant::of_row(&args[0], row).map(|value| self.add(Self::of(&value))))
    }

    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError> {
        let (length, rest) = state.split_first_chunk().ok_or_else(malformed)?;
        let (value, metadata) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(malformed)?;
        self.add(Self::with_leaves(&Encoded { value, metadata }.decode()?, |leaf| match leaf {
            Variant::Text(name) => Self::Atomic(from_ddl(name).unwrap_or(SparkType::Variant)),
            other => Self::of_scalar(other),
        }));
        Ok(())
    }

    fn state(&self) -> Result<Vec<u8>, SparkError> {
        let (mut value, mut metadata) = (Vec::new(), Vec::new());
        encode(&self.to_variant(), &mut value, &mut metadata)?;
        Ok([&(value.len() as u32).to_le_bytes()[..], &value, &metadata].concat())
    }

    fn result(&self) -> Result<Vec<u8>, SparkError> {
        Ok(self.to_sql().into_bytes())
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Array(element) => element.memory_bytes(),
                Self::Object(fields) => fields.iter().map(|(key, field)| key.len() + field.memory_bytes()).sum(),
                _ => 0,
            }
    }
}
