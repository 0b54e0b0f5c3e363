//! SQL's LIKE and ILIKE. A pattern of literal text and `%` is matched by substring search, any other as a regular expression.

use andiron_values::SparkError;
use arrow::array::ArrayRef;
use memchr::memmem::Finder;

use super::matcher::Regex;
use crate::scalar::table::{ArrayResult, Call, each_boolean, text};

enum Pattern<'p> {
    Substrings { prefix: &'p str, inner: Vec<Finder<'p>>, suffix: &'p str },
    Regex(Box<Regex>),
}

impl<'p> Pattern<'p> {
    fn new(pattern: &'p str, escape: char, ignores_case: bool) -> Result<Self, SparkError> {
        let mut parts = pattern.split('%');
        Ok(match (parts.next(), parts.next_back()) {
            (Some(prefix), Some(suffix)) if !ignores_case && !pattern.contains(['_', escape]) => {
                Self::Substrings { prefix, inner: parts.map(Finder::new).collect(), suffix }
            }
            _ => Self::Regex(Box::new(like_to_regex(pattern, escape, ignores_case)?)),
        })
    }

    fn is_match(&mut self, text: &str) -> Result<bool, SparkError> {
        match self {
            Self::Regex(regex) => regex.is_match(text),
            Self::Substrings { prefix, inner, suffix } => {
                let middle = text.strip_prefix(*prefix).and_then(|rest| rest.strip_suffix(*suffix));
                Ok(middle.and_then(|middle| inner.iter().try_fold(middle.as_bytes(), after)).is_some())
            }
        }
    }
}

/// The text after the first occurrence of a part.
fn after<'t>(text: &'t [u8], part: &Finder<'_>) -> Option<&'t [u8]> {
    Some(&text[part.find(text)? + part.needle().len()..])
}

/// Translates a LIKE pattern to a regular expression.
fn like_to_regex(pattern: &str, escape: char, ignores_case: bool) -> Result<Regex, SparkError> {
    let mut out = String::from(if ignores_case { "(?siu)^" } else { "(?s)^" });
    let quoted = |c: char| format!("\\x{{{:x}}}", u32::from(c));
    let mut chars = pattern.chars();

    while let Some(c) = chars.next() {
        match c {
            c if c == escape => match chars.next() {
                Some(next) if next == '_' || next == '%' || next == escape => {
                    out.push_str(&quoted(next));
                }
                next => {
                    let (class, reason) = match next {
                        Some(next) => (
                            "INVALID_FORMAT.ESC_IN_THE_MIDDLE",
                            format!("the escape character is not allowed to precede '{next}'"),
                        ),
                        None => (
                            "INVALID_FORMAT.ESC_AT_THE_END",
                            "the escape character is not allowed to end with".to_owned(),
                        ),
                    };
                    return Err(SparkError::analysis(
                        class,
                        "42601",
                        format!("The format is invalid: '{pattern}'. The pattern is invalid, {reason}."),
                    ));
                }
            },
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            c => out.push_str(&quoted(c)),
        }
    }

    out.push_str(r"\z");
    Regex::new("like", &out)
}

pub(super) fn like(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, patterns) = (text(&args[0])?, text(&args[1])?);
    let escape = args.get(2).map(text).transpose()?;
    let mut last: Option<(&str, Pattern<'_>)> = None;
    each_boolean(args, |row| {
        let source = patterns.value(row);
        let (_, pattern) = match &mut last {
            Some(known) if known.0 == source => known,
            other => {
                let escape = escape.as_ref().and_then(|escape| escape.value(row).chars().next()).unwrap_or('\\');
                other.insert((source, Pattern::new(source, escape, call.name == "ilike")?))
            }
        };
        pattern.is_match(strings.value(row)).map(Some)
    })
}

#[cfg(test)]
mod tests {
    use super::{Pattern, like_to_regex};

    /// All texts of up to five letters.
    fn texts(letters: &str) -> Vec<String> {
        let longer = |texts: &Vec<String>| {
            Some(texts.iter().flat_map(|text| letters.chars().map(move |letter| format!("{text}{letter}"))).collect())
        };
        std::iter::successors(Some(vec![String::new()]), longer).take(6).flatten().collect()
    }

    #[test]
    fn substring_search_matches_what_the_regular_expression_matches() {
        for source in texts("aé%") {
            let mut pattern = Pattern::new(&source, '!', false).unwrap();
            let mut regex = like_to_regex(&source, '!', false).unwrap();
            for text in texts("aé") {
                assert_eq!(pattern.is_match(&text).unwrap(), regex.is_match(&text).unwrap(), "{text} LIKE {source}");
            }
        }
    }
}
