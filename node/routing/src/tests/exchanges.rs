//! Tests of direct and fanout exchanges, exchange-to-exchange bindings and alternate exchanges.

use super::{bind, route, table};
use crate::{Binding, Candidate, Declaration, Kind, QueueId, RouteOutput, Table};

fn exchanges(all: &[(&str, Kind)]) -> Table {
    let mut table = Table::new(1);
    for (name, kind) in all {
        table.declare_exchange(name, Declaration::new(kind.clone())).unwrap();
    }
    table
}

fn bind_exchange(table: &mut Table, source: &str, destination: &str, key: &str) {
    assert!(table.bind(&Binding::to_exchange(source, destination, key)).unwrap());
}

#[test]
fn direct_matches_the_exact_key_and_fanout_matches_all() {
    let mut table = exchanges(&[("d", Kind::Direct), ("f", Kind::Fanout)]);
    for (queue, key) in [(1, "a"), (2, "a"), (3, "b"), (4, "#"), (5, "")] {
        bind(&mut table, "d", queue, key);
        bind(&mut table, "f", queue, key);
    }
    assert_eq!(route(&table, "d", "a", &()), [1, 2]);
    assert_eq!(route(&table, "d", "#", &()), [4]);
    assert_eq!(route(&table, "d", "", &()), [5]);
    assert_eq!(route(&table, "d", "c", &()), []);
    assert_eq!(route(&table, "f", "c", &()), [1, 2, 3, 4, 5]);
}

#[test]
fn queue_gets_one_copy_when_several_bindings_match() {
    let mut table = exchanges(&[("t", Kind::Topic), ("f", Kind::Fanout), ("d", Kind::Direct)]);
    for key in ["#", "*.b", "a.*", "a.b"] {
        bind(&mut table, "t", 1, key);
    }
    bind_exchange(&mut table, "t", "f", "a.#");
    bind_exchange(&mut table, "t", "d", "a.#");
    bind_exchange(&mut table, "f", "d", "");
    bind(&mut table, "f", 1, "");
    bind(&mut table, "d", 1, "a.b");
    bind(&mut table, "d", 2, "a.b");
    assert_eq!(route(&table, "t", "a.b", &()), [1, 2]);
    assert_eq!(route(&table, "t", "b", &()), [1]);
}

#[test]
fn rejected_candidate_does_not_count_as_a_match() {
    let mut table = exchanges(&[("d", Kind::Direct), ("late", Kind::Fanout)]);
    table.set_alternate("d", Some("late")).unwrap();
    for queue in [1, 2] {
        bind(&mut table, "d", queue, "a");
    }
    bind(&mut table, "late", 2, "");
    bind(&mut table, "late", 3, "");
    let mut output = RouteOutput::new();
    let mut route_except = |rejected: &[u64]| {
        let accept = |candidate| {
            rejected.iter().all(|id| candidate != Candidate::Queue(QueueId(*id))).into()
        };
        table.route_where("d", &["a"], &(), &mut output, accept).unwrap();
        let mut queues: Vec<u64> = output.queues().iter().map(|queue| queue.0).collect();
        queues.sort_unstable();
        queues
    };
    assert_eq!(route_except(&[]), [1, 2]);
    assert_eq!(route_except(&[1]), [2]);
    assert_eq!(route_except(&[1, 2]), [3], "the alternate exchange is used");
    assert_eq!(route_except(&[1, 2, 3]), [0; 0]);
}

#[test]
fn multiple_keys_route_to_the_union_of_their_queues() {
    let mut table = exchanges(&[("d", Kind::Direct), ("t", Kind::Topic), ("late", Kind::Fanout)]);
    bind(&mut table, "late", 9, "");
    for (queue, key) in [(1, "a"), (2, "b"), (3, "c")] {
        bind(&mut table, "d", queue, key);
        bind(&mut table, "t", queue, key);
    }
    table.set_alternate("d", Some("late")).unwrap();
    let mut output = RouteOutput::new();
    for exchange in ["d", "t"] {
        assert!(table.route_keys(exchange, &["a", "x", "b", "a"], &(), &mut output).unwrap());
        let mut queues = output.queues().to_vec();
        queues.sort_unstable();
        assert_eq!(queues, [QueueId(1), QueueId(2)]);
    }
    assert!(table.route_keys("d", &["x", "y"], &(), &mut output).unwrap());
    assert_eq!(output.queues(), [QueueId(9)]);
    assert!(!table.route_keys("t", &[], &(), &mut output).unwrap());
}

#[test]
fn alternate_exchange_receives_unmatched_messages() {
    let mut table = table("first", Kind::Direct);
    let second = Declaration::new(Kind::Direct).with_alternate("third");
    table.declare_exchange("second", second).unwrap();
    table.set_alternate("first", Some("second")).unwrap();
    bind(&mut table, "first", 1, "a");
    bind(&mut table, "second", 2, "b");
    assert_eq!(route(&table, "first", "a", &()), [1]);
    assert_eq!(route(&table, "first", "b", &()), [2]);
    assert_eq!(route(&table, "first", "c", &()), [], "exchange third does not exist yet");
    table.declare_exchange("third", Declaration::new(Kind::Fanout)).unwrap();
    bind(&mut table, "third", 3, "");
    assert_eq!(route(&table, "first", "c", &()), [3], "exchange third exists now");
    assert_eq!(table.set_alternate("first", None), Ok(true));
    assert_eq!(table.set_alternate("first", None), Ok(false));
    assert_eq!(route(&table, "first", "c", &()), []);
}

