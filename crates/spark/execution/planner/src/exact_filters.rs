//! Marks a table that alone decides the filters which it calls exact.
//!
//! The optimizer evaluates the filters of all other tables again, because those of libraries promise more than they do.

use std::any::Any;
use std::sync::Arc;

use andiron_operators::table_scan::{Planned, table_scan};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::{TableType, source_as_provider};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableScan};

#[derive(Debug)]
pub struct ExactFilters(pub Arc<dyn TableProvider>);

impl ExactFilters {
    pub(crate) fn is_source_of(scan: &TableScan) -> bool {
        source_as_provider(&scan.source).is_ok_and(|table| (&*table as &dyn Any).is::<Self>())
    }

    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        self.0.scan(state, projection, filters, limit)
    }
}

impl TableProvider for ExactFilters {
    fn schema(&self) -> SchemaRef {
        self.0.schema()
    }

    fn table_type(&self) -> TableType {
        self.0.table_type()
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        self.0.supports_filters_pushdown(filters)
    }

    table_scan!(planned);
}
