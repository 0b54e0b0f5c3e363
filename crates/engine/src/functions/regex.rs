//! Java's regular expressions and SQL's LIKE. Patterns are written for `java.util.regex`, whose classes are ASCII and whose
//! replacements speak of groups as `$1`; a pattern is translated once and kept while the rows ask for the same one.

use std::sync::Arc;

use arrow::array::{ArrayRef, StringViewBuilder};
use arrow::datatypes::Int32Type;
use fancy_regex::{Captures, Regex};

use super::table::{Arg, Call, Gives, Nulls, Out, Row, each, each_boolean, each_text, each_texts, numbers, text};
use crate::{Exception, SparkError};

use Arg::{Int, Text};
use Nulls::{Always, Given};

pub(crate) const TABLE: &[Row] = &[
    Row::new("rlike", &[Text, Text], Gives::Boolean, Given, rlike),
    Row::new("like", &[Text, Text, Text], Gives::Boolean, Given, like).least(2),
    Row::new("ilike", &[Text, Text, Text], Gives::Boolean, Given, like).least(2),
    Row::new("split", &[Text, Text, Int], Gives::Parts, Given, split).least(2),
    Row::new("regexp_replace", &[Text, Text, Text, Int], Gives::Text, Given, regexp_replace).least(3),
    Row::new("regexp_extract", &[Text, Text, Int], Gives::Text, Given, regexp_extract).least(2),
    Row::new("regexp_extract_all", &[Text, Text, Int], Gives::Texts, Given, regexp_extract_all).least(2),
    Row::new("regexp_count", &[Text, Text], Gives::Int, Given, regexp_count),
    Row::new("regexp_instr", &[Text, Text, Int], Gives::Int, Given, regexp_instr).least(2),
    Row::new("regexp_substr", &[Text, Text], Gives::Text, Always, regexp_substr),
];

fn has_flag(pattern: &str, flag: char) -> bool {
    pattern.split("(?").skip(1).any(|rest| rest.chars().take_while(char::is_ascii_alphabetic).any(|c| c == flag))
}

/// The pattern in the syntax of Rust's engines. Java's `$` also matches before a final newline, which needs the slow engine.
fn translated(pattern: &str, final_newline: bool) -> String {
    let mut out = String::with_capacity(pattern.len() + 8);
    let mut chars = pattern.chars().peekable();
    // How many classes are open: `[a-z&&[^b]]`.
    let mut classes = 0usize;
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some('Q') => {
                    let mut quoted = String::new();
                    while let Some(c) = chars.next() {
                        if c == '\\' && chars.peek() == Some(&'E') {
                            chars.next();
                            break;
                        }
                        quoted.push(c);
                    }
                    out.push_str(&fancy_regex::escape(&quoted));
                }
                Some(c) => escape(c, &mut chars, &mut out),
                None => out.push('\\'),
            },
            '[' => {
                classes += 1;
                out.push('[');
                if chars.peek() == Some(&'^') {
                    chars.next();
                    out.push('^');
                }
                // A bracket right behind the opening one is itself.
                if chars.peek() == Some(&']') {
                    chars.next();
                    out.push_str("\\]");
                }
            }
            ']' if classes > 0 => {
                classes -= 1;
                out.push(']');
            }
            // After a class a hyphen is itself.
            '-' if classes > 0 && out.ends_with(']') => out.push_str("\\x2d"),
            '$' if classes == 0 && final_newline && !has_flag(pattern, 'm') => out.push_str(r"(?=(?:\r?\n)?\z)"),
            '.' if classes == 0 && !has_flag(pattern, 's') => out.push_str(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
            // Only `&&` is an operator within Java's classes.
            '~' | '-' if classes > 0 && chars.peek() == Some(&c) => {
                out.push('\\');
                out.push(c);
            }
            c => out.push(c),
        }
    }
    out
}

