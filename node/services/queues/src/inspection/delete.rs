//! Deletes messages from a queue by their ids.

use kontiki_base::Error;
use kontiki_proto::v1::DeleteMessagesResponse;
use kontiki_shards::{Node, boxed};
use kontiki_state::queue::{Command, Reply};
use kontiki_storage::id::Offset;

use crate::messages::receipt::Ids;
use crate::{MESSAGES_MAX, Queues, offset_of, queue_error};

/// Maximum number of ids in one call.
pub const IDS_MAX: usize = MESSAGES_MAX;

/// Deletes available, scheduled, leased and kept messages in one command. Repeating it is safe.
///
/// # Errors
/// Unknown queue, a malformed id, too many or no ids, or no leader in time.
#[boxed]
pub async fn delete(
    node: &Node,
    queues: &Queues,
    queue: &str,
    ids: &[String],
) -> Result<DeleteMessagesResponse, Error> {
    if !(1..=IDS_MAX).contains(&ids.len()) {
        return Err(Error::invalid("the number of ids", ids.len(), &format!("1 to {IDS_MAX}")));
    }
    let parsed: Vec<Offset> = ids.iter().map(|id| parse(id)).collect::<Result<_, _>>()?;
    let deadline = node.default_deadline();
    // With a stale catalog, the ids of a new queue or era would be skipped.
    Box::pin(node.ensure_current_catalog(deadline)).await?;
    let (location, _) = queues.queue(queue)?;
    // An id of another queue or era has an offset that can name a different message here.
    let own = node.catalog.read(|catalog| Ids::new(catalog, location.partition));
    let named = parsed.into_iter().zip(ids).filter(|(offset, id)| own.message_id(*offset) == **id);
    let offsets: Vec<Offset> = named.map(|(offset, _)| offset).collect();
    let count = ids.len() as u64;
    if offsets.is_empty() {
        return Ok(DeleteMessagesResponse { deleted: 0, skipped: count });
    }
    let command = Command::Remove { queue: location.partition, offsets };
    let reply = Box::pin(node.call_queue(location.shard, command, Vec::new(), deadline)).await;
    let Reply::Purged { removed, .. } = reply.map_err(|error| queue_error(queue, error))? else {
        return Err(Error::internal("unexpected reply to a deletion of messages"));
    };
    Ok(DeleteMessagesResponse { deleted: removed, skipped: count - removed })
}

/// Returns the offset in a message id. Refuses other text, such as a receipt or an SQS message id.
fn parse(id: &str) -> Result<Offset, Error> {
    let is_numeric = id.split(['.', '-']).all(|part| u64::from_str_radix(part, 16).is_ok());
    offset_of(id).filter(|_| is_numeric).ok_or_else(|| {
        let shown: String = id.chars().take(64).collect();
        let expected = "a message id such as 2-1f, as `kontiki queue peek` shows it";
        Error::invalid("an id", format!("{shown:?}"), expected)
    })
}
