//! Permissions, quotas, audit entries and counters of the calls on event stores.

use std::time::Duration;

use kontiki_access::{Credentials, NewUser, Quota};

use super::node::node;
use super::routes::{ann, rule};
use crate::events::event::NewEvent;
use crate::events::request::{Append, AppendOutcome, Expected, LimitChanges, Poll, Read};
use crate::testing::{self, AuditFile, Disk, TestNode};
use crate::transactions::unit::{Unit, UnitWrite};
use crate::{BrokerConfig, Code, Error, Kind, Listener, Protocol, Session};

fn append(expected: Expected) -> Append {
    let (stream, event_type) = ("s".to_owned(), "T".to_owned());
    let conditions = vec![(stream.clone(), expected)];
    let events = vec![NewEvent { stream, event_type, ..NewEvent::default() }];
    Append { events, conditions, ..Append::default() }
}

fn set_metadata(stream: &str) -> Append {
    let (stream, event_type) = (format!("$${stream}"), "$metadata".to_owned());
    let data = r#"{"$maxAge":2,"$tb":3,"owner":"ann"}"#.into();
    let events = vec![NewEvent { stream, event_type, data, ..NewEvent::default() }];
    Append { events, allows_reserved: true, ..Append::default() }
}

fn poll(start: u64) -> Poll {
    Poll { start: Some(start), wait: Duration::from_secs(5), ..Poll::default() }
}

#[track_caller]
fn is_permitted<T>(result: Result<T, Error>) -> bool {
    let Err(error) = result else { return true };
    assert!(error.code == Code::NOT_PERMITTED && error.detail.contains("\"_events\""), "{error}");
    false
}

/// Returns whether each call that writes to the default store is permitted.
async fn writes(session: &Session) -> [bool; 4] {
    let write = UnitWrite::Append { store: String::new(), append: append(Expected::Any) };
    let unit = Unit { writes: vec![write], ..Unit::default() };
    let changes = LimitChanges { count_max: Some(5), ..LimitChanges::default() };
    [
        is_permitted(session.append_events("", vec![append(Expected::Any)]).await),
        is_permitted(session.commit_unit(unit).await),
        is_permitted(session.alter_stream("", "s", changes).await),
        is_permitted(session.delete_stream("", "s", Expected::Any, false).await),
    ]
}

/// Returns whether each call that reads the default store is permitted.
async fn reads(session: &Session) -> [bool; 4] {
    [
        is_permitted(session.read_events("", Read::default()).await),
        is_permitted(session.open_event_subscription("")),
        is_permitted(session.poll_events("", Poll::default()).await),
        is_permitted(session.describe_stream("", "s").await),
    ]
}

#[tokio::test(start_paused = true)]
async fn each_call_needs_only_its_own_right_on_the_default_store() {
    for right in ["write", "alter", "read"] {
        let (may_write, may_alter) = (right == "write", right == "alter");
        let node = node().await;
        let ann = ann(&node, &[&format!("allow {right} topic _events")]).await;
        assert_eq!(Box::pin(writes(&ann)).await, [may_write, may_write, may_alter, may_alter]);
        assert_eq!(Box::pin(reads(&ann)).await, [right == "read"; 4]);
        assert!(!is_permitted(ann.create_event_store("").await));
        assert_eq!(ann.event_store_leader("").await, Ok(Some(ann.node())));
    }
}

