//! Finds the origins of dead letters, to which a redrive without an explicit target returns
//! them.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_messages::origin::{first_queue, origin};
use kontiki_shards::Error;
use kontiki_state::catalog::FeatureLevel;

use crate::receipt::offset_of;
use crate::state::Queues;

/// Number of messages to read per page.
const PAGE: u32 = 200;

impl Queues {
    /// Returns the origins of the messages in `queue`, and the offset after the last of these
    /// messages. `None` if `queue` holds more than `messages_max` messages.
    ///
    /// # Errors
    /// Unknown queue, or its leader does not respond in time.
    pub async fn origins(
        self: &Arc<Self>,
        queue: &str,
        messages_max: usize,
    ) -> Result<Option<(BTreeSet<String>, u64)>, Error> {
        let (mut origins, mut count, mut end, mut next) = (BTreeSet::new(), 0, 0, Some(0));
        while let Some(from) = next {
            let page = self.peek(queue, from, PAGE).await?;
            count += page.messages.len();
            if count > messages_max {
                return Ok(None);
            }
            for (message, _) in &page.messages {
                origins.extend(origin(&message.headers, queue));
                // A leader of an earlier release returns the message to its first queue.
                if !self.node.supports(FeatureLevel::REDRIVE_WAITS) {
                    origins.extend(first_queue(&message.headers).map(str::to_owned));
                }
                end = offset_of(&message.message_id).map_or(end, |offset| offset.0 + 1);
            }
            next = page.next;
        }
        Ok(Some((origins, end)))
    }
}
