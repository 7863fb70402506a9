//! A map from resource patterns to values, which finds all patterns that match a resource name in one pass over the name.
//!
//! It is a radix tree of literal names and prefixes. Copies share all nodes, and a change copies only the nodes on the way
//! to its pattern.

use std::mem;
use std::sync::Arc;

/// `PatternType.LITERAL`.
pub const LITERAL: i8 = 3;
/// `PatternType.PREFIXED`.
pub const PREFIXED: i8 = 4;
/// The literal name that matches every resource (`ResourcePattern.WILDCARD_RESOURCE`).
pub const WILDCARD: &str = "*";

/// Values by resource pattern. A default value is the same as none.
#[derive(Clone, Debug, Default)]
pub(super) struct PatternMap<V> {
    /// The value of the literal `*`.
    wildcard: V,
    root: Node<V>,
}

#[derive(Clone, Debug, Default)]
struct Node<V> {
    /// The bytes between the end of the parent's name and the end of this one's.
    label: Vec<u8>,
    literal: V,
    prefixed: V,
    /// Ordered by the first byte of their labels, which differ.
    children: Vec<(u8, Arc<Node<V>>)>,
}

impl<V: Clone + Default + PartialEq> PatternMap<V> {
    /// Calls `visit` with the pattern type, name and value of each pattern that matches the resource `name`: first the
    /// wildcard, then from the shortest prefix to the literal name.
    pub(super) fn for_each_match<'a>(&self, name: &'a str, mut visit: impl FnMut(i8, &'a str, &V)) {
        visit(LITERAL, WILDCARD, &self.wildcard);
        let (mut node, mut end) = (&self.root, 0);
        loop {
            let rest = &name.as_bytes()[end..];
            // Only a node between two characters has no values, and its name is no string.
            if let Some(prefix) = name.get(..end) {
                visit(PREFIXED, prefix, &node.prefixed);
                if rest.is_empty() {
                    return visit(LITERAL, name, &node.literal);
                }
            }
            match node.child(rest) {
                Some(child) if rest.starts_with(&child.label) => {
                    (node, end) = (child, end + child.label.len());
                }
                _ => return,
            }
        }
    }

    /// Calls `visit` with the pattern type, name and value of all patterns that have one, until it returns true. Returns
    /// whether it did.
    pub(super) fn any(&self, mut visit: impl FnMut(i8, &str, &V) -> bool) -> bool {
        if is_set(&self.wildcard) && visit(LITERAL, WILDCARD, &self.wildcard) {
            return true;
        }
        let mut name = Vec::new();
        let mut pending = vec![(0, &self.root)];
        while let Some((parent_len, node)) = pending.pop() {
            name.truncate(parent_len);
            name.extend_from_slice(&node.label);
            for (pattern_type, value) in [(PREFIXED, &node.prefixed), (LITERAL, &node.literal)] {
                if is_set(value)
                    && str::from_utf8(&name).is_ok_and(|name| visit(pattern_type, name, value))
                {
                    return true;
                }
            }
            let children = node.children.iter();
            pending.extend(children.map(|(_, child)| (name.len(), child.as_ref())));
        }
        false
    }

    /// Changes the value of a pattern. Patterns of unknown types match nothing and have no value.
    pub(super) fn update(&mut self, pattern_type: i8, name: &str, change: impl FnOnce(&mut V)) {
        match (pattern_type, name) {
            (LITERAL, WILDCARD) => change(&mut self.wildcard),
            (LITERAL, _) => change(&mut self.root.insert(name.as_bytes()).literal),
            (PREFIXED, _) => change(&mut self.root.insert(name.as_bytes()).prefixed),
            _ => return,
        }
        self.root.prune(name.as_bytes());
    }

    /// Whether no pattern has a value.
    pub(super) fn is_empty(&self) -> bool {
        !is_set(&self.wildcard) && !self.root.has_value() && self.root.children.is_empty()
    }
}

fn is_set<V: Default + PartialEq>(value: &V) -> bool {
    *value != V::default()
}

impl<V> Node<V> {
    fn position(&self, rest: &[u8]) -> Result<usize, usize> {
        let first = rest.first().copied().unwrap_or_default();
        self.children
            .binary_search_by_key(&first, |(byte, _)| *byte)
    }

    fn child(&self, rest: &[u8]) -> Option<&Self> {
        let position = self.position(rest).ok()?;
        Some(&self.children[position].1)
    }
}

impl<V: Clone + Default + PartialEq> Node<V> {
    fn has_value(&self) -> bool {
        is_set(&self.literal) || is_set(&self.prefixed)
    }

