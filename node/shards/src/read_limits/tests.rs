//! Tests of the accounting of read memory and waiting reads.

use kontiki_base::options::MemoryOptions;

use super::*;

fn limits(response_bytes_max: usize, waiting_max: usize) -> ReadLimits {
    let options = FetchOptions { response_bytes_max, waiting_max, ..FetchOptions::default() };
    let memory = MemoryOptions { client_bytes_max: 1 << 20, ..MemoryOptions::default() };
    ReadLimits::new(&options, Gauge::default(), &Memory::new(memory))
}

#[test]
fn a_reservation_is_released_with_the_last_slice() {
    let limits = limits(100, 1);
    let reservation = limits.reserve(1_000).expect("an unused budget grants any size");
    let bytes = reservation.attach(Bytes::from_static(b"records"));
    drop(reservation);
    let part = bytes.slice(1..3);
    drop(bytes);
    assert!(limits.reserve(1).is_err());
    assert_eq!(&part[..], b"ec");
    drop(part);
    let small = limits.reserve(60).expect("the reservation was released");
    assert!(limits.reserve(50).is_err());
    assert!(limits.reserve(40).is_ok());
    drop(small);
}

#[test]
fn waiting_reads_are_limited() {
    let limits = limits(1, 2);
    let first = limits.wait_permit().expect("below the limit");
    let _second = limits.wait_permit().expect("at the limit");
    let error = limits.wait_permit().expect_err("over the limit");
    assert_eq!(error.kind, kontiki_base::Kind::Throttled);
    assert_eq!(limits.gauge.get(), 2);
    drop(first);
    assert!(limits.wait_permit().is_ok());
}
