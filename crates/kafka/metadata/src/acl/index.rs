//! All ACLs, by resource pattern and user. A decision looks up the resource's name, the wildcard, and one prefix for each
//! length that prefixes have, so its cost does not grow with the ACLs of other resources or users.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use andiron_protocol::Uuid;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};

use super::code::{ALL_OPERATIONS, ALLOW, LITERAL, PREFIXED};
use super::{Acl, Operation, Resource, ResourceType, Subnet, USER_PREFIX, WILDCARD, host_text};

/// The ACLs of one resource pattern, by `user_key`.
type ByUser = RedBlackTreeMapSync<String, Vec<Arc<Acl>>>;

/// The patterns of one resource type and one pattern type.
#[derive(Clone, Debug, Default)]
struct Patterns {
    by_name: HashTrieMapSync<String, ByUser>,
    /// The number of ACLs for each length of a name.
    lengths: BTreeMap<usize, usize>,
}

/// The ACLs of an image.
#[derive(Clone, Debug, Default)]
pub struct AclIndex {
    by_id: RedBlackTreeMapSync<Uuid, Arc<Acl>>,
    /// By resource type and pattern type.
    patterns: BTreeMap<(i8, i8), Patterns>,
}

/// What the ACLs say about an operation.
#[derive(Debug, PartialEq)]
pub enum Rule<'a> {
    /// An ACL allows it and none denies it.
    Allow,
    /// This ACL denies it.
    Deny(&'a Acl),
    /// The resource has ACLs, but for other users, hosts or operations.
    NoMatch,
    /// The resource has no ACLs.
    NoAcls,
}

fn user_key(acl: &Acl) -> &str {
    acl.principal.strip_prefix(USER_PREFIX).unwrap_or(&acl.principal)
}

/// The ACLs of a pattern that concern a user.
fn of_user<'a>(pattern: &'a ByUser, user: &str) -> impl Iterator<Item = &'a Arc<Acl>> {
    let named = [user, WILDCARD].into_iter().filter_map(|key| pattern.get(key)).flatten();
    named.filter(|acl| acl.principal.starts_with(USER_PREFIX))
}

/// Returns a test of whether an ACL concerns this address and operation. A denial implies no other operation.
fn concerns(address: IpAddr, operation: Operation) -> impl Fn(&Acl) -> bool {
    let host = LazyCell::new(move || host_text(address));
    move |acl| {
        let implied_by = if acl.permission_type == ALLOW { operation.implied_by() } else { &[] };
        let covers = [ALL_OPERATIONS, operation as i8].contains(&acl.operation)
            || implied_by.iter().any(|other| *other as i8 == acl.operation);
        let is_in_subnet = || acl.host.contains('/') && Subnet::parse(&acl.host).is_ok_and(|net| net.contains(address));
        covers && (acl.host == WILDCARD || acl.host == *host || is_in_subnet())
    }
}

