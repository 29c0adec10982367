//! Tests of a node's memory budget: limits for reads and writes, waiting for memory, and aborting
//! responses that clients do not read.

use std::sync::atomic::AtomicBool;

use super::*;

const LIMIT: usize = 1_000;

fn memory() -> Arc<Memory> {
    Memory::new(MemoryOptions { client_bytes_max: LIMIT, ..MemoryOptions::default() })
}

#[tokio::test(start_paused = true)]
async fn producers_are_rejected_first_and_readers_last() {
    let memory = memory();
    let write = memory.try_reserve(500, Purpose::Write).expect("writes may use half");
    assert!(memory.try_reserve(1, Purpose::Write).is_none());
    let open = [250, 219].map(|bytes| memory.try_reserve(bytes, Purpose::Open).expect("room"));
    assert!(memory.try_reserve(1, Purpose::Open).is_none());
    let read = memory.try_reserve(31, Purpose::Read).expect("reads may use all");
    assert!(memory.try_reserve(1, Purpose::Read).is_none());
    assert_eq!(memory.used(), 1_000);
    // `force_reserve` succeeds even above the limit, because it counts memory that is already
    // allocated.
    let held = memory.force_reserve(300);
    assert_eq!(memory.used(), 1_300);
    drop((write, open, read, held));
    assert_eq!(memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn idle_clients_leave_memory_for_writes_and_reads_within_the_budget() {
    let memory = memory();
    let few = memory.try_reserve(300, Purpose::Open).unwrap();
    assert_eq!((memory.write_usage(), memory.shortage()), ((0, 500), None));
    let many = memory.try_reserve(450, Purpose::Open).unwrap();
    assert!(memory.try_reserve(1, Purpose::Open).is_none());
    assert!(!memory.is_under_pressure() && memory.shortage().is_some());
    let write = memory.try_reserve(186, Purpose::Write).unwrap();
    assert!(memory.try_reserve(1, Purpose::Write).is_none());
    let request = memory.try_reserve(9, Purpose::Request).unwrap();
    let read = memory.try_reserve(55, Purpose::Read).unwrap();
    assert!(memory.try_reserve(1, Purpose::Read).is_none());
    assert_eq!(memory.used(), LIMIT);
    drop((write, request, read));
    assert!(memory.try_reserve(1 << 20, Purpose::Read).is_some(), "a huge batch is still read");

    let mut polls = memory.try_reserve(900, Purpose::Small).unwrap();
    assert!(polls.grow(186, Purpose::Write));
    drop((few, many, polls));
    assert_eq!((memory.used(), memory.shortage()), (0, None));
}

#[tokio::test(start_paused = true)]
async fn a_share_grows_only_within_the_limit() {
    let memory = memory();
    let mut share = memory.try_reserve(100, Purpose::Write).expect("room");
    assert!(share.grow(400, Purpose::Write));
    assert!(!share.grow(1, Purpose::Write));
    assert_eq!(memory.used(), 500);
    drop(share);
    assert_eq!(memory.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_any_size_is_read_while_half_is_free() {
    let memory = memory();
    let large = memory.try_reserve(1 << 20, Purpose::Read).expect("a batch cannot be split");
    assert_eq!(memory.used(), 500);
    let second = memory.try_reserve(1 << 20, Purpose::Read).expect("half is free");
    assert!(memory.try_reserve(1 << 20, Purpose::Read).is_none());
    drop((large, second));
}

#[tokio::test(start_paused = true)]
async fn a_waiter_proceeds_when_memory_is_released() {
    let memory = memory();
    let first = memory.try_reserve(400, Purpose::Write).expect("room");
    let waits = tokio::spawn({
        let memory = Arc::clone(&memory);
        async move { memory.reserve(200, Purpose::Write).await.map(drop) }
    });
    tokio::task::yield_now().await;
    assert!(!waits.is_finished());
    drop(first);
    waits.await.expect("no panic").expect("memory was released");
}

#[tokio::test(start_paused = true)]
async fn a_rejection_names_the_setting_the_limit_and_the_usage() {
    let memory = memory();
    let _used = memory.force_reserve(450);
    let error =
        memory.reserve(60, Purpose::Write).await.expect_err("510 bytes exceed half of the budget");
    assert_eq!((error.kind, error.code), (Kind::Throttled, Code::THROTTLED));
    assert_eq!(error.retry_after_ms, 100);
    let wanted = ["450 bytes in use", "broker.memory.client_bytes_max = 1000"];
    assert!(wanted.iter().all(|part| error.detail.contains(part)), "{error}");
    // A reservation that can never fit is not retryable.
    let error = memory.reserve(501, Purpose::Write).await.expect_err("501 bytes can never fit");
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::BATCH_TOO_LARGE));
    assert_eq!(memory.rejected.get(), 2);
    assert!(memory.shortage().is_some());
    tokio::time::sleep(SHORTAGE_PERIOD).await;
    assert_eq!(memory.shortage(), None);
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_permanent_only_if_the_request_fails_on_an_idle_node() {
    let memory = memory();
    let _overhead = memory.force_reserve(20);
    for (purpose, bytes, kind) in [
        (Purpose::Write, 500, Kind::Throttled),
        (Purpose::Write, 501, Kind::Invalid),
        (Purpose::Request, 750, Kind::Throttled),
        (Purpose::Request, 751, Kind::Invalid),
        (Purpose::Read, 5_000, Kind::Throttled),
    ] {
        let others = memory.force_reserve(LIMIT);
        assert_eq!(memory.reserve(bytes, purpose).await.unwrap_err().kind, kind, "{bytes}");
        drop(others);
        assert_eq!(memory.reserve(bytes, purpose).await.is_ok(), kind == Kind::Throttled);
    }
}

#[tokio::test(start_paused = true)]
async fn a_growing_request_is_judged_by_its_whole_size() {
    let memory = memory();
    let _overhead = memory.force_reserve(20);
    let mut share = memory.try_reserve(300, Purpose::Write).unwrap();
    let others = memory.force_reserve(100);
    for (bytes, kind) in [(200, Kind::Throttled), (201, Kind::Invalid)] {
        assert_eq!(share.grow_or_wait(bytes, Purpose::Write).await.unwrap_err().kind, kind);
        assert_eq!(share.limit_error(bytes, Purpose::Write).kind, kind);
    }
    drop(others);
    share.grow_or_wait(200, Purpose::Write).await.unwrap();
    assert_eq!(memory.used(), 520);
}

#[test]
fn the_read_size_shrinks_when_memory_is_low() {
    let options = MemoryOptions { client_bytes_max: 64 << 20, ..MemoryOptions::default() };
    let memory = Memory::new(options);
    assert_eq!(memory.read_size(1 << 20), 1 << 20);
    let most = memory.force_reserve(28 << 20);
    assert_eq!(memory.read_size(1 << 20), 512 << 10);
    let all = memory.force_reserve(28 << 20);
    assert_eq!(memory.read_size(1 << 20), 64 << 10);
    assert_eq!(memory.read_size(100), 100);
    drop((most, all));
}

struct TestResponse {
    share: Mutex<Option<Share>>,
    since: Instant,
    ended: AtomicBool,
}

impl UnreadResponse for TestResponse {
    fn pending(&self) -> Option<(usize, Instant)> {
        let share = self.share.lock();
        share.as_ref().map(|share| (share.bytes, self.since))
    }

    fn abort(&self) {
        self.share.lock().take();
        self.ended.store(true, Ordering::SeqCst);
    }
}

#[tokio::test(start_paused = true)]
async fn unread_responses_are_aborted_after_a_timeout() {
    let memory = memory();
    let response = |bytes| {
        let share = Mutex::new(memory.try_reserve(bytes, Purpose::Read));
        let response =
            Arc::new(TestResponse { share, since: Instant::now(), ended: AtomicBool::default() });
        let weak: Weak<dyn UnreadResponse> = Arc::downgrade(&response) as Weak<dyn UnreadResponse>;
        memory.watch(weak);
        response
    };
    let oldest = response(300);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let (older, newest) = (response(300), response(400));
    assert!(
        memory.try_reserve(200, Purpose::Read).is_none(),
        "the responses have not timed out yet"
    );
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert!(memory.try_reserve(200, Purpose::Read).is_some());
    let ended = [&oldest, &older, &newest].map(|one| one.ended.load(Ordering::SeqCst));
    assert_eq!(ended, [true, false, false], "only as many as needed are aborted");
    assert_eq!(memory.aborted.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn finished_responses_are_swept() {
    let memory = memory();
    for _ in 0..1_000 {
        let response = Arc::new(TestResponse {
            share: Mutex::new(None),
            since: Instant::now(),
            ended: AtomicBool::default(),
        });
        memory.watch(Arc::downgrade(&response) as Weak<dyn UnreadResponse>);
    }
    assert!(memory.unread.lock().all.len() <= 65);
}
