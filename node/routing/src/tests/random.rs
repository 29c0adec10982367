//! Property test: after random changes, an incrementally updated table routes the same as the
//! reference model and as a table built from scratch.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;

use super::model::{HeaderList, Model, OwnedBinding, OwnedDestination};
use crate::{
    Candidate, Declaration, Error, Headers, Kind, QueueId, RouteOutput, Syntax, Table, Verdict,
};

/// Number of distinct condition IDs for conditional bindings.
const GATES: u64 = 4;
const NAMES: [&str; 6] = ["u", "v", "w", "x", "y", "z"];

#[derive(Debug, Clone)]
enum Step {
    Declare(String, Declaration),
    Alternate(String, Option<String>),
    Delete(String),
    Bind(OwnedBinding),
    Unbind(prop::sample::Index),
    RemoveQueue(u64),
}

fn name() -> impl Strategy<Value = String> {
    select(&NAMES[..]).prop_map(str::to_owned)
}

fn kind() -> impl Strategy<Value = Kind> {
    prop_oneof![
        2 => Just(Kind::Direct),
        3 => Just(Kind::Topic),
        1 => Just(Kind::Fanout),
        3 => Just(Kind::Headers),
        1 => Just(Kind::ConsistentHash { header: None }),
        1 => Just(Kind::ConsistentHash { header: Some("h".into()) }),
    ]
}

fn declaration() -> impl Strategy<Value = Declaration> {
    (kind(), prop::option::weighted(0.4, name())).prop_map(|(kind, alternate)| Declaration {
        alternate: alternate.map(Into::into),
        ..Declaration::new(kind)
    })
}

fn owned_binding() -> impl Strategy<Value = OwnedBinding> {
    let end = prop_oneof![
        4 => (0..9u64).prop_map(OwnedDestination::Queue),
        1 => name().prop_map(OwnedDestination::Exchange),
        1 => (0..GATES, name()).prop_map(|(gate, name)| OwnedDestination::Gate(gate, name)),
    ];
    // Binding keys for all exchange types. Some serve at once as a literal key, a topic pattern and
    // a consistent-hash weight.
    let key = select(&["1", "2", "3", "*.1", "#", "#.2", "a.#.b", "*", "a", "a.b", ">", "a.>"][..]);
    let argument = select(&["h", "i", "x-h", "x-i"][..]).prop_map(str::to_owned);
    let arguments =
        prop::collection::btree_map(argument, prop::option::weighted(0.8, value()), 0..4);
    let modes = [None, None, Some("all"), Some("any"), Some("all-with-x"), Some("any-with-x")];
    let mode = select(modes.to_vec());
    let syntax = select(&[Syntax::Amqp, Syntax::Amqp, Syntax::Nats][..]);
    (name(), end, key, arguments, mode, syntax).prop_map(
        |(source, end, key, mut arguments, mode, syntax)| {
            if let Some(mode) = mode {
                arguments.insert("x-match".to_owned(), Some(mode.as_bytes().to_vec()));
            }
            OwnedBinding { source, end, key: key.to_owned(), syntax, arguments }
        },
    )
}

fn value() -> impl Strategy<Value = Vec<u8>> {
    select(["1", "2", ""].as_slice()).prop_map(|value| value.as_bytes().to_vec())
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (name(), declaration()).prop_map(|(name, d)| Step::Declare(name, d)),
        1 => (name(), prop::option::of(name())).prop_map(|(name, a)| Step::Alternate(name, a)),
        1 => name().prop_map(Step::Delete),
        20 => owned_binding().prop_map(Step::Bind),
        6 => any::<prop::sample::Index>().prop_map(Step::Unbind),
        1 => (0..9u64).prop_map(Step::RemoveQueue),
    ]
}

