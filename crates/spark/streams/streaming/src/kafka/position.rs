//! Offsets with the ids of their topics, which tell a topic from a later one of the same name.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::{OffsetJsonError, Offsets, offsets_from_json, offsets_to_json};
use crate::checkpoint::{join_identity, split_identity};

/// The ids of topics, by name.
pub type TopicIds = BTreeMap<Arc<str>, Uuid>;

/// How far a source has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub offsets: Offsets,
    /// Empty if Spark has written the offsets, or if the brokers have no ids.
    pub topic_ids: TopicIds,
}

impl Position {
    /// Keeps only the ids of topics that have offsets.
    #[must_use]
    pub fn new(offsets: Offsets, topic_ids: &TopicIds) -> Self {
        let known = offsets.keys().filter_map(|at| Some((Arc::clone(&at.topic), *topic_ids.get(&at.topic)?)));
        Self { topic_ids: known.collect(), offsets }
    }

    /// Reads the result of [`Position::to_text`].
    ///
    /// # Errors
    /// When the text is not of that form.
    pub fn parse(text: &str) -> Result<Self, OffsetJsonError> {
        let (offsets, identity) = split_identity(text);
        let id = |pair: &str| pair.split_once('=').and_then(|(topic, id)| Some((topic.into(), id.parse().ok()?)));
        let topic_ids: Option<_> = identity.split_terminator(',').map(id).collect();
        let topic_ids = topic_ids.ok_or_else(|| OffsetJsonError::Offsets(text.to_owned()))?;
        Ok(Self { offsets: offsets_from_json(offsets)?, topic_ids })
    }

    /// Spark's JSON, with `TOPIC=ID,...` as its identity.
    #[must_use]
    pub fn to_text(&self) -> String {
        let ids = Vec::from_iter(self.topic_ids.iter().map(|(topic, id)| format!("{topic}={id}")));
        join_identity(&offsets_to_json(&self.offsets), &ids.join(","))
    }

    fn is_recreated(&self, topic: &str, later: &TopicIds) -> bool {
        self.topic_ids.get(topic).zip(later.get(topic)).is_some_and(|(own, later)| own != later)
    }

    /// The topics that have another id in `later`.
    #[must_use]
    pub fn recreated(&self, later: &TopicIds) -> Vec<Arc<str>> {
        self.topic_ids.keys().filter(|topic| self.is_recreated(topic, later)).cloned().collect()
    }

    /// The offsets without those of the [`Position::recreated`] topics.
    #[must_use]
    pub fn valid_offsets(&self, later: &TopicIds) -> Offsets {
        let mut offsets = self.offsets.clone();
        offsets.retain(|at, _| !self.is_recreated(&at.topic, later));
        offsets
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::{OffsetSeq, OffsetSeqMetadata};

    #[test]
    fn the_offset_log_has_the_ids_in_its_metadata_and_sparks_json_as_the_offset() {
        let (json, id) = (r#"{"a":{"0":3}}"#, Uuid::from_u128(1));
        let position = Position::new(offsets_from_json(json).unwrap(), &[("a".into(), id), ("b".into(), id)].into());
        let seq =
            OffsetSeq { metadata: Some(OffsetSeqMetadata::default()), sources: vec![None, Some(position.to_text())] };

        let metadata =
            format!(r#"{{"batchWatermarkMs":0,"batchTimestampMs":0,"conf":{{}},"sourceIdentities":["","a={id}"]}}"#);
        assert_eq!(seq.encode(), format!("v1\n{metadata}\n-\n{json}"));
        assert_eq!(OffsetSeq::decode(&seq.encode()).unwrap(), seq);
        assert_eq!(Position::parse(&position.to_text()).unwrap(), position);
        assert!(Position::parse(&join_identity(json, "a=1")).is_err());
    }
}
