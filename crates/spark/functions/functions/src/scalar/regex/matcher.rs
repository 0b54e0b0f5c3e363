//! A compiled pattern with its buffers and Spark's errors.

use andiron_java::regex::{self, Buffers, Exceeded, Match, PatternError};
use andiron_values::{Exception, SparkError};

pub struct Regex {
    compiled: regex::Regex,
    buffers: Buffers,
}

impl Regex {
    /// `function` is the name used in error messages.
    pub fn new(function: &str, pattern: &str) -> Result<Self, SparkError> {
        let compiled = regex::Regex::new(pattern).map_err(|error| match error {
            PatternError::Invalid => SparkError::new(
                Exception::Runtime,
                "INVALID_PARAMETER_VALUE.PATTERN",
                "22023",
                format!("The value of parameter(s) `regexp` in `{function}` is invalid: '{pattern}'."),
            ),
            PatternError::Unsupported(feature) => SparkError::unsupported(format!("{feature} in a regular expression")),
        })?;
        Ok(Self { compiled, buffers: Buffers::default() })
    }

    pub fn is_match(&mut self, text: &str) -> Result<bool, SparkError> {
        self.compiled.is_match(text, &mut self.buffers).map_err(limit_exceeded)
    }

    /// Visits the matches until `visit` returns false. Groups are captured only if `with_groups` is set.
    pub(super) fn each_match(
        &mut self,
        text: &str,
        with_groups: bool,
        mut visit: impl FnMut(&Match<'_>) -> Result<bool, SparkError>,
    ) -> Result<(), SparkError> {
        let mut matches = self.compiled.matches(text, with_groups, &mut self.buffers);
        while let Some(found) = matches.find().map_err(limit_exceeded)?
            && visit(&found)?
        {}
        Ok(())
    }

    /// Splits `text` at the matches, into at most `limit` parts if that is positive. Trailing empty parts are kept.
    pub(crate) fn split<'t>(&mut self, text: &'t str, limit: i32) -> Result<Vec<&'t str>, SparkError> {
        let parts_max = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        self.compiled.split(text, parts_max, &mut self.buffers).map_err(limit_exceeded)
    }
}

fn limit_exceeded(exceeded: Exceeded) -> SparkError {
    SparkError::plain(Exception::Runtime, format!("A regular expression could not be matched: {exceeded}."))
}
