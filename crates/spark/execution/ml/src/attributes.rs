//! The metadata `ml_attr` of a column: the categories of a number, and the size and features of a vector.

use andiron_plan::spec::StructField;
use andiron_plan::types::Metadata;
use andiron_values::SparkError;
use andiron_values::linalg::ATTRIBUTES_KEY as KEY;
use serde_json::{Value, json};

use crate::limits::ATTRIBUTES_MAX;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Numeric,
    Nominal,
    Binary,
}

const KINDS: [(Kind, &str); 3] = [(Kind::Numeric, "numeric"), (Kind::Nominal, "nominal"), (Kind::Binary, "binary")];

/// One feature.
#[derive(Clone, Default)]
pub(crate) struct Attribute {
    pub kind: Kind,
    /// Without its type and index.
    fields: Metadata,
}

impl Attribute {
    pub fn new(kind: Kind) -> Self {
        Self { kind, fields: Metadata::new() }
    }

    /// A nominal attribute whose values have no names.
    pub fn counted(values: usize) -> Self {
        Self::new(Kind::Nominal).with("num_vals", values)
    }

    pub fn of(column: &StructField) -> Option<Self> {
        let fields = column.metadata.get(KEY)?.as_object()?;
        let kind = KINDS.iter().find(|(_, name)| fields.get("type").is_some_and(|kind| kind == name));
        Some(Self::read(kind.map_or(Kind::Numeric, |(kind, _)| *kind), fields))
    }

    fn read(kind: Kind, fields: &Metadata) -> Self {
        let known: &[&str] = match kind {
            Kind::Numeric => &["name", "min", "max", "std", "sparsity"],
            Kind::Nominal => &["name", "ord", "num_vals", "vals"],
            Kind::Binary => &["name", "vals"],
        };
        let fields = known.iter().filter_map(|key| Some(((*key).to_owned(), fields.get(*key)?.clone())));
        Self { kind, fields: fields.collect() }
    }

    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(key.to_owned(), value.into());
        self
    }

    pub fn name(&self) -> Option<&str> {
        self.fields.get("name")?.as_str()
    }

    pub fn values(&self) -> Option<Vec<String>> {
        self.fields.get("vals")?.as_array()?.iter().map(|value| Some(value.as_str()?.to_owned())).collect()
    }

    /// The number of categories, if they have no names.
    pub fn count(&self) -> Option<usize> {
        if self.kind == Kind::Binary { Some(2) } else { self.fields.get("num_vals")?.as_u64()?.try_into().ok() }
    }

    pub fn metadata(mut self) -> Value {
        if self.kind != Kind::Numeric {
            self.fields.insert("type".to_owned(), KINDS[self.kind as usize].1.into());
        }
        json!({ KEY: self.fields })
    }
}

pub(crate) fn check_count(count: usize) -> Result<usize, SparkError> {
    let refused = || SparkError::unsupported(format!("metadata for more than {ATTRIBUTES_MAX} features"));
    if count <= ATTRIBUTES_MAX { Ok(count) } else { Err(refused()) }
}

/// The size of a column's vectors, if it is known.
pub(crate) fn size(column: &StructField) -> Option<usize> {
    column.metadata.get(KEY)?.get("num_attrs")?.as_u64()?.try_into().ok()
}

/// The features of a column of vectors with this size. Those that it does not describe are numeric.
pub(crate) fn features(column: &StructField, size: usize) -> Result<Vec<Attribute>, SparkError> {
    let mut features = vec![Attribute::default(); check_count(size)?];
    for (kind, name) in KINDS {
        let listed = column.metadata.get(KEY).and_then(|group| group["attrs"][name].as_array());
        for fields in listed.into_iter().flatten().filter_map(Value::as_object) {
            let index = fields.get("idx").and_then(Value::as_u64).and_then(|index| usize::try_from(index).ok());
            if let Some(feature) = index.and_then(|index| features.get_mut(index)) {
                *feature = Attribute::read(kind, fields);
            }
        }
    }
    Ok(features)
}

/// The metadata of vectors of which at most the size is known.
pub(crate) fn sized(size: Option<usize>) -> Value {
    size.map_or_else(|| json!({}), |size| json!({ KEY: { "num_attrs": size } }))
}

/// The metadata of vectors with these features, which may be only the first ones.
pub(crate) fn group(size: usize, features: Vec<Attribute>) -> Value {
    let mut lists = [const { Vec::new() }; KINDS.len()];
    for (index, feature) in features.into_iter().enumerate() {
        if feature.kind != Kind::Numeric || !feature.fields.is_empty() {
            lists[feature.kind as usize].push(Value::from(feature.with("idx", index).fields));
        }
    }
    let lists = KINDS.iter().zip(lists).filter(|(_, list)| !list.is_empty());
    let mut metadata = sized(Some(size));
    metadata[KEY]["attrs"] = lists.map(|((_, name), list)| (*name, list)).collect();
    metadata
}
