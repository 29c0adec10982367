//! Tests the command and query buses with their handlers.

use futures_util::future::join_all;
use kontiki_client::events::{EventStore, Expected, new_event};
use kontiki_client::{Client, WorkerOptions, v1};
use kontiki_cqrs::{
    CommandBus, Error, QueryBus, Receipt, Repository, serve_commands, serve_queries,
};
use kontiki_it::{Cluster, wait};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::account::{
    Account, AccountCommand, append, create_store, describe_queue, header, receive,
    wait_for_acknowledged,
};

/// Handles the queue `commands` until the result is dropped.
pub fn spawn_handler(store: &EventStore) -> watch::Sender<bool> {
    let (accounts, (stop, stopped)) = (Repository::<Account>::new(store), watch::channel(false));
    tokio::spawn(async move {
        serve_commands::<AccountCommand>(&accounts, "commands", WorkerOptions::default(), stopped)
            .await
    });
    stop
}

fn change(amount: i64) -> AccountCommand {
    AccountCommand::Change { id: "1".to_owned(), amount }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_command_gets_the_first_reply_and_has_no_effect() {
    let cluster = Cluster::start_stable("cqrs-repeated-command").await;
    let store = create_store(&cluster, &["commands"]).await;
    let _handler = spawn_handler(&store);
    let bus = CommandBus::new(store.client(), "commands").timeout(kontiki_it::wait::TIMEOUT);
    let (deposit, withdrawal) = (change(10), change(-5));
    assert!(matches!(bus.send_with_id("", &deposit).await, Err(Error::Invalid(_))));
    let rejected = Err(Error::Rejected("insufficient funds".to_owned()));
    assert_eq!(bus.send_with_id("early", &withdrawal).await, rejected);

    for receipt in join_all((0..4).map(|_| bus.send_with_id("first", &deposit))).await {
        let receipt = receipt.unwrap();
        assert_eq!((receipt.version, receipt.position), (1, 1));
    }
    // Distinct commands conflict with each other, and each takes effect.
    for receipt in join_all((0..8).map(|_| bus.send(&deposit))).await {
        receipt.unwrap();
    }
    let repeat = bus.send_with_id("first", &deposit).await.unwrap();
    assert_eq!((repeat.version, repeat.position), (1, 1));
    assert_eq!(bus.send_with_id("early", &withdrawal).await, rejected);
    let account = Repository::<Account>::new(&store).load("1").await.unwrap();
    assert_eq!((account.version(), account.state().balance), (9, 90));

    let (queue, headers) = ("commands".to_owned(), vec![header("type", "Close")]);
    let unknown = v1::RequestRequest { queue, headers, body: "{}".into(), ..Default::default() };
    let reply = store.client().request(unknown).await.unwrap();
    assert!(reply.error.unwrap().contains("unknown variant `Close`"));
    wait_for_acknowledged(store.client(), "commands", 16).await;
}

/// Sends a deposit whose reply goes to the queue `replies`.
async fn send_deposit(client: &Client) {
    let headers = vec![
        header("type", "Change"),
        header("command-id", "1"),
        header("reply-to", "queue:replies"),
    ];
    let body = r#"{"id":"1","amount":10}"#.into();
    let message = v1::OutgoingMessage { body, headers, ..Default::default() };
    client.unit().send("commands", message).commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_is_kept_until_its_aggregate_loads_and_its_reply_is_stored() {
    let cluster = Cluster::start_stable("cqrs-kept-command").await;
    let store = &create_store(&cluster, &["commands"]).await;
    let client = store.client();
    append(store, new_event("account-1", "FromNewerVersion", "{}")).await;
    let loaded = Repository::<Account>::new(store).load("1").await;
    assert!(matches!(loaded, Err(Error::UndecodableEvent(_))));
    send_deposit(client).await;
    let _handler = spawn_handler(store);
    wait::until("a failed delivery", || async move {
        let request = v1::PeekRequest { queue: "commands".to_owned(), ..Default::default() };
        let messages = client.admin().peek(request).await.unwrap().messages;
        let mut messages = messages.into_iter().filter_map(|peeked| peeked.message);
        if messages.any(|one| one.failures > 0) { Ok(()) } else { Err("none") }
    })
    .await;

    // The aggregate loads from now on, but the reply fails until its queue exists.
    store.delete_stream("account-1", Expected::Exists, false).await.unwrap();
    wait::until("the deposit", || async move {
        let count = store.describe_stream("account-1").await.unwrap().count;
        if count == 2 { Ok(()) } else { Err("not stored") }
    })
    .await;
    assert_eq!(describe_queue(client, "commands").await.acknowledged_total, 0);
    let request = v1::CreateQueueRequest { queue: "replies".to_owned(), ..Default::default() };
    client.admin().create_queue(request).await.unwrap();
    let reply = receive(client, "replies").await;
    assert_eq!(serde_json::from_slice::<Receipt>(&reply.body).unwrap().version, 2);
    wait_for_acknowledged(client, "commands", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_of_an_unknown_type_stays_in_its_queue() {
    let cluster = Cluster::start_stable("cqrs-unknown-command").await;
    let store = &create_store(&cluster, &["commands", "replies"]).await;
    let (client, _handler) = (store.client(), spawn_handler(store));
    for reply_to in ["", "queue:replies"] {
        let headers = vec![header("type", "Close"), header("reply-to", reply_to)];
        let message = v1::OutgoingMessage { body: "{}".into(), headers, ..Default::default() };
        client.unit().send("commands", message).commit().await.unwrap();
    }
    wait::until("two failed deliveries", || async move {
        let request = v1::PeekRequest {
            queue: "commands".to_owned(),
            from: 0,
            max_messages: 10,
            ..Default::default()
        };
        let messages = client.admin().peek(request).await.unwrap().messages;
        let failed = messages.into_iter().filter_map(|it| it.message).filter(|it| it.failures > 0);
        if failed.count() == 2 { Ok(()) } else { Err("fewer") }
    })
    .await;
}

#[derive(Debug, Serialize, Deserialize)]
enum Query {
    Half { of: u64 },
}

async fn half(query: Query) -> Result<u64, Error> {
    let Query::Half { of } = query;
    if of.is_multiple_of(2) { Ok(of / 2) } else { Err(Error::Rejected("odd".to_owned())) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_returns_the_result_or_error_of_its_handler() {
    let cluster = Cluster::start_stable("cqrs-queries").await;
    let client = create_store(&cluster, &["queries"]).await.client().clone();
    let (bus, (_stop, stopped)) = (QueryBus::new(&client, "queries"), watch::channel(false));
    tokio::spawn(async move {
        serve_queries(&client, "queries", WorkerOptions::default(), stopped, half).await
    });
    assert_eq!(bus.ask::<u64>(&Query::Half { of: 8 }).await, Ok(4));
    let rejected = Err(Error::Rejected("odd".to_owned()));
    assert_eq!(bus.ask::<u64>(&Query::Half { of: 7 }).await, rejected);
}
