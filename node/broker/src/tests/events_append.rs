//! Appends to an event store: conditions, repeats, tags, deleted streams and bad input.

use futures_util::future::join_all;
use kontiki_storage::memory::CrashRetention;

use super::node::{TestNode, node, node_on};
use crate::events::conflict_error;
use crate::events::event::NewEvent;
use crate::events::request::{
    Append, AppendOutcome, Appended, Conflict, Expected, IdCheck, LimitChanges, Read, Source,
    TagItem,
};
use crate::testing::eventually;
use crate::{Code, Error, Options};

/// Returns an append of one event for each `stream/id`.
pub(super) fn events(names: &[&str]) -> Append {
    let event = |name: &&str| {
        let (stream, id) = name.split_once('/').unwrap();
        let (stream, id, event_type) = (stream.to_owned(), id.to_owned(), "Noted".to_owned());
        NewEvent { stream, id, event_type, data: "{}".into(), ..NewEvent::default() }
    };
    Append { events: names.iter().map(event).collect(), ..Append::default() }
}

pub(super) fn expecting(mut append: Append, stream: &str, expected: Expected) -> Append {
    append.conditions.push((stream.to_owned(), expected));
    append
}

fn tagged(name: &str, tags: &[&str]) -> Append {
    let mut append = events(&[name]);
    append.events[0].tags = tags.iter().map(ToString::to_string).collect();
    append
}

fn unless(mut append: Append, after: u64, tags: &[&str], types: &[&str]) -> Append {
    let texts = |all: &[&str]| all.iter().map(ToString::to_string).collect();
    append.tag_condition = Some((after, vec![TagItem { tags: texts(tags), types: texts(types) }]));
    append
}

async fn try_append(node: &TestNode, append: Append) -> Result<AppendOutcome, Error> {
    Box::pin(node.session.append_events("", vec![append])).await.unwrap().remove(0)
}

async fn append(node: &TestNode, append: Append) -> Appended {
    match try_append(node, append).await.unwrap() {
        AppendOutcome::Appended(appended) => appended,
        AppendOutcome::Conflict(conflicts) => panic!("{conflicts:?}"),
    }
}

async fn conflicts(node: &TestNode, append: Append) -> Vec<Conflict> {
    match try_append(node, append).await.unwrap() {
        AppendOutcome::Appended(appended) => panic!("{appended:?}"),
        AppendOutcome::Conflict(conflicts) => conflicts,
    }
}

/// Returns the visible events of a stream as `id@revision`.
pub(super) async fn stream(node: &TestNode, name: &str) -> Vec<String> {
    let read = Read { source: Source::Stream(name.to_owned()), ..Read::default() };
    let events = Box::pin(node.session.read_events("", read)).await.unwrap().events;
    events.iter().map(|event| format!("{}@{}", event.content.id, event.revision)).collect()
}

#[tokio::test(start_paused = true)]
async fn an_append_to_several_streams_is_atomic_and_lists_each_conflict() {
    let node = node().await;
    let first = append(&node, events(&["a/1", "b/1", "a/2"])).await;
    assert_eq!((first.position, first.streams), (3, vec![("a".into(), 1), ("b".into(), 0)]));

    let second = expecting(events(&["a/3", "b/2"]), "a", Expected::Revision(1));
    let wrong = expecting(second.clone(), "b", Expected::NoStream);
    let error = conflict_error(&conflicts(&node, expecting(wrong, "c", Expected::Count(2))).await);
    assert_eq!(
        error.detail,
        "conflict on stream \"b\": expected no stream, actual revision 0; conflict on stream \
         \"c\": expected event count 2, actual event count 0: nothing was written; read the \
         current events and retry"
    );
    assert_eq!(append(&node, expecting(second, "b", Expected::Exists)).await.position, 5);
    assert_eq!(stream(&node, "a").await, ["1@0", "2@1", "3@2"]);
}

