//! The ACLs, with an index that finds those for a request without looking at others.
//!
//! The index is kept up to date record by record. It leads from the resource type over the user to the resource patterns,
//! and each pattern has a bit per operation for every host that its ACLs name.

use std::cmp::{Ordering, Reverse};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use rpds::{HashTrieMapSync, RedBlackTreeMapSync, RedBlackTreeSetSync};
use uuid::Uuid;

pub use super::acl_codes::{ALLOW, DENY, OPERATIONS, RESOURCE_TYPES};
pub use super::acl_filter::AclFilter;
pub use super::network::{HostPattern, Network};
use super::pattern_map::PatternMap;
pub use super::pattern_map::{LITERAL, PREFIXED, WILDCARD};
use crate::record::{AccessControlEntryRecord, MetadataRecord, RemoveAccessControlEntryRecord};

/// `KafkaPrincipal.USER_TYPE` and the colon behind it. No client has a principal of another type.
pub const USER_PREFIX: &str = "User:";
/// The type of the ACLs that match the groups in a client's token.
pub const GROUP_PREFIX: &str = "Group:";

/// Whom ACLs are for, by name.
#[derive(Clone, Copy, Debug)]
pub enum Holder<'a> {
    /// This user, and all users.
    User(&'a str),
    Group(&'a str),
}

/// All ACLs.
#[derive(Clone, Debug, Default)]
pub struct AclsImage {
    entries: RedBlackTreeMapSync<Uuid, Arc<AccessControlEntryRecord>>,
    by_content: RedBlackTreeSetSync<StandardAcl>,
    by_resource_type: [Arc<ResourceTypeAcls>; 6],
    /// The number of ACLs that deny something, for each group that has any.
    denials_by_group: HashTrieMapSync<String, usize>,
}

/// Identifies the ACLs for one resource type as long as they do not change.
#[derive(Clone, Debug)]
pub struct AclsVersion(Weak<ResourceTypeAcls>);

impl PartialEq for AclsVersion {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

/// An ACL regardless of its id, in the order of `StandardAcl.compareTo`.
#[derive(Clone, Debug)]
pub struct StandardAcl(Arc<AccessControlEntryRecord>);

/// The ACLs for one resource type.
#[derive(Clone, Debug, Default)]
struct ResourceTypeAcls {
    by_user: HashTrieMapSync<String, PatternMap<ByHost>>,
    by_group: HashTrieMapSync<String, PatternMap<ByHost>>,
    /// The ACLs of `User:*`.
    of_everyone: PatternMap<ByHost>,
    /// The number of ACLs of any principal.
    count: PatternMap<usize>,
}

/// The ACLs of one user for one resource pattern.
#[derive(Clone, Debug, Default, PartialEq)]
struct ByHost {
    any_host: Operations,
    /// Ordered by address.
    hosts: Vec<(IpAddr, Operations)>,
    /// Ordered.
    networks: Vec<(Network, Operations)>,
}

/// Sets of operations, with a bit for the code of each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations {
    /// Operations that are allowed explicitly.
    pub allowed: u16,
    /// Operations that are denied explicitly.
    pub denied: u16,
}

/// The ACLs that apply to a client and a resource, for one combination of resource pattern, principal and host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MatchingAcls<'a> {
    /// [`LITERAL`] or [`PREFIXED`].
    pub pattern_type: i8,
    /// Resource name or prefix; [`WILDCARD`] for any resource.
    pub resource_name: &'a str,
    /// The name of the user; [`WILDCARD`] for any user.
    pub user: &'a str,
    /// The host.
    pub host: HostPattern,
}

impl AclsImage {
    /// All ACLs, ordered by resource.
    pub fn iter(&self) -> impl Iterator<Item = &AccessControlEntryRecord> {
        self.by_content.iter().map(|content| content.0.as_ref())
    }

    /// The ACL with this id.
    pub fn get(&self, id: Uuid) -> Option<&AccessControlEntryRecord> {
        self.entries.get(&id).map(|it| &**it)
    }

    /// The number of ACLs.
    pub fn len(&self) -> usize {
        self.entries.size()
    }

    /// Whether there are no ACLs.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether there is an ACL that is equal except for its id.
    pub fn contains(&self, acl: &StandardAcl) -> bool {
        self.by_content.contains(acl)
    }

