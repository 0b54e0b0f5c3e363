//! Continues the state of an earlier run, whose query may have been another. Stored rows are taken as they are if they
//! mean the same, converted if only their form differs, and otherwise refused.

mod columns;
mod details;
mod fit;
mod functions;

use andiron_state::{Details, OperatorSpec, StateStore, StoredOperator, StoredVersion, Table};
use andiron_store::Location;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use datafusion::execution::context::SessionContext;

use self::fit::Fit;
use crate::join;
use crate::resources::table_resources;
use crate::stages::Stage;

pub(crate) struct Restart<'a> {
    checkpoint: &'a Location,
    version: i64,
    /// Empty if there is no state.
    stored: Vec<StoredOperator>,
}

impl<'a> Restart<'a> {
    pub async fn find(checkpoint: &'a Location, version: i64, specs: &[OperatorSpec]) -> Result<Self, SparkError> {
        let has_state = version > 0 && !specs.is_empty();
        let found = if has_state { StoredVersion::find(checkpoint, version).await? } else { None };
        Ok(Self { checkpoint, version, stored: found.map(|found| found.operators).unwrap_or_default() })
    }

    /// Whether conditions on the batch's time may have stood below the stored operators.
    pub fn may_have_moved_time(&self) -> bool {
        self.stored.iter().any(|stored| stored.details.as_ref().is_none_or(|details| details.is_time_moved))
    }

    /// Whether the joins are of the stored kinds and have as many columns, which depends on where the filters stand.
    pub fn has_joins_of(&self, specs: &[OperatorSpec]) -> bool {
        self.stored.iter().zip(specs).filter(|(_, spec)| spec.name == join::NAME).all(|(stored, spec)| {
            stored.signature.iter().map(|(_, value)| value).eq(spec.signature.iter().map(|(_, value)| value))
                && (stored.tables.iter().map(|table| table.values.len()))
                    .eq(spec.tables.iter().map(|table| table.values.len()))
        })
    }

    /// Loads the state for these stages and specs, which are by operator number.
    pub async fn open(
        &self,
        stages: &[&Stage],
        specs: &[OperatorSpec],
        settings: Settings<'_>,
    ) -> Result<StateStore, SparkError> {
        let Settings { context, zone, retained_versions, is_time_moved } = settings;
        let details: Vec<_> = stages.iter().map(|stage| Details { is_time_moved, ..details::of(stage) }).collect();
        let (mut fits, mut expected) = (Vec::new(), specs.to_vec());
        for ((stage, stored), spec) in stages.iter().zip(&self.stored).zip(&mut expected) {
            if stored.name == spec.name {
                fits.push(Fit::new(stage, &details[stage.id], stored, spec));
            }
        }

        let resources = || table_resources(context);
        let mut store =
            StateStore::open(self.checkpoint, &expected, self.version, retained_versions, resources).await?;
        fits.iter().try_for_each(|fit| fit.check(&specs[fit.stage.id]))?;

        if fits.iter().any(Fit::converts) {
            // The next version starts a new chain, from which no shard can be loaded.
            for (id, spec) in expected.iter().enumerate() {
                store.gather(id, &spec.tables, &resources).await?;
            }
        }
        for fit in fits.iter().filter(|fit| fit.converts()) {
            let id = fit.stage.id;
            for (index, (old, spec)) in store.tables(id).iter_mut().zip(&specs[id].tables).enumerate() {
                let mut new = Table::new(spec, resources())?;
                fit.convert(index, old, &mut new, zone)?;
                *old = new;
            }
            store.start_chain();
        }

        for (stage, details) in stages.iter().zip(details) {
            store.describe(stage.id, &specs[stage.id], details)?;
            store.name_columns(stage.id, &stage.column_names());
        }
        Ok(store)
    }
}

pub(crate) struct Settings<'a> {
    pub context: &'a SessionContext,
    /// The session's.
    pub zone: Zone,
    pub retained_versions: i64,
    /// See [`Details::is_time_moved`].
    pub is_time_moved: bool,
}