/// What stands behind a backslash.
fn escape(c: char, chars: &mut std::iter::Peekable<std::str::Chars<'_>>, out: &mut String) {
    let set = |out: &mut String, inner: &str| out.extend(["[", inner, "]"]);
    match c {
        'd' => set(out, "0-9"),
        'w' => set(out, "a-zA-Z0-9_"),
        's' => set(out, r" \t\n\x0B\f\r"),
        'h' => set(out, r" \t\x{A0}\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}"),
        'D' => out.push_str("[^0-9]"),
        'W' => out.push_str("[^a-zA-Z0-9_]"),
        'S' => out.push_str(r"[^ \t\n\x0B\f\r]"),
        'R' => out.push_str(r"(?:\r\n|[\n\x0B\f\r\x{85}\x{2028}\x{2029}])"),
        'Z' => out.push_str(r"(?=\n?\z)"),
        'e' => out.push_str(r"\x1B"),
        'p' | 'P' if chars.peek() == Some(&'{') => {
            let name: String = chars.by_ref().skip(1).take_while(|c| *c != '}').collect();
            out.push_str(&property(&name, c == 'P'));
        }
        'u' => {
            let code: String = chars.by_ref().take(4).collect();
            out.push_str(&format!("\\x{{{code}}}"));
        }
        // Anything but letters and digits stands for itself.
        c if c.is_ascii_alphanumeric() => {
            out.push('\\');
            out.push(c);
        }
        c => out.push_str(&format!("\\x{{{:x}}}", u32::from(c))),
    }
}

/// `\p{..}`: Java's POSIX classes, which are ASCII, or a property of Unicode.
fn property(name: &str, negated: bool) -> String {
    let posix = match name {
        "Lower" => "lower",
        "Upper" => "upper",
        "Alpha" => "alpha",
        "Digit" => "digit",
        "Alnum" => "alnum",
        "Punct" => "punct",
        "Graph" => "graph",
        "Print" => "print",
        "Blank" => "blank",
        "Cntrl" => "cntrl",
        "XDigit" => "xdigit",
        "Space" => "space",
        "ASCII" => "ascii",
        other => {
            let unicode = other.strip_prefix("Is").unwrap_or(other);
            return format!("\\{}{{{unicode}}}", if negated { 'P' } else { 'p' });
        }
    };
    format!("[[:{}{posix}:]]", if negated { "^" } else { "" })
}

/// A translated pattern, and the one it was made from.
struct Compiled {
    pattern: String,
    regex: Regex,
}

/// The pattern of the row before, which nearly always is that of this row too.
#[derive(Default)]
pub(crate) struct Patterns {
    last: Option<Compiled>,
    final_newline: bool,
}

impl Patterns {
    /// For matching against these texts.
    fn over(texts: &arrow::array::StringViewArray) -> Self {
        Self { last: None, final_newline: texts.iter().flatten().any(|text| text.ends_with('\n')) }
    }

    pub(crate) fn get(&mut self, name: &str, pattern: &str) -> Result<&Regex, SparkError> {
        let final_newline = self.final_newline;
        self.made(pattern, |pattern| {
            Regex::new(&translated(pattern, final_newline)).map_err(|_| {
                SparkError::new(
                    Exception::Runtime,
                    "INVALID_PARAMETER_VALUE.PATTERN",
                    "22023",
                    format!("The value of parameter(s) `regexp` in `{name}` is invalid: '{pattern}'."),
                )
            })
        })
    }

    fn made(
        &mut self,
        pattern: &str,
        make: impl FnOnce(&str) -> Result<Regex, SparkError>,
    ) -> Result<&Regex, SparkError> {
        if self.last.as_ref().is_none_or(|known| known.pattern != pattern) {
            self.last = Some(Compiled { pattern: pattern.to_owned(), regex: make(pattern)? });
        }
        self.last.as_ref().map(|known| &known.regex).ok_or_else(|| SparkError::internal("a pattern that was not kept"))
    }
}

fn too_hard(error: &fancy_regex::Error) -> SparkError {
    SparkError::plain(Exception::Runtime, format!("A regular expression could not be matched: {error}"))
}

/// Every match as Java's `Matcher.find` meets it: an empty one may follow a match at once, and the next search then begins a
/// character later. `take` says false to end.
pub(crate) fn each_match<'t>(
    regex: &Regex,
    text: &'t str,
    mut take: impl FnMut(&Captures<'t>) -> bool,
) -> Result<(), SparkError> {
    let mut from = 0;
    while from <= text.len() {
        let Some(found) = regex.captures_from_pos(text, from).map_err(|e| too_hard(&e))? else { break };
        let Some(whole) = found.get(0) else { break };
        if !take(&found) {
            break;
        }
        from = whole.end();
        if whole.start() == whole.end() {
            from += text[from..].chars().next().map_or(1, char::len_utf8);
        }
    }
    Ok(())
}

fn rlike(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let mut patterns = Patterns::over(&s);
    each_boolean(args, |row| {
        let regex = patterns.get(call.name, pattern.value(row))?;
        Ok(Some(regex.is_match(s.value(row)).map_err(|e| too_hard(&e))?))
    })
}

