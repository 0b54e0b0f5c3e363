//! ALTER COLUMN .. SYNC IDENTITY: moves the high-water mark past the values that were inserted explicitly.

use andiron_plan::spec::Expr;
use andiron_tables::relations::projected;
use andiron_values::{SparkError, settings};
use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use futures::TryStreamExt;

use super::Altered;
use super::columns::find;
use crate::identity::{self, Identity};
use crate::replace;
use crate::scan::Scan;

impl Altered<'_> {
    pub(super) async fn sync_identity(&mut self, name: &[String]) -> Result<(), SparkError> {
        let (fields, index) = find(&mut self.schema, name)?;
        let column = &mut fields[index];
        let Some(identity) = Identity::of(column)? else {
            let message = format!("SYNC IDENTITY needs an IDENTITY column, and {} is none.", name.join("."));
            return Err(identity::error("ALTER_NON_IDENTITY_COLUMN", "429BQ", message));
        };

        let session = self.session;
        let furthest = Expr::function(if identity.ascends() { "max" } else { "min" }, vec![Expr::attribute(name)]);
        let rows = replace::rows(session, self.table, None, Scan::default()).await?;
        let rows = session.resolved_over(rows, |rows| projected(rows, vec![furthest])).await?;
        let batches: Vec<_> = session.run(&rows).await?.try_collect().await?;
        let used = batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>()).flatten().next();
        let may_lower = session.conf().value(settings::DELTA_SYNC_LOWERS_IDENTITY);
        used.map_or(Ok(()), |used| identity.mark(column, used, may_lower))
    }
}
