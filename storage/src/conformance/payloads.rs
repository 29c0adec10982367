//! Conformance suite for payload stores.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use kontiki_lock::Mutex;

use super::{OpenPayloads, SeededRng};
use crate::Error;
use crate::id::{SegmentId, ShardId};
use crate::payload::{PayloadLocation, Payloads};

const SHARD: ShardId = ShardId(1);

/// Runs all checks, each on a new empty store from `new_store`.
///
/// # Panics
/// If the store violates its contract.
pub fn payloads(new_store: &dyn Fn() -> OpenPayloads) {
    appended_payloads_are_readable(new_store()().as_ref());
    wrong_locations_are_detected(new_store()().as_ref());
    full_segments_are_sealed_in_order(new_store()().as_ref());
    segments_are_removed_unless_pinned(new_store()().as_ref());
    stats_count_appends_and_syncs(new_store()().as_ref());
    threads_append_and_read(new_store()().as_ref());
    synced_payloads_survive_reopening(&new_store());
}

fn payload(n: u64) -> Bytes {
    let length = SeededRng(n).below(900) as usize;
    vec![n as u8; length].into()
}

fn append(payloads: &dyn Payloads, payload: &Bytes) -> PayloadLocation {
    let locations = payloads.append(SHARD, std::slice::from_ref(payload));
    locations.expect("append failed")[0]
}

fn sync(payloads: &dyn Payloads) {
    payloads.sync().now_or_never().expect("sync is blocking").expect("sync failed");
}

fn assert_read(payloads: &dyn Payloads, at: PayloadLocation, payload: &Bytes) {
    assert_eq!(&payloads.read(at).expect("read failed"), payload);
}

/// Appends payloads until one more segment file is full and closed. Returns the location of the
/// first payload.
fn fill(payloads: &dyn Payloads) -> PayloadLocation {
    let sealed = || payloads.segments().iter().filter(|segment| segment.sealed).count();
    let before = sealed();
    let first = append(payloads, &payload(7));
    while sealed() == before {
        append(payloads, &Bytes::from(vec![1; 500]));
    }
    first
}

fn appended_payloads_are_readable(payloads: &dyn Payloads) {
    assert_eq!(payloads.append(SHARD, &[]).expect("an empty append is valid"), []);
    let mut written: Vec<(PayloadLocation, Bytes)> = Vec::new();
    for n in 0..40 {
        let batch: Vec<Bytes> = (0..n % 7).map(|m| payload(n * 10 + m)).collect();
        let at = payloads.append(ShardId(n as u32), &batch).expect("append failed");
        assert_eq!(at.len(), batch.len());
        written.extend(at.into_iter().zip(batch));
        if n % 9 == 0 {
            sync(payloads);
        }
    }
    written.push((append(payloads, &Bytes::new()), Bytes::new()));
    for (at, payload) in &written {
        assert_eq!((at.length as usize, at.crc), (payload.len(), crc32c::crc32c(payload)));
        assert_read(payloads, *at, payload);
    }
    assert!(written.is_sorted_by_key(|(at, _)| (at.segment, at.offset)));
    let positions: BTreeSet<_> = written.iter().map(|(at, _)| (at.segment, at.offset)).collect();
    assert_eq!(positions.len(), written.len());
}

fn wrong_locations_are_detected(payloads: &dyn Payloads) {
    let first = append(payloads, &Bytes::from(vec![1; 50]));
    let at = append(payloads, &Bytes::from(vec![2; 60]));
    let wrong = [
        PayloadLocation { crc: at.crc ^ 1, ..at },
        PayloadLocation { length: at.length - 1, ..at },
        PayloadLocation { offset: at.offset + 1, length: 10, ..at },
        PayloadLocation { offset: first.offset, ..at },
    ];
    for at in wrong {
        let error = payloads.read(at).expect_err("the location does not match the frame");
        assert!(matches!(error, Error::Corrupt { .. }), "{at:?}: {error}");
    }
    let missing = [
        PayloadLocation { offset: at.offset + 5_000, ..at },
        PayloadLocation { segment: SegmentId(at.segment.0 + 9), ..at },
        PayloadLocation { segment: SegmentId(0), ..at },
    ];
    for at in missing {
        let error = payloads.read(at).expect_err("the location does not exist");
        assert!(matches!(error, Error::NoPayload { .. }), "{at:?}: {error}");
    }
}

