//! A version as its files describe it, for readers that do not know the query.

use andiron_store::Location;
use andiron_values::SparkError;
use arrow::datatypes::Fields;

use super::StateStore;
use super::shards::NewResources;
use crate::directory::{Directory, FileId, Listing};
use crate::manifest::{Operator, TableTypes};
use crate::resources::Resources;
use crate::spec::{Details, OperatorSpec, TableSpec};
use crate::table::Table;
use crate::{errors, fields};

#[derive(Debug)]
pub struct StoredVersion {
    pub operators: Vec<StoredOperator>,
    pub(super) checkpoint: Location,
    pub(super) file: FileId,
    pub(super) listing: Listing,
    /// As in the manifest.
    pub(super) described: Vec<Operator>,
    pub(super) oldest: i64,
}

/// What [`OperatorSpec`] has declared.
#[derive(Debug)]
pub struct StoredOperator {
    pub name: String,
    pub signature: Vec<(String, String)>,
    pub details: Option<Details>,
    pub tables: Vec<StoredTable>,
}

#[derive(Debug)]
pub struct StoredTable {
    pub name: String,
    pub keys: Fields,
    pub values: Fields,
}

impl StoredVersion {
    /// Reads the manifest of a version. None if the checkpoint has no state at all, or a rewind has emptied it.
    pub async fn find(checkpoint: &Location, version: i64) -> Result<Option<Self>, SparkError> {
        let directory = Directory::new(checkpoint);
        let listing = directory.list().await?;
        let latest = listing.files(version).next_back();
        let file = match latest {
            Some(file) => file,
            None if version > 0 && version == listing.empty_version => return Ok(None),
            None if !listing.attempts.is_empty() => return Err(errors::missing_file(&directory.location(), version)),
            None if listing.has_spark_state => return Err(errors::written_by_spark(&directory.location())),
            None => return Ok(None),
        };

        let content = directory.read(file).await?;
        let described = content.manifest.operators.clone();
        let operators = described.iter().map(StoredOperator::parse).collect::<Option<_>>();
        let operators = operators.ok_or_else(|| content.damaged("its manifest has an invalid type"))?;
        let oldest = content.manifest.oldest;
        Ok(Some(Self { operators, checkpoint: checkpoint.clone(), file, listing, described, oldest }))
    }

    /// Loads the tables that have no shards.
    pub(super) async fn open(
        &self,
        resources: NewResources<'_>,
    ) -> Result<(StateStore, Vec<OperatorSpec>), SparkError> {
        let specs: Vec<_> = self.operators.iter().map(StoredOperator::unnamed_spec).collect();
        let mut store = StateStore::open(&self.checkpoint, &specs, 0, 1, resources).await?;
        store.operators.clone_from(&self.described);
        store.load(self.file, &self.listing).await?;
        Ok((store, specs))
    }

    /// Loads all tables, and returns one. Its codecs have the types of the [`StoredTable`].
    pub async fn load(
        &self,
        operator: usize,
        table: usize,
        resources: impl Fn() -> Box<dyn Resources> + Sync,
    ) -> Result<Table, SparkError> {
        let (mut store, specs) = self.open(&resources).await?;
        if let Some(spec) = specs.get(operator) {
            store.gather(operator, &spec.tables, &resources).await?;
        }

        let found = store.tables.into_iter().nth(operator).and_then(|tables| tables.into_iter().nth(table));
        found.ok_or_else(|| SparkError::internal(format!("the operator {operator} has no table {table}")))
    }
}

impl StoredOperator {
    fn parse(operator: &Operator) -> Option<Self> {
        let table = |table: &TableTypes| {
            let names = &mut table.names.as_slice();
            let (keys, values) =
                (fields::parse(&table.keys, names, "key")?, fields::parse(&table.values, names, "value")?);
            Some(StoredTable { name: table.name.clone(), keys, values })
        };
        let tables = operator.tables.iter().map(table).collect::<Option<_>>()?;
        Some(Self {
            name: operator.name.clone(),
            signature: operator.signature.clone(),
            details: operator.details.clone(),
            tables,
        })
    }

    /// Enough of a spec to create the tables.
    fn unnamed_spec(&self) -> OperatorSpec {
        let types = |fields: &Fields| fields.iter().map(|field| field.data_type().clone()).collect();
        let table =
            |table: &StoredTable| TableSpec { name: "", keys: types(&table.keys), values: types(&table.values) };
        OperatorSpec { name: "", signature: Vec::new(), tables: self.tables.iter().map(table).collect() }
    }
}

/// What the next versions say about their operators.
impl StateStore {
    /// Names the keys and values of an operator's first tables.
    pub fn name_columns(&mut self, operator: usize, names: &[Vec<String>]) {
        let tables = self.operators[operator].tables.iter_mut().zip(&self.tables[operator]);
        for ((described, table), names) in tables.zip(names) {
            let (keys, values) = (table.key_codec(), table.value_codec());
            described.names.clear();
            for (name, data_type) in names.iter().zip(keys.types().iter().chain(values.types())) {
                fields::push_names(name, data_type, &mut described.names);
            }
        }
    }

    /// Gives an operator a spec that fits its tables, without names for their columns.
    pub fn describe(&mut self, operator: usize, spec: &OperatorSpec, details: Details) -> Result<(), SparkError> {
        let (new, described) = (Operator::new(spec)?, &mut self.operators[operator]);
        *described = Operator { details: Some(details), shards: std::mem::take(&mut described.shards), ..new };
        Ok(())
    }

    /// Makes the next version start a new chain, after the caller has replaced tables. No operator may have shards.
    pub fn start_chain(&mut self) {
        self.file = None;
    }
}
