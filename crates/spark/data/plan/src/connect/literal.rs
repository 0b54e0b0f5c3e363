//! Lowers Spark Connect literals.

use crate::proto::expression::{
    Literal as Message,
    literal::{self, LiteralType, specialized_array::ValueType},
};

use super::{Lower, required, types::data_type_from_proto};
use crate::{
    PlanError, proto,
    spec::{DataType, Literal, parse_decimal},
};

/// PySpark declares this type for every decimal, whatever its digits.
const ANY_DECIMAL: DataType = DataType::Decimal { precision: 10, scale: 0 };

impl Lower<'_> {
    pub(super) fn literal(&mut self, message: &Message) -> Result<Literal, PlanError> {
        self.depth.enter()?;
        let literal = crate::with_stack(|| self.lower_literal(message))?;
        self.depth.leave();
        Ok(literal)
    }

    #[allow(deprecated, reason = "clients before 4.1 send the types of elements in what are now deprecated fields")]
    fn lower_literal(&mut self, message: &Message) -> Result<Literal, PlanError> {
        let Message { literal_type, data_type } = message;
        let declared = data_type.as_ref().map(data_type_from_proto).transpose()?;
        Ok(match required(literal_type.as_ref(), "a literal's value")? {
            LiteralType::Null(data_type) => Literal::Null(match declared {
                Some(declared) => declared,
                None => data_type_from_proto(data_type)?,
            }),
            LiteralType::Binary(bytes) => Literal::Binary(bytes.clone()),
            LiteralType::Boolean(value) => Literal::Boolean(*value),
            LiteralType::Byte(value) => Literal::Byte(
                i8::try_from(*value).map_err(|_| PlanError::invalid(format!("{value} is out of range for a byte")))?,
            ),
            LiteralType::Short(value) => Literal::Short(
                i16::try_from(*value)
                    .map_err(|_| PlanError::invalid(format!("{value} is out of range for a short")))?,
            ),
            LiteralType::Integer(value) => Literal::Integer(*value),
            LiteralType::Long(value) => Literal::Long(*value),
            LiteralType::Float(value) => Literal::Float(*value),
            LiteralType::Double(value) => Literal::Double(*value),
            LiteralType::Decimal(message) => decimal(message).ok_or_else(|| PlanError::TypedLiteral {
                type_name: "\"DECIMAL\"".to_owned(),
                value: message.value.clone(),
            })?,
            LiteralType::String(value) => Literal::String(value.clone()),
            LiteralType::Date(days) => Literal::Date(*days),
            LiteralType::Timestamp(micros) => Literal::Timestamp(*micros),
            LiteralType::TimestampNtz(micros) => Literal::TimestampNtz(*micros),
            LiteralType::CalendarInterval(literal::CalendarInterval { months, days, microseconds }) => {
                Literal::CalendarInterval { months: *months, days: *days, microseconds: *microseconds }
            }
            LiteralType::YearMonthInterval(months) => Literal::YearMonthInterval(*months),
            LiteralType::DayTimeInterval(micros) => Literal::DayTimeInterval(*micros),
            LiteralType::Time(literal::Time { nano, precision }) => {
                let precision = u8::try_from(precision.unwrap_or(6)).unwrap_or(6).min(6);
                Literal::Time { nanos: *nano, precision }
            }
            LiteralType::Array(literal::Array { element_type, elements }) => {
                let elements = self.literals(elements)?;
                let element_type = match (declared, element_type) {
                    (Some(DataType::Array { element, .. }), _) => *element,
                    (_, Some(data_type)) => data_type_from_proto(data_type)?,
                    _ => first_type(&elements),
                };
                Literal::Array { element_type: with_own_digits(element_type, &elements), elements }
            }
            LiteralType::Map(literal::Map { key_type, value_type, keys, values }) => {
                let keys = self.literals(keys)?;
                let values = self.literals(values)?;
                if keys.len() != values.len() {
                    return Err(PlanError::invalid("a map literal has different numbers of keys and values"));
                }
                let (key_type, value_type) = match (declared, key_type, value_type) {
                    (Some(DataType::Map { key, value, .. }), ..) => (*key, *value),
                    (_, Some(key), Some(value)) => (data_type_from_proto(key)?, data_type_from_proto(value)?),
                    _ => (first_type(&keys), first_type(&values)),
                };
                Literal::Map { key_type, value_type, entries: keys.into_iter().zip(values).collect() }
            }
            LiteralType::Struct(literal::Struct { struct_type, elements }) => {
                let values = self.literals(elements)?;
                let declared = match (declared, struct_type) {
                    (Some(declared), _) => Some(declared),
                    (None, Some(data_type)) => Some(data_type_from_proto(data_type)?),
                    (None, None) => None,
                };
                match declared {
                    Some(DataType::Struct(struct_type)) if struct_type.fields.len() == values.len() => {
                        Literal::Struct { struct_type, values }
                    }
                    _ => return Err(PlanError::invalid("a struct literal does not have its type's fields")),
                }
            }
            LiteralType::SpecializedArray(literal::SpecializedArray { value_type }) => {
                let value_type = required(value_type.as_ref(), "an array's values")?;
                let (element_type, elements) = match value_type {
                    ValueType::Bools(proto::Bools { values }) => {
                        (DataType::Boolean, values.iter().copied().map(Literal::Boolean).collect())
                    }
                    ValueType::Ints(proto::Ints { values }) => {
                        (DataType::Integer, values.iter().copied().map(Literal::Integer).collect())
                    }
                    ValueType::Longs(proto::Longs { values }) => {
                        (DataType::Long, values.iter().copied().map(Literal::Long).collect())
                    }
                    ValueType::Floats(proto::Floats { values }) => {
                        (DataType::Float, values.iter().copied().map(Literal::Float).collect())
                    }
                    ValueType::Doubles(proto::Doubles { values }) => {
                        (DataType::Double, values.iter().copied().map(Literal::Double).collect())
                    }
                    ValueType::Strings(proto::Strings { values }) => {
                        (DataType::String, values.iter().cloned().map(Literal::String).collect())
                    }
                };
                Literal::Array { element_type, elements }
            }
            LiteralType::TimestampNtzNanos(_) | LiteralType::TimestampLtzNanos(_) => {
                return Err(PlanError::unsupported("timestamps in nanoseconds"));
            }
        })
    }

    fn literals(&mut self, messages: &[Message]) -> Result<Vec<Literal>, PlanError> {
        messages.iter().map(|message| self.literal(message)).collect()
    }
}

