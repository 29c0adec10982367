//! Values with small, stable numbers; a freed number is used again. Not a map: nobody else chooses
//! the numbers.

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

    /// Live values.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// All numbers are below this one.
    pub(crate) fn bound(&self) -> usize {
        self.bound
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        let id = self.entries.insert(value);
        self.bound = self.bound.max(id + 1);
        u32::try_from(id).expect("the limits keep numbers in 32 bits")
    }

    pub(crate) fn remove(&mut self, id: u32) -> T {
        let value = self.entries.remove(id as usize);
        if self.entries.is_empty() {
            // Nothing is left: what was once large need not stay so.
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
