//! Shows kept messages with the headers of dead letters, so that summaries, filters and clients
//! treat both alike. Their stored records do not change.

use bytes::Bytes;
use kontiki_base::{Error, batch};
use kontiki_records::Header;
use kontiki_shards::leader_read::{ReadContext, StorageResult, deleted_error};
use kontiki_shards::wire::DeliveredMessage;
use kontiki_state::queue::read as rows;
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;

use crate::delivery::peek::DeliveryState;
use crate::messages::envelope::{envelope, unchanged};
use crate::messages::origin::KEPT;
use crate::messages::records::records_of;
use crate::state::Queues;

/// Rebuilds a page of peeked messages, if some of them are kept.
pub(super) async fn with_headers(
    queues: &Queues,
    reading: &ReadContext<'_>,
    queue: PartitionId,
    messages: Vec<DeliveredMessage>,
    payloads: Vec<Bytes>,
) -> Result<(Vec<DeliveredMessage>, Vec<Bytes>), Error> {
    let is_kept = |message: &DeliveredMessage| message.state == DeliveryState::Kept.number();
    if !messages.iter().any(is_kept) {
        return Ok((messages, payloads));
    }
    let read = |view: &dyn View, space: Space| {
        let rows_of = |message: &DeliveredMessage| -> StorageResult<_> {
            let offset = Offset(message.offset);
            let row = if is_kept(message) { rows::kept(view, space, queue, offset)? } else { None };
            row.map(|row| Ok((row, rows::history(view, space, queue, offset)?))).transpose()
        };
        messages.iter().map(rows_of).collect::<StorageResult<Vec<_>>>()
    };
    let failures = reading.check_corruption(reading.read_rows(read)).await?;
    let name = queues
        .node
        .catalog
        .read(|catalog| Some(catalog.topic(catalog.partition(queue)?.topic)?.name.clone()));
    let (name, ids) = (name.ok_or_else(deleted_error)?, queues.ids(queue));
    let (mut shown, mut records) = (Vec::new(), Vec::new());
    let stored = records_of(&messages, &payloads)?;
    for ((message, record), failure) in messages.iter().zip(stored).zip(failures) {
        let record = match failure {
            Some((row, history)) => {
                let history = history.as_ref();
                let mut record = envelope(&name, (&ids, false), true, &row, history, None, record);
                record.headers.push(Header::new(KEPT, "true"));
                record
            }
            // The message was redriven or deleted during the read.
            None if is_kept(message) => continue,
            None => unchanged(record),
        };
        let number = u32::try_from(records.len()).expect("a page has few messages");
        shown.push(DeliveredMessage { payload: 0, number, ..*message });
        records.push(record);
    }
    if records.is_empty() {
        return Ok((shown, Vec::new()));
    }
    Ok((shown, vec![batch::build_for_transfer(&records)?.1]))
}
