//! Queue features for SQS and RabbitMQ clients.

use std::time::Duration;

use futures_util::future::join_all;

use super::node::{TestNode, node};
use crate::queues::{
    Action, Create, Message, NewMessage, Receive, Send, SendOutcome, Settle, deaths,
};
use crate::{Code, Error, Kind, Listener, Protocol, Session};

fn amqp(node: &TestNode) -> Session {
    node.broker.session(Listener::unnamed(Protocol::Amqp), node.session.client().clone())
}

async fn create(session: &Session, queue: &str, settings: &[(&str, &str)]) {
    let settings = settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let create =
        Create { queue: queue.into(), settings, validate_only: false, if_not_exists: false };
    session.create_queue(create).await.expect("create succeeds");
}

async fn send(session: &Session, messages: Vec<NewMessage>) -> Result<Vec<SendOutcome>, Error> {
    session.send(Send { queue: "q".to_owned(), messages, timeout: Duration::from_secs(20) }).await
}

fn text(body: &'static str) -> Vec<NewMessage> {
    vec![NewMessage { body: body.into(), ..NewMessage::default() }]
}

fn receive_one(queue: &str) -> Receive {
    Receive { queue: queue.to_owned(), max: 1, wait_ms: 20_000, ..Receive::default() }
}

async fn receive(session: &Session, queue: &str) -> Message {
    session.receive(receive_one(queue)).await.expect("received").remove(0)
}

#[tokio::test(start_paused = true)]
async fn queue_names_can_be_any_text_and_labels_stay_in_the_catalog() {
    let node = node().await;
    for name in ["a.b", "a_b", "celery@host: ü/1"] {
        create(&node.session, name, &[("label.team", name)]).await;
        assert_eq!(node.session.queue_info(name).unwrap().settings.labels["team"], name);
        assert!(node.state(name, 0).unwrap().kind.queue().unwrap().labels.is_empty());
    }
    node.session.delete_queue("a.b").await.unwrap();
    let left = node.session.queue_infos("a", "", 10).unwrap();
    assert_eq!(left.iter().map(|info| &*info.name).collect::<Vec<_>>(), ["a_b"]);
}

#[tokio::test(start_paused = true)]
async fn the_length_limit_can_exclude_leased_messages_and_dead_letter_the_overflow() {
    let node = node().await;
    let session = &node.session;
    create(session, "dead letters", &[]).await;
    let full = [
        ("length_max", "1"),
        ("length_counted", "waiting"),
        ("overflow", "reject-dead-letter"),
        ("dead_letter", "dead letters"),
    ];
    create(session, "q", &full).await;
    send(session, text("leased")).await.unwrap();
    receive(session, "q").await;
    send(session, text("waits")).await.unwrap();
    assert_eq!(send(session, text("refused")).await.unwrap_err().kind, Kind::Throttled);
    let dead = receive(session, "dead letters").await;
    assert_eq!((&*dead.body, &*deaths(&dead.headers)[0].reason), (&b"refused"[..], "maxlen"));
    assert_eq!(receive(session, "q").await.body, "waits");
    send(session, text("next")).await.unwrap();
    assert_eq!(receive(session, "q").await.body, "next");
}

#[tokio::test(start_paused = true)]
async fn a_rejected_message_can_be_dead_lettered_to_its_own_queue() {
    let node = node().await;
    create(&node.session, "q", &[("dead_letter", "q"), ("rejected_may_return", "true")]).await;
    send(&node.session, text("again")).await.unwrap();
    for count in [None, Some(1), Some(2)] {
        let Message { receipt, headers, .. } = receive(&node.session, "q").await;
        assert_eq!(deaths(&headers).first().map(|death| death.count), count);
        let reject = Settle { receipt, action: Action::Reject, cause: None };
        node.session.settle("q", vec![reject]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn deduplication_is_per_group_and_a_retried_receive_is_idempotent() {
    let node = node().await;
    let settings = [("fifo", "true"), ("deduplication_scope", "group"), ("in_flight_max", "1")];
    create(&node.session, "q", &settings).await;
    let of = |group: &str| NewMessage {
        group: group.to_owned(),
        deduplication_id: "same".to_owned(),
        ..NewMessage::default()
    };
    let sent = send(&node.session, vec![of("a"), of("b"), of("a")]).await.unwrap();
    assert_eq!(sent.iter().map(|sent| sent.duplicate).collect::<Vec<_>>(), [false, false, true]);
    let attempt = Receive { attempt_id: "first".to_owned(), ..receive_one("q") };
    let first = node.session.receive(attempt.clone()).await.unwrap().remove(0);
    let again = node.session.receive(attempt).await.unwrap().remove(0);
    assert_eq!((again.receipt, again.acquired), (first.receipt, 1));
    let other = Receive { fail_at_limit: true, wait_ms: 0, ..receive_one("q") };
    assert_eq!(node.session.receive(other).await.unwrap_err().code, Code::IN_FLIGHT_LIMIT);
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_consumer_blocks_others_and_its_detach_deletes_the_queue() {
    let node = node().await;
    let session = &amqp(&node);
    create(session, "q", &[("auto_delete", "true")]).await;
    send(session, text("got")).await.unwrap();
    receive(session, "q").await;
    assert_eq!(
        session.describe_queue("q").await.unwrap().counts.consumers,
        0,
        "a get is not a consumer"
    );
    let one = node.connect("one", true).await.unwrap();
    for sole in [false, true] {
        assert_eq!(node.connect("two", sole).await.unwrap_err().code, Code::QUEUE_EXCLUSIVE);
    }
    session.detach(&one, crate::queues::Departure::CANCELED).await.unwrap();
    assert_eq!(session.queue_info("q").unwrap_err().code, Code::UNKNOWN_QUEUE);
}

#[tokio::test(start_paused = true)]
async fn many_concurrent_receives_are_served_or_time_out() {
    let node = node().await;
    create(&node.session, "q", &[]).await;
    let receivers = |wait_ms| {
        let session = &node.session;
        join_all((0..600).map(move |_| session.receive(Receive { wait_ms, ..receive_one("q") })))
    };
    let (served, ()) = tokio::join!(receivers(20_000), async {
        assert!(receivers(300).await.into_iter().all(|result| result.unwrap().is_empty()));
        send(&node.session, vec![NewMessage::default(); 600]).await.unwrap();
    });
    assert!(served.into_iter().all(|result| result.unwrap().len() == 1));
}
