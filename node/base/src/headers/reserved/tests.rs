//! Tests of the treatment of each reserved header.

use super::*;

fn of(suffix: &str, value: &[u8]) -> Treatment {
    treatment(format!("{RESERVED_PREFIX}{suffix}").as_bytes(), Some(value))
}

fn headers(all: &[(&'static str, &'static str)]) -> Vec<Header> {
    all.iter().map(|(name, value)| Header::new(name, *value)).collect()
}

#[test]
fn trusted_headers_are_removed() {
    let trusted = "amqp.user-id sqs.sender sqs.notification dlq.source dlq.original-queue dlq.path \
                   event.revision source.topic source.offset exchange routing-key cc schema-exempt \
                   key group dedup-id priority deliver-at expires-at sent-at attributes-dropped";
    for suffix in trusted.split(' ') {
        assert_eq!(of(suffix, b"1"), Treatment::Remove, "{suffix}");
    }
}

#[test]
fn data_is_kept_only_if_its_protocol_can_deliver_it() {
    let rows: [(&str, &[u8], &[u8]); 11] = [
        ("amqp.content-type", &[b'x'; 255], &[b'x'; 256]),
        ("amqp.type", b"Paid", b"\xff"),
        ("amqp.correlation-id", b"\xff", &[0xff; 256]),
        ("amqp.priority", b"255", b"256"),
        ("amqp.timestamp", b"0", b"-1"),
        ("amqp.expiration", b"315360000000", b"315360000001"),
        ("sqs.type.price", b"Number.int", b"Numbers"),
        ("sqs.type.price", b"", b".int"),
        ("sqs.type.price", b"String.a", b"String.\x01"),
        ("sqs.trace", b"Root=1", b"\0"),
        ("sqs.encoding", b"base64", b"gzip"),
    ];
    for (suffix, valid, invalid) in rows {
        let found = [of(suffix, valid), of(suffix, invalid)];
        assert_eq!(found, [Treatment::Keep, Treatment::Remove], "{suffix}");
    }
    assert_eq!(treatment(b"kontiki.amqp.type", None), Treatment::Remove);
    assert_eq!(of("encoding", b"gzip"), Treatment::Remove);
}

#[test]
fn a_renamed_header_replaces_none_of_the_clients_own() {
    let mut sent = headers(&[
        ("kontiki.event.id", "e1"),
        ("kontiki.event.revision", "3"),
        ("kontiki.event.tag", "a"),
        ("kontiki.event.tag", "b"),
        ("kontiki.reply-to", "queue:answers"),
        ("message-id", "own"),
    ]);
    let stored = headers(&[
        ("kontiki-event-tag", "a"),
        ("kontiki-event-tag", "b"),
        ("reply-to", "queue:answers"),
        ("message-id", "own"),
    ]);
    assert_eq!((sanitize(&mut sent, None), &sent), (Ok(true), &stored));
    assert_eq!((sanitize(&mut sent, None), &sent), (Ok(false), &stored));
}

#[test]
fn a_gateway_is_trusted_only_for_its_own_prefix() {
    let mut sent = headers(&[("kontiki.sqs.sender", "ann"), ("kontiki.amqp.user-id", "ann")]);
    assert_eq!(sanitize(&mut sent, Some("kontiki.sqs.")), Ok(true));
    assert_eq!(sent, headers(&[("kontiki.sqs.sender", "ann")]));
}

#[test]
fn a_name_that_no_node_delivers_is_refused() {
    for suffix in ["", "probe", "group.x", "Group", "amqpx"] {
        assert_eq!(of(suffix, b"1"), Treatment::Refuse, "{suffix}");
    }
    assert_eq!(treatment(b"kontikiX", None), Treatment::Keep);
}
