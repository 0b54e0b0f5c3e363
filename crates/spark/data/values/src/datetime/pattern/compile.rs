//! Compiles a pattern into its parts, with the checks of Spark's `DateTimeFormatterHelper` and of Java.

use super::{DAYS, HALF_DAYS, MONTHS, SHORT_DAYS, SHORT_ERAS, SHORT_MONTHS};
use crate::datetime::zone_names::NameLength;

/// The maximum nesting of optional sections, which bounds the recursion of parsing and formatting.
const SECTION_DEPTH_MAX: usize = 100;
/// The maximum number of digits of a variable-width number.
const DIGITS_MAX: usize = 19;

/// The reason why a pattern is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Invalid {
    /// It is valid only with the policy LEGACY.
    LegacyOnly,
    WeekBased(char),
    /// Java knows the letter, but Spark does not allow it.
    Letter(char),
    /// Java allows this many letters, but Spark does not.
    Length,
    Unrecognized,
}

/// A field of a date or a time. Those from `HourOfDay` on belong to the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Hash)]
pub enum Field {
    Era,
    Year,
    YearOfEra,
    Quarter,
    Month,
    DayOfMonth,
    DayOfYear,
    DayOfWeek,
    /// The day within weeks that begin on the first of the month.
    AlignedDayOfWeek,
    ModifiedJulianDay,
    HourOfDay,
    ClockHourOfDay,
    HourOfHalfDay,
    ClockHourOfHalfDay,
    HalfDay,
    Minute,
    Second,
    Nanosecond,
}

pub(super) const FIELD_COUNT: usize = Field::Nanosecond as usize + 1;
/// The modified Julian day of 1970-01-01.
pub(super) const EPOCH_JULIAN_DAY: i64 = 40_587;

/// The signs that a number may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Sign {
    Never,
    Negative,
    /// Also `+`, exactly if the number has more digits than the pattern has letters.
    ExceedsPad,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Number {
    pub field: Field,
    pub(super) digits_min: usize,
    pub(super) digits_max: usize,
    pub sign: Sign,
    /// The digits left for the numbers of fixed width that follow without a separator.
    pub(super) digits_reserved: usize,
}

impl Number {
    /// `yy`, which stands for the years 2000 to 2099.
    pub(super) fn is_short_year(self) -> bool {
        self.digits_max == 2 && matches!(self.field, Field::Year | Field::YearOfEra)
    }
}

/// The letters `X`, `x` and `Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct OffsetStyle {
    /// The text for an offset of zero.
    pub(super) zero: &'static str,
    pub separator: &'static str,
    pub(super) requires_minutes: bool,
    pub(super) allows_seconds: bool,
}

