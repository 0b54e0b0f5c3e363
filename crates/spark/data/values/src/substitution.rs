//! Replaces `${key}` in SQL text with the value of a setting, as Spark's `VariableSubstitution` does.

use andiron_plan::PlanError;
use andiron_plan::limits::SQL_BYTES_MAX;

use crate::conf::Conf;
use crate::limits::SUBSTITUTION_DEPTH_MAX;
use crate::options::redacted;
use crate::settings::{CONFINED, SUBSTITUTE_VARIABLES, check_references};

const PREFIXES: [&str; 4] = ["spark", "sparkconf", "hivevar", "hiveconf"];

/// The text with the values that SET would show. A confined session cannot read its settings, so its text stays.
pub fn substituted(text: &str, conf: &Conf) -> Result<String, PlanError> {
    if !text.contains("${") || !conf.value(SUBSTITUTE_VARIABLES) || conf.value(CONFINED).is_some() {
        return Ok(text.to_owned());
    }
    let mut substitution = Substitution { conf, output: String::new(), open_keys: Vec::new(), read_bytes: 0 };
    substitution.append(text)?;
    Ok(substitution.output)
}

struct Substitution<'a> {
    conf: &'a Conf,
    output: String,
    /// The keys whose values are being appended.
    open_keys: Vec<String>,
    /// The length of the text and of all values so far. Unlike that of the output, it also bounds the time.
    read_bytes: usize,
}

impl Substitution<'_> {
    fn append(&mut self, text: &str) -> Result<(), PlanError> {
        self.read_bytes += text.len();
        if self.read_bytes > SQL_BYTES_MAX || self.open_keys.len() > SUBSTITUTION_DEPTH_MAX {
            let what = format!(
                "SQL text with substituted settings of more than {SQL_BYTES_MAX} bytes or {SUBSTITUTION_DEPTH_MAX} levels"
            );
            return Err(PlanError::Unsupported { what });
        }
        check_references(text)?;

        for mut rest in text.split_inclusive(char::is_whitespace) {
            while let Some((before, inside)) = rest.split_once("${")
                && let Some((reference, after)) = inside.split_once('}')
            {
                self.output.push_str(before);
                let is_quoted_name = before.ends_with('`') && after.starts_with('`');
                if let Some(key) = key_of(reference)
                    && let Some(value) = self.value(key, is_quoted_name)
                {
                    self.open_keys.push(key.to_owned());
                    self.append(redacted(key, &value))?;
                    self.open_keys.pop();
                } else {
                    self.output.extend(["${", reference, "}"]);
                }
                rest = after;
            }
            self.output.push_str(rest);
        }
        Ok(())
    }

    /// A key that is not set has an empty value. `None` leaves the reference where Spark would make valid SQL fail: in a
    /// cycle, as a whole name in backticks, and across literals such as `'${','}'`.
    fn value(&self, key: &str, is_quoted_name: bool) -> Option<String> {
        if self.open_keys.iter().any(|open| open == key) {
            return None;
        }
        let may_be_empty = !key.is_empty() && !is_quoted_name && !key.contains(['\'', '"', '`', '\\']);
        self.conf.get(key).or_else(|| may_be_empty.then(String::new))
    }
}

/// `None` for a reference with an unknown prefix.
fn key_of(reference: &str) -> Option<&str> {
    let is_word = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match reference.split_once(':') {
        Some((prefix, key)) if is_word(prefix) && !key.is_empty() => PREFIXES.contains(&prefix).then_some(key),
        _ => Some(reference),
    }
}
