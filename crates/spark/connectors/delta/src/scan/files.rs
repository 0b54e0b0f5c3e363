//! Scans files that the log names as Parquet files, without a loaded version. Workers can run its plans.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use andiron_connectors::formats::files::IgnoredFiles;
use andiron_connectors::formats::files::parquet::scan::ParquetScan;
use andiron_connectors::formats::files::paths::FoundFile;
use andiron_connectors::formats::files::scan::{TableFile, may_pass};
use andiron_execution::codec::Plan;
use andiron_execution::table_scan::{Planned, table_scan};
use andiron_functions::scalar::cast::{CastRules, cast_array};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_store::{Location, remote_error};
use andiron_values::datetime::Zone;
use andiron_values::limits::DELTA_REQUESTS_CONCURRENT_MAX;
use andiron_values::{SparkError, types};
use arrow::array::{ArrayRef, StringViewArray};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::{DFSchema, Result, ScalarValue, project_schema};
use datafusion::datasource::TableType;
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, ident};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStoreExt;
use parquet::arrow::arrow_reader::{RowSelection, RowSelector};
use roaring::RoaringTreemap;
use url::Url;

use crate::commit::TableState;
use crate::data_file::{DataFile, DeletionVector, object};
use crate::log::Table;
use crate::partition_values::is_utc;
use crate::{features, mapping, schema};

/// How the files of a table are read.
#[derive(Debug)]
pub(crate) struct Reader {
    root: Location,
    url: Url,
    /// The columns in the files by their logical names; empty without column mapping.
    physical: HashMap<String, FieldRef>,
    /// Of partition values that have none.
    zone: Zone,
    ignored: IgnoredFiles,
}

impl Reader {
    /// Reads with the columns of a loaded version.
    pub(crate) fn new(table: &Table, zone: Zone, ignored: IgnoredFiles) -> Result<Arc<Self>, SparkError> {
        let (state, url) = (TableState::of(table)?, table.table_url().clone());
        features::check_readable(url.as_str(), &state.protocol)?;

        let mut physical = HashMap::new();
        if mapping::is_mapped(&state.configuration())? {
            let columns = state.schema()?;
            let stored = mapping::file_schema(&columns)?;
            physical.extend(columns.fields.into_iter().map(|field| field.name).zip(stored.fields().iter().cloned()));
        }
        Ok(Arc::new(Self { root: table.log.root(), url, physical, zone, ignored }))
    }

    fn physical<'a>(&'a self, column: &'a FieldRef) -> &'a FieldRef {
        self.physical.get(column.name()).unwrap_or(column)
    }

    /// None unless the file has a partition value for the column. The table's partitioning may have been another.
    fn partition_value(&self, file: &DataFile, column: &FieldRef) -> Result<Option<ScalarValue>, SparkError> {
        let (name, mut values) = (self.physical(column).name(), file.partition_values.iter().flatten());
        let Some((_, text)) = values.find(|(key, _)| schema::same_name(key, name)) else { return Ok(None) };

        let text: ArrayRef = Arc::new(StringViewArray::from(vec![text.as_deref().filter(|text| !text.is_empty())]));
        let rules = CastRules { ansi: true, zone: if is_utc(&file.path) { Zone::UTC } else { self.zone } };
        let value = cast_array(&text, &types::to_arrow(&types::from_arrow(column)?)?, rules)?;
        Ok(Some(ScalarValue::try_from_array(&value, 0)?))
    }

    /// Finds the file and the rows to read in it. None if it cannot be read and that is ignored.
    async fn open(&self, rows: &FileRows) -> Result<Option<(FoundFile, Option<RowSelection>)>, SparkError> {
        let FileRows { file, only, .. } = rows;
        let (location, has_vector) = (file.location(&self.root)?, file.deletion_vector.is_some() || only.is_some());
        if let Some(size) = file.size.filter(|_| !has_vector) {
            return Ok(Some((FoundFile::new(location, size), None)));
        }

        let (store, key) = object(&location)?;
        let found = match store.head(&key).await {
            Err(object_store::Error::NotFound { .. }) if self.ignored.missing => return Ok(None),
            found => found.map_err(remote_error)?,
        };
        let mut selection = None;
        if has_vector {
            let footer = match DFParquetMetadata::new(&*store, &found).fetch_metadata().await {
                Err(_) if self.ignored.corrupt => return Ok(None),
                footer => footer?,
            };
            let count = footer.file_metadata().num_rows().unsigned_abs();
            let mut skipped = RoaringTreemap::new();
            if let Some(only) = only {
                skipped.insert_range(0..count);
                skipped -= only.read(&self.root).await?;
            }
            if let Some(deleted) = &file.deletion_vector {
                skipped |= deleted.read(&self.root).await?;
            }
            selection = Some(without(&skipped, count));
        }
        Ok(Some((FoundFile::new(location, found.size), selection)))
    }
}

/// Selects the others of so many rows.
fn without(skipped: &RoaringTreemap, count: u64) -> RowSelection {
    let mut next = 0;
    let runs = skipped.iter().take_while(|&index| index < count).chain([count]).flat_map(|index| {
        let kept = index - std::mem::replace(&mut next, index + 1);
        [RowSelector::select(kept as usize), RowSelector::skip(usize::from(index < count))]
    });
    runs.collect()
}

