//! Conversions between Avro schemas and Spark types.

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_schemas::avro::{DataKind, DataSchema, Logical};
use andiron_values::{Options, SparkError};

use crate::options::avro_read;
use crate::records::{COLUMNS_MAX, TYPE_DEPTH_MAX};

/// The options for Avro types that have no direct Spark equivalent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Shape {
    /// Whether the fields for union branches are named after their types instead of their positions.
    pub(crate) stable_unions: bool,
    /// How many levels of a recursive record are kept. Deeper levels are dropped.
    pub(crate) recursion_max: usize,
}

impl Shape {
    /// Parses the options `recursiveFieldMaxDepth` and `enableStableIdentifiersForUnionType`.
    pub fn parse(options: &Options) -> Result<Self, SparkError> {
        let recursion_max = options.value(avro_read::RECURSIVE_FIELD_MAX_DEPTH)?;
        if recursion_max > 15 {
            return Err(SparkError::illegal_argument("Valid range of recursiveFieldMaxDepth is 0 - 15."));
        }
        Ok(Self {
            stable_unions: options.value(avro_read::STABLE_UNIONS)?,
            recursion_max: usize::try_from(recursion_max).unwrap_or(0),
        })
    }
}

/// The Spark representation of a union.
#[derive(Debug, PartialEq, Eq)]
enum UnionShape {
    /// The union has no branch other than null.
    Null,
    /// The only branch that is not null.
    One(usize),
    /// `int` and `long`.
    Long,
    /// `float` and `double`.
    Double,
    /// A struct with a field for each of these branches.
    Members(Vec<usize>),
}

/// The branches of a union other than null.
pub(super) fn value_branches(schema: &DataSchema, branches: &[usize]) -> Vec<usize> {
    branches.iter().copied().filter(|branch| schema.of(*branch).kind != DataKind::Null).collect()
}

/// Classifies a union by its branches other than null.
fn union_shape(schema: &DataSchema, branches: &[usize]) -> UnionShape {
    let values = value_branches(schema, branches);
    let kind = |index: usize| &schema.of(values[index]).kind;
    match values.len() {
        0 => UnionShape::Null,
        1 => UnionShape::One(values[0]),
        2 if matches!((kind(0), kind(1)), (DataKind::Int, DataKind::Long) | (DataKind::Long, DataKind::Int)) => {
            UnionShape::Long
        }
        2 if matches!(
            (kind(0), kind(1)),
            (DataKind::Float, DataKind::Double) | (DataKind::Double, DataKind::Float)
        ) =>
        {
            UnionShape::Double
        }
        _ => UnionShape::Members(values),
    }
}

/// Whether the schema's root is a union that becomes a struct.
pub(super) fn is_struct_of_branches(schema: &DataSchema) -> bool {
    match &schema.of(schema.root).kind {
        DataKind::Union(branches) => matches!(union_shape(schema, branches), UnionShape::Members(_)),
        _ => false,
    }
}

struct Types<'a> {
    schema: &'a DataSchema,
    shape: Shape,
    /// The records that enclose the current type.
    enclosing: Vec<usize>,
    columns: usize,
    depth: usize,
}

/// Returns the Spark type of a schema, and whether it is nullable.
pub fn spark_type(schema: &DataSchema, shape: Shape) -> Result<(SparkType, bool), SparkError> {
    let mut types = Types { schema, shape, enclosing: Vec::new(), columns: 0, depth: 0 };
    types.of(schema.root)?.ok_or_else(|| recursive(schema, schema.root))
}

/// Whether a record is dropped because it has reached the recursion limit.
pub(super) fn exceeds_recursion_limit(enclosing: &[usize], id: usize, shape: Shape) -> bool {
    let times = enclosing.iter().filter(|outer| **outer == id).count();
    times > 0 && times >= shape.recursion_max
}

