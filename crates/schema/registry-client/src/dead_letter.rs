//! Why a record becomes a dead letter. The engine's decoders decide it, and the Kafka client reads it from a header.

/// Why a record cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// It is not valid in its format.
    Malformed,
    /// It is valid JSON, with a value that does not fit its column.
    WrongType,
    /// It does not begin with a schema id.
    NoSchemaId,
    /// The registry has no schema of this format under its id.
    UnknownSchema,
    /// Its schema cannot be converted to the query's.
    IncompatibleSchema,
}

impl Reason {
    /// Every reason.
    pub const ALL: [Self; 5] =
        [Self::Malformed, Self::WrongType, Self::NoSchemaId, Self::UnknownSchema, Self::IncompatibleSchema];

    /// The value of the header.
    pub fn name(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::WrongType => "wrong-type",
            Self::NoSchemaId => "no-schema-id",
            Self::UnknownSchema => "unknown-schema",
            Self::IncompatibleSchema => "incompatible-schema",
        }
    }
}
