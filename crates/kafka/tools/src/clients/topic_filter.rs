//! The topic patterns of Kafka's tools: a comma separates alternatives, and the whole name must match.

use andiron_java::regex::Pattern;

use crate::failure::JavaException;

/// `TopicFilter.IncludeList`.
pub(crate) struct TopicFilter {
    regex: Pattern,
}

impl TopicFilter {
    pub(crate) fn new(text: &str) -> Result<TopicFilter, JavaException> {
        let text = text.trim().replace(',', "|").replace(' ', "");
        let text = text.trim_matches(['"', '\'']);
        let invalid = || JavaException::new("java.lang.RuntimeException", format!("{text} is an invalid regex."));
        let regex = Pattern::whole(text).map_err(|_| invalid())?;
        Ok(TopicFilter { regex })
    }

    pub(crate) fn allows(&self, topic: &str) -> bool {
        self.regex.is_match(topic).unwrap_or(false)
    }
}
