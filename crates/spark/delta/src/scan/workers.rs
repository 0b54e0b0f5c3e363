//! Plans the scan of a table as one of Parquet files, which workers can run without the log. deltalake, whose own
//! operator cannot be sent, still selects the files and reads their deletion vectors.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use andiron_connectors::formats::files::parquet::scan::{ParquetScan, config_of, files_of};
use andiron_connectors::formats::files::paths::FoundFile;
use andiron_connectors::formats::files::scan::TableFile;
use andiron_execution::codec::{Plan, external};
use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue, internal_datafusion_err, project_schema};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::logical_expr::{Expr, ident};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::projection::ProjectionExec;
use deltalake::delta_datafusion::DeltaScanNext;
use deltalake::kernel::{LogicalFileView, StructType};
use object_store::path::Path as Key;
use parquet::arrow::arrow_reader::RowSelection;

use super::{FILE_COLUMN, Filtered};
use crate::active_files::{all_files, raw_paths};
use crate::commit::TableState;
use crate::log::Table;
use crate::{failed, mapping, schema};

/// The files that may have rows which pass some filters.
pub(super) struct Files {
    /// In deltalake's order, each with its URL.
    files: Vec<(LogicalFileView, String)>,
    /// The rows that are not deleted, by the URL of a file with a deletion vector.
    kept: HashMap<String, RowSelection>,
    /// The columns of the files, with physical names at every depth.
    stored: SchemaRef,
}

impl Files {
    /// None if only deltalake can read them, such as files outside the table's directory.
    pub(super) async fn select(scan: &Filtered, state: &dyn Session, filters: &[Expr]) -> Result<Option<Self>> {
        // Without a data column, deltalake would answer from the log and name no files.
        let plan = scan.rows.scan(state, None, filters, None).await?;
        let (mut planned, mut stored) = (Vec::new(), Arc::new(Schema::empty()));
        let visit = plan.apply(|node| {
            if let Some((files, config)) = node.downcast_ref().and_then(|files| Some((files, config_of(files)?))) {
                planned.extend(files_of(files));
                stored = Arc::clone(config.file_schema());
            } else if node.children().is_empty() && !node.is::<EmptyExec>() {
                return Ok(TreeNodeRecursion::Stop);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        // The only partition value is the file's number.
        planned.sort_by_cached_key(|file| file.partition_values.first()?.try_as_str()??.parse::<usize>().ok());
        let files = in_log(&scan.table, &planned).map_err(SparkError::into_datafusion)?;
        let Some(files) = files.filter(|_| visit != TreeNodeRecursion::Stop) else { return Ok(None) };

        let with_vector = Vec::from_iter(files.iter().filter(|(file, _)| file.deletion_vector_descriptor().is_some()));
        let mut kept = HashMap::new();
        if let Some(rows) =
            (&*scan.rows as &dyn Any).downcast_ref::<DeltaScanNext>().filter(|_| !with_vector.is_empty())
        {
            // Unlike deltalake's scan, this fails for a file without a row count in the log.
            for vector in rows.deletion_vectors(state).await.unwrap_or_default() {
                kept.insert(vector.filepath, RowSelection::from_filters(&[vector.keep_mask.into()]));
            }
        }
        Ok(with_vector.iter().all(|(_, url)| kept.contains_key(url)).then_some(Self { files, kept, stored }))
    }

    pub(super) fn plan(
        mut self,
        scan: &Filtered,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        limit: Option<usize>,
    ) -> Result<Plan, SparkError> {
        let (output, definition) = (project_schema(&scan.schema(), projection)?, TableState::of(&scan.table)?);
        if self.files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(output)));
        }
        let (columns, partition_by) = (definition.schema()?, definition.partition_by());
        let is_mapped = mapping::is_mapped(&definition.configuration())?;

        // The physical fields, and the logical names of those that are the same in all rows of a file.
        let (mut names, mut data, mut constants) = (Vec::new(), Vec::new(), Vec::new());
        for field in output.fields() {
            let mapped = schema::field(&columns, field.name()).filter(|_| is_mapped).map(mapping::physical_name);
            let mut physical = Field::clone(field).with_name(mapped.unwrap_or(field.name()));
            names.push(physical.name().clone());
            if field.name() == FILE_COLUMN || partition_by.iter().any(|name| schema::same_name(name, field.name())) {
                constants.push((field.name(), Arc::new(physical)));
                continue;
            }
            if let Some(name) = mapped {
                physical.set_data_type(self.stored.field_with_name(name)?.data_type().clone());
            }
            data.push(physical);
        }
        let constant_fields = Vec::from_iter(constants.iter().map(|(_, field)| Arc::clone(field)));
        let table =
            TableSchema::builder(Arc::new(Schema::new(data))).with_table_partition_cols(constant_fields).build();
        let order = names.iter().map(|name| table.table_schema().index_of(name)).collect::<Result<_, _>>()?;

        let mut files = ParquetScan::new(table, !scan.has_struct_in_map());
        let rows: Option<usize> = self.files.iter().map(|(file, _)| file.num_records()).sum();
        files.statistics.num_rows = rows.map_or(Precision::Absent, Precision::Inexact);
        let (root, types) = (scan.table.log.root(), scan.table.snapshot().map_err(failed)?.schema());
        for (file, url) in &self.files {
            let texts = file.partition_values_map();
            let values = constants.iter().map(|(name, field)| match name.as_str() {
                FILE_COLUMN => with_type(url.as_str().into(), field.data_type()),
                name => with_type(
                    parsed(&types, name, texts.get(field.name()).and_then(Option::as_deref))?,
                    field.data_type(),
                ),
            });
            let file = FoundFile::new(root.join(&*file.path()), file.size().unsigned_abs());
            files.add(&TableFile { file, values: values.collect::<Result<_>>()? }, self.kept.remove(url), state)?;
        }
        let plan = files.plan(Some(order), limit, state)?;
        Ok(if is_mapped { with_logical_names(plan, &output, state)? } else { plan })
    }
}

/// The entries and URLs of planned files; none unless all have relative paths.
fn in_log(table: &Table, planned: &[&PartitionedFile]) -> Result<Option<Vec<(LogicalFileView, String)>>, SparkError> {
    let (all, raw) = (all_files(table)?, raw_paths(table)?);
    let located = all.into_iter().map(|file| {
        let path = file.path().into_owned();
        let url = table.table_url().join(raw.get(&path).unwrap_or(&path)).ok()?;
        let is_below = !path.contains(":/") && path.split('/').all(|part| !matches!(part, "" | "." | ".."));
        is_below.then_some((Key::from_url_path(url.path()).ok()?, (file, String::from(url))))
    });
    let by_key: Option<HashMap<_, _>> = located.collect();
    Ok(by_key.and_then(|mut by_key| planned.iter().map(|file| by_key.remove(file.path())).collect()))
}

/// Parses a partition value as the kernel does for deltalake's scan.
fn parsed(types: &StructType, column: &str, text: Option<&str>) -> Result<ScalarValue> {
    let data_type = types.field(column).and_then(|field| field.data_type().as_primitive_opt());
    let data_type = data_type.ok_or_else(|| internal_datafusion_err!("{column} cannot be a partition column"))?;
    let value = data_type.parse_scalar(text.unwrap_or_default()).and_then(|value| value.to_array(1));
    ScalarValue::try_from_array(&value.map_err(external)?, 0)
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