/// The rows of a file that its deletion vector leaves.
#[derive(Debug, Clone)]
pub(crate) struct FileRows {
    pub(crate) file: DataFile,
    /// Restricts them to those in this vector.
    pub(crate) only: Option<DeletionVector>,
    /// Further columns, which have one value in all these rows.
    pub(crate) constants: Vec<(&'static str, ScalarValue)>,
}

impl From<DataFile> for FileRows {
    fn from(file: DataFile) -> Self {
        Self { file, only: None, constants: Vec::new() }
    }
}

/// A table of the rows of some files. A column that a file lacks is null.
#[derive(Debug, Clone)]
pub(crate) struct FileScan {
    pub(crate) reader: Arc<Reader>,
    pub(crate) files: Arc<[FileRows]>,
    pub(crate) schema: SchemaRef,
    /// The column of the schema that has the URL of each row's file.
    pub(crate) file_column: Option<String>,
}

/// Files with their values of the columns that are not read from them.
type Group<'a> = Vec<(&'a FileRows, Vec<ScalarValue>)>;

impl TableProvider for FileScan {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    table_scan!(planned);
}

impl FileScan {
    pub(super) fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let output = project_schema(&self.schema, projection)?;
            let mut plans = Vec::new();
            for (constant, files) in self.groups(&output, state, filters).map_err(SparkError::into_datafusion)? {
                let plan = self.plan(&output, &constant, files, limit, state).await;
                plans.push(plan.map_err(SparkError::into_datafusion)?);
            }
            if plans.is_empty() { Ok(Arc::new(EmptyExec::new(output)) as Plan) } else { UnionExec::try_new(plans) }
        })
    }

    /// The files that may pass the filters, by the indexes of the columns that are constant in them.
    fn groups(
        &self,
        output: &Schema,
        state: &dyn Session,
        filters: &[Expr],
    ) -> Result<BTreeMap<Vec<usize>, Group<'_>>, SparkError> {
        let mut groups = BTreeMap::<_, Group<'_>>::new();
        for rows in self.files.iter() {
            let (mut constant, mut values) = (Vec::new(), Vec::new());
            for (index, column) in output.fields().iter().enumerate() {
                if let Some(value) = self.constant(rows, column)? {
                    constant.push(index);
                    values.push(with_type(value, column.data_type())?);
                }
            }
            if filters.is_empty() || may_pass(state, filters, &Arc::new(output.project(&constant)?), &values)? {
                groups.entry(constant).or_default().push((rows, values));
            }
        }
        Ok(groups)
    }

    fn constant(&self, rows: &FileRows, column: &FieldRef) -> Result<Option<ScalarValue>, SparkError> {
        if self.file_column.as_ref() == Some(column.name()) {
            return Ok(Some(self.reader.url.join(&rows.file.path).ok().as_ref().map(Url::as_str).into()));
        }
        match rows.constants.iter().find(|(name, _)| name == column.name()) {
            Some((_, value)) => Ok(Some(value.clone())),
            None => self.reader.partition_value(&rows.file, column),
        }
    }

    async fn plan(
        &self,
        output: &Schema,
        constant: &[usize],
        files: Group<'_>,
        limit: Option<usize>,
        state: &dyn Session,
    ) -> Result<Plan, SparkError> {
        let (mut names, mut data, mut constants) = (Vec::new(), Vec::new(), Vec::new());
        for (index, column) in output.fields().iter().enumerate() {
            let physical = self.reader.physical(column);
            let (fields, typed) =
                if constant.contains(&index) { (&mut constants, column) } else { (&mut data, physical) };
            let field = Field::clone(column).with_name(physical.name()).with_data_type(typed.data_type().clone());
            fields.push(Arc::new(field));
            names.push(physical.name());
        }
        let table = TableSchema::builder(Arc::new(Schema::new(data))).with_table_partition_cols(constants).build();
        let order = names.iter().map(|name| table.table_schema().index_of(name)).collect::<Result<_, _>>()?;

        let mut scan = ParquetScan::new(table, false);
        scan.ignored = self.reader.ignored;
        let count: Option<usize> = files.iter().map(|(rows, _)| rows.file.rows).sum();
        scan.statistics.num_rows = count.map_or(Precision::Absent, Precision::Inexact);
        let opening = Vec::from_iter(files.iter().map(|(rows, _)| self.reader.open(rows)));
        let opened: Vec<_> =
            futures::stream::iter(opening).buffered(DELTA_REQUESTS_CONCURRENT_MAX).try_collect().await?;
        for (opened, (_, values)) in opened.into_iter().zip(files) {
            if let Some((file, selection)) = opened {
                scan.add(&TableFile { file, values }, selection, state)?;
            }
        }

        let plan = scan.plan(Some(order), limit, state)?;
        Ok(if self.reader.physical.is_empty() { plan } else { with_logical_names(plan, output, state)? })
    }
}

fn with_type(value: ScalarValue, data_type: &DataType) -> Result<ScalarValue> {
    match data_type {
        DataType::Dictionary(keys, values) => {
            Ok(ScalarValue::Dictionary(keys.clone(), Box::new(value.cast_to(values)?)))
        }
        plain => value.cast_to(plain),
    }
}

/// Renames columns, and by Spark's cast, which goes by position, their nested fields.
fn with_logical_names(plan: Plan, output: &Schema, state: &dyn Session) -> Result<Plan> {
    let stored = DFSchema::try_from(plan.schema())?;
    let columns = stored.fields().iter().zip(output.fields()).map(|(physical, logical)| {
        let (mut value, data_type) = (ident(physical.name()), logical.data_type());
        if physical.data_type() != data_type {
            let kernel = ScalarKernel::Cast(data_type.clone(), CastRules { ansi: false, zone: Zone::UTC });
            value = SparkFunction::call("cast", kernel, data_type.clone(), vec![value]);
        }
        Ok((state.create_physical_expr(value, &stored)?, logical.name().clone()))
    });
    Ok(Arc::new(ProjectionExec::try_new(columns.collect::<Result<Vec<_>>>()?, plan)?))
}
