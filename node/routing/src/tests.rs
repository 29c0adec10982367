//! Tests of the public routing API, and their shared fixtures.

mod cleanup;
mod errors;
mod exchanges;
mod gates;
mod headers;
mod model;
mod random;
mod ring;
mod topics;

use crate::{Binding, Declaration, Headers, Kind, QueueId, RouteOutput, Table};

/// Creates a table with one exchange of the given type.
fn table(name: &str, kind: Kind) -> Table {
    let mut table = Table::new(1);
    assert!(table.declare_exchange(name, Declaration::new(kind)).unwrap());
    table
}

fn bind(table: &mut Table, source: &str, queue: u64, key: &str) {
    assert!(table.bind(&Binding::to_queue(source, QueueId(queue), key)).unwrap());
}

/// Routes a message and returns its sorted queue IDs.
fn route<H: Headers + ?Sized>(table: &Table, exchange: &str, key: &str, headers: &H) -> Vec<u64> {
    let mut output = RouteOutput::new();
    let is_routed = table.route(exchange, key, headers, &mut output).unwrap();
    assert_eq!(is_routed, output.is_routed());
    assert_eq!(is_routed, !output.queues().is_empty());
    let mut queues: Vec<u64> = output.queues().iter().map(|queue| queue.0).collect();
    queues.sort_unstable();
    queues
}

#[test]
fn table_is_send_and_sync() {
    fn assert_send_sync<T: Send + Sync>() {}
    assert_send_sync::<Table>();
    assert_send_sync::<RouteOutput>();
}
