//! Simulates consumers on a paused clock, and measures how long sends wait for them.

use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::*;

const COMMIT: Duration = Duration::from_millis(4);

/// Runs lease commands of `size` messages for half a second, with `gap_ms` between them. Returns
/// 1 ms into a command, while they go on.
async fn consume(size: usize, gap_ms: u64, available: u64) -> (Arc<Pace>, JoinHandle<()>) {
    let pace = Pace::new();
    let dispatcher = Arc::clone(&pace);
    let task = tokio::spawn(async move {
        loop {
            if available == 0 {
                dispatcher.idle();
                sleep(Duration::from_millis(1)).await;
            }
            dispatcher.start_lease();
            sleep(COMMIT).await;
            dispatcher.finish_lease(size, available);
            sleep(Duration::from_millis(gap_ms)).await;
        }
    });
    sleep(Duration::from_millis(500)).await;
    while pace.lock().phase != Phase::Leasing || pace.lock().since.elapsed().as_millis() != 1 {
        sleep(Duration::from_millis(1)).await;
    }
    (pace, task)
}

async fn millis(waiting: impl Future<Output = ()>) -> u128 {
    let started = Instant::now();
    waiting.await;
    started.elapsed().as_millis()
}

#[tokio::test(start_paused = true)]
async fn a_send_waits_only_for_consumers_that_can_keep_up_with_a_backlog() {
    for (name, size, gap_ms, available, expected_ms) in [
        ("three commands lease 500 messages", 200, 1, 9_000, 13),
        ("one command is enough", 1_000, 1, 9_000, 3),
        ("the queue is empty", 200, 1, 0, 0),
        ("the consumers are busy", 1_000, 12, 9_000, 0),
        ("the consumers take few messages", 10, 1, 9_000, 0),
    ] {
        let (pace, task) = consume(size, gap_ms, available).await;
        assert_eq!(millis(pace.await_deliveries(400, delay_max())).await, expected_ms, "{name}");
        task.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn consumers_that_stop_do_not_starve_a_send() {
    let (pace, task) = consume(200, 1, 9_000).await;
    task.abort();
    assert_eq!(millis(pace.await_deliveries(400, delay_max())).await, 32, "a command is stuck");
    pace.finish_lease(200, 9_000);
    sleep(delay_max()).await;
    assert_eq!(millis(pace.await_deliveries(400, delay_max())).await, 0, "nobody asks again");
}