/// Applies `step` to the table and to the model, and compares the results.
fn apply_step(table: &mut Table, model: &mut Model, step: &Step) {
    match step {
        Step::Declare(name, declaration) => {
            let known = model.exchanges.get(name);
            match table.declare_exchange(name, declaration.clone()) {
                Ok(is_new) => assert_eq!(is_new, known.is_none()),
                Err(error) => {
                    assert!(matches!(error, Error::Inequivalent { .. }), "{error}");
                    assert!(known.is_some_and(|known| known != declaration));
                    return;
                }
            }
            model.exchanges.insert(name.clone(), declaration.clone());
        }
        Step::Alternate(name, alternate) => {
            let changed = table.set_alternate(name, alternate.as_deref());
            let known = model.exchanges.get_mut(name);
            assert_eq!(changed.is_ok(), known.is_some());
            if let Some(known) = known {
                known.alternate = alternate.clone().map(Into::into);
            }
        }
        Step::Delete(name) => {
            let existed = model.exchanges.remove(name).is_some();
            assert_eq!(table.delete_exchange(name), Ok(existed));
            let targets_exchange = |owned: &OwnedBinding| owned.end.exchange() == Some(name);
            model.bindings.retain(|owned| owned.source != *name && !targets_exchange(owned));
        }
        Step::Bind(owned) => bind(table, model, owned),
        Step::Unbind(index) => {
            if !model.bindings.is_empty() {
                let owned = model.bindings.remove(index.index(model.bindings.len()));
                assert!(owned.with_binding(|binding| table.unbind(binding)));
                assert!(!owned.with_binding(|binding| table.unbind(binding)));
            }
        }
        Step::RemoveQueue(queue) => {
            let before = model.bindings.len();
            model.bindings.retain(|owned| owned.end != OwnedDestination::Queue(*queue));
            assert_eq!(table.remove_queue(QueueId(*queue)), before - model.bindings.len());
        }
    }
    assert_eq!(table.bindings_len(), model.bindings.len());
    assert_eq!(table.exchanges_len(), model.exchanges.len());
}

fn bind(table: &mut Table, model: &mut Model, owned: &OwnedBinding) {
    let result = owned.with_binding(|binding| table.bind(binding));
    let source = model.exchanges.get(&owned.source);
    // Only topic exchanges use the pattern syntax (AMQP or NATS), so normalize it for other
    // exchanges before comparing bindings.
    let mut owned = owned.clone();
    if source.is_some_and(|source| source.kind != Kind::Topic) {
        owned.syntax = Syntax::Amqp;
    }
    let is_known = model.bindings.contains(&owned);
    match result {
        Ok(is_new) => {
            assert_eq!(is_new, !is_known);
            if is_new {
                model.bindings.push(owned);
            }
        }
        Err(Error::UnknownExchange { name }) => assert!(!model.exchanges.contains_key(&name)),
        Err(Error::BadWeight { key, .. }) => assert!(key.parse::<u16>().is_err()),
        Err(error) => panic!("{error}"),
    }
}

fn message() -> impl Strategy<Value = (String, HeaderList)> {
    let key = select(&["", "1", "2", "a", "a.b", "a.2", "a.1", "a.1.2", "b.a.b", "a.c.d.b"][..]);
    let header = select(&["h", "i", "x-h", "x-i", "other"][..]).prop_map(str::to_owned);
    (key.prop_map(str::to_owned), prop::collection::vec((header, value()), 0..4))
}

/// Routes a message and returns the sorted IDs of its target queues. Each conditional binding has a
/// numbered condition; those numbered below `open` count as true.
fn route_with_open_gates<H: Headers + ?Sized>(
    table: &Table,
    exchange: &str,
    key: &str,
    headers: &H,
    open: u64,
) -> Vec<u64> {
    let mut output = RouteOutput::new();
    let accept = |candidate| match candidate {
        Candidate::Queue(_) => Verdict::Accepted,
        Candidate::Gate(gate) => (gate.0 < open).into(),
    };
    table.route_where(exchange, &[key], headers, &mut output, accept).unwrap();
    let mut queues: Vec<u64> = output.queues().iter().map(|queue| queue.0).collect();
    queues.sort_unstable();
    queues
}

fn compare(table: &Table, model: &Model, messages: &[(String, HeaderList)]) {
    let rebuilt = model.rebuild();
    for (key, headers) in messages {
        for name in model.exchanges.keys() {
            for open in [GATES / 2, GATES] {
                let headers = &headers[..];
                let expected = model.route(name, key, headers, open);
                let found = route_with_open_gates(table, name, key, headers, open);
                assert_eq!(found, expected, "{name} {key} {headers:?}");
                let found = route_with_open_gates(&rebuilt, name, key, headers, open);
                assert_eq!(found, expected, "rebuilt, {name} {key}");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn incremental_table_rebuilt_table_and_model_agree(
        first in prop::collection::vec(declaration(), NAMES.len()),
        steps in prop::collection::vec(step(), 0..120),
        messages in prop::collection::vec(message(), 8),
    ) {
        let mut table = Table::new(5);
        let mut model = Model { exchanges: BTreeMap::new(), bindings: Vec::new() };
        for (name, declaration) in NAMES.iter().zip(first) {
            apply_step(&mut table, &mut model, &Step::Declare((*name).to_owned(), declaration));
        }
        for (index, step) in steps.iter().enumerate() {
            apply_step(&mut table, &mut model, step);
            if index % 40 == 39 {
                compare(&table, &model, &messages);
            }
        }
        compare(&table, &model, &messages);
        while let Some(owned) = model.bindings.pop() {
            prop_assert!(owned.with_binding(|binding| table.unbind(binding)));
        }
        table.assert_no_bindings();
    }
}
