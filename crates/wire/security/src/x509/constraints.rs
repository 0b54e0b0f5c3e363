//! Name constraints: the names for which an authority may issue certificates (RFC 5280, section 4.2.1.10).

use std::mem::discriminant;
use std::net::IpAddr;

use super::Certificate;
use super::extensions::GeneralName::{self, Address, Directory, Dns, Email, Other, Uri};

impl<'a> Certificate<'a> {
    /// Whether all names of a certificate below this authority are permitted, and none is excluded.
    pub(super) fn permits_names_of(&self, issued: &Certificate<'a>) -> bool {
        let (permitted, excluded) = (&self.extensions.permitted, &self.extensions.excluded);
        let is_allowed = |name: &GeneralName<'a>| {
            let same_kind = |base: &&GeneralName<'_>| is_same_kind(name, base);
            let mut permitted = permitted.iter().filter(same_kind).peekable();
            excluded.iter().filter(same_kind).all(|base| is_within(name, base) == Some(false) && !covers(name, base))
                && (permitted.peek().is_none() || permitted.any(|base| is_within(name, base) == Some(true)))
        };
        permitted.is_empty() && excluded.is_empty() || issued.constrained_names().iter().all(is_allowed)
    }

    /// The subject, the alternative names, and what in the subject stands for a missing alternative name.
    fn constrained_names(&self) -> Vec<GeneralName<'a>> {
        let mut names = self.extensions.alternative_names.clone();
        if names.is_empty() {
            names.extend(self.subject.email_addresses().map(|address| Email(address.to_ascii_lowercase())));
        }
        let host = self.subject.common_name().and_then(|name| match name.parse::<IpAddr>() {
            Ok(address) => Some(address.into()),
            Err(_) => is_host_name(&name).then(|| Dns(name.to_ascii_lowercase())),
        });
        let is_missing = |host: &GeneralName<'_>| names.iter().all(|name| !is_same_kind(name, host));
        names.extend(host.filter(is_missing));
        names.extend((!self.subject.is_empty()).then(|| Directory(self.subject.clone())));
        names
    }
}

/// Whether some name of each kind is permitted by all certificates of a path that constrain this kind.
pub(super) fn overlap(path: &[&Certificate<'_>]) -> bool {
    let all = || path.iter().flat_map(|certificate| &certificate.extensions.permitted);
    let is_permitted = |base: &GeneralName<'_>| {
        path.iter().all(|certificate| {
            let mut wider =
                certificate.extensions.permitted.iter().filter(|other| is_same_kind(base, other)).peekable();
            wider.peek().is_none() || wider.any(|other| base == other || is_within(base, other) == Some(true))
        })
    };
    let common: Vec<_> = all().filter(|base| is_permitted(base)).collect();
    all().all(|base| common.iter().any(|other| is_same_kind(base, other)))
}

fn is_same_kind(name: &GeneralName<'_>, other: &GeneralName<'_>) -> bool {
    match (name, other) {
        (Other(tag, _), Other(other, _)) => tag == other,
        _ => discriminant(name) == discriminant(other),
    }
}

/// Unlike Java, this counts a name with a wildcard, since the check of the host accepts it.
fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-*".contains(&byte))
    };
    name.split('.').all(is_label)
}

/// `name` may be a base itself. `None` if the two cannot be compared. The name is then not permitted, and counts as excluded.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    Some(match (name, base) {
        (Directory(name), Directory(base)) => name.is_within(base),
        (Dns(_), Dns(base)) if base.is_empty() => return None,
        (Dns(name), Dns(base)) => is_host_within(name, base) || name.ends_with(&format!(".{base}")),
        (Email(name), Email(base)) if base.contains('@') => name == base,
        (Email(name), Email(base)) => is_host_within(name.rsplit('@').next()?, base),
        (Uri(name), Uri(base)) => is_host_within(host_of(name)?, base),
        (Address(name), Address(base)) if matches!(base.len(), 8 | 32) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let (address, own_mask) =
                name.split_at(if matches!(name.len(), 4 | 16) { name.len() } else { name.len() / 2 });
            let masked = |bytes: &[u8]| bytes.iter().zip(mask).map(|(byte, mask)| byte & mask).collect::<Vec<_>>();
            address.len() == mask.len() && masked(address) == network && mask.starts_with(&masked(own_mask))
        }
        _ => return None,
    })
}

/// A base that begins with a dot stands for all hosts below it.
fn is_host_within(host: &str, base: &str) -> bool {
    if base.starts_with('.') { host.ends_with(base) } else { host == base }
}

/// Whether a name with a wildcard can stand for the host `base`.
fn covers(name: &GeneralName<'_>, base: &GeneralName<'_>) -> bool {
    matches!((name, base), (Dns(name), Dns(base)) if super::hosts::matches(base, name))
}

/// The host of a URI. A base is a host alone.
fn host_of(uri: &str) -> Option<&str> {
    let Some((_, rest)) = uri.split_once("://") else { return (!uri.contains(':')).then_some(uri) };
    let authority = rest.split(['/', '?', '#']).next()?;
    authority.rsplit('@').next()?.split(':').next().filter(|host| is_host_name(host))
}
