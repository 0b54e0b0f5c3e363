//! Topics chosen by a pattern, as Kafka's tools choose them: a comma means "or", the whole name must match.

use andiron_java::regex::Pattern;

use crate::failure::JavaException;

/// `TopicFilter.IncludeList`.
pub(crate) struct TopicFilter {
    regex: Pattern,
}

impl TopicFilter {
    /// Reads the pattern.
    pub(crate) fn new(text: &str) -> Result<TopicFilter, JavaException> {
        let text = text.trim().replace(',', "|").replace(' ', "");
        let text = text.trim_matches(['"', '\'']);
        let wrong = || JavaException::new("java.lang.RuntimeException", format!("{text} is an invalid regex."));
        let regex = Pattern::whole(text).map_err(|_| wrong())?;
        Ok(TopicFilter { regex })
    }

    /// Whether a topic is meant.
    pub(crate) fn allows(&self, topic: &str) -> bool {
        self.regex.is_match(topic).unwrap_or(false)
    }
}
