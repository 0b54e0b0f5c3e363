//! The columns of a projection that is being built.

use std::sync::Arc;

use andiron_plan::spec::{self};
use andiron_plan::types::Metadata;
use andiron_planner::identity::Identity;
use andiron_planner::resolved::OutputColumn;
use andiron_values::{SparkError, types};
use arrow::datatypes::DataType;

use super::scope::{Scope, Typed, column};

/// A column of a projection that is being built: its value and its attributes.
pub struct Item {
    pub value: Typed,
    pub name: String,
    pub qualifiers: Vec<String>,
    pub identity: Identity,
    pub metadata: Arc<Metadata>,
    pub interval_fields: Option<types::IntervalFields>,
    pub udt: Option<Arc<spec::DataType>>,
}

impl Item {
    pub fn new(name: impl Into<String>, value: Typed) -> Self {
        Self {
            value,
            name: name.into(),
            qualifiers: Vec::new(),
            identity: Default::default(),
            metadata: Arc::default(),
            interval_fields: None,
            udt: None,
        }
    }

    /// An input column, unchanged.
    pub fn kept(source: &OutputColumn, data_type: DataType) -> Self {
        Self {
            value: Typed { expr: column(&source.internal), data_type },
            name: source.name.clone(),
            qualifiers: source.qualifiers.clone(),
            identity: source.identity.clone(),
            metadata: source.metadata.clone(),
            interval_fields: source.interval_fields,
            udt: source.udt.clone(),
        }
    }
}

impl Scope<'_> {
    pub fn column_value(&self, source: &OutputColumn) -> Result<Typed, SparkError> {
        Ok(Typed { expr: column(&source.internal), data_type: self.type_of(source)? })
    }

    /// The item for an expression and its resolved value.
    pub fn item(&self, name: String, expr: &spec::Expr, value: Typed) -> Result<Item, SparkError> {
        let computed = if let spec::Expr::Alias { expr, .. } = expr { &**expr } else { expr };
        let declared = self.with_interval_fields([computed], &value.data_type);
        let interval_fields = declared.as_ref().and_then(types::interval_fields);
        Ok(Item {
            metadata: Arc::new(self.metadata_of(expr)?),
            interval_fields,
            udt: declared.filter(|_| interval_fields.is_none()).map(Arc::new),
            ..Item::new(name, value)
        })
    }

    /// All input columns, unchanged.
    pub fn kept_items(&self) -> Result<Vec<Item>, SparkError> {
        self.columns.iter().map(|c| Ok(Item::kept(c, self.type_of(c)?))).collect()
    }
}