/// A decimal with its own digits, and those of the type that the client has chosen for it.
fn decimal(message: &literal::Decimal) -> Option<Literal> {
    let own = parse_decimal(&message.value)?;
    let Some((precision, scale)) = message.precision.zip(message.scale) else { return Some(own) };
    let declared = DataType::Decimal { precision: precision.try_into().ok()?, scale: scale.try_into().ok()? };
    match (&own, wider(own.data_type(), declared.clone())) {
        (Literal::Decimal { unscaled, scale: own_scale, .. }, DataType::Decimal { precision, scale })
            if declared != ANY_DECIMAL =>
        {
            let unscaled = unscaled.checked_mul(10i128.checked_pow((scale - own_scale).unsigned_abs().into())?)?;
            let fits = unscaled.unsigned_abs() < 10u128.pow(precision.into()) && scale.unsigned_abs() <= precision;
            fits.then_some(Literal::Decimal { unscaled, precision, scale })
        }
        _ => Some(own),
    }
}

/// Replaces [`ANY_DECIMAL`] in the type of a list's elements with a type that holds them all.
fn with_own_digits(declared: DataType, elements: &[Literal]) -> DataType {
    let mut leaf = &declared;
    while let DataType::Array { element, .. } = leaf {
        leaf = element;
    }
    if *leaf != ANY_DECIMAL {
        return declared;
    }
    let values = elements.iter().filter(|element| !matches!(element, Literal::Null(_)));
    values.map(Literal::data_type).reduce(wider).unwrap_or(declared)
}

/// The common type of two decimals, or of two arrays of them.
fn wider(a: DataType, b: DataType) -> DataType {
    match (a, b) {
        (DataType::Decimal { precision: p1, scale: s1 }, DataType::Decimal { precision: p2, scale: s2 }) => {
            let (whole, scale) = (p1.saturating_sub_signed(s1).max(p2.saturating_sub_signed(s2)), s1.max(s2));
            DataType::Decimal { precision: whole.saturating_add_signed(scale).min(38), scale }
        }
        (DataType::Array { element: a, .. }, DataType::Array { element: b, .. }) => {
            DataType::array(wider(*a, *b), true)
        }
        (a, _) => a,
    }
}

/// Infers a missing element type from the first element.
fn first_type(elements: &[Literal]) -> DataType {
    elements.first().map_or(DataType::Null, Literal::data_type)
}
