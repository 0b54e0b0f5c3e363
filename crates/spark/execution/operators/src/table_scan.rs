//! `TableProvider::scan` of our tables, without `async_trait`.
//!
//! The compiler proves for every boxed future that it is `Send`. With the lifetime bounds that `async_trait` writes, it
//! does so again for each method, and a proof about DataFusion's plans takes seconds; without bounds it caches the
//! first. Methods of our own traits return a `BoxFuture<'a, _>` for the same reason.

/// Defines the method `scan`, which delegates to an inherent method with one lifetime.
#[macro_export]
macro_rules! table_scan {
    ($planned:ident) => {
        fn scan<'s, 'state, 'columns, 'filters, 'future>(
            &'s self,
            state: &'state dyn $crate::table_scan::Session,
            projection: Option<&'columns Vec<usize>>,
            filters: &'filters [$crate::table_scan::Expr],
            limit: Option<usize>,
        ) -> $crate::table_scan::Planned<'future>
        where
            's: 'future,
            'state: 'future,
            'columns: 'future,
            'filters: 'future,
            Self: 'future,
        {
            self.$planned(state, projection, filters, limit)
        }
    };
}

#[doc(hidden)]
pub use datafusion_catalog::Session;
#[doc(hidden)]
pub use datafusion_expr::Expr;
pub use table_scan;

/// The plan of a scan.
pub type Planned<'a> = futures::future::BoxFuture<
    'a,
    datafusion_common::Result<std::sync::Arc<dyn datafusion_physical_plan::ExecutionPlan>>,
>;
