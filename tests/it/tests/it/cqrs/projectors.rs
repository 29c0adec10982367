//! Tests projectors and read models.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use kontiki_client::NewRecord;
use kontiki_client::events::{Append, Expected, Selection, new_event};
use kontiki_cqrs::{Aggregate as _, Error, Projector, ReadModel, decode_event};
use kontiki_it::{Cluster, wait};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::account::{
    Account, Balances, READ_TIMEOUT, STORE, append, changed, create_store, describe_queue, header,
    read_all, receive,
};

/// Runs a projector until it fails or its task is aborted.
fn spawn(projector: Projector<Balances>) -> JoinHandle<Result<(), Error>> {
    tokio::spawn(async move {
        let (_stop, stopped) = watch::channel(false);
        projector.run(stopped).await
    })
}

async fn failure_of(model: &ReadModel) -> Error {
    let task = spawn(Projector::new(model, Balances));
    timeout(wait::TIMEOUT, task).await.unwrap().unwrap().unwrap_err()
}

/// Returns all values of a model, once it is current.
async fn values(model: &ReadModel) -> BTreeMap<String, i64> {
    timeout(wait::TIMEOUT, model.wait_until_current()).await.unwrap().unwrap();
    model.list("").all::<i64>().await.unwrap().into_iter().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_two_projectors_killed_at_random_the_model_equals_a_replay() {
    let mut cluster = Cluster::start_three("cqrs-two-projectors").await;
    let store = create_store(&cluster, &[]).await;
    let (_, leader) = cluster.leader(STORE, 0).await;
    let model = ReadModel::new(&store, "balances");
    // The second instance has a cache so small that it must fetch nearly every value.
    let start = |instance: usize| {
        spawn(Projector::new(&model, Balances).cache_bytes_max([1 << 20, 1_000][instance]))
    };
    let (mut projectors, random) = ([start(0), start(1)], RandomState::new());
    for round in 0..60_i64 {
        let event = |n: i64| changed(&format!("account-{}", (round * 7 + n) % 90), round + n);
        store.append(Append::new().events((0..40).map(event))).await.unwrap();
        let draw = random.hash_one(round);
        sleep(Duration::from_millis(draw % 40)).await;
        let instance = (draw >> 32) as usize % 8;
        if instance < projectors.len() {
            let killed = std::mem::replace(&mut projectors[instance], start(instance));
            killed.abort();
            assert!(killed.await.unwrap_err().is_cancelled());
        }
        if round == 30 {
            timeout(wait::TIMEOUT, model.wait_until_current()).await.unwrap().unwrap();
        } else if round == 35 {
            cluster.node(leader).kill();
        }
    }
    let events = read_all(&store, Selection::all()).await;
    let mut accounts = BTreeMap::<String, Account>::new();
    for event in &events {
        accounts.entry(event.stream.clone()).or_default().apply(&decode_event(event).unwrap());
    }
    let balances = accounts.into_iter().map(|(stream, account)| (stream, account.balance));
    let replay: BTreeMap<_, _> = balances.chain([("count".to_owned(), 60 * 40)]).collect();
    assert_eq!(values(&model).await, replay);
    assert!(!projectors.iter().any(JoinHandle::is_finished));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_event_stops_the_projector_unless_it_has_a_dead_letter_queue() {
    let cluster = Cluster::start_stable("cqrs-failing-event").await;
    let store = create_store(&cluster, &["failed"]).await;
    // The projection fails for the first type. The cluster refuses the writes of the second.
    for (round, event_type) in (1_i64..).zip(["Unknown", "Oversized"]) {
        let model = ReadModel::new(&store, "balances");
        let bad = new_event("account-1", event_type, "{}");
        let events = [changed("account-1", 1), bad, changed("account-1", 10)];
        let bad_position = store.append(Append::new().events(events)).await.unwrap().position - 1;

        let error = failure_of(&model).await;
        let is_named =
            matches!(error, Error::EventFailed { position, .. } if position == bad_position);
        assert!(is_named, "{error}");
        assert_eq!(model.checkpoint().await.unwrap(), Some(bad_position - 1));
        assert_eq!(model.get::<i64>("count").await.unwrap(), Some(2 * round - 1));

        let (stop, stopped) = watch::channel(false);
        let projector = Projector::new(&model, Balances).dead_letter_queue("failed");
        let task = tokio::spawn(async move { projector.run(stopped).await });
        let expected = [("account-1".to_owned(), 11 * round), ("count".to_owned(), 2 * round)];
        assert_eq!(values(&model).await, BTreeMap::from(expected));
        let letter = receive(store.client(), "failed").await;
        assert!(letter.headers.contains(&header("position", &bad_position.to_string())));
        stop.send_replace(true);
        task.await.unwrap().unwrap();
    }
    assert_eq!(describe_queue(store.client(), "failed").await.sent_total, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_event_stops_only_the_projector_that_has_missed_it() {
    let cluster = Cluster::start_stable("cqrs-removed-event").await;
    let store = &create_store(&cluster, &[]).await;
    let [current, behind, new] = ["current", "behind", "new"].map(|it| ReadModel::new(store, it));
    append(store, changed("account-1", 1)).await;
    let stopped = spawn(Projector::new(&behind, Balances));
    values(&behind).await;
    stopped.abort();
    assert!(stopped.await.unwrap_err().is_cancelled());

    let _current = spawn(Projector::new(&current, Balances));
    values(&current).await;
    let missed = append(store, changed("account-1", 10)).await;
    store.delete_stream("account-1", Expected::Any, true).await.unwrap();
    wait::until("the cleanup", || async move {
        let stored = read_all(store, Selection::all()).await;
        if stored.is_empty() { Ok(()) } else { Err("events are stored") }
    })
    .await;
    append(store, changed("account-2", 5)).await;
    let error = failure_of(&behind).await;
    assert!(matches!(error, Error::EventFailed { position, .. } if position == missed), "{error}");
    assert_eq!(values(&current).await["account-1"], 11);
    let _new = spawn(Projector::new(&new, Balances));
    assert_eq!(Vec::from_iter(values(&new).await.into_keys()), ["account-2", "count"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_after_a_position_waits_for_the_projector() {
    let cluster = Cluster::start_stable("cqrs-read-your-writes").await;
    let store = create_store(&cluster, &[]).await;
    let model = ReadModel::new(&store, "balances");
    model.create().await.unwrap();
    let position = append(&store, changed("account-1", 1)).await;
    let behind = model.after(position, Duration::from_millis(50)).get::<i64>("account-1").await;
    assert!(matches!(&behind, Err(Error::Client(error)) if error.code == 1131), "{behind:?}");

    let _projector = spawn(Projector::new(&model, Balances));
    for balance in 2..20 {
        let reader = model.after(append(&store, changed("account-1", 1)).await, READ_TIMEOUT);
        assert_eq!(reader.get::<i64>("account-1").await.unwrap(), Some(balance));
    }
    // The checkpoint also passes events that the filter excludes.
    let reader = model.after(append(&store, changed("other", 1)).await, READ_TIMEOUT);
    assert_eq!(reader.get::<i64>("other").await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_is_rebuilt_under_a_new_name_but_never_over_old_values() {
    let cluster = Cluster::start_stable("cqrs-rebuild").await;
    let store = create_store(&cluster, &[]).await;
    let events = (0..1_500).map(|n| changed(&format!("account-{n}"), n));
    store.append(Append::new().events(events)).await.unwrap();
    let (old, new) = (ReadModel::new(&store, "v1"), ReadModel::new(&store, "v2"));
    let old_projector = spawn(Projector::new(&old, Balances));
    let expected = values(&old).await;
    assert_eq!(expected.len(), 1_501);
    let _new_projector = spawn(Projector::new(&new, Balances));
    assert_eq!(values(&new).await, expected);

    old_projector.abort();
    assert!(old_projector.await.unwrap_err().is_cancelled());
    old.delete().await.unwrap();
    assert_eq!(old.checkpoint().await.unwrap(), None);

    let foreign = ReadModel::new(&store, "v3");
    foreign.create().await.unwrap();
    store.client().unit().produce(NewRecord::new("v3", "5").key("count")).commit().await.unwrap();
    assert!(matches!(failure_of(&foreign).await, Error::Inconsistent { .. }));
    assert_eq!(foreign.get::<i64>("count").await.unwrap(), Some(5));
}
