//! Confluent's wire format: a key or value identifies its schema by an id or GUID, in a prefix of the data or in a
//! header.

use crate::schema::Guid;
use crate::state::State;
use crate::subject::Subject;

/// The header that names the schema of a record's key.
pub const KEY_HEADER: &[u8] = b"__key_schema_id";

/// The header that names the schema of a record's value.
pub const VALUE_HEADER: &[u8] = b"__value_schema_id";

/// The schema identifier in a prefix or header.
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

/// Checks that keys or values identify a schema of one subject.
#[derive(Debug)]
pub struct Framing<'s> {
    state: &'s State,
    subject: &'s str,
    /// The last accepted identifier. The records of a batch usually share one.
    last: Option<SchemaKey>,
}

impl<'s> Framing<'s> {
    /// For data whose schemas are registered under `subject`.
    pub fn new(state: &'s State, subject: &'s str) -> Framing<'s> {
        Framing { state, subject, last: None }
    }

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
        let Some(key) = SchemaKey::read(bytes) else { return false };
        if self.last == Some(key) {
            return true;
        }
        let is_registered = match key {
            SchemaKey::Id(id) => self.state.version_by_id(id, self.subject).is_some(),
            SchemaKey::Guid(guid) => {
                let found = self.state.by_guid(Subject::parse(self.subject).context, guid);
                found.is_some_and(|(_, usages)| usages.contains_key(&*Subject::parse(self.subject).qualified()))
            }
        };
        if is_registered {
            self.last = Some(key);
        }
        is_registered
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Record;

    #[test]
    fn only_ids_and_guids_of_the_subject_are_accepted() {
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

        // An id of another subject, an unknown id, and data without a valid prefix.
        for data in [&[0, 0, 0, 0, 8, 2][..], &[0, 0, 0, 0, 9], &[0, 0, 0, 7], &[], b"{}"] {
            assert!(!framing.accepts(data, none), "{data:?}");
        }
    }
}