fn recursive(schema: &DataSchema, id: usize) -> SparkError {
    let name = name_of(schema, id);
    SparkError::plain(
        andiron_values::Exception::Analysis,
        format!(
            "Found recursive reference in Avro schema, which can not be processed by Spark by default: the record {name} has itself within it. Try setting the option `recursiveFieldMaxDepth` to 1 - 15."
        ),
    )
}

/// The name of a type, as a schema refers to it.
pub(super) fn name_of(schema: &DataSchema, id: usize) -> &str {
    match &schema.of(id).kind {
        DataKind::Null => "null",
        DataKind::Boolean => "boolean",
        DataKind::Int => "int",
        DataKind::Long => "long",
        DataKind::Float => "float",
        DataKind::Double => "double",
        DataKind::Bytes => "bytes",
        DataKind::String => "string",
        DataKind::Array(_) => "array",
        DataKind::Map(_) => "map",
        DataKind::Union(_) => "union",
        DataKind::Record { name, .. } | DataKind::Enum { name, .. } | DataKind::Fixed { name, .. } => name,
    }
}

/// Describes a type for messages: its logical type if it has one, otherwise its name.
pub(super) fn described(schema: &DataSchema, id: usize) -> String {
    let name = match schema.of(id).logical {
        None => name_of(schema, id),
        Some(Logical::Decimal { precision, scale }) => return format!("decimal({precision},{scale})"),
        Some(Logical::Date) => "date",
        Some(Logical::TimeMillis) => "time-millis",
        Some(Logical::TimeMicros) => "time-micros",
        Some(Logical::TimestampMillis) => "timestamp-millis",
        Some(Logical::TimestampMicros) => "timestamp-micros",
        Some(Logical::TimestampNanos) => "timestamp-nanos",
        Some(Logical::LocalTimestampMillis) => "local-timestamp-millis",
        Some(Logical::LocalTimestampMicros) => "local-timestamp-micros",
        Some(Logical::LocalTimestampNanos) => "local-timestamp-nanos",
    };
    name.to_owned()
}

/// The name of the struct field for a union branch.
pub(super) fn member_name(schema: &DataSchema, id: usize, index: usize, shape: Shape) -> String {
    if !shape.stable_unions {
        return format!("member{index}");
    }
    let name = name_of(schema, id);
    format!("member_{}", name.rsplit('.').next().unwrap_or(name).to_lowercase())
}

