//! Paths into a variant, such as `$.a[0]['b c']`.

use andiron_values::SparkError;
use andiron_values::variant::variant_error;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Step<'a> {
    Key(&'a str),
    Index(usize),
}

pub(crate) fn parse<'a>(path: &'a str, function: &str) -> Result<Vec<Step<'a>>, SparkError> {
    steps(path).ok_or_else(|| invalid(path, function))
}

fn steps(path: &str) -> Option<Vec<Step<'_>>> {
    let (mut rest, mut steps) = (path.strip_prefix('$')?, Vec::new());
    while !rest.is_empty() {
        let (step, after) = match rest.as_bytes() {
            [b'.', ..] => {
                let key = rest[1..].split(['.', '[']).next().filter(|key| !key.is_empty())?;
                (Step::Key(key), &rest[1 + key.len()..])
            }
            [b'[', quote @ (b'\'' | b'"'), ..] => {
                let (key, after) = rest[2..].split_once(char::from(*quote))?;
                (Step::Key(key), after.strip_prefix(']')?)
            }
            [b'[', b'0'..=b'9', ..] => {
                let (digits, after) = rest[1..].split_once(']')?;
                (Step::Index(digits.parse::<i32>().ok()?.try_into().ok()?), after)
            }
            _ => return None,
        };
        steps.push(step);
        rest = after;
    }
    Some(steps)
}

pub(crate) fn text_of(steps: &[Step<'_>]) -> String {
    steps.iter().fold("$".to_owned(), |path, step| match step {
        Step::Key(key) => format!("{path}.{key}"),
        Step::Index(index) => format!("{path}[{index}]"),
    })
}

pub(crate) fn invalid(path: &str, function: &str) -> SparkError {
    let (class, problem) = match function.ends_with("_get") {
        true => {
            ("INVALID_VARIANT_GET_PATH", format!("`{path}` is not a valid variant extraction path in `{function}`"))
        }
        false => ("INVALID_VARIANT_PATH", format!("'{path}' is not a valid `{function}` target")),
    };
    let message = format!(
        "The path {problem}. A valid path should start with `$` and is followed by segments like `[123]`, `.name`, \
         `['name']`, or `[\"name\"]`."
    );
    variant_error(class, message).with("path", path).with("functionName", format!("`{function}`"))
}
