//! Tests a payment saga with a timeout and compensation.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_client::events::{EventStore, Expected, Selection, new_event};
use kontiki_client::{Client, Response, WorkerOptions, v1};
use kontiki_cqrs::{Aggregate, Error, Input, Repository, Saga, SagaRunner, Step};
use kontiki_it::Cluster;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::account::{
    AccountCommand, append, changed, create_store, describe_queue, header, read_all, receive,
    wait_for_acknowledged,
};
use super::commands::spawn_handler;

const QUEUES: [&str; 6] = ["inbox", "timeouts", "commands", "ship", "cancel", "orders"];

#[derive(Debug, Default)]
enum Payment {
    #[default]
    New,
    Waiting,
    Finished,
}

#[derive(Debug, Serialize, Deserialize)]
enum PaymentEvent {
    Requested,
    Paid,
    Failed,
}

#[derive(Debug, Deserialize)]
enum Start {
    Pay { order: String, timeout_ms: u64 },
}

#[derive(Debug, Serialize)]
enum OrderCommand {
    Ship,
    Cancel,
}

impl Aggregate for Payment {
    type Event = PaymentEvent;
    const CATEGORY: &'static str = "payment";

    fn apply(&mut self, event: &PaymentEvent) {
        *self = match event {
            PaymentEvent::Requested => Self::Waiting,
            PaymentEvent::Paid | PaymentEvent::Failed => Self::Finished,
        };
    }
}

impl Saga for Payment {
    type Message = Start;

    fn id(message: &Start, _key: &str) -> String {
        let Start::Pay { order, .. } = message;
        order.clone()
    }

    fn react(&self, input: &Input<Start>, step: &mut Step<PaymentEvent>) -> Result<(), Error> {
        match (self, input) {
            (Self::New, Input::Message(Start::Pay { timeout_ms, .. })) => {
                step.record(PaymentEvent::Requested);
                step.timeout("payment", Duration::from_millis(*timeout_ms));
                step.send("commands", &AccountCommand::Change { id: "1".to_owned(), amount: -10 })
            }
            (Self::Waiting, Input::Reply { result: Ok(_), .. }) => {
                step.record(PaymentEvent::Paid);
                step.send("ship", &OrderCommand::Ship)
            }
            (Self::Waiting, Input::Reply { .. } | Input::Timeout(_)) => {
                step.record(PaymentEvent::Failed);
                step.send("cancel", &OrderCommand::Cancel)
            }
            _ => Ok(()),
        }
    }
}

fn spawn_saga(store: &EventStore, stop: &watch::Sender<bool>) -> JoinHandle<Result<(), Error>> {
    let runner = SagaRunner::new(&Repository::<Payment>::new(store), "inbox", "timeouts");
    tokio::spawn(runner.input("orders").run(WorkerOptions::default(), stop.subscribe()))
}

async fn start(client: &Client, order: u64, timeout_ms: u64) {
    let body = format!(r#"{{"order":"{order}","timeout_ms":{timeout_ms}}}"#).into();
    let headers = vec![header("type", "Pay")];
    let message = v1::OutgoingMessage { body, headers, ..Default::default() };
    client.unit().send("orders", message).commit().await.unwrap();
}

async fn history(store: &EventStore, order: u64) -> Vec<String> {
    let events = read_all(store, Selection::stream(format!("payment-{order}"))).await;
    events.into_iter().map(|event| event.r#type).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saga_continues_after_a_reply_and_compensates_after_a_rejection_or_timeout() {
    let cluster = Cluster::start_stable("cqrs-saga").await;
    let store = create_store(&cluster, &QUEUES).await;
    let (client, stop) = (store.client(), watch::channel(false).0);
    let _saga = spawn_saga(&store, &stop);
    start(client, 0, 1).await;
    receive(client, "cancel").await;
    // The lease keeps the unanswered command from the handler.
    receive(client, "commands").await;

    let _handler = spawn_handler(&store);
    append(&store, changed("account-1", 10)).await;
    for (order, queue) in [(1, "ship"), (2, "cancel")] {
        start(client, order, 3_600_000).await;
        receive(client, queue).await;
    }
    for (order, outcome) in [(0, "Failed"), (1, "Paid"), (2, "Failed")] {
        assert_eq!(history(&store, order).await, ["Requested", outcome]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_a_reply_and_a_timeout_race_exactly_one_takes_effect() {
    const ORDERS: u64 = 16;
    let cluster = Cluster::start_stable("cqrs-saga-race").await;
    let store = create_store(&cluster, &QUEUES).await;
    let (client, stop) = (store.client(), watch::channel(false).0);
    let first = spawn_saga(&store, &stop);
    join_all((0..ORDERS).map(|order| start(client, order, 3_600_000))).await;
    wait_for_acknowledged(client, "orders", ORDERS).await;
    stop.send_replace(true);
    first.await.unwrap().unwrap();

    // While no runner is active, each saga gets its reply and a timeout that is already due.
    for order in 0..ORDERS {
        client.respond(&receive(client, "commands").await, Response::new("{}")).await.unwrap();
        let headers =
            vec![header("saga-id", &order.to_string()), header("saga-timeout", "payment")];
        let timeout = v1::OutgoingMessage { headers, ..Default::default() };
        client.unit().send("timeouts", timeout).commit().await.unwrap();
    }
    stop.send_replace(false);
    let _runners = [spawn_saga(&store, &stop), spawn_saga(&store, &stop)];
    wait_for_acknowledged(client, "inbox", ORDERS).await;
    wait_for_acknowledged(client, "timeouts", ORDERS).await;

    let mut paid = 0;
    for order in 0..ORDERS {
        let history = history(&store, order).await;
        assert_eq!(history.len(), 2, "{history:?}");
        paid += u64::from(history[1] == "Paid");
    }
    assert_eq!(describe_queue(client, "ship").await.available, paid);
    assert_eq!(describe_queue(client, "cancel").await.available, ORDERS - paid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_reply_has_no_effect() {
    let cluster = Cluster::start_stable("cqrs-saga-repeat").await;
    let store = create_store(&cluster, &QUEUES).await;
    let (client, stop) = (store.client(), watch::channel(false).0);
    let _saga = spawn_saga(&store, &stop);
    start(client, 0, 3_600_000).await;
    let command = receive(client, "commands").await;
    for count in 1..=2 {
        client.respond(&command, Response::new("{}")).await.unwrap();
        wait_for_acknowledged(client, "inbox", count).await;
        // The saga waits again, as it would for a second command of the same type.
        append(&store, new_event("payment-0", "Requested", "{}")).await;
    }
    assert_eq!(history(&store, 0).await, ["Requested", "Paid", "Requested", "Requested"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_input_of_a_tombstoned_saga_is_dead_lettered() {
    let cluster = Cluster::start_stable("cqrs-saga-tombstone").await;
    let store = create_store(&cluster, &["inbox", "timeouts", "commands", "dead"]).await;
    let (client, stop) = (store.client(), watch::channel(false).0);
    let mut request = v1::CreateQueueRequest { queue: "orders".to_owned(), ..Default::default() };
    request.settings.insert("dead_letter".to_owned(), "dead".to_owned());
    client.admin().create_queue(request).await.unwrap();
    append(&store, new_event("payment-0", "Requested", "{}")).await;
    store.delete_stream("payment-0", Expected::Exists, true).await.unwrap();
    let _saga = spawn_saga(&store, &stop);
    start(client, 0, 1).await;
    // Attempts are unlimited, so only a rejection moves the input.
    receive(client, "dead").await;
}