#[tokio::test(start_paused = true)]
async fn exactly_one_of_many_writers_with_the_same_condition_wins() {
    let node = node().await;
    append(&node, events(&["a/first"])).await;
    let by_revision =
        |id: String| expecting(events(&[&format!("a/{id}")]), "a", Expected::Revision(0));
    let by_tag = |id: String| unless(tagged(&format!("{id}/1"), &["seat"]), 0, &["seat"], &[]);
    for writer in [&by_revision as &dyn Fn(String) -> Append, &by_tag] {
        // The writers compete both within a request and between requests.
        let request = |number| (0..4).map(|own| writer(format!("{number}-{own}"))).collect();
        let requests = (0..8).map(|number| node.session.append_events("", request(number)));
        let results = join_all(requests).await.into_iter().flat_map(Result::unwrap);
        let winners =
            results.filter(|it| matches!(it.as_ref().unwrap(), AppendOutcome::Appended(_)));
        assert_eq!(winners.count(), 1);
    }
    assert_eq!(node.state("_events", 0).unwrap().records(), 3);
    assert_eq!(node.metric("broker_event_conflicts_total"), 62);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_gets_the_first_answer_after_later_appends_a_power_loss_and_a_deletion() {
    let mut node = node().await;
    let original = expecting(events(&["a/1", "a/2"]), "a", Expected::NoStream);
    let twice = node.session.append_events("", vec![original.clone(); 2]).await.unwrap();
    let first = Appended { position: 2, streams: vec![("a".into(), 1)], is_duplicate: false };
    let repeat = Appended { is_duplicate: true, ..first.clone() };
    assert_eq!(twice, [first, repeat.clone()].map(|it| Ok(AppendOutcome::Appended(it))));

    append(&node, events(&["a/3"])).await;
    node.disk.faults().crash(CrashRetention::SYNCED);
    node = Box::pin(node_on(node.disk.clone(), Options::default())).await;
    eventually("the node is ready", async || node.broker.is_ready().is_ok()).await;
    assert_eq!(append(&node, original.clone()).await, repeat);
    node.session.delete_stream("", "a", Expected::Any, false).await.unwrap();
    assert_eq!(append(&node, original).await, repeat);
    assert!(stream(&node, "a").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_reused_id_is_an_error_unless_the_check_allows_it() {
    let node = node().await;
    append(&node, events(&["a/1"])).await;
    let mut changed = events(&["a/1"]);
    changed.events[0].data = "[]".into();
    for reused in [changed.clone(), events(&["a/1", "a/2"]), events(&["a/3", "a/3"])] {
        assert_eq!(try_append(&node, reused).await.unwrap_err().code, Code::EVENT_ID_REUSED);
    }
    assert!(append(&node, Append { ids: IdCheck::IdOnly, ..changed.clone() }).await.is_duplicate);
    assert!(!append(&node, Append { ids: IdCheck::None, ..changed }).await.is_duplicate);
    assert!(!append(&node, events(&["b/1"])).await.is_duplicate);
    assert_eq!(stream(&node, "a").await, ["1@0", "1@1"]);
}

#[tokio::test(start_paused = true)]
async fn a_tag_condition_needs_all_tags_a_listed_type_and_a_later_visible_event() {
    let node = node().await;
    append(&node, tagged("a/1", &["course", "student"])).await;
    append(&node, tagged("b/1", &["course"])).await;
    let checked = |after, tags, types| unless(Append::default(), after, tags, types);
    let matched = conflicts(&node, checked(0, &["course", "student"], &["Noted"])).await;
    assert_eq!(matched, [Conflict::Tags { after: 0, position: 1 }]);
    append(&node, checked(1, &["course", "student"], &[])).await;
    append(&node, checked(0, &["course"], &["Other"])).await;
    let changes = LimitChanges { truncate_before: Some(1), ..LimitChanges::default() };
    node.session.alter_stream("", "a", changes).await.unwrap();
    append(&node, checked(0, &["student"], &[])).await;
}

#[tokio::test(start_paused = true)]
async fn the_cost_of_a_tag_condition_is_limited_and_depends_on_its_rarest_tag() {
    let node = node().await;
    for round in 0..11 {
        let many = (0..1_000).map(|number| tagged(&format!("a/{round}-{number}"), &["common"]));
        node.session.append_events("", many.collect()).await.unwrap();
    }
    let costly = unless(events(&["b/1"]), 0, &["common"], &["Other"]);
    assert_eq!(try_append(&node, costly).await.unwrap_err().code, Code::CONDITION_SCAN_LIMIT);
    let cheap = unless(events(&["b/1"]), 0, &["common", "rare"], &[]);
    assert_eq!(append(&node, cheap).await.position, 11_001);

    // A request with several costly conditions lets a later request pass.
    let costly = |id: &str| unless(events(&[id]), 5_000, &["common"], &["Other"]);
    let slow = node.session.append_events("", ["c/1", "c/2", "c/3"].map(costly).into());
    let (slow, quick) = tokio::join!(biased; slow, append(&node, events(&["d/1"])));
    assert_eq!(quick.position, 11_004);
    assert!(slow.unwrap().iter().all(Result::is_ok));
    assert_eq!(stream(&node, "c").await, ["1@0", "2@1", "3@2"]);
}

#[tokio::test(start_paused = true)]
async fn a_soft_deleted_stream_continues_and_a_tombstoned_one_does_not() {
    let node = node().await;
    let session = &node.session;
    append(&node, events(&["a/1", "a/2"])).await;
    let refused = session.delete_stream("", "a", Expected::Revision(0), false).await.unwrap();
    assert!(matches!(refused, AppendOutcome::Conflict(_)));
    session.delete_stream("", "a", Expected::Revision(1), false).await.unwrap();
    conflicts(&node, expecting(events(&["a/3"]), "a", Expected::Exists)).await;
    append(&node, expecting(events(&["a/3"]), "a", Expected::NoStream)).await;
    let changes = LimitChanges { count_max: Some(5), ..LimitChanges::default() };
    session.alter_stream("", "a", changes).await.unwrap();
    assert_eq!(stream(&node, "a").await, ["3@2"]);

    session.delete_stream("", "a", Expected::Any, true).await.unwrap();
    let error = conflict_error(&conflicts(&node, events(&["a/4"])).await);
    assert_eq!(error.code, Code::STREAM_TOMBSTONED);
    assert_eq!(session.alter_stream("", "a", changes).await, Err(error));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_append_is_refused_without_affecting_its_neighbors() {
    let node = node().await;
    let changed = |change: fn(&mut NewEvent)| {
        let mut append = events(&["a/valid", "a/invalid"]);
        change(&mut append.events[1]);
        append
    };
    let tombstone = changed(|event| event.event_type = "$streamDeleted".into());
    let invalid = [
        (changed(|event| event.stream = "$all".into()), "reserved"),
        (changed(|event| event.event_type = "$metadata".into()), "reserved"),
        (Append { allows_reserved: true, ..tombstone }, "reserved"),
        (changed(|event| event.stream = "a\nb".into()), "control characters"),
        (changed(|event| event.stream = "a".repeat(513)), "1 to 512 bytes"),
        (changed(|event| event.tags = vec!["t".into(); 17]), "0 to 16"),
        (changed(|event| event.data = vec![0; 1_100_000].into()), "message_bytes_max"),
    ];
    for (number, (bad, reason)) in (1..).zip(invalid) {
        let batch = vec![bad, events(&[&format!("b/{number}")])];
        let results = node.session.append_events("", batch).await.unwrap();
        let [Err(error), Ok(AppendOutcome::Appended(next))] = &results[..] else {
            panic!("{results:?}");
        };
        assert!(error.detail.contains(reason), "{error}");
        assert_eq!(next.position, number);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_with_the_largest_metadata_can_be_deleted() {
    let node = node().await;
    append(&node, events(&["a/1"])).await;
    let metadata = |bytes: usize| {
        let mut append = Append { allows_reserved: true, ..events(&["$$a/1"]) };
        append.events[0].event_type = "$metadata".into();
        append.events[0].data = format!(r#"{{"a":"{}"}}"#, "x".repeat(bytes - 8)).into();
        append
    };
    assert_eq!(try_append(&node, metadata(65_537)).await.unwrap_err().code, Code::INVALID_FIELD);
    append(&node, metadata(65_536)).await;
    node.session.delete_stream("", "a", Expected::Exists, false).await.unwrap();
    assert!(stream(&node, "a").await.is_empty());
}
