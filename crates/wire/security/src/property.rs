//! Reads single `sasl.*` properties of a client, with the error messages of Kafka's client.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// Gives a property of the client by its name.
pub type Property<'a> = dyn FnMut(&'static str) -> Option<String> + 'a;

/// A property unless it is blank.
pub fn given(property: &mut Property<'_>, name: &'static str) -> Option<String> {
    property(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// A property that is a number in `range`.
pub fn number<T: FromStr + PartialOrd + Display>(
    property: &mut Property<'_>,
    name: &'static str,
    default: T,
    range: RangeInclusive<T>,
) -> Result<T, String> {
    let Some(text) = given(property, name) else { return Ok(default) };
    text.parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
        format!("Invalid value {text} for configuration {name}: Not a number from {} to {}", range.start(), range.end())
    })
}

/// A property that is false by default.
pub fn flag(property: &mut Property<'_>, name: &'static str) -> Result<bool, String> {
    let Some(text) = given(property, name) else { return Ok(false) };
    let invalid =
        |_| format!("Invalid value {text} for configuration {name}: Expected value to be either true or false");
    text.to_ascii_lowercase().parse().map_err(invalid)
}

/// The simple name of the class in a property, which must be one of Kafka's own; empty if none is given.
pub fn class(property: &mut Property<'_>, name: &'static str, known: &[&'static str]) -> Result<&'static str, String> {
    let Some(class) = given(property, name) else { return Ok("") };
    let found = known.iter().copied().find(|known| class.rsplit('.').next() == Some(*known));
    found.ok_or_else(|| format!("Invalid value {class} for configuration {name}: Class {class} could not be found."))
}
