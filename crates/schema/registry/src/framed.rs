//! How a record's key or value names its schema: by an id in front of the data, or by a guid there or in a header.

use crate::schema::Guid;
use crate::state::State;
use crate::subject::Subject;

/// The header that names the schema of a record's key.
pub const KEY_HEADER: &[u8] = b"__key_schema_id";

/// The header that names the schema of a record's value.
pub const VALUE_HEADER: &[u8] = b"__value_schema_id";

/// What data begins with, or a header holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SchemaKey {
    Id(i32),
    Guid(Guid),
}

impl SchemaKey {
    fn read(bytes: &[u8]) -> Option<SchemaKey> {
        match bytes.split_first()? {
            (0, rest) => Some(SchemaKey::Id(i32::from_be_bytes(*rest.first_chunk()?))),
            (1, rest) => Some(SchemaKey::Guid(Guid::from_bytes(*rest.first_chunk()?))),
            _ => None,
        }
    }
}

/// Tells data that names a schema of a subject from other data.
#[derive(Debug)]
pub struct Framing<'s> {
    state: &'s State,
    subject: &'s str,
    /// What was right last: the records of a batch seldom differ.
    last: Option<SchemaKey>,
}

impl<'s> Framing<'s> {
    /// For data whose schemas are registered under `subject`.
    pub fn new(state: &'s State, subject: &'s str) -> Framing<'s> {
        Framing { state, subject, last: None }
    }

    /// The subject.
    pub fn subject(&self) -> &'s str {
        self.subject
    }

    /// Whether the data, or else the header that `header` looks for, names a schema of the subject.
    #[inline]
    pub fn accepts<'d>(&mut self, data: &[u8], header: impl FnOnce() -> Option<&'d [u8]>) -> bool {
        let is_last = matches!((data, self.last), ([0, a, b, c, d, ..], Some(SchemaKey::Id(id))) if id.to_be_bytes() == [*a, *b, *c, *d]);
        is_last || self.is_registered(data) || header().is_some_and(|bytes| self.is_registered(bytes))
    }

    fn is_registered(&mut self, bytes: &[u8]) -> bool {
        let Some(named) = SchemaKey::read(bytes) else { return false };
        if self.last == Some(named) {
            return true;
        }
        let is_registered = match named {
            SchemaKey::Id(id) => self.state.version_by_id(id, self.subject).is_some(),
            SchemaKey::Guid(guid) => {
                let found = self.state.by_guid(Subject::parse(self.subject).context, guid);
                found.is_some_and(|(_, places)| places.contains_key(&*Subject::parse(self.subject).qualified()))
            }
        };
        if is_registered {
            self.last = Some(named);
        }
        is_registered
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Record;

    #[test]
    fn data_names_its_schema_by_id_or_guid() {
        let mut state = State::default();
        let record = |subject: &str, id: i32, schema: &str| Record {
            key: format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#),
            value: Some(format!(
                r#"{{"subject":"{subject}","version":1,"id":{id},"schema":"\"{schema}\"","deleted":false}}"#
            )),
            timestamp: 0,
        };
        state.apply(&record("orders-value", 7, "string")).unwrap();
        state.apply(&record("users-value", 8, "long")).unwrap();
        let guid = state.version("orders-value", Some(1), false).unwrap().guid;
        let by_guid: Vec<u8> = [1].into_iter().chain(*guid.bytes()).collect();
        let mut framing = Framing::new(&state, "orders-value");
        let none = || None;
        assert!(framing.accepts(&[0, 0, 0, 0, 7, 2, 65], none));
        assert!(framing.accepts(&by_guid, none));
        assert!(framing.accepts(&[2, 65], || Some(&by_guid)));
        // Another subject's, an unknown one, and data that is not framed.
        for data in [&[0, 0, 0, 0, 8, 2][..], &[0, 0, 0, 0, 9], &[0, 0, 0, 7], &[], b"{}"] {
            assert!(!framing.accepts(data, none), "{data:?}");
        }
    }
}