impl AclIndex {
    /// All ACLs, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.by_id.values()
    }

    /// Whether an ACL differs from this one at most by its id.
    pub(crate) fn has_equal(&self, acl: &Acl) -> bool {
        let pattern = self.pattern(acl.resource_type, acl.pattern_type, &acl.resource_name);
        pattern.and_then(|pattern| pattern.get(user_key(acl))).into_iter().flatten().any(|other| {
            (&other.principal, &other.host) == (&acl.principal, &acl.host)
                && (other.operation, other.permission_type) == (acl.operation, acl.permission_type)
        })
    }

    pub(crate) fn insert(&mut self, acl: Acl) {
        self.remove(acl.id);
        let acl = Arc::new(acl);
        self.edit(&acl, |list| list.push(Arc::clone(&acl)));
        self.by_id.insert_mut(acl.id, acl);
    }

    pub(crate) fn remove(&mut self, id: Uuid) {
        if let Some(acl) = self.by_id.get(&id).cloned() {
            self.edit(&acl, |list| list.retain(|other| other.id != id));
            self.by_id.remove_mut(&id);
        }
    }

    /// Changes the list that `acl` belongs in, and leaves no empty entry behind.
    fn edit(&mut self, acl: &Acl, change: impl FnOnce(&mut Vec<Arc<Acl>>)) {
        let (name, user) = (&acl.resource_name, user_key(acl));
        let patterns = self.patterns.entry((acl.resource_type, acl.pattern_type)).or_default();
        let mut pattern = patterns.by_name.get(name).cloned().unwrap_or_default();
        let mut list = pattern.get(user).cloned().unwrap_or_default();

        let others = patterns.lengths.remove(&name.len()).unwrap_or(0) - list.len();
        change(&mut list);
        if others + list.len() > 0 {
            patterns.lengths.insert(name.len(), others + list.len());
        }

        if list.is_empty() {
            pattern.remove_mut(user);
        } else {
            pattern.insert_mut(user.to_owned(), list);
        }
        if pattern.is_empty() {
            patterns.by_name.remove_mut(name);
        } else {
            patterns.by_name.insert_mut(name.clone(), pattern);
        }
    }

    fn pattern(&self, resource_type: i8, pattern_type: i8, name: &str) -> Option<&ByUser> {
        self.patterns.get(&(resource_type, pattern_type))?.by_name.get(name)
    }

    /// The patterns that apply to every name that begins with `prefix`.
    fn covering<'a>(&'a self, kind: ResourceType, prefix: &str) -> impl Iterator<Item = &'a ByUser> {
        let prefixed = self.patterns.get(&(kind as i8, PREFIXED)).into_iter().flat_map(move |patterns| {
            let lengths = patterns.lengths.range(..=prefix.len());
            lengths.filter_map(move |(length, _)| patterns.by_name.get(prefix.get(..*length)?))
        });
        prefixed.chain(self.pattern(kind as i8, LITERAL, WILDCARD))
    }

    /// Finds the rule for an operation of a user at an address.
    pub fn rule(&self, user: &str, address: IpAddr, operation: Operation, resource: Resource<'_>) -> Rule<'_> {
        let (kind, name, concerns) = (resource.kind(), resource.name(), concerns(address, operation));
        let mut rule = Rule::NoAcls;
        for pattern in self.covering(kind, name).chain(self.pattern(kind as i8, LITERAL, name)) {
            if rule == Rule::NoAcls {
                rule = Rule::NoMatch;
            }
            for acl in of_user(pattern, user).filter(|acl| concerns(acl)) {
                if acl.permission_type != ALLOW {
                    return Rule::Deny(acl);
                }
                rule = Rule::Allow;
            }
        }
        rule
    }

    /// Whether an ACL with the resource's exact name allows the operation. Denials do not count here.
    pub fn allows_by_name(&self, user: &str, address: IpAddr, operation: Operation, resource: Resource<'_>) -> bool {
        let concerns = concerns(address, operation);
        let pattern = self.pattern(resource.kind() as i8, LITERAL, resource.name());
        pattern.is_some_and(|pattern| of_user(pattern, user).any(|acl| concerns(acl) && acl.permission_type == ALLOW))
    }

    /// Whether an ACL allows the operation on some resource of a type, and no denial covers that ACL's whole pattern.
    pub fn allows_some(&self, user: &str, address: IpAddr, operation: Operation, kind: ResourceType) -> bool {
        let concerns = concerns(address, operation);
        let has =
            |pattern, allow| of_user(pattern, user).any(|acl| concerns(acl) && (acl.permission_type == ALLOW) == allow);

        [LITERAL, PREFIXED].into_iter().any(|pattern_type| {
            let all = self.patterns.get(&(kind as i8, pattern_type)).into_iter().flat_map(|of_type| &of_type.by_name);
            all.filter(|(_, pattern)| has(*pattern, true)).any(|(name, pattern)| {
                let prefix = if pattern_type == LITERAL && name == WILDCARD { "" } else { name };
                !self.covering(kind, prefix).chain([pattern]).any(|pattern| has(pattern, false))
            })
        })
    }
}