/// LIKE's pattern as a regular expression.
fn of_like(pattern: &str, escape: char, any_case: bool) -> Result<Regex, SparkError> {
    let mut out = String::from(if any_case { "(?si)^" } else { "(?s)^" });
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            c if c == escape => match chars.next() {
                Some(next) if next == '_' || next == '%' || next == escape => {
                    out.push_str(&fancy_regex::escape(&next.to_string()));
                }
                next => {
                    let (class, why) = match next {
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
                        format!("The format is invalid: '{pattern}'. The pattern is invalid, {why}."),
                    ));
                }
            },
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            c => out.push_str(&fancy_regex::escape(&c.to_string())),
        }
    }
    out.push_str(r"\z");
    Regex::new(&out).map_err(|e| SparkError::internal(format!("the pattern of LIKE: {e}")))
}

fn like(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let escape = args.get(2).map(text).transpose()?;
    let mut patterns = Patterns::over(&s);
    each_boolean(args, |row| {
        let escape = escape.as_ref().and_then(|escape| escape.value(row).chars().next()).unwrap_or('\\');
        let regex = patterns.made(pattern.value(row), |pattern| of_like(pattern, escape, call.name == "ilike"))?;
        Ok(Some(regex.is_match(s.value(row)).map_err(|e| too_hard(&e))?))
    })
}

/// The parts between the matches, at most `limit` if that is positive; trailing empty ones stay.
pub(crate) fn parts<'t>(regex: &Regex, text: &'t str, limit: i32) -> Result<Vec<&'t str>, SparkError> {
    let most = usize::try_from(limit).ok().filter(|limit| *limit > 0);
    let mut parts = Vec::new();
    let mut from = 0;
    each_match(regex, text, |found| {
        if most.is_some_and(|most| parts.len() + 1 >= most) {
            return false;
        }
        if let Some(found) = found.get(0) {
            // An empty match at the beginning parts nothing.
            if found.end() > 0 {
                parts.push(&text[from..found.start()]);
                from = found.end();
            }
        }
        true
    })?;
    parts.push(&text[from..]);
    Ok(parts)
}

/// `split` by nothing: characters, of which the last one takes the rest if there is a limit.
fn characters(text: &str, limit: i32, out: &mut StringViewBuilder) {
    let most = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    for (i, (at, c)) in text.char_indices().enumerate() {
        if i + 1 == most {
            out.append_value(&text[at..]);
            return;
        }
        out.append_value(&text[at..at + c.len_utf8()]);
    }
}

fn split(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let limit = args.get(2).map(numbers::<Int32Type>).transpose()?;
    let mut patterns = Patterns::over(&s);
    each_texts(args, call.returns, |row, out| {
        let (value, pattern) = (s.value(row), pattern.value(row));
        let limit = limit.as_ref().map_or(-1, |limit| limit.value(row));
        if pattern.is_empty() && !value.is_empty() {
            characters(value, limit, out);
            return Ok(true);
        }
        // One character that means itself needs no engine.
        let plain = pattern.len() == 1 && !".$|()[{^?*+\\".contains(pattern);
        if plain && limit <= 0 {
            value.split(pattern).for_each(|part| out.append_value(part));
            return Ok(true);
        }
        for part in parts(patterns.get(call.name, pattern)?, value, limit)? {
            out.append_value(part);
        }
        Ok(true)
    })
}

/// Appends what a replacement says for a match: `$1` and `${name}` are groups, a backslash takes the next character as it is.
fn expand(regex: &Regex, replacement: &str, found: &Captures<'_>, out: &mut String) -> Result<(), SparkError> {
    let no_group = |group: &str| SparkError::plain(Exception::Runtime, format!("No group {group}"));
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => out.push(chars.next().ok_or_else(|| no_group("or character after the backslash"))?),
            '$' if chars.peek() == Some(&'{') => {
                let name: String = chars.by_ref().skip(1).take_while(|c| *c != '}').collect();
                if !regex.capture_names().any(|known| known == Some(&name)) {
                    return Err(no_group(&name));
                }
                out.push_str(found.name(&name).map_or("", |group| group.as_str()));
            }
            '$' => {
                let first = chars.next().and_then(|c| c.to_digit(10));
                let Some(mut group) = first else {
                    return Err(SparkError::plain(Exception::Runtime, "Illegal group reference"));
                };
                // More digits belong to the number as long as there is such a group.
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
                    let longer = group * 10 + digit;
                    if usize::try_from(longer).is_ok_and(|longer| longer < found.len()) {
                        group = longer;
                        chars.next();
                    } else {
                        break;
                    }
                }
                let at = usize::try_from(group).unwrap_or(usize::MAX);
                if at >= found.len() {
                    return Err(no_group(&group.to_string()));
                }
                out.push_str(found.get(at).map_or("", |group| group.as_str()));
            }
            c => out.push(c),
        }
    }
    Ok(())
}

