//! Tests of conditional bindings between exchanges. The routing table calls such a condition a
//! gate.

use super::{bind, table};
use crate::{
    Binding, Candidate, Declaration, Destination, Error, GateId, Kind, QueueId, RouteOutput, Table,
    Verdict,
};

fn exchanges(all: &[(&str, Kind)]) -> Table {
    let mut table = Table::new(1);
    for (name, kind) in all {
        table.declare_exchange(name, Declaration::new(kind.clone())).unwrap();
    }
    table
}

fn gate(table: &mut Table, source: &str, gate: u64, destination: &str, key: &str) {
    assert!(table.bind(&Binding::to_gate(source, GateId(gate), destination, key)).unwrap());
}

/// Routes a message for which only the binding conditions listed in `open` are true. Returns the
/// sorted IDs of the queues reached and of the conditions evaluated.
fn route(table: &Table, exchange: &str, keys: &[&str], open: &[u64]) -> (Vec<u64>, Vec<u64>) {
    let mut output = RouteOutput::new();
    let mut evaluated = Vec::new();
    let accept = |candidate| match candidate {
        Candidate::Queue(_) => Verdict::Accepted,
        Candidate::Gate(gate) => {
            evaluated.push(gate.0);
            open.contains(&gate.0).into()
        }
    };
    let is_routed = table.route_where(exchange, keys, &(), &mut output, accept).unwrap();
    assert_eq!(is_routed, output.is_routed());
    let mut queues: Vec<u64> = output.queues().iter().map(|queue| queue.0).collect();
    queues.sort_unstable();
    evaluated.sort_unstable();
    (queues, evaluated)
}

#[test]
fn gate_forwards_only_accepted_messages() {
    let mut table = exchanges(&[("f", Kind::Fanout), ("t", Kind::Topic), ("d", Kind::Direct)]);
    bind(&mut table, "f", 1, "");
    gate(&mut table, "f", 10, "t", "");
    bind(&mut table, "t", 2, "#");
    gate(&mut table, "t", 11, "d", "*.b");
    bind(&mut table, "d", 3, "a.b");
    assert_eq!(route(&table, "f", &["a.b"], &[10, 11]), (vec![1, 2, 3], vec![10, 11]));
    assert_eq!(route(&table, "f", &["a.b"], &[10]), (vec![1, 2], vec![10, 11]));
    // If a binding condition fails, the conditions further along that route are not evaluated.
    assert_eq!(route(&table, "f", &["a.b"], &[11]), (vec![1], vec![10]));
    assert_eq!(route(&table, "f", &["a.c"], &[10, 11]), (vec![1, 2], vec![10]));
    // A message with several routing keys can use a different key at each exchange on its route.
    assert_eq!(route(&table, "t", &["x.b", "a.b", "y"], &[11]), (vec![2, 3], vec![11]));
}

#[test]
fn closed_gate_falls_back_to_the_alternate_exchange() {
    let mut table = exchanges(&[("a", Kind::Direct), ("b", Kind::Fanout), ("late", Kind::Fanout)]);
    table.set_alternate("a", Some("late")).unwrap();
    gate(&mut table, "a", 1, "b", "k");
    bind(&mut table, "late", 9, "");
    assert_eq!(route(&table, "a", &["k"], &[]), (vec![9], vec![1]));
    assert_eq!(route(&table, "a", &["k"], &[1]), (vec![], vec![1]), "the binding to b matched");
    bind(&mut table, "b", 2, "");
    assert_eq!(route(&table, "a", &["k"], &[1]), (vec![2], vec![1]));
    // A second, unconditional binding to the same exchange routes the message regardless of the
    // condition.
    assert!(table.bind(&Binding::to_exchange("a", "b", "x")).unwrap());
    assert_eq!(route(&table, "a", &["k", "x"], &[]), (vec![2], vec![1]));
}

#[test]
fn undecided_gate_skips_its_exchange_and_the_alternate() {
    let names = ["a", "b", "c", "late"];
    let kinds = names.map(|name| (name, if name == "a" { Kind::Direct } else { Kind::Fanout }));
    let mut table = exchanges(&kinds);
    table.set_alternate("a", Some("late")).unwrap();
    gate(&mut table, "a", 1, "b", "k");
    gate(&mut table, "b", 2, "late", "");
    gate(&mut table, "late", 3, "c", "");
    let mut output = RouteOutput::new();
    let mut evaluated = Vec::new();
    let accept = |candidate| {
        evaluated.push(candidate);
        Verdict::Undecided
    };
    assert!(!table.route_where("a", &["k"], &(), &mut output, accept).unwrap());
    assert_eq!(evaluated, [Candidate::Gate(GateId(1))]);
}

