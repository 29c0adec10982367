//! Maps each word of the topic binding patterns to a numeric ID, so that matching a routing key
//! compares IDs instead of strings.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::slab::Slab;

#[derive(Debug, Clone)]
struct Word {
    text: Box<str>,
    /// Number of uses of this word in the trie of binding patterns.
    ref_count: u32,
}

#[derive(Debug, Clone)]
pub(crate) struct WordInterner {
    words: Slab<Word>,
    ids: HashTable<u32>,
    hasher: FixedState,
}

impl WordInterner {
    pub(crate) fn new(hasher: FixedState) -> Self {
        Self { words: Slab::new(), ids: HashTable::new(), hasher }
    }

    pub(crate) fn find(&self, text: &str) -> Option<u32> {
        let hash = self.hasher.hash_one(text);
        self.ids.find(hash, |id| *self.words.get(*id).text == *text).copied()
    }

    /// Interns a word, increments its reference count and returns its ID.
    pub(crate) fn acquire(&mut self, text: &str) -> u32 {
        if let Some(id) = self.find(text) {
            self.words.get_mut(id).ref_count += 1;
            return id;
        }
        let id = self.words.insert(Word { text: text.into(), ref_count: 1 });
        let rehash = |id: &u32| self.hasher.hash_one(&*self.words.get(*id).text);
        self.ids.insert_unique(self.hasher.hash_one(text), id, rehash);
        id
    }

    /// Decrements the reference count of a word, and removes the word at zero.
    pub(crate) fn release(&mut self, id: u32) {
        let word = self.words.get_mut(id);
        word.ref_count -= 1;
        if word.ref_count > 0 {
            return;
        }
        let hash = self.hasher.hash_one(&*word.text);
        let entry = self.ids.find_entry(hash, |other| *other == id);
        entry.expect("every word is in the id table").remove();
        self.words.remove(id);
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        assert_eq!(self.words.len(), self.ids.len(), "every word must have one id table entry");
        self.words.len()
    }
}
