//! User-defined types within other types. The engine computes with their SQL types, and puts them back for clients.

use super::{DataType, StructField, StructType, Udt, catalog_string};

/// The user-defined types in Spark's own jars. Each Java class names its Python class, whatever the client says.
const BUILT_IN: [(&str, &str); 5] = [
    ("org.apache.spark.ml.linalg.MatrixUDT", "pyspark.ml.linalg.MatrixUDT"),
    ("org.apache.spark.ml.linalg.VectorUDT", "pyspark.ml.linalg.VectorUDT"),
    ("org.apache.spark.mllib.linalg.MatrixUDT", "pyspark.mllib.linalg.MatrixUDT"),
    ("org.apache.spark.mllib.linalg.VectorUDT", "pyspark.mllib.linalg.VectorUDT"),
    ("org.apache.spark.sql.test.ExamplePointUDT", "pyspark.testing.objects.ExamplePointUDT"),
];

impl From<Udt> for DataType {
    fn from(udt: Udt) -> Self {
        let known = BUILT_IN.iter().find(|(class, _)| udt.jvm_class.as_deref() == Some(class));
        let python_class = known.map(|(_, class)| (*class).to_owned()).or(udt.python_class);
        Self::Udt(Box::new(Udt { python_class, ..udt }))
    }
}

impl Udt {
    /// Spark's name of the type, such as `vector`.
    pub(super) fn name(&self) -> String {
        let class = self.jvm_class.as_deref().and_then(|class| class.rsplit('.').next());
        class.unwrap_or("PythonUserDefined").trim_end_matches("Type").trim_end_matches("UDT").to_lowercase()
    }
}

impl DataType {
    /// Whether the type is or contains a user-defined type.
    #[must_use]
    pub fn has_udt(&self) -> bool {
        self.has_part(|part| matches!(part, Self::Udt(_)))
    }

    pub(super) fn has_part(&self, test: fn(&Self) -> bool) -> bool {
        match self {
            _ if test(self) => true,
            Self::Array { element, .. } => element.has_part(test),
            Self::Map { key, value, .. } => key.has_part(test) || value.has_part(test),
            Self::Struct(schema) => schema.fields.iter().any(|field| field.data_type.has_part(test)),
            _ => false,
        }
    }

    /// Whether Arrow has no type for it: a user-defined type, or an interval with only some of the fields.
    #[must_use]
    pub fn is_refinement(&self) -> bool {
        match *self {
            Self::DayTimeInterval { start, end } => !matches!((start, end), (0, 0 | 3)),
            Self::YearMonthInterval { start, end } => start == end,
            _ => matches!(self, Self::Udt(_)),
        }
    }

    /// Whether Arrow's type lacks a part of it: a refinement, or the metadata of a field.
    #[must_use]
    pub fn has_refinement(&self) -> bool {
        self.has_part(|part| match part {
            Self::Struct(schema) => schema.fields.iter().any(|field| !field.metadata.is_empty()),
            other => other.is_refinement(),
        })
    }

    /// Replaces the outermost parts for which `replacement` returns a type.
    #[must_use]
    pub fn replaced(&self, replacement: &dyn Fn(&Self) -> Option<Self>) -> Self {
        replacement(self).unwrap_or_else(|| match self {
            Self::Array { element, contains_null } => Self::array(element.replaced(replacement), *contains_null),
            Self::Map { key, value, value_contains_null } => {
                Self::map(key.replaced(replacement), value.replaced(replacement), *value_contains_null)
            }
            Self::Struct(schema) => Self::Struct(schema.with_types(|field| field.data_type.replaced(replacement))),
            other => other.clone(),
        })
    }

    /// Replaces each user-defined type by its SQL type.
    #[must_use]
    pub fn without_udts(&self) -> Self {
        self.replaced(&|part| if let Self::Udt(udt) = part { Some(udt.sql_type.without_udts()) } else { None })
    }

    /// Takes over the user-defined types, interval fields and collations of `declared`, wherever this type stores them.
    #[must_use]
    pub fn with_udts_of(&self, declared: &Self) -> Self {
        match (self, declared) {
            (_, Self::Udt(_)) if catalog_string(self) == catalog_string(&declared.without_udts()) => declared.clone(),
            (Self::String, Self::Collated(_))
            | (Self::DayTimeInterval { start: 0, end: 3 }, Self::DayTimeInterval { .. })
            | (Self::YearMonthInterval { start: 0, end: 1 }, Self::YearMonthInterval { .. }) => declared.clone(),
            (Self::Array { element, contains_null }, Self::Array { element: declared, .. }) => {
                Self::array(element.with_udts_of(declared), *contains_null)
            }
            (Self::Map { key, value, value_contains_null }, Self::Map { key: keys, value: values, .. }) => {
                Self::map(key.with_udts_of(keys), value.with_udts_of(values), *value_contains_null)
            }
            (Self::Struct(schema), Self::Struct(declared)) => Self::Struct(schema.with_udts_of(declared)),
            _ => self.clone(),
        }
    }
}

impl StructType {
    #[must_use]
    pub fn has_udt(&self) -> bool {
        self.fields.iter().any(|field| field.data_type.has_udt())
    }

    /// See [`DataType::without_udts`].
    #[must_use]
    pub fn without_udts(&self) -> Self {
        self.with_types(|field| field.data_type.without_udts())
    }

    /// See [`DataType::with_udts_of`]. Fields are matched by name, and take over the metadata too.
    #[must_use]
    pub fn with_udts_of(&self, declared: &Self) -> Self {
        Self::new(self.fields.iter().cloned().map(|mut field| {
            if let Some(declared) = declared.field(&field.name) {
                field.data_type = field.data_type.with_udts_of(&declared.data_type);
                field.metadata.extend(declared.metadata.clone());
            }
            field
        }))
    }

    pub(super) fn with_types(&self, new_type: impl Fn(&StructField) -> DataType) -> Self {
        Self::new(self.fields.iter().map(|field| StructField { data_type: new_type(field), ..field.clone() }))
    }
}
