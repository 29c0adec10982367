//! Storage that assigns small, stable integer IDs to values and reuses freed IDs. Unlike in a map,
//! callers do not choose the keys.

/// A [`slab::Slab`] with 32-bit keys that frees its memory when it becomes empty.
#[derive(Debug, Clone)]
pub(crate) struct Slab<T> {
    entries: slab::Slab<T>,
    bound: usize,
}

impl<T> Slab<T> {
    pub(crate) fn new() -> Self {
        Self { entries: slab::Slab::new(), bound: 0 }
    }

    /// Returns the number of stored values.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns a number greater than every ID in use.
    pub(crate) fn bound(&self) -> usize {
        self.bound
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        let id = self.entries.insert(value);
        self.bound = self.bound.max(id + 1);
        u32::try_from(id).expect("the routing limits keep ids within 32 bits")
    }

    pub(crate) fn remove(&mut self, id: u32) -> T {
        let value = self.entries.remove(id as usize);
        if self.entries.is_empty() {
            *self = Self::new();
        }
        value
    }

    pub(crate) fn get(&self, id: u32) -> &T {
        &self.entries[id as usize]
    }

    pub(crate) fn get_mut(&mut self, id: u32) -> &mut T {
        &mut self.entries[id as usize]
    }
}
