//! The types of settings, and Spark's errors for other values.

use crate::datetime::Zone;
use crate::{Exception, SparkError, units};

/// A setting's type as the table writes it: a base type such as `int` or `bytes>=0`, words such as `min|max`, or both,
/// as in `int|auto`.
#[derive(Debug)]
pub struct Type {
    base: Option<(&'static str, Base)>,
    least: Option<i64>,
    words: Vec<&'static str>,
}

#[derive(Debug, Clone, Copy)]
enum Base {
    Boolean,
    Int,
    Long,
    Double,
    /// A size, and the bytes that a number without a suffix counts.
    Size(i64),
    /// A time, and the milliseconds that a number without a suffix counts.
    Time(i64),
    Text,
    Zone,
}

const BASES: [(&str, Base); 11] = [
    ("boolean", Base::Boolean),
    ("int", Base::Int),
    ("long", Base::Long),
    ("double", Base::Double),
    ("bytes", Base::Size(1)),
    ("mebibytes", Base::Size(1 << 20)),
    ("ms", Base::Time(1)),
    ("seconds", Base::Time(1000)),
    ("minutes", Base::Time(60_000)),
    ("string", Base::Text),
    ("zone", Base::Zone),
];

impl Type {
    pub(super) fn parse(text: &'static str) -> Option<Self> {
        let (names, least) = match text.split_once(">=") {
            Some((names, least)) => (names, Some(least.parse().ok()?)),
            None => (text, None),
        };
        let mut words: Vec<_> = names.split('|').collect();
        let base = BASES.into_iter().find(|(name, _)| words.first() == Some(name));
        words.drain(..usize::from(base.is_some()));
        (base.is_some() || words.len() > 1).then_some(Self { base, least, words })
    }

    /// The value of an integer, of a size in bytes, or of a time in milliseconds.
    pub(super) fn number(&self, text: &str) -> Option<i64> {
        match self.base?.1 {
            Base::Int => text.trim().parse::<i32>().ok().map(i64::from),
            Base::Long => text.trim().parse().ok(),
            Base::Size(unit) => units::bytes(text, unit),
            Base::Time(unit_ms) => units::time_ms(text, unit_ms),
            Base::Boolean | Base::Double | Base::Text | Base::Zone => None,
        }
    }

    /// One of the type's words, as the table spells it.
    pub(super) fn word(&self, text: &str) -> Option<&'static str> {
        self.words.iter().copied().find(|word| word.eq_ignore_ascii_case(text.trim()))
    }

    pub(super) fn check(&self, key: &str, value: &str) -> Result<(), SparkError> {
        let Some((class, reason)) = self.fault(value) else { return Ok(()) };
        let message = format!("The value '{value}' in the config \"{key}\" is invalid. {reason}");
        let error =
            SparkError::new(Exception::IllegalArgument, &format!("INVALID_CONF_VALUE.{class}"), "22022", message);
        Err(error.with("confName", key).with("confValue", value))
    }

    /// The error's subclass and reason, if the value is not of this type.
    fn fault(&self, value: &str) -> Option<(&'static str, String)> {
        if self.word(value).is_some() {
            return None;
        }
        let Some((name, base)) = self.base else {
            return Some(("OUT_OF_RANGE_OF_OPTIONS", format!("It should be one of '{}'.", self.words.join(", "))));
        };

        let is_valid = match (base, self.number(value).zip(self.least)) {
            (_, Some((number, least))) if number < least => {
                return Some(("REQUIREMENT", format!("It must be at least {least}.")));
            }
            (Base::Zone, _) if Zone::of_session(value).is_err() => {
                return Some(("TIME_ZONE", "Cannot resolve the given timezone.".to_owned()));
            }
            (Base::Text | Base::Zone, _) => true,
            (Base::Boolean, _) => units::flag(value).is_some(),
            (Base::Double, _) => value.trim().parse::<f64>().is_ok(),
            (Base::Int | Base::Long | Base::Size(_) | Base::Time(_), _) => self.number(value).is_some(),
        };
        let name = if matches!(base, Base::Time(_)) { "time" } else { name };
        (!is_valid).then(|| ("TYPE_MISMATCH", format!("It should be a/an '{name}' value.")))
    }
}

/// A Rust type as which a setting is read.
pub trait Value: Default {
    fn read(text: &str, value_type: &Type) -> Option<Self>;
}

impl Value for bool {
    fn read(text: &str, value_type: &Type) -> Option<Self> {
        // Further words stand for true. A stored view may have any other text, which is false.
        Some(units::flag(text).unwrap_or_else(|| value_type.word(text).is_some()))
    }
}

impl Value for i64 {
    fn read(text: &str, value_type: &Type) -> Option<Self> {
        value_type.number(text)
    }
}

impl Value for f64 {
    fn read(text: &str, _: &Type) -> Option<Self> {
        text.trim().parse().ok()
    }
}

impl Value for String {
    fn read(text: &str, value_type: &Type) -> Option<Self> {
        Some(value_type.word(text).unwrap_or(text).to_owned())
    }
}

impl<T: Value> Value for Option<T> {
    fn read(text: &str, value_type: &Type) -> Option<Self> {
        T::read(text, value_type).map(Some)
    }
}
