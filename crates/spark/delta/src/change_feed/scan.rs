//! deltalake's scan of the change data feed. For workers, its scans of files are replaced with ours.

use std::sync::Arc;

use andiron_connectors::formats::files::parquet::scan::{ParquetScan, config_of, files_of};
use andiron_connectors::formats::files::paths::FoundFile;
use andiron_connectors::formats::files::scan::TableFile;
use andiron_execution::cluster::is_for_workers;
use andiron_execution::codec::Plan;
use andiron_execution::table_scan::{Planned, table_scan};
use andiron_store::Location;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::datasource::TableType;
use datafusion::datasource::physical_plan::parquet::ParquetAccessPlan;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::empty::EmptyExec;
use deltalake::delta_datafusion::DeltaCdfTableProvider;
use object_store::path::Path as Key;

#[derive(Debug)]
pub(super) struct Changes {
    pub(super) rows: DeltaCdfTableProvider,
    pub(super) root: Location,
}

impl TableProvider for Changes {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }

    fn table_type(&self) -> TableType {
        self.rows.table_type()
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        self.rows.supports_filters_pushdown(filters)
    }

    table_scan!(planned);
}

impl Changes {
    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        let plan = self.rows.scan(state, projection, filters, limit);
        Box::pin(async move { plan.await?.transform_up(|node| self.replaced(node, state)).data() })
    }

    /// The predicate of a scan is dropped, because a filter above it has the same.
    fn replaced(&self, node: Plan, state: &dyn Session) -> Result<Transformed<Plan>> {
        let Some((files, config)) = node.downcast_ref().and_then(|files| Some((files, config_of(files)?))) else {
            return Ok(Transformed::no(node));
        };
        // A scan without files has no partition, but a sort that is moved down to it asks for one.
        if config.file_groups.is_empty() {
            return Ok(Transformed::yes(Arc::new(EmptyExec::new(node.schema()))));
        }
        // An access plan selects the changes of a deletion vector.
        if !is_for_workers(state.config())
            || files_of(files).any(|file| file.extension::<ParquetAccessPlan>().is_some())
        {
            return Ok(Transformed::no(node));
        }
        let mut scan = ParquetScan::new(config.file_source.table_schema().clone(), true);
        for file in files_of(files) {
            let location = self.root.join(Key::from_url_path(file.path())?.as_ref());
            let (file, values) = (FoundFile::new(location, file.object_meta.size), file.partition_values.clone());
            scan.add(&TableFile { file, values }, None, state)?;
        }
        scan.plan(None, None, state).map(Transformed::yes)
    }
}
