//! The kernels of CHAR, VARCHAR and collated strings.

use std::sync::Arc;

use andiron_values::collation::{self, Case, Comparison, Pattern};
use andiron_values::lengths::{self, Lengths};
use arrow::array::{ArrayRef, Int32Array};
use arrow::compute::{is_null, nullif};
use arrow::datatypes::{DataType, Int32Type};
use serde::{Deserialize, Serialize};

use super::search::nth_part;
use super::table::{ArrayResult, append, each, each_boolean, each_text, numbers, text};
use super::text::{capitalize, is_accent, to_int};

/// The precedence of a string's collation over those of the strings that it meets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Strength {
    /// Of a literal.
    Default,
    /// Of a column or a cast.
    Implicit,
    Indeterminate,
    /// Of COLLATE.
    Explicit,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StringKernel {
    /// Pads the values of CHAR.
    Pad(Lengths),
    /// Pads, and fails for a value that is too long.
    Store(Lengths),
    /// Gives strings the collations of the result's type.
    Collate(Strength),
    /// See [`collation::keys`].
    Key,
    /// The second argument, a value of a group, unless the first, the group's key, is null.
    Representative,
    /// See [`Case::Regex`].
    FoldCase,
    /// The function of this name, for the plain texts of a collation.
    Search(String, Comparison),
}

impl StringKernel {
    pub(super) fn can_fail(&self) -> bool {
        matches!(self, Self::Store(_) | Self::Search(..))
    }

    pub(super) fn run(&self, args: &[ArrayRef], returns: &DataType) -> ArrayResult {
        match self {
            Self::Pad(lengths) => lengths.apply(&args[0], None),
            Self::Store(lengths) => lengths.apply(&args[0], Some(lengths::exceeded)),
            Self::Collate(_) => collation::retyped(&args[0], returns),
            Self::Key => collation::keys(&args[0]),
            Self::Representative => Ok(nullif(&args[1], &is_null(&args[0])?)?),
            Self::FoldCase => {
                let texts = text(&args[0])?;
                each_text(args, |row, out| {
                    out.extend(texts.value(row).chars().flat_map(|c| Case::Regex.fold(c)));
                    Ok(true)
                })
            }
            Self::Search(name, _) if name == "initcap" => initcap(args),
            Self::Search(name, comparison) if name == "locate" => locate(*comparison, args),
            Self::Search(name, comparison) if returns.is_string() => edit(name, *comparison, args),
            Self::Search(name, comparison) => find(name, *comparison, args),
        }
    }
}

/// With UTF8_LCASE a word starts at Unicode's word boundaries, and not only after a space.
fn initcap(args: &[ArrayRef]) -> ArrayResult {
    // The scripts from here on have no case, and a letter after them starts a word.
    const IDEOGRAPHS: char = '\u{2e80}';
    let texts = text(&args[0])?;
    each_text(args, |row, out| {
        let (value, mut start, mut is_in_word) = (texts.value(row), 0, false);
        for (at, c) in value.char_indices() {
            let is_letter = c.is_alphanumeric() && (c < IDEOGRAPHS || c.is_lowercase() || c.is_uppercase());
            if is_letter && !is_in_word {
                capitalize(out, &value[start..at], true);
                start = at;
            }
            let (before, after) = (&value[..at], &value[at + c.len_utf8()..]);
            let joins =
                "'.:’·".contains(c) && before.ends_with(char::is_alphabetic) && after.starts_with(char::is_alphabetic);
            is_in_word = is_letter || (is_in_word && (joins || c == '_' || is_accent(c)));
        }
        capitalize(out, &value[start..], true);
        Ok(true)
    })
}

/// The position of a pattern in characters, counted from 1, or 0.
fn position(comparison: Comparison, value: &str, part: &str, from: usize) -> i32 {
    let pattern = Pattern::new(comparison.case, comparison.significant(part));
    let start = value.char_indices().nth(from).map_or(value.len(), |(start, _)| start);
    let found = pattern.matches(&value[start..]).next();
    found.map_or(0, |found| if found.is_empty() { 1 } else { to_int(value[..start + found.start].chars().count() + 1) })
}

fn locate(comparison: Comparison, args: &[ArrayRef]) -> ArrayResult {
    let (parts, values, starts) = (text(&args[0])?, text(&args[1])?, numbers::<Int32Type>(&args[2])?);
    let found = values.iter().zip(&parts).zip(&starts).map(|((value, part), start)| {
        let Some(start) = start else { return Some(0) };
        let (value, part) = (value?, part?);
        Some(usize::try_from(start.saturating_sub(1)).map_or(0, |from| position(comparison, value, part, from)))
    });
    Ok(Arc::new(found.collect::<Int32Array>()))
}

