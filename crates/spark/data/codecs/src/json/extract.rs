//! Functions that inspect one JSON string: path extraction, array length, object keys and type.

use std::borrow::Cow;
use std::sync::LazyLock;

use andiron_plan::spec::DataType as SparkType;
use andiron_values::datetime::Zone;

use super::infer::InferRules;
use super::lenient::{self, LenientNode};
use super::options::JsonReadOptions;
use super::scan;
use super::tape::{TapeNode, Token, write_compact};

/// Few objects have more keys.
const KEYS_EXPECTED: usize = 16;

/// One step of a JSON path.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Step {
    Field(String),
    Index(usize),
    /// All elements: `[*]`.
    Each,
}

/// Returns the tape index of the field value or element that `step` selects.
fn step_into<N: TapeNode>(tape: &[N], at: usize, step: &Step) -> Option<usize> {
    let mut next = at + 1;
    match (tape.get(at)?.token(), step) {
        (Token::Object(len), Step::Field(name)) => {
            for _ in 0..len {
                if tape.get(next)?.token() == Token::Text(name) {
                    return Some(next + 1);
                }
                next += 1 + tape.get(next + 1)?.size();
            }
            None
        }
        (Token::Array(len), Step::Index(index)) if *index < len => {
            for _ in 0..*index {
                next += tape.get(next)?.size();
            }
            Some(next)
        }
        _ => None,
    }
}

/// Collects the non-null values that a path selects, each as JSON.
fn gather<N: TapeNode>(tape: &[N], at: usize, steps: &[Step], out: &mut Vec<String>) -> Option<()> {
    let Some((step, rest)) = steps.split_first() else {
        if tape.get(at)?.token() != Token::Null {
            let mut text = String::new();
            write_compact(tape, at, &mut text);
            out.push(text);
        }
        return Some(());
    };

    if *step != Step::Each {
        return step_into(tape, at, step).and_then(|next| gather(tape, next, rest, out));
    }

    let Token::Array(len) = tape.get(at)?.token() else { return None };
    let mut found = Vec::new();
    let mut next = at + 1;
    for _ in 0..len {
        // Skip elements that lack the rest of the path.
        let _ = gather(tape, next, rest, &mut found);
        next += tape.get(next)?.size();
    }

    // Several matches become an array; a single match is not wrapped.
    match found.len() {
        0 => {}
        1 => out.append(&mut found),
        _ => out.push(format!("[{}]", found.join(","))),
    }
    Some(())
}

/// Parses a text with Spark's default options.
pub(super) fn parse(text: &str) -> Option<Vec<LenientNode<'_>>> {
    static OPTIONS: LazyLock<JsonReadOptions> = LazyLock::new(|| JsonReadOptions::new(Zone::UTC));
    lenient::parse(text, &OPTIONS)
}

/// Returns the value at a path: a string without quotes, any other value as compact JSON. Returns `None` if the value
/// is absent or null.
pub(super) fn extract(tape: &[LenientNode<'_>], steps: &[Step]) -> Option<String> {
    if steps.contains(&Step::Each) {
        let mut found = Vec::new();
        gather(tape, 0, steps, &mut found)?;
        return found.pop();
    }
    let at = steps.iter().try_fold(0, |at, step| step_into(tape, at, step))?;
    match tape.get(at)?.token() {
        Token::Null => None,
        Token::Text(text) => Some(text.to_owned()),
        _ => {
            let mut out = String::new();
            write_compact(tape, at, &mut out);
            Some(out)
        }
    }
}

/// The number of values in a text that is one container with this bracket, unless [`scan`] refuses it. Appends its keys.
fn scanned_length<'t>(text: &'t str, bracket: u8, keys: &mut Vec<Cow<'t, str>>) -> Option<usize> {
    let (start, mut length) = (scan::spaces(text, 0), 0);
    text.as_bytes().get(start).filter(|first| **first == bracket)?;
    let end = scan::container(text, start, |key, at| {
        length += 1;
        keys.extend(key.map(Cow::Borrowed));
        scan::skip(text, at, 1)
    })?;
    scan::is_end(text, end).then_some(length)
}

/// Returns `None` if the text is not an array.
pub fn array_length(text: &str) -> Option<usize> {
    scanned_length(text, b'[', &mut Vec::new()).or_else(|| match parse(text)?.first()?.token() {
        Token::Array(length) => Some(length),
        _ => None,
    })
}

/// Returns `None` if the text is not an object.
pub fn object_keys(text: &str) -> Option<Vec<Cow<'_, str>>> {
    let mut keys = Vec::with_capacity(KEYS_EXPECTED);
    if scanned_length(text, b'{', &mut keys).is_some() {
        return Some(keys);
    }

    keys.clear();
    let tape = parse(text)?;
    let Token::Object(length) = tape.first()?.token() else { return None };
    let mut next = 1;
    for _ in 0..length {
        if let LenientNode::Text(key) = tape.get(next)? {
            keys.push(key.clone());
        }
        next += 1 + tape.get(next + 1)?.size();
    }
    Some(keys)
}

/// Infers the type of a value. Returns `None` if the text is malformed.
pub fn type_of(text: &str, rules: &InferRules) -> Option<SparkType> {
    let tape = lenient::parse(text, &rules.options)?;
    super::infer::type_of(&tape, rules)
}
