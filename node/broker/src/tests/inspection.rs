//! Scans and summaries of queues, and deleting messages by their ids.

use bytes::Bytes;

use super::node::{TestNode, node};
use crate::inspection::{GROUPS_MAX, IDS_MAX, QueueScan};
use crate::queues::{Action, DeliveryState, Language, NewMessage, Redrive, Settle, offset_of};
use crate::v1::DeleteMessagesResponse;
use crate::{Code, Listener, Protocol, testing};

fn numbered(numbers: std::ops::Range<u32>) -> Vec<NewMessage> {
    let body = |number: u32| Bytes::from(format!("{{\"n\": {number}}}"));
    numbers.map(|number| NewMessage { body: body(number), ..NewMessage::default() }).collect()
}

fn scan(filter: &str) -> QueueScan {
    let (queue, filter) = ("dead".to_owned(), filter.to_owned());
    QueueScan { queue, filter, max: 1_000, ..QueueScan::default() }
}

async fn ids(node: &TestNode, scan: QueueScan) -> Vec<String> {
    let page = node.session.scan_queue(scan).await.expect("the scan is valid");
    page.messages.into_iter().map(|(message, _)| message.message_id).collect()
}

async fn redriven(node: &TestNode, filter: &str) -> u64 {
    let (queue, target, filter) = ("dead".to_owned(), "other".to_owned(), filter.to_owned());
    let redrive = Redrive { queue, target, filter, dry_run: true, ..Redrive::default() };
    node.run_redrive(redrive).await.progress.moved
}

/// Creates a queue, and rejects `count` messages in it.
async fn dead_letter(node: &TestNode, queue: &str, count: u32) {
    node.create_queue(queue, &[("dead_letter", "dead")]).await;
    node.send(queue, numbered(0..count)).await;
    let received = node.receive(queue, count, 10_000).await.into_iter();
    let rejects =
        received.map(|it| Settle { receipt: it.receipt, action: Action::Reject, cause: None });
    node.session.settle(queue, rejects.collect()).await.expect("the queue exists");
}

async fn wait_for_dead_letters(node: &TestNode, count: u64) {
    let available = async || node.session.describe_queue("dead").await.unwrap().counts.available;
    testing::eventually("the dead letters arrive", async || available().await == count).await;
}

async fn dead_letter_queue() -> TestNode {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("other", &[]).await;
    node
}

#[tokio::test(start_paused = true)]
async fn a_scan_ends_at_its_limits_and_the_next_one_continues() {
    let node = dead_letter_queue().await;
    for first in (0..21_000).step_by(1_000) {
        node.send("dead", numbered(first..first + 1_000)).await;
    }
    for max in [1_000_u32, 1] {
        let mut request = QueueScan { max, ..scan("body.n in [0, 1, 500, 20999]") };
        let (mut offsets, mut scanned) = (Vec::new(), 0);
        loop {
            let page = node.session.scan_queue(request.clone()).await.unwrap();
            assert!(page.scanned <= 20_000 && page.messages.len() <= max as usize);
            let found = page.messages.iter().map(|(it, _)| offset_of(&it.message_id).unwrap().0);
            offsets.extend(found);
            scanned += page.scanned;
            let Some(next) = page.next else { break };
            request.from = next;
        }
        assert_eq!((offsets, scanned), (vec![0, 1, 500, 20_999], 21_000));
    }
    assert_eq!(node.session.describe_queue("dead").await.unwrap().totals.delivered, 0);
}

#[tokio::test(start_paused = true)]
async fn large_bodies_bound_the_work_and_the_response() {
    let node = dead_letter_queue().await;
    for _ in 0..30 {
        let large = NewMessage { body: vec![0; 900 << 10].into(), ..NewMessage::default() };
        node.send("dead", vec![large]).await;
    }
    let all = node.session.scan_queue(scan("")).await.unwrap();
    assert_eq!((all.messages.len(), all.next), (3, Some(3)));
    let none = node.session.scan_queue(scan("false")).await.unwrap();
    assert!(none.messages.is_empty() && none.scanned < 30, "{}", none.scanned);
    assert_eq!(none.next, Some(none.scanned));
}

