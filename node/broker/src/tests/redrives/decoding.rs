//! The filters of scans, summaries and redrives decode the same messages.

use kontiki_state::filter::FilterText;
use kontiki_state::queue::{Command, RedriveSpec, Reply};

use super::*;
use crate::Session;
use crate::inspection::QueueScan;
use crate::schemas::{Definition, Format, Registration};
use crate::tests::routes::ann;

const FIELD: &str = "body.total > 100";
const SEARCH: &str = "search('120')";

/// Sends Protobuf messages with the totals 7 and 120 to `dead`.
async fn send_jobs(node: &TestNode) {
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[]).await;
    let text = "syntax = 'proto3'; message Job { int64 total = 1; }";
    let registration = Registration::new("job", Definition::new(Format::Protobuf, text));
    let id = node.session.register_schema(registration).await.unwrap().id;
    for total in [7_u8, 120] {
        node.send_one("dead", [&[0][..], &id.to_be_bytes(), &[0, 8, total]].concat()).await;
    }
}

fn requests(filter: &str) -> (QueueScan, Redrive) {
    let (queue, filter) = ("dead".to_owned(), filter.to_owned());
    let scan = QueueScan { queue, filter: filter.clone(), max: 10, ..QueueScan::default() };
    (scan, Redrive { filter, dry_run: true, ..redrive() })
}

/// Returns the number of messages that a scan, a summary and a redrive select.
async fn selected(node: &TestNode, session: &Session, filter: &str) -> [u64; 3] {
    let (scan, dry_run) = requests(filter);
    let shown = session.scan_queue(scan.clone()).await.unwrap().messages.len() as u64;
    let groups = session.summarize_queue(scan).await.unwrap().groups;
    let number = session.start_redrive(dry_run).await.unwrap();
    let task = node.wait_redrive(number).await;
    assert_eq!(task.status, Status::Completed);
    [shown, groups.iter().map(|group| group.count).sum(), task.progress.moved]
}

#[tokio::test(start_paused = true)]
async fn queue_filters_decode_only_with_subjects_that_the_user_may_read() {
    let node = node().await;
    send_jobs(&node).await;
    assert_eq!(selected(&node, &node.session, FIELD).await, [1; 3]);
    for (rule, count) in
        [("allow all queue *", 0), ("allow read subject j*", 1), ("deny read subject job", 0)]
    {
        let user = ann(&node, &[rule]).await;
        for filter in [FIELD, SEARCH, "!search('120')"] {
            assert_eq!(selected(&node, &user, filter).await, [count; 3], "{rule}: {filter}");
        }
    }
}

/// Earlier releases stored no user with a redrive, so nobody's right to read the schemas is known.
#[tokio::test(start_paused = true)]
async fn a_stored_redrive_without_a_user_decodes_nothing() {
    let node = node().await;
    send_jobs(&node).await;
    node.send("dead", vec![message(r#"{"total":120}"#)]).await;
    assert_eq!(selected(&node, &node.session, FIELD).await, [2; 3]);

    let core = node.broker.node();
    let dead = core.catalog.locate("dead", 0).unwrap();
    let spec = RedriveSpec {
        target: Some("jobs".to_owned()),
        filter: Some(FilterText { language: Language::Cel, text: FIELD.to_owned() }),
        ..RedriveSpec::default()
    };
    let start = Command::StartRedrive { queue: dead.partition, spec };
    let reply = core.call_queue(dead.shard, start, Vec::new(), core.default_deadline()).await;
    let Ok(Reply::Redriving { redrive: number, .. }) = reply else { panic!("{reply:?}") };
    let task = node.wait_redrive(number).await;
    assert_eq!((task.status, task.progress.moved), (Status::Completed, 1));
    assert_eq!(node.take_one("jobs").await, r#"{"total":120}"#);
}
