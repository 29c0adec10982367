//! Units of work that append events.

use bytes::Bytes;
use kontiki_state::transaction::{Decision, read};

use super::pipeline::{ALL, Effects, LAYOUTS, Layout, NONE, Pipeline, send};
use crate::Code;
use crate::events::request::{Append, Appended, Expected};
use crate::tests::events_append::{events, expecting, stream};
use crate::transactions::unit::{Unit, UnitWrite, WriteOutcome};

fn with_append(mut unit: Unit, append: Append) -> Unit {
    unit.writes.push(UnitWrite::Append { store: String::new(), append });
    unit
}

#[tokio::test(start_paused = true)]
async fn events_are_stored_with_all_other_writes_or_with_none() {
    for layout in LAYOUTS {
        let pipeline = Pipeline::start(layout).await;
        let (session, unit) = (&pipeline.node.session, pipeline.unit(&pipeline.lease().await));
        let at = |expected| with_append(unit.clone(), expecting(events(&["a/1"]), "a", expected));
        let error = session.commit_unit(at(Expected::Exists)).await.unwrap_err();
        assert_eq!(error.code, Code::APPEND_CONFLICT, "{error}");
        let mut refused = at(Expected::NoStream);
        refused.writes.extend([1, 2].map(|_| send(&pipeline.output, b"beyond length_max")));
        session.commit_unit(refused).await.unwrap_err();
        pipeline.wait_until_complete().await;
        assert_eq!(pipeline.effects().await, NONE);
        assert!(stream(&pipeline.node, "a").await.is_empty());

        let outcome = session.commit_unit(at(Expected::NoStream)).await.unwrap();
        let appended =
            Appended { position: 1, streams: vec![("a".into(), 0)], is_duplicate: false };
        assert_eq!(outcome.writes[4], WriteOutcome::Appended(appended));
        assert_eq!(outcome.writes[1], WriteOutcome::Produced(0));
        assert_eq!(pipeline.effects().await, ALL);
        assert_eq!(stream(&pipeline.node, "a").await, ["1@0"]);
        pipeline.wait_until_complete().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_append_makes_the_whole_unit_a_duplicate() {
    let pipeline = Pipeline::start(Layout::TwoShards).await;
    let session = &pipeline.node.session;
    let unit = Unit { key: None, ..pipeline.unit(&pipeline.lease().await) };
    let first = with_append(unit, events(&["a/1"]));
    assert_eq!(session.commit_unit(first.clone()).await.unwrap().duplicate, None);
    let valid = Unit { writes: vec![send(&pipeline.output, b"again")], ..Unit::default() };
    // The lease and the offset of the first unit are outdated now.
    for repeat in [first, with_append(valid, events(&["a/1"]))] {
        assert_eq!(session.commit_unit(repeat).await.unwrap().duplicate, Some(Bytes::new()));
    }
    pipeline.wait_until_complete().await;
    assert_eq!(pipeline.effects().await, Effects { has_key: false, ..ALL });
    assert_eq!(stream(&pipeline.node, "a").await, ["1@0"]);
}

#[tokio::test(start_paused = true)]
async fn a_unit_has_at_most_one_append_and_cannot_be_prepared_then() {
    let pipeline = Pipeline::start(Layout::OneShard).await;
    let session = &pipeline.node.session;
    let one = with_append(pipeline.unit(&pipeline.lease().await), events(&["a/1"]));
    let error = session.prepare_unit(one.clone()).await.unwrap_err();
    assert!(error.detail.contains("none in a prepared unit"), "{error}");
    let error = session.commit_unit(with_append(one, events(&["b/1"]))).await.unwrap_err();
    assert!(error.detail.starts_with("write 5 (event store \"_events\")"), "{error}");
    assert_eq!(pipeline.effects().await, NONE);

    let alone = with_append(Unit::default(), events(&["a/1"]));
    session.commit_unit(alone).await.unwrap();
    pipeline.wait_until_complete().await;
    assert_eq!(stream(&pipeline.node, "a").await, ["1@0"]);
}

/// Only a finished part expires.
#[tokio::test(start_paused = true)]
async fn the_empty_part_on_the_shard_of_the_store_is_finished() {
    let pipeline = Pipeline::start(Layout::OneShard).await;
    let unit = with_append(Unit::default(), events(&["a/1"]));
    let id = pipeline.node.session.commit_unit(unit).await.unwrap().id;
    pipeline.wait_until_complete().await;
    let (view, space) = pipeline.node.broker.node().raft.shard(id.coordinator()).unwrap().view();
    let part = read::part(view.as_ref(), space, id).unwrap().unwrap();
    assert_eq!(part.decision, Some(Decision::Commit));
}
