//! The kinds of groups, and what Kafka calls them.

/// The kind of a group. An id has one at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupKind {
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl GroupKind {
    /// Kafka's name of the type; but for classic groups also their protocol type, and the prefix of their settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }

    /// Whether such groups commit offsets. Only those expire, and give their id to a classic group when they are empty.
    pub(crate) fn has_offsets(self) -> bool {
        self != Self::Share
    }

    /// Kafka's words for the lack of such a group, where the id is of the kind `found` or of none.
    pub(crate) fn missing(self, id: &str, found: Option<GroupKind>) -> String {
        match found {
            Some(_) => format!("Group {id} is not a {} group.", self.name()),
            None => format!("Group {id} not found."),
        }
    }
}
