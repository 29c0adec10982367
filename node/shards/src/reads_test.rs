//! Tests of the accounting of read memory and waiting reads.

use super::*;
use crate::options::MemoryOptions;

fn limits(response_bytes_max: usize, waiting_max: usize) -> Limits {
    let options = FetchOptions { response_bytes_max, waiting_max, ..FetchOptions::default() };
    let memory = MemoryOptions { client_bytes_max: 1 << 20, ..MemoryOptions::default() };
    Limits::new(&options, Gauge::default(), &Memory::new(memory))
}

#[test]
fn room_is_given_back_with_the_last_of_the_bytes() {
    let limits = limits(100, 1);
    let held = limits.take(1_000).expect("an unused budget grants any size");
    let bytes = held.hold(Bytes::from_static(b"records"));
    drop(held);
    let part = bytes.slice(1..3);
    drop(bytes);
    assert!(limits.take(1).is_err());
    assert_eq!(&part[..], b"ec");
    drop(part);
    let small = limits.take(60).expect("the reservation was released");
    assert!(limits.take(50).is_err());
    assert!(limits.take(40).is_ok());
    drop(small);
}

#[test]
fn no_more_wait_than_may() {
    let limits = limits(1, 2);
    let first = limits.wait().expect("below the limit");
    let _second = limits.wait().expect("at the limit");
    let error = limits.wait().expect_err("over the limit");
    assert_eq!(error.kind, crate::error::Kind::Throttled);
    assert_eq!(limits.gauge.get(), 2);
    drop(first);
    assert!(limits.wait().is_ok());
}