#[tokio::test(start_paused = true)]
async fn write_or_alter_suffices_to_change_a_snapshot_stream() {
    for (right, expected) in [("write", true), ("alter", true), ("read", false)] {
        let node = node().await;
        let ann = ann(&node, &[&format!("allow {right} topic _events")]).await;
        let changes = LimitChanges { count_max: Some(1), ..LimitChanges::default() };
        assert_eq!(is_permitted(ann.alter_stream("", "snapshot-s", changes).await), expected);
        let deleted = ann.delete_stream("", "snapshot-s", Expected::Any, false).await;
        assert_eq!(is_permitted(deleted), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_append_to_a_metadata_stream_needs_alter_and_is_denied_alone() {
    let rules = ["allow write topic _events", "allow alter topic _events"];
    for (rules, may_alter) in [(&rules[..1], false), (&rules[..], true)] {
        let node = node().await;
        let ann = ann(&node, rules).await;
        let mut mixed = set_metadata("snapshot-t");
        mixed.events.extend(set_metadata("t").events);
        let appends =
            vec![set_metadata("s"), append(Expected::Any), mixed, set_metadata("snapshot-s")];
        let results = ann.append_events("", appends).await.unwrap();
        let permitted: Vec<bool> = results.into_iter().map(is_permitted).collect();
        assert_eq!(permitted, [may_alter, true, may_alter, true]);
        let row = node.session.describe_stream("", "s").await.unwrap();
        assert_eq!(row.age_ms_max, if may_alter { 2_000 } else { 0 });
        let write = UnitWrite::Append { store: String::new(), append: set_metadata("s") };
        let unit = Unit { writes: vec![write], ..Unit::default() };
        assert_eq!(Box::pin(ann.commit_unit(unit)).await.unwrap_err().kind, Kind::Denied);
    }
}

fn set_rules(rules: &str) -> Append {
    let mut append = set_metadata("s");
    append.events[0].data = format!(r#"{{"$acl":{rules}}}"#).into();
    append
}

#[track_caller]
fn passes_rules<T>(result: Result<T, Error>) -> bool {
    let Err(error) = result else { return true };
    assert!(error.code == Code::NOT_PERMITTED && error.detail.contains("$acl"), "{error}");
    false
}

async fn append_one(session: &Session, append: Append) -> Result<AppendOutcome, Error> {
    session.append_events("", vec![append]).await.unwrap().remove(0)
}

#[tokio::test(start_paused = true)]
async fn each_rule_of_a_stream_restricts_only_its_own_calls() {
    let node = node().await;
    let ann = ann(&node, &["allow write topic _events", "allow alter topic _events"]).await;
    for (rules, [may_write, may_alter, may_delete]) in [
        (r#"{"$w":"bob"}"#, [false, true, true]),
        (r#"{"$w":["bob","ann"],"$mw":"$admins"}"#, [true, false, true]),
        (r#"{"$w":"$all","$d":[]}"#, [true, true, false]),
        ("{}", [true; 3]),
    ] {
        append_one(&node.session, set_rules(rules)).await.unwrap();
        append_one(&node.session, append(Expected::Any)).await.unwrap();
        assert_eq!(passes_rules(append_one(&ann, append(Expected::Any)).await), may_write);
        let write = UnitWrite::Append { store: String::new(), append: append(Expected::Any) };
        let unit = Unit { writes: vec![write], ..Unit::default() };
        assert_eq!(passes_rules(Box::pin(ann.commit_unit(unit)).await), may_write);
        let changes = LimitChanges { count_max: Some(5), ..LimitChanges::default() };
        assert_eq!(passes_rules(ann.alter_stream("", "s", changes).await), may_alter);
        assert_eq!(passes_rules(append_one(&ann, set_rules(rules)).await), may_alter);
        let deleted = ann.delete_stream("", "s", Expected::Any, false).await;
        assert_eq!(passes_rules(deleted), may_delete);
        // The rules outlive a soft delete.
        assert_eq!(passes_rules(append_one(&ann, append(Expected::Any)).await), may_write);
    }
    append_one(&node.session, set_rules(r#"{"$d":"bob"}"#)).await.unwrap();
    assert!(!passes_rules(ann.delete_stream("", "s", Expected::Any, true).await));
}

#[tokio::test(start_paused = true)]
async fn a_certificate_with_the_name_of_a_role_does_not_pass_for_that_role() {
    let node = node().await;
    let ann = ann(&node, &["allow write topic _events"]).await;
    append_one(&node.session, set_rules(r#"{"$w":"ann"}"#)).await.unwrap();
    assert!(passes_rules(append_one(&ann, append(Expected::Any)).await));
    node.session.create_role("ann".to_owned()).await.unwrap();
    assert!(!passes_rules(append_one(&ann, append(Expected::Any)).await));
}

#[tokio::test(start_paused = true)]
async fn the_rules_of_a_stream_grant_no_right_on_the_store() {
    let node = node().await;
    let ann = ann(&node, &["allow read topic _events"]).await;
    append_one(&node.session, set_rules(r#"{"$w":"ann","$d":"ann","$mw":"ann"}"#)).await.unwrap();
    assert_eq!(Box::pin(writes(&ann)).await, [false; 4]);
}

#[tokio::test(start_paused = true)]
async fn appends_keep_their_order_and_obey_the_rules_of_their_own_request() {
    let node = node().await;
    let ann = ann(&node, &["allow write topic _events", "allow alter topic _events"]).await;
    let mut other = append(Expected::Any);
    other.events[0].stream = "t".to_owned();
    let (own, foreign) = (set_rules(r#"{"$w":"ann"}"#), set_rules(r#"{"$w":"bob"}"#));
    let mut unconditional = other.clone();
    unconditional.conditions.clear();
    let written = append(Expected::Any);
    let appends = vec![own, written.clone(), unconditional, foreign, written, other];
    let position = |result: Result<AppendOutcome, Error>| match result {
        Ok(AppendOutcome::Appended(appended)) => Ok(appended.position),
        Ok(AppendOutcome::Conflict(failed)) => panic!("{failed:?}"),
        Err(error) => Err(error.kind),
    };
    let results = ann.append_events("", appends).await.unwrap();
    let positions: Vec<_> = results.into_iter().map(position).collect();
    assert_eq!(positions, [Ok(1), Ok(2), Ok(3), Ok(4), Err(Kind::Denied), Ok(5)]);
}

#[tokio::test(start_paused = true)]
async fn a_revoked_right_ends_a_waiting_poll_and_later_ones() {
    // Only the node's own authenticator notices a change of the rules.
    let file = AuditFile::default();
    let node = start_audited(&file).await;
    node.session().create_event_store("store").await.unwrap();
    let (name, roles) = ("ann".to_owned(), vec!["reader".to_owned()]);
    node.session().create_user(NewUser { name, roles, ..NewUser::default() }).await.unwrap();
    let login = node.broker.authenticator().authenticate(Credentials::Certificate("ann"), None);
    let ann = node.broker.session(Listener::unnamed(Protocol::Grpc), login.await.unwrap().client);
    let revoke = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        node.session().add_rule(rule("deny read topic store")).await.unwrap();
        node.session().append_events("store", vec![append(Expected::Any)]).await.unwrap();
    };
    let (waiting, ()) = tokio::join!(ann.poll_events("store", poll(0)), Box::pin(revoke));
    assert_eq!(waiting.unwrap_err().code, Code::PERMISSIONS_CHANGED);
    let later = ann.poll_events("store", poll(0)).await;
    assert_eq!(later.unwrap_err().code, Code::PERMISSIONS_CHANGED);
    assert_eq!(node.session().poll_events("store", poll(0)).await.unwrap().events.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_request_quota_refuses_calls_but_not_the_polls_of_a_subscription() {
    let file = AuditFile::default();
    let node = start_audited(&file).await;
    node.session().append_events("", vec![append(Expected::Any)]).await.unwrap();
    let quota = Some(Quota { requests_per_s: 2, ..Quota::default() });
    let (name, roles) = ("ann".to_owned(), vec!["writer".to_owned()]);
    node.session().create_user(NewUser { name, roles, quota, ..NewUser::default() }).await.unwrap();
    let login = node.broker.authenticator().authenticate(Credentials::Certificate("ann"), None);
    let ann = node.broker.session(Listener::unnamed(Protocol::Grpc), login.await.unwrap().client);
    let refusal = (0..10).find_map(|_| ann.open_event_subscription("").err());
    assert_eq!(refusal.map(|error| error.kind), Some(Kind::Throttled));
    let appended = ann.append_events("", vec![append(Expected::Any)]).await;
    assert_eq!(appended.unwrap_err().kind, Kind::Throttled);
    assert_eq!(ann.read_events("", Read::default()).await.unwrap_err().kind, Kind::Throttled);
    assert_eq!(ann.poll_events("", poll(0)).await.unwrap().events.len(), 1);
}

async fn start_audited(file: &AuditFile) -> TestNode {
    let config = testing::start(&Disk::new(), 1_700_000_000_000);
    TestNode::start(BrokerConfig { access: file.options(), ..config }).await
}

#[tokio::test(start_paused = true)]
async fn a_change_of_a_stream_is_audited_with_its_name_and_outcome() {
    let mut file = AuditFile::default();
    let node = start_audited(&file).await;
    let session = node.session();
    let changes = LimitChanges { count_max: Some(1), ..LimitChanges::default() };
    session.alter_stream("", "s", changes).await.unwrap();
    let refused = session.delete_stream("", "s", Expected::Revision(7), true).await;
    assert!(matches!(refused, Ok(AppendOutcome::Conflict(_))), "{refused:?}");
    session.append_events("", vec![append(Expected::Any), set_metadata("t")]).await.unwrap();
    let expected = [
        r#"anonymous grpc alter_stream topic _events ok: stream="s" count_max=1"#,
        r#"anonymous grpc delete_stream topic _events conflict: stream="s" tombstone=true"#,
        concat!(
            "anonymous grpc alter_stream topic _events ok: ",
            r#"stream="t" age_ms_max=2000 truncate_before=3"#,
        ),
    ];
    assert_eq!(file.take(&node.broker), expected);
}

#[tokio::test(start_paused = true)]
async fn only_stored_events_count_as_traffic_and_a_conflict_is_a_failed_request() {
    let node = node().await;
    let appends = vec![append(Expected::NoStream), append(Expected::NoStream)];
    node.session.append_events("", appends).await.unwrap();
    node.session.read_events("", Read::default()).await.unwrap();
    node.session.poll_events("", poll(0)).await.unwrap();
    let traffic = |name| node.try_metric(&format!("topic_{name}_total{{topic=\"_events\"}}"));
    assert_eq!((traffic("produced_records"), traffic("fetched_records")), (Some(1), Some(2)));
    let name = r#"broker_requests_total{protocol="grpc",verb="append_events",outcome="conflict"}"#;
    assert_eq!(node.try_metric(name), Some(1));
}

#[tokio::test(start_paused = true)]
async fn stored_rules_for_reads_are_reported_without_failing_the_health_check() {
    let node = node().await;
    let report = async || {
        tokio::time::sleep(Duration::from_secs(12)).await;
        let cluster = node.session.describe_cluster().await.unwrap();
        assert!(cluster.is_healthy(), "{:?}", cluster.problems);
        cluster.problems.into_iter().find(|it| it.kind.name() == "unenforced_acl").map(|it| it.text)
    };
    // Only the KurrentDB gateway can send such appends, and refuses them.
    let mut settings = set_metadata("");
    settings.events[0].stream = "$settings".to_owned();
    settings.events[0].data = r#"{"$userStreamAcl":{"$r":"$admins"}}"#.into();
    for append in [set_metadata("open"), set_rules(r#"{"$r":"ann"}"#), settings.clone()] {
        append_one(&node.session, append).await.unwrap();
    }
    assert!(report().await.is_some_and(|text| text.contains("at least 2 ")));
    settings.events[0].data = "{}".into();
    for append in [set_rules(r#"{"$r":"$all","$w":"ann"}"#), settings] {
        append_one(&node.session, append).await.unwrap();
    }
    assert_eq!(report().await, None);
}
