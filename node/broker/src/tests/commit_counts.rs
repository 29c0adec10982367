//! Counts the commits that declarations, records and events wait for, on the paused clock.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_state::settings::Overrides;
use kontiki_storage::memory::Device;
use tokio::time::{Instant, sleep};

use super::events_append::{events, stream};
use super::exchanges::{bound, exchange, queue};
use super::node::{TestNode, node, record};
use crate::events::Turn;
use crate::exchanges::{CreateExchange, ExchangeKind};
use crate::queues::Create;

const SYNC: Duration = Duration::from_millis(100);

/// Returns the number of syncs that `work` waits for in sequence.
pub(super) async fn commits(node: &TestNode, work: impl Future<Output = ()>) -> u128 {
    node.disk.faults().set_sync_delay(Device::Rows, SYNC);
    sleep(SYNC * 30).await;
    let started = Instant::now();
    work.await;
    started.elapsed().as_millis() / SYNC.as_millis()
}

#[tokio::test(start_paused = true)]
async fn repeated_declarations_take_no_commit() {
    let node = node().await;
    let declare = async |is_new| {
        let (session, queue, settings) = (&node.session, "q".to_owned(), Default::default());
        let create = Create { queue, settings, validate_only: false, if_not_exists: true };
        session.create_queue(create).await.unwrap();
        let create = CreateExchange::new("x", ExchangeKind::Topic);
        assert_eq!(session.create_exchange(create).await, Ok(is_new));
        assert_eq!(session.bind(bound("x", "q", "k")).await, Ok(is_new));
        session.create_event_store("store").await.unwrap();
        let settings = [("message_bytes_max".to_owned(), "5000".to_owned())].into();
        session.alter_topic("store", settings, Vec::new(), false).await.unwrap();
    };
    assert!(commits(&node, Box::pin(declare(true))).await >= 5);
    assert_eq!(commits(&node, Box::pin(declare(false))).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_binding_exists_only_between_its_commit_and_that_of_its_removal() {
    let node = node().await;
    exchange(&node, "x", ExchangeKind::Topic).await;
    queue(&node, "q", &[]).await;
    node.disk.faults().set_sync_delay(Device::Rows, SYNC);
    let bind = async |delay| {
        let started = Instant::now();
        sleep(delay).await;
        (node.session.bind(bound("x", "q", "k")).await.unwrap(), started.elapsed() >= SYNC)
    };
    for _ in 0..2 {
        let both = join_all([bind(Duration::ZERO), bind(SYNC / 2)]).await;
        assert_eq!(both, [(true, true), (false, true)]);
        assert_eq!(node.session.unbind(bound("x", "q", "k")).await, Ok(true));
    }
}

#[tokio::test(start_paused = true)]
async fn small_writes_share_batches_without_waiting_for_the_previous_commit() {
    let node = &node().await;
    node.create("t", 1, Overrides::default()).await;
    node.disk.faults().set_sync_delay(Device::Rows, SYNC);
    // The router must forget the short commits of the setup.
    sleep(SYNC * 30).await;
    let writes = (0..30).map(|number| async move {
        sleep(SYNC / 10 * (number / 10)).await;
        node.produce("t", 0, vec![record(b"v")]).await.unwrap();
    });
    join_all(writes).await;
    let fetched = node.fetch("t", &[(0, 0)], Duration::ZERO).await.remove(0).unwrap();
    // The first write, the rest of its burst, and two more bursts.
    assert_eq!(fetched.batches.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn an_append_in_flight_does_not_overtake_the_repeat_of_an_earlier_one() {
    let node = node().await;
    let append = async |name, turn: &mut Turn| {
        let appended = node.session.append_events_in_turn("", vec![events(&[name])], turn);
        Box::pin(appended).await.unwrap().remove(0).unwrap();
    };
    append("a/1", &mut Turn::default()).await;
    // The appender ends when it is idle. The next one then queues both requests while it starts.
    sleep(Duration::from_secs(61)).await;
    node.disk.faults().set_sync_delay(Device::Rows, SYNC);
    let mut turn = Turn::default();
    let successor = turn.successor(1);
    let first = async {
        append("a/1", &mut turn).await;
        append("a/2", &mut Turn::default()).await;
        drop(turn);
    };
    tokio::join!(first, async { append("a/3", &mut successor.await).await });
    assert_eq!(stream(&node, "a").await, ["1@0", "2@1", "3@2"]);
}
