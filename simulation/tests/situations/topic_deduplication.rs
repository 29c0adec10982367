//! A topic behind an exchange stores a publish with a deduplication id once, although its leader
//! changes between the first attempt and the retry.

use std::time::Duration;

use kontiki_client::{Error, v1};
use kontiki_simulation::cluster::{ClientHost, StopMode, host};
use kontiki_simulation::workload::DirectClient;
use kontiki_state::catalog::Catalog;
use kontiki_state::partition::read;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tonic::transport::Channel;
use v1::exchanges_client::ExchangesClient;

use crate::setup::{DATA, Situation, TOPIC, client, direct};

const EXCHANGE: &str = "events";
const FAULT: usize = 0;

/// How far a publish gets before its leader is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Only the leader's log has it, so the retry must be stored.
    Proposed,
    /// The topic has it, so the retry must not be stored.
    Stored,
}

#[test]
fn a_bound_topic_stores_a_retried_publish_once_through_leader_changes() {
    let mut it = Situation::start(3);
    it.run(bind_topic());
    let mut ids = Vec::new();
    // Without a stop, the leadership is transferred.
    for (stage, stop) in [
        (Stage::Stored, None),
        (Stage::Stored, Some(StopMode::Killed)),
        (Stage::Stored, Some(StopMode::PowerLoss { seed: 1 })),
        (Stage::Proposed, Some(StopMode::Killed)),
    ] {
        let leader = it.cluster.leader(DATA.0).unwrap();
        let other = leader % 3 + 1;
        let [confirmed, unanswered] = ["confirmed", "unanswered"]
            .map(|outcome| format!("{outcome} at {stage:?} before {stop:?}"));
        ids.extend([confirmed.clone(), unanswered.clone()]);
        let mut attempt = begin_publish(&mut it, leader, confirmed, unanswered, stage);
        match stop {
            Some(mode) => it.cluster.stop(leader, mode),
            None => it.transfer_leaderships(other),
        }
        // After a stop, the retries begin during the election.
        it.run(retry_all(other, ids.clone()));
        assert!(it.cluster.leader(DATA.0).is_some_and(|node| node != leader));
        let outcome = result_of(&mut it, &mut attempt);
        assert!(outcome.is_err(), "the first attempt was answered: {stage:?}, {stop:?}");
        it.cluster.heal_links(FAULT);
        it.cluster.start(leader);
        it.wait_healthy();
    }
    // Each replica must know all ids, also if it has restarted or has copied the state.
    for node in 1..=3 {
        it.transfer_leaderships(node);
        it.run(retry_all(node, ids.clone()));
    }
    it.run(async move { assert_eq!(stored_values().await, ids) });
}

/// Publishes `confirmed` through `leader`, and then `unanswered`, whose response is lost. Returns
/// once that has reached `stage`. The receiver gets its outcome.
fn begin_publish(
    it: &mut Situation,
    leader: u32,
    confirmed: String,
    unanswered: String,
    stage: Stage,
) -> oneshot::Receiver<Result<String, Error>> {
    let (connect, mut connected) = oneshot::channel();
    let (cut, is_cut) = oneshot::channel();
    let (finish, finished) = oneshot::channel();
    it.cluster.add_client(ClientHost::Writers(0), async move {
        let direct = direct();
        connect.send(publish_until_confirmed(&direct, leader, &confirmed).await).unwrap();
        is_cut.await.unwrap();
        finish.send(publish(&direct, leader, &unanswered).await).unwrap();
    });
    result_of(it, &mut connected);

    let mut unreachable = it.cluster.writer_hosts();
    if stage == Stage::Proposed {
        unreachable.extend((1..=3).filter(|node| *node != leader).map(host));
    }
    for to in &unreachable {
        it.cluster.cut(&host(leader), to, FAULT);
    }
    let last_entry = |it: &Situation| it.replica(leader, DATA).unwrap().status().last;
    let (entries, records) = (last_entry(it), end_offset(it, leader));
    cut.send(()).unwrap();
    match stage {
        Stage::Proposed => {
            it.until("the proposal", |it| last_entry(it) > entries);
            // This is enough for the leader's sync, and too short for an election.
            it.wait_ms(20);
            assert_eq!(end_offset(it, leader), records, "a follower has received the entry");
        }
        Stage::Stored => it.until("the append", |it| end_offset(it, leader) > records),
    }
    finished
}

