//! Logs denied operations in the words of Kafka's `kafka.authorizer.logger`, at a bounded rate.

use parking_lot::Mutex;

use andiron_metadata::acl::{Rule, USER_PREFIX, host_text};
use andiron_protocol::messages::ApiKey;

use super::{Operation, Resource, UserRequest};
use crate::limits::{DENIALS_LOGGED_PER_SECOND_MAX, LOGGED_NAME_CHARS_MAX};

/// The second of the last denial, and the number of denials in it.
#[derive(Default)]
pub(super) struct DenialLog(Mutex<(i64, usize)>);

impl DenialLog {
    pub(super) fn log(&self, request: &UserRequest, operation: Operation, resource: Resource<'_>, rule: &Rule<'_>) {
        let count = self.count(request.now / 1_000);
        if count == DENIALS_LOGGED_PER_SECOND_MAX + 1 {
            tracing::warn!(limit = DENIALS_LOGGED_PER_SECOND_MAX, "further denials of this second are not logged");
        }
        if count > DENIALS_LOGGED_PER_SECOND_MAX {
            return;
        }

        let (user, host) = (printable(&request.user), host_text(request.address));
        let (kind, name) = (resource.kind(), printable(resource.name()));
        let api = ApiKey::try_from(request.api).map_or_else(|_| request.api.to_string(), |api| format!("{api:?}"));
        let rule = match rule {
            Rule::Deny(acl) => {
                let [name, principal, host] =
                    [&acl.resource_name, &acl.principal, &acl.host].map(|text| printable(text));
                format!("MatchingAcl(resourceName={name}, principal={principal}, host={host})")
            }
            _ => "DefaultDeny".to_owned(),
        };
        tracing::info!(
            "Principal = {USER_PREFIX}{user} is Denied operation = {operation} from host = {host} on resource = \
             {kind:?}:LITERAL:{name} for request = {api} with resourceRefCount = 1 based on rule {rule}"
        );
    }

    fn count(&self, second: i64) -> usize {
        let mut last = self.0.lock();
        *last = if second > last.0 { (second, 1) } else { (last.0, last.1 + 1) };
        last.1
    }
}

/// Clients choose names, which may be long or contain line breaks.
fn printable(name: &str) -> String {
    name.escape_debug().take(LOGGED_NAME_CHARS_MAX).collect()
}
