//! `Tokenizer`, `RegexTokenizer` and `NGram`.

use std::sync::OnceLock;

use andiron_function_def::result_limit::check_result_size;
use andiron_function_def::table::{each_texts, list, list_of, range, text};
use andiron_java::regex::{Buffers, Regex};
use andiron_plan::spec::DataType;
use andiron_values::SparkError;
use arrow::array::{Array as _, ArrayRef, StringViewBuilder};
use arrow::datatypes::DataType as ArrowType;
use serde::{Deserialize, Serialize};

use crate::attributes;
use crate::frame::{Frame, is_string};
use crate::function::{Function, failure, null_input};
use crate::params::Params;

pub(super) fn words_type() -> DataType {
    DataType::array(DataType::String, true)
}

/// Builds a list of words for each row, none of which may be null.
pub(super) fn each_words(
    arguments: &[ArrayRef],
    build: &mut dyn FnMut(usize, &mut StringViewBuilder) -> Result<(), SparkError>,
) -> Result<ArrayRef, SparkError> {
    if arguments[0].null_count() > 0 {
        return Err(null_input());
    }
    each_texts(arguments, &list_of(ArrowType::Utf8View), |row, out| build(row, out).map(|()| true))
}

/// The text in lower case, which is in `buffer` if it differs.
#[inline]
pub(super) fn lower_case<'a>(text: &'a str, buffer: &'a mut String) -> &'a str {
    if !text.is_ascii() {
        *buffer = text.to_lowercase();
    } else if text.bytes().any(|byte| byte.is_ascii_uppercase()) {
        text.clone_into(buffer);
        buffer.make_ascii_lowercase();
    } else {
        return text;
    }
    buffer
}

pub(crate) fn tokenize(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let function =
        Tokenize { pattern: r"\s".to_owned(), is_gap: true, lowers: true, length_min: 0, regex: OnceLock::new() };
    add_tokens(params, frame, function)
}

pub(crate) fn tokenize_by_pattern(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let (pattern, is_gap) = (params.text("pattern", r"\s+")?, params.or("gaps", true)?);
    let (lowers, length_min) = (params.or("toLowercase", true)?, params.or("minTokenLength", 1)?);
    add_tokens(params, frame, Tokenize { pattern, is_gap, lowers, length_min, regex: OnceLock::new() })
}

fn add_tokens(params: &Params, frame: &mut Frame<'_>, function: Tokenize) -> Result<(), SparkError> {
    let input = frame.typed(&params.required::<String>("inputCol")?, "string", is_string)?;
    if frame.spark_4 {
        function.regex()?;
    }
    frame.add_call(&params.output()?, function, input.expr, attributes::sized(None))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Tokenize {
    pattern: String,
    /// Whether the pattern matches what is between the tokens.
    is_gap: bool,
    lowers: bool,
    /// In UTF-16 code units.
    length_min: usize,
    #[serde(skip)]
    regex: OnceLock<Result<Regex, String>>,
}

impl Tokenize {
    fn regex(&self) -> Result<&Regex, SparkError> {
        let regex = self.regex.get_or_init(|| Regex::new(&self.pattern).map_err(|error| error.to_string()));
        regex.as_ref().map_err(SparkError::illegal_argument)
    }

    /// For the usual patterns, a test of the bytes between tokens.
    fn separators(&self) -> Option<[bool; 256]> {
        // With `+` they give other empty tokens.
        let class = self.pattern.strip_suffix('+').filter(|_| self.length_min > 0).unwrap_or(&self.pattern);
        let test: fn(u8) -> bool = match class {
            r"\s" if self.is_gap => |byte| matches!(byte, b' ' | b'\t'..=b'\r'),
            r"\W" if self.is_gap && self.length_min > 0 => |byte| !byte.is_ascii_alphanumeric() && byte != b'_',
            _ => return None,
        };
        Some(std::array::from_fn(|byte| test(byte as u8)))
    }

    fn matched<'t>(&self, regex: &Regex, text: &'t str, buffers: &mut Buffers) -> Result<Vec<&'t str>, SparkError> {
        if self.is_gap {
            return regex.split(text, usize::MAX, buffers).map_err(|error| failure(error.to_string()));
        }
        let (mut matches, mut tokens) = (regex.matches(text, false, buffers), Vec::new());
        while let Some(found) = matches.find().map_err(|error| failure(error.to_string()))? {
            tokens.push(&text[found.range()]);
            // Java also finds an empty match between the halves of a surrogate pair.
            if found.range().is_empty() && text[found.range().end..].starts_with(|c: char| c.len_utf16() == 2) {
                tokens.push("");
            }
        }
        Ok(tokens)
    }

    #[inline]
    fn append(&self, token: &str, out: &mut StringViewBuilder) {
        // A code unit takes at most three bytes.
        if token.len() >= 3 * self.length_min || token.encode_utf16().count() >= self.length_min {
            out.append_value(token);
        }
    }
}

impl Function for Tokenize {
    const NAME: &'static str = "Tokenizer";

    fn returns(&self) -> DataType {
        words_type()
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let (regex, texts, separators) = (self.regex()?, text(&arguments[0])?, self.separators());
        let (mut lowered, mut buffers) =
            (String::new(), if separators.is_some() { Buffers::default() } else { regex.buffers() });
        each_words(arguments, &mut |row, out| {
            let text = if self.lowers { lower_case(texts.value(row), &mut lowered) } else { texts.value(row) };
            // Java's `split` leaves out the empty tokens at the end, unless the text has no gap.
            if let Some(separators) = separators.as_ref().filter(|_| !text.is_empty()) {
                let is_separator = |byte: &u8| separators[usize::from(*byte)];
                let Some(last) = text.bytes().rposition(|byte| !is_separator(&byte)) else { return Ok(()) };
                let mut start = 0;
                for length in text.as_bytes()[..=last].split(is_separator).map(<[u8]>::len) {
                    self.append(text.get(start..start + length).unwrap_or_default(), out);
                    start += length + 1;
                }
                return Ok(());
            }
            let mut tokens = self.matched(regex, text, &mut buffers)?;
            while self.is_gap && !text.is_empty() && tokens.pop_if(|token| token.is_empty()).is_some() {}
            tokens.into_iter().for_each(|token| self.append(token, out));
            Ok(())
        })
    }
}

pub(crate) fn join_words(params: &Params, frame: &mut Frame<'_>) -> Result<(), SparkError> {
    let input = frame.words(&params.required::<String>("inputCol")?)?;
    frame.add_call(&params.output()?, NGram(params.checked("n", 2, |n| *n > 0)?), input.expr, attributes::sized(None))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct NGram(usize);

impl Function for NGram {
    const NAME: &'static str = "NGram";

    fn returns(&self) -> DataType {
        words_type()
    }

    fn run(&self, arguments: &[ArrayRef]) -> Result<ArrayRef, SparkError> {
        let lists = list(&arguments[0])?;
        let (words, mut joined, mut bytes) = (text(lists.values())?, String::new(), 0);
        each_words(arguments, &mut |row, out| {
            let all = range(lists.value_offsets(), row);
            for first in all.start..(all.end + 1).saturating_sub(self.0) {
                joined.clear();
                for at in first..first + self.0 {
                    joined.extend([if words.is_null(at) { "null" } else { words.value(at) }, " "]);
                }
                bytes += joined.len();
                check_result_size(bytes)?;
                out.append_value(&joined[..joined.len() - 1]);
            }
            Ok(())
        })
    }
}