    /// The version of the ACLs for this resource type.
    pub fn version(&self, resource_type: i8) -> AclsVersion {
        let acls = index(resource_type).and_then(|index| self.by_resource_type.get(index));
        AclsVersion(acls.map_or_else(Weak::new, Arc::downgrade))
    }

    /// Calls `visit` with all ACLs that apply when `holder` accesses the resource `name` from `host`. Nothing is allocated.
    pub fn for_each_match<'a>(
        &self,
        resource_type: i8,
        name: &'a str,
        holder: Holder<'a>,
        host: IpAddr,
        mut visit: impl FnMut(MatchingAcls<'a>, Operations),
    ) {
        let Some(acls) = self.for_type(resource_type) else {
            return;
        };
        for (user, acls) in acls.for_holder(holder).into_iter().flatten() {
            visit_matches(acls, name, user, host, &mut visit);
        }
    }

    /// As [`Self::for_each_match`], for all groups that are denied anything. [`WILDCARD`] stands for their names.
    pub fn for_each_match_of_denied_groups<'a>(
        &self,
        resource_type: i8,
        name: &'a str,
        host: IpAddr,
        mut visit: impl FnMut(MatchingAcls<'a>, Operations),
    ) {
        let Some(acls) = self.for_type(resource_type) else {
            return;
        };
        let groups = self.denials_by_group.keys();
        for acls in groups.filter_map(|group| acls.by_group.get(group)) {
            visit_matches(acls, name, WILDCARD, host, &mut visit);
        }
    }

    /// Calls `visit` with pattern type, name and operations of all patterns with ACLs that apply to `holder` at `host`,
    /// until it returns true. Returns whether it did.
    pub fn any_pattern(
        &self,
        resource_type: i8,
        holder: Holder<'_>,
        host: IpAddr,
        mut visit: impl FnMut(i8, &str, Operations) -> bool,
    ) -> bool {
        let Some(acls) = self.for_type(resource_type) else {
            return false;
        };
        let mut of_host = |pattern_type, name: &str, by_host: &ByHost| {
            let mut operations = by_host.any_host.and(by_host.for_host(host));
            for (_, more) in by_host.networks_with(host) {
                operations = operations.and(*more);
            }
            visit(pattern_type, name, operations)
        };
        let mut patterns = acls.for_holder(holder).into_iter().flatten();
        patterns.any(|(_, acls)| acls.any(&mut of_host))
    }

    /// Whether any ACL denies something to this group.
    pub fn denies_group(&self, group: &str) -> bool {
        self.denials_by_group.contains_key(group)
    }

    /// Whether any ACL denies something to any group.
    pub fn denies_groups(&self) -> bool {
        !self.denials_by_group.is_empty()
    }

    /// Whether any ACL allows or denies something to a group.
    pub fn names_groups(&self) -> bool {
        let mut types = self.by_resource_type.iter();
        types.any(|acls| !acls.by_group.is_empty())
    }

    /// Whether any ACL, of whatever principal, applies to the resource `name`.
    pub fn has_acls(&self, resource_type: i8, name: &str) -> bool {
        let mut count = 0;
        if let Some(acls) = self.for_type(resource_type) {
            acls.count.for_each_match(name, |_, _, acls| count += acls);
        }
        count > 0
    }

    fn for_type(&self, resource_type: i8) -> Option<&ResourceTypeAcls> {
        let acls = self.by_resource_type.get(index(resource_type)?);
        acls.map(Arc::as_ref)
    }

    pub(in crate::image) fn add(&mut self, record: &AccessControlEntryRecord) {
        self.remove_by_id(record.id);
        let record = Arc::new(record.clone());
        self.entries.insert_mut(record.id, Arc::clone(&record));
        self.index(&record, true);
        self.by_content.insert_mut(StandardAcl(record));
    }

    pub(in crate::image) fn remove(&mut self, record: &RemoveAccessControlEntryRecord) {
        self.remove_by_id(record.id);
    }