fn regexp_replace(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern, with) = (text(&args[0])?, text(&args[1])?, text(&args[2])?);
    let from = args.get(3).map(numbers::<Int32Type>).transpose()?;
    let mut patterns = Patterns::over(&s);
    each_text(args, |row, out| {
        let value = s.value(row);
        let skipped = from.as_ref().map_or(0, |from| usize::try_from(from.value(row) - 1).unwrap_or(0));
        let start = value.char_indices().nth(skipped).map_or(value.len(), |(at, _)| at);
        let (head, rest) = value.split_at(start);
        out.push_str(head);
        if skipped > 0 && rest.is_empty() {
            return Ok(true);
        }
        let regex = patterns.get(call.name, pattern.value(row))?;
        let (mut last, mut failed) = (0, None);
        each_match(regex, rest, |found| {
            if let Some(whole) = found.get(0) {
                out.push_str(&rest[last..whole.start()]);
                last = whole.end();
                failed = expand(regex, with.value(row), found, out).err();
            }
            failed.is_none()
        })?;
        if let Some(error) = failed {
            let message =
                format!("Could not perform regexp_replace with the replacement \"{}\": {error}.", with.value(row));
            return Err(SparkError::new(Exception::Runtime, "INVALID_REGEXP_REPLACE", "22023", message));
        }
        out.push_str(&rest[last..]);
        Ok(true)
    })
}

/// The group that is asked for, if the pattern has it.
fn group(name: &str, index: i32, groups: usize) -> Result<usize, SparkError> {
    match usize::try_from(index) {
        Ok(index) if index < groups => Ok(index),
        _ => Err(SparkError::new(
            Exception::Runtime,
            "INVALID_PARAMETER_VALUE.REGEX_GROUP_INDEX",
            "22023",
            format!(
                "The value of parameter(s) `idx` in `{name}` is invalid: Expects group index between 0 and {}, but got {index}.",
                groups - 1
            ),
        )),
    }
}

fn regexp_extract(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let index = args.get(2).map(numbers::<Int32Type>).transpose()?;
    let mut patterns = Patterns::over(&s);
    each_text(args, |row, out| {
        let regex = patterns.get(call.name, pattern.value(row))?;
        if let Some(found) = regex.captures(s.value(row)).map_err(|e| too_hard(&e))? {
            let index = group(call.name, index.as_ref().map_or(1, |i| i.value(row)), regex.captures_len())?;
            out.push_str(found.get(index).map_or("", |group| group.as_str()));
        }
        Ok(true)
    })
}

fn regexp_extract_all(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let index = args.get(2).map(numbers::<Int32Type>).transpose()?;
    let mut patterns = Patterns::over(&s);
    each_texts(args, call.returns, |row, out| {
        let regex = patterns.get(call.name, pattern.value(row))?;
        if !regex.is_match(s.value(row)).map_err(|e| too_hard(&e))? {
            return Ok(true);
        }
        let index = group(call.name, index.as_ref().map_or(1, |i| i.value(row)), regex.captures_len())?;
        each_match(regex, s.value(row), |found| {
            out.append_value(found.get(index).map_or("", |group| group.as_str()));
            true
        })?;
        Ok(true)
    })
}

fn regexp_count(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let mut patterns = Patterns::over(&s);
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        let mut count = 0;
        each_match(patterns.get(call.name, pattern.value(row))?, s.value(row), |_| {
            count += 1;
            true
        })?;
        Ok(Some(count))
    })?))
}

fn regexp_instr(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let mut patterns = Patterns::over(&s);
    Ok(Arc::new(each::<Int32Type>(args, |row| {
        let value = s.value(row);
        let found = patterns.get(call.name, pattern.value(row))?.find(value).map_err(|e| too_hard(&e))?;
        Ok(Some(found.map_or(0, |m| i32::try_from(value[..m.start()].chars().count() + 1).unwrap_or(i32::MAX))))
    })?))
}

fn regexp_substr(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let (s, pattern) = (text(&args[0])?, text(&args[1])?);
    let mut patterns = Patterns::over(&s);
    each_text(args, |row, out| {
        let found = patterns.get(call.name, pattern.value(row))?.find(s.value(row)).map_err(|e| too_hard(&e))?;
        // Nothing found and an empty match are the same.
        out.push_str(found.map_or("", |m| m.as_str()));
        Ok(!out.is_empty())
    })
}
