//! The wall clock jumps while the monotonic clock does not, as when a laptop sleeps.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use kontiki_access::Credentials;
use kontiki_state::settings::{Overrides, TimestampType};
use tokio::time::timeout;

use super::node::{BEGIN_MS, node, record, records};
use crate::produce::Record;
use crate::testing::{self, Disk, tokens};
use crate::{BrokerConfig, Code, Listener, Protocol};

const HOUR: i64 = 3_600_000;

fn at(timestamp_ms: i64) -> Vec<Record> {
    vec![Record { timestamp_ms, ..record(b"x") }]
}

#[tokio::test(start_paused = true)]
async fn timestamps_follow_a_step_ahead_and_retention_does_not() {
    let node = node().await;
    node.create("t", 1, Overrides { retention_ms: Some(HOUR), ..Overrides::default() }).await;
    node.create_queue("jobs", &[]).await;
    node.produce("t", 0, at(BEGIN_MS)).await.expect("the timestamp is current");
    let now_ms = BEGIN_MS + 2 * HOUR;
    node.time_ms.store(now_ms, Ordering::SeqCst);

    let produced = node.produce("t", 0, at(now_ms)).await.expect("the timestamp is current");
    assert_eq!(produced.append_time_ms, now_ms);
    node.produce("t", 0, at(now_ms + 2 * HOUR)).await.expect_err("too far in the future");
    node.send_one("jobs", b"x".to_vec()).await;
    assert_eq!(node.receive_one("jobs").await.sent_ms, now_ms);

    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(node.state("t", 0).expect("t exists").records(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_step_back_rejects_no_current_timestamp_and_ages_no_new_record() {
    let node = node().await;
    let limits = Overrides { timestamp_behind_ms_max: Some(HOUR), ..Overrides::default() };
    node.create("t", 1, limits).await;
    let now_ms = BEGIN_MS - 2 * HOUR;
    node.time_ms.store(now_ms, Ordering::SeqCst);

    node.produce("t", 0, at(now_ms)).await.expect("the timestamp is current");
    node.produce("t", 0, at(now_ms - 2 * HOUR)).await.expect_err("too far in the past");
    node.produce("t", 0, at(0)).await.expect("the node assigns a timestamp");
    assert!(node.state("t", 0).expect("t exists").running_max_timestamp >= BEGIN_MS);
}

#[tokio::test(start_paused = true)]
async fn readers_get_the_append_time_that_the_producer_got_after_a_step_ahead() {
    let node = node().await;
    let timestamp_type = Some(TimestampType::Append);
    node.create("t", 1, Overrides { timestamp_type, ..Overrides::default() }).await;
    let now_ms = BEGIN_MS + 2 * HOUR;
    node.time_ms.store(now_ms, Ordering::SeqCst);

    let produced = node.produce("t", 0, at(0)).await.expect("write succeeds");
    let fetched = node.fetch("t", &[(0, 0)], Duration::ZERO).await.remove(0).expect("fetched");
    assert_eq!([produced.append_time_ms, records(&fetched.batches)[0].1], [now_ms; 2]);
}

#[tokio::test(start_paused = true)]
async fn tokens_and_open_logins_follow_a_step() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = testing::start(&Disk::new(), tokens::FIRST_EXPIRES_MS - HOUR);
    let step_ms = Arc::new(AtomicI64::new(0));
    let (steady, stepped_ms) = (Arc::clone(&start.clock), Arc::clone(&step_ms));
    let clock = Arc::new(move || steady() + stepped_ms.load(Ordering::SeqCst));
    let access = tokens::options(directory.path());
    let broker = testing::run(BrokerConfig { clock, access, ..start }).await;
    let auth = broker.authenticator();
    let [first, second] = [tokens::FIRST, tokens::SECOND].map(Credentials::Token);
    let entry = auth.authenticate(first, None).await.expect("the token is valid");
    let session = broker.session(Listener::unnamed(Protocol::Grpc), entry.client);
    // Start waiting before the clock jumps, so that the timer is set from the old wall-clock time.
    let mut ended = Box::pin(session.ended());
    assert!(timeout(Duration::from_secs(1), &mut ended).await.is_err());

    step_ms.store(3 * HOUR / 2, Ordering::SeqCst);
    let error = auth.authenticate(first, None).await.expect_err("the token has expired");
    assert_eq!(error.code, Code::NOT_AUTHENTICATED);
    auth.authenticate(second, None).await.expect("the second token lasts an hour longer");
    let ended = timeout(Duration::from_secs(10), ended).await.expect("the login ends");
    assert_eq!(ended.code, Code::PERMISSIONS_CHANGED);

    step_ms.store(0, Ordering::SeqCst);
    auth.authenticate(first, None).await.expect("the clock has been corrected");
}