    fn remove_by_id(&mut self, id: Uuid) {
        let Some(record) = self.entries.get(&id).cloned() else {
            return;
        };
        self.entries.remove_mut(&id);
        self.index(&record, false);
        let removed = StandardAcl(record);
        self.by_content.remove_mut(&removed);
        // The same IPv6 address or network can be written in several ways, and another ACL may still name it.
        if removed.0.host.contains([':', '/']) {
            let others = self.with_other_hosts(&removed);
            if let Some(acls) = self.for_type_mut(removed.0.resource_type) {
                others.iter().for_each(|other| acls.set(&other.0, true));
            }
        }
    }

    /// The ACLs that differ from `acl` only in the host.
    fn with_other_hosts(&self, acl: &StandardAcl) -> Vec<StandardAcl> {
        let first = StandardAcl(Arc::new(AccessControlEntryRecord {
            host: String::new(),
            permission_type: 0,
            ..AccessControlEntryRecord::clone(&acl.0)
        }));
        let has_same_subject = |other: &&StandardAcl| {
            other.0.resource_type == acl.0.resource_type
                && other.0.resource_name == acl.0.resource_name
                && other.0.pattern_type == acl.0.pattern_type
                && other.0.operation == acl.0.operation
                && other.0.principal == acl.0.principal
        };
        self.by_content
            .range(first..)
            .take_while(has_same_subject)
            .cloned()
            .collect()
    }

    /// Adds `acl` to the index or removes it.
    fn index(&mut self, acl: &AccessControlEntryRecord, is_added: bool) {
        let count = |count: &mut usize| {
            *count = match is_added {
                true => *count + 1,
                false => count.saturating_sub(1),
            }
        };
        if let (Some(group), DENY) = (
            acl.principal.strip_prefix(GROUP_PREFIX),
            acl.permission_type,
        ) {
            let mut denials = self.denials_by_group.get(group).copied().unwrap_or(0);
            count(&mut denials);
            self.denials_by_group.insert_mut(group.to_owned(), denials);
            if denials == 0 {
                self.denials_by_group.remove_mut(group);
            }
        }
        let Some(acls) = self.for_type_mut(acl.resource_type) else {
            return;
        };
        acls.count
            .update(acl.pattern_type, &acl.resource_name, count);
        acls.set(acl, is_added);
    }

    fn for_type_mut(&mut self, resource_type: i8) -> Option<&mut ResourceTypeAcls> {
        let acls = self.by_resource_type.get_mut(index(resource_type)?);
        acls.map(Arc::make_mut)
    }

    pub(in crate::image) fn write(&self, records: &mut Vec<MetadataRecord>) {
        let entries = self.entries.values();
        records.extend(entries.map(|entry| AccessControlEntryRecord::clone(entry).into()));
    }
}

/// The index follows from the ACLs.
impl PartialEq for AclsImage {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

/// Calls `visit` with those of the `acls` of `user` that apply to the resource `name` and to `host`.
fn visit_matches<'a>(
    acls: &PatternMap<ByHost>,
    name: &'a str,
    user: &'a str,
    host: IpAddr,
    visit: &mut impl FnMut(MatchingAcls<'a>, Operations),
) {
    acls.for_each_match(name, |pattern_type, resource_name, by_host| {
        let mut visit = |host, operations| {
            if operations == Operations::default() {
                return;
            }
            let acls = MatchingAcls {
                pattern_type,
                resource_name,
                user,
                host,
            };
            visit(acls, operations);
        };
        visit(HostPattern::Any, by_host.any_host);
        visit(HostPattern::Address(host), by_host.for_host(host));
        for (network, operations) in by_host.networks_with(host) {
            visit(HostPattern::Network(*network), *operations);
        }
    });
}

fn index(resource_type: i8) -> Option<usize> {
    usize::try_from(resource_type.checked_sub(*RESOURCE_TYPES.start())?).ok()
}

impl ResourceTypeAcls {
    /// The ACLs that apply to `holder`, each with the name in them.
    fn for_holder<'a>(&self, holder: Holder<'a>) -> [Option<(&'a str, &PatternMap<ByHost>)>; 2] {
        match holder {
            Holder::User(user) => [
                Some((WILDCARD, &self.of_everyone)),
                Some(user).zip(self.by_user.get(user)),
            ],
            Holder::Group(group) => [None, Some(group).zip(self.by_group.get(group))],
        }
    }

    /// Sets or clears what `acl` says about the operations of its principal.
    fn set(&mut self, acl: &AccessControlEntryRecord, is_added: bool) {
        let (pattern_type, name) = (acl.pattern_type, acl.resource_name.as_str());
        let set = |by_host: &mut ByHost| by_host.set(acl, is_added);
        let named = [USER_PREFIX, GROUP_PREFIX].map(|prefix| acl.principal.strip_prefix(prefix));
        let (by_holder, holder) = match named {
            [Some(WILDCARD), _] => return self.of_everyone.update(pattern_type, name, set),
            [Some(user), _] => (&mut self.by_user, user),
            [_, Some(group)] => (&mut self.by_group, group),
            [None, None] => return,
        };
        if !by_holder.contains_key(holder) {
            by_holder.insert_mut(holder.to_owned(), PatternMap::default());
        }
        if let Some(patterns) = by_holder.get_mut(holder) {
            patterns.update(pattern_type, name, set);
            if patterns.is_empty() {
                by_holder.remove_mut(holder);
            }
        }
    }
}

impl Operations {
    /// The set of the operation with this code.
    pub const fn only(operation: i8) -> u16 {
        match operation {
            0..16 => 1 << operation,
            _ => 0,
        }
    }