/// Advances the simulation until a client has sent its result.
fn result_of<T>(it: &mut Situation, receiver: &mut oneshot::Receiver<T>) -> T {
    let mut result = None;
    it.until("the result of a client", |_| {
        result = receiver.try_recv().ok();
        result.is_some()
    });
    result.unwrap()
}

/// Returns the topic's end offset in a node's replica.
fn end_offset(it: &Situation, node: u32) -> u64 {
    let placement = |catalog: &Catalog| catalog.topic_named(TOPIC).unwrap().partitions[0];
    let partition = it.broker(node).unwrap().with_catalog(placement).partition;
    let (view, space) = it.replica(node, DATA).unwrap().view();
    read::partition(view.as_ref(), space, partition).unwrap().unwrap().log_end_offset.0
}

async fn bind_topic() {
    let (admin, kind) = (client().admin(), v1::ExchangeKind::Fanout.into());
    let exchange = Some(v1::Exchange { exchange: EXCHANGE.to_owned(), kind, ..Default::default() });
    admin.create_exchange(v1::CreateExchangeRequest { exchange }).await.unwrap();
    let binding = Some(v1::Binding {
        exchange: EXCHANGE.to_owned(),
        destination: Some(v1::binding::Destination::Queue(TOPIC.to_owned())),
        to_topic: true,
        ..Default::default()
    });
    admin.bind(v1::BindRequest { binding }).await.unwrap();
}

/// Makes one attempt to publish a message whose body is its deduplication id. Returns its message
/// id in the topic.
async fn publish(direct: &DirectClient, node: u32, id: &str) -> Result<String, Error> {
    let (body, deduplication_id) = (id.to_owned().into(), id.to_owned());
    let message = Some(v1::OutgoingMessage { body, deduplication_id, ..Default::default() });
    let messages = vec![v1::Publication { message, mandatory: true, ..Default::default() }];
    let exchange = EXCHANGE.to_owned();
    let request = v1::PublishRequest { exchange, messages, ..Default::default() };
    let call = async |it: Channel| ExchangesClient::new(it).publish(request).await;
    let mut result = direct.call(node, call).await?.results.remove(0);
    match result.error {
        Some(error) => Err(error.into()),
        None => Ok(result.message_ids.remove(0)),
    }
}

async fn publish_until_confirmed(direct: &DirectClient, node: u32, id: &str) -> String {
    for _ in 0..100 {
        if let Ok(message_id) = publish(direct, node, id).await {
            return message_id;
        }
        sleep(Duration::from_millis(100)).await;
    }
    publish(direct, node, id).await.unwrap()
}

/// Publishes all ids again. Each response must name the offset of the id's only record.
async fn retry_all(node: u32, ids: Vec<String>) {
    let direct = direct();
    for (offset, id) in ids.iter().enumerate() {
        let message_id = publish_until_confirmed(&direct, node, id).await;
        assert!(message_id.ends_with(&format!("-{offset:x}")), "{id} is stored as {message_id}");
    }
}

async fn stored_values() -> Vec<String> {
    let partitions = vec![v1::FetchPartition { topic: TOPIC.to_owned(), ..Default::default() }];
    let request = v1::FetchRequest { partitions, ..Default::default() };
    let fetched = client().admin().fetch(request).await.unwrap().partitions.remove(0);
    assert_eq!((fetched.error, fetched.next_offset), (None, fetched.high_watermark));
    let text = |record: v1::Record| String::from_utf8(record.value.unwrap().to_vec()).unwrap();
    fetched.records.into_iter().map(text).collect()
}
