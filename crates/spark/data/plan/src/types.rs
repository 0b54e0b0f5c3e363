//! Spark's data types and their text forms: JSON, DDL, simple string, catalog string and tree.

pub mod collation;
pub(crate) mod ddl;
mod json;
mod text;
mod udt;

pub use ddl::{from_ddl, from_ddl_in, schema_from_ddl};
pub use json::{from_json, schema_from_json, schema_from_text, schema_from_text_in, struct_from_text, to_json};
pub use text::{catalog_string, quote_if_needed, quoted, quoted_parts, simple_string, sql_string, to_ddl, tree_string};

pub type Metadata = serde_json::Map<String, serde_json::Value>;

/// A data type of Spark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataType {
    /// VOID, whose only value is NULL.
    Null,
    Binary,
    Boolean,
    /// TINYINT.
    Byte,
    /// SMALLINT.
    Short,
    /// INT.
    Integer,
    /// BIGINT.
    Long,
    Float,
    Double,
    /// The precision is 1 to 38.
    Decimal {
        precision: u8,
        scale: i8,
    },
    /// A string in Spark's default collation, UTF8_BINARY.
    String,
    /// A string in another collation, by Spark's spelling of its name.
    Collated(String),
    Char(i32),
    VarChar(i32),
    Date,
    /// An instant with microsecond precision, displayed in the session's time zone.
    Timestamp,
    /// A date and time without a time zone, with microsecond precision.
    TimestampNtz,
    /// A time of day with 0 to 6 fractional digits.
    Time {
        precision: u8,
    },
    /// Months, days and microseconds.
    CalendarInterval,
    /// A number of months. `start` and `end` are fields: 0 is year, 1 is month.
    YearMonthInterval {
        start: u8,
        end: u8,
    },
    /// A number of microseconds. `start` and `end` are fields: 0 is day, 1 hour, 2 minute, 3 second.
    DayTimeInterval {
        start: u8,
        end: u8,
    },
    Array {
        element: Box<DataType>,
        contains_null: bool,
    },
    Struct(StructType),
    Map {
        key: Box<DataType>,
        value: Box<DataType>,
        value_contains_null: bool,
    },
    /// A semi-structured value that carries its own type.
    Variant,
    Udt(Box<Udt>),
}

/// A user-defined type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Udt {
    pub jvm_class: Option<String>,
    pub python_class: Option<String>,
    /// The pickled Python class, in base64.
    pub serialized_python_class: Option<String>,
    /// The type that stores the values.
    pub sql_type: DataType,
}

/// The fields of a struct, or the columns of a relation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StructType {
    pub fields: Vec<StructField>,
}

/// A field of a struct, or a column of a relation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StructField {
    pub name: String,
    pub data_type: DataType,
    pub nullable: bool,
    /// The key `comment` holds the COMMENT of DDL.
    pub metadata: Metadata,
}

impl StructField {
    /// The key of the metadata that has the SQL text of a column's DEFAULT.
    pub const DEFAULT: &str = "CURRENT_DEFAULT";
    /// Delta's key for the expression of a generated column.
    pub const GENERATED: &str = "delta.generationExpression";
    /// Delta's keys for an identity column.
    pub const IDENTITY_START: &str = "delta.identity.start";
    pub const IDENTITY_STEP: &str = "delta.identity.step";
    pub const IDENTITY_EXPLICIT: &str = "delta.identity.allowExplicitInsert";

    #[must_use]
    pub fn is_identity(&self) -> bool {
        self.metadata.contains_key(Self::IDENTITY_START)
    }

    /// Whether it is a generated or an identity column.
    #[must_use]
    pub fn is_computed(&self) -> bool {
        self.is_identity() || self.metadata.contains_key(Self::GENERATED)
    }

    pub(crate) fn set_identity(&mut self, start: i64, step: i64, allows_explicit_insert: bool) {
        self.metadata.insert(Self::IDENTITY_START.to_owned(), start.into());
        self.metadata.insert(Self::IDENTITY_STEP.to_owned(), step.into());
        self.metadata.insert(Self::IDENTITY_EXPLICIT.to_owned(), allows_explicit_insert.into());
    }
}

impl DataType {
    /// The type that `decimal` without arguments means.
    pub const DECIMAL_DEFAULT: Self = Self::Decimal { precision: 10, scale: 0 };

    #[must_use]
    pub fn array(element: DataType, contains_null: bool) -> Self {
        Self::Array { element: Box::new(element), contains_null }
    }

    #[must_use]
    pub fn map(key: DataType, value: DataType, value_contains_null: bool) -> Self {
        Self::Map { key: Box::new(key), value: Box::new(value), value_contains_null }
    }

    #[must_use]
    pub fn structure(fields: impl IntoIterator<Item = StructField>) -> Self {
        Self::Struct(StructType::new(fields))
    }
}

impl StructType {
    #[must_use]
    pub fn new(fields: impl IntoIterator<Item = StructField>) -> Self {
        Self { fields: fields.into_iter().collect() }
    }

    /// Returns the first field with exactly this name.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&StructField> {
        self.fields.iter().find(|f| f.name == name)
    }
}

impl StructField {
    /// Creates a field without metadata.
    #[must_use]
    pub fn new(name: impl Into<String>, data_type: DataType, nullable: bool) -> Self {
        Self { name: name.into(), data_type, nullable, metadata: Metadata::new() }
    }
}