#[tokio::test(start_paused = true)]
async fn a_scan_reports_states_and_filter_errors_and_refuses_bad_input() {
    let node = dead_letter_queue().await;
    node.send("dead", numbered(0..2)).await;
    node.send("dead", vec![NewMessage { body: "no JSON".into(), ..NewMessage::default() }]).await;
    node.receive("dead", 1, 0).await;
    let policy = QueueScan { filter_kind: Some(Language::PolicyOnBody), ..scan(r#"{"n": [0]}"#) };
    let page = node.session.scan_queue(policy.clone()).await.unwrap();
    let states: Vec<_> = page.messages.iter().map(|(_, state)| *state).collect();
    assert_eq!((states, page.scanned, page.filter_errors), (vec![DeliveryState::Leased], 3, 1));
    for invalid in [scan("body.n =="), QueueScan { max: 0, ..scan("") }] {
        assert_eq!(node.session.scan_queue(invalid).await.unwrap_err().code, Code::INVALID_FIELD);
    }
    assert_eq!(node.session.summarize_queue(policy).await.unwrap_err().code, Code::INVALID_FIELD);
}

#[tokio::test(start_paused = true)]
async fn a_filter_sees_an_amqp_property_under_its_plain_name() {
    let node = dead_letter_queue().await;
    let headers = vec![kontiki_records::Header::new("kontiki.amqp.correlation-id", "c-7")];
    let amqp =
        node.broker.session(Listener::unnamed(Protocol::Amqp), node.session.client().clone());
    let messages = vec![NewMessage::default(), NewMessage { headers, ..NewMessage::default() }];
    let timeout = std::time::Duration::from_secs(5);
    amqp.send(crate::queues::Send { queue: "dead".to_owned(), messages, timeout }).await.unwrap();
    let page = node.session.scan_queue(scan("headers['correlation-id'] == 'c-7'")).await.unwrap();
    assert_eq!((page.messages.len(), page.filter_errors), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn the_filter_of_a_group_selects_it_in_scans_and_redrives() {
    let node = dead_letter_queue().await;
    let odd = "it's \"odd\" \\ ü";
    dead_letter(&node, "jobs", 3).await;
    dead_letter(&node, odd, 2).await;
    node.send("dead", numbered(0..1)).await;
    wait_for_dead_letters(&node, 6).await;
    for (filter, counts) in [("", [3, 2, 1]), ("body.n != 2", [2, 2, 1])] {
        let mut groups = node.session.summarize_queue(scan(filter)).await.unwrap().groups;
        groups.sort_by(|a, b| b.origin.cmp(&a.origin));
        let keys: Vec<_> = groups.iter().map(|it| (&*it.reason, &*it.origin)).collect();
        assert_eq!(keys, [("rejected", "jobs"), ("rejected", odd), ("", "")]);
        for (group, count) in groups.iter().zip(counts) {
            let scanned = ids(&node, scan(&group.filter)).await.len() as u64;
            let moved = redriven(&node, &group.filter).await;
            assert_eq!([group.count, scanned, moved], [count; 3], "{}", group.filter);
        }
    }
    assert_eq!(redriven(&node, "meta.offset in [1, 4, 99]").await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_summary_continues_after_its_limit_of_groups() {
    let node = dead_letter_queue().await;
    for number in 0..=GROUPS_MAX {
        dead_letter(&node, &format!("jobs-{number}"), 1).await;
    }
    wait_for_dead_letters(&node, GROUPS_MAX as u64 + 1).await;
    let first = node.session.summarize_queue(scan("")).await.unwrap();
    let rest = QueueScan { from: first.next.expect("one group is left"), ..scan("") };
    let rest = node.session.summarize_queue(rest).await.unwrap();
    assert_eq!((first.groups.len(), rest.groups.len(), rest.next), (GROUPS_MAX, 1, None));
}

#[tokio::test(start_paused = true)]
async fn only_ids_of_this_queue_and_era_delete_messages() {
    let node = dead_letter_queue().await;
    node.send("dead", numbered(0..3)).await;
    let before = ids(&node, scan("")).await;
    node.session.delete_queue("dead").await.unwrap();
    node.create_queue("dead", &[]).await;
    node.send("dead", numbered(0..3)).await;
    let current = ids(&node, scan("")).await;
    let mut named = before;
    named.extend([current[0].replace('-', ".abc-"), current[1].clone(), current[1].clone()]);
    named.push(format!("{}ffff", current[2]));
    for deleted in [1, 0] {
        let outcome = node.session.delete_messages("dead", named.clone()).await;
        assert_eq!(outcome, Ok(DeleteMessagesResponse { deleted, skipped: 7 - deleted }));
    }
    let malformed = vec![current[0].clone(), "order-7".to_owned()];
    for invalid in [malformed, Vec::new(), vec![current[0].clone(); IDS_MAX + 1]] {
        let error = node.session.delete_messages("dead", invalid).await.unwrap_err();
        assert_eq!(error.code, Code::INVALID_FIELD, "{error}");
    }
    assert_eq!(ids(&node, scan("")).await, [&*current[0], &*current[2]]);
}

#[tokio::test(start_paused = true)]
async fn a_summary_names_no_hidden_origin() {
    let node = dead_letter_queue().await;
    dead_letter(&node, "secret", 2).await;
    wait_for_dead_letters(&node, 2).await;
    let ann = super::routes::ann(&node, &["allow all any dead"]).await;
    let group = ann.summarize_queue(scan("")).await.unwrap().groups.remove(0);
    assert_eq!((group.origin.as_str(), group.count), ("(hidden)", 2));
    assert!(!group.filter.contains("secret"), "{}", group.filter);
    assert!(ids(&node, scan(&group.filter)).await.is_empty());
}