    /// The node at `rest` below this one, created if necessary.
    fn insert(&mut self, mut rest: &[u8]) -> &mut Self {
        let mut node = self;
        while !rest.is_empty() {
            let position = node.position(rest).unwrap_or_else(|position| {
                let mut leaf = Self::default();
                leaf.label = rest.to_vec();
                node.children.insert(position, (rest[0], Arc::new(leaf)));
                position
            });
            node = Arc::make_mut(&mut node.children[position].1);
            let common = node.label.iter().zip(rest).take_while(|(a, b)| a == b);
            let common = common.count();
            if common < node.label.len() {
                node.split(common);
            }
            rest = &rest[common..];
        }
        node
    }

    /// Ends the label after `len` bytes, and moves everything behind it to a new child.
    fn split(&mut self, len: usize) {
        let mut lower = mem::take(self);
        self.label = lower.label[..len].to_vec();
        lower.label.drain(..len);
        self.children = vec![(lower.label[0], Arc::new(lower))];
    }

    /// Removes the node at `rest` below this one if it is not needed any more. Then each node except the root has a value
    /// or several children again.
    fn prune(&mut self, mut rest: &[u8]) {
        let mut node = self;
        let mut is_root = true;
        while !rest.is_empty()
            && let Ok(position) = node.position(rest)
        {
            let child = Arc::make_mut(&mut node.children[position].1);
            let Some(behind) = rest.strip_prefix(child.label.as_slice()) else {
                return;
            };
            if behind.is_empty() {
                if child.has_value() || !child.children.is_empty() {
                    child.merge();
                } else {
                    node.children.remove(position);
                    if !is_root {
                        node.merge();
                    }
                }
                return;
            }
            rest = behind;
            is_root = false;
            node = Arc::make_mut(&mut node.children[position].1);
        }
    }

    /// Takes the place of the only child, if this node has no value.
    fn merge(&mut self) {
        if self.has_value() || self.children.len() != 1 {
            return;
        }
        let (_, child) = self.children.remove(0);
        let mut child = Arc::unwrap_or_clone(child);
        self.label.append(&mut child.label);
        mem::swap(&mut self.literal, &mut child.literal);
        mem::swap(&mut self.prefixed, &mut child.prefixed);
        mem::swap(&mut self.children, &mut child.children);
    }
}

/// Frees the nodes one by one, because a recursion could exhaust the stack when many patterns are prefixes of each other.
impl<V> Drop for Node<V> {
    fn drop(&mut self) {
        let mut pending = mem::take(&mut self.children);
        while let Some((_, node)) = pending.pop() {
            if let Some(mut node) = Arc::into_inner(node) {
                pending.append(&mut node.children);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Each node except the root has a value or several children, so the tree is no larger than its content.
    fn assert_compact(node: &Node<u8>, is_root: bool) {
        assert!(is_root || node.has_value() || node.children.len() > 1);
        for (first, child) in &node.children {
            assert_eq!(child.label.first(), Some(first));
            assert_compact(child, false);
        }
    }

    proptest! {
        #[test]
        fn behaves_like_a_list_of_patterns(
            changes in prop::collection::vec((prop::bool::ANY, "[ab\u{e4}\u{e5}*]{0,4}", 0..3u8), 0..60),
            names in prop::collection::vec("[ab\u{e4}\u{e5}*]{0,6}", 1..10),
        ) {
            let mut map = PatternMap::default();
            let mut model = BTreeMap::new();
            for (is_prefix, name, value) in changes {
                let pattern_type = if is_prefix { PREFIXED } else { LITERAL };
                let before = map.clone();
                map.update(pattern_type, &name, |old| *old = value);
                assert_compact(&map.root, true);
                let mut all = BTreeMap::new();
                before.any(|pattern_type, name, value| {
                    all.insert((pattern_type, name.to_owned()), *value);
                    false
                });
                prop_assert_eq!(&all, &model, "a copy does not change");
                match value {
                    0 => model.remove(&(pattern_type, name)),
                    _ => model.insert((pattern_type, name), value),
                };
                prop_assert_eq!(map.is_empty(), model.is_empty());
            }
            for name in names {
                let matches = |pattern_type, pattern: &str| match pattern_type {
                    PREFIXED => name.starts_with(pattern),
                    _ => pattern == WILDCARD || pattern == name,
                };
                let mut expected = model.clone();
                expected.retain(|(pattern_type, pattern), _| matches(*pattern_type, pattern));
                let mut found = BTreeMap::new();
                map.for_each_match(&name, |pattern_type, pattern, value| {
                    if *value != 0 {
                        found.insert((pattern_type, pattern.to_owned()), *value);
                    }
                });
                prop_assert_eq!(found, expected);
            }
        }
    }

    #[test]
    fn many_patterns_that_are_prefixes_of_each_other_do_not_exhaust_the_stack() {
        let name = "a".repeat(8_000);
        let mut map = PatternMap::default();
        for len in (1..name.len()).rev() {
            map.update(PREFIXED, &name[..len], |value| *value = 1_u8);
        }
        let mut count = 0;
        map.for_each_match(&name, |_, _, value| count += usize::from(*value));
        assert_eq!(count, name.len() - 1);
    }
}
