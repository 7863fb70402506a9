//! Values under small keys, which are used again when a value is removed.

/// Values by key.
#[derive(Debug)]
pub(super) struct Slab<T> {
    values: Vec<Option<T>>,
    vacant: Vec<u32>,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self {
            values: Vec::new(),
            vacant: Vec::new(),
        }
    }
}

impl<T> Slab<T> {
    pub(super) fn len(&self) -> usize {
        self.values.len() - self.vacant.len()
    }

    /// The memory that it has allocated, bytes. It does not shrink.
    pub(super) fn bytes(&self) -> usize {
        self.values.capacity() * size_of::<Option<T>>() + self.vacant.capacity() * size_of::<u32>()
    }

    /// Add a value and return its key.
    pub(super) fn insert(&mut self, value: T) -> u32 {
        match self.vacant.pop() {
            Some(key) => {
                self.values[key as usize] = Some(value);
                key
            }
            None => {
                self.values.push(Some(value));
                self.values.len() as u32 - 1
            }
        }
    }

    pub(super) fn remove(&mut self, key: u32) -> Option<T> {
        let removed = self.values.get_mut(key as usize)?.take()?;
        self.vacant.push(key);
        Some(removed)
    }

    pub(super) fn get(&self, key: u32) -> Option<&T> {
        self.values.get(key as usize)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, key: u32) -> Option<&mut T> {
        self.values.get_mut(key as usize)?.as_mut()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u32, &mut T)> {
        let values = (0..).zip(&mut self.values);
        values.filter_map(|(key, value)| Some((key, value.as_mut()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_used_again() {
        let mut slab = Slab::default();
        assert_eq!([slab.insert('a'), slab.insert('b')], [0, 1]);
        assert_eq!((slab.remove(0), slab.remove(0)), (Some('a'), None));
        assert_eq!((slab.get(0), slab.len()), (None, 1));
        assert_eq!([slab.insert('c'), slab.insert('d')], [0, 2]);
        let values: Vec<_> = slab.iter_mut().map(|(key, value)| (key, *value)).collect();
        assert_eq!(values, [(0, 'c'), (1, 'b'), (2, 'd')]);
    }
}
