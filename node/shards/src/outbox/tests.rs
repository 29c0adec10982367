//! Runs an outbox against a model of a link, on a paused clock.

use std::future::poll_fn;
use std::task::Waker;

use tokio::time::{sleep, sleep_until};

use super::*;

const MBIT: f64 = 125_000.0;

fn outbox() -> Arc<Outbox> {
    Outbox::new(Counter::default())
}

fn respond(flow: &Flow, id: u64, bytes: u64) {
    flow.outbox.open(id, Credit::default(), true);
    let payloads = vec![Bytes::from(vec![0; bytes as usize])];
    assert!(flow.send(id, ReadResponse { payloads, ..Default::default() }, true));
}

fn take(outbox: &Outbox) -> Option<ConsumeResponse> {
    match outbox.poll_next(&Context::from_waker(Waker::noop())) {
        Poll::Ready(message) => message,
        Poll::Pending => None,
    }
}

/// Returns an outbox with a window that has sent nothing.
fn unused_outbox() -> Arc<Outbox> {
    let outbox = outbox();
    outbox.state.lock().has_window = true;
    outbox
}

/// A link with a FIFO buffer of any size, and the times at which responses have arrived through it.
struct Link {
    outbox: Arc<Outbox>,
    arrivals: watch::Sender<BTreeMap<u64, Instant>>,
    last_id: Mutex<u64>,
}

impl Link {
    fn start(bytes_per_second: f64, round_trip: Duration) -> Arc<Self> {
        let (arrivals, last_id) = Default::default();
        let link = Arc::new(Self { outbox: unused_outbox(), arrivals, last_id });
        let shared = Arc::clone(&link);
        tokio::spawn(async move {
            let mut idle_at = Instant::now();
            while let Some(message) = poll_fn(|it| shared.outbox.poll_next(it)).await {
                let time = message.encoded_len() as f64 / bytes_per_second;
                idle_at = idle_at.max(Instant::now()) + Duration::from_secs_f64(time);
                tokio::spawn(Arc::clone(&shared).deliver(message, idle_at + round_trip));
            }
        });
        link
    }

    async fn deliver(self: Arc<Self>, message: ConsumeResponse, at: Instant) {
        sleep_until(at).await;
        if message.id == RECEIPT_ID {
            self.outbox.on_receipts(1);
        } else if message.remaining_bytes == 0 {
            self.arrivals.send_modify(|all| assert!(all.insert(message.id, at).is_none()));
        }
    }

    /// Reads one message as a queue does, and returns the time from its turn to its arrival.
    async fn read(&self, key: u64, bytes: u64) -> Duration {
        let (flow, never) =
            (Flow::new(&self.outbox, key), Instant::now() + Duration::from_hours(1));
        let (turn, leased_at) = (flow.wait_for_turn(bytes, never).await.unwrap(), Instant::now());
        sleep(Duration::from_millis(20)).await;
        let id = {
            let mut last_id = self.last_id.lock();
            *last_id += 1;
            *last_id
        };
        drop(turn);
        respond(&flow, id, bytes);
        self.arrivals.subscribe().wait_for(|all| all.contains_key(&id)).await.unwrap()[&id]
            - leased_at
    }