impl OffsetStyle {
    /// The style of one to five letters `X` or `x`.
    pub const fn new(count: usize, zero: &'static str) -> Self {
        let separator = if count == 3 || count == 5 { ":" } else { "" };
        Self { zero, separator, requires_minutes: count > 1, allows_seconds: count > 3 }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Part {
    Literal(char),
    Number(Number),
    /// The names of a field's values, and the value of the first name.
    Text(Field, &'static [&'static str], i64),
    Offset(OffsetStyle),
    /// `GMT+8` or `GMT+08:00`.
    LocalizedOffset(NameLength),
    ZoneId,
    ZoneName {
        length: NameLength,
        is_generic: bool,
    },
    Optional(Vec<Part>),
}

pub(super) fn compile(pattern: &str, is_parsing: bool) -> Result<Vec<Part>, Invalid> {
    let unquoted = || pattern.split('\'').step_by(2);
    unquoted().try_for_each(|letters| check_letters(letters, is_parsing))?;
    let mut builder = Builder {
        has_era: unquoted().any(|letters| letters.contains('G')),
        has_variable_fraction: is_parsing && pattern.contains('S'),
        ..Builder::default()
    };

    if builder.has_variable_fraction {
        // Spark splits such a pattern at the quotes itself, and so accepts an unclosed quote.
        for (index, piece) in pattern.trim_end_matches('\'').split('\'').enumerate() {
            match piece {
                "" if index > 0 => builder.push(Part::Literal('\'')),
                letters if index % 2 == 0 => builder.append(letters)?,
                quoted => quoted.chars().for_each(|c| builder.push(Part::Literal(c))),
            }
        }
    } else {
        builder.append(pattern)?;
    }

    while builder.close_section().is_ok() {}
    Ok(builder.parts)
}

fn check_letters(letters: &str, is_parsing: bool) -> Result<(), Invalid> {
    if let Some(letter) = letters.chars().find(|c| "YWwuec".contains(*c)) {
        return Err(Invalid::WeekBased(letter));
    }
    if let Some(letter) = letters.chars().find(|c| "ABnNp".contains(*c) || (is_parsing && "EFqQ".contains(*c))) {
        return Err(Invalid::Letter(letter));
    }
    let too_long = ["GGGGG", "MMMMM", "LLLLL", "EEEEE", "QQQQQ", "qqqqq", "yyyyyyy"];
    if too_long.iter().any(|run| letters.contains(run)) { Err(Invalid::Length) } else { Ok(()) }
}

#[derive(Default)]
struct Builder {
    /// With an era, `y` is the year of the era; without one, the year may be negative.
    has_era: bool,
    /// `SSS` takes one to three digits.
    has_variable_fraction: bool,
    parts: Vec<Part>,
    /// The parts before each open optional section.
    outer: Vec<Vec<Part>>,
    /// The index of the first of the adjacent numbers at the end of `parts`. It reserves digits for the others.
    leading_number: Option<usize>,
}

impl Builder {
    fn append(&mut self, pattern: &str) -> Result<(), Invalid> {
        let mut chars = pattern.chars().peekable();
        while let Some(c) = chars.next() {
            match c {
                '\'' => {
                    let parts_before = self.parts.len();
                    loop {
                        let quoted = chars.next().ok_or(Invalid::Unrecognized)?;
                        if quoted == '\'' && chars.next_if_eq(&'\'').is_none() {
                            break;
                        }
                        self.push(Part::Literal(quoted));
                    }
                    if self.parts.len() == parts_before {
                        self.push(Part::Literal('\''));
                    }
                }
                '[' if self.outer.len() < SECTION_DEPTH_MAX => {
                    self.outer.push(std::mem::take(&mut self.parts));
                    self.leading_number = None;
                }
                ']' => self.close_section()?,
                '[' | '#' | '{' | '}' => return Err(Invalid::Unrecognized),
                letter if letter.is_ascii_alphabetic() => {
                    let count = 1 + std::iter::from_fn(|| chars.next_if_eq(&letter)).count();
                    self.push(self.part_of(letter, count).ok_or(Invalid::Unrecognized)?);
                }
                other => self.push(Part::Literal(other)),
            }
        }
        Ok(())
    }

    fn close_section(&mut self) -> Result<(), Invalid> {
        let before = self.outer.pop().ok_or(Invalid::Unrecognized)?;
        let section = std::mem::replace(&mut self.parts, before);
        self.push(Part::Optional(section));
        Ok(())
    }

    fn push(&mut self, part: Part) {
        let leading = self.leading_number.and_then(|index| self.parts.get_mut(index));
        match (&part, leading) {
            // Java does not count a fraction of variable width among adjacent numbers.
            (Part::Number(Number { field: Field::Nanosecond, digits_min: 1, digits_max: 2.., .. }), _) => {
                self.leading_number = None;
            }
            (Part::Number(number), Some(Part::Number(leading))) if number.digits_min == number.digits_max => {
                leading.digits_reserved += number.digits_max;
            }
            (Part::Number(_), leading) => {
                if let Some(Part::Number(leading)) = leading {
                    leading.digits_reserved = 0;
                }
                self.leading_number = Some(self.parts.len());
            }
            _ => self.leading_number = None,
        }
        self.parts.push(part);
    }

