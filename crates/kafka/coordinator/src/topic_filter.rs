//! The topics that a client may describe. The patterns of a group match only those of the member whose request makes the
//! coordinator resolve them, as in Apache Kafka.

use std::fmt;
use std::sync::Arc;

type Predicate = dyn Fn(&str) -> bool + Send + Sync;

/// A test of topic names. The default accepts all.
#[derive(Clone, Default)]
pub struct TopicFilter(Option<Arc<Predicate>>);

impl TopicFilter {
    /// Accepts the topics for which `accepts` is true.
    pub fn new(accepts: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(accepts)))
    }

    pub(crate) fn accepts(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|accepts| accepts(topic))
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TopicFilter")
    }
}