#[test]
fn consistent_hash_does_not_fall_back_from_a_closed_gate() {
    let mut table = table("r", Kind::ConsistentHash { header: None });
    table.declare_exchange("f", Declaration::new(Kind::Fanout)).unwrap();
    bind(&mut table, "f", 1, "");
    gate(&mut table, "r", 1, "f", "10");
    gate(&mut table, "r", 2, "f", "10");
    let keys: Vec<String> = (0..16).map(|key| format!("key-{key}")).collect();
    let evaluated = keys.iter().map(|key| route(&table, "r", &[key], &[1]));
    let mut owners = Vec::new();
    for (queues, evaluated) in evaluated {
        assert_eq!(queues, if evaluated == [1] { vec![1] } else { vec![] });
        owners.extend(evaluated);
    }
    // Consistent hashing must give the same results in every release, or an upgrade would route
    // keys to different destinations.
    assert_eq!(owners, FROZEN);
}

const FROZEN: [u64; 16] = [2, 2, 1, 2, 2, 1, 1, 2, 1, 2, 1, 2, 1, 2, 2, 2];

#[test]
fn gates_are_identified_by_id_and_exchange() {
    let mut table = exchanges(&[("a", Kind::Direct), ("b", Kind::Fanout), ("c", Kind::Fanout)]);
    bind(&mut table, "b", 2, "");
    bind(&mut table, "c", 3, "");
    gate(&mut table, "a", 1, "b", "k");
    assert_eq!(table.bind(&Binding::to_gate("a", GateId(1), "b", "k")), Ok(false));
    gate(&mut table, "a", 1, "c", "k");
    gate(&mut table, "a", 2, "b", "k");
    assert_eq!(route(&table, "a", &["k"], &[1]).0, [2, 3]);
    assert_eq!(route(&table, "a", &["k"], &[2]).0, [2]);
    assert!(!table.unbind(&Binding::to_exchange("a", "b", "k")), "no ungated binding exists");
    assert!(!table.unbind(&Binding::to_gate("a", GateId(3), "b", "k")));
    assert!(table.unbind(&Binding::to_gate("a", GateId(1), "b", "k")));
    assert_eq!(route(&table, "a", &["k"], &[1]).0, [3]);
    let unknown = table.bind(&Binding::to_gate("a", GateId(1), "nowhere", "k"));
    assert!(matches!(unknown, Err(Error::UnknownExchange { .. })));
}

#[test]
fn gates_are_removed_with_their_bindings_and_exchanges() {
    let all = ["a", "b", "c"].map(|name| (name, Kind::Fanout));
    let mut table = exchanges(&all);
    for key in ["1", "2"] {
        gate(&mut table, "a", 1, "b", key);
        gate(&mut table, "b", 2, "c", key);
    }
    gate(&mut table, "a", 3, "b", "");
    bind(&mut table, "c", 1, "");
    assert_eq!(route(&table, "a", &[""], &[1, 2]).0, [1]);
    assert_eq!(table.delete_exchange("b"), Ok(true));
    assert_eq!(table.bindings_from("a"), 0);
    assert_eq!(route(&table, "a", &[""], &[1, 2, 3]), (vec![], vec![]));
    gate(&mut table, "c", 1, "a", "");
    assert!(table.unbind(&Binding::to_gate("c", GateId(1), "a", "")));
    assert_eq!(table.remove_queue(QueueId(1)), 1);
    table.assert_no_bindings();
}

#[test]
fn traced_output_has_the_path_of_the_last_message() {
    let mut table = exchanges(&[("a", Kind::Direct), ("b", Kind::Fanout), ("late", Kind::Fanout)]);
    table.set_alternate("a", Some("late")).unwrap();
    gate(&mut table, "a", 1, "b", "k");
    assert!(table.bind(&Binding::to_exchange("b", "a", "")).unwrap());
    bind(&mut table, "late", 9, "");
    let mut output = RouteOutput::traced();
    let mut path = |key: &str| -> Vec<_> {
        table.route("a", key, &(), &mut output).unwrap();
        table.hops(&output).iter().map(|it| (it.source, it.destination, it.is_alternate)).collect()
    };
    let (to_b, to_a) = (Destination::Gate(GateId(1), "b"), Destination::Exchange("a"));
    assert_eq!(path("k"), [("a", to_b, false), ("b", to_a, false)]);
    let (to_late, to_queue) = (Destination::Exchange("late"), Destination::Queue(QueueId(9)));
    assert_eq!(path("other"), [("a", to_late, true), ("late", to_queue, false)]);
}
