//! Redrives: background tasks of a queue that outlive the client that started them.

mod decoding;
mod origins;
mod timing;
mod waiting;

use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Header;
use kontiki_storage::memory::CrashRetention;

use super::node::{TestNode, eventually, node, node_on};
use crate::options::Options;
use crate::queues::{Language, NewMessage, Progress, Redrive, Send, Status, Task};
use crate::{Code, Error, Kind};

fn message(body: &str) -> NewMessage {
    NewMessage { body: Bytes::copy_from_slice(body.as_bytes()), ..NewMessage::default() }
}

fn redrive() -> Redrive {
    Redrive { queue: "dead".to_owned(), target: "jobs".to_owned(), ..Redrive::default() }
}

impl TestNode {
    pub(super) async fn send(&self, queue: &str, messages: Vec<NewMessage>) {
        let timeout = Duration::from_secs(30);
        let send = Send { queue: queue.to_owned(), messages, timeout };
        self.session.send(send).await.expect("send succeeds");
    }

    pub(super) async fn wait_redrive(&self, number: u64) -> Task {
        let mut tries = 0;
        loop {
            let task = self.session.describe_redrive("dead", number).await;
            match task {
                Ok(task) if !matches!(task.status, Status::Running | Status::Cancelling) => {
                    return task;
                }
                Ok(_) | Err(Error { kind: Kind::Unavailable, .. }) => {}
                Err(error) => panic!("{error}"),
            }
            tries += 1;
            assert!(tries < 2_000, "the redrive does not finish");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub(super) async fn run_redrive(&self, redrive: Redrive) -> Task {
        let number = self.session.start_redrive(redrive).await.expect("the redrive starts");
        self.wait_redrive(number).await
    }

    async fn bodies(&self, queue: &str, count: usize) -> Vec<String> {
        let mut bodies = Vec::new();
        while bodies.len() < count {
            let received = self.receive(queue, 1_000, 10_000).await;
            assert!(!received.is_empty(), "received only {bodies:?}");
            bodies
                .extend(received.iter().map(|one| String::from_utf8_lossy(&one.body).into_owned()));
        }
        bodies
    }

    async fn available(&self, queue: &str) -> u64 {
        self.session.describe_queue(queue).await.expect("the queue exists").counts.available
    }
}

async fn two_queues() -> TestNode {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    node.create_queue("dead", &[]).await;
    node
}

#[tokio::test(start_paused = true)]
async fn redrives_support_filters_dry_runs_and_header_changes() {
    let node = two_queues().await;
    let headers = vec![Header::new("color", "red"), Header::new("color", "blue")];
    let red = NewMessage { headers, ..message(r#"{"price": 7}"#) };
    let plain = NewMessage { headers: vec![Header::new("size", "large")], ..message("no JSON") };
    node.send("dead", vec![red, plain]).await;

    // These messages were never dead-lettered, so a redrive cannot move them back to a source
    // queue.
    let back = Redrive { target: String::new(), dry_run: true, ..redrive() };
    let task = node.run_redrive(back).await;
    let progress = Progress { examined: 2, stranded: 2, ..Progress::default() };
    assert_eq!((task.status, task.progress, task.target), (Status::Completed, progress, None));

    let matching = |kind, filter: &str| Redrive {
        filter: filter.to_owned(),
        filter_kind: Some(kind),
        dry_run: true,
        ..redrive()
    };
    for (kind, filter, moved, errors) in [
        (Language::Cel, r#"headers["color"] == "blue""#, 1, 1),
        (Language::Cel, "size(body) < 3", 1, 1),
        (Language::PolicyOnHeaders, r#"{"color": [{"exists": false}]}"#, 1, 0),
        (Language::PolicyOnBody, r#"{"price": [{"numeric": [">", 6]}]}"#, 1, 1),
    ] {
        let task = node.run_redrive(matching(kind, filter)).await;
        assert_eq!(task.status, Status::Completed);
        let Progress { examined, moved: matched, filter_errors, .. } = task.progress;
        assert_eq!((examined, matched, filter_errors), (2, moved, errors), "{filter}");
    }
    assert_eq!(node.available("dead").await, 2);

    let task = node
        .run_redrive(Redrive {
            filter: "has(headers.color)".to_owned(),
            set_headers: vec![("shape".to_owned(), "round".into())],
            remove_headers: vec!["color".to_owned()],
            ..redrive()
        })
        .await;
    assert_eq!((task.progress.moved, task.target.as_deref()), (1, Some("jobs")));
    let received = node.receive("jobs", 9, 10_000).await;
    assert_eq!(received[0].headers[0].name, "kontiki.dlq.message-id");
    assert_eq!(received[0].headers[1..], [Header::new("shape", "round")]);
    let listed = node.session.redrives("dead").await.expect("the queue exists");
    let numbers: Vec<u64> = listed.iter().map(|task| task.number).collect();
    assert_eq!(numbers, [6, 5, 4, 3, 2, 1]);
    assert!(listed[0].changed_ms >= listed[0].started_ms && listed[0].started_ms > 0);
}

#[tokio::test(start_paused = true)]
async fn a_redrive_is_rate_limited_exclusive_and_cancelable() {
    let node = two_queues().await;
    node.send("dead", (0..50).map(|number| message(&number.to_string())).collect()).await;
    let slow = Redrive { per_second: 1, ..redrive() };
    let number = node.session.start_redrive(slow).await.expect("the redrive starts");
    assert_eq!(node.bodies("jobs", 1).await, ["0"]);
    let error = node.session.start_redrive(redrive()).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code(155)));
    assert!(error.detail.contains("queue dead: redrive 1 is still running"), "{error}");
    let status = node.session.cancel_redrive("dead", number).await.expect("the redrive exists");
    assert_eq!(status, Status::Cancelling);
    let task = node.wait_redrive(number).await;
    assert_eq!(task.status, Status::Cancelled);
    assert!((1..5).contains(&task.progress.moved), "{task:?}");
    let left = 50 - task.progress.moved;
    eventually_async("moved messages are gone", || async { node.available("dead").await == left })
        .await;
    assert_eq!(node.session.cancel_redrive("dead", number).await, Ok(Status::Cancelled));
    let error = node.session.cancel_redrive("dead", 9).await.unwrap_err();
    assert_eq!((error.kind, error.code), (Kind::NotFound, Code::UNKNOWN_REDRIVE));

    let few = node.run_redrive(Redrive { max: 3, ..redrive() }).await;
    assert_eq!((few.status, few.progress.moved), (Status::Completed, 3));
}

#[tokio::test(start_paused = true)]
async fn following_a_redrive_reports_progress_and_cancellation() {
    let node = two_queues().await;
    node.send("dead", (0..450).map(|number| message(&number.to_string())).collect()).await;
    let mut redriving = node.session.redrive(redrive()).await.expect("the redrive starts");
    let mut last = 0;
    loop {
        let (progress, done) = redriving.step().await.expect("the redrive continues");
        assert!(progress.moved >= last);
        last = progress.moved;
        if done {
            break;
        }
    }
    assert_eq!(last, 450);
    node.send("dead", vec![message("a"), message("b"), message("c")]).await;
    let slow = Redrive { per_second: 1, ..redrive() };
    let mut redriving = node.session.redrive(slow).await.expect("the redrive starts");
    redriving.step().await.expect("the redrive continues");
    redriving.cancel().await.expect("the redrive exists");
    let error = loop {
        match redriving.step().await {
            Ok((progress, done)) => assert!(!done, "{progress:?}"),
            Err(error) => break error,
        }
    };
    assert_eq!((error.kind, error.code), (Kind::Conflict, Code::REDRIVE_ENDED));
    assert!(error.detail.starts_with("redrive 2 of queue dead was cancelled"), "{error}");
}

/// A redrive splits its messages into several batches if they exceed the target queue's batch size
/// limit.
#[tokio::test(start_paused = true)]
async fn large_messages_are_moved_too() {
    let node = two_queues().await;
    // 128 bodies of this size total just under 1 MiB, but exceed 1 MiB once encoded as records.
    let body = "x".repeat(8_190);
    for _ in 0..2 {
        node.send("dead", (0..70).map(|_| message(&body)).collect()).await;
    }
    assert_eq!(node.run_redrive(redrive()).await.progress.moved, 140);
    assert_eq!(node.bodies("jobs", 140).await.len(), 140);
    // A redrive leaves a message in place if it exceeds the target queue's size limit.
    node.create_queue("small", &[("message_bytes_max", "1024")]).await;
    node.send("dead", vec![message(&"y".repeat(1_100)), message(&"z".repeat(1_000))]).await;
    let task = node.run_redrive(Redrive { target: "small".to_owned(), ..redrive() }).await;
    assert_eq!((task.progress.moved, task.progress.stranded), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_redrive_resumes_after_a_crash() {
    let mut node = two_queues().await;
    node.send("dead", (0..12).map(|number| message(&number.to_string())).collect()).await;
    let slow = Redrive { per_second: 4, ..redrive() };
    let number = node.session.start_redrive(slow).await.expect("the redrive starts");
    eventually_async("some messages are moved", || async {
        let task = node.session.describe_redrive("dead", number).await.expect("a redrive");
        task.progress.moved > 0
    })
    .await;
    let disk = node.disk.clone();
    disk.faults().crash(CrashRetention::SYNCED);
    node = node_on(disk, Options::default()).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    let task = node.wait_redrive(number).await;
    let progress = Progress { examined: 12, moved: 12, ..Progress::default() };
    assert_eq!((task.status, task.progress), (Status::Completed, progress));
    let mut bodies = node.bodies("jobs", 12).await;
    bodies.sort_by_key(|body| body.parse::<u32>().expect("a number"));
    assert_eq!(bodies, (0..12).map(|number| number.to_string()).collect::<Vec<_>>());
    assert!(node.receive("jobs", 9, 0).await.is_empty(), "some were moved twice");
}

#[tokio::test(start_paused = true)]
async fn a_redrive_fails_when_its_target_is_deleted() {
    let node = two_queues().await;
    node.create_queue("other", &[]).await;
    node.send("dead", (0..50).map(|number| message(&number.to_string())).collect()).await;
    let slow = Redrive { target: "other".to_owned(), per_second: 1, ..redrive() };
    let number = node.session.start_redrive(slow).await.expect("the redrive starts");
    node.session.delete_queue("other").await.expect("the queue exists");
    let task = node.wait_redrive(number).await;
    assert_eq!(task.status, Status::Failed);
    assert!(task.failure.as_deref().is_some_and(|reason| reason.contains("other")), "{task:?}");
}

#[tokio::test(start_paused = true)]
async fn invalid_redrives_are_rejected() {
    let node = two_queues().await;
    let code = |error: Error| (error.kind, error.code);
    for (invalid, expected) in [
        (Redrive { queue: "nowhere".to_owned(), ..redrive() }, Code::UNKNOWN_QUEUE),
        (Redrive { target: "nowhere".to_owned(), ..redrive() }, Code::UNKNOWN_QUEUE),
        (Redrive { target: "dead".to_owned(), ..redrive() }, Code::INVALID_FIELD),
        (Redrive { filter: "headers.".to_owned(), ..redrive() }, Code::INVALID_FIELD),
        (
            Redrive {
                filter: "headers".to_owned(),
                filter_kind: Some(Language::PolicyOnBody),
                ..redrive()
            },
            Code::INVALID_FIELD,
        ),
        (
            Redrive { set_headers: vec![("kontiki.x".to_owned(), "y".into())], ..redrive() },
            Code::INVALID_FIELD,
        ),
        (
            Redrive { remove_headers: vec!["kontiki.group".to_owned()], ..redrive() },
            Code::INVALID_FIELD,
        ),
        (Redrive { remove_headers: vec!["x".repeat(20_000)], ..redrive() }, Code(3)),
    ] {
        let error = node.session.start_redrive(invalid.clone()).await.unwrap_err();
        assert_eq!(error.code, expected, "{invalid:?}");
    }
    let error = node.session.describe_redrive("dead", 1).await.unwrap_err();
    assert_eq!(code(error), (Kind::NotFound, Code::UNKNOWN_REDRIVE));
    // A redrive may remove the headers that dead-lettering added.
    let clean = Redrive { remove_headers: vec!["kontiki.dlq.reason".to_owned()], ..redrive() };
    assert_eq!(node.run_redrive(clean).await.status, Status::Completed);
}

async fn eventually_async<F: Future<Output = bool>>(description: &str, condition: impl Fn() -> F) {
    let polling = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), polling).await.expect(description);
}
