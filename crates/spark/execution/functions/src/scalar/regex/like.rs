//! SQL's LIKE and ILIKE, by substring search. Unlike a regular expression, a pattern is cheap enough to differ in each row.

use andiron_function_def::prepared::Parsed;
use andiron_values::SparkError;
use arrow::array::ArrayRef;
use memchr::memmem::Finder;

use crate::scalar::table::{ArrayResult, Call, each_boolean, text};
use crate::scalar::text::change_case_into;

enum Token {
    /// `_`.
    Character,
    Literal(String),
    /// `%` and a literal.
    Search(Box<Finder<'static>>),
    /// `%` and the literal that ends the pattern, which may be empty.
    Suffix(String),
}

/// `%_` is stored as `_%`, so that each `%` precedes a literal or the end.
struct Pattern(Vec<Token>);

impl Pattern {
    fn new(pattern: &str, escape: char) -> Result<Self, SparkError> {
        let (mut tokens, mut literal, mut follows_percent) = (Vec::new(), String::new(), false);
        let mut chars = pattern.chars();
        while let Some(c) = chars.next() {
            if c == escape {
                match chars.next() {
                    Some(next) if next == '_' || next == '%' || next == escape => literal.push(next),
                    next => return Err(invalid_escape(pattern, next)),
                }
            } else if c == '%' || c == '_' {
                if !literal.is_empty() {
                    let literal = std::mem::take(&mut literal);
                    tokens.push(match std::mem::take(&mut follows_percent) {
                        true => Token::Search(Box::new(Finder::new(&literal).into_owned())),
                        false => Token::Literal(literal),
                    });
                }
                follows_percent |= c == '%';
                tokens.extend((c == '_').then_some(Token::Character));
            } else {
                literal.push(c);
            }
        }
        tokens.push(if follows_percent { Token::Suffix(literal) } else { Token::Literal(literal) });
        Ok(Self(tokens))
    }

    #[inline]
    fn is_match(&self, text: &str) -> bool {
        // After a mismatch only the last search is continued: an earlier one would only leave less text.
        let (bytes, mut next, mut at, mut retry) = (text.as_bytes(), 0, 0, None);
        loop {
            let rest = &bytes[at..];
            let length = match self.0.get(next) {
                None if rest.is_empty() => return true,
                None => None,
                Some(Token::Suffix(suffix)) => return suffix.is_empty() || rest.ends_with(suffix.as_bytes()),
                Some(Token::Character) => text[at..].chars().next().map(char::len_utf8),
                Some(Token::Literal(literal)) => rest.starts_with(literal.as_bytes()).then_some(literal.len()),
                Some(Token::Search(literal)) => {
                    let Some(start) = literal.find(rest) else { return false };
                    retry = Some((next, at + start + 1));
                    Some(start + literal.needle().len())
                }
            };
            let Some(state) = length.map(|length| (next + 1, at + length)).or(retry) else { return false };
            (next, at) = state;
        }
    }
}

fn invalid_escape(pattern: &str, next: Option<char>) -> SparkError {
    let (class, reason) = match next {
        Some(next) => {
            ("INVALID_FORMAT.ESC_IN_THE_MIDDLE", format!("the escape character is not allowed to precede '{next}'"))
        }
        None => ("INVALID_FORMAT.ESC_AT_THE_END", "the escape character is not allowed to end with".to_owned()),
    };
    SparkError::analysis(
        class,
        "42601",
        format!("The format is invalid: '{pattern}'. The pattern is invalid, {reason}."),
    )
}

/// As in Spark, ILIKE is LIKE of the lower cases.
pub(super) fn like(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (strings, patterns, escape) = (text(&args[0])?, text(&args[1])?, args.get(2).map(text).transpose()?);
    let (mut patterns, ignores_case, mut lower) = (Parsed::new(&patterns), call.name == "ilike", String::new());
    each_boolean(args, |row| {
        let pattern = patterns.get(row, |source| {
            let escape = escape.as_ref().and_then(|escape| escape.value(row).chars().next()).unwrap_or('\\');
            if ignores_case { Pattern::new(&source.to_lowercase(), escape) } else { Pattern::new(source, escape) }
        })?;
        let mut value = strings.value(row);
        if ignores_case {
            change_case_into(&mut lower, value, false);
            value = &lower;
        }
        Ok(Some(pattern.is_match(value)))
    })
}

#[cfg(test)]
mod tests {
    use super::Pattern;
    use crate::scalar::regex::matcher::Regex;

    /// All texts of up to five letters.
    fn texts(letters: &str) -> Vec<String> {
        let longer = |texts: &Vec<String>| {
            Some(texts.iter().flat_map(|text| letters.chars().map(move |letter| format!("{text}{letter}"))).collect())
        };
        std::iter::successors(Some(vec![String::new()]), longer).take(6).flatten().collect()
    }

    #[test]
    fn substring_search_matches_what_the_regular_expression_matches() {
        let candidates = texts("aé");
        for source in texts("aé%").into_iter().chain(texts("a%_")) {
            let pattern = Pattern::new(&source, '!').unwrap();
            let mut regex = Regex::new("like", &format!("^{}$", source.replace('_', ".").replace('%', ".*"))).unwrap();
            for text in &candidates {
                assert_eq!(pattern.is_match(text), regex.is_match(text).unwrap(), "{text} LIKE {source}");
            }
        }
    }
}