fn full_segments_are_sealed_in_order(payloads: &dyn Payloads) {
    for _ in 0..3 {
        fill(payloads);
    }
    let segments = payloads.segments();
    assert!(segments.is_sorted_by_key(|segment| segment.id));
    let (newest, sealed) = segments.split_last().expect("segments were created");
    assert!(sealed.len() == 3 && sealed.iter().all(|segment| segment.sealed) && !newest.sealed);
    for segment in sealed {
        assert!((1_000..10_000).contains(&segment.bytes), "{segment:?}");
    }
    assert_eq!(payloads.stats().segments, 4);
}

fn segments_are_removed_unless_pinned(payloads: &dyn Payloads) {
    let remove = |at: PayloadLocation| payloads.remove(at.segment).expect("remove failed");
    let [a, b, c] = [fill(payloads), fill(payloads), fill(payloads)];
    assert!(remove(a));
    assert!(!remove(a), "already removed");
    assert!(matches!(payloads.read(a), Err(Error::NoPayload { .. })));
    assert_read(payloads, b, &payload(7));
    let pin = payloads.pin();
    let copy = pin.clone();
    let later = [fill(payloads), fill(payloads)];
    drop(pin);
    assert!(!remove(b) && !remove(c), "pinned segments must stay");
    assert!(!remove(later[0]), "this segment was active when the pin was taken");
    assert!(remove(later[1]), "this segment was created after the pin");
    drop(copy);
    assert!(remove(b) && remove(c) && remove(later[0]));
    let newest = append(payloads, &payload(8));
    assert!(!remove(newest), "the active segment must stay");
    assert_read(payloads, newest, &payload(8));
    assert_eq!(payloads.segments().len(), 1);
}

fn stats_count_appends_and_syncs(payloads: &dyn Payloads) {
    let before = payloads.stats();
    append(payloads, &Bytes::from(vec![1; 700]));
    sync(payloads);
    let after = payloads.stats();
    let appended = after.appended_bytes - before.appended_bytes;
    assert!((700..800).contains(&appended), "{appended} bytes");
    assert_eq!(after.syncs, before.syncs + 1);
    assert!(after.disk_bytes >= 700 && after.free_bytes > 0);
}

fn threads_append_and_read(payloads: &dyn Payloads) {
    let written = Mutex::new(Vec::new());
    let done = AtomicBool::new(false);
    let lock = || written.lock();
    std::thread::scope(|scope| {
        let appender = |shard: u64| {
            move || {
                for n in 0..150 {
                    let batch = [payload(shard * 1_000 + n), payload(n)];
                    let at = payloads.append(ShardId(shard as u32), &batch).expect("append failed");
                    if n % 32 == 0 {
                        sync(payloads);
                    }
                    lock().extend(at.into_iter().zip(batch));
                }
            }
        };
        let reader = || {
            while !done.load(Ordering::Acquire) {
                let batch: Vec<_> = lock().iter().rev().step_by(5).cloned().collect();
                batch.iter().for_each(|(at, payload)| assert_read(payloads, *at, payload));
            }
        };
        let appenders: Vec<_> = (1..4).map(|shard| scope.spawn(appender(shard))).collect();
        scope.spawn(reader);
        let results: Vec<_> = appenders.into_iter().map(|appender| appender.join()).collect();
        done.store(true, Ordering::Release);
        assert!(results.into_iter().all(|appender| appender.is_ok()));
    });
    let written = lock();
    assert_eq!(written.len(), 900);
    written.iter().for_each(|(at, payload)| assert_read(payloads, *at, payload));
    let positions: BTreeSet<_> = written.iter().map(|(at, _)| (at.segment, at.offset)).collect();
    assert_eq!(positions.len(), 900, "locations must be unique");
}

fn synced_payloads_survive_reopening(open: &OpenPayloads) {
    let mut written: Vec<(PayloadLocation, Bytes)> = Vec::new();
    for round in 0..4 {
        let payloads = open();
        let payloads = payloads.as_ref();
        written.iter().for_each(|(at, payload)| assert_read(payloads, *at, payload));
        let (newest, sealed) = {
            let mut segments = payloads.segments();
            (segments.pop().expect("opening starts a segment"), segments)
        };
        assert!(sealed.iter().all(|segment| segment.sealed), "round {round}");
        let last = written.last().map_or(SegmentId(0), |(at, _)| at.segment);
        assert!(!newest.sealed && newest.id > last, "reopening must start a new segment");
        for n in 0..30 {
            let payload = payload(n + round);
            written.push((append(payloads, &payload), payload));
        }
        sync(payloads);
        append(payloads, &Bytes::from("not synced"));
    }
}
