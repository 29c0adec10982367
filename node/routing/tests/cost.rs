//! Tests that routing does not allocate after warm-up. `benches/speed.rs` measures its time and
//! memory.

#![allow(clippy::unwrap_used)]
#![allow(clippy::mod_module_files, reason = "Cargo would run `tests/NAME.rs` as a test")]

mod fixtures;

use fixtures::{
    CALLS, direct, fanout, headers, key, messages, mixed_pattern, ring, route_all, topic,
};
use kontiki_routing::{Headers, RouteOutput};

#[test]
fn routing_does_not_allocate_after_warm_up() {
    let messages = messages();
    let tables = [
        topic(key),
        topic(mixed_pattern),
        direct(),
        headers("all"),
        headers("any"),
        ring(10, "10"),
        fanout(100),
    ];
    let mut output = RouteOutput::new();
    for table in &tables {
        route_all(table, &messages, &mut output);
    }
    let before = CALLS.get();
    for table in &tables {
        assert!(route_all(table, &messages, &mut output) >= messages.len() / 4);
    }
    assert_eq!(CALLS.get() - before, 0, "allocations while routing");
}

/// Checks from outside the crate that `()`, arrays and slices all implement `Headers`.
#[test]
fn unit_arrays_and_slices_implement_headers() {
    fn count<H: Headers + ?Sized>(headers: &H) -> usize {
        let mut count = 0;
        headers.for_each_header(&mut |_, _| count += 1);
        count
    }
    assert_eq!(count(&()), 0);
    assert_eq!(count(&[("a", b"1"), ("b", b"2")]), 2);
    assert_eq!(count(&[("a".to_owned(), b"1".to_vec())][..]), 1);
}
