//! Tests the repository's versions, retries, snapshots and temporal loads.

use futures_util::future::join_all;
use kontiki_client::events::{Expected, Selection, StreamLimits, new_event};
use kontiki_cqrs::{Entity, Error, Repository};
use kontiki_it::{Cluster, wait};

use super::account::{Account, AccountEvent, append, changed, create_store, read_all};

fn deposit(account: &mut Entity<Account>) -> Result<(), Error> {
    account.record(&AccountEvent::Changed { amount: 10 }).map(|_| ())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_save_advances_the_version_and_a_stale_one_conflicts() {
    let cluster = Cluster::start_stable("cqrs-versions").await;
    let store = create_store(&cluster, &[]).await;
    let accounts = Repository::<Account>::new(&store);
    let mut account = Entity::new("1");
    deposit(&mut account).unwrap();
    accounts.save(&mut account).await.unwrap();
    let mut stale = accounts.load("1").await.unwrap();
    deposit(&mut account).unwrap();
    assert_eq!(accounts.save(&mut account).await.unwrap(), 2);
    assert_eq!((account.version(), account.state().balance), (2, 20));

    deposit(&mut stale).unwrap();
    let conflict = Error::Conflict { stream: "account-1".to_owned(), expected: 1, actual: 2 };
    assert_eq!(accounts.save(&mut stale).await, Err(conflict));

    for result in join_all((0..8).map(|_| accounts.update("1", deposit))).await {
        result.unwrap();
    }
    let loaded = accounts.load("1").await.unwrap();
    assert_eq!((loaded.version(), loaded.state().balance), (10, 100));

    store.delete_stream("account-1", Expected::Exists, false).await.unwrap();
    accounts.update("1", deposit).await.unwrap();
    let recreated = accounts.load("1").await.unwrap();
    assert_eq!((recreated.version(), recreated.state().balance), (11, 10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_starts_at_the_snapshot_unless_it_is_for_an_earlier_time() {
    let cluster = Cluster::start_stable("cqrs-snapshots").await;
    let store = &create_store(&cluster, &[]).await;
    let accounts = Repository::<Account>::new(store).with_snapshots(3);
    accounts.update("1", deposit).await.unwrap();
    let first_ms = read_all(store, Selection::stream("account-1")).await[0].time_ms;
    wait::until("a later append time", || async move {
        append(store, changed("clock", 0)).await;
        let now_ms = read_all(store, Selection::stream("clock")).await.pop().unwrap().time_ms;
        if now_ms > first_ms { Ok(()) } else { Err("the same millisecond") }
    })
    .await;
    for _ in 1..7 {
        accounts.update("1", deposit).await.unwrap();
    }
    let loaded = accounts.load("1").await.unwrap();
    assert_eq!((loaded.version(), loaded.state().balance, loaded.state().applied), (7, 70, 1));
    assert_eq!(read_all(store, Selection::stream("snapshot-account-1")).await.len(), 1);
    let earlier = accounts.load_as_of("1", first_ms).await.unwrap();
    assert_eq!((earlier.version(), earlier.state().balance), (1, 10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_does_not_restore_the_state_of_a_deleted_stream() {
    let cluster = Cluster::start_stable("cqrs-deleted-snapshot").await;
    let store = &create_store(&cluster, &[]).await;
    let accounts = Repository::<Account>::new(store).with_snapshots(3);
    for _ in 0..3 {
        accounts.update("1", deposit).await.unwrap();
    }
    store.delete_stream("account-1", Expected::Any, false).await.unwrap();
    append(store, changed("account-1", 1)).await;
    assert_eq!(accounts.load("1").await.unwrap().state().balance, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_aggregate_is_never_built_from_a_partial_history() {
    let cluster = Cluster::start_stable("cqrs-partial-history").await;
    let store = &create_store(&cluster, &[]).await;
    let plain = Repository::<Account>::new(store);
    let accounts = plain.clone().with_snapshots(3);
    let balance = |loaded: Result<Entity<Account>, Error>| loaded.map(|it| it.state().balance);
    let missing = |revision| Err(Error::IncompleteHistory { stream: "account-1".into(), revision });
    let limit = |count_max, truncate_before| {
        let mut limits = StreamLimits::default();
        (limits.count_max, limits.truncate_before) = (count_max, truncate_before);
        store.alter_stream("account-1", limits)
    };
    for _ in 0..5 {
        accounts.update("1", deposit).await.unwrap();
    }
    // A snapshot that its writer did not verify counts only once the events are gone.
    let unverified = r#"{"version":3,"state":{"balance":31}}"#;
    append(store, new_event("snapshot-account-1", "Snapshot", unverified)).await;
    assert_eq!(balance(accounts.load("1").await), Ok(50));
    limit(None, Some(3)).await.unwrap();
    assert_eq!(balance(accounts.load("1").await), Ok(51));
    assert_eq!(balance(plain.load("1").await), missing(0));
    assert_eq!(balance(plain.load_as_of("1", 1).await), missing(0));
    for (count_max, truncate_before) in [(Some(1), None), (None, Some(5))] {
        limit(count_max, truncate_before).await.unwrap();
        assert_eq!(balance(accounts.load("1").await), missing(3));
    }
    store.delete_stream("account-1", Expected::Any, false).await.unwrap();
    plain.update("1", deposit).await.unwrap();
    limit(Some(100), None).await.unwrap();
    assert_eq!(balance(accounts.load("1").await), Ok(10));
}
