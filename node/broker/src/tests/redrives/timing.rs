//! Redrives of messages that are scheduled, leased or have an expiry time.

use kontiki_state::catalog::FeatureRange;
use kontiki_storage::memory::Disk;
use tokio::time::sleep;

use super::*;
use crate::FeatureLevel;
use crate::tests::node::node_of_release;

fn delayed(delay_ms: i64) -> NewMessage {
    NewMessage { delay_ms: Some(delay_ms), ..message("later") }
}

fn expiring(time_to_live_ms: i64) -> NewMessage {
    NewMessage { time_to_live_ms: Some(time_to_live_ms), ..message("code") }
}

#[tokio::test(start_paused = true)]
async fn a_moved_message_keeps_its_due_and_expiry_times() {
    let node = two_queues().await;
    node.send("dead", vec![expiring(20_000), delayed(30_000)]).await;
    node.pass(10).await;
    let task = node.run_redrive(redrive()).await;
    assert_eq!((task.status, task.progress.moved), (Status::Completed, 2));
    for (seconds, expected) in [(5, (1, 1, 0)), (12, (0, 1, 1)), (20, (1, 0, 1))] {
        node.pass(seconds).await;
        let jobs = node.session.describe_queue("jobs").await.unwrap();
        assert_eq!((jobs.counts.available, jobs.counts.scheduled, jobs.totals.dropped), expected);
    }
    let later = node.receive_one("jobs").await;
    assert!(later.headers.iter().any(|header| header.name == "kontiki.deliver-at"));
}

#[tokio::test(start_paused = true)]
async fn an_expired_dead_letter_is_delivered_after_its_redrive() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    for target in ["", "jobs"] {
        node.send("jobs", vec![expiring(100)]).await;
        node.until("dead", |dead| dead.counts.available == 1).await;
        node.run_redrive(Redrive { target: target.to_owned(), ..redrive() }).await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(node.take_one("jobs").await, "code");
    }
}

#[tokio::test(start_paused = true)]
async fn a_redrive_fails_if_selected_messages_stay() {
    for limit in [("fifo", "true"), ("retention_ms", "1h"), ("time_to_live_ms", "1h")] {
        let node = node().await;
        node.create_queue("jobs", &[limit]).await;
        node.create_queue("dead", &[]).await;
        node.send("dead", vec![message("leased"), delayed(7_200_000), message("now")]).await;
        node.receive_one("dead").await;

        let mut handle = node.session.redrive(redrive()).await.unwrap();
        let mut last = Progress::default();
        let error = loop {
            match handle.step().await {
                Ok((_, true)) => panic!("the redrive has succeeded with {limit:?}"),
                Ok((progress, false)) => last = progress,
                Err(error) => break error,
            }
        };
        assert_eq!(last, Progress { examined: 3, moved: 1, stranded: 2, filter_errors: 0 });
        assert!(error.detail.contains("2 of the selected messages could not be moved"), "{error}");
        let dead = node.session.describe_queue("dead").await.unwrap();
        assert_eq!((dead.counts.leased, dead.counts.scheduled), (1, 1));

        let unselected = Redrive { filter: "false".to_owned(), ..redrive() };
        assert_eq!(node.run_redrive(unselected).await.status, Status::Completed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_message_that_returns_keeps_its_due_time() {
    let node = node().await;
    node.create_queue("jobs", &[("length_max", "0")]).await;
    node.create_queue("dead", &[]).await;
    node.send("dead", vec![delayed(7_200_000)]).await;
    let number = node.session.start_redrive(redrive()).await.unwrap();
    node.until("dead", |dead| dead.counts.moving == 1).await;
    node.session.delete_queue("jobs").await.unwrap();
    node.until("dead", |dead| dead.counts.moving == 0 && dead.counts.scheduled == 1).await;
    assert_eq!(node.wait_redrive(number).await.status, Status::Failed);
}

#[tokio::test(start_paused = true)]
async fn a_level_that_cannot_move_scheduled_messages_reports_them() {
    let newest = FeatureLevel::FLOOR;
    let features = FeatureRange { newest, ..FeatureRange::THIS_RELEASE };
    let node = node_of_release(features, Disk::new(), Options::default()).await;
    eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
    node.create_queue("jobs", &[]).await;
    node.create_queue("dead", &[]).await;
    node.send("dead", vec![message("leased"), delayed(7_200_000), message("now")]).await;
    node.receive_one("dead").await;
    let task = node.run_redrive(redrive()).await;
    assert_eq!((task.status, task.progress.moved, task.progress.stranded), (Status::Failed, 1, 2));
    assert_eq!(node.session.describe_queue("dead").await.unwrap().counts.scheduled, 1);

    let remove_headers = Redrive::SQS_REMOVED_HEADERS.map(str::to_owned).to_vec();
    let sqs = Redrive { remove_headers, only_available: true, ..redrive() };
    assert_eq!(node.run_redrive(sqs).await.status, Status::Completed);
}

#[tokio::test(start_paused = true)]
async fn the_time_to_live_of_the_source_stays_behind() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    node.create_queue("dead", &[("time_to_live_ms", "30s")]).await;
    node.send("dead", vec![NewMessage { ttl_after_delay: true, ..delayed(1_000) }]).await;
    node.until("dead", |dead| dead.counts.available == 1).await;
    assert_eq!(node.run_redrive(redrive()).await.progress.moved, 1);
    sleep(Duration::from_secs(45)).await;
    assert_eq!(node.available("jobs").await, 1);
}
