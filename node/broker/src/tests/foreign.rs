//! Queue features for SQS and RabbitMQ clients.

use std::time::Duration;

use futures_util::future::join_all;

use super::node::{TestNode, node};
use crate::queues::{Action, Create, Message, Outgoing, Receive, Send, Sent, Settle, deaths};
use crate::{Code, Error, Kind, Listener, Protocol, Session};

fn amqp(node: &TestNode) -> Session {
    node.server.session(Listener::own(Protocol::Amqp), node.broker.client().clone())
}

async fn create(session: &Session, queue: &str, settings: &[(&str, &str)]) {
    let settings = settings.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let create =
        Create { queue: queue.into(), settings, validate_only: false, if_not_exists: false };
    session.create_queue(create).await.expect("create succeeds");
}

async fn send(session: &Session, messages: Vec<Outgoing>) -> Result<Vec<Sent>, Error> {
    session.send(Send { queue: "q".to_owned(), messages, timeout: Duration::from_secs(20) }).await
}

fn text(body: &'static str) -> Vec<Outgoing> {
    vec![Outgoing { body: body.into(), ..Outgoing::default() }]
}

fn one_of(queue: &str) -> Receive {
    Receive { queue: queue.to_owned(), max: 1, wait_ms: 20_000, ..Receive::default() }
}

async fn receive(session: &Session, queue: &str) -> Message {
    session.receive(one_of(queue)).await.expect("received").remove(0)
}

#[tokio::test(start_paused = true)]
async fn names_are_any_text_and_labels_stay_in_the_catalog() {
    let node = node().await;
    for name in ["a.b", "a_b", "celery@host: ü/1"] {
        create(&node.broker, name, &[("label.team", name)]).await;
        assert_eq!(node.broker.queue_info(name).unwrap().settings.labels["team"], name);
        assert!(node.state(name, 0).unwrap().kind.queue().unwrap().labels.is_empty());
    }
    node.broker.delete_queue("a.b").await.unwrap();
    let left = node.broker.queue_infos("a", "", 10).unwrap();
    assert_eq!(left.iter().map(|info| &*info.name).collect::<Vec<_>>(), ["a_b"]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_counts_what_waits_and_makes_dead_letters_of_what_it_refuses() {
    let node = node().await;
    let session = &node.broker;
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
async fn a_rejected_message_may_come_back_to_its_own_queue() {
    let node = node().await;
    create(&node.broker, "q", &[("dead_letter", "q"), ("rejected_may_return", "true")]).await;
    send(&node.broker, text("again")).await.unwrap();
    for count in [None, Some(1), Some(2)] {
        let Message { receipt, headers, .. } = receive(&node.broker, "q").await;
        assert_eq!(deaths(&headers).first().map(|death| death.count), count);
        let reject = Settle { receipt, action: Action::Reject, said: None };
        node.broker.settle("q", vec![reject]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn ids_count_within_groups_and_a_receive_is_repeated() {
    let node = node().await;
    let settings = [("fifo", "true"), ("deduplication_scope", "group"), ("in_flight_max", "1")];
    create(&node.broker, "q", &settings).await;
    let of = |group: &str| Outgoing {
        group: group.to_owned(),
        deduplication_id: "same".to_owned(),
        ..Outgoing::default()
    };
    let sent = send(&node.broker, vec![of("a"), of("b"), of("a")]).await.unwrap();
    assert_eq!(sent.iter().map(|sent| sent.duplicate).collect::<Vec<_>>(), [false, false, true]);
    let attempt = Receive { attempt_id: "first".to_owned(), ..one_of("q") };
    let first = node.broker.receive(attempt.clone()).await.unwrap().remove(0);
    let again = node.broker.receive(attempt).await.unwrap().remove(0);
    assert_eq!((again.receipt, again.acquired), (first.receipt, 1));
    let other = Receive { refuse_at_limit: true, wait_ms: 0, ..one_of("q") };
    assert_eq!(node.broker.receive(other).await.unwrap_err().code, Code::IN_FLIGHT_LIMIT);
}

#[tokio::test(start_paused = true)]
async fn a_sole_consumer_keeps_others_out_and_takes_its_queue_along() {
    let node = node().await;
    let session = &amqp(&node);
    create(session, "q", &[("auto_delete", "true")]).await;
    send(session, text("got")).await.unwrap();
    receive(session, "q").await;
    assert_eq!(session.describe_queue("q").await.unwrap().consumers, 0, "a get is not a consumer");
    session.attach("q", "one", true).await.unwrap();
    for sole in [false, true] {
        assert_eq!(session.attach("q", "two", sole).await.unwrap_err().code, Code::QUEUE_EXCLUSIVE);
    }
    session.detach("q", "one").await.unwrap();
    assert_eq!(session.queue_info("q").unwrap_err().code, Code::UNKNOWN_QUEUE);
}

#[tokio::test(start_paused = true)]
async fn a_crowd_of_receivers_is_served_and_let_go() {
    let node = node().await;
    create(&node.broker, "q", &[]).await;
    let crowd = |wait_ms| {
        let session = &node.broker;
        join_all((0..600).map(move |_| session.receive(Receive { wait_ms, ..one_of("q") })))
    };
    let (served, ()) = tokio::join!(crowd(20_000), async {
        assert!(crowd(300).await.into_iter().all(|got| got.unwrap().is_empty()));
        send(&node.broker, vec![Outgoing::default(); 600]).await.unwrap();
    });
    assert!(served.into_iter().all(|got| got.unwrap().len() == 1));
}