impl Types<'_> {
    /// Returns `None` for a record that is dropped at the recursion limit.
    fn of(&mut self, id: usize) -> Result<Option<(SparkType, bool)>, SparkError> {
        self.columns += 1;
        if self.depth > TYPE_DEPTH_MAX {
            return Err(SparkError::unsupported(format!("an Avro schema of more than {TYPE_DEPTH_MAX} levels")));
        }
        if self.columns > COLUMNS_MAX {
            return Err(SparkError::unsupported(format!("an Avro schema of more than {COLUMNS_MAX} columns")));
        }

        self.depth += 1;
        let found = self.convert(id);
        self.depth -= 1;
        found
    }

    fn convert(&mut self, id: usize) -> Result<Option<(SparkType, bool)>, SparkError> {
        let of = self.schema.of(id);
        let found = match (&of.kind, of.logical) {
            (DataKind::Null, _) => return Ok(Some((SparkType::Null, true))),
            (_, Some(Logical::Decimal { precision, scale })) => decimal(precision, scale)?,
            (DataKind::Boolean, _) => SparkType::Boolean,
            (DataKind::Int, Some(Logical::Date)) => SparkType::Date,
            (DataKind::Int, _) => SparkType::Integer,
            (DataKind::Long, Some(Logical::TimestampMillis | Logical::TimestampMicros)) => SparkType::Timestamp,
            (DataKind::Long, Some(Logical::LocalTimestampMillis | Logical::LocalTimestampMicros)) => {
                SparkType::TimestampNtz
            }
            (DataKind::Long, _) => SparkType::Long,
            (DataKind::Float, _) => SparkType::Float,
            (DataKind::Double, _) => SparkType::Double,
            (DataKind::Bytes | DataKind::Fixed { .. }, _) => SparkType::Binary,
            (DataKind::String | DataKind::Enum { .. }, _) => SparkType::String,
            (DataKind::Array(inner), _) => match self.of(*inner)? {
                Some((element, contains_null)) => SparkType::array(element, contains_null),
                None => return Ok(None),
            },
            (DataKind::Map(inner), _) => match self.of(*inner)? {
                Some((value, contains_null)) => SparkType::map(SparkType::String, value, contains_null),
                None => return Ok(None),
            },
            (DataKind::Record { fields, .. }, _) => {
                if self.enclosing.contains(&id) && self.shape.recursion_max == 0 {
                    return Err(recursive(self.schema, id));
                }
                if exceeds_recursion_limit(&self.enclosing, id, self.shape) {
                    return Ok(None);
                }

                self.enclosing.push(id);
                let mut members = Vec::with_capacity(fields.len());
                for field in fields {
                    if let Some((data_type, nullable)) = self.of(field.of)? {
                        members.push(StructField::new(&field.name, data_type, nullable));
                    }
                }
                self.enclosing.pop();
                SparkType::Struct(StructType { fields: members })
            }
            (DataKind::Union(branches), _) => return self.union(branches),
        };
        Ok(Some((found, false)))
    }

    fn union(&mut self, branches: &[usize]) -> Result<Option<(SparkType, bool)>, SparkError> {
        let has_null = branches.iter().any(|branch| self.schema.of(*branch).kind == DataKind::Null);
        let found = match union_shape(self.schema, branches) {
            UnionShape::Null => SparkType::Null,
            UnionShape::One(id) => match self.of(id)? {
                Some((data_type, _)) => data_type,
                None => return Ok(None),
            },
            UnionShape::Long => SparkType::Long,
            UnionShape::Double => SparkType::Double,
            UnionShape::Members(ids) => {
                let mut members: Vec<StructField> = Vec::with_capacity(ids.len());
                for (index, id) in ids.into_iter().enumerate() {
                    let Some((data_type, _)) = self.of(id)? else { continue };
                    let name = member_name(self.schema, id, index, self.shape);
                    if members.iter().any(|known| known.name.eq_ignore_ascii_case(&name)) {
                        return Err(SparkError::plain(
                            andiron_values::Exception::Analysis,
                            format!(
                                "Cannot generate stable identifier for Avro union type due to name conflict of type name {}",
                                name.trim_start_matches("member_")
                            ),
                        ));
                    }
                    members.push(StructField::new(&name, data_type, true));
                }
                SparkType::Struct(StructType { fields: members })
            }
        };
        Ok(Some((found, has_null)))
    }
}

fn decimal(precision: u32, scale: u32) -> Result<SparkType, SparkError> {
    match (u8::try_from(precision), i8::try_from(scale)) {
        (Ok(precision @ 1..=38), Ok(scale)) => Ok(SparkType::Decimal { precision, scale }),
        _ => Err(SparkError::new(
            andiron_values::Exception::Arithmetic,
            "DECIMAL_PRECISION_EXCEEDS_MAX_PRECISION",
            "22003",
            format!("Decimal precision {precision} exceeds max precision 38."),
        )),
    }
}

/// The minimum size in bytes of a decimal of this precision.
pub(super) fn decimal_bytes(precision: u8) -> usize {
    let highest = 10i128.checked_pow(u32::from(precision)).map_or(i128::MAX, |over| over - 1);
    let bits = 128 - highest.leading_zeros() + 1;
    bits.div_ceil(8) as usize
}

/// How a derived schema represents a nullable value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nulls {
    /// `[T, "null"]`, as Spark writes it.
    Last,
    /// `["null", T]` with null as the default of a field, so that a new nullable field is backward compatible.
    Default,
}

