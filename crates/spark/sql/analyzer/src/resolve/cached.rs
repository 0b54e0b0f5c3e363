//! Finds the cached relations of a plan. As in Spark they are resolved like any other, and their rows are used only if
//! their names still mean the same.

use std::sync::Arc;

use andiron_catalog::cache::{CacheKey, Source};
use andiron_connector_api::connector::Pending;
use andiron_plan::spec::Relation;
use andiron_planner::Resolved;
use andiron_values::SparkError;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{Hidden, Names, Resolver};
use crate::session::ResolverSession;

/// Collects what the names and paths of a relation are bound to. Clones share the list.
#[derive(Debug, Clone, Default)]
pub(super) struct Sources(Arc<Mutex<Vec<Source>>>);

impl Sources {
    pub(super) fn add(&self, sources: impl IntoIterator<Item = Source>) {
        let mut known = self.0.lock();
        let new: Vec<_> = sources.into_iter().filter(|source| !known.contains(source)).collect();
        known.extend(new);
    }

    pub(super) fn list(&self) -> Vec<Source> {
        self.0.lock().clone()
    }
}

/// Like [`super::stored`], and returns the key under which the relation would be cached.
pub fn keyed<'a>(session: &'a ResolverSession, relation: &'a Relation) -> Pending<'a, (Resolved, CacheKey)> {
    Box::pin(async move {
        let names = Names { is_stored: true, ..Names::default() };
        let rows = Resolver::new(session)?.uncached(relation, &names, 0).await?.0;
        Ok((rows, CacheKey::new(relation, names.sources.list())))
    })
}

impl Resolver<'_> {
    pub(super) fn cached<'b>(
        &'b self,
        relation: &'b Relation,
        names: &'b Names,
        depth: usize,
    ) -> BoxFuture<'b, Result<(Resolved, Hidden), SparkError>> {
        Box::pin(async move {
            let own = Names { sources: Sources::default(), ..names.clone() };
            let (mut rows, hidden) = self.uncached(relation, &own, depth).await?;
            names.sources.add(own.sources.list());

            if let Some(entry) = self.session.catalog().cache.get(&CacheKey::new(relation, own.sources.list()))
                && entry.relation.schema()? == rows.schema()?
                && !rows.is_streaming()
            {
                rows.plan = entry.rows.mark(self.in_local_partitions(&rows.plan).unwrap_or(rows.plan));
            }
            Ok((rows, hidden))
        })
    }
}