    fn and(self, other: Self) -> Self {
        Self {
            allowed: self.allowed | other.allowed,
            denied: self.denied | other.denied,
        }
    }
}

impl ByHost {
    /// What the ACLs for this very address say.
    fn for_host(&self, host: IpAddr) -> Operations {
        if self.hosts.is_empty() {
            return Operations::default();
        }
        let found = self.position(host).ok();
        found.map_or_else(Operations::default, |position| self.hosts[position].1)
    }

    /// The networks with ACLs that have this address.
    fn networks_with(&self, host: IpAddr) -> impl Iterator<Item = &(Network, Operations)> {
        let networks = self.networks.iter();
        networks.filter(move |(network, _)| network.contains(host))
    }

    fn position(&self, host: IpAddr) -> Result<usize, usize> {
        self.hosts.binary_search_by_key(&host, |(host, _)| *host)
    }

    fn set(&mut self, acl: &AccessControlEntryRecord, is_added: bool) {
        match HostPattern::parse(&acl.host) {
            Some(HostPattern::Any) => self.any_host.set(acl, is_added),
            Some(HostPattern::Address(host)) => set_in(&mut self.hosts, host, acl, is_added),
            Some(HostPattern::Network(network)) => {
                set_in(&mut self.networks, network, acl, is_added);
            }
            None => {}
        }
    }
}

/// Change the operations of `key` in a sorted list.
fn set_in<K: Copy + Ord>(
    list: &mut Vec<(K, Operations)>,
    key: K,
    acl: &AccessControlEntryRecord,
    is_added: bool,
) {
    let position = list.binary_search_by_key(&key, |(key, _)| *key);
    let position = position.unwrap_or_else(|position| {
        list.insert(position, (key, Operations::default()));
        position
    });
    list[position].1.set(acl, is_added);
    if list[position].1 == Operations::default() {
        list.remove(position);
    }
}

impl Operations {
    fn set(&mut self, acl: &AccessControlEntryRecord, is_added: bool) {
        let operations = match acl.permission_type {
            ALLOW => &mut self.allowed,
            DENY => &mut self.denied,
            _ => return,
        };
        match is_added {
            true => *operations |= Self::only(acl.operation),
            false => *operations &= !Self::only(acl.operation),
        }
    }
}

impl StandardAcl {
    /// The ACL that `record` creates.
    pub fn new(record: AccessControlEntryRecord) -> Self {
        Self(Arc::new(record))
    }

    /// The record that creates this ACL under an id.
    pub fn with_id(self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            ..Arc::unwrap_or_clone(self.0)
        }
    }

    fn key(&self) -> impl Ord {
        let acl = self.0.as_ref();
        (
            acl.resource_type,
            Reverse(acl.resource_name.as_str()),
            acl.pattern_type,
            acl.operation,
            acl.principal.as_str(),
            acl.host.as_str(),
            acl.permission_type,
        )
    }
}

impl Ord for StandardAcl {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl PartialOrd for StandardAcl {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for StandardAcl {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for StandardAcl {}
