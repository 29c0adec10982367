//! Finds the origins of dead letters, to which a redrive without an explicit target returns
//! them.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_base::Error;
use kontiki_shards::boxed;

use crate::messages::origin::origin;
use crate::messages::receipt::offset_of;
use crate::state::Queues;
use crate::transfer::redrive::Redrive;

/// Number of messages to read per page.
const PAGE: u32 = 200;

impl Queues {
    /// Returns the origins of the first `messages_max` messages in a redrive's queue, and the
    /// offset after the last of them. `None` if the redrive needs further messages.
    #[boxed]
    pub async fn origins(
        self: &Arc<Self>,
        redrive: &Redrive,
        messages_max: usize,
    ) -> Result<Option<(BTreeSet<String>, u64)>, Error> {
        let queue = redrive.queue.as_str();
        let is_bounded =
            redrive.filter.is_empty() && (1..=messages_max as u64).contains(&redrive.max);
        let (mut origins, mut count, mut end, mut next) = (BTreeSet::new(), 0, 0, Some(0));
        while let Some(from) = next {
            let page = self.peek(queue, from, PAGE).await?;
            for (message, _) in &page.messages {
                count += 1;
                if count > messages_max {
                    return Ok(is_bounded.then_some((origins, end)));
                }
                origins.extend(origin(&message.headers, queue));
                end = offset_of(&message.message_id).map_or(end, |offset| offset.0 + 1);
            }
            next = page.next;
        }
        Ok(Some((origins, end)))
    }
}
