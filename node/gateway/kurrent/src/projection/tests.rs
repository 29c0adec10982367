//! Tests of the events that a projected stream includes, and of their links.

use kontiki_broker::events::filter::CompiledFilter;

use super::*;

fn event(stream: &str, event_type: &str, data: &'static str) -> NewEvent {
    let (stream, event_type) = (stream.to_owned(), event_type.to_owned());
    NewEvent { stream, event_type, data: data.into(), ..NewEvent::default() }
}

#[test]
fn a_stream_includes_its_events_and_the_deletions_of_their_streams() {
    let events = [
        event("order-1", "Paid", ""),
        event("order-eu-2", "PaidTwice", ""),
        event("order", "Paid", ""),
        event("orders-1", "Sent", ""),
        event("$$order-1", "$metadata", r#"{"$tb":1}"#),
        event("$$order-1", "$metadata", r#"{"$tb":9223372036854775807}"#),
        event("order-3", "$streamDeleted", ""),
        event("order-4", "$>", "0@orders-1"),
        event("$order-1", "Sent", ""),
        event("-1", "Sent", ""),
    ];
    for (stream, expected) in [
        ("$ce-order", vec![0, 1, 5, 6, 7]),
        ("$ce-order-eu", vec![]),
        ("$ce-$order", vec![]),
        ("$ce-", vec![]),
        ("$et-Paid", vec![0, 2]),
        ("$et-$metadata", vec![4]),
        ("$et-$deleted", vec![5, 6]),
        ("$et-$>", vec![]),
    ] {
        let projection = Projection::of(stream).unwrap();
        let filter = CompiledFilter::new(&projection.filter()).unwrap();
        let is_included = |index: &usize| {
            let event = &events[*index];
            filter.matches(event.stream.as_bytes(), event.event_type.as_bytes())
                && projection.includes(event)
        };
        let included: Vec<usize> = (0..events.len()).filter(is_included).collect();
        assert_eq!(included, expected, "{stream}");
    }
    assert_eq!(Projection::of("order-1"), None);
}

#[test]
fn a_link_has_the_position_of_its_event_as_its_revision() {
    let link = |content, position| {
        let event = Event { content, revision: 2, position, time_ms: 5 };
        Projection::of("$ce-order").unwrap().link(&event)
    };
    let first = link(event("order-1", "Paid", "{}"), 7);
    assert_eq!((first.revision, first.position, first.time_ms), (7, 7, 5));
    assert_eq!((&*first.content.stream, &*first.content.event_type), ("$ce-order", "$>"));
    assert_eq!(first.content.data, "2@order-1");
    assert_ne!(first.content.id, link(event("order-2", "Paid", "{}"), 8).content.id);
    assert_eq!(link(event("order-1", "$>", "0@other"), 7).content.data, "0@other");

    let deletion = link(event("$$order-1", "$metadata", r#"{"$tb":9223372036854775807}"#), 9);
    let metadata: serde_json::Value = serde_json::from_slice(&deletion.content.metadata).unwrap();
    assert_eq!(metadata["$o"].as_str(), Some("order-1"));
    assert_eq!(metadata["$deleted"].as_i64(), Some(-1));
}
