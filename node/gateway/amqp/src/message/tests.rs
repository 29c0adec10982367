//! Tests that properties round-trip byte for byte and that their stored form is stable.

use amq_protocol::protocol::BasicProperties;
use amq_protocol::protocol::basic::parse_properties;
use amq_protocol::types::{AMQPValue, FieldTable};
use bytes::Bytes;
use kontiki_broker::headers::{properties as plain, reserved};
use kontiki_records::Header;

use super::inbound::{PublisherInfo, convert};
use super::outbound::OutboundMessage;
use crate::wire::fields::put_short;
use crate::wire::properties;

/// Encoded values and their text forms.
const VALUES: [(&[u8], Option<&[u8]>); 18] = [
    (b"t\x01", Some(b"true")),
    (b"b\xff", Some(b"-1")),
    (b"B\xff", Some(b"255")),
    (b"s\xff\xfe", Some(b"-2")),
    (b"u\xff\xfe", Some(b"65534")),
    (b"I\0\0\0\x07", Some(b"7")),
    (b"i\xff\xff\xff\xff", Some(b"4294967295")),
    (b"l\0\0\0\x01\0\0\0\0", Some(b"4294967296")),
    (b"L\0\0\0\0\0\0\0\x01", Some(b"1")),
    (b"f\x3f\xc0\0\0", Some(b"1.5")),
    (b"d\x7f\xf8\0\0\0\0\0\x01", Some(b"NaN")),
    (b"D\x02\0\0\x01\x3a", Some(b"314e-2")),
    (b"T\0\0\0\0\0\0\0\x09", Some(b"9")),
    (b"S\0\0\0\x01\xff", Some(b"\xff")),
    (b"x\0\0\0\x01\xff", Some(b"\xff")),
    (b"A\0\0\0\x07VS\0\0\0\x01\"", Some(br#"[null,"\""]"#)),
    (b"F\0\0\0\x07\x01zV\x01at\0", Some(br#"{"a":false,"z":null}"#)),
    (b"V", None),
];

/// Encodes all 14 properties, with an unsorted table and a correlation id that is not UTF-8.
fn all_properties() -> Vec<u8> {
    let mut table = Vec::new();
    for (name, (value, _)) in (b'a'..=b'z').rev().zip(VALUES) {
        put_short(&mut table, &[name]);
        table.extend(value);
    }
    let size = u32::try_from(table.len()).unwrap().to_be_bytes();
    let rest = b"\x02\xc8\x02\xff\0\x01r\x0260\0\0\0\0\0\0\0\x01\0\x01t\x01u\x01a\x01c";
    [&b"\xff\xfc\x01x\x01y"[..], &size, &table, rest].concat()
}

fn store(encoded: &[u8]) -> Option<Vec<Header>> {
    let converted =
        convert("", &Bytes::copy_from_slice(encoded), Bytes::new(), &PublisherInfo::default());
    Some(converted.ok()?.message.headers)
}

fn load(headers: Vec<Header>) -> Vec<u8> {
    let mut encoded = Vec::new();
    OutboundMessage { headers, ..OutboundMessage::default() }.view().write_properties(&mut encoded);
    encoded
}

fn delivered(headers: Vec<Header>) -> BasicProperties {
    parse_properties(&load(headers)[..]).unwrap().1
}

fn published(properties: &BasicProperties) -> Vec<Header> {
    super::publication("", properties, Bytes::new()).unwrap().message.headers
}

fn with_table(entries: &[(&str, &str)]) -> BasicProperties {
    let mut table = FieldTable::default();
    for (name, value) in entries {
        table.insert((*name).into(), AMQPValue::LongString(value.as_bytes().into()));
    }
    BasicProperties::default().with_headers(table)
}

#[test]
fn plain_headers_of_other_protocols_are_also_properties() {
    let entries = [("content-type", "text/plain"), ("correlation-id", "c1"), ("message-id", "m1")];
    let expected = with_table(&entries)
        .with_content_type("text/plain".into())
        .with_correlation_id("c1".into())
        .with_message_id("m1".into());
    assert_eq!(delivered(entries.map(|(name, it)| Header::new(name, it)).to_vec()), expected);
    for invalid in [vec![b'x'; 256], vec![0xff]] {
        assert_eq!(delivered(vec![Header::new("message-id", invalid)]).message_id(), &None);
    }
}

#[test]
fn plain_names_change_nothing_between_amqp_clients() {
    let entry = with_table(&[("message-id", "m1")]);
    for sent in [
        BasicProperties::default().with_message_id("m1".into()),
        entry.clone().with_message_id("m1".into()),
        entry.clone().with_message_id("m2".into()),
        entry,
    ] {
        let mut headers = published(&sent);
        plain::add_plain_copies(&mut headers);
        assert_eq!(delivered(headers), sent);
    }
}

#[test]
fn a_table_entry_of_an_earlier_release_is_not_taken_for_a_copy() {
    let stored = ["message-id", "kontiki.amqp.message-id"].map(|name| Header::new(name, "m1"));
    let expected = with_table(&[("message-id", "m1")]).with_message_id("m1".into());
    assert_eq!(delivered(stored.to_vec()), expected);
}

#[test]
fn another_protocol_can_send_all_properties_again_except_the_user() {
    let sent = all_properties();
    let mut headers = store(&sent).unwrap();
    plain::add_plain_copies(&mut headers);
    reserved::sanitize(&mut headers, None).unwrap();
    let mut expected = properties::parse(&sent).unwrap();
    expected[properties::USER_ID] = None;
    assert_eq!(properties::parse(&load(headers)).unwrap(), expected);
}

#[test]
fn reserved_table_entries_set_no_user_and_replace_no_property() {
    let sent = with_table(&[
        ("kontiki.amqp.app-id", "forwarded"),
        ("kontiki.amqp.content-type", "forwarded"),
        ("kontiki.amqp.user-id", "ann"),
        ("kontiki.dlq.source", "jobs"),
    ]);
    let expected = [("kontiki.amqp.content-type", "own"), ("kontiki.amqp.app-id", "forwarded")];
    let stored = published(&sent.with_content_type("own".into()));
    assert_eq!(stored, expected.map(|(name, value)| Header::new(name, value)));
}

#[test]
fn a_group_or_deduplication_id_must_be_utf8() {
    for name in ["kontiki.group", "kontiki.dedup-id"] {
        for (byte, is_valid) in [(b'a', true), (0xff, false)] {
            let mut table = Vec::new();
            put_short(&mut table, name.as_bytes());
            table.extend([b'x', 0, 0, 0, 1, byte]);
            let size = u32::try_from(table.len()).unwrap().to_be_bytes();
            let encoded = Bytes::from([&b"\x20\0"[..], &size[..], &table[..]].concat());
            let converted = convert("", &encoded, Bytes::new(), &PublisherInfo::default());
            assert_eq!(converted.is_ok(), is_valid, "{name}");
        }
    }
}

#[test]
fn a_request_has_its_own_address_and_correlation_id() {
    let stored = [
        ("kontiki.amqp.reply-to", "earlier"),
        ("kontiki.amqp.correlation-id", "earlier"),
        ("kontiki.reply-to", "node:1:ab"),
        ("kontiki.correlation-id", "c1"),
    ];
    let expected = BasicProperties::default()
        .with_reply_to("amq.rabbitmq.reply-to.node:1:ab".into())
        .with_correlation_id("c1".into());
    assert_eq!(delivered(stored.map(|(name, it)| Header::new(name, it)).to_vec()), expected);
}

#[test]
fn properties_round_trip_byte_for_byte() {
    for encoded in [&all_properties()[..], b"\0\0", b"\x20\0\0\0\0\0"] {
        assert_eq!(load(store(encoded).unwrap()), encoded);
    }
}

#[test]
fn text_form_of_headers_is_stable() {
    let headers = store(&all_properties()).unwrap();
    let plain = headers.iter().filter(|header| header.name.len() == 1);
    let texts: Vec<_> = plain.map(|header| header.value.as_deref()).collect();
    assert_eq!(texts, VALUES.map(|(_, text)| text));
    assert!(headers.contains(&Header::new("kontiki.amqp.content-type", "x")));
    assert!(headers.contains(&Header::new("kontiki.amqp.priority", "200")));
    assert!(headers.contains(&Header::new("kontiki.amqp.timestamp", "256")));
}

#[test]
fn a_copied_event_has_its_fields_and_can_be_published_again() {
    let stored = [
        ("kontiki.event.type", "Paid"),
        ("kontiki.event.id", "e1"),
        ("kontiki.event.revision", "3"),
        ("kontiki.source.topic", "store"),
        ("kontiki.source.partition", "0"),
        ("kontiki.source.offset", "41"),
    ];
    let headers = stored.map(|(name, value)| Header::new(name, value)).to_vec();
    let key = Some(Bytes::from_static(b"order-1"));
    let mut encoded = Vec::new();
    let message = OutboundMessage { key, headers, ..OutboundMessage::default() };
    message.view().write_properties(&mut encoded);
    let expected = [
        ("kontiki.amqp.content-type", "application/json"),
        ("kontiki-event-type", "Paid"),
        ("kontiki-event-stream", "order-1"),
        ("kontiki-event-id", "e1"),
        ("kontiki-event-revision", "3"),
        ("kontiki-event-content-type", "application/json"),
        ("kontiki-event-position", "42"),
        ("kontiki-source-topic", "store"),
        ("kontiki-source-partition", "0"),
        ("kontiki-source-offset", "41"),
        ("kontiki.amqp.message-id", "e1"),
        ("kontiki.amqp.type", "Paid"),
    ];
    assert_eq!(store(&encoded).unwrap(), expected.map(|(name, value)| Header::new(name, value)));
}

#[test]
fn a_key_can_be_a_byte_array() {
    let encoded = Bytes::from_static(b"\x20\0\0\0\0\x12\x0bkontiki.keyx\0\0\0\x01\xff");
    let converted = convert("", &encoded, Bytes::new(), &PublisherInfo::default());
    assert_eq!(converted.unwrap().message.key, Some(Bytes::from_static(b"\xff")));
}

#[test]
fn modified_header_or_corrupt_types_yield_a_string() {
    for types in [&b"\x01nb\x07"[..], b"\x01nF\xff"] {
        let headers = vec![Header::new("n", "8"), Header::new("kontiki.amqp.types", types)];
        assert_eq!(load(headers), b"\x20\0\0\0\0\x08\x01nS\0\0\0\x018");
    }
}

#[test]
fn corrupt_properties_are_rejected_or_preserved() {
    let whole = all_properties();
    for at in 0..whole.len() {
        assert_eq!(store(&whole[..at]), None);
        for byte in [0, 1, b'A', b'F', b'S', 0xff] {
            let mut changed = whole.clone();
            changed[at] = byte;
            if let Some(headers) = store(&changed) {
                assert_eq!(properties::parse(&load(headers)), properties::parse(&changed));
            }
        }
    }
}

#[test]
fn a_trace_context_is_the_same_pair_of_headers_as_in_other_protocols() {
    let parent = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";
    let headers = vec![Header::new("traceparent", parent), Header::new("tracestate", "a=1")];
    let encoded = load(headers.clone());
    let as_string = [&b"\x0btraceparentS\0\0\0\x37"[..], parent.as_bytes()].concat();
    assert!(encoded.windows(as_string.len()).any(|window| window == as_string));
    assert_eq!(store(&encoded).unwrap(), headers);
}
