//! Tests that removing bindings and exchanges frees all their internal state.

use super::{bind, table};
use crate::exchange::Index;
use crate::{Binding, Declaration, Kind, QueueId, Table};

impl Table {
    /// Asserts that the table has no bindings and no state left from removed ones.
    pub(super) fn assert_no_bindings(&self) {
        assert_eq!(self.bindings_len(), 0);
        assert_eq!(
            self.sizes(),
            (0, 0, self.exchanges_len()),
            "identities, queues and gates, targets"
        );
        for index in self.indexes() {
            match index {
                Index::Direct(keys) => assert!(keys.is_empty()),
                Index::Topic(trie) => assert_eq!(trie.sizes(), (0, 0, 0)),
                Index::Random(choice) | Index::ModulusHash(choice) => {
                    assert_eq!(choice.route(0), None)
                }
                Index::Fanout(sinks) => assert!(sinks.is_empty()),
                Index::Headers(index) => assert_eq!(index.sizes(), (0, 0, 0)),
                Index::ConsistentHash(ring, _) => assert_eq!(ring.sizes(), (0, 0)),
            }
        }
    }
}

#[test]
fn words_are_freed_with_their_last_pattern() {
    let mut table = table("t", Kind::Topic);
    let words = |table: &Table| match table.indexes().next() {
        Some(Index::Topic(trie)) => trie.sizes(),
        other => panic!("{other:?}"),
    };
    bind(&mut table, "t", 1, "a.b.*");
    bind(&mut table, "t", 2, "a.c.#");
    bind(&mut table, "t", 3, "b.a");
    assert_eq!(words(&table), (7, 3, 5), "nodes, words, branches");
    assert_eq!(table.remove_queue(QueueId(2)), 1);
    assert_eq!(words(&table), (5, 2, 4));
    assert_eq!(table.remove_queue(QueueId(3)), 1);
    assert_eq!(words(&table), (3, 2, 2));
    assert_eq!(table.remove_queue(QueueId(1)), 1);
    table.assert_no_bindings();
}

#[test]
fn deleting_an_exchange_removes_its_incoming_and_outgoing_bindings() {
    let mut table = table("a", Kind::Topic);
    table.declare_exchange("b", Declaration::new(Kind::Headers)).unwrap();
    table.declare_exchange("c", Declaration::new(Kind::Fanout)).unwrap();
    table.bind(&Binding::to_exchange("a", "b", "#")).unwrap();
    table.bind(&Binding::to_exchange("a", "b", "x")).unwrap();
    table.bind(&Binding::to_exchange("b", "c", "")).unwrap();
    for queue in 0..5 {
        bind(&mut table, "b", queue, "");
    }
    assert_eq!(table.bindings_from("b"), 6);
    assert_eq!(table.delete_exchange("b"), Ok(true));
    assert_eq!(table.bindings_from("a"), 0);
    assert_eq!(table.exchange("b"), None);
    table.assert_no_bindings();
}

#[test]
fn removing_a_queue_unbinds_it_from_every_exchange() {
    let mut table = table("t", Kind::Topic);
    table.declare_exchange("r", Declaration::new(Kind::ConsistentHash { header: None })).unwrap();
    for key in ["1", "2", "3"] {
        bind(&mut table, "t", 7, key);
        bind(&mut table, "r", 7, key);
    }
    assert_eq!(table.remove_queue(QueueId(7)), 6);
    assert_eq!(table.remove_queue(QueueId(7)), 0);
    table.assert_no_bindings();
}