/// The functions of two strings whose result is a number or a Boolean.
fn find(name: &str, comparison: Comparison, args: &[ArrayRef]) -> ArrayResult {
    let (values, parts) = (text(&args[0])?, text(&args[1])?);
    let (mut wanted, mut key) = (String::new(), String::new());
    Ok(match name {
        "instr" => Arc::new(each::<Int32Type>(args, |row| {
            Ok(Some(position(comparison, values.value(row), parts.value(row), 0)))
        })?),
        "find_in_set" => Arc::new(each::<Int32Type>(args, |row| {
            let wanted = comparison.key(values.value(row), &mut wanted);
            let index = parts.value(row).split(',').position(|item| comparison.key(item, &mut key) == wanted);
            Ok(Some(index.map_or(0, |index| to_int(index + 1))))
        })?),
        _ => each_boolean(args, |row| {
            let value = comparison.significant(values.value(row));
            let pattern = Pattern::new(comparison.case, comparison.significant(parts.value(row)));
            Ok(Some(match name {
                "startswith" => pattern.at_start(value).is_some(),
                "endswith" => pattern.matches(value).next_back().is_some_and(|found| found.end == value.len()),
                _ => pattern.matches(value).next().is_some(),
            }))
        })?,
    })
}

/// The functions whose result is a string.
fn edit(name: &str, comparison: Comparison, args: &[ArrayRef]) -> ArrayResult {
    let (first, second, case) = (text(&args[0])?, text(&args[1])?, comparison.case);
    let third = args.get(2).filter(|third| third.data_type().is_string()).map(text).transpose()?;
    let counts = args.get(2).filter(|_| third.is_none()).map(numbers::<Int32Type>).transpose()?;
    each_text(args, |row, out| {
        let (value, part) = (first.value(row), second.value(row));
        let third = third.as_ref().map_or("", |third| third.value(row));
        let (count, delimiter) = (counts.as_ref().map_or(0, |counts| counts.value(row)), comparison.significant(part));
        match name {
            "replace" => {
                for (index, kept) in Pattern::new(case, part).split(value).into_iter().enumerate() {
                    append(out, if index > 0 { third } else { "" })?;
                    out.push_str(kept);
                }
            }
            "split_part" => out.push_str(nth_part(&Pattern::new(case, delimiter).split(value), count)?),
            "substring_index" if count == 0 || delimiter.is_empty() => {}
            "substring_index" => {
                let (pattern, nth) = (Pattern::new(case, delimiter), count.unsigned_abs() as usize - 1);
                out.push_str(match count > 0 {
                    true => pattern.matches(value).nth(nth).map_or(value, |found| &value[..found.start]),
                    false => pattern.matches(value).nth_back(nth).map_or(value, |found| &value[found.end..]),
                });
            }
            "translate" => translate(out, value, &characters(case, part), third),
            "btrim" => trim(out, name, comparison, value, part),
            _ => trim(out, name, comparison, part, value),
        }
        Ok(true)
    })
}

fn characters(case: Case, set: &str) -> Vec<Pattern> {
    set.split_inclusive(|_| true).map(|character| Pattern::new(case, character)).collect()
}

/// The first of the patterns with the longest match at the start of a text, and the bytes of that match.
fn longest(patterns: &[Pattern], text: &str) -> Option<(usize, usize)> {
    let found = patterns.iter().enumerate().filter_map(|(index, pattern)| Some((index, pattern.at_start(text)?)));
    found.rev().max_by_key(|(_, length)| *length)
}

fn translate(out: &mut String, mut value: &str, from: &[Pattern], to: &str) {
    while let Some(next) = value.chars().next() {
        let found = longest(from, value);
        out.extend(found.map_or(Some(next), |(index, _)| to.chars().nth(index)));
        value = &value[found.map_or(next.len_utf8(), |(_, length)| length)..];
    }
}

fn trim(out: &mut String, name: &str, comparison: Comparison, mut value: &str, set: &str) {
    let patterns = characters(comparison.case, set);
    while let Some((_, length)) = longest(&patterns, value).filter(|_| name != "rtrim") {
        value = &value[length..];
    }

    // Trailing spaces that the collation ignores are passed over, and stay.
    let (mut kept, spaces) =
        value.split_at(if set.contains(' ') { value } else { comparison.significant(value) }.len());
    let last_match = |text: &str| {
        let mut starts = text.char_indices().rev().take(2).map(|(start, _)| start).collect::<Vec<_>>();
        starts.retain(|start| longest(&patterns, &text[*start..]).is_some_and(|(_, n)| start + n == text.len()));
        starts.pop()
    };
    while let Some(start) = last_match(kept).filter(|_| name != "ltrim") {
        kept = &kept[..start];
    }
    out.extend([kept, spaces]);
}
