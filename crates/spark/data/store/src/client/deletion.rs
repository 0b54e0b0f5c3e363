//! Deletes objects, in bulk where possible. The response may report the failure of single keys, which are sent again.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Error, ObjectStore, Result};
use tokio::time::{Instant, sleep};

use super::diagnosis::denied;
use super::{failure, generic, shortened, transport_error};
use crate::aliases::{self, is_alias, unaliased};
use crate::limits::{BACKOFF, DELETION_KEYS_MAX, REQUESTS_IN_FLIGHT_MAX, RETRY_PERIOD};

/// How the codes of a key begin that may be deleted by another attempt.
const TRANSIENT_CODES: [&str; 6] =
    ["InternalError", "OperationAborted", "RequestTimeout", "ServiceUnavailable", "SlowDown", "Throttl"];

/// Takes one group of keys after the other. A key that does not exist counts as deleted.
pub(super) fn delete(
    store: Arc<dyn ObjectStore>,
    bucket: String,
    in_bulk: bool,
    keys: BoxStream<'static, Result<Path>>,
) -> BoxStream<'static, Result<Path>> {
    let groups = keys.try_chunks(DELETION_KEYS_MAX).map_err(|error| error.1);
    let results = groups.and_then(move |keys| {
        let (store, bucket) = (Arc::clone(&store), bucket.clone());
        async move { Ok(stream::iter(delete_group(&*store, &bucket, in_bulk, keys).await)) }
    });
    results.try_flatten().boxed()
}

async fn delete_group(store: &dyn ObjectStore, bucket: &str, in_bulk: bool, keys: Vec<Path>) -> Vec<Result<Path>> {
    let fits_in_bulk = |key: &Path| in_bulk && fits_in_xml(key.as_ref());
    let (mut pending, unfit): (Vec<_>, Vec<_>) = keys.into_iter().partition(fits_in_bulk);
    let (mut results, mut failures, deadline) = (Vec::new(), 0, Instant::now() + RETRY_PERIOD);
    while !pending.is_empty() {
        let outcomes: Vec<_> = store.delete_stream(stream::iter(pending.clone()).map(Ok).boxed()).collect().await;
        if outcomes.len() != pending.len() {
            // A whole request has failed, and has one outcome for all its keys.
            let known = outcomes.into_iter().filter(|outcome| !outcome.as_ref().is_err_and(is_absent));
            results.extend(known.map(|outcome| outcome.map_err(shortened)));
            break;
        }

        let is_retried = |error: &Error| {
            code(error).is_some_and(|code| TRANSIENT_CODES.iter().any(|start| code.starts_with(start)))
                && Instant::now() < deadline
        };
        for (key, outcome) in std::mem::take(&mut pending).into_iter().zip(outcomes) {
            match outcome {
                Err(error) if is_retried(&error) => pending.push(key),
                outcome => results.push(result(bucket, key, outcome)),
            }
        }
        if !pending.is_empty() {
            failures += 1;
            sleep(BACKOFF.after(failures)).await;
        }
    }

    let singly = stream::iter(unfit).map(|key| async move {
        let outcome = aliases::http::delete(store, &key).await;
        result(bucket, key, outcome)
    });
    results.extend(singly.buffered(REQUESTS_IN_FLIGHT_MAX).collect::<Vec<_>>().await);
    results
}

/// Whether the body of a bulk request can name the key. XML allows neither of these two characters.
fn fits_in_xml(key: &str) -> bool {
    !is_alias(key) && !key.contains(['\u{FFFE}', '\u{FFFF}'])
}

fn result(bucket: &str, key: Path, outcome: Result<Path>) -> Result<Path> {
    let Some(error) = outcome.err().filter(|error| !is_absent(error)) else { return Ok(key) };
    let object = format!("{bucket}/{}", unaliased(key.as_ref()));
    Err(match code(&error) {
        Some(code) if code == "AccessDenied" => generic(denied(&object, &format!("({code}), so it cannot be deleted"))),
        Some(code) => generic(failure(format!("Cannot delete {object} ({code})."))),
        None => shortened(error),
    })
}

fn is_absent(error: &Error) -> bool {
    matches!(error, Error::NotFound { .. }) || code(error).is_some_and(|code| code == "NoSuchKey")
}

/// The code that a response has for one key. `object_store` gives it only in its message.
fn code(error: &Error) -> Option<String> {
    let message = transport_error(error).is_none().then(|| error.to_string())?;
    Some(message.rsplit_once("(code: ")?.1.strip_suffix(')')?.to_owned())
}
