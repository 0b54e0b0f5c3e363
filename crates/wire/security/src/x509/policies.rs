//! Certificate policies (RFC 5280, section 6.1). Any policy will do, but an authority can demand that there is one.

use std::collections::BTreeSet;

use super::Certificate;
use super::extensions::{ANY_POLICY, Id};

/// Whether a path, with the peer's certificate first and without the trusted one, has the policy that it needs.
pub(super) fn are_satisfied(path: &[&Certificate<'_>]) -> bool {
    // The policies that the next certificate can continue, and how many may still follow before each rule applies.
    let mut expected = BTreeSet::from([ANY_POLICY]);
    let [mut until_required, mut until_no_mapping, mut until_no_any] = [u32::MAX; 3];

    for (depth, certificate) in path.iter().enumerate().rev() {
        let extensions = &certificate.extensions;
        if extensions.has_critical_qualifiers && !expected.is_empty() {
            return false;
        }
        let counts = depth == 0 || !certificate.is_self_issued();
        let continues =
            |policy: &Id<'_>| *policy != ANY_POLICY && (expected.contains(policy) || expected.contains(ANY_POLICY));
        let mut valid: BTreeSet<_> = extensions.policies.iter().copied().filter(continues).collect();
        if extensions.policies.contains(&ANY_POLICY) && (until_no_any > 0 || !counts) {
            valid.append(&mut expected);
        }

        let mappings = if depth == 0 || valid.is_empty() { &[][..] } else { &extensions.policy_mappings };
        if mappings.iter().any(|(from, to)| *from == ANY_POLICY || *to == ANY_POLICY) {
            return false;
        }
        expected = valid.iter().copied().filter(|policy| mappings.iter().all(|(from, _)| from != policy)).collect();
        if until_no_mapping > 0 {
            let applies = |from| valid.contains(from) || valid.contains(ANY_POLICY);
            expected.extend(mappings.iter().filter(|(from, _)| applies(from)).map(|(_, to)| *to));
        }

        for (remaining, limit) in [
            (&mut until_required, extensions.require_policy_after),
            (&mut until_no_mapping, extensions.inhibit_mapping_after),
            (&mut until_no_any, extensions.inhibit_any_policy_after),
        ] {
            *remaining = remaining.saturating_sub(counts.into()).min(limit.unwrap_or(u32::MAX));
        }
    }
    until_required > 0 || !expected.is_empty()
}