    /// Starts a reader, and returns the bytes that it has got and the longest time of a lease.
    fn drain(self: &Arc<Self>, key: u64, bytes: u64) -> Arc<Mutex<(u64, Duration)>> {
        let (link, totals) = (Arc::clone(self), Arc::new(Mutex::new((0, Duration::ZERO))));
        let shared = Arc::clone(&totals);
        tokio::spawn(async move {
            loop {
                let leased = link.read(key, bytes).await;
                let mut totals = shared.lock();
                *totals = (totals.0 + bytes, totals.1.max(leased));
            }
        });
        totals
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_link_is_used_and_delays_an_idle_queue_little() {
    // Megabits, round trip in milliseconds, queues, message size.
    for case in [
        (10, 1, 1, 50_000),
        (10, 1, 300, 50_000),
        (50, 40, 300, 50_000),
        (10, 1, 20, 4 << 20),
        (10, 100, 300, 2_000),
    ] {
        let (megabits, round_trip_ms, queues, bytes) = case;
        let rate = f64::from(megabits) * MBIT;
        let link = Link::start(rate, Duration::from_millis(round_trip_ms));
        let readers = Vec::from_iter((0..300).map(|at| link.drain(at % queues, bytes)));
        let started = Instant::now();
        for _ in 0..30 {
            sleep(Duration::from_secs(1)).await;
            let asked_at = Instant::now();
            link.read(1_000, 200).await;
            assert!(asked_at.elapsed() < Duration::from_secs(2), "{case:?}");
        }
        let totals = Vec::from_iter(readers.iter().map(|it| *it.lock()));
        let received: u64 = totals.iter().map(|(bytes, _)| bytes).sum();
        let share = received as f64 / (rate * started.elapsed().as_secs_f64());
        assert!(share > 0.75, "{case:?}: {share}");
        let longest = totals.iter().map(|(_, leased)| *leased).max().unwrap().as_secs_f64();
        assert!(longest < 5.0 + 2.0 * bytes as f64 / rate, "{case:?}: {longest}");
        link.outbox.close();
    }
}

#[tokio::test(start_paused = true)]
async fn queues_share_a_link_by_bytes_whatever_their_readers_and_sizes() {
    let link = Link::start(50.0 * MBIT, Duration::from_millis(1));
    let queues = [(1, 100, 50_000), (2, 20, 500_000), (3, 200, 5_000)]
        .map(|(key, count, bytes)| Vec::from_iter((0..count).map(|_| link.drain(key, bytes))));
    sleep(Duration::from_secs(10)).await;
    let received = queues.map(|all| all.iter().map(|it| it.lock().0).sum::<u64>());
    let (least, most) = (received.iter().min().unwrap(), received.iter().max().unwrap());
    assert!(least * 5 > most * 4, "{received:?}");
}

#[tokio::test(start_paused = true)]
async fn fragments_of_a_large_response_alternate_with_other_reads_but_not_with_its_own() {
    let outbox = outbox();
    let (flow, payload) = (Flow::new(&outbox, 1), Bytes::from(vec![7; 1 << 20]));
    let large = ReadResponse { payloads: vec![payload], ..Default::default() };
    outbox.open(1, Credit::default(), true);
    assert!(flow.send(1, large.clone(), false));
    assert!(flow.send(1, ReadResponse::default(), true));
    respond(&Flow::new(&outbox, 2), 2, 20_000);
    let (mut ended, mut joined) = (Vec::new(), Vec::new());
    while let Some(message) = take(&outbox) {
        if message.id == RECEIPT_ID {
            outbox.on_receipts(1);
        } else if message.remaining_bytes == 0 {
            ended.push((message.id, message.is_last));
        }
        joined.extend_from_slice(&message.fragment);
    }
    assert_eq!(ended, [(2, true), (1, false), (1, true)]);
    assert_eq!(ReadResponse::decode(Bytes::from(joined)).unwrap(), large);
    assert!(outbox.state.lock().reads.is_empty());
}

#[tokio::test(start_paused = true)]
async fn canceled_reads_and_dropped_reservations_free_their_room() {
    let (outbox, wake) = (unused_outbox(), Arc::default());
    let (flow, other) = (Flow::new(&outbox, 1), Flow::new(&outbox, 2));
    let room = flow.room();
    respond(&flow, 1, 2 * room);
    let first = other.reserve(2 * room, &wake);
    let second = other.reserve(2 * room, &wake);
    assert!(!first.is_granted() && flow.room() < room);
    outbox.cancel(1);
    assert!(!flow.send(1, ReadResponse::default(), true));
    assert_eq!((first.is_granted(), second.is_granted()), (true, false));
    drop(first);
    assert!(second.is_granted());
    drop(second);
    assert_eq!((flow.room(), outbox.waits.get()), (room, 2));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_sends_no_receipts_gets_whole_responses() {
    let outbox = outbox();
    let large =
        ReadResponse { payloads: vec![Bytes::from(vec![0; 1 << 20])], ..Default::default() };
    outbox.open(1, Credit::default(), false);
    for _ in 0..3 {
        assert!(Flow::new(&outbox, 1).send(1, large.clone(), false));
        assert_eq!(take(&outbox).unwrap().read.as_ref(), Some(&large));
    }
    assert_eq!(take(&outbox), None);
}

#[tokio::test(start_paused = true)]
async fn a_link_that_was_never_busy_admits_only_one_window() {
    assert_eq!(Flow::new(&unused_outbox(), 1).room(), SendWindow::default().limit() as u64);
}

#[tokio::test(start_paused = true)]
async fn only_a_response_that_has_waited_reports_a_full_link() {
    let outbox = outbox();
    let (flow, next) = (Flow::new(&outbox, 1), || take(&outbox).unwrap());
    respond(&flow, 1, 20_000);
    assert_eq!(next().id, RECEIPT_ID);
    assert!(!next().is_delayed);
    respond(&flow, 2, 20_000);
    sleep(DELAY_MIN).await;
    assert!(next().is_delayed);
}
