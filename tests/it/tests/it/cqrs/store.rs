//! Tests batched appends, appends in units of work, and subscriptions.

use futures_util::future::join_all;
use kontiki_client::events::{Append, Expected, Selection};
use kontiki_client::transactions::WriteResult;
use kontiki_client::v1;
use kontiki_it::Cluster;

use super::account::{STORE, append, changed, create_store, describe_queue, read_all};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_that_share_a_request_have_their_own_results() {
    let cluster = Cluster::start_stable("cqrs-appends").await;
    let store = create_store(&cluster, &["jobs"]).await;
    let create = || Append::new().event(changed("a", 1)).expect("a", Expected::NoStream);
    let invalid = Append::new().event(changed("$reserved", 1));
    let appends = [invalid, create(), create(), create()];
    let mut results = join_all(appends.map(|append| store.append(append))).await;
    let refused = results.remove(0).unwrap_err();
    assert_eq!((refused.error.kind, refused.conflicts.len()), (v1::ErrorKind::Invalid, 0));
    let conflicts: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    assert_eq!(conflicts.len(), 2);
    for failure in conflicts {
        let conflict = &failure.conflicts[0];
        assert_eq!(conflict.expected.as_ref().unwrap().stream, "a");
        assert_eq!(conflict.actual.unwrap().count, 1);
    }

    let mut unit = store.client().unit();
    unit.append(STORE, Append::new().event(changed("a", 2)).expect("a", Expected::Revision(0)));
    unit.send("jobs", v1::OutgoingMessage::default());
    let appended = WriteResult::Appended { position: 2, revisions: vec![("a".to_owned(), 1)] };
    assert_eq!(unit.commit().await.unwrap().results[0], appended);
    assert!(unit.commit().await.unwrap().duplicate.is_some());
    assert_eq!(describe_queue(store.client(), "jobs").await.available, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_and_a_subscription_survive_the_loss_of_the_leader() {
    const WRITERS: usize = 20;
    const EVENTS: i64 = 50;
    let mut cluster = Cluster::start_three("cqrs-subscription").await;
    let store = create_store(&cluster, &[]).await;
    let (_, leader) = cluster.leader(STORE, 0).await;
    let mut subscription = store.subscribe(Selection::all(), None).await.unwrap();
    let write = |writer: usize| {
        let store = store.clone();
        tokio::spawn(async move {
            for amount in 0..EVENTS {
                append(&store, changed(&format!("s{writer}"), amount)).await;
            }
        })
    };
    let writers: Vec<_> = (0..WRITERS).map(write).collect();
    let total = WRITERS * EVENTS as usize;
    let mut received = Vec::new();
    while received.len() < 100 {
        received.extend(subscription.next().await.unwrap().events);
    }
    cluster.node(leader).kill();
    for writer in writers {
        writer.await.unwrap();
    }
    let last = append(&store, changed("last", 0)).await;
    while received.last().unwrap().position < last {
        received.extend(subscription.next().await.unwrap().events);
    }
    assert_eq!(received.len(), total + 1);
    assert_eq!(received, read_all(&store, Selection::all()).await);
}
