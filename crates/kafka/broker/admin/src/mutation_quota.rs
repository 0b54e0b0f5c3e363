//! `controller_mutation_rate` (KIP-599): the quota of partitions that a client creates and deletes.

use andiron_broker_handlers::call::Call;
use andiron_broker_partitions::topics::MetadataCache;

/// What is said of a topic that is not changed now.
pub(crate) const OVER_QUOTA: &str = "The throttling quota has been exceeded.";

/// Keeps those of the topics whose partitions their client may make or delete now (KIP-599), and gives back the others and for
/// how many milliseconds to wait. Only requests from version `strict_from` on can be refused.
pub(crate) fn within_quota<T>(
    call: &Call<'_>,
    topics: &mut Vec<T>,
    strict_from: i16,
    partitions: impl Fn(&MetadataCache, &T) -> usize,
) -> (Vec<T>, i32) {
    let snapshot = call.snapshot();
    let who = (&*call.session.principal.name, call.client_id.as_str());
    let mut wait = 0;
    let refused = topics.extract_if(.., |topic| {
        let count = partitions(&snapshot, topic);
        let change = call.context().quotas.change(&snapshot.image, who, count, call.version >= strict_from, call.now);
        wait = wait.max(change.unwrap_or_else(|ms| ms));
        change.is_err()
    });
    let refused = refused.collect();
    (refused, call.wait(wait))
}