#[test]
fn cycle_of_alternate_exchanges_terminates() {
    let mut table = Table::new(1);
    for (name, alternate) in [("a", "b"), ("b", "c"), ("c", "a"), ("self", "self")] {
        let declaration = Declaration::new(Kind::Direct).with_alternate(alternate);
        table.declare_exchange(name, declaration).unwrap();
    }
    bind(&mut table, "b", 2, "key");
    assert_eq!(route(&table, "c", "key", &()), [2]);
    assert_eq!(route(&table, "a", "other", &()), []);
    assert_eq!(route(&table, "self", "other", &()), []);
}

#[test]
fn matching_exchange_binding_skips_the_alternate_exchange() {
    // As in RabbitMQ, the alternate exchange is skipped if a binding matches, even if no queue is
    // reached.
    let mut table = exchanges(&[("f", Kind::Fanout), ("d", Kind::Direct), ("late", Kind::Fanout)]);
    bind(&mut table, "late", 9, "");
    table.set_alternate("f", Some("late")).unwrap();
    bind_exchange(&mut table, "f", "d", "");
    assert_eq!(route(&table, "f", "key", &()), []);
    table.set_alternate("d", Some("late")).unwrap();
    assert_eq!(route(&table, "f", "key", &()), [9]);
}

#[test]
fn a_message_passes_each_exchange_of_a_loop_once() {
    let mut table = exchanges(&["a", "b"].map(|name| (name, Kind::Fanout)));
    for (source, destination) in [("a", "a"), ("a", "b"), ("b", "a")] {
        bind_exchange(&mut table, source, destination, "");
    }
    bind(&mut table, "a", 1, "");
    bind(&mut table, "b", 2, "");
    assert_eq!(route(&table, "b", "", &()), [1, 2]);
    assert!(table.delete_exchange("a").unwrap());
    assert_eq!((route(&table, "b", "", &()), table.bindings_len()), (vec![2], 1));
}

#[test]
fn random_and_modulus_exchanges_choose_evenly_whatever_the_order_of_bindings() {
    for kind in [Kind::Random, Kind::ModulusHash] {
        let [one, other] = [[1, 2, 9, 3], [9, 3, 1, 2]].map(|queues| {
            let mut table = exchanges(&[("x", kind.clone())]);
            queues.into_iter().for_each(|queue| bind(&mut table, "x", queue, ""));
            table.remove_queue(crate::QueueId(9));
            let mut output = crate::RouteOutput::new();
            let chosen = (0..900).flat_map(|number| {
                output.set_random_seed(number);
                table.route("x", &number.to_string(), &(), &mut output).unwrap();
                output.queues().to_vec()
            });
            chosen.collect::<Vec<_>>()
        });
        assert_eq!((one.len(), &one), (900, &other));
        for queue in 1..=3 {
            assert!(one.iter().filter(|chosen| chosen.0 == queue).count() > 250, "{kind}");
        }
    }
}

#[test]
fn celery_delay_chain_routes_by_delay_bits() {
    // Celery delays messages with a chain of 28 exchanges, one per bit of the delay in the routing
    // key. If its bit is set, an exchange routes to its delay queue, otherwise to the next
    // exchange.
    let mut table = Table::new(1);
    let name = |level: u32| format!("celery_delayed_{level}");
    for level in 0..28 {
        table.declare_exchange(&name(level), Declaration::new(Kind::Topic)).unwrap();
    }
    table.declare_exchange("delivery", Declaration::new(Kind::Topic)).unwrap();
    bind(&mut table, "delivery", 100, "#.celery");
    for level in (0..28).rev() {
        let stars = "*.".repeat(27 - level as usize);
        bind(&mut table, &name(level), level.into(), &format!("{stars}1.#"));
        let next = if level > 0 { name(level - 1) } else { "delivery".to_owned() };
        bind_exchange(&mut table, &name(level), &next, &format!("{stars}0.#"));
    }
    let key = |delay: u32| {
        let bits: Vec<String> = (0..28).rev().map(|bit| (delay >> bit & 1).to_string()).collect();
        format!("{}.celery", bits.join("."))
    };
    assert_eq!(route(&table, "celery_delayed_27", &key(0), &()), [100]);
    assert_eq!(route(&table, "celery_delayed_27", &key(1), &()), [0]);
    assert_eq!(route(&table, "celery_delayed_27", &key(0b1010), &()), [3]);
    assert_eq!(route(&table, "celery_delayed_2", &key(0b1010), &()), [1]);
    assert_eq!(route(&table, "celery_delayed_0", &key(0b1010), &()), [100]);
}

#[test]
fn declarations_are_stored_and_compared() {
    let mut table = Table::new(1);
    let declaration = Declaration { internal: true, ..Declaration::new(Kind::Topic) };
    assert_eq!(table.declare_exchange("t", declaration.clone()), Ok(true));
    assert_eq!(table.declare_exchange("t", declaration.clone()), Ok(false));
    assert_eq!(table.exchange("t"), Some(&declaration));
    assert_eq!(table.exchange("u"), None);
    assert_eq!(table.delete_exchange("t"), Ok(true));
    assert_eq!(table.delete_exchange("t"), Ok(false));
}
