//! Finds the original queues of dead letters, to which a redrive without an explicit target returns
//! them.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_shards::Error;

use crate::envelope::ORIGINAL_QUEUE;
use crate::receive::Message;
use crate::state::Queues;

/// Number of messages to read per page.
const PAGE: u32 = 200;

/// Returns the queue that a message was in before it was first dead-lettered or otherwise moved.
pub(crate) fn origin(message: &Message) -> Option<String> {
    let header = message.headers.iter().rev().find(|one| one.name == ORIGINAL_QUEUE)?;
    Some(String::from_utf8_lossy(header.value.as_deref()?).into_owned())
}

impl Queues {
    /// Returns the names of the queues from which the messages in `queue` were originally moved,
    /// for example by dead-lettering. `None` if `queue` holds more than `messages_max` messages.
    ///
    /// # Errors
    /// Unknown queue, or its leader does not respond in time.
    pub async fn origins(
        self: &Arc<Self>,
        queue: &str,
        messages_max: usize,
    ) -> Result<Option<BTreeSet<String>>, Error> {
        let (mut origins, mut count, mut next) = (BTreeSet::new(), 0, Some(0));
        while let Some(from) = next {
            let page = self.peek(queue, from, PAGE).await?;
            count += page.messages.len();
            if count > messages_max {
                return Ok(None);
            }
            origins.extend(page.messages.iter().filter_map(|(message, _)| origin(message)));
            next = page.next;
        }
        Ok(Some(origins))
    }
}