    fn part_of(&self, letter: char, count: usize) -> Option<Part> {
        let number = |field, digits_min, digits_max, sign| {
            Part::Number(Number { field, digits_min, digits_max, sign, digits_reserved: 0 })
        };
        let plain = |field| match count {
            1 => number(field, 1, DIGITS_MAX, Sign::Negative),
            _ => number(field, count, count, Sign::Never),
        };
        let year = if self.has_era { Field::YearOfEra } else { Field::Year };
        let quarters = &["1st quarter", "2nd quarter", "3rd quarter", "4th quarter"];

        Some(match (letter, count) {
            ('G', 1..=3) => Part::Text(Field::Era, &SHORT_ERAS, 0),
            ('G', 4) => Part::Text(Field::Era, &["Before Christ", "Anno Domini"], 0),
            ('y', 2) => plain(year),
            ('y', 1 | 3) => number(year, count, DIGITS_MAX, Sign::Negative),
            ('y', _) => number(year, count, DIGITS_MAX, Sign::ExceedsPad),
            ('Q' | 'q', 1 | 2) => plain(Field::Quarter),
            ('Q' | 'q', 3) => Part::Text(Field::Quarter, &["Q1", "Q2", "Q3", "Q4"], 1),
            ('Q' | 'q', 4) => Part::Text(Field::Quarter, quarters, 1),
            ('M' | 'L', 1 | 2) => plain(Field::Month),
            ('M' | 'L', 3) => Part::Text(Field::Month, &SHORT_MONTHS, 1),
            ('M' | 'L', 4) => Part::Text(Field::Month, &MONTHS, 1),
            ('d', 1 | 2) => plain(Field::DayOfMonth),
            ('D', 1 | 3) => plain(Field::DayOfYear),
            ('D', 2) => number(Field::DayOfYear, 2, 3, Sign::Never),
            ('E', 1..=3) => Part::Text(Field::DayOfWeek, &SHORT_DAYS, 1),
            ('E', 4) => Part::Text(Field::DayOfWeek, &DAYS, 1),
            ('F', 1) => plain(Field::AlignedDayOfWeek),
            ('g', 1..=DIGITS_MAX) => number(Field::ModifiedJulianDay, count, DIGITS_MAX, Sign::Negative),
            ('H', 1 | 2) => plain(Field::HourOfDay),
            ('k', 1 | 2) => plain(Field::ClockHourOfDay),
            ('K', 1 | 2) => plain(Field::HourOfHalfDay),
            ('h', 1 | 2) => plain(Field::ClockHourOfHalfDay),
            ('a', 1) => Part::Text(Field::HalfDay, &HALF_DAYS, 0),
            ('m', 1 | 2) => plain(Field::Minute),
            ('s', 1 | 2) => plain(Field::Second),
            ('S', 1..=9) => {
                number(Field::Nanosecond, if self.has_variable_fraction { 1 } else { count }, count, Sign::Never)
            }
            ('X', 1..=5) | ('Z', 5) => Part::Offset(OffsetStyle::new(count, "Z")),
            ('x', 1) => Part::Offset(OffsetStyle::new(count, "+00")),
            ('x', 2 | 4) => Part::Offset(OffsetStyle::new(count, "+0000")),
            ('x', 3 | 5) => Part::Offset(OffsetStyle::new(count, "+00:00")),
            ('Z', 1..=3) => Part::Offset(OffsetStyle::new(2, "+0000")),
            ('O', 1 | 4) | ('Z', 4) => Part::LocalizedOffset(NameLength::of_letters(count)),
            ('V', 2) => Part::ZoneId,
            ('z', 1..=4) | ('v', 1 | 4) => {
                Part::ZoneName { length: NameLength::of_letters(count), is_generic: letter == 'v' }
            }
            _ => return None,
        })
    }
}
