//! Conditions on rows, and what the metadata of a manifest or file says about them.

use crate::manifest::{DataFile, Manifest};
use crate::metadata::TableMetadata;
use crate::value::Value;

/// A condition without NOT. A test of a null is false, except [`Test::IsNull`].
#[derive(Debug, Clone, PartialEq)]
pub enum Predicate {
    True,
    False,
    And(Vec<Predicate>),
    Or(Vec<Predicate>),
    /// A test of the field with this id.
    Field(i32, Test),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Test {
    IsNull,
    NotNull,
    Less(Value),
    LessOrEqual(Value),
    Greater(Value),
    GreaterOrEqual(Value),
    In(Vec<Value>),
    NotIn(Vec<Value>),
    StartsWith(String),
    NotStartsWith(String),
}

/// OWNER: scan. The three answers below are the safe ones.
impl Predicate {
    /// False only if no row of the manifest's files matches.
    pub fn may_match_manifest(&self, metadata: &TableMetadata, manifest: &Manifest) -> bool {
        *self != Self::False
    }

    /// False only if no row of a data file matches, or if a delete file deletes no such row.
    pub fn may_match(&self, metadata: &TableMetadata, file: &DataFile) -> bool {
        *self != Self::False
    }

    /// True only if all rows of a data file match, or if a delete file deletes only such rows.
    pub fn must_match(&self, metadata: &TableMetadata, file: &DataFile) -> bool {
        *self == Self::True
    }
}
