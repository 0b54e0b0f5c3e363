//! Declares the records of one kind of group, whose keys are the group's id and perhaps one more text.

use andiron_protocol::schema::{Message, SchemaError};
use bytes::Bytes;

use super::RecordError;

/// Values of these records have one version only.
const VERSION: i16 = 0;

/// Makes the types `Change` and `GroupChange` from lines of `KEY_TYPE Variant(second_field_of_key): Key => Value;`.
macro_rules! group_changes {
    (@text $field:ident) => { String };
    ($($(#[$doc:meta])* $number:literal $variant:ident $(($field:ident))?: $key:ident => $value:ident;)*) => {
        /// What a record says; no value means that it is gone.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Change {
            $($(#[$doc])* $variant($(group_changes!(@text $field),)? Option<$value>),)*
        }

        impl Change {
            /// Whether the record begins or goes on with a group, rather than taking something away.
            pub fn has_value(&self) -> bool {
                match self {
                    $(Self::$variant(.., value) => value.is_some(),)*
                }
            }
        }

        /// A record of one group.
        #[derive(Clone, Debug, PartialEq)]
        pub struct GroupChange {
            /// The group.
            pub group: String,
            /// What is said of it.
            pub change: Change,
        }

        impl GroupChange {
            /// The bytes of key and value.
            pub(super) fn encode(
                &self,
            ) -> Result<(bytes::Bytes, Option<bytes::Bytes>), andiron_protocol::schema::SchemaError> {
                let group_id = self.group.clone();
                match &self.change {
                    $(Change::$variant($($field,)? value) => {
                        let key = $key { group_id, $($field: $field.clone())? };
                        Ok((super::with_type($number, &key)?, super::changes::encode_value(value.as_ref())?))
                    })*
                }
            }

            /// Reads a record; none if its key type belongs to another kind of group.
            pub(super) fn decode(
                key_type: i16,
                key: &[u8],
                value: Option<&[u8]>,
            ) -> Option<Result<Self, super::RecordError>> {
                match key_type {
                    $($number => Some(super::changes::decode::<$key, $value>(key_type, key, value).map(|(key, value)| {
                        Self { group: key.group_id, change: Change::$variant($(key.$field,)? value) }
                    })),)*
                    _ => None,
                }
            }
        }
    };
}

pub(super) use group_changes;

pub(super) fn encode_value<V: Message>(value: Option<&V>) -> Result<Option<Bytes>, SchemaError> {
    Ok(value.map(|value| value.to_vec_with_version(VERSION)).transpose()?.map(Bytes::from))
}

pub(super) fn decode<K: Message, V: Message>(
    key_type: i16,
    mut key: &[u8],
    value: Option<&[u8]>,
) -> Result<(K, Option<V>), RecordError> {
    let key = K::decode(0, &mut key).map_err(|error| RecordError::Key { key_type, error })?;
    let value = value.map(V::from_slice_with_version).transpose();
    Ok((key, value.map_err(|error| RecordError::Value { key_type, error })?.map(|(_, value)| value)))
}
