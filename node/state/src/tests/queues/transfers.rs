//! Tests of moving messages between queues: size limits, and messages that return to their source
//! queue.

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::payload::PayloadRef;

use super::{Fixture, QUEUE, header};
use crate::Rejection;
use crate::partition::BatchHeader;
use crate::queue::{Attributes, Command, Enqueue, Origin, Overflow, QueueSettings, Reply, Shared};
use crate::settings::{Settings, TRANSFER_BYTES_MAX};

const OTHER: PartitionId = PartitionId(8);

fn origin(first_sequence: u64) -> Option<Origin> {
    Some(Origin { queue: QUEUE, first_sequence, shared: None, gapped: None, is_redrive: false })
}

fn offer(fixture: &mut Fixture, bytes: u32, origin: Option<Origin>) -> Result<Reply, Rejection> {
    let payload = PayloadRef::Inline(Bytes::from(vec![0; bytes as usize]));
    let header = BatchHeader { bytes, ..header(1, fixture.now()) };
    let enqueue = Enqueue {
        queue: OTHER,
        payload: 0,
        header,
        attributes: Vec::new(),
        origin,
        sizes: Vec::new(),
        aliases: None,
    };
    fixture.apply(Command::Enqueue(enqueue), &[payload])
}

#[test]
fn a_transferred_message_may_exceed_the_size_limit_of_the_target() {
    let mut fixture = Fixture::new(QueueSettings::default());
    fixture.create(OTHER, QueueSettings::default());
    let limit = Settings::default().message_bytes_max;
    let too_large =
        |bytes, bytes_max| Err(Rejection::RecordTooLarge { partition: OTHER, bytes, bytes_max });
    assert_eq!(offer(&mut fixture, limit + 1, None), too_large(limit + 1, limit));
    offer(&mut fixture, limit + 1, origin(0)).unwrap();
    let shared = Some(Origin { shared: Some(Shared::Yes), ..origin(1).unwrap() });
    offer(&mut fixture, TRANSFER_BYTES_MAX, shared).unwrap();
    let more = TRANSFER_BYTES_MAX + 1;
    assert_eq!(offer(&mut fixture, more, origin(2)), too_large(more, TRANSFER_BYTES_MAX));
}

/// If the destination of a moved message is deleted, the message returns to its source queue, even
/// if that is full.
#[test]
fn an_unroutable_message_returns_once_even_if_its_source_is_full() {
    let full = QueueSettings { length_max: 2, overflow: Overflow::Reject, ..Default::default() };
    let mut fixture = Fixture::new(full);
    fixture.reload = true;
    fixture.send(2);
    let offsets = vec![Offset(0), Offset(1)];
    let target = "gone".to_owned();
    fixture.apply(Command::Divert { queue: QUEUE, offsets, target }, &[]).unwrap();
    fixture.send(2);
    assert_eq!((fixture.state().counts().moving, fixture.state().counts().available), (2, 2));
    let to_source = |first_sequence| Enqueue {
        queue: QUEUE,
        payload: 0,
        header: header(1, 1_000),
        attributes: vec![Attributes { expires_at_ms: Some(5_000), ..Attributes::default() }],
        origin: origin(first_sequence),
        sizes: Vec::new(),
        aliases: None,
    };
    for first in [0, 0, 1] {
        fixture.enqueue(to_source(first)).unwrap();
    }
    assert_eq!((fixture.state().counts().moving, fixture.state().counts().available), (0, 4));
    assert_eq!(fixture.offsets(9), [2, 3, 4, 5]);
    fixture.advance(60_000);
    fixture.tick();
    assert_eq!(fixture.state().counts().available, 2, "the first two messages have expired");
}