/// Derives the schema that Spark writes for a type.
pub fn avro_type(data_type: &SparkType, nullable: bool, nulls: Nulls) -> Result<String, SparkError> {
    let mut out = String::new();
    write_schema(data_type, nullable, nulls, "topLevelRecord", "", &mut out)?;
    Ok(out)
}

/// Like [`avro_type`], with the given name and namespace for the top-level record.
pub fn avro_type_as(data_type: &SparkType, nullable: bool, name: &str, namespace: &str) -> Result<String, SparkError> {
    let mut out = String::new();
    write_schema(data_type, nullable, Nulls::Last, name, namespace, &mut out)?;
    Ok(out)
}

fn write_schema(
    of: &SparkType,
    nullable: bool,
    nulls: Nulls,
    name: &str,
    namespace: &str,
    out: &mut String,
) -> Result<(), SparkError> {
    let text = |text: &str| serde_json::Value::from(text).to_string();
    let (before, after) = match nulls {
        _ if !nullable || *of == SparkType::Null => ("", ""),
        Nulls::Last => ("[", ",\"null\"]"),
        Nulls::Default => ("[\"null\",", "]"),
    };

    out.push_str(before);
    match of {
        SparkType::Null => out.push_str("\"null\""),
        SparkType::Boolean => out.push_str("\"boolean\""),
        SparkType::Byte | SparkType::Short | SparkType::Integer => out.push_str("\"int\""),
        SparkType::Long => out.push_str("\"long\""),
        SparkType::Float => out.push_str("\"float\""),
        SparkType::Double => out.push_str("\"double\""),
        SparkType::String | SparkType::Char(_) | SparkType::VarChar(_) => out.push_str("\"string\""),
        SparkType::Binary => out.push_str("\"bytes\""),
        SparkType::Date => out.push_str(r#"{"type":"int","logicalType":"date"}"#),
        SparkType::Timestamp => out.push_str(r#"{"type":"long","logicalType":"timestamp-micros"}"#),
        SparkType::TimestampNtz => out.push_str(r#"{"type":"long","logicalType":"local-timestamp-micros"}"#),
        SparkType::Decimal { precision, scale } => {
            let inner = if namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") };
            out.push_str(&format!(
                r#"{{"type":"fixed","name":"fixed","namespace":{},"size":{},"logicalType":"decimal","precision":{precision},"scale":{scale}}}"#,
                text(&inner),
                decimal_bytes(*precision),
            ));
        }
        SparkType::Array { element, contains_null } => {
            out.push_str(r#"{"type":"array","items":"#);
            write_schema(element, *contains_null, nulls, name, namespace, out)?;
            out.push('}');
        }
        SparkType::Map { key, value, value_contains_null } if **key == SparkType::String => {
            out.push_str(r#"{"type":"map","values":"#);
            write_schema(value, *value_contains_null, nulls, name, namespace, out)?;
            out.push('}');
        }
        SparkType::Struct(fields) => {
            let enclosing = if namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") };
            out.push_str(&format!(r#"{{"type":"record","name":{}"#, text(name)));
            if !namespace.is_empty() {
                out.push_str(&format!(r#","namespace":{}"#, text(namespace)));
            }
            out.push_str(r#","fields":["#);
            for (index, field) in fields.fields.iter().enumerate() {
                if index > 0 {
                    out.push(',');
                }
                out.push_str(&format!(r#"{{"name":{},"type":"#, text(&field.name)));
                write_schema(&field.data_type, field.nullable, nulls, &field.name, &enclosing, out)?;
                if field.nullable && nulls == Nulls::Default {
                    out.push_str(r#","default":null"#);
                }
                out.push('}');
            }
            out.push_str("]}");
        }
        other => {
            return Err(SparkError::plain(
                andiron_values::Exception::Analysis,
                format!("Unexpected type {}.", andiron_plan::types::sql_string(other)),
            ));
        }
    }
    out.push_str(after);
    Ok(())
}
